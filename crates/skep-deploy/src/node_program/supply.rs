//! Finds or builds the program for a processor, on this host.

use std::{
    borrow::Cow,
    fmt, fs,
    path::{Path, PathBuf},
    time::Duration,
};

use skep_access::{ClusterError, Home};
use skep_context::Context;
use skep_node::REVISION;
use skep_process::{ProcessError, Program};
use tokio_util::sync::CancellationToken;

use super::cargo::Build;

// `PROGRAMS` has the program for skep's own processor, or for both in a release. `SOURCE` has the files to build it.
include!(concat!(env!("OUT_DIR"), "/node_program.rs"));

/// An unoptimized program has about a fifth of this.
pub(super) const MAX_PROGRAM: u64 = 64 << 20;

const BUILD_TIMEOUT: Duration = Duration::from_secs(60 * 60);

/// The number of lines that an error quotes of the end of Cargo's output.
const QUOTED_LINES: usize = 6;

/// A processor architecture on which the node program runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Processor {
    X86_64,
    Arm64,
}

impl fmt::Display for Processor {
    /// Writes the name that `uname -m` and Rust's targets have.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::X86_64 => "x86_64",
            Self::Arm64 => "aarch64",
        })
    }
}

impl Processor {
    /// The processors for which a release contains the program.
    pub const ALL: [Self; 2] = [Self::X86_64, Self::Arm64];

    pub(crate) fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|one| one.to_string() == name)
    }

    /// Reads `e_machine` of elf(5).
    fn of_program(program: &[u8]) -> Option<Self> {
        match program.strip_prefix(b"\x7fELF")?.get(14..16)? {
            [62, 0] => Some(Self::X86_64),
            [183, 0] => Some(Self::Arm64),
            _ => None,
        }
    }

    /// Returns the program if this host has it: where the user has named it, in skep itself, or from an earlier build.
    ///
    /// # Errors
    /// [`ClusterError::NodeProgram`] if a named file is unusable.
    pub(super) fn find_program(
        self,
        home: &Home,
    ) -> Result<Option<Cow<'static, [u8]>>, ClusterError> {
        let refuse = |cause| ClusterError::NodeProgram {
            problem: format!("cannot obtain the node program for {self}: {cause}"),
            fix: "correct or unset SKEP_NODE_PROGRAM".into(),
        };
        for path in &home.node_programs {
            let program = skep_read::bytes(path, MAX_PROGRAM)
                .map_err(|error| refuse(format!("cannot read {}: {error}", path.display())))?;
            match Self::of_program(&program) {
                Some(processor) if processor == self => return Ok(Some(program.into())),
                Some(_) => {}
                None => {
                    return Err(refuse(format!("{} is not a program for Linux", path.display())));
                }
            }
        }
        let own = PROGRAMS.iter().find(|program| Self::of_program(program) == Some(self));
        let built = || skep_read::bytes(self.locate_build(home), MAX_PROGRAM).ok().map(Cow::Owned);
        Ok(own.map(|program| Cow::Borrowed(*program)).or_else(built))
    }

    pub(super) fn locate_build(self, home: &Home) -> PathBuf {
        home.layout().root().join(format!("node/skep-node-{REVISION}-{self}"))
    }

    /// Builds the program with the user's Rust, and writes it to the path `kept`.
    ///
    /// # Errors
    /// [`ClusterError::NodeProgram`], [`ClusterError::Cancelled`].
    pub async fn build_program(
        self,
        kept: &Path,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let step = context.events.step("", format!("building the node program for {self}"));
        let built = async {
            let cancel = context.cancel;
            let parent = kept.parent().unwrap_or(kept);
            fs::create_dir_all(parent)?;
            let directory = tempfile::Builder::new().prefix(".build-").tempdir_in(parent)?;
            let directory = directory.path();
            for (name, text) in SOURCE {
                let path = directory.join(name);
                fs::create_dir_all(path.parent().unwrap_or(directory))?;
                fs::write(path, text)?;
            }
            let Toolchain { target, linker, lacks_target } =
                choose_toolchain(self, Tools::find(self, directory, cancel).await?);
            if lacks_target {
                let rustup = Program::new("rustup").args(["target", "add", &target]);
                rustup.directory(directory).deadline(BUILD_TIMEOUT).run(cancel).await?;
            }
            let build = Build { target: &target, linker: Some(linker), is_optimized: true };
            let cargo = Program::new("cargo").args(build.list_arguments()).directory(directory);
            let cargo = build
                .list_variables()
                .into_iter()
                .fold(cargo, |cargo, (name, value)| cargo.env(name, value));
            cargo
                .deadline(BUILD_TIMEOUT)
                .run_with(cancel, |line| step.progress(line.trim()))
                .await?;
            let program = directory.join(build.locate_program());
            skep_read::open(&program)?.sync_all()?;
            Ok::<_, Box<dyn std::error::Error + Send + Sync>>(fs::rename(program, kept)?)
        };
        let built = built.await.map_err(|error| match error.downcast_ref() {
            Some(ProcessError::Cancelled { .. }) => ClusterError::Cancelled,
            Some(ProcessError::Failed { stderr, .. }) if !stderr.trim().is_empty() => {
                let lines = Vec::from_iter(stderr.lines().map(str::trim));
                self.report_shortage(
                    &lines[lines.len().saturating_sub(QUOTED_LINES)..].join("\n  "),
                )
            }
            _ => self.report_shortage(&error.to_string()),
        });
        step.end_with(built)
    }

    pub(super) fn report_shortage(self, cause: &str) -> ClusterError {
        ClusterError::NodeProgram {
            problem: format!("cannot obtain the node program for {self}: {cause}"),
            fix: format!(
                "install a release of skep, or Rust from rustup.rs, or set SKEP_NODE_PROGRAM to a skep-node for {self}"
            ),
        }
    }
}

/// What this host has for building the program for a processor.
#[derive(Debug, Clone, Copy)]
struct Tools {
    has_musl_library: bool,
    has_gnu_library: bool,
    has_gcc: bool,
}

impl Tools {
    async fn find(
        processor: Processor,
        directory: &Path,
        cancel: &CancellationToken,
    ) -> Result<Self, ProcessError> {
        let rustc = Program::new("rustc").args(["--print", "sysroot"]).directory(directory);
        let targets = Path::new(rustc.run(cancel).await?.text().trim()).join("lib/rustlib");
        let has_library =
            |system| targets.join(format!("{processor}-unknown-linux-{system}/lib")).is_dir();
        // gcc prints the name unchanged if it has no such file.
        let gcc = Program::new(format!("{processor}-linux-gnu-gcc")).arg("-print-file-name=libc.a");
        Ok(Self {
            has_musl_library: has_library("musl"),
            has_gnu_library: has_library("gnu"),
            has_gcc: gcc.run(cancel).await.is_ok_and(|output| output.text().starts_with('/')),
        })
    }
}

#[derive(Debug)]
struct Toolchain {
    target: String,
    linker: String,
    lacks_target: bool,
}

/// Rust brings its own C library and linker for musl, also on macOS. A Rust without rustup may only have the other target.
fn choose_toolchain(processor: Processor, tools: Tools) -> Toolchain {
    let uses_gnu = !tools.has_musl_library && tools.has_gnu_library && tools.has_gcc;
    Toolchain {
        target: format!("{processor}-unknown-linux-{}", if uses_gnu { "gnu" } else { "musl" }),
        linker: if uses_gnu { format!("{processor}-linux-gnu-gcc") } else { "rust-lld".into() },
        lacks_target: !uses_gnu && !tools.has_musl_library,
    }
}

#[cfg(test)]
mod tests {
    use skep_access::Settings;

    use super::*;

    #[test]
    fn a_mac_builds_with_rust_alone() {
        for ((has_musl_library, has_gnu_library, has_gcc), target, linker, lacks_target) in [
            ((false, false, false), "musl", "rust-lld", true),
            ((true, true, true), "musl", "rust-lld", false),
            ((false, true, false), "musl", "rust-lld", true),
            ((false, true, true), "gnu", "aarch64-linux-gnu-gcc", false),
        ] {
            let chosen = choose_toolchain(
                Processor::Arm64,
                Tools { has_musl_library, has_gnu_library, has_gcc },
            );
            assert_eq!(chosen.target, format!("aarch64-unknown-linux-{target}"));
            assert_eq!((&*chosen.linker, chosen.lacks_target), (linker, lacks_target));
        }
    }

    #[test]
    fn a_named_program_counts_first_and_only_for_its_processor() {
        let directory = tempfile::tempdir().unwrap();
        let mut home = Home::open(Settings::of_test(directory.path())).unwrap();
        let path = directory.path().join("prögram");
        home.node_programs.push(path.clone());
        assert!(
            Processor::Arm64.find_program(&home).unwrap_err().to_string().contains("cannot read")
        );
        fs::write(&path, "#!/bin/sh").unwrap();
        assert!(
            Processor::Arm64.find_program(&home).unwrap_err().to_string().contains("not a program")
        );
        let header = [&b"\x7fELF"[..], &[0; 14], &[183, 0]].concat();
        fs::write(&path, &header).unwrap();
        assert_eq!(Processor::Arm64.find_program(&home).unwrap().unwrap(), header);
        assert_ne!(Processor::X86_64.find_program(&home).unwrap().unwrap_or_default(), header);
    }
}

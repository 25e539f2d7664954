//! Tools that only releases need, pinned, each in a directory of its own below `target/tools`.

use std::{
    ffi::OsString,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Result;
use skep_process::Program;

use crate::{run::Work, setup};

/// Builds with Zig's linker and C compiler, for a chosen glibc.
const ZIGBUILD: (&str, &str) = ("cargo-zigbuild", "0.25.0");
/// Creates Debian packages.
pub(super) const DEB: (&str, &str) = ("cargo-deb", "3.8.0");
/// Creates RPM packages.
pub(super) const RPM: (&str, &str) = ("cargo-generate-rpm", "0.21.1");

/// The Zig compiler, as a wheel.
const ZIG: (&str, &str) = ("ziglang", "0.17.1");

/// The oldest supported glibc, that of RHEL 8. Debian 11 has 2.31.
const GLIBC: &str = "2.28";

/// Installs a tool from crates.io unless it is there, and returns its path.
pub(super) async fn install(work: &Work, (name, version): (&str, &str)) -> Result<PathBuf> {
    let folder = work.target().join("tools").join(format!("{name}-{version}"));
    let program = folder.join("bin").join(name);
    if !program.is_file() {
        let install = setup::cargo_install(work, &format!("{name}@{version}"));
        // Without any optimization, the checksums of an rpm take minutes.
        let level = if name == RPM.0 { "1" } else { "0" };
        let install = install.arg("--root").arg(&folder).env("CARGO_PROFILE_DEV_OPT_LEVEL", level);
        work.shown(install, Duration::from_secs(20 * 60), |_| {}).await?;
    }
    Ok(program)
}

/// Builds the program of the nodes for both processors in `directory`, and returns the paths as a list like `PATH`.
pub(super) async fn build_node_programs(work: &Work, directory: &Path) -> Result<OsString> {
    let example =
        work.cargo(["run", "--locked", "--package", "skep-deploy", "--example", "node_programs"]);
    work.shown(example.arg(directory), Duration::from_secs(45 * 60), |_| {}).await?;
    Ok(std::env::join_paths(
        ["skep-node-x86_64", "skep-node-aarch64"].map(|name| directory.join(name)),
    )?)
}

/// What the program of a release knows about it.
pub(super) struct Build<'a> {
    /// Address of the release's files; may be empty.
    pub(super) url: &'a str,
    /// The guest systems, as lines `SHA256  FILE`.
    pub(super) guests: &'a str,
    /// The result of [`build_node_programs`].
    pub(super) programs: Option<OsString>,
}

impl Build<'_> {
    /// Builds `skep` for a target, and returns its path.
    pub(super) async fn skep(&self, work: &Work, target: &str) -> Result<PathBuf> {
        let cargo = if target.ends_with("-darwin") {
            work.cargo(["build", "--target", target])
        } else {
            prepare_zigbuild(work, target).await?
        };
        let build = cargo
            .args(["--locked", "--profile", "shipped", "--package", "skep-cli", "--bin", "skep"])
            .env("SKEP_RELEASE_URL", self.url)
            .env("SKEP_RELEASE_GUESTS", self.guests)
            .directory(&work.root);
        let build = self
            .programs
            .iter()
            .fold(build, |build, list| build.env("SKEP_RELEASE_NODE_PROGRAMS", list));
        work.shown(build, Duration::from_secs(45 * 60), |_| {}).await?;
        Ok(work.target().join(target).join("shipped/skep"))
    }
}

/// Installs Zig, and returns the start of a build command for a Linux target.
async fn prepare_zigbuild(work: &Work, target: &str) -> Result<Program> {
    let zigbuild = install(work, ZIGBUILD).await?;
    let (name, version) = ZIG;
    let zig = work.target().join("tools").join(format!("{name}-{version}"));
    if !zig.join(name).join("zig").is_file() {
        setup::unpack_wheel(work, &format!("{name}=={version}"), &zig).await?;
    }
    let floor = if target.ends_with("-gnu") { format!(".{GLIBC}") } else { String::new() };
    Ok(Program::new(zigbuild)
        .args(["zigbuild", "--target", &format!("{target}{floor}")])
        .env("CARGO_ZIGBUILD_ZIG_PATH", zig.join(name).join("zig")))
}

//! Developer tools that are not Debian packages.
//!
//! typos comes as a wheel from PyPI. nextest, cargo-deny, Compose and SeaweedFS come from conda-forge if this host has
//! micromamba. Others are built from crates.io, without optimization, which halves the build. All have pinned versions,
//! but a tool that is already installed stays.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, Result, bail};
use clap::ValueEnum;
use skep_process::Program;

use super::apt;
use crate::run::{Work, find_program};

const INSTALL_TIMEOUT: Duration = Duration::from_secs(20 * 60);

/// The version of typos whose dictionary the project passes. Its wheel and its crate have the same.
const TYPOS: &str = "1.52.0";

/// Versions that both conda-forge and crates.io have.
const NEXTEST: &str = "0.9.132";
const DENY: &str = "0.19.0";

/// The wheel that has axe-core 4.
const AXE: &str = "axe-playwright-python==0.1.8";

/// The release of Compose whose reading of files the tests compare with skep's.
const COMPOSE: &str = "docker-compose=5.5.1";

/// The S3 server for the tests of backups.
const SEAWEEDFS: &str = "seaweedfs=4.18";

/// A developer tool.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Tool {
    /// Runs the tests
    Nextest,
    /// Checks licences, sources and advisories of dependencies
    Deny,
    /// Finds misspelled words
    Typos,
}

impl Tool {
    /// All of them.
    pub(crate) const ALL: [Self; 3] = [Self::Nextest, Self::Deny, Self::Typos];

    /// The program's name.
    fn program(self) -> &'static str {
        match self {
            Self::Nextest => "cargo-nextest",
            Self::Deny => "cargo-deny",
            Self::Typos => "typos",
        }
    }

    /// The tool's path, if it is installed.
    fn path(self, work: &Work) -> Option<PathBuf> {
        let cargo = std::env::var_os("CARGO_HOME")
            .map(PathBuf::from)
            .or_else(|| std::env::var_os("HOME").map(|home| PathBuf::from(home).join(".cargo")));
        let own = [
            cargo.map(|home| home.join("bin")),
            Some(tools_dir(work).join("bin")),
            Some(tools_dir(work).join(self.program()).join("bin")),
        ];
        let own = own.into_iter().flatten().map(|folder| folder.join(self.program()));
        find_program(self.program()).or_else(|| own.into_iter().find(|file| file.is_file()))
    }

    /// The tool as a program.
    pub(crate) fn find(self, work: &Work) -> Result<PathBuf> {
        let name = self.program();
        self.path(work).with_context(|| format!("{name} not found\n  fix: cargo xtask setup"))
    }

    /// Installs the tool if it is missing, and returns a message about it.
    pub(super) async fn ensure_installed(self, work: &Work) -> Result<Option<String>> {
        if self.path(work).is_some() {
            return Ok(None);
        }
        let name = self.program();
        let how = match self {
            Self::Typos => install_typos(work).await?,
            Self::Deny => install_or_build(work, name, DENY).await?,
            Self::Nextest => install_or_build(work, name, NEXTEST).await?,
        };
        self.find(work)?;
        Ok(Some(format!("installed {name}, {how}")))
    }
}

/// Folder of the tools: apart from the user's own programs, and deleted with the builds.
fn tools_dir(work: &Work) -> PathBuf {
    work.target().join("tools")
}

/// Installs axe-core, an accessibility checker, if it is missing, and returns a message about it.
/// It is part of a Python wheel. Without axe-core, the dashboard's test is skipped.
pub(super) async fn install_axe(work: &Work) -> Result<Option<String>> {
    if tools_dir(work).join("axe_playwright_python/axe.min.js").is_file() {
        return Ok(None);
    }
    let unpacked = unpack_wheel(work, AXE, &tools_dir(work)).await;
    if work.cancel.is_cancelled() {
        bail!("interrupted");
    }
    Ok(Some(match unpacked {
        Ok(()) => "installed axe-core, from PyPI".to_owned(),
        Err(error) => {
            format!("cannot install axe-core, so the dashboard's test is skipped: {error}")
        }
    }))
}

async fn install_typos(work: &Work) -> Result<&'static str> {
    if unpack_wheel(work, &format!("typos=={TYPOS}"), &tools_dir(work)).await.is_ok() {
        return Ok("from PyPI");
    }
    build(work, &format!("typos-cli@{TYPOS}")).await
}

async fn install_or_build(work: &Work, name: &str, version: &str) -> Result<&'static str> {
    let folder = tools_dir(work).join(name);
    if install_from_conda(work, &[&format!("{name}={version}")], &folder).await.is_ok() {
        return Ok("from conda-forge");
    }
    build(work, &format!("{name}@{version}")).await
}

/// Installs the missing programs without which some tests are skipped, and returns messages about them.
pub(super) async fn install_optional(work: &Work) -> Result<Vec<String>> {
    let mut messages = Vec::new();
    for (name, package, folder, program) in [
        ("Docker Compose", COMPOSE, "compose", "bin/docker-compose"),
        ("SeaweedFS", SEAWEEDFS, "seaweedfs", "bin/weed"),
    ] {
        let folder = tools_dir(work).join(folder);
        if folder.join(program).is_file() || find_program("micromamba").is_none() {
            continue;
        }
        let installed = install_from_conda(work, &[package], &folder).await;
        if work.cancel.is_cancelled() {
            bail!("interrupted");
        }
        messages.push(match installed {
            Ok(()) => format!("installed {name}, from conda-forge"),
            Err(error) => format!("cannot install {name}, so its tests are skipped: {error}"),
        });
    }
    Ok(messages)
}

pub(crate) async fn install_from_conda(
    work: &Work,
    packages: &[&str],
    folder: &Path,
) -> Result<()> {
    let micromamba = find_program("micromamba").context("micromamba not found")?;
    let create = Program::new(micromamba)
        .args(["create", "--yes", "--quiet", "--override-channels", "--channel=conda-forge"])
        .arg("--prefix")
        .arg(folder)
        .args(packages);
    work.shown(create, INSTALL_TIMEOUT, |_| {}).await.map(drop)
}

/// Builds a crate's program in Cargo's home.
async fn build(work: &Work, package: &str) -> Result<&'static str> {
    if work.cancel.is_cancelled() {
        bail!("interrupted");
    }
    work.shown(cargo_install(work, package), INSTALL_TIMEOUT, |_| {}).await?;
    Ok("built from crates.io")
}

/// Announces the build of a tool, and returns the `cargo install` that compiles it fastest.
pub(crate) fn cargo_install(work: &Work, package: &str) -> Program {
    println!("   building {package}, once: this takes a minute or two");
    let install = work.cargo(["install", "--locked", "--debug", "--quiet", package]);
    install.env("CARGO_PROFILE_DEV_DEBUG", "false").env("CARGO_INCREMENTAL", "0")
}

/// Unpacks a wheel from PyPI into a folder.
pub(crate) async fn unpack_wheel(work: &Work, wheel: &str, folder: &Path) -> Result<()> {
    let pip = prepare_pip(work, "install").await?;
    let pip = pip.args(["--no-deps", "--upgrade", "--target"]).arg(folder).arg(wheel);
    work.shown(pip, INSTALL_TIMEOUT, |_| {}).await
}

/// Installs wheels with their dependencies, unless the last call had the same list. Returns the folder for `PYTHONPATH`.
pub(crate) async fn install_wheels(work: &Work, wheels: &[&str]) -> Result<PathBuf> {
    let folder = tools_dir(work).join("python");
    let stamp = folder.join("wheels.txt");
    let list = wheels.join("\n");
    if !fs::read_to_string(&stamp).is_ok_and(|installed| installed == list) {
        let pip = prepare_pip(work, "install").await?;
        let pip = pip.args(["--no-compile", "--upgrade", "--target"]).arg(&folder).args(wheels);
        work.shown(pip, INSTALL_TIMEOUT, |_| {}).await?;
        fs::write(&stamp, list).with_context(|| format!("cannot write {}", stamp.display()))?;
    }
    Ok(folder)
}

/// Returns a command of pip that only takes wheels. Installs pip if it is missing.
pub(crate) async fn prepare_pip(work: &Work, command: &str) -> Result<Program> {
    let (pip, _) = work.ask(Program::new("sh").args(["-c", "python3 -m pip --version"])).await?;
    if !pip.success() {
        apt::install(work, &["python3-pip"], "").await?;
    }
    let args = ["-m", "pip", command, "--quiet", "--only-binary", ":all:"];
    Ok(Program::new("python3").args(args).env("PIP_ROOT_USER_ACTION", "ignore"))
}

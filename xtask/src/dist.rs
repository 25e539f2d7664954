//! `cargo xtask dist`: builds the files of a release in `target/dist`.
//!
//! [`stage`] arranges all files as they are installed below a prefix. The archive contains this
//! directory, and the packages take their files from it.

mod archive;
pub(crate) mod guests;
mod packages;
mod stage;
mod tools;

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail};
use skep_process::{Program, platform};

use crate::{
    run::Work,
    skep::{self, Profile},
};

/// The script that installs a release.
const INSTALLER: &str = include_str!("dist/install.sh");

/// The line of [`INSTALLER`] with the release's address.
const ADDRESS: &str = "\nrelease=''\n";

/// Options for the files of a release.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct Options {
    /// Address of the release's files, for install.sh and downloads of guest systems
    #[arg(long, value_name = "URL", default_value = "", hide_default_value = true)]
    url: String,
    /// Do not export guest systems
    #[arg(long)]
    without_guests: bool,
    /// Use the guest systems in this directory, from `cargo xtask dist` on Debian
    #[arg(long, value_name = "DIRECTORY", conflicts_with = "without_guests")]
    guests: Option<PathBuf>,
    /// Also build an archive with a static program (musl)
    #[arg(long)]
    with_static: bool,
    /// Pack the debug build, without an rpm and virtual machines, for tests
    #[arg(long)]
    debug: bool,
    /// Whether only tests use the files, on any distribution.
    #[arg(skip)]
    is_for_tests: bool,
}

/// Builds the files, and their checksums.
pub(crate) async fn perform(work: &Work, options: &Options) -> Result<()> {
    let installer = installer_script(&options.url)?;
    let dist = work.target().join("dist");
    let kinds = match options {
        Options { without_guests: true, .. } => &[],
        Options { debug: true, .. } => &guests::KINDS[..1],
        _ => guests::KINDS,
    };
    if !platform::IS_LINUX && options.guests.is_none() && !kinds.is_empty() {
        bail!("guest systems can only be built on Linux\n  fix: use --guests DIRECTORY");
    }
    if options.guests.as_ref().is_some_and(|guests| is_inside(guests, &dist)) {
        bail!("{} is emptied first\n  fix: move the guest systems elsewhere", dist.display());
    }
    if dist.exists() {
        fs::remove_dir_all(&dist).with_context(|| format!("cannot empty {}", dist.display()))?;
    }
    fs::create_dir_all(&dist).with_context(|| format!("cannot create {}", dist.display()))?;

    let mut digests = String::new();
    for kind in kinds {
        if options.guests.is_none() {
            guests::export(work, &dist, kind).await?;
        }
        let (directory, name) =
            (options.guests.as_ref().unwrap_or(&dist), guests::name_archive(kind));
        if !options.is_for_tests {
            guests::require_debian(&directory.join(&name))?;
        }
        digests += &archive::compute_checksum(directory, &name)?;
    }
    let (host, date) = (host_target(work).await?, commit_time(work).await?);
    // Tests only have nodes with this host's processor, whose program each build of skep contains.
    let is_alone = options.debug || options.is_for_tests;
    let programs =
        if is_alone { None } else { Some(tools::build_node_programs(work, &dist).await?) };
    let build = tools::Build { url: &options.url, guests: &digests, programs };
    let binary = if options.debug {
        skep::build(work, Profile::Dev).await?
    } else {
        build.skep(work, &host).await?
    };
    let staged = stage::stage_files(work, &binary, &installer).await?;
    archive::pack(work, &staged, &host, date).await?;
    if platform::IS_LINUX {
        packages::build_deb(work, date, options.debug).await?;
        if !options.debug {
            packages::build_rpm(work, date).await?;
        }
    }
    if options.with_static {
        let target = host.replace("-gnu", "-musl");
        let binary = build.skep(work, &target).await?;
        let staged = stage::stage_files(work, &binary, &installer).await?;
        archive::pack(work, &staged, &target, date).await?;
    }
    fs::write(dist.join("install.sh"), installer).context("cannot write install.sh")?;
    write_checksums(&dist)
}

fn is_inside(path: &Path, directory: &Path) -> bool {
    matches!((path.canonicalize(), directory.canonicalize()), (Ok(path), Ok(directory)) if path.starts_with(&directory))
}

/// Builds the files that tests install, and returns their directory: a complete release, or one with
/// the debug build.
pub(crate) async fn for_tests(work: &Work, is_complete: bool) -> Result<PathBuf> {
    // First, while the caller builds the guest system that the release waits for.
    if platform::IS_LINUX {
        tools::install(work, tools::DEB).await?;
    }
    perform(work, &Options { debug: !is_complete, is_for_tests: true, ..Options::default() })
        .await?;
    Ok(work.target().join("dist"))
}

/// The script for a release whose files are at `url`.
fn installer_script(url: &str) -> Result<String> {
    let safe = |c: char| c.is_ascii_alphanumeric() || "-._~:/%+".contains(c);
    if !url.chars().all(safe) || !(url.is_empty() || url.starts_with("https://")) {
        bail!("invalid release address `{url}`\n  fix: use an https URL without a query");
    }
    if !INSTALLER.contains(ADDRESS) {
        bail!("install.sh has no line for the release's address\n  fix: add `{}`", ADDRESS.trim());
    }
    Ok(INSTALLER.replacen(ADDRESS, &format!("\nrelease='{url}'\n"), 1))
}

/// Writes `SHA256SUMS` over all files, and prints their sizes.
fn write_checksums(dist: &Path) -> Result<()> {
    let mut names = Vec::new();
    for entry in fs::read_dir(dist).context("cannot list the release's files")? {
        let entry = entry.context("cannot list the release's files")?;
        let size = entry.metadata().context("cannot read a size")?.len();
        names.push((entry.file_name().to_string_lossy().into_owned(), size));
    }
    names.sort();
    let sums = names.iter().map(|(name, _)| archive::compute_checksum(dist, name));
    fs::write(dist.join("SHA256SUMS"), sums.collect::<Result<String>>()?)
        .context("cannot write SHA256SUMS")?;
    println!("\n{}", dist.display());
    for (name, size) in names {
        println!("{:>9.2} MB  {name}", size as f64 / 1e6);
    }
    Ok(())
}

/// The compiler's host target.
async fn host_target(work: &Work) -> Result<String> {
    let (_, output) = work.ask(Program::new("rustc").arg("-vV")).await?;
    let text = output.text();
    let host = text.lines().find_map(|line| line.strip_prefix("host: "));
    Ok(host.context("rustc does not print its host target")?.to_owned())
}

/// The time of the last commit, in seconds since 1970.
async fn commit_time(work: &Work) -> Result<u64> {
    let date = Program::new("git").args(["log", "-1", "--format=%ct"]).directory(&work.root);
    let (_, date) = work.ask(date).await?;
    Ok(date.text().trim().parse().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_installer_knows_the_release() {
        let script = installer_script("https://example.org/v1").unwrap();
        assert!(script.contains("\nrelease='https://example.org/v1'\n"));
        assert_eq!(installer_script("").unwrap(), INSTALLER);
        for url in ["http://example.org", "https://example.org/'; rm", "example.org"] {
            assert!(installer_script(url).is_err(), "{url}");
        }
    }
}

//! Debian packages, through apt.

use std::{fs, path::Path};

use anyhow::{Result, bail};
use skep_process::Program;

use super::{
    backports,
    root::{as_root, is_root},
};
use crate::run::{Work, find_program};

/// Debian's packages run this script to check whether to start a service.
const POLICY: &str = "/usr/sbin/policy-rc.d";

/// The script's text, for printf(1). Exit status 101 forbids the start (invoke-rc.d(8)).
const POLICY_TEXT: &str =
    r"#!/bin/sh\ncase $1 in ssh*|docker*|containerd*) exit 101;; esac\nexit 0\n";

/// Returns the packages that apt knows, after fetching its lists if there are none. Without apt, it
/// returns none.
pub(super) async fn known_packages<'a>(work: &Work, names: &[&'a str]) -> Result<Vec<&'a str>> {
    if find_program("apt-cache").is_none() {
        return Ok(Vec::new());
    }
    if !has_lists() {
        as_root(work, &["apt-get", "update"]).await?;
    }
    with_candidates(work, names).await
}

/// Installs packages, after updating apt's lists if some are missing. `careful` packages may come
/// from the release's backports.
pub(crate) async fn install(work: &Work, packages: &[&str], careful: &str) -> Result<()> {
    if find_program("apt-get").is_none() {
        bail!(
            "missing packages: {}, and this system is not Debian or Ubuntu\n  \
             fix: install them with the system's package manager",
            packages.join(", ")
        );
    }
    if !is_root()? && find_program("sudo").is_none() {
        bail!(
            "cannot install missing packages: sudo not found\n  \
             fix: as root: apt-get update && apt-get install --no-install-recommends {}",
            packages.join(" ")
        );
    }
    println!("   apt: installing {}", packages.join(", "));
    if with_candidates(work, packages).await?.len() < packages.len() {
        as_root(work, &["apt-get", "update"]).await?;
    }
    let sshd = packages.contains(&"openssh-server");
    let mut from_backports = None;
    if packages.contains(&careful) {
        from_backports = backports::target_release(work, careful).await?;
    }
    let held = hold_services(work).await?;
    let own = packages.iter().copied();
    let own = own.filter(|name| from_backports.is_none() || *name != careful).collect::<Vec<_>>();
    let mut installed = run_apt_get(work, &own, None).await;
    if installed.is_ok() && from_backports.is_some() {
        installed = run_apt_get(work, &[careful], from_backports.as_deref()).await;
    }
    if held {
        as_root(work, &["rm", "-f", POLICY]).await?;
    }
    installed?;
    if sshd && Path::new("/run/systemd/system").exists() {
        println!("   SSH service disabled: tests only need the program");
        as_root(work, &["systemctl", "disable", "--quiet", "ssh.service", "ssh.socket"]).await?;
    }
    Ok(())
}

/// Installs packages, optionally from another release.
async fn run_apt_get(work: &Work, packages: &[&str], release: Option<&str>) -> Result<()> {
    if packages.is_empty() {
        return Ok(());
    }
    let mut command = vec!["env", "DEBIAN_FRONTEND=noninteractive", "apt-get", "install", "--yes"];
    command.extend(["--no-install-recommends", "-o", "DPkg::Lock::Timeout=300"]);
    command.extend(["-o", "Dpkg::Options::=--force-confold"]);
    command.extend(release.into_iter().flat_map(|release| ["--target-release", release]));
    command.extend(packages);
    let installed = as_root(work, &command).await;
    if installed.is_ok() || work.cancel.is_cancelled() {
        return installed;
    }
    // The lists may name versions that were removed from the mirror.
    as_root(work, &["apt-get", "update"]).await?;
    as_root(work, &command).await
}

/// Prevents packages from starting their services during the installation: the SSH service is not
/// needed, and without a service manager the engine's fails the installation. Returns `false` if
/// the machine has its own policy.
async fn hold_services(work: &Work) -> Result<bool> {
    if Path::new(POLICY).exists() {
        // An interrupted run leaves its own script.
        let script = fs::read_to_string(POLICY).unwrap_or_default();
        return Ok(script == POLICY_TEXT.replace(r"\n", "\n"));
    }
    let script = format!("printf '{POLICY_TEXT}' >{POLICY} && chmod 755 {POLICY}");
    as_root(work, &["sh", "-c", &script]).await?;
    Ok(true)
}

async fn with_candidates<'a>(work: &Work, names: &[&'a str]) -> Result<Vec<&'a str>> {
    let program = Program::new("apt-cache").arg("policy").args(names).env("LC_ALL", "C");
    let (_, output) = work.ask(program).await?;
    let known = with_candidate(&output.text());
    Ok(names.iter().copied().filter(|name| known.iter().any(|known| known == name)).collect())
}

/// The installable packages in the output of `apt-cache policy`.
fn with_candidate(policy: &str) -> Vec<String> {
    let mut known = Vec::new();
    let mut package = None;
    for line in policy.lines() {
        if let Some(name) = line.strip_suffix(':').filter(|name| !name.starts_with(' ')) {
            package = Some(name.to_owned());
        } else if let Some(version) = line.trim().strip_prefix("Candidate: ")
            && version != "(none)"
        {
            known.extend(package.take());
        }
    }
    known
}

/// Whether apt has any lists; container images have none. Their age does not matter, because a
/// release does not get new packages.
fn has_lists() -> bool {
    let mut entries = fs::read_dir("/var/lib/apt/lists").into_iter().flatten().flatten();
    entries.any(|entry| entry.file_name().to_string_lossy().contains("_Packages"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packages_that_can_be_installed_are_distinguished_from_others() {
        let policy = "fish:\n  Installed: (none)\n  Candidate: 3.6.0-3\n  Version table:\n     3.6.0-3 500\n\
            docker-cli:\n  Installed: (none)\n  Candidate: (none)\n  Version table:\n";
        assert_eq!(with_candidate(policy), ["fish"]);
        assert_eq!(with_candidate(""), [""; 0]);
    }
}

//! `cargo xtask lab`: runs scenarios on hosts like those of users, as an ordinary user.
//!
//! | module | purpose |
//! |---|---|
//! | [`disk`] | builds a host's disk from Debian's packages, once |
//! | [`host`] | boots it with QEMU, without a network to the outside, and runs commands there |
//! | [`arm64`] | runs an ARM build of skep under emulation |
//!
//! A scenario is a script in the folder of its host. It ends at the first command that fails.

mod arm64;
mod disk;
mod host;

use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail};
use skep_process::Program;

use self::{disk::Recipe, host::Host};
use crate::{
    dist::guests,
    images,
    run::{Work, human},
    skep::{self, Profile},
};

/// Time limit for a lab. Virtual machines in an emulated host are about fifty times slower than on a laptop.
const LAB_TIMEOUT: Duration = Duration::from_secs(5 * 60 * 60);

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The host
    name: Name,
    /// Run only these scenarios, after `prepare`
    scenarios: Vec<String>,
    /// Keep the host running after a failure, until Ctrl-C
    #[arg(long)]
    keep: bool,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Name {
    /// systemd, cgroup v2, IPVS, a recent Docker Engine, and KVM
    Desktop,
    /// A stock VirtualBox
    Virtualbox,
    /// An ARM build of skep with ARM guests
    Arm64,
}

/// Where a scenario runs.
#[derive(Debug, Clone, Copy)]
enum Place {
    Inside,
    /// Inside, after the host has rebooted.
    AfterReboot,
    /// On this machine, which reaches only the host's SSH server.
    Outside,
}

/// A host with its scenarios.
struct Lab {
    recipe: Recipe,
    /// Options of its kernel under emulation.
    emulated_options: &'static str,
    /// The kinds of guest systems that it imports.
    guests: &'static [&'static str],
    scenarios: &'static [(&'static str, Place)],
}

const DESKTOP: Lab = Lab {
    recipe: Recipe {
        name: "desktop",
        packages: "libpam-systemd,apparmor,docker.io,docker-cli,iptables,nftables,qemu-system-x86",
    },
    // With precise timers, the short sleeps of a few engines take all of an emulated processor. Compiling the profiles
    // of desktop programs takes minutes; the engine loads its own.
    emulated_options: "highres=off systemd.mask=apparmor.service",
    guests: &["container", "vm"],
    scenarios: &[
        ("prepare", Place::Inside),
        ("tutorial", Place::Inside),
        ("reboot", Place::AfterReboot),
        ("containerd-store", Place::Inside),
        ("remote-engine", Place::Outside),
        ("kvm", Place::Inside),
        ("unchanged", Place::Inside),
    ],
};

const VIRTUALBOX: Lab = Lab {
    recipe: Recipe {
        name: "virtualbox",
        packages: "linux-headers-amd64,virtualbox,virtualbox-dkms,docker-cli",
    },
    emulated_options: "",
    guests: &["iso"],
    scenarios: &[
        ("prepare", Place::Inside),
        ("walkthrough", Place::Inside),
        ("cluster", Place::Inside),
        ("upgrade", Place::Inside),
    ],
};

/// Runs the scenarios of a host, and prints their times.
pub(crate) async fn perform(work: &Work, options: &Options) -> Result<()> {
    let work = &work.with_limit(LAB_TIMEOUT);
    let lab = match options.name {
        Name::Desktop => DESKTOP,
        Name::Virtualbox => VIRTUALBOX,
        Name::Arm64 => return arm64::run_scenario(work).await,
    };
    let scenarios = select_scenarios(&lab, &options.scenarios)?;
    let folder = work.target().join("lab").join(lab.recipe.name);
    disk::ensure_disk(work, &lab.recipe, &folder).await?;
    let payload = pack_payload(work, &lab, &folder).await?;
    let host = Host::new(&folder)?;
    let run = async {
        let passed = run_scenarios(work, &host, &payload, &scenarios).await;
        if let (Err(error), true) = (&passed, options.keep) {
            println!("\n{error:#}\nThe host keeps running until Ctrl-C: {}", host.describe_login());
            work.cancel.cancelled().await;
        }
        passed
    };
    tokio::select! {
        passed = run => passed,
        error = host.boot(work, lab.emulated_options) => Err(error),
    }
}

fn select_scenarios(lab: &Lab, names: &[String]) -> Result<Vec<(&'static str, Place)>> {
    let known: Vec<_> = lab.scenarios.iter().map(|(name, _)| *name).collect();
    if let Some(name) = names.iter().find(|name| !known.contains(&name.as_str())) {
        bail!("unknown scenario `{name}`\n  fix: use one of {}", known.join(", "));
    }
    let is_wanted =
        |name| names.is_empty() || name == "prepare" || names.iter().any(|one| one == name);
    Ok(lab.scenarios.iter().copied().filter(|(name, _)| is_wanted(*name)).collect())
}

/// Collects skep, guest systems, images and scripts in a folder, and packs it as the host's second disk.
async fn pack_payload(work: &Work, lab: &Lab, folder: &Path) -> Result<PathBuf> {
    let payload = folder.join("payload");
    fs::create_dir_all(&payload).with_context(|| format!("cannot create {}", payload.display()))?;
    let strip = Program::new("strip").arg(skep::build(work, Profile::Dev).await?);
    strip.arg("-o").arg(payload.join("skep")).deadline(LAB_TIMEOUT).run(&work.cancel).await?;
    for kind in lab.guests {
        guests::export(work, &payload, kind).await?;
    }
    if lab.guests.contains(&"iso") {
        guests::export_with(
            work,
            &payload.join("older-iso.tar.zst"),
            "iso",
            &["--engine-version", "20.10"],
        )
        .await?;
    }
    let scripts = work.root.join("xtask/src/lab");
    let copy = Program::new("cp").args(images::perform(work).await?).arg(scripts.join("lib.sh"));
    let copy = copy.arg("-R").arg(scripts.join(lab.recipe.name).join(".")).arg(&payload);
    copy.deadline(LAB_TIMEOUT).run(&work.cancel).await?;
    let tar = Program::new("tar").args(["-cf", "payload.tar", "-C", "payload", "."]);
    tar.directory(folder).deadline(LAB_TIMEOUT).run(&work.cancel).await?;
    Ok(payload)
}

async fn run_scenarios(
    work: &Work,
    host: &Host,
    payload: &Path,
    scenarios: &[(&str, Place)],
) -> Result<()> {
    host.wait_for_boot(work, None).await?;
    host.run(work, "sudo mkdir -p /opt/lab && sudo tar -xf /dev/vdb -C /opt/lab").await?;
    let mut times = Vec::new();
    for (name, place) in scenarios {
        println!("\n== {name}");
        let started = Instant::now();
        if let Place::AfterReboot = place {
            host.reboot(work).await?;
        }
        let passed = match place {
            Place::Inside | Place::AfterReboot => {
                let emulated = u8::from(host.is_emulated);
                host.run(work, &format!("EMULATED={emulated} bash /opt/lab/{name}.sh")).await
            }
            Place::Outside => {
                let script = Program::new("bash").arg(payload.join(format!("{name}.sh")));
                work.shown(script.env("SSH_CONFIG", host.ssh_config()), LAB_TIMEOUT, |_| {}).await
            }
        };
        passed.with_context(|| format!("scenario {name} failed"))?;
        times.push(format!("{name:18} {}", human(started.elapsed())));
    }
    println!("\n{}", times.join("\n"));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_scenario_has_its_script_and_can_run_alone() {
        let scripts = Work::new().unwrap().root.join("xtask/src/lab");
        for lab in [DESKTOP, VIRTUALBOX] {
            for (name, _) in lab.scenarios {
                assert!(
                    scripts.join(lab.recipe.name).join(format!("{name}.sh")).is_file(),
                    "{name}"
                );
            }
        }
        let selected = select_scenarios(&DESKTOP, &["kvm".into()]).unwrap();
        assert_eq!(selected.iter().map(|(name, _)| *name).collect::<Vec<_>>(), ["prepare", "kvm"]);
        assert!(select_scenarios(&VIRTUALBOX, &["kvm".into()]).is_err());
    }
}

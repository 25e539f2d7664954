//! Installs an engine from the distribution's packages if there is none.

use std::time::Duration;

use skep_context::Context;
use tokio_util::sync::CancellationToken;

use super::{AdoptError, HostFacts, Packages, System};
use crate::{Command, Guest, exclusive::BUSY_TIMEOUT};

/// Timeout for downloading and installing packages, once no other package manager is busy.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(900);

/// Starts the engine now and at each boot.
const ENABLE: &str = r#"
if [ -d /run/systemd/system ]; then
    systemctl enable --now docker
elif command -v rc-update >/dev/null 2>&1 && [ -d /run/openrc ]; then
    rc-update add docker default
fi
"#;

/// Also install the CA certificates, and openssl, which skep uses for checks.
const APT: &str = r#"
export DEBIAN_FRONTEND=noninteractive
steadily apt-get update
set -- docker.io iptables ca-certificates openssl
# From Debian 13 on the client is a package of its own. On Debian 12, backports mention that name without having it.
if LC_ALL=C apt-cache policy docker-cli | grep -q 'Candidate: [^(]'; then set -- "$@" docker-cli; fi
steadily apt-get install -y --no-install-recommends -o Dpkg::Options::=--force-confold "$@"
"#;

const DNF: &str = r#"
# On Red Hat's systems, the name docker would install Podman.
if grep -Eqs '^ID="?amzn"?$' /etc/os-release; then steadily dnf -y install docker
else steadily dnf -y install moby-engine || steadily dnf -y install docker-ce
fi
steadily dnf -y install ca-certificates openssl
# Fedora's default options include --live-restore, which swarm mode does not support.
options=/etc/sysconfig/docker
[ ! -f "$options" ] || sed -i 's/--live-restore//' "$options"
"#;

const APK: &str = r#"
if ! steadily apk add --no-cache docker ca-certificates openssl; then
    echo "the package docker is in Alpine's repository community: enable it in /etc/apk/repositories" >&2
    exit 1
fi
"#;

const ZYPPER: &str = "steadily zypper --non-interactive install docker ca-certificates openssl\n";

const PACMAN: &str = "steadily pacman -Sy --noconfirm --needed docker ca-certificates openssl\n";

/// Gives the user `$1` access to the engine. Records a new permission in the directory `$2`.
const JOIN: &str = r#"
echo "$1" >>"$2/joined"
if command -v usermod >/dev/null 2>&1; then usermod -aG docker "$1"
else addgroup "$1" docker
fi
"#;

/// Installs an engine from the distribution's packages and starts it.
///
/// # Errors
/// [`AdoptError::CannotInstall`]; as [`Guest::run`].
pub async fn install(
    guest: &Guest,
    found: &HostFacts,
    context: Context<'_>,
) -> Result<(), AdoptError> {
    let script = match package_manager(guest, found)? {
        Packages::Apt => APT,
        Packages::Dnf => DNF,
        Packages::Apk => APK,
        Packages::Zypper => ZYPPER,
        Packages::Pacman => PACMAN,
    };
    let script = format!("{script}{ENABLE}");
    let what = "installing an engine";
    let step = context.events.step(guest.machine(), what);
    let command = Command::packages(what, &script).deadline(BUSY_TIMEOUT + INSTALL_TIMEOUT);
    let done = guest.run_with(&command, context.cancel, |line| {
        if !line.trim().is_empty() {
            step.progress(skep_pki::printable(line));
        }
    });
    let done = done.await;
    step.end_with(done)?;
    Ok(())
}

/// Gives the login user access to the engine, from the next login on.
///
/// # Errors
/// As [`Guest::run`].
pub async fn add_to_group(
    guest: &Guest,
    found: &HostFacts,
    cancel: &CancellationToken,
) -> Result<(), AdoptError> {
    let join = Command::exclusive("granting the user access to the engine", JOIN);
    let join = join.args([guest.access().user.as_str(), found.paths().state]);
    guest.run(&join, cancel).await?;
    Ok(())
}

/// Checks that a host has an engine, or that [`install`] can add one.
///
/// # Errors
/// [`AdoptError::CannotInstall`].
#[doc(hidden)]
pub fn check_installable(guest: &Guest, found: &HostFacts) -> Result<(), AdoptError> {
    if found.engine.is_some() { Ok(()) } else { package_manager(guest, found).map(drop) }
}

fn package_manager(guest: &Guest, found: &HostFacts) -> Result<Packages, AdoptError> {
    let refused = |reason: &str| AdoptError::CannotInstall {
        machine: guest.machine().to_owned(),
        system: found.name.clone(),
        reason: reason.to_owned(),
    };
    match (found.system, found.packages) {
        (System::Boot2docker, _) => {
            Err(refused("it is only available as an ISO: recreate the machine with a newer one"))
        }
        _ if found.lacks_repository => Err(refused(
            "its repositories have no Docker Engine: add Docker's repository as \
             https://docs.docker.com/engine/install/rhel/ describes, then try again",
        )),
        (_, Some(packages)) => Ok(packages),
        (_, None) => Err(refused(
            "it has no supported package manager (apt-get, dnf, apk, zypper, pacman): install an \
             engine manually, then try again",
        )),
    }
}

#[cfg(test)]
mod tests {
    use skep_process::Program;

    use super::*;

    #[tokio::test]
    async fn every_script_is_a_script() {
        for script in [APT, DNF, APK, ZYPPER, PACMAN, ENABLE, JOIN] {
            let check = Program::new("sh").args(["-n", "-c", script]);
            check.run(&CancellationToken::new()).await.unwrap();
        }
    }

    #[tokio::test]
    async fn an_engine_installed_on_fedora_supports_swarm_mode() {
        let home = tempfile::tempdir().unwrap();
        let options = home.path().join("docker");
        std::fs::write(&options, "OPTIONS=\"--selinux-enabled \\\n  --live-restore \\\n\"\n")
            .unwrap();
        let script = DNF.replace("/etc/sysconfig/docker", options.to_str().unwrap());
        let sh = Program::new("sh").args(["-euc", &format!("steadily() {{ :; }}\n{script}")]);
        sh.run(&CancellationToken::new()).await.unwrap();
        let text = std::fs::read_to_string(&options).unwrap();
        assert_eq!(text, "OPTIONS=\"--selinux-enabled \\\n   \\\n\"\n");
    }

    #[tokio::test]
    async fn the_client_is_only_installed_if_apt_has_a_candidate() {
        let directory = tempfile::tempdir().unwrap();
        let program = directory.path().join("apt-cache");
        std::os::unix::fs::symlink("/bin/sh", program).unwrap();
        for (candidate, has_client) in [("(none)", false), ("26.1.5+dfsg1-9", true)] {
            let answer = format!("docker-cli:\\n  Installed: (none)\\n  Candidate: {candidate}\\n");
            std::fs::write(directory.path().join("policy"), format!("printf '{answer}'")).unwrap();
            let script = format!("PATH=.:$PATH\nsteadily() {{ echo \"$@\"; }}\n{APT}");
            let sh = Program::new("sh").args(["-euc", &script]).directory(directory.path());
            let output = sh.run(&CancellationToken::new()).await.unwrap();
            assert_eq!(output.text().contains("docker-cli"), has_client, "{candidate}");
        }
    }

    #[tokio::test]
    async fn only_amazon_linux_gets_the_package_docker() {
        let root = tempfile::tempdir().unwrap();
        let script = DNF.replace("/etc", root.path().to_str().unwrap());
        let script = format!("steadily() {{ echo $4; }}\n{script}");
        for (release, package) in [("ID=\"amzn\"\n", "docker\n"), ("ID=fedora\n", "moby-engine\n")]
        {
            std::fs::write(root.path().join("os-release"), release).unwrap();
            let sh = Program::new("sh").args(["-euc", &script]);
            let output = sh.run(&CancellationToken::new()).await.unwrap();
            assert!(output.stdout.starts_with(package.as_bytes()), "{release}");
        }
    }
}

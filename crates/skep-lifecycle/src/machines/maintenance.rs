//! Maintenance of existing machines: provisioning, certificates, settings, upgrades.

use std::time::Duration;

use serde_json::{Map, Value};
use skep_access::{
    Cluster, ClusterError, Home, MachineRecord,
    certificates::tls,
    engine_options,
    store::{edit::update_record, marks::Nothing, network::closed_engine_port},
};
use skep_context::Context;
use skep_guest::{
    Command, Guest, Requirement, certificate::restart_engine, settings, wait_until_ready,
};
use skep_machine::System;
use skep_model::MachineName;
use skep_pki::{
    Authority,
    store::{load_or_create, new_client},
};

use crate::machines::adopt::{self, Allowed};

/// Timeout for downloading and installing packages, after up to 10 minutes for another package manager.
pub(crate) const UPGRADE_TIMEOUT: Duration = Duration::from_secs(25 * 60);

/// Installs the packages that are its arguments, or upgrades those of the engine. Only some packages restart it.
const UPGRADE_SCRIPT: &str = r#"
names='docker.io docker-cli docker-ce docker-ce-cli moby-engine docker containerd containerd.io runc'
find_installed() {
    there=
    for name in $names; do
        if "$@" "$name" >/dev/null 2>&1; then there="$there $name"; fi
    done
    [ -n "$there" ] || { echo 'its engine was not installed from packages' >&2; exit 1; }
}
is_in_dpkg() { dpkg-query -W -f '${Status}' "$1" | grep -q 'ok installed'; }
export DEBIAN_FRONTEND=noninteractive
if [ $# != 0 ]; then
    steadily apt-get install -q -y --allow-downgrades -o Dpkg::Options::=--force-confold "$@"
elif command -v apt-get >/dev/null; then
    find_installed is_in_dpkg
    steadily apt-get update -q
    steadily apt-get install -q -y --only-upgrade -o Dpkg::Options::=--force-confold $there
elif command -v dnf >/dev/null; then
    # dnf 5 refuses to upgrade packages that are not installed.
    find_installed rpm -q
    steadily dnf -y upgrade $there
elif command -v apk >/dev/null; then
    steadily apk update
    steadily apk add --upgrade docker
elif command -v zypper >/dev/null; then
    steadily zypper --non-interactive update docker
else
    echo 'it has none of apt-get, dnf, apk and zypper' >&2
    exit 1
fi
running=$(docker version --format '{{.Server.Version}}') || running=none
case $(dockerd --version) in
    *"$running"*) ;;
    *) echo 'the old engine still runs' ;;
esac
"#;

/// Returns a machine that skep can log in to.
fn find_with_login<'c>(
    cluster: &'c Cluster,
    name: &MachineName,
) -> Result<&'c MachineRecord, ClusterError> {
    let machine = cluster.machine(name.as_str())?;
    match machine.system() {
        System::Nothing => Err(ClusterError::NoLogin { machine: "it".into() }),
        _ => Ok(machine),
    }
}

/// Returns the refusals of [`provision_machine`], or with `upgrades` those of [`upgrade_engine`].
///
/// # Errors
/// [`ClusterError::NoLogin`], [`ClusterError::NoNewer`].
pub fn check_machine(
    cluster: &Cluster,
    name: &MachineName,
    upgrades: bool,
) -> Result<(), ClusterError> {
    match find_with_login(cluster, name)?.system() {
        System::Boot2docker if upgrades => Err(ClusterError::NoNewer { machine: name.clone() }),
        _ => Ok(()),
    }
}

/// Provisions a machine again. With `renews`, its engine gets new certificates even if they are not due.
pub async fn provision_machine(
    cluster: &Cluster,
    name: &MachineName,
    renews: bool,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let machine = find_with_login(cluster, name)?;
    let allowed = Allowed { renew: renews, ..Allowed::default() };
    renew_machine(cluster, machine, &cluster.home().authority()?, allowed, context).await
}

/// Gives the engine of an existing host its TLS port, or removes it.
#[doc(hidden)]
pub async fn set_engine_port(
    cluster: &Cluster,
    name: &MachineName,
    is_open: bool,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let mark = closed_engine_port(&cluster.files(name));
    if is_open { mark.clear() } else { mark.set(Nothing {}) }?;
    provision_machine(cluster, name, false, context).await
}

/// Replaces a lost certificate authority, and with `client` the store's client certificate.
pub fn renew_store_certificates(
    home: &Home,
    client: bool,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let settings = home.settings();
    match home.authority() {
        Err(ClusterError::AuthorityLost { .. }) => {
            let text = "the store's certificate authority was lost and replaced: all other machines need new certificates";
            context.events.warn("", text);
            load_or_create(home.layout(), &settings.holder, settings.now)?
        }
        found => found?,
    };
    if client {
        new_client(home.layout(), &settings.holder, settings.now)?;
    }
    Ok(())
}

/// Installs a list of apt's packages with their versions; without one, the newest.
pub async fn upgrade_engine(
    cluster: &Cluster,
    name: &MachineName,
    packages: &str,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    check_machine(cluster, name, true)?;
    let Context { events, cancel, .. } = context;
    let guest = cluster.guest(cluster.machine(name.as_str())?, cancel).await?;
    let step = events.step(name, "upgrading docker");
    let script = Command::packages("upgrading docker", UPGRADE_SCRIPT)
        .args(packages.split_whitespace())
        .deadline(UPGRADE_TIMEOUT);
    let ran = guest.run_with(&script, cancel, |line| step.show_output(line)).await;
    if step.end_with(ran)?.text().contains("the old engine still runs") || !packages.is_empty() {
        let step = events.step(name, "restarting the engine");
        step.end_with(restart_engine(&guest, cancel).await)?;
    }
    Ok(wait_until_ready(&guest, &[Requirement::engine()], context).await?)
}

/// Replaces the engine settings that an earlier call has written.
pub async fn configure_engine(
    cluster: &Cluster,
    name: &MachineName,
    settings: &Map<String, Value>,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let home = cluster.home();
    let machine = find_with_login(cluster, name)?;
    let mut own = machine.clone();
    own.engine.settings.clone_from(settings);
    if machine.system() == System::Skep {
        let guest = Guest::wait(&cluster.access(machine)?, context).await?;
        let step = context.events.step(name, "changing the engine's settings");
        let changed = async {
            let before: Vec<String> = machine.engine.settings.keys().cloned().collect();
            let settings = engine_options::daemon_json(&own.engine)?;
            Ok::<_, ClusterError>(settings::set(&guest, &before, &settings, context.cancel).await?)
        };
        step.end_with(changed.await)?;
    } else {
        renew_machine(cluster, &own, &home.authority()?, Allowed::default(), context).await?;
    }
    // Recorded last, so that an interrupted change is repeated.
    update_record(home, &cluster.record().name, context, |record| {
        if let Some(there) = record.machines.iter_mut().find(|one| one.name == own.name) {
            there.engine = own.engine;
        }
    })
    .await
}

/// Renews the certificates and settings of a running machine.
async fn renew_machine(
    cluster: &Cluster,
    machine: &MachineRecord,
    authority: &Authority,
    allowed: Allowed,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let Context { events, cancel, .. } = context;
    match machine.system() {
        System::Nothing => {}
        System::Found | System::Boot2docker => {
            let adopted = adopt::adopt_host(cluster, machine, authority, allowed, context);
            Box::pin(adopted).await?;
        }
        System::Skep => {
            let guest = Guest::wait(&cluster.access(machine)?, context).await?;
            let renew = allowed.renew;
            let due = tls::update(cluster, machine, authority, &guest, renew, context).await?;
            if due {
                let step = events.step(&machine.name, "restarting the engine");
                step.end_with(restart_engine(&guest, cancel).await)?;
            }
            wait_until_ready(&guest, &[Requirement::engine()], context).await?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use skep_process::Program;
    use tokio_util::sync::CancellationToken;

    use super::*;

    #[tokio::test]
    async fn only_installed_packages_are_upgraded() {
        const FEDORA: &str = r#"
steadily() { "$@"; }
docker() { echo 28.0; }
dockerd() { echo 'Docker version 28.0'; }
rpm() { [ "$2" = moby-engine ] || [ "$2" = runc ]; }
dnf() { echo "dnf $*"; }
"#;
        let script = format!("{FEDORA}{UPGRADE_SCRIPT}");
        let sh = Program::new("/bin/sh").args(["-euc", &script]).env("PATH", "/nonexistent");
        let text = sh.run(&CancellationToken::new()).await.unwrap().text();
        assert_eq!(text.trim(), "dnf -y upgrade moby-engine runc");
    }
}

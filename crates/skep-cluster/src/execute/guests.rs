//! Changes to existing machines: restarts, sizes, scripts.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use skep_context::{Context, scaled};
use skep_guest::Command;
use skep_model::{Advice, ClusterName, MachineName, Reason, Size};
use skep_service::{Services, api::Id};

use crate::{
    Cluster, ClusterError, ClusterSpec, Home, MachineRecord,
    connect::answers::all,
    guard::{Loss, guard},
    machines::{
        power::{Power, all_at_once, power, switch},
        provision::{is_down, revive_engine},
    },
    restarts::{self, How},
    state::Script,
    store::{edit::amend, locks},
};

/// The time limit for logging in to a machine whose engine does not respond.
const LOGIN: Duration = Duration::from_secs(15);

/// Saves a script from standard input and runs it, in any language.
const RUN: &str = r#"
umask 077
directory=$(mktemp -d)
trap 'rm -rf -- "$directory"' EXIT
cat >"$directory/$1"
chmod 700 "$directory/$1"
umask 022
cd /
"$directory/$1"
"#;

/// Updates the record of machines that no longer exist, so that they are recreated as configured now.
pub(super) async fn reshape(
    home: &Home,
    name: &ClusterName,
    spec: &ClusterSpec,
    gone: &BTreeSet<&MachineName>,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    if !home.layout().cluster(name).record().exists() {
        return Ok(());
    }
    // `up` does not wait for another command that changes all machines.
    drop(home.lock(name)?);
    amend(home, name, context, |record| {
        for node in spec.named().iter().filter(|node| gone.contains(&node.name)) {
            let there = record.machines.iter_mut().find(|one| one.name == node.name);
            let Some(there) = there else { continue };
            let role = there.role;
            node.shape(there);
            // Its role in the swarm stays until a separate step changes that.
            (there.role, there.script) = (role.or(there.role), None);
        }
    })
    .await
}

/// Restarts engines that do not respond, and machines that accept no login and are down for their swarm.
pub(super) async fn revive(
    cluster: &Cluster,
    silent: &[&MachineName],
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let machines = cluster.machines(silent)?;
    all_at_once(&machines, context, async |machine| {
        let cancel = context.cancel;
        let guest = tokio::time::timeout(scaled(LOGIN), cluster.guest(machine, cancel)).await;
        if guest.is_ok_and(|guest| guest.is_ok()) {
            return revive_engine(cluster, machine, context).await;
        }
        // If only this host cannot reach the machine, its tasks still run.
        if is_down(cluster, machine, cancel).await {
            let name = machine.name.to_string();
            return Box::pin(power(cluster, &[name], Power::Again, false, context)).await;
        }
        let text = "SSH login fails, but the swarm does not report it as down: left unchanged";
        let advice = Advice::RestartMachine(machine.name.clone());
        context.events.warn(&machine.name, Reason::new(text, advice));
        Ok(())
    })
    .await
}

/// Changes the size of a machine, which is drained first if it must be restarted.
pub(super) async fn resize(
    cluster: &Cluster,
    machine: &MachineName,
    to: Size,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let (home, name) = (cluster.home(), &cluster.record().name);
    let driver = home.provider(cluster.record().driver);
    let own = cluster.machine(machine.as_str())?;
    if driver.resize(&cluster.id(own), to, context).await? {
        guard(cluster, std::slice::from_ref(machine), Loss::Restart, false, context).await?;
        let _lock = locks::machine(home, name, machine)?;
        let how = How { drain: can_drain(cluster, own, context).await, certain: true };
        let machines = [own];
        let restarted = restarts::in_order(cluster, &machines, how, context, async |own| {
            switch(cluster, own, Power::Again, driver.as_ref(), context).await
        });
        all(Box::pin(restarted).await?)?;
    }
    // Recorded last, so that an interrupted change is repeated.
    amend(home, name, context, |record| {
        let own = record.machines.iter_mut().find(|own| own.name == *machine);
        own.into_iter().for_each(|own| own.size = to);
    })
    .await
}

/// Returns whether other nodes can take all tasks of a machine. Otherwise they start again with the machine, such as
/// those of a database with a local volume.
async fn can_drain(cluster: &Cluster, machine: &MachineRecord, context: Context<'_>) -> bool {
    let planned = async {
        let (engine, _) = cluster.manager(context.cancel).await.ok()?;
        let node = Id::new(machine.node.as_ref()?.as_str());
        let planned = Services::new(&engine).before_drain(&[node], context.cancel).await;
        Some(planned.ok()?.0.unplaceable.is_empty())
    };
    planned.await.unwrap_or(false)
}

/// Runs the scripts of machines in parallel, and records those that have finished.
pub(super) async fn run_scripts(
    cluster: &Cluster,
    spec: &ClusterSpec,
    machines: &BTreeSet<&MachineName>,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let own = spec.named().iter().filter(|node| machines.contains(&node.name));
    let own = own.filter_map(|node| {
        let path = node.script.as_ref()?;
        let text = spec.scripts.get(path)?;
        Some((&node.name, (Script::new(path, text), text)))
    });
    let scripts: BTreeMap<_, _> = own.collect();
    let targets = cluster.machines(scripts.keys())?;
    all_at_once(&targets, context, async |machine| {
        let Some((script, text)) = scripts.get(&machine.name) else { return Ok(()) };
        let guest = cluster.guest(machine, context.cancel).await?;
        let what = format!("running {}", script.name);
        let step = context.events.step(&machine.name, what.as_str());
        // With Windows line endings the kernel looks for the interpreter `/bin/sh\r`.
        let text = skep_read::plain(text.to_vec());
        let command = Command::script(what, RUN).arg(&script.name).stdin(text).as_root();
        let command = command.exact_deadline(context.timeout);
        let ran = guest.run_with(&command, context.cancel, |line| step.progress(line)).await;
        step.end_with(ran)?;
        amend(cluster.home(), &cluster.record().name, context, |record| {
            let own = record.machines.iter_mut().find(|own| own.name == machine.name);
            own.into_iter().for_each(|own| own.script = Some(script.digest.clone()));
        })
        .await
    })
    .await
}

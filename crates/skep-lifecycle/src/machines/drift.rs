//! What others have changed on the hosts of a cluster, and the repair of what is skep's own.

use std::{ops::ControlFlow, time::Duration};

use skep_access::{Cluster, ClusterError, MachineRecord, team::mark_unpublished};
use skep_context::{Context, Polled, poll_for};
pub use skep_guest::adopt::drift::{Finding, Remedy, Repair};
use skep_guest::{
    adopt::{
        collect_facts,
        drift::{Expectation, enable_forwarding, inspect_beside, remove_interfaces},
        name::rename_node,
    },
    certificate::restart_engine_within,
};
use skep_machine::System;
use skep_model::MachineName;
use skep_service::{
    pins::list_pinned_volumes,
    routes::{PROXY_PORTS, PROXY_STACK},
};
use skep_swarm::{Node, NodeState, Swarm, SwarmError};

use super::adopt::{Allowed, REPLACED_SUFFIX, adopt_host, engine_settings};
use crate::network::state::NetworkState;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The changes of one host.
#[derive(Debug, Clone)]
pub struct HostDrift {
    pub machine: MachineName,
    /// Causes come first.
    pub findings: Vec<Finding>,
    /// Whether the process of its engine exists, as far as is known.
    pub is_running: bool,
}

/// Returns the hosts that have changed, or whose engines do not run. Hosts that have not joined yet, or that wait for their
/// successors, are not judged. `nodes` is empty if no manager has answered.
pub fn list_drift(cluster: &Cluster, state: &NetworkState, nodes: &[Node]) -> Vec<HostDrift> {
    let record = cluster.record();
    let judge = |machine: &MachineRecord| {
        let name = &machine.name;
        if machine.system() != System::Found || name.as_str().ends_with(REPLACED_SUFFIX) {
            return None;
        }
        // The record has no invalid options.
        let (_, options) = engine_settings(&machine.engine).ok()?;
        let expected = Expectation {
            options: &options,
            cluster: record.name.as_str(),
            machine: name.as_str(),
            node: machine.node.as_ref()?.as_str(),
            has_responded: state.has_engine(name),
        };
        let node = nodes.iter().find(|node| node.id.as_str() == expected.node);
        let (mut findings, is_running) = match state.hosts.get(name) {
            Some(host) => {
                let setup = host.setup.as_ref()?;
                (setup.list_findings(expected), setup.is_running(expected))
            }
            None => (vec![explain_silence(machine, node, state)?], true),
        };
        if record.stacks.iter().any(|stack| stack == PROXY_STACK)
            && node.is_some_and(has_proxy_data)
        {
            let taken = PROXY_PORTS.into_iter().find(|port| state.is_taken(name, *port));
            findings.extend(taken.map(|port| Finding::PortTaken { port }));
        }
        let has_changed = !findings.is_empty() || !is_running;
        has_changed.then(|| HostDrift { machine: name.clone(), findings, is_running })
    };
    record.machines.iter().filter_map(judge).collect()
}

/// Returns why a host has not answered. One that may be off has no finding.
fn explain_silence(
    machine: &MachineRecord,
    node: Option<&Node>,
    state: &NetworkState,
) -> Option<Finding> {
    let finding = match state.silent.contains_key(&machine.name) {
        true => state.refusals.get(&machine.name)?.clone(),
        // A plan skips the hosts whose sshd its survey has not found.
        false => Finding::SshSilent { port: machine.options.login()?.ssh_port },
    };
    let is_ready = node.is_some_and(|node| node.state == NodeState::Ready);
    (is_ready || !matches!(finding, Finding::SshSilent { .. })).then_some(finding)
}

fn has_proxy_data(node: &Node) -> bool {
    list_pinned_volumes(&node.labels)
        .iter()
        .any(|volume| volume.starts_with(&format!("{PROXY_STACK}_")))
}

/// The repair of one host, as a step of a plan.
#[derive(Debug, Clone)]
pub struct HostRepair {
    pub machine: MachineName,
    pub repair: Repair,
    pub cause: Finding,
    /// Whether it may restart an engine that runs.
    pub interrupts: bool,
}

impl HostRepair {
    /// Returns its line in a plan, and its consequence.
    pub fn to_line(&self) -> (String, &'static str) {
        let Self { machine, cause, .. } = self;
        let consequence = match self.repair {
            Repair::Restart => "restarts its engine",
            Repair::Setup if self.interrupts => "restarts its engine, if necessary",
            Repair::Setup => "starts its engine",
            _ => "",
        };
        (format!("~ repair {machine}: {cause}"), consequence)
    }

    /// Repairs the host.
    ///
    /// # Errors
    /// [`ClusterError::Guest`], [`ClusterError::Host`]; [`ClusterError::Swarm`] if the swarm does not learn the name.
    pub async fn run(&self, cluster: &Cluster, context: Context<'_>) -> Result<(), ClusterError> {
        let Context { events, cancel, timeout, .. } = context;
        let machine = cluster.machine(self.machine.as_str())?;
        let guest = cluster.guest(machine, cancel).await?;
        match self.repair {
            Repair::Name => {
                let step = events.step(&machine.name, "restoring its host name");
                let renamed = async {
                    rename_node(&guest, &collect_facts(&guest, cancel).await?, cancel).await?;
                    await_name(cluster, machine, context).await
                };
                step.end_with(Box::pin(renamed).await)
            }
            Repair::Forwarding => {
                let step = events.step(&machine.name, "turning on IP forwarding");
                Ok(step.end_with(enable_forwarding(&guest, cancel).await)?)
            }
            Repair::Interfaces => {
                let Finding::InterfacesLeft { names } = &self.cause else { return Ok(()) };
                let step = events.step(&machine.name, "removing stale interfaces");
                Ok(step.end_with(remove_interfaces(&guest, names, cancel).await)?)
            }
            Repair::Setup => {
                let install_engine = self.cause == Finding::EngineRemoved;
                let allowed = Allowed { install_engine, ..Allowed::default() };
                let authority = &cluster.home().authority()?;
                Box::pin(adopt_host(cluster, machine, authority, allowed, context)).await?;
                Ok(mark_unpublished(cluster.home(), &cluster.record().name)?)
            }
            Repair::Restart => {
                // An earlier step may have restarted the engine.
                let (setup, _) =
                    inspect_beside(&guest, "inspecting the host", "", [], cancel).await?;
                if !setup.lacks_rules() {
                    return Ok(());
                }
                let step = events.step(&machine.name, "restarting the engine");
                Ok(step.end_with(restart_engine_within(&guest, timeout, cancel).await)?)
            }
        }
    }
}

/// Waits until the swarm lists a ready node with its machine's name, because constraints and later steps depend on it. A
/// node that is down reports the name when it returns, which other steps wait for.
async fn await_name(
    cluster: &Cluster,
    machine: &MachineRecord,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let cancel = context.cancel;
    let Ok((manager, _)) = cluster.manager(cancel).await else { return Ok(()) };
    let polled = poll_for("a node's name", cancel, POLL_INTERVAL, context.deadline(), async || {
        let nodes = match Swarm::new(&manager).nodes(cancel).await {
            Err(error) if error.may_pass() => Vec::new(),
            nodes => nodes?,
        };
        let node = nodes.into_iter().find(|node| Some(&node.id) == machine.node.as_ref());
        let stale = node.filter(|node| {
            node.state == NodeState::Ready && node.hostname != machine.name.as_str()
        });
        Ok::<_, ClusterError>(
            stale.map_or(ControlFlow::Break(()), |node| ControlFlow::Continue(node.hostname)),
        )
    });
    match polled.await? {
        Polled::Met(()) => Ok(()),
        Polled::Late(name) => {
            let waiting = vec![format!("{}: the swarm still lists it as {name}", machine.name)];
            Err(SwarmError::NotReady { deadline: context.timeout, waiting }.into())
        }
        Polled::Cancelled(_) => Err(ClusterError::Cancelled),
    }
}

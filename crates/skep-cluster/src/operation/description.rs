//! What each operation shows in a plan, and what the executor must do before it runs.

use skep_access::state::readiness::describe_reconnection;
use skep_lifecycle::{
    guard::Loss,
    machines::{switch::Power, switch_all::StandbyMode},
};
use skep_model::{MachineName, MachineState, Role};
use skep_recovery::swarm::Source;
use skep_swarm::{Availability, Node, NodeId, NodeUpdate};

use super::{
    JoinRequest, Operation, backups, network,
    step::{DELETES_DISK, MOVES_CONSTRAINED, MOVES_TASKS, RESTARTS_ENGINES, Step},
};

const MAY_RESTART: &str = "restarts its engine, if necessary";

/// The description of an operation.
#[derive(Debug, Default)]
pub(crate) struct Description {
    /// Each step with its consequence.
    pub(crate) steps: Vec<(String, &'static str)>,
    pub(crate) machines: Vec<MachineName>,
    pub(crate) locks: Locks,
    pub(crate) risk: Option<Risk>,
    /// Whether it deletes machines or data, which needs a confirmation.
    pub(crate) deletes: bool,
}

/// The locks that an operation needs: see [`locks`](crate::store::locks).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Locks {
    /// The engine orders concurrent changes, or the operation creates, copies or deletes the directory with the locks.
    #[default]
    None,
    /// Those of its machines.
    Machines,
    /// Those of its machines, and the quorum's.
    Quorum,
    /// The cluster's. With `restarts`, also the quorum's.
    Record { restarts: bool },
    /// The cluster's, and those of all machines. Without `waits`, it fails if another command has the cluster's.
    Cluster { waits: bool },
}

/// What the guard must rule out.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Risk {
    /// The swarm loses the machines. If it `moves_tasks`, other nodes need their images.
    Loss { loss: Loss, moves_tasks: bool },
    /// These nodes are demoted or drained, or both.
    Nodes { nodes: Vec<NodeId>, demotes: bool, drains: bool },
    /// The machines leave with their copies of the swarm's state.
    Leaving,
    /// The machine may begin a second swarm.
    Initialization { force_new_cluster: bool },
    /// Machines that are missing may remain nodes of a swarm that is gone.
    Dissolution,
}

impl Description {
    fn of_step(text: impl Into<String>, consequence: &'static str) -> Self {
        Self::of_steps([(text.into(), consequence)])
    }

    fn of_steps(steps: impl IntoIterator<Item = (String, &'static str)>) -> Self {
        Self { steps: Vec::from_iter(steps), ..Self::default() }
    }

    fn for_machine(self, machine: &MachineName, locks: Locks) -> Self {
        Self { machines: vec![machine.clone()], locks, ..self }
    }

    /// Locks the machines of nodes.
    fn for_nodes<'a>(self, nodes: impl IntoIterator<Item = &'a String>) -> Self {
        let machines = nodes.into_iter().filter_map(|name| name.parse().ok()).collect();
        Self { machines, locks: Locks::Machines, ..self }
    }

    fn with_locks(self, locks: Locks) -> Self {
        Self { locks, ..self }
    }

    fn with_risk(self, risk: Risk) -> Self {
        Self { risk: Some(risk), ..self }
    }

    fn restarting(self, machine: &MachineName) -> Self {
        let risk = Risk::Loss { loss: Loss::Restart, moves_tasks: false };
        self.for_machine(machine, Locks::Quorum).with_risk(risk)
    }

    fn deleting(self) -> Self {
        Self { deletes: true, ..self }
    }
}

impl JoinRequest {
    pub(crate) fn locks(&self) -> Locks {
        if self.role == Role::Manager { Locks::Quorum } else { Locks::Machines }
    }
}

impl From<Step> for Description {
    fn from(step: Step) -> Self {
        Self::of_steps([step.to_line()])
    }
}

impl Operation {
    #[expect(clippy::too_many_lines, reason = "one arm for each operation")]
    pub(crate) fn describe(&self) -> Description {
        let step = |text: String, consequence| Description::of_step(text, consequence);
        match self {
            Self::CreateMachine(new) => {
                step(format!("+ create {}", new.name), "").for_machine(&new.name, Locks::None)
            }
            // The assembly that follows shows it.
            Self::AdoptHost(new) => Description::default().for_machine(&new.name, Locks::None),
            Self::ImportMachine(imported) => {
                let name = imported.name();
                let driver = imported.driver();
                step(format!("+ import {name}, with driver {driver}"), "")
                    .for_machine(name, Locks::None)
            }
            Self::Power { machine, power, from, is_last } => {
                let shown = Description::of_steps(describe_power(machine, *power, *from, *is_last));
                let Some(loss) = power.loss() else {
                    return shown.for_machine(machine, Locks::Machines);
                };
                let risk = Risk::Loss { loss, moves_tasks: *power == Power::Off };
                shown.for_machine(machine, Locks::Quorum).with_risk(risk)
            }
            Self::PrepareGuestSystem(_) | Self::AwaitTasks(_) | Self::AwaitServices { .. } => {
                Description::default()
            }
            Self::AwaitLogin { machine } => {
                step(format!("! wait for {machine}"), "SSH login fails, but its node is ready")
                    .for_machine(machine, Locks::None)
            }
            Self::Revive { machine } => {
                Description::from(Step::Revive { machine: machine.clone() })
                    .for_machine(machine, Locks::Machines)
            }
            // It needs more than the guard does, and at a later time: all managers, right before the restart of one.
            Self::ReconnectNode { machine } => {
                step(describe_reconnection(machine), "its node is connected, but down")
                    .for_machine(machine, Locks::Quorum)
            }
            Self::Provision { machine } => {
                step(format!("~ provision {machine}"), MAY_RESTART).restarting(machine)
            }
            Self::ConfigureNetwork { settings, addresses, .. } => {
                step(network::describe_settings(settings, addresses), "")
            }
            Self::UpdateFirewall(update) => Description::of_steps(update.list_steps()),
            Self::SetEnginePort { machine, is_open } => {
                let verb = if *is_open { "+ open" } else { "- close" };
                step(format!("{verb} the TLS port of {machine}"), "restarts its engine")
                    .restarting(machine)
            }
            Self::RepairHost(repair) => {
                let shown = Description::of_steps([repair.to_line()]);
                match repair.interrupts {
                    true => shown.restarting(&repair.machine),
                    false => shown.for_machine(&repair.machine, Locks::Machines),
                }
            }
            Self::ConfigureOverlay { replaces_ingress } => {
                step(network::describe_overlay(*replaces_ingress), "")
            }
            Self::UpgradeEngine { machine } => {
                step(format!("~ upgrade the engine of {machine}"), MAY_RESTART).restarting(machine)
            }
            Self::BeginUpgrade(upgrade) => {
                Description::default().for_machine(&upgrade.machine, Locks::Quorum)
            }
            Self::DrainForUpgrade { machine } | Self::ReplaceSystem { machine } => {
                Description::default().for_machine(machine, Locks::Quorum)
            }
            // It needs more than the guard does, and at a later time: all managers, right before its restart.
            Self::UpgradeNode(upgrade) => Description::of_steps(upgrade.list_steps())
                .for_machine(&upgrade.machine, Locks::Quorum),
            Self::ReleaseServices { names } => step(
                format!("~ restore the placement of {}", names.join(", ")),
                "an upgrade has limited it",
            )
            .with_locks(Locks::Quorum),
            Self::ConfigureEngine { machine, keys, .. } => {
                let keys = keys.iter().cloned().collect();
                Description::from(Step::Configure { machine: machine.clone(), keys })
                    .restarting(machine)
            }
            Self::RenewStoreCertificates { client } => {
                Description::of_steps(client.then(|| ("~ renew the client certificate".into(), "")))
            }
            Self::RenewCertificates { machine, .. } => {
                let (text, _) = Step::Renew { machine: machine.clone() }.to_line();
                step(text, "restarts its engine").restarting(machine)
            }
            Self::RunScript { machine, script, .. } => Description::from(Step::Run {
                machine: machine.clone(),
                script: script.name.clone(),
            })
            .for_machine(machine, Locks::Machines),
            &Self::Resize { ref machine, from, to, driver } => {
                Description::from(Step::Resize { machine: machine.clone(), from, to, driver })
                    .for_machine(machine, Locks::Machines)
            }
            Self::Remount { machine, mounts } => {
                let mounts = Vec::from_iter(mounts.iter().map(ToString::to_string)).join(", ");
                let mounts = if mounts.is_empty() { "nothing" } else { &mounts };
                step(format!("~ mount {mounts} in {machine}"), "restarts it").restarting(machine)
            }
            Self::SetClock { machine } => {
                step(format!("~ set the clock of {machine}"), "").for_machine(machine, Locks::None)
            }
            Self::RemoveMachines { names, is_last, .. } => {
                let risk = Risk::Loss { loss: Loss::Remove, moves_tasks: true };
                describe_removal(names, *is_last).with_locks(Locks::Quorum).with_risk(risk)
            }

            Self::Assemble(assembly) => {
                let steps = assembly.steps.iter().map(Step::to_line);
                let machines = assembly.machines.clone();
                let locks = Locks::Cluster { waits: false };
                Description { machines, locks, ..Description::of_steps(steps) }
            }
            Self::StartCluster { states } => {
                describe_cluster(states, |name, state| describe_power(name, Power::On, state, true))
            }
            Self::StopCluster { how: StandbyMode::Stopped, states } => {
                describe_cluster(states, |name, state| {
                    describe_power(name, Power::Off, state, true)
                })
            }
            Self::StopCluster { how: StandbyMode::Suspended, states } => {
                describe_cluster(states, |name, state| {
                    (state == MachineState::Running).then(|| (format!("~ suspend {name}"), ""))
                })
            }
            Self::RemoveCluster { names } => describe_removal(names, true),

            Self::InitSwarm { machine, options } => {
                let force_new_cluster = options.force_new_cluster;
                let shown = match force_new_cluster {
                    true => step(
                        format!("~ make {machine} the only manager"),
                        "all other managers are demoted",
                    ),
                    false => step(format!("+ initialize a swarm on {machine}"), ""),
                };
                shown
                    .for_machine(machine, Locks::Quorum)
                    .with_risk(Risk::Initialization { force_new_cluster })
            }
            Self::JoinSwarm { machine, request } => {
                Description::from(Step::Join { machine: machine.clone(), role: request.role })
                    .for_machine(machine, request.locks())
            }
            Self::LeaveSwarm { machine } => {
                step(format!("- remove {machine} from the swarm"), "its tasks stop")
                    .for_machine(machine, Locks::Quorum)
                    .with_risk(Risk::Leaving)
            }
            Self::DissolveSwarm => Description::of_step("- remove the swarm", "its services stop")
                .with_locks(Locks::Cluster { waits: false })
                .with_risk(Risk::Dissolution)
                .deleting(),
            // Without locks, because the command that holds them may be waiting for this one.
            Self::UnlockNodes { nodes, .. } => {
                Description::of_steps(nodes.iter().map(|(name, _)| {
                    (format!("~ unlock {}", name.as_deref().unwrap_or("the node")), "")
                }))
            }
            Self::UpdateSwarm { changes, .. } => Description::of_steps(
                changes.iter().map(|(name, to)| Step::Set { name, to: to.clone() }.to_line()),
            ),
            Self::RotateCa(_) => Description::of_step(
                "~ rotate the swarm's CA",
                "all nodes get new certificates; join tokens change",
            ),
            Self::RotateJoinToken(role) => {
                step(format!("~ rotate the {role} join token"), "the old one becomes invalid")
            }
            Self::RotateUnlockKey => Description::of_step(
                "~ rotate the unlock key",
                "managers that are offline need the old one",
            ),
            Self::UpdateNode { node, update, batch, machine } => {
                let demotes = update.role == Some(Role::Worker)
                    && (node.manager.is_some() || batch.len() > 1);
                let drains = update.availability == Some(Availability::Drain);
                Description {
                    steps: describe_node_update(node.called(), Some(node), update),
                    machines: machine.iter().cloned().collect(),
                    locks: if update.role.is_some() { Locks::Quorum } else { Locks::None },
                    risk: Some(Risk::Nodes { nodes: batch.clone(), demotes, drains }),
                    deletes: false,
                }
            }
            // It runs `UpdateNode`, which is locked and guarded.
            Self::UpdateMachineNode { machine, update } => {
                Description::of_steps(describe_node_update(machine.as_str(), None, update))
                    .for_machine(machine, Locks::None)
            }
            Self::RemoveNode(node) => {
                step(format!("- remove node {}", node.called()), "").with_locks(Locks::Quorum)
            }
            Self::RemoveStaleNodes { machine } => {
                Step::ForgetFormer { machine: machine.clone() }.into()
            }

            Self::RunBackup { takes_over } => {
                Description::of_steps(super::backups::describe_run(*takes_over))
            }
            Self::RestoreVolume(volume) => {
                let places = volume.list_places();
                Description::of_steps(volume.list_steps())
                    .for_nodes(places.iter().map(|place| &place.node))
            }
            Self::RestoreData { loads_dumps: true, .. } => Description::default(),
            Self::RestoreData { restoration, .. } => {
                Description::of_steps(restoration.list_steps()).deleting()
            }
            Self::BackUpSwarm { manager, request } => {
                Description::of_steps([backups::describe_backup(manager, request)])
            }
            Self::ExplainRecovery(recovery) => Description::of_steps(
                recovery
                    .findings
                    .iter()
                    .map(|(text, consequence)| (format!("! {text}"), *consequence)),
            )
            .deleting(),
            Self::BeginRecovery(_) => {
                Description::default().with_locks(Locks::Cluster { waits: false })
            }
            Self::SaveSwarmState { machine } => {
                step(format!("+ save the state of {machine} on its disk"), "")
                    .for_machine(machine, Locks::Machines)
            }
            Self::ResetNode { machine } => {
                step(format!("- reset the node of {machine}"), "its tasks stop")
                    .for_machine(machine, Locks::Machines)
                    .deleting()
            }
            Self::RestoreVolumes { backup, .. } => {
                Description::of_steps(backups::describe_volumes(&backup.manifest))
            }
            Self::RestartSwarm(recovery) => {
                let verb = match recovery.source {
                    Source::Restarted => "complete the restart of",
                    _ => "restart",
                };
                step(format!("~ {verb} the swarm on {}", recovery.manager), "")
            }
            Self::RejoinNode { machine, role, .. } => {
                step(format!("+ join {machine} as {role}"), "with its labels, and a new node ID")
                    .for_machine(machine, Locks::Machines)
            }
            Self::ReplaceNodes { replacement, stage } => {
                Description::of_steps(replacement.list_steps(*stage)).deleting()
            }
            Self::FinishRecovery(_) => Description::default(),
            Self::SupplyMachines(supplies) => Description::of_steps(supplies.list_steps()),
            Self::ResumeServices { backup, recovery } => {
                Description::of_steps(backups::describe_dumps(&backup.manifest, &recovery.dumps))
            }

            Self::InstallCertificates { certificates, registry, .. } => {
                let trust = certificates.iter().map(|one| format!("+ trust {}", one.subject()));
                describe_certificates(trust, registry.is_none())
            }
            Self::RemoveCertificates { selectors, registry, .. } => {
                let distrust = selectors.iter().map(|one| format!("- stop trusting {one}"));
                describe_certificates(distrust, registry.is_none())
            }

            Self::CreateRegistry(_) => {
                Description::from(Step::MakeRegistry).with_locks(Locks::Record { restarts: false })
            }
            Self::RemoveRegistry => Description::from(Step::RemoveRegistry)
                .with_locks(Locks::Record { restarts: false })
                .deleting(),
            Self::LoadImages { machines, sources } => {
                let images = sources.iter().flat_map(|source| source.names());
                Description::of_steps(
                    images.map(|image| (format!("+ load {image} onto {}", name_all(machines)), "")),
                )
            }
            Self::LoadNamedImages { steps, .. } => {
                Description::of_steps(steps.iter().map(Step::to_line))
            }
            Self::CopyImage { image, to, .. } => {
                let to: Vec<_> = to.iter().map(MachineName::as_str).collect();
                step(format!("+ copy {image} to {}", to.join(", ")), "")
            }
            Self::PullImage { machines, image, .. } => {
                step(format!("+ pull {image} on {}", name_all(machines)), "")
            }
            Self::RemoveImage { machines, image } => {
                step(format!("- remove {image} from {}", name_all(machines)), "").deleting()
            }
            Self::PruneImages { machines, all } => {
                let which = if *all { "unused" } else { "unused untagged" };
                step(format!("- remove {which} images from {}", name_all(machines)), "").deleting()
            }

            Self::BuildImages(builds) => step(
                format!("+ build {}", builds.services().join(", ")),
                "all nodes get the images",
            ),
            Self::SendImage(transfer) => {
                step(format!("+ send {} to {}", transfer.image(), transfer.nodes().join(", ")), "")
            }

            Self::AdoptVolumes(adoption) => Description::of_steps([adoption.describe()]),
            Self::PinVolumes(pin) => Description::of_steps([pin.describe()]),
            Self::MoveVolumes(one) => {
                Description::of_steps(one.list_steps()).for_nodes([&one.from, &one.to])
            }
            Self::CopyVolume { from, to } => {
                step(format!("+ copy volume {from} to {to}"), "").for_nodes([&to.node])
            }
            Self::ImportVolume { archive, to } => {
                step(format!("+ import {} as volume {to}", archive.display()), "")
                    .for_nodes([&to.node])
            }
            Self::RemoveVolume(volume) => step(
                format!("- remove volume {}:{}", volume.node, volume.name),
                "its data is deleted",
            )
            .for_nodes([&volume.node])
            .deleting(),
            Self::CreateDirectory(path) => {
                step(format!("+ create {} on this host", path.display()), "")
            }
            Self::InstallHealthCheck(install) => {
                Description::of_steps(install.list_steps(&name_all(&install.nodes())))
            }
            Self::CopyBind(copy) => {
                let nodes = Vec::from_iter(copy.nodes().into_iter().map(str::to_owned));
                step(format!("+ copy {} to {}", copy.name(), name_all(&nodes)), "")
            }

            // `DeployStack` shows them.
            Self::ApplyStack(_)
            | Self::AwaitStack(_)
            | Self::PruneStack(_)
            | Self::UpdateRoutes(_)
            | Self::AwaitRollback { .. } => Description::default(),
            Self::ChangeService(change) => Description::of_steps(change.list_steps()),
            Self::RemoveStacks { stacks, .. } => {
                let remove = |stack: &String| Step::RemoveStack { stack: stack.clone() }.to_line();
                Description::of_steps(stacks.iter().map(remove)).deleting()
            }
            Self::RestartService(restart) => {
                step(format!("~ restart service {}", restart.service().spec.name), "")
            }
            Self::DeployStack { deployment, changes } => {
                Step::Stack { stack: deployment.project.stack.clone(), changes: changes.clone() }
                    .into()
            }
            Self::RemoveStack { stack } => {
                Description::from(Step::RemoveStack { stack: stack.clone() }).deleting()
            }
            Self::RemoveService { name, .. } => {
                step(format!("- remove service {name}"), "").deleting()
            }

            Self::SaveSnapshot { name, .. } => {
                step(format!("+ save snapshot {name}"), "pauses the machines meanwhile")
            }
            Self::RestoreSnapshot { name, .. } => step(
                format!("~ restore snapshot {name}"),
                "replaces the current state, which is kept as a snapshot",
            ),
            Self::RemoveSnapshot { name } => {
                step(format!("- remove snapshot {name}"), "").deleting()
            }
            Self::CloneCluster { snapshot, names, .. } => {
                let (from, consequence) = match snapshot {
                    Some(snapshot) => (format!("snapshot {snapshot}"), ""),
                    None => ("the current state".to_owned(), "pauses the machines meanwhile"),
                };
                Description::of_steps(
                    names
                        .iter()
                        .map(|name| (format!("+ create cluster {name} from {from}"), consequence)),
                )
            }
        }
    }
}

/// Returns the step for a machine, unless its state makes it unnecessary.
fn describe_power(
    name: &MachineName,
    power: Power,
    state: MachineState,
    is_last: bool,
) -> Option<(String, &'static str)> {
    let stopped = if is_last { "its services stop" } else { MOVES_TASKS };
    Some(match (power, state == MachineState::Running) {
        (Power::On, true) | (Power::Off | Power::Cut, false) => return None,
        (Power::On, false) => (format!("+ start {name}"), ""),
        (Power::Off, true) => (format!("~ stop {name}"), stopped),
        (Power::Cut, true) => (format!("~ power off {name}"), stopped),
        (Power::Again, _) => (format!("~ restart {name}"), "its tasks restart or move"),
    })
}

fn describe_cluster(
    states: &[(MachineName, MachineState)],
    step: impl Fn(&MachineName, MachineState) -> Option<(String, &'static str)>,
) -> Description {
    let machines = states.iter().map(|(name, _)| name.clone()).collect();
    let steps = states.iter().filter_map(|(name, state)| step(name, *state));
    Description { machines, locks: Locks::Cluster { waits: true }, ..Description::of_steps(steps) }
}

fn describe_removal(names: &[MachineName], is_last: bool) -> Description {
    let consequence = if is_last { "its disk is deleted" } else { DELETES_DISK };
    let steps = names.iter().map(|name| (format!("- remove {name}"), consequence));
    Description { machines: names.to_vec(), ..Description::of_steps(steps).deleting() }
}

/// Engines read the certificates of one registry at each request, and others only when they start.
fn describe_certificates(steps: impl Iterator<Item = String>, restarts: bool) -> Description {
    let consequence = if restarts { RESTARTS_ENGINES } else { "" };
    Description::of_steps(steps.map(|step| (step, consequence)))
        .with_locks(Locks::Record { restarts })
}

/// Returns the steps of a node's update; none for what `node` has already.
fn describe_node_update(
    name: &str,
    node: Option<&Node>,
    update: &NodeUpdate,
) -> Vec<(String, &'static str)> {
    let mut steps = Vec::new();
    match (update.role, node.map(|node| node.manager.is_some())) {
        (Some(Role::Manager), None | Some(false)) => {
            steps.push((format!("~ promote {name} to manager"), ""));
        }
        (Some(Role::Worker), None | Some(true)) => {
            steps.push((format!("~ demote {name} to worker"), ""));
        }
        _ => {}
    }
    if let Some(to) =
        update.availability.as_ref().filter(|to| node.is_none_or(|node| node.availability != **to))
    {
        let moves = if *to == Availability::Drain { MOVES_TASKS } else { "" };
        steps.push((format!("~ set {name} to {to}"), moves));
    }
    let set = update.label_add.iter();
    let set = set.filter(|(key, value)| node.and_then(|node| node.labels.get(*key)) != Some(value));
    let set = set.map(|(key, value)| format!(" {key}={value}"));
    let labels: String = set.chain(update.label_rm.iter().map(|key| format!(" -{key}"))).collect();
    if !labels.is_empty() {
        steps.push((format!("~ label {name}{labels}"), MOVES_CONSTRAINED));
    }
    steps
}

fn name_all(machines: &[String]) -> String {
    if machines.is_empty() { "all machines".to_owned() } else { machines.join(", ") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_that_is_in_the_wanted_state_has_no_step() {
        use MachineState::{Running, Stopped};
        let steps = |power, from| {
            let machine = "worker1".parse().unwrap();
            let steps = Operation::Power { machine, power, from, is_last: false }.steps();
            steps.into_iter().map(|(step, _)| step).collect::<String>()
        };
        assert_eq!(steps(Power::On, Running), "");
        assert_eq!(steps(Power::Off, Stopped), "");
        assert_eq!(steps(Power::Off, Running), "~ stop worker1");
    }
}

//! The operations for the steps of a plan, and their order.
//!
//! ```text
//!  for the machines:  clocks ─► repairs of hosts ─► stuck nodes ─► silent engines ─► hosts ─► firewall
//!                     ─► assembly: create, start, join
//!  for the swarm:     certificates ─► repairs that restart ─► mounts ─► scripts ─► engine settings and ports ─► overlay
//!                     ─► roles, sizes, labels, registry, images
//!                     ─► stacks ─► services run ─► demotions ─► removals ─► services still run
//! ```

use std::path::Path;

use skep_access::{ClusterError, ClusterRecord, Home, connect::nodes::SwarmAccess};
use skep_context::Context;
use skep_deploy::{
    deployment::{Deployment, Outlook},
    rollout::DeployPhase,
};
use skep_lifecycle::{machines::drift::Repair, restarts::RestartOptions};
use skep_machine::{DriverKind, HostEngine};
use skep_model::{ClusterName, MachineName};
use skep_service::{
    api::Id,
    stack::{Project, Workflow},
};
use skep_spec::{ClusterSpec, Nodes};
use skep_swarm::{NodeUpdate, SwarmUpdate};

use crate::{
    observe::{Observed, hosts},
    operation::{Assembly, Operation, Order, Phase, Step},
    state::Script,
};

/// The steps of a plan, sorted into phases.
pub(crate) struct Phases<'a> {
    spec: &'a ClusterSpec,
    observed: &'a Observed,
    revivals: Vec<Operation>,
    assembly: Vec<Step>,
    renewals: Vec<MachineName>,
    scripts: Vec<Operation>,
    engines: Vec<Operation>,
    /// These run one after the other.
    changes: Vec<Operation>,
    demotions: Vec<Operation>,
    removals: Vec<MachineName>,
}

impl<'a> Phases<'a> {
    pub(crate) fn new(steps: &[Step], spec: &'a ClusterSpec, observed: &'a Observed) -> Self {
        let mut phases = Self {
            spec,
            observed,
            revivals: Vec::new(),
            assembly: Vec::new(),
            renewals: Vec::new(),
            scripts: Vec::new(),
            engines: Vec::new(),
            changes: Vec::new(),
            demotions: Vec::new(),
            removals: Vec::new(),
        };
        steps.iter().cloned().for_each(|step| phases.add_step(step));
        phases
    }

    fn add_step(&mut self, step: Step) {
        let spec = self.spec;
        let node = |machine: &MachineName| spec.named().iter().find(|node| node.name == *machine);
        let update = |machine, update| Operation::UpdateMachineNode { machine, update };
        match step {
            Step::NewSwarm
            | Step::Make { .. }
            | Step::Start { .. }
            | Step::Join { .. }
            | Step::Publish { .. }
            | Step::Trust { .. }
            | Step::Distrust { .. } => self.assembly.push(step),
            Step::Revive { machine } => self.revivals.push(Operation::Revive { machine }),
            Step::Renew { machine } => self.renewals.push(machine),
            Step::Run { machine, .. } => {
                let path = node(&machine).and_then(|node| node.script.as_ref());
                let script = path.and_then(|path| Some((path, spec.scripts.get(path)?)));
                self.scripts.extend(script.map(|(path, text)| Operation::RunScript {
                    machine,
                    script: Script::new(path, text),
                    text: text.clone(),
                }));
            }
            Step::Configure { machine, keys } => {
                let settings = node(&machine).and_then(|node| node.engine.clone());
                let keys = Vec::from_iter(keys);
                self.engines.extend(settings.map(|settings| Operation::ConfigureEngine {
                    machine,
                    settings: settings.0,
                    keys,
                }));
            }
            Step::ForgetFormer { machine } => {
                self.changes.push(Operation::RemoveStaleNodes { machine });
            }
            Step::Promote { machine } => self.changes.push(update(machine, NodeUpdate::promote())),
            Step::Resize { machine, from, to, driver } => {
                self.changes.push(Operation::Resize { machine, from, to, driver });
            }
            Step::Availability { machine, to } => {
                self.changes.push(update(
                    machine,
                    NodeUpdate { availability: Some(to.into()), ..NodeUpdate::default() },
                ));
            }
            Step::Labels { machine, set, unset } => {
                self.changes.push(update(
                    machine,
                    NodeUpdate { label_add: set, label_rm: unset, ..NodeUpdate::default() },
                ));
            }
            // The steps of one kind are adjacent, and are one request.
            Step::Set { name, to } => match self.changes.last_mut() {
                Some(Operation::UpdateSwarm { changes, .. }) => changes.push((name, to)),
                _ => self.changes.push(Operation::UpdateSwarm {
                    update: update_of(spec),
                    changes: vec![(name, to)],
                }),
            },
            Step::Image { .. } => match self.changes.last_mut() {
                Some(Operation::LoadNamedImages { steps, .. }) => steps.push(step),
                _ => {
                    let names = spec.named().iter().map(|node| &node.name);
                    let machines = names
                        .filter(|name| !self.observed.skipped_hosts.contains(name))
                        .map(ToString::to_string)
                        .collect();
                    self.changes.push(Operation::LoadNamedImages {
                        machines,
                        names: spec.images.clone(),
                        steps: vec![step],
                    });
                }
            },
            Step::MakeRegistry => self.changes.push(Operation::CreateRegistry(Default::default())),
            Step::RemoveRegistry => self.changes.push(Operation::RemoveRegistry),
            Step::Stack { stack, changes } => {
                let project = spec.stacks.iter().flatten().find(|project| project.stack == stack);
                self.changes.extend(project.map(|one| Operation::DeployStack {
                    deployment: Box::new(describe_deployment(one, spec, &self.observed.target)),
                    changes,
                }));
            }
            Step::RemoveStack { stack } => self.changes.push(Operation::RemoveStack { stack }),
            Step::Demote { machine } => self.demotions.push(update(machine, NodeUpdate::demote())),
            Step::Remove { machine, .. } => self.removals.push(machine),
        }
    }

    /// Returns whether a step changes which machines run as nodes.
    pub(crate) fn changes_machines(&self) -> bool {
        !self.assembly.is_empty() || !self.revivals.is_empty()
    }

    /// Returns whether the machines must be assembled. Without steps, that verifies them, and completes the record.
    pub(crate) fn needs_assembly(&self) -> bool {
        let observed = self.observed;
        self.changes_machines()
            || !matches!(self.spec.nodes, Nodes::Exactly(_))
            || observed.state.lacks_leader
            || observed.target.shares_secrets
            || observed.drops_machines()
            || !observed.logins.failing.is_empty()
    }

    fn set_clocks(&self) -> impl Iterator<Item = Operation> {
        self.observed
            .logins
            .wrong_clocks
            .iter()
            .cloned()
            .map(|machine| Operation::SetClock { machine })
    }

    /// Returns the repairs of hosts that do or do not restart a running engine. Each kind is a phase, because a phase has
    /// one operation for each machine.
    fn repair_hosts(&self, interrupts: bool) -> Vec<Phase> {
        let repairs = &self.observed.network.drift.repairs;
        let order =
            || if interrupts { Order::Rolling(RestartOptions::default()) } else { Order::Parallel };
        let kinds =
            [Repair::Name, Repair::Forwarding, Repair::Interfaces, Repair::Setup, Repair::Restart];
        let phases = kinds.map(|kind| {
            let own =
                repairs.iter().filter(|one| one.repair == kind && one.interrupts == interrupts);
            Phase::new(order(), own.cloned().map(Operation::RepairHost))
        });
        phases.into()
    }

    fn reconnect_nodes(&self) -> impl Iterator<Item = Operation> {
        self.observed
            .logins
            .stuck
            .iter()
            .cloned()
            .map(|machine| Operation::ReconnectNode { machine })
    }

    fn await_logins(&self) -> impl Iterator<Item = Operation> {
        self.observed
            .logins
            .failing
            .iter()
            .cloned()
            .map(|machine| Operation::AwaitLogin { machine })
    }

    /// Returns the operations on machines that have no [`Step`].
    pub(super) fn list_additional(&self) -> Vec<Operation> {
        let network = &self.observed.network;
        self.set_clocks()
            .chain(network.drift.repairs.iter().cloned().map(Operation::RepairHost))
            .chain(self.reconnect_nodes())
            .chain(self.await_logins())
            .chain(
                network
                    .before_joins
                    .iter()
                    .chain(&network.engine_ports)
                    .chain(&network.overlay)
                    .cloned(),
            )
            .chain(self.remount_machines(&self.observed.target))
            .collect()
    }

    fn remount_machines(&self, record: &ClusterRecord) -> impl Iterator<Item = Operation> {
        record.machines.iter().filter_map(|machine| {
            let mounts = self.spec.mounts_of(record, machine);
            (mounts != record.mounts_of(machine))
                .then(|| Operation::Remount { machine: machine.name.clone(), mounts })
        })
    }

    /// Returns the phases after which all machines are nodes with current certificates.
    pub(crate) fn for_machines(
        &self,
        home: &Home,
        name: &ClusterName,
        assembles: bool,
    ) -> Result<Vec<Phase>, ClusterError> {
        let mut phases = vec![Phase::new(Order::Parallel, self.set_clocks())];
        phases.extend(self.repair_hosts(false));
        phases.push(Phase::new(Order::Sequence, self.reconnect_nodes()));
        let renewals = self.renewals.iter().cloned();
        let firewall = Phase::new(Order::Sequence, self.observed.network.before_joins.clone());
        if !assembles {
            phases.push(firewall);
            let renewals =
                renewals.map(|machine| Operation::RenewCertificates { machine, is_forced: false });
            phases.push(Phase::new(Order::Rolling(RestartOptions::default()), renewals));
            return Ok(phases);
        }
        phases.push(Phase::new(Order::Parallel, self.revivals.iter().cloned()));
        let has_hosts = self.spec.driver.is_some_and(DriverKind::adopts_hosts);
        if has_hosts {
            let hosts = hosts::new_hosts(home, name, self.spec)?.into_iter();
            phases.push(Phase::new(
                Order::Parallel,
                hosts.map(|host| Operation::AdoptHost(Box::new(host))),
            ));
        }
        phases.push(firewall);
        let steps =
            self.assembly.iter().cloned().chain(renewals.map(|machine| Step::Renew { machine }));
        let is_new = !has_hosts && !home.layout().cluster(name).directory().exists();
        let machines =
            self.observed.target.machines.iter().map(|machine| machine.name.clone()).collect();
        let spec = self.spec.clone();
        let survey = self.observed.survey.clone();
        let assembly = Assembly { spec, survey, machines, steps: steps.collect(), is_new };
        phases.push(Operation::Assemble(Box::new(assembly)).into());
        phases.push(Phase::new(Order::Parallel, self.await_logins()));
        Ok(phases)
    }

    /// Returns the remaining phases, for a cluster with this record. At the end, the services that were `healthy` run.
    pub(crate) fn for_swarm(&self, record: &ClusterRecord, healthy: &[Id]) -> Vec<Phase> {
        let stacks: Vec<_> =
            self.spec.stacks.iter().flatten().map(|project| project.stack.clone()).collect();
        let wait = |is_last| Operation::AwaitServices {
            stacks: stacks.clone(),
            healthy: healthy.to_vec(),
            is_last,
        };
        // What the plan removes may be gone already: an interrupted removal is completed first.
        let names: Vec<_> = self
            .removals
            .iter()
            .filter(|name| record.machine(name.as_str()).is_some())
            .cloned()
            .collect();
        let removal = (!names.is_empty()).then_some(Operation::RemoveMachines {
            names,
            is_last: false,
            is_forced: false,
        });
        let mut phases = self.repair_hosts(true);
        phases.extend([
            Phase::new(
                Order::Rolling(RestartOptions { drain: false, certain: true }),
                self.remount_machines(record),
            ),
            Phase::new(Order::Parallel, self.scripts.iter().cloned()),
            Phase::new(Order::Rolling(RestartOptions::default()), self.engines.iter().cloned()),
            Phase::new(
                Order::Rolling(RestartOptions::default()),
                self.observed.network.engine_ports.clone(),
            ),
            Phase::new(Order::Sequence, self.observed.network.overlay.clone()),
        ]);
        let changes = self.changes.iter().cloned().chain([wait(false)]);
        let losses = self.demotions.iter().cloned().chain(removal).chain([wait(true)]);
        phases.extend(changes.chain(losses).map(Phase::from));
        phases
    }
}

/// Returns all builds of stacks, also current ones: only the builder knows whether a base image has changed.
pub(crate) async fn plan_builds<'d>(
    deployments: impl IntoIterator<Item = &'d Deployment, IntoIter: Send>,
    host: &HostEngine,
    access: Option<&SwarmAccess>,
    context: Context<'_>,
) -> Phase {
    let mut phases = Vec::new();
    let is_public = access
        .and_then(|one| one.cluster.as_ref())
        .is_some_and(|one| one.record().driver.is_public());
    for deployment in deployments {
        // A host may be the builder. The plan refuses such a stack, unless it needs no build.
        if is_public
            && !Box::pin(deployment.list_copied_secrets(context.cancel))
                .await
                .is_ok_and(|leaks| leaks.is_empty())
        {
            continue;
        }
        let builds = deployment.list_builds(host, access, context).await;
        phases.extend(builds.map(|builds| DeployPhase::Build(builds.into())));
    }
    Phase::of_deployment(phases)
}

/// Returns the deployment of a stack, for a cluster whose desired record is `target`.
pub(crate) fn describe_deployment(
    project: &Project,
    spec: &ClusterSpec,
    target: &ClusterRecord,
) -> Deployment {
    let known = spec.deployments.iter().find(|one| one.project.stack == project.stack).cloned();
    let mut deployment =
        known.unwrap_or_else(|| Deployment::new(project.clone(), Workflow::default()));
    deployment.project.clone_from(project);
    deployment.options.prunes = true;
    deployment.options.has_backups =
        spec.stacks.iter().flatten().any(|one| one.stack == skep_deploy::backups::BACKUP_STACK);
    let mut engines = spec.named().iter().filter_map(|node| Some(&node.engine.as_ref()?.0));
    deployment.options.has_engine_logging = engines.any(|settings| {
        settings.get("log-driver").is_some_and(|driver| driver != "json-file")
            || settings.get("log-opts").is_some_and(|options| options.get("max-size").is_some())
    });
    let is_leaving = |name: &MachineName| matches!(&spec.nodes, Nodes::Exactly(nodes) if nodes.iter().all(|node| node.name != *name));
    deployment.outlook = Outlook {
        mounts: Some(
            target.machines.iter().flat_map(|machine| spec.mounts_of(target, machine)).collect(),
        ),
        leaving: target
            .machines
            .iter()
            .map(|machine| machine.name.clone())
            .filter(is_leaving)
            .collect(),
        loads_archives: spec.images.iter().any(|image| Path::new(image).is_file()),
        is_owned: true,
        ..Outlook::default()
    };
    deployment
}

fn update_of(spec: &ClusterSpec) -> SwarmUpdate {
    SwarmUpdate {
        autolock: spec.swarm.autolock,
        cert_expiry: spec.swarm.certificate_expiry,
        dispatcher_heartbeat: spec.swarm.heartbeat,
        task_history_limit: spec.swarm.task_history,
        ..SwarmUpdate::default()
    }
}

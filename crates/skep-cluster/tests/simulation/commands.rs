//! The commands of histories, as calls of the library.

use std::{path::Path, sync::LazyLock, time::Duration};

use serde_json::{Value, json};
use skep_cluster::{
    Cluster, ClusterError, ClusterSpec,
    change::{self, JoinRequest, RollbackWait, SelectedNodes, SwarmServices},
    connect::answers::Scope,
    file::{Availability, Engine, Node},
    machines::{NewMachine, standby::StandbyMode},
    plan::MachineAction,
    spec::{Certificates, Nodes},
};
use skep_context::Context;
use skep_machine::DriverOptions;
use skep_model::{MachineName, Role};
use skep_pki::{Authority, CaCertificate};
use skep_service::{
    Services,
    stack::{ComposeFile, Project},
};
use skep_swarm::{CaRotation, InitOptions, NodeUpdate, Swarm, SwarmUpdate};
use tokio_util::sync::CancellationToken;

use crate::{
    guest::NOW,
    history::{Change, Command, Damage, Edit, ImageCommand, SnapshotCommand, SwarmCommand},
    images::{IMAGE, save_image},
    planned::Runner,
    player::Player,
};

/// Time until the tasks of a new service run.
const DEPLOY_TIME: Duration = Duration::from_secs(3);

static ROOT: LazyLock<[CaCertificate; 1]> = LazyLock::new(|| {
    let now = std::time::UNIX_EPOCH + Duration::from_secs(NOW);
    let authority = Authority::generate("proxy", now).unwrap();
    [CaCertificate::from_pem(authority.certificate_pem()).unwrap()]
});

impl Player {
    /// Runs a command. One that `is_undisturbed` is compared with its plan.
    pub(crate) async fn run_command(
        &self,
        command: &Command,
        is_undisturbed: bool,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let (home, context) = (&self.bench.home, self.context(cancel));
        let runner = Runner { player: self, context, is_undisturbed };
        match *command {
            Command::Up { managers, workers } => {
                runner.up(&self.with_driver(ClusterSpec::with_nodes(managers, workers))).await
            }
            Command::Apply { managers, workers } => {
                runner.apply(&self.spec([("manager", managers), ("worker", workers)])).await
            }
            Command::Swap { managers, workers } => {
                runner.apply(&self.spec([("worker", managers), ("manager", workers)])).await
            }
            Command::Edit(edit) => {
                let Some(spec) =
                    edit_spec(&self.open_cluster()?, edit, self.bench.directory.path())
                else {
                    return Ok(());
                };
                runner.apply(&self.with_driver(spec)).await
            }
            Command::Down => {
                let machines = self.bench.world.driver.machines().into_iter();
                machines.for_each(|(id, ..)| self.condemn(&id.machine));
                runner.execute(change::down(home, &self.name, context)).await
            }
            Command::Dissolve => runner.execute(change::dissolve(home, &self.name, context)).await,
            Command::Create => {
                let name = format!("extra{}", self.bench.world.driver.machines().len());
                let mut machine = NewMachine::new(name.parse().unwrap(), self.name.clone());
                machine.cluster = Some(self.name.clone());
                machine.driver = Some(DriverOptions::Container);
                runner.execute(change::create_machine(home, &machine, |_| {}, context)).await
            }
            Command::UseQemu => {
                self.driver.set(skep_machine::DriverKind::Qemu);
                Ok(())
            }
            _ => Box::pin(self.run_on_cluster(&self.open_cluster()?, command, runner)).await,
        }
    }

    async fn run_on_cluster(
        &self,
        cluster: &Cluster,
        command: &Command,
        runner: Runner<'_>,
    ) -> Result<(), ClusterError> {
        let (home, context) = (&self.bench.home, runner.context);
        let scope = Scope { cluster, machines: &[], context };
        match *command {
            Command::Stop => {
                runner.execute(change::stop(cluster, StandbyMode::Stopped, context)).await
            }
            Command::Start => runner.execute(change::start(cluster, context)).await,
            Command::Upgrade(system) => {
                self.bench.world.driver.release_system(system);
                runner.execute(change::upgrade(cluster, &Default::default(), context)).await
            }
            Command::Recover => Box::pin(self.recover(false, runner)).await,
            Command::Data(command) => Box::pin(self.run_on_data(cluster, command, runner)).await,
            Command::Roll(action) => {
                let machines = cluster.record().machines.iter();
                let names: Vec<_> = machines.map(|machine| machine.name.to_string()).collect();
                runner.execute(change::machines(cluster, &names, action, false, context)).await
            }
            Command::Trust { drain } => {
                runner.execute(change::install_certificates(scope, &*ROOT, None, drain)).await
            }
            Command::Distrust => {
                let selectors = [ROOT[0].subject().to_owned()];
                runner.execute(change::remove_certificates(scope, &selectors, None, false)).await
            }
            Command::Swarm(command) => self.run_on_swarm(cluster, command, runner).await,
            Command::Image(ImageCommand::Load) => {
                let archives = [save_image(self.bench.directory.path())];
                let sources = skep_cluster::images::open(home, &archives, context).await?;
                runner.execute(change::load_images(scope, &sources)).await
            }
            Command::Image(ImageCommand::Pull) => {
                runner.execute(change::pull_image(scope, IMAGE, Default::default())).await
            }
            Command::Image(ImageCommand::Remove) => {
                runner.execute(change::remove_image(scope, IMAGE, false)).await
            }
            Command::Image(ImageCommand::Prune) => {
                runner.execute(change::prune_images(scope, true)).await
            }
            Command::Snapshot(SnapshotCommand::Save) => {
                runner.execute(change::save_snapshot(cluster, "good", context)).await
            }
            Command::Snapshot(SnapshotCommand::Restore) => {
                runner
                    .execute(change::restore_snapshot(home, &self.name, "good", true, context))
                    .await
            }
            Command::Snapshot(SnapshotCommand::Remove) => {
                let names = ["good".to_owned()];
                runner.execute(change::remove_snapshots(home, &self.name, &names, context)).await
            }
            Command::Deploy { replicas } => deploy(cluster, replicas, context.cancel).await,
            Command::Remove { machine, .. }
            | Command::Power { machine, .. }
            | Command::Node { machine, .. }
            | Command::Init { machine, .. }
            | Command::Join { machine, .. }
            | Command::Leave { machine, .. }
            | Command::Docker { machine, .. }
            | Command::Damage { machine, .. } => {
                let Some(machine) = self.machine(machine) else { return Ok(()) };
                Box::pin(self.run_on_machine(cluster, &machine, command, runner)).await
            }
            _ => unreachable!("{command:?} needs no cluster"),
        }
    }

    async fn run_on_machine(
        &self,
        cluster: &Cluster,
        machine: &MachineName,
        command: &Command,
        runner: Runner<'_>,
    ) -> Result<(), ClusterError> {
        let (names, context) = ([machine.to_string()], runner.context);
        let act = |action, force| change::machines(cluster, &names, action, force, context);
        match *command {
            Command::Remove { force, .. } => {
                self.condemn(machine);
                runner.execute(act(MachineAction::Remove, force)).await
            }
            Command::Power { power, force, .. } => {
                runner.execute(act(MachineAction::Power(power), force)).await
            }
            Command::Node { change, .. } => {
                let nodes = SelectedNodes::of_cluster(cluster, &names, context).await?;
                match update_of(change) {
                    Some(update) => {
                        runner.execute(nodes.update(&update, false, context)?.remove(0)).await
                    }
                    None => runner.execute(nodes.remove(false, context)?.remove(0)).await,
                }
            }
            Command::Init { force_new_cluster, .. } => {
                runner
                    .execute(init_swarm(cluster, machine, force_new_cluster, false, context)?)
                    .await
            }
            Command::Join { role, .. } => {
                let request = JoinRequest::new(role);
                runner.execute(change::join_swarm(cluster, &names, &request, context)).await
            }
            Command::Leave { force, .. } => {
                runner.execute(change::leave_swarm(cluster, &names, force, context)).await
            }
            Command::Docker { change, .. } => {
                docker(cluster, machine, change, context.cancel).await
            }
            Command::Damage { damage, .. } => {
                let swarms = &self.bench.world.swarms;
                self.bench.world.damage(machine, |guest| match damage {
                    Damage::CrashedEngine => guest.has_crashed_engine = true,
                    Damage::BrokenLog => guest.has_broken_log = true,
                    Damage::WrongClock => guest.clock_lag = 3600,
                    Damage::StuckNode(starts) => swarms.keep_down(machine.as_str(), starts),
                    Damage::StaleCertificate(is_stale) => guest.has_stale_certificate = is_stale,
                    Damage::CutOff(is_cut_off) => {
                        guest.is_cut_off = is_cut_off;
                        swarms.keep_down(machine.as_str(), if is_cut_off { usize::MAX } else { 0 });
                    }
                });
                Ok(())
            }
            _ => unreachable!("{command:?} names no machine"),
        }
    }

    async fn run_on_swarm(
        &self,
        cluster: &Cluster,
        command: SwarmCommand,
        runner: Runner<'_>,
    ) -> Result<(), ClusterError> {
        let (context, cancel) = (runner.context, runner.context.cancel);
        let swarm = Swarm::new(&cluster.engine(&cluster.record().machines[0], cancel).await?);
        let services = SwarmServices::new(Services::new(swarm.engine()), Some(cluster.clone()));
        match command {
            SwarmCommand::Autolock(is_on) => {
                let update = SwarmUpdate { autolock: Some(is_on), ..SwarmUpdate::default() };
                runner.execute(change::update_swarm(&swarm, &update, context)).await
            }
            SwarmCommand::RotateCa => {
                runner.execute(change::rotate_ca(&swarm, &CaRotation::default(), context)).await
            }
            SwarmCommand::RotateJoinToken => {
                runner.execute(change::rotate_join_token(&swarm, Role::Worker, context)).await
            }
            SwarmCommand::RotateUnlockKey => {
                runner.execute(change::rotate_unlock_key(&swarm, context)).await?;
                self.unlock_key.replace(swarm.unlock_key(cancel).await?.unwrap_or_default());
                Ok(())
            }
            SwarmCommand::Unlock => {
                let key = self.unlock_key.borrow().clone();
                let name = cluster.record().machines[0].name.to_string();
                runner
                    .execute(change::unlock_machines(cluster, &[(Some(name), swarm)], key, context))
                    .await
            }
            SwarmCommand::RemoveServices => {
                let services = Services::new(swarm.engine()).list(cancel).await?;
                runner.execute(change::remove_services(&swarm, &services, context)).await
            }
            SwarmCommand::RestartServices => {
                let all = services.client().list(cancel).await?;
                runner.execute(services.restart(&Vec::from_iter(&all), context)).await
            }
            SwarmCommand::RollBackServices => {
                for service in services.client().list(cancel).await? {
                    runner
                        .execute(services.roll_back(&service, RollbackWait::Quietly, context))
                        .await?;
                }
                Ok(())
            }
            SwarmCommand::RemoveStack => {
                runner
                    .execute(services.remove_stacks(&["shop".into()], None, &|_| {}, context))
                    .await
            }
        }
    }

    /// Returns the spec of a cluster file with active managers and workers, each by their name and number.
    pub(crate) fn spec(&self, [managers, workers]: [(&'static str, usize); 2]) -> ClusterSpec {
        let nodes = |role: Role, (name, count): (&'static str, usize)| {
            (1..=count).map(move |number| Node {
                availability: Some(Availability::Active),
                ..Node::new(format!("{name}{number}").parse().unwrap(), role)
            })
        };
        let nodes = nodes(Role::Manager, managers).chain(nodes(Role::Worker, workers));
        let mut spec = ClusterSpec::default();
        spec.nodes = Nodes::Exactly(nodes.collect());
        self.with_driver(spec)
    }

    pub(crate) fn with_driver(&self, mut spec: ClusterSpec) -> ClusterSpec {
        (spec.driver, spec.remove_failed) = (Some(self.driver.get()), true);
        spec
    }
}

/// Returns `swarm init` on a machine.
fn init_swarm<'a>(
    cluster: &Cluster,
    machine: &MachineName,
    force_new_cluster: bool,
    force: bool,
    context: Context<'a>,
) -> Result<change::Change<'a, change::Initialized>, ClusterError> {
    let address = cluster.address(cluster.machine(machine.as_str())?)?;
    let options = InitOptions { force_new_cluster, ..InitOptions::new(address) };
    Ok(change::init_swarm(cluster, machine, &options, force, context))
}

/// Returns the spec of a file with a cluster's recorded nodes, and one more setting; `None` without a manager.
pub(crate) fn edit_spec(cluster: &Cluster, edit: Edit, directory: &Path) -> Option<ClusterSpec> {
    let machines = cluster.record().machines.iter();
    let mut nodes: Vec<_> =
        machines.filter_map(|one| Some(Node::new(one.name.clone(), one.role?))).collect();
    nodes.iter().find(|node| node.role == Role::Manager)?;
    let mut spec = ClusterSpec::default();
    let mut edit_nodes = |edit: fn(&mut Node)| nodes.iter_mut().for_each(edit);
    match edit {
        Edit::Nothing => {}
        Edit::Labels => edit_nodes(|node| node.labels = Some([("zone".into(), "a".into())].into())),
        Edit::Engine => edit_nodes(|node| {
            node.engine =
                Some(Engine([("debug".to_owned(), Value::Bool(true))].into_iter().collect()));
        }),
        Edit::Script => {
            edit_nodes(|node| node.script = Some("setup.sh".into()));
            spec.scripts.insert("setup.sh".into(), b"#!/bin/sh\n".to_vec());
        }
        Edit::Size => edit_nodes(|node| node.size.memory = Some(3 << 30)),
        Edit::TaskHistory => spec.swarm.task_history = Some(2),
        Edit::Certificate(is_trusted) => {
            spec.certificates = Certificates::Exactly(ROOT[..is_trusted.into()].to_vec());
        }
        Edit::Image => spec.images.push(save_image(directory)),
        Edit::Firewall(exists) => spec.network.firewall = Some(exists),
        Edit::Registry(exists) => spec.registry = Some(exists),
        Edit::Stack(exists) => {
            let text = "services:\n  web:\n    image: localhost/app:1\n";
            spec.stacks = Some(Vec::from_iter(exists.then(|| load_stack(text.into()))));
        }
    }
    spec.nodes = Nodes::Exactly(nodes);
    Some(spec)
}

pub(crate) fn load_stack(text: String) -> Project {
    load_named_stack("shop", text)
}

pub(crate) fn load_named_stack(name: &str, text: String) -> Project {
    let files = [ComposeFile { name: "compose.yaml".into(), text }];
    Project::load(name, &files, Path::new("/"), &Default::default()).unwrap()
}

fn update_of(change: Change) -> Option<NodeUpdate> {
    match change {
        Change::Promote => Some(NodeUpdate::promote()),
        Change::Demote => Some(NodeUpdate::demote()),
        Change::Drain => Some(NodeUpdate::drain()),
        Change::Leave => None,
    }
}

/// Changes a node without skep.
async fn docker(
    cluster: &Cluster,
    machine: &MachineName,
    change: Change,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let own = Swarm::new(&cluster.engine(cluster.machine(machine.as_str())?, cancel).await?);
    let Some(update) = update_of(change) else {
        return Ok(own.leave(true, cancel).await.map(drop)?);
    };
    let Some(node) = own.local(cancel).await?.node else { return Ok(()) };
    let (manager, _) = cluster.manager(cancel).await?;
    Ok(Swarm::new(&manager).update(&node, &update, cancel).await.map(drop)?)
}

/// Creates a service without skep.
async fn deploy(
    cluster: &Cluster,
    replicas: usize,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let spec = json!({
        "Name": format!("web{replicas}"),
        "TaskTemplate": { "ContainerSpec": { "Image": "localhost/app:1" } },
        "Mode": { "Replicated": { "Replicas": replicas } },
    });
    let (manager, _) = cluster.manager(cancel).await?;
    manager.post_json("/services/create", &[], &spec, cancel).await?;
    await_tasks(&manager, cancel).await
}

/// Waits until new tasks run.
pub(crate) async fn await_tasks(
    manager: &skep_engine::Engine,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    // The simulated leader assigns tasks when it is queried.
    Services::new(manager).tasks(&[], cancel).await?;
    tokio::time::sleep(DEPLOY_TIME).await;
    Ok(())
}

//! Random histories of a cluster: commands of its user, faults of its host, and kills of skep.

use std::{cell::Cell, fmt, future::poll_fn, pin::pin, task::Poll, time::Duration};

use skep_cluster::{
    Cluster, ClusterError, ClusterSpec,
    change::{self, SelectedNodes},
    execute::{Doubt, apply, up},
    file::{Availability, Node},
    machines::{NewMachine, down::down, power::Power, standby::Rest},
    plan::{MachineAction, plan},
    spec::{Conflict, Nodes},
    state::status::status,
};
use skep_context::Context;
use skep_machine::{
    DriverKind, DriverOptions,
    roles::{Discovery as _, PowerControl as _},
};
use skep_model::{ClusterName, Events, MachineName, Role};
use skep_swarm::{InitOptions, NodeUpdate, Swarm};
use tokio_util::sync::CancellationToken;

use crate::{random::Random, world::Bench};

/// The time limit for the waits of a command.
const PATIENCE: Duration = Duration::from_secs(60);

/// Time until managers notice which nodes are down.
const NOTICED: Duration = Duration::from_secs(30);

/// A command of skep.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Command {
    Up {
        managers: usize,
        workers: usize,
    },
    /// `up` with a cluster file.
    Apply {
        managers: usize,
        workers: usize,
    },
    /// As [`Command::Apply`], with a file in which managers have the names of workers, and the reverse.
    Swap {
        managers: usize,
        workers: usize,
    },
    Down,
    Remove {
        machine: usize,
        force: bool,
    },
    Power {
        machine: usize,
        power: Power,
        force: bool,
    },
    Stop,
    Start,
    /// `machine create`, as scripts for docker-machine do.
    Create,
    /// `node promote`, `demote`, `drain`, and `rm` for [`Change::Leave`].
    Node {
        machine: usize,
        change: Change,
    },
    /// A command of the docker CLI, without skep.
    Docker {
        machine: usize,
        change: Change,
    },
}

/// Changes of a node.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Change {
    Promote,
    Demote,
    Drain,
    Leave,
}

impl Change {
    const ALL: [Self; 4] = [Self::Promote, Self::Demote, Self::Drain, Self::Leave];

    fn update(self) -> Option<NodeUpdate> {
        match self {
            Self::Promote => Some(NodeUpdate::promote()),
            Self::Demote => Some(NodeUpdate::demote()),
            Self::Drain => Some(NodeUpdate::drain()),
            Self::Leave => None,
        }
    }
}

/// A fault before or during a command.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Fault {
    /// skep is killed after some steps of its future.
    Kill(usize),
    /// Ctrl-C after some time.
    Interrupt(Duration),
    /// A machine was deleted outside of skep.
    Lose(usize),
    /// A machine was deleted outside of skep, without its disk.
    Prune(usize),
    /// A machine was switched off outside of skep.
    Cut(usize),
    /// A machine does not respond while the command runs.
    Silence(usize),
    /// An engine executes requests, but responds late while the command runs.
    Delay(usize, Duration),
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Event {
    pub(crate) command: Command,
    pub(crate) fault: Option<Fault>,
}

impl Command {
    pub(crate) fn with(self, fault: Fault) -> Event {
        Event { command: self, fault: Some(fault) }
    }
}

impl From<Command> for Event {
    fn from(command: Command) -> Self {
        Self { command, fault: None }
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.command)?;
        self.fault.iter().try_for_each(|fault| write!(f, " with {fault:?}"))
    }
}

/// Generates a random history.
pub(crate) fn history(random: &mut Random) -> Vec<Event> {
    (0..=random.below(5)).map(|_| event(random)).collect()
}

fn event(random: &mut Random) -> Event {
    let (managers, workers) = (1 + random.below(3), random.below(3));
    let (machine, force) = (random.below(5), random.one_in(4));
    let command = match random.below(18) {
        0..4 => Command::Up { managers, workers },
        4..6 => Command::Apply { managers, workers },
        6 => Command::Down,
        7 | 8 => Command::Remove { machine, force },
        9 => Command::Stop,
        10 => Command::Start,
        11 => Command::Create,
        12 | 13 => Command::Docker { machine, change: Change::ALL[random.below(4)] },
        14 | 15 => Command::Node { machine, change: Change::ALL[random.below(4)] },
        16 => Command::Swap { managers, workers },
        _ => {
            let power = [Power::On, Power::Off, Power::Cut, Power::Again][random.below(4)];
            Command::Power { machine, power, force }
        }
    };
    let most = if random.one_in(3) { 20 } else { 300 };
    let fault = match random.below(10) {
        0..3 => Some(Fault::Kill(1 + random.below(most))),
        3 => Some(Fault::Interrupt(Duration::from_millis(random.below(20_000) as u64))),
        4 if random.one_in(2) => Some(Fault::Prune(random.below(5))),
        4 => Some(Fault::Lose(random.below(5))),
        5 => Some(Fault::Cut(random.below(5))),
        6 => Some(Fault::Silence(random.below(5))),
        7 => Some(Fault::Delay(random.below(5), Duration::from_millis(100 << random.below(10)))),
        _ => None,
    };
    Event { command, fault }
}

/// Plays a history on a new host. Afterwards one `up` with a cluster file must reach the desired state, a second plan
/// must be empty, and `down` must leave nothing.
pub(crate) async fn play(history: &[Event], is_loud: bool) -> Result<(), String> {
    let bench = Bench::new();
    let player = Player {
        bench: &bench,
        name: "demo".parse().unwrap(),
        is_loud,
        wrong_plan: Cell::default(),
    };
    // The next `up` completes an interrupted removal, and may then replace the swarm.
    let mut is_abandoned = false;
    // The host or a forced command has switched off a node during its demotion.
    let mut is_harmed = false;
    for event in history {
        player.say(&format!("## {event}"));
        let before = bench.world.managers();
        let ended = Box::pin(player.event(event)).await;
        player.say(&format!("## ended: {ended:?}"));
        if let Some(text) = player.wrong_plan.take() {
            return Err(format!("the plan of {event} {text}"));
        }
        let after = bench.world.managers();
        let is_lost =
            before.iter().zip(&after).any(|(was, is)| has_quorum(*was) && !has_quorum(*is));
        if bench.world.swarms.has_interrupted_demotion() && !is_harmed {
            is_harmed =
                event.fault.is_some() || event.command != Command::Stop && event.may_lose_quorum();
        }
        if is_lost && !is_abandoned && !is_harmed && !event.may_lose_quorum() {
            return Err(format!("{event} has lost the quorum: {before:?}, then {after:?}"));
        }
        let is_complete = matches!(ended, Some(Ok(())));
        match event.command {
            Command::Down => is_abandoned = !is_complete,
            Command::Remove { force: true, .. } => is_abandoned |= !is_complete,
            Command::Up { .. } | Command::Apply { .. } | Command::Swap { .. } => {
                is_abandoned &= !is_complete;
            }
            _ => {}
        }
    }
    player.say("## end");
    tokio::time::sleep(NOTICED).await;
    player.settle().await
}

fn has_quorum((members, alive): (usize, usize)) -> bool {
    alive * 2 > members
}

impl Event {
    /// Returns whether the user or the host may stop managers that the quorum needs.
    fn may_lose_quorum(&self) -> bool {
        let by_user = match self.command {
            Command::Down | Command::Stop => true,
            Command::Remove { force, .. } | Command::Power { force, .. } => force,
            Command::Docker { change, .. } => change == Change::Leave,
            Command::Up { .. }
            | Command::Apply { .. }
            | Command::Swap { .. }
            | Command::Start
            | Command::Create
            | Command::Node { .. } => false,
        };
        // A machine stays off if its restart is interrupted.
        let is_off = matches!(self.command, Command::Power { power: Power::Again, .. })
            && matches!(self.fault, Some(Fault::Kill(_) | Fault::Interrupt(_)));
        by_user
            || is_off
            || matches!(self.fault, Some(Fault::Lose(_) | Fault::Prune(_) | Fault::Cut(_)))
    }
}

struct Player<'a> {
    bench: &'a Bench,
    name: ClusterName,
    is_loud: bool,
    /// How a plan has differed from its execution.
    wrong_plan: Cell<Option<String>>,
}

impl Player<'_> {
    fn say(&self, text: &str) {
        if self.is_loud {
            eprintln!("{text}");
        }
    }

    fn events(&self) -> Events {
        if self.is_loud { Events::new(|event| eprintln!("{event:?}")) } else { Events::none() }
    }

    fn machine(&self, number: usize) -> Option<MachineName> {
        let machines = self.bench.world.driver.machines();
        let names: Vec<_> = machines.into_iter().map(|(id, ..)| id.machine).collect();
        (!names.is_empty()).then(|| names[number % names.len()].clone())
    }

    async fn event(&self, event: &Event) -> Option<Result<(), ClusterError>> {
        let cancel = CancellationToken::new();
        let world = &self.bench.world;
        let victim = match event.fault {
            Some(
                Fault::Lose(number)
                | Fault::Prune(number)
                | Fault::Cut(number)
                | Fault::Silence(number)
                | Fault::Delay(number, _),
            ) => self.machine(number),
            _ => None,
        };
        let id = victim
            .clone()
            .map(|machine| skep_machine::MachineId { cluster: self.name.clone(), machine });
        match (&event.fault, &id) {
            (Some(Fault::Lose(_)), Some(id)) => world.driver.lose(id),
            (Some(Fault::Prune(_)), Some(id)) => world.driver.prune(id),
            (Some(Fault::Cut(_)), Some(id)) => {
                drop(world.driver.kill(id, Context::new(&Events::none(), &cancel)).await);
            }
            (Some(Fault::Silence(_)), Some(id)) => world.silence(id.machine.as_str(), true),
            (Some(Fault::Delay(_, time)), Some(id)) => world.delay(id, *time),
            _ => {}
        }
        let mut left = match event.fault {
            Some(Fault::Kill(steps)) => steps,
            _ => usize::MAX,
        };
        let command = self.run(event, &cancel);
        let ended = {
            let mut command = pin!(command);
            let killed = poll_fn(|context| {
                left = left.saturating_sub(1);
                match command.as_mut().poll(context) {
                    Poll::Ready(ended) => Poll::Ready(Some(ended)),
                    Poll::Pending if left == 0 => Poll::Ready(None),
                    Poll::Pending => Poll::Pending,
                }
            });
            match event.fault {
                Some(Fault::Interrupt(after)) => {
                    let interrupt = async {
                        tokio::time::sleep(after).await;
                        cancel.cancel();
                        std::future::pending::<()>().await;
                    };
                    tokio::select! { ended = killed => ended, () = interrupt => None }
                }
                _ => killed.await,
            }
        };
        if let Some(id) = &id {
            world.silence(id.machine.as_str(), false);
            world.delay(id, Duration::ZERO);
        }
        ended
    }

    async fn run(&self, event: &Event, cancel: &CancellationToken) -> Result<(), ClusterError> {
        let (home, events) = (&self.bench.home, self.events());
        let context = Context::new(&events, cancel).within(PATIENCE);
        match event.command {
            Command::Up { managers, workers } => {
                let mut spec = ClusterSpec::with_nodes(managers, workers);
                spec.driver = Some(DriverKind::Container);
                spec.remove_failed = true;
                up(home, &self.name, &spec, context).await.map(drop)
            }
            Command::Apply { managers, workers } | Command::Swap { managers, workers } => {
                let spec = match event.command {
                    Command::Swap { .. } => spec([("worker", managers), ("manager", workers)]),
                    _ => spec([("manager", managers), ("worker", workers)]),
                };
                let plan = plan(home, &self.name, &spec, context).await?;
                apply(home, &self.name, &spec, &plan, context).await
            }
            Command::Down => self.execute(change::down(home, &self.name, context), event).await,
            Command::Remove { machine, force } | Command::Power { machine, force, .. } => {
                let Some(machine) = self.machine(machine) else { return Ok(()) };
                let (cluster, names) = (Cluster::open(home, &self.name)?, [machine.to_string()]);
                let action = match event.command {
                    Command::Power { power, .. } => MachineAction::Power(power),
                    _ => MachineAction::Remove,
                };
                self.execute(change::machines(&cluster, &names, action, force, context), event)
                    .await
            }
            Command::Stop => {
                let cluster = Cluster::open(home, &self.name)?;
                self.execute(change::stop(&cluster, Rest::Stopped, context), event).await
            }
            Command::Start => {
                self.execute(change::start(&Cluster::open(home, &self.name)?, context), event).await
            }
            Command::Create => {
                let name = format!("extra{}", self.bench.world.driver.machines().len());
                let mut machine = NewMachine::new(name.parse().unwrap(), self.name.clone());
                machine.cluster = Some(self.name.clone());
                machine.driver = Some(DriverOptions::Container);
                self.execute(change::create_machine(home, &machine, |_| {}, context), event).await
            }
            Command::Node { machine, change } => {
                let Some(machine) = self.machine(machine) else { return Ok(()) };
                let cluster = Cluster::open(home, &self.name)?;
                let nodes =
                    SelectedNodes::of_cluster(&cluster, &[machine.to_string()], context).await?;
                match change.update() {
                    Some(update) => {
                        self.execute(nodes.update(&update, false, context)?.remove(0), event).await
                    }
                    None => self.execute(nodes.remove(false, context)?.remove(0), event).await,
                }
            }
            Command::Docker { machine, change } => {
                let Some(machine) = self.machine(machine) else { return Ok(()) };
                let cluster = Cluster::open(home, &self.name)?;
                docker(&cluster, &machine, change, cancel).await
            }
        }
    }

    /// Executes a change. Without a fault, its plan must change no machine, and refuse if the execution does.
    async fn execute<T>(
        &self,
        change: change::Change<'_, T>,
        event: &Event,
    ) -> Result<(), ClusterError> {
        if event.fault.is_some() {
            return change.execute().await.map(drop);
        }
        let states = async || self.bench.world.driver.states(&self.name).await.ok();
        let before = states().await;
        let plan = change.plan().await;
        let is_pure = states().await == before;
        let ended = change.execute().await.map(drop);
        let is_empty = plan.as_ref().is_ok_and(|plan| plan.steps.is_empty());
        let is_guarded = |error| matches!(error, Some(&ClusterError::Guarded { .. }));
        if !is_pure {
            self.wrong_plan.set(Some("changes machines".into()));
        } else if is_empty && states().await != before {
            self.wrong_plan.set(Some("is empty, but machines have changed".into()));
        } else if is_guarded(plan.as_ref().err()) != is_guarded(ended.as_ref().err()) {
            self.wrong_plan.set(Some(format!("is {plan:?}, its execution {ended:?}")));
        }
        ended
    }

    /// Recovers a swarm without a quorum, as users do: `swarm init --force-new-cluster`.
    async fn force_new_cluster(&self, context: Context<'_>) -> Result<(), String> {
        let cluster =
            Cluster::open(&self.bench.home, &self.name).map_err(|error| error.to_string())?;
        for machine in &cluster.record().machines {
            let Ok(engine) = cluster.engine(machine, context.cancel).await else { continue };
            let swarm = Swarm::new(&engine);
            let local = swarm.local(context.cancel).await.map_err(|error| error.to_string())?;
            if local.is_manager {
                let address = cluster.address(machine).map_err(|error| error.to_string())?;
                let options = InitOptions { force_new_cluster: true, ..InitOptions::new(address) };
                let forced = swarm.init(&options, context.cancel).await;
                return forced.map(drop).map_err(|error| error.to_string());
            }
        }
        Err("no manager is left to force a new cluster".to_owned())
    }

    /// Removes the machines outside of the swarm, which `up` keeps because they were created individually.
    async fn remove_singles(&self, context: Context<'_>) -> Result<(), String> {
        let removed = async {
            let cluster = Cluster::open(&self.bench.home, &self.name)?;
            let machines = cluster.record().machines.iter();
            let singles = machines.filter(|machine| machine.role.is_none());
            let singles: Vec<_> = singles.map(|machine| machine.name.to_string()).collect();
            change::machines(&cluster, &singles, MachineAction::Remove, true, context)
                .execute()
                .await
        };
        removed.await.map_err(|error| format!("`machine rm` fails: {error:?}"))
    }

    async fn settle(&self) -> Result<(), String> {
        let (home, events, cancel) = (&self.bench.home, self.events(), CancellationToken::new());
        let context = Context::new(&events, &cancel).within(PATIENCE);
        let mut spec = spec([("manager", 2), ("worker", 1)]);
        let reached = async |spec: &ClusterSpec| {
            let plan = plan(home, &self.name, spec, context).await?;
            self.say(&format!("## plan {:?}", plan.steps));
            apply(home, &self.name, spec, &plan, context).await
        };
        let mut ended = reached(&spec).await;
        if let Err(ClusterError::Conflict(Conflict::ByThemselves { .. })) = &ended {
            self.remove_singles(context).await?;
            ended = reached(&spec).await;
        }
        if let Err(ClusterError::NoSwarm { doubt, .. }) = &ended {
            self.say(&format!("## no swarm: {doubt}"));
            match doubt {
                Doubt::NoQuorum { .. } => self.force_new_cluster(context).await?,
                _ => spec.replace_swarm = true,
            }
            ended = reached(&spec).await;
        }
        ended.map_err(|error| format!("one more `up` fails: {error}: {error:?}"))?;
        let plan = plan(home, &self.name, &spec, context).await;
        let plan = plan.map_err(|error| format!("a second plan fails: {error:?}"))?;
        if !plan.steps.is_empty() {
            return Err(format!("a second plan is not empty: {:?}", plan.steps));
        }
        self.remove_singles(context).await?;
        let cluster = Cluster::open(home, &self.name).map_err(|error| error.to_string())?;
        let found = status(&cluster, &cancel).await.map_err(|error| error.to_string())?;
        if !found.is_as_desired() || !found.strays.is_empty() {
            return Err(format!("it is not as desired: {found:?}"));
        }
        down(home, &self.name, context)
            .await
            .map_err(|error| format!("`down` fails: {error:?}"))?;
        let left = self.bench.world.driver.resources(&self.name).await.unwrap_or_default();
        if !left.is_empty() || home.layout().cluster(&self.name).directory().exists() {
            return Err(format!("something is left: {left:?}"));
        }
        Ok(())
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
    let Some(update) = change.update() else { return Ok(own.leave(true, cancel).await.map(drop)?) };
    let Some(node) = own.local(cancel).await?.node else { return Ok(()) };
    let (manager, _) = cluster.manager(cancel).await?;
    Ok(Swarm::new(&manager).update(&node, &update, cancel).await.map(drop)?)
}

/// Returns the spec of a cluster file with active managers and workers, each by their name and number.
fn spec([managers, workers]: [(&'static str, usize); 2]) -> ClusterSpec {
    let nodes = |role: Role, (name, count): (&'static str, usize)| {
        (1..=count).map(move |number| Node {
            availability: Some(Availability::Active),
            ..Node::new(format!("{name}{number}").parse().unwrap(), role)
        })
    };
    let nodes = nodes(Role::Manager, managers).chain(nodes(Role::Worker, workers));
    let mut spec = ClusterSpec::default();
    spec.driver = Some(DriverKind::Container);
    spec.nodes = Nodes::Exactly(nodes.collect());
    spec.remove_failed = true;
    spec
}

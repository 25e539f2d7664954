//! Plays a history: injects its faults, runs its commands, and checks the invariants after each.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeSet,
    future::{pending, poll_fn},
    pin::pin,
    sync::{Arc, Mutex},
    task::Poll,
    time::Duration,
};

use secrecy::SecretString;
use skep_access::store::locks;
use skep_cluster::{Cluster, ClusterError};
use skep_context::Context;
use skep_machine::{DriverKind, MachineId, roles::PowerControl as _};
use skep_model::{ClusterName, Events, MachineName};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::{
    history::{Command, Event, Fault},
    invariants::{Before, Excuses, keeps_tasks_in_place},
    world::Bench,
};

/// The time limit for the waits of a command.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);

/// Time until managers notice which nodes are down.
const DETECTION_TIME: Duration = Duration::from_secs(30);

/// In simulated time, so an endless wait fails at once.
pub(crate) const HISTORY_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

/// The result of a command; `None` if it was killed.
pub(crate) type Outcome = Option<Result<(), ClusterError>>;

/// What has happened in a history that has kept all invariants.
#[derive(Debug, Default)]
pub(crate) struct Played {
    /// The kinds of operations that have succeeded.
    pub(crate) operations: BTreeSet<String>,
    /// The events whose commands have failed, with their errors.
    pub(crate) errors: Vec<String>,
    /// The warnings before the repair, and the starts of the steps that reconnect nodes, each after its subject.
    pub(crate) warnings: Vec<String>,
    /// The running nodes that are not ready then.
    pub(crate) unready: Vec<String>,
    /// The kills and missed queries that came before the end of their commands.
    pub(crate) hits: usize,
    /// The volumes of the nodes before the repair, as `NODE:NAME`.
    pub(crate) volumes: BTreeSet<String>,
    /// The services and secrets then.
    pub(crate) objects: Vec<String>,
    /// The guest systems of the machines, and the availabilities of the nodes, before the repair.
    pub(crate) found: BTreeSet<String>,
}

pub(crate) struct Player {
    pub(crate) bench: Bench,
    pub(crate) name: ClusterName,
    pub(crate) driver: Cell<DriverKind>,
    /// The unlock key that the user has noted.
    pub(crate) unlock_key: RefCell<SecretString>,
    /// The steps that warnings have announced.
    pub(crate) announced: Arc<Mutex<Vec<String>>>,
    /// The machines whose removal a command has begun, and a later one may complete.
    pub(crate) condemned: RefCell<BTreeSet<String>>,
    /// The nodes that a disturbed upgrade has left drained, which any later restart undoes.
    pub(crate) left_drained: RefCell<BTreeSet<String>>,
    /// How a plan has differed from its execution.
    pub(crate) wrong_plan: Cell<Option<String>>,
    pub(crate) played: RefCell<Played>,
    pub(crate) warnings: Arc<Mutex<Vec<String>>>,
    events: Events,
    is_loud: bool,
}

/// Plays a history on a new host, and repairs its cluster afterwards.
pub(crate) async fn play(history: &[Event], is_loud: bool) -> Result<Played, String> {
    let (player, mut excuses) = (Player::new(is_loud), Excuses::default());
    let world = &player.bench.world;
    for event in history {
        player.say(&format!("## {event}"));
        world.with_ledger(|ledger| ledger.may_drift |= !keeps_tasks_in_place(event));
        let victim = player.inject_fault(event).await;
        let (before, drained) = (Before::observe(world), player.list_drained());
        let outcome = Box::pin(player.run_event(event)).await;
        player.say(&format!("## ended: {outcome:?}"));
        if let Some(victim) = &victim {
            world.silence(victim, Duration::ZERO);
            world.delay(victim, Duration::ZERO);
            world.fill_disk(victim, false);
        }
        let has_missed = matches!(event.fault, Some(Fault::Miss(_))) && !world.miss_query(None);
        player.note_drained(event, &drained);
        world.with_ledger(|ledger| ledger.is_restoring = false);
        player.check_data().map_err(|text| format!("{event} {text}"))?;
        if let Some(text) = player.wrong_plan.take() {
            return Err(format!("the plan of {event} {text}"));
        }
        let checked = before.check_event(world, event, &outcome, &mut excuses);
        checked.map_err(|text| format!("{event} {text}"))?;
        player.played.borrow_mut().hits += usize::from(outcome.is_none() || has_missed);
        if let Some(Err(error)) = outcome {
            player.played.borrow_mut().errors.push(format!("{event}: {error}: {error:?}"));
        }
    }
    player.say("## end");
    player.played.borrow_mut().warnings = player.warnings.lock().unwrap().clone();
    player.played.borrow_mut().unready = world.swarms.list_unready();
    let systems =
        world.driver.machines().into_iter().filter_map(|(id, ..)| world.driver.system(&id));
    let nodes = world.swarms.node_specs().into_values();
    let availabilities =
        nodes.filter_map(|(_, spec)| spec["Availability"].as_str().map(String::from));
    player.played.borrow_mut().found = systems.chain(availabilities).collect();
    player.played.borrow_mut().volumes = world.list_volumes();
    player.played.borrow_mut().objects = world.swarms.list_objects();
    world.follow_tasks();
    sleep(DETECTION_TIME).await;
    player.check_data().map_err(|text| format!("the last command {text}"))?;
    world.with_ledger(|ledger| ledger.may_drift = true);
    Box::pin(player.repair_and_remove(&excuses)).await?;
    Ok(player.played.take())
}

/// Drops a command once it has waited so many times. Returns its result if it ends before.
pub(crate) async fn kill_after<T>(mut steps: usize, command: impl Future<Output = T>) -> Option<T> {
    let mut command = pin!(command);
    let killed = poll_fn(|context| {
        steps = steps.saturating_sub(1);
        match command.as_mut().poll(context) {
            Poll::Pending if steps == 0 => Poll::Ready(None),
            polled => polled.map(Some),
        }
    });
    killed.await
}

impl Player {
    pub(crate) fn new(is_loud: bool) -> Self {
        let announced = Arc::<Mutex<Vec<String>>>::default();
        let (steps, start) = (announced.clone(), tokio::time::Instant::now());
        let warnings = Arc::<Mutex<Vec<String>>>::default();
        let warned = warnings.clone();
        let bench = Bench::new();
        let world = Arc::downgrade(&bench.world);
        let events = Events::new(move |event| {
            if is_loud {
                eprintln!("{:?} {event:?}", start.elapsed());
            }
            if let skep_model::Event::Started { subject, step, .. } = &event
                && step == skep_model::event::RECONNECT_STEP
            {
                warned.lock().unwrap().push(format!("{subject}: {step}"));
            }
            let skep_model::Event::Warning { subject, text, .. } = &event else { return };
            warned.lock().unwrap().push(format!("{subject}: {text}"));
            world.upgrade().unwrap().with_ledger(|ledger| ledger.note_told(text));
            if let Some(lines) = text.strip_prefix("the plan has changed:\n") {
                steps.lock().unwrap().extend(lines.lines().map(|line| line.trim().to_owned()));
            }
        });
        Self {
            bench,
            name: "demo".parse().unwrap(),
            driver: Cell::new(DriverKind::Container),
            unlock_key: RefCell::default(),
            announced,
            warnings,
            condemned: RefCell::default(),
            left_drained: RefCell::default(),
            wrong_plan: Cell::default(),
            played: RefCell::default(),
            events,
            is_loud,
        }
    }

    pub(crate) fn say(&self, text: &str) {
        if self.is_loud {
            eprintln!("{text}");
        }
    }

    pub(crate) fn context<'a>(&'a self, cancel: &'a CancellationToken) -> Context<'a> {
        Context::new(&self.events, cancel).within(COMMAND_TIMEOUT)
    }

    pub(crate) fn open_cluster(&self) -> Result<Cluster, ClusterError> {
        Cluster::open(&self.bench.home, &self.name)
    }

    pub(crate) fn machine(&self, number: usize) -> Option<MachineName> {
        let machines = self.bench.world.driver.machines();
        let names: Vec<_> = machines.into_iter().map(|(id, ..)| id.machine).collect();
        (!names.is_empty()).then(|| names[number % names.len()].clone())
    }

    /// Notes that the user has confirmed the removal of a machine.
    pub(crate) fn condemn(&self, machine: &MachineName) {
        self.condemned.borrow_mut().insert(machine.to_string());
        self.bench.world.with_ledger(|ledger| ledger.condemn(machine.to_string()));
    }

    pub(crate) fn check_data(&self) -> Result<(), String> {
        self.bench.world.follow_tasks();
        self.bench.world.with_ledger(|ledger| ledger.violation.take()).map_or(Ok(()), Err)
    }

    fn list_drained(&self) -> BTreeSet<String> {
        let nodes = self.bench.world.swarms.node_specs().into_values();
        nodes.filter(|(_, spec)| spec["Availability"] == "drain").map(|(name, _)| name).collect()
    }

    /// Notes the nodes that an upgrade has drained since `before`, and forgets those that are active again.
    fn note_drained(&self, event: &Event, before: &BTreeSet<String>) {
        let (drained, mut left) = (self.list_drained(), self.left_drained.borrow_mut());
        if event.fault.is_some() && event.commands().any(|one| matches!(one, Command::Upgrade(_))) {
            left.extend(&drained - before);
        }
        left.retain(|node| drained.contains(node));
    }

    /// Injects a fault of a machine, and returns that machine.
    async fn inject_fault(&self, event: &Event) -> Option<MachineId> {
        let world = &self.bench.world;
        let find = |number: &usize| {
            Some(MachineId { cluster: self.name.clone(), machine: self.machine(*number)? })
        };
        match event.fault.as_ref()? {
            Fault::Lose(number) => find(number).inspect(|id| {
                world.with_ledger(|ledger| ledger.condemn(id.machine.to_string()));
                world.driver.lose(id);
            }),
            Fault::Full(number) => find(number).inspect(|id| world.fill_disk(id, true)),
            Fault::Crash(number) => find(number).inspect(|id| world.crash_tasks(&id.machine)),
            Fault::Miss(after) => {
                world.miss_query(Some(*after));
                None
            }
            Fault::Prune(number) => find(number).inspect(|id| world.driver.prune(id)),
            Fault::Cut(number) => {
                let id = find(number)?;
                drop(world.driver.kill(&id, self.context(&CancellationToken::new())).await);
                Some(id)
            }
            Fault::Silence(number) => find(number).inspect(|id| world.silence(id, HISTORY_TIMEOUT)),
            Fault::Pause(number, time) => find(number).inspect(|id| world.silence(id, *time)),
            Fault::Delay(number, time) => find(number).inspect(|id| world.delay(id, *time)),
            Fault::Kill(_) | Fault::Interrupt(_) | Fault::LockQuorum | Fault::Beside(..) => None,
        }
    }

    async fn run_event(&self, event: &Event) -> Outcome {
        let cancel = CancellationToken::new();
        let run = |command| Box::pin(self.run_command(command, event.fault.is_none(), &cancel));
        let command = run(&event.command);
        match &event.fault {
            Some(Fault::Kill(steps)) => kill_after(*steps, command).await,
            Some(Fault::Interrupt(after)) => {
                let interrupt = pin!(async {
                    sleep(*after).await;
                    cancel.cancel();
                    pending::<()>().await;
                });
                tokio::select! { biased; result = command => Some(result), () = interrupt => None }
            }
            Some(Fault::Beside(second, after)) => {
                let second = async {
                    sleep(*after).await;
                    run(second).await
                };
                let (first, second) = tokio::join!(command, second);
                self.say(&format!("## the second ended: {second:?}"));
                Some(first.and(second))
            }
            Some(Fault::LockQuorum) => {
                let _held = locks::quorum(&self.bench.home, &self.name, self.context(&cancel))
                    .await
                    .unwrap();
                Some(command.await)
            }
            _ => Some(command.await),
        }
    }
}

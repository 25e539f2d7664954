//! What no command may cost: the quorum, the swarm, its objects, or all tasks of a service.

use std::collections::BTreeMap;

use skep_cluster::{machines::power::Power, plan::MachineAction};

use crate::{
    history::{Change, Command, DataCommand, Edit, Event, Fault, SnapshotCommand},
    player::Outcome,
    world::World,
};

/// What earlier events have done that skep does not have to undo.
#[derive(Debug, Default)]
pub(crate) struct Excuses {
    /// The next `up` completes an interrupted removal, and may then replace the swarm.
    pub(crate) is_abandoned: bool,
    /// The host or a forced command has switched off a node during its demotion.
    is_harmed: bool,
}

/// The world before a command, and after the fault that precedes it.
pub(crate) struct Before {
    /// The number of managers of each swarm, and how many of them run.
    managers: Vec<(usize, usize)>,
    /// The disks of managers, by their swarm's ID.
    disks: BTreeMap<String, Vec<String>>,
    /// Whether one of these disks is about to lose the swarm's state, because its node is demoted.
    has_pending_demotion: bool,
    /// The services that run on several nodes of a swarm with a leader.
    services: Vec<String>,
    /// The services and secrets of a swarm that works.
    objects: Vec<String>,
    /// The running nodes that are not ready.
    unready: Vec<String>,
}

impl Before {
    pub(crate) fn observe(world: &World) -> Self {
        let swarms = &world.swarms;
        let mut services = swarms.count_nodes_of_services();
        services.retain(|_, nodes| *nodes > 1 && swarms.has_leader());
        world.take_outages();
        let services = services.into_keys().collect();
        let disks = swarms.manager_hosts();
        let specs = swarms.node_specs().into_values();
        let remaining = specs.filter(|(_, spec)| spec["Role"] == "manager");
        let remaining: Vec<_> = remaining.map(|(hostname, _)| hostname).collect();
        let mut names = disks.values().flatten().filter_map(|disk| world.name_of(disk));
        let has_pending_demotion = names.any(|name| !remaining.contains(&name.to_string()));
        let objects = swarms.list_objects();
        Self {
            managers: swarms.managers(),
            disks,
            has_pending_demotion,
            services,
            objects,
            unready: swarms.list_unready(),
        }
    }

    pub(crate) fn check_event(
        &self,
        world: &World,
        event: &Event,
        outcome: &Outcome,
        excuses: &mut Excuses,
    ) -> Result<(), String> {
        if world.swarms.has_interrupted_demotion() && !excuses.is_harmed {
            excuses.is_harmed =
                event.fault.is_some() || event.command != Command::Stop && may_lose_quorum(event);
        }
        if !excuses.is_abandoned && !excuses.is_harmed && !may_lose_quorum(event) {
            self.check_quorum(world)?;
        }
        // The user has demoted one manager, and forces the removal of another: none may be left.
        let is_forced = |command: &Command| matches!(command, Command::Remove { force: true, .. });
        let abandons_swarm = self.has_pending_demotion && event.commands().any(is_forced);
        // Until a recovery has restarted the swarm, its state may only be in the store.
        let is_in_store =
            event.commands().any(|one| *one == Command::Recover) && world.has_stored_state();
        if !abandons_swarm && !is_in_store && !event.commands().any(ends_swarm) {
            let removes = |command: &Command| matches!(command, Command::Remove { .. });
            self.check_swarm(world, excuses.is_abandoned || event.commands().any(removes))?;
        }
        if is_rolling(event) {
            self.check_services(world)?;
        }
        if event.commands().all(is_repair) && !excuses.is_abandoned {
            self.check_objects(world)?;
        }
        let is_complete = matches!(outcome, Some(Ok(())));
        if is_complete && event.fault.is_none() && promises_ready_nodes(&event.command) {
            let mut unready = world.swarms.list_unready();
            unready.retain(|name| !self.unready.contains(name));
            if !unready.is_empty() {
                return Err(format!("has ended before {unready:?} are ready"));
            }
        }
        for command in event.commands() {
            match command {
                Command::Down => excuses.is_abandoned = !is_complete,
                Command::Remove { force: true, .. } => excuses.is_abandoned |= !is_complete,
                Command::Up { .. } | Command::Apply { .. } | Command::Swap { .. } => {
                    excuses.is_abandoned &= !is_complete;
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn check_quorum(&self, world: &World) -> Result<(), String> {
        let (before, after) = (&self.managers, world.swarms.managers());
        let has_quorum = |(members, alive): &(usize, usize)| alive * 2 > *members;
        match before.iter().zip(&after).any(|(was, is)| has_quorum(was) && !has_quorum(is)) {
            true => Err(format!("has lost the quorum: {before:?}, then {after:?}")),
            false => Ok(()),
        }
    }

    /// Checks that a swarm of which a manager's disk existed still has its ID, and that no second one has appeared. A
    /// command that `may_delete_disks` ends the swarm with the last of them.
    pub(crate) fn check_swarm(&self, world: &World, may_delete_disks: bool) -> Result<(), String> {
        let after = world.swarms.manager_hosts();
        for (id, disks) in &self.disks {
            let is_deleted = disks.iter().all(|disk| world.name_of(disk).is_none());
            let is_excused = is_deleted && may_delete_disks;
            if !after.contains_key(id) && !is_excused {
                return Err(format!("has lost the swarm: {:?}, then {after:?}", self.disks));
            }
        }
        match after.len() > self.disks.len().max(1) {
            true => Err(format!("has initialized a second swarm: {after:?}")),
            false => Ok(()),
        }
    }

    /// Checks that a repair has deleted no object of a swarm that worked.
    pub(crate) fn check_objects(&self, world: &World) -> Result<(), String> {
        let after = world.swarms.list_objects();
        let missing = self.objects.iter().find(|object| !after.contains(object));
        match missing.filter(|_| world.swarms.has_leader()) {
            Some(object) => Err(format!("has deleted {object}")),
            None => Ok(()),
        }
    }

    fn check_services(&self, world: &World) -> Result<(), String> {
        let outages = world.take_outages();
        match self.services.iter().find(|service| outages.contains(*service)) {
            Some(service) => Err(format!("has stopped all tasks of {service}")),
            None => Ok(()),
        }
    }
}

/// Returns whether the user removes the swarm, or takes a manager out of it regardless of its state.
fn ends_swarm(command: &Command) -> bool {
    matches!(
        command,
        Command::Down
            | Command::Dissolve
            | Command::Data(DataCommand::Restore)
            | Command::Leave { force: true, .. }
            | Command::Docker { change: Change::Leave, .. }
    )
}

fn promises_ready_nodes(command: &Command) -> bool {
    // A snapshot only pauses real machines, but restarts the engines of simulated ones.
    *command != Command::Snapshot(SnapshotCommand::Save)
        && !matches!(
            command,
            Command::Docker { .. }
                | Command::Damage { .. }
                | Command::Power { power: Power::Cut, .. }
        )
}

fn is_repair(command: &Command) -> bool {
    matches!(command, Command::Up { .. } | Command::Start | Command::Recover | Command::Roll(_))
}

/// Returns whether skep promises that an event leaves a service with its data, even without a pin.
pub(crate) fn keeps_tasks_in_place(event: &Event) -> bool {
    let is_harmless = match event.command {
        Command::Data(DataCommand::Restore) => false,
        Command::Up { .. } => event.fault.is_none(),
        Command::Data(_) | Command::Upgrade(_) | Command::Deploy { .. } => true,
        _ => false,
    };
    is_harmless
        && event.fault.as_ref().is_none_or(|fault| {
            matches!(
                fault,
                Fault::Kill(_)
                    | Fault::Interrupt(_)
                    | Fault::Miss(_)
                    | Fault::Full(_)
                    | Fault::Crash(_)
            )
        })
}

/// Returns whether the user or the host may stop managers that the quorum needs.
fn may_lose_quorum(event: &Event) -> bool {
    let is_interrupted = matches!(event.fault, Some(Fault::Kill(_) | Fault::Interrupt(_)));
    let by_user = |command: &Command| match *command {
        Command::Stop | Command::Damage { .. } => true,
        // A machine stays off if its restart is interrupted.
        Command::Power { power: Power::Again, force, .. } => force || is_interrupted,
        Command::Roll(MachineAction::Power(Power::Again)) | Command::Upgrade(_) => is_interrupted,
        Command::Remove { force, .. } | Command::Power { force, .. } => force,
        _ => ends_swarm(command),
    };
    event.commands().any(by_user)
}

/// Returns whether an event only restarts engines, and can see their tasks meanwhile.
fn is_rolling(event: &Event) -> bool {
    let restarts = matches!(
        event.command,
        Command::Roll(_)
            | Command::Upgrade(_)
            | Command::Trust { .. }
            | Command::Distrust
            | Command::Edit(Edit::Engine | Edit::Certificate(_) | Edit::Size)
    );
    restarts
        && !matches!(event.fault, Some(Fault::Silence(_) | Fault::Delay(..) | Fault::Beside(..)))
}

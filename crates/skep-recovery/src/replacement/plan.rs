//! Plans a replacement. An interrupted one keeps what it has decided and done.

mod volumes;

use std::{collections::BTreeMap, sync::Arc};

use skep_access::{Cluster, ClusterError, error::RecoveryError, store::marks};
use skep_context::Context;
use skep_deploy::backups::Restic;
use skep_model::{MachineName, Role};
use skep_service::{pins::LABEL_PREFIX, routes::is_entrance_volume, schedule::HOLD_LABEL};
use skep_swarm::{Availability, NodeId};

use super::{
    Replacement, ReplacementReport, ReplacementRequest,
    lines::describe_age,
    machines::check_engine,
    succession::{MachineChange, Machines},
    swarm_facts::{StateSource, SwarmFacts},
};
use crate::replacement_mark::{Origin, Progress, Succession};
use crate::{
    backup::{Backup, CatalogReader},
    diagnosis::{find_leading_manager, read_surviving_state, survey_running},
    pins::list_pins,
};

impl Replacement {
    /// Observes the cluster, the new hosts and the backups. Changes nothing, except that a host may get restic's image.
    ///
    /// # Errors
    /// [`ClusterError::Recovery`] and [`ClusterError::Guarded`] for what the user must decide or correct.
    pub async fn plan(
        cluster: &Cluster,
        request: &Arc<ReplacementRequest>,
        context: Context<'_>,
    ) -> Result<Self, ClusterError> {
        let survey = &Box::pin(survey_running(cluster, context.cancel)).await?;
        let earlier = &Progress::load(cluster)?;
        let machines = Machines { cluster, request, survey, earlier, context };
        let mut plan = Self {
            request: request.clone(),
            progress: Progress { successions: Vec::new(), ..earlier.clone() },
            changes: Vec::new(),
            addresses: BTreeMap::new(),
            swarm: None,
            indexes: BTreeMap::new(),
            state_backup: None,
            findings: Vec::new(),
            ages: BTreeMap::new(),
            report: ReplacementReport::default(),
        };
        Box::pin(plan.add_successions(&machines)).await?;
        plan.report.is_preliminary = request.options.only_prepares;
        plan.report.is_canceled =
            plan.changes.iter().any(|one| matches!(one, MachineChange::Return(_)));
        if !plan.report.is_canceled && !plan.report.is_preliminary {
            Box::pin(plan.add_swarm_and_data(&machines)).await?;
        }
        Ok(plan)
    }

    async fn add_successions(&mut self, machines: &Machines<'_>) -> Result<(), ClusterError> {
        let Machines { cluster, request, earlier, .. } = *machines;
        let is_named = |one: &Succession| {
            request.names.iter().any(|name| name.eq_ignore_ascii_case(one.name.as_str()))
        };
        let is_moving = earlier.successions.iter().any(|one| one.leaving.is_some());
        if !earlier.successions.iter().all(is_named) || is_moving && request.options.only_prepares {
            return Err(earlier.describe_interruption().into());
        }
        for name in &request.names {
            let machine = cluster.record().machine(name);
            if let Some(moved) = machine.filter(|machine| machines.has_moved(machine)) {
                let private = request.spec.private_addresses.get(&moved.name).copied();
                let address = private.map_or_else(|| cluster.cluster_address(moved), Ok)?;
                self.addresses.insert(moved.name.clone(), address);
            } else if self.progress.find(name).is_none() {
                let succession = machines.plan_succession(name, &mut self.changes).await?;
                self.progress.successions.push(succession);
            }
        }
        Ok(())
    }

    /// Returns the successions whose old machines have no data to give.
    pub(super) fn list_lost(&self) -> Vec<&Succession> {
        self.progress.successions.iter().filter(|one| one.leaving.is_none()).collect()
    }

    async fn add_swarm_and_data(&mut self, machines: &Machines<'_>) -> Result<(), ClusterError> {
        let Machines { cluster, request, earlier, .. } = *machines;
        let needs_backups = !self.list_lost().is_empty()
            && (!earlier.is_handed_over || !self.changes.is_empty() || self.has_due_volumes());
        let mut reader = None;
        if needs_backups && request.open_catalog()?.is_some() {
            reader = Box::pin(self.open_backups(machines)).await?;
            if reader.is_none() {
                self.report.is_preliminary = true;
                return Ok(());
            }
        }
        let reader = reader.as_ref();
        // Nodes that have left for a recovery no longer show their swarm, or which volumes were in use.
        let is_recovering = marks::recovery(cluster.home(), &cluster.record().name).is_set();
        let has_restarted =
            earlier.is_supplied && (is_recovering || earlier.state_backup.is_some());
        let is_decided = self.changes.is_empty() && (has_restarted || earlier.is_handed_over);
        if !is_decided {
            let Some(swarm) = Box::pin(self.find_swarm(machines, reader)).await? else {
                return self.plan_new_swarm();
            };
            self.check_visited_engines(&swarm)?;
            let names = self.name_nodes(machines, reader).await?;
            self.add_handovers(&swarm, &names);
            Box::pin(self.add_volumes(machines, &swarm, &names, reader)).await?;
            self.add_awaited(&swarm, &names);
            self.swarm = Some(swarm);
            self.progress.is_planned = true;
            self.progress.is_supplied = false;
            self.progress.is_handed_over = false;
        }
        if let Some(reader) = reader {
            Box::pin(self.read_backups(reader)).await?;
        }
        self.complete_report(cluster);
        Ok(())
    }

    fn has_due_volumes(&self) -> bool {
        self.progress.placements.iter().any(|one| !one.is_done)
    }

    /// Returns `None` if no machine has an engine that could read the backups.
    async fn open_backups<'a>(
        &self,
        machines: &Machines<'a>,
    ) -> Result<Option<CatalogReader<'a>>, ClusterError> {
        let Machines { cluster, request, context, .. } = *machines;
        let Some(catalog) = request.open_catalog()? else { return Ok(None) };
        let repository = &catalog.repository;
        let survivor = cluster.record().machines.iter().find(|one| machines.responds(&one.name));
        let restic = match (survivor, self.list_visited().find(|one| one.facts.is_running)) {
            (Some(machine), _) => Restic::connect(repository, cluster, machine, context).await?,
            (None, Some(host)) => {
                let engine = host.connect_engine(context).await?;
                Restic::on_host(repository, cluster.home(), engine, host.guest.clone(), context)
                    .await?
            }
            (None, None) => return Ok(None),
        };
        let swarm = cluster.record().swarm.as_deref();
        Ok(Some(CatalogReader { catalog, restic, swarm, cancel: context.cancel }))
    }

    /// Returns `None` if neither a manager nor a backup has the swarm's state.
    async fn find_swarm(
        &mut self,
        machines: &Machines<'_>,
        reader: Option<&CatalogReader<'_>>,
    ) -> Result<Option<SwarmFacts>, ClusterError> {
        let Machines { cluster, request, survey, context, .. } = *machines;
        let leading = find_leading_manager(cluster, survey, context.cancel);
        if let Some(engine) = leading.and_then(|manager| survey.engine(&manager)) {
            let mut lost = self.list_lost();
            lost.retain(|one| {
                !one.is_prepared || one.successor != one.name && !machines.earlier.is_planned
            });
            return SwarmFacts::observe(engine, &lost, context).await.map(Some);
        }
        if let Some(leaving) = self.list_leaving().first() {
            let text =
                format!("the volumes of {leaving} cannot move while the swarm has no quorum");
            return Err(ClusterError::refusal(text, "replace the lost managers first"));
        }
        if let Some((machine, mut state)) =
            read_surviving_state(cluster, survey, context.cancel).await?
        {
            self.require_responses(machines, |role| role == Role::Manager)?;
            if state.is_locked() {
                state.unlock(
                    request.options.unlock_key.as_ref().ok_or(RecoveryError::NeedsUnlockKey)?,
                )?;
            }
            let engine = survey.engine(&machine).map_or("", |engine| engine.release());
            return Ok(Some(SwarmFacts::read(&state, StateSource::Survivor(machine), engine)?));
        }
        self.require_responses(machines, |_| true)?;
        let Some(reader) = reader else { return Ok(None) };
        let Some(newest) = reader.list().await?.first().copied() else { return Ok(None) };
        let backup = reader.read_backup(newest).await?;
        self.progress.state_backup = Some(newest.id.clone());
        Ok(Some(SwarmFacts::read(&backup.state, StateSource::Backup, &backup.manifest.engine)?))
    }

    /// Refuses silent machines with some roles, which may have a newer state or newer data.
    fn require_responses(
        &self,
        machines: &Machines<'_>,
        matters: impl Fn(Role) -> bool,
    ) -> Result<(), RecoveryError> {
        let named = Vec::from_iter(self.progress.successions.iter().map(|one| one.name.clone()));
        let is_forgotten = |name: &MachineName| {
            self.changes.iter().any(|one| matches!(one, MachineChange::Forget(own) if own == name))
        };
        let silent = machines.cluster.record().machines.iter().filter(|one| {
            one.role.is_some_and(&matters)
                && !machines.responds(&one.name)
                && !named.contains(&one.name)
                && !is_forgotten(&one.name)
        });
        match Vec::from_iter(silent.map(|one| one.name.clone())) {
            silent if silent.is_empty() => Ok(()),
            silent => Err(RecoveryError::NeedsMachines { named, silent }),
        }
    }

    fn plan_new_swarm(&mut self) -> Result<(), ClusterError> {
        if !self.request.options.accepts_data_loss {
            let names =
                Vec::from_iter(self.list_lost().iter().map(|one| one.name.as_str())).join(", ");
            let lost = vec![format!("the swarm's state or the volumes of {names}")];
            return Err(RecoveryError::NoBackup { lost }.into());
        }
        self.report.needs_new_swarm = true;
        self.report.moves_proxy = true;
        Ok(())
    }

    /// The stage of the machines repeats this for hosts that have no engine yet.
    fn check_visited_engines(&self, swarm: &SwarmFacts) -> Result<(), ClusterError> {
        for visited in self.list_visited() {
            let succession = self.progress.find(visited.host.name.as_str());
            if let Some((succession, release)) = succession.zip(visited.facts.engine.as_deref()) {
                check_engine(succession, release, swarm)?;
            }
        }
        Ok(())
    }

    /// Returns the name of each node. The node of a host that is set aside keeps the host's first name.
    async fn name_nodes(
        &self,
        Machines { cluster, survey, .. }: &Machines<'_>,
        reader: Option<&CatalogReader<'_>>,
    ) -> Result<BTreeMap<NodeId, String>, ClusterError> {
        let mut names = BTreeMap::new();
        for machine in &cluster.record().machines {
            let current = survey.local(&machine.name).and_then(|local| local.node.clone());
            let ids = machine.node.clone().into_iter().chain(current);
            names.extend(ids.map(|id| (id, machine.name.to_string())));
        }
        if let Some((reader, id)) = reader.zip(self.progress.state_backup.as_deref()) {
            for node in &reader.read_backup(reader.find(id).await?).await?.manifest.nodes {
                names.entry(node.id.clone()).or_insert_with(|| node.name.clone());
            }
        }
        for succession in &self.progress.successions {
            names.extend(
                succession.nodes.iter().map(|id| (id.clone(), succession.name.to_string())),
            );
        }
        Ok(names)
    }

    /// Notes the labels that the successors get, and the availability of each node that is paused meanwhile.
    fn add_handovers(&mut self, swarm: &SwarmFacts, names: &BTreeMap<NodeId, String>) {
        let Progress { successions, paused, .. } = &mut self.progress;
        let is_of =
            |id: &NodeId, name: &MachineName| names.get(id).is_some_and(|own| own == name.as_str());
        for Succession { name, successor, nodes, labels, .. } in successions.iter_mut() {
            for (id, own) in swarm.labels.iter().filter(|(id, _)| is_of(id, name)) {
                let own = own
                    .iter()
                    .filter(|(key, _)| !key.starts_with(LABEL_PREFIX) && *key != HOLD_LABEL);
                labels.extend(own.map(|(key, value)| (key.clone(), value.clone())));
                nodes.extend((swarm.source == StateSource::Backup).then(|| id.clone()));
            }
            if successor == name {
                // The user may have drained the old node because it was lost.
                let wanted = self.request.spec.named().iter().find(|node| node.name == *name);
                let wanted = wanted.and_then(|node| node.availability);
                paused.insert(name.clone(), wanted.map_or(Availability::Active, Into::into));
            }
        }
        for (id, availability) in
            swarm.availability.iter().filter(|_| swarm.source == StateSource::Backup)
        {
            if let Some(machine) = names.get(id).and_then(|name| name.parse().ok()) {
                paused.entry(machine).or_insert_with(|| availability.clone());
            }
        }
    }

    /// Notes the services that should run in the end, and those that cannot.
    fn add_awaited(&mut self, swarm: &SwarmFacts, names: &BTreeMap<NodeId, String>) {
        let Progress { successions, placements, outdated, awaited, .. } = &mut self.progress;
        let replaced =
            Vec::from_iter(successions.iter().map(|one| &one.name).chain(self.addresses.keys()));
        let is_replaced = |id: &NodeId| {
            names.get(id).is_some_and(|name| replaced.iter().any(|one| one.as_str() == name))
        };
        let mut waiting = outdated.clone();
        for service in &swarm.services {
            let requires = |one: &&Succession| {
                let needed = format!("node.hostname=={}", one.name);
                one.successor != one.name
                    && service
                        .constraints
                        .iter()
                        .any(|own| own.replace(' ', "").eq_ignore_ascii_case(&needed))
            };
            if let Some(Succession { name, .. }) = successions.iter().find(requires) {
                let text = format!("{} requires the node {name}", service.name);
                self.findings.push((text, "it waits until you deploy it with another constraint"));
                waiting.insert(service.name.clone());
            }
            let is_displaced = service.nodes.iter().any(is_replaced)
                || placements.iter().any(|one| service.volumes.contains(&one.volume));
            if service.running_tasks > 0 || is_displaced {
                let count = awaited.entry(service.name.clone()).or_default();
                *count = service.running_tasks.max(*count);
            }
        }
        // The other services of a stack may need one that waits.
        let stacks = swarm.services.iter().filter(|one| waiting.contains(&one.name));
        let stacks = Vec::from_iter(stacks.filter_map(|one| one.stack.as_ref()));
        for service in &swarm.services {
            if waiting.contains(&service.name)
                || service.stack.as_ref().is_some_and(|own| stacks.contains(&own))
            {
                awaited.remove(&service.name);
            }
        }
        self.report.waiting = waiting;
    }

    /// Reads the backups that the plan names, including those that an interrupted run has chosen.
    async fn read_backups(&mut self, reader: &CatalogReader<'_>) -> Result<(), ClusterError> {
        let due = self.progress.placements.iter().filter(|one| !one.is_done);
        let of_volumes = due.filter_map(|one| match &one.origin {
            Origin::Backup { id, .. } => Some(id.clone()),
            _ => None,
        });
        // The newest backups have the images and the bound files.
        let all = reader.list().await?;
        let newest = all.first().into_iter().chain(all.iter().find(|one| one.is_complete));
        let ids = of_volumes.chain(self.progress.state_backup.clone());
        for id in Vec::from_iter(ids.chain(newest.map(|one| one.id.clone()))) {
            let listed = reader.find(&id).await?;
            self.ages.insert(id.clone(), describe_age(listed, self.request.time));
            self.indexes.insert(id, reader.read_index(listed).await?);
        }
        if let Some(id) = &self.progress.state_backup {
            let mut backup = Backup::clone(&*reader.read_backup(reader.find(id).await?).await?);
            backup.state.pause_nodes()?;
            self.state_backup = Some(backup.into());
        }
        Ok(())
    }

    fn complete_report(&mut self, cluster: &Cluster) {
        let Progress { successions, placements, outdated, .. } = &self.progress;
        self.report.waiting.extend(outdated.clone());
        let taken_over = Vec::from_iter(successions.iter().filter(|one| one.successor != one.name));
        self.report.removed = taken_over.iter().map(|one| one.name.clone()).collect();
        let promoted =
            taken_over.iter().find(|one| one.role == Role::Manager).map(|one| &one.successor);
        let has_role = |name: &&MachineName| {
            self.request
                .spec
                .named()
                .iter()
                .any(|node| node.name == **name && node.role == Role::Manager)
        };
        self.report.promoted = promoted.filter(|name| !has_role(name)).cloned();
        let mut entrances =
            placements.iter().filter(|one| is_entrance_volume(&one.volume) && one.is_pinned);
        let pins = self.swarm.iter().flat_map(|swarm| list_pins(&swarm.labels));
        let pinned = Vec::from_iter(
            pins.filter(|(volume, _)| is_entrance_volume(volume)).map(|(_, node)| node),
        );
        let mut moved =
            cluster.record().machines.iter().filter(|one| self.addresses.contains_key(&one.name));
        self.report.moves_proxy = entrances.any(|one| one.origin != Origin::Kept)
            || moved
                .any(|machine| machine.node.as_ref().is_some_and(|node| pinned.contains(&node)));
    }
}

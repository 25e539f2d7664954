//! Keeps the hosts' firewall in step with every change of nodes and services, whichever command makes it.

use skep_access::{
    Cluster, ClusterError,
    error::with_causes,
    store::{
        edit::update_record,
        network::{NetworkSettings, PrivateAddresses, assign_addresses},
    },
    team,
};
use skep_deploy::{
    deployment::Deployment, earlier_releases::exclude_earlier_releases, overlay::configure_overlay,
    rollout::Rollout,
};
use skep_lifecycle::network::{
    encryption,
    facts::Inspection,
    firewall::FirewallUpdate,
    ports::Publisher,
    state::{NetworkState, Upcoming},
};
use skep_model::{Check, Events, MachineName, Verdict};

use super::Executor;
use crate::operation::{Operation, ServiceAction, ServiceChange};

/// Returns whether an operation may add or remove a node or a published port.
fn affects_firewall(operation: &Operation) -> bool {
    match operation {
        Operation::ChangeService(change) => change.may_change_ports(),
        Operation::ReplaceNodes { replacement, .. } => !replacement.report().is_preliminary,
        Operation::Assemble(_)
        | Operation::RemoveMachines { .. }
        | Operation::JoinSwarm { .. }
        | Operation::RemoveNode(_)
        | Operation::RemoveStaleNodes { .. }
        | Operation::FinishRecovery(_)
        | Operation::DeployStack { .. }
        | Operation::RemoveStack { .. }
        | Operation::RemoveStacks { .. }
        | Operation::RemoveService { .. } => true,
        _ => false,
    }
}

impl Executor<'_> {
    pub(super) async fn configure_network(
        &self,
        settings: &NetworkSettings,
        encrypts_by_default: bool,
        addresses: &PrivateAddresses,
        newcomers: &[MachineName],
    ) -> Result<(), ClusterError> {
        let (home, name) = self.place()?;
        let mut settings = settings.clone();
        self.check_newcomers(&mut settings, encrypts_by_default, addresses, newcomers).await?;
        update_record(home, name, self.context, |record| assign_addresses(record, addresses))
            .await?;
        exclude_earlier_releases(home, self.open_cluster()?.record())?;
        Ok(settings.save(home, name)?)
    }

    /// Repeats the plan's checks before hosts join. The plan may have had no login, or found no engine. An obstacle
    /// turns off the encryption that is only the default.
    async fn check_newcomers(
        &self,
        settings: &mut NetworkSettings,
        encrypts_by_default: bool,
        addresses: &PrivateAddresses,
        newcomers: &[MachineName],
    ) -> Result<(), ClusterError> {
        let encrypts = settings.encrypts() && settings.is_untested;
        if !encrypts && addresses.is_empty() {
            return Ok(());
        }
        let mut record = self.open_cluster()?.record().clone();
        record.machines.retain(|one| one.node.is_some() || newcomers.contains(&one.name));
        assign_addresses(&mut record, addresses);
        let cluster = &Cluster::new(self.place()?.0, record);
        let record = cluster.record();
        let inspection = Inspection::new(record, encrypts);
        let NetworkState { hosts, silent, .. } =
            NetworkState::observe_hosts(cluster, &inspection, &[], self.context.cancel).await;
        let mut checks = encryption::list_missing_addresses(addresses, &hosts);
        for (name, reason) in silent {
            // A node that is down must not keep its replacement out.
            if newcomers.contains(&name) {
                let found = format!("cannot inspect its network: {reason}");
                let fix = "run the command again once the host responds";
                checks.push(Check::fail(name.as_str(), found, fix));
            }
        }
        if encrypts {
            let mut obstacles = encryption::list_obstacles(record, &hosts);
            if encrypts_by_default && !obstacles.is_empty() {
                settings.keys.encrypt = None;
                obstacles = encryption::judge_obstacles(record, |_| true, obstacles);
            }
            checks.extend(obstacles);
        }
        for warning in checks.extract_if(.., |one| one.verdict == Verdict::Warn) {
            self.context.events.warn("", warning.reason());
        }
        let driver = record.driver.to_string();
        if checks.is_empty() { Ok(()) } else { Err(ClusterError::Preflight { driver, checks }) }
    }

    /// Checks a single host before it becomes a node. Until [`configure_overlay`](Self::configure_overlay) has followed,
    /// each plan has that step.
    pub(super) async fn prepare_overlay(&self, machine: &MachineName) -> Result<(), ClusterError> {
        let (home, name) = self.place()?;
        let mut settings =
            NetworkSettings { is_untested: true, ..NetworkSettings::load(home, name)? };
        if settings.has_overlay_options() {
            let newcomers = std::slice::from_ref(machine);
            Box::pin(self.check_newcomers(
                &mut settings,
                false,
                &PrivateAddresses::new(),
                newcomers,
            ))
            .await?;
            settings.save(home, name)?;
        }
        Ok(())
    }

    pub(super) async fn configure_overlay(
        &self,
        replaces_ingress: bool,
    ) -> Result<(), ClusterError> {
        let (home, name) = self.place()?;
        let settings = NetworkSettings::load(home, name)?;
        configure_overlay(&self.reach_nodes().await?, &settings, replaces_ingress, self.context)
            .await?;
        Ok(NetworkSettings { is_untested: false, ..settings }.save(home, name)?)
    }

    /// Updates the rules of the hosts before a change, if the cluster has a firewall.
    pub(super) async fn update_firewall(&self, upcoming: Upcoming) -> Result<(), ClusterError> {
        self.run_update(
            FirewallUpdate { upcoming, ..FirewallUpdate::default() },
            self.context.events,
        )
        .await
    }

    /// As [`update_firewall`](Self::update_firewall), for a rollback or a recovery, which one full disk must not prevent.
    pub(super) async fn try_to_update_firewall(
        &self,
        upcoming: Upcoming,
    ) -> Result<(), ClusterError> {
        match self.update_firewall(upcoming).await {
            Err(error) if !error.is_cancelled() => {
                self.context.events.warn("", with_causes(&error));
                Ok(())
            }
            updated => updated,
        }
    }

    /// As [`update_firewall`](Self::update_firewall), after a change.
    pub(crate) async fn finish_firewall(&self) -> Result<(), ClusterError> {
        self.run_update(
            FirewallUpdate { is_last: true, ..FirewallUpdate::default() },
            self.context.events,
        )
        .await
    }

    async fn run_update(
        &self,
        update: FirewallUpdate,
        silence: &Events,
    ) -> Result<(), ClusterError> {
        let Some((home, name)) = &self.place else { return Ok(()) };
        if !NetworkSettings::load(home, name)?.has_firewall() {
            return Ok(());
        }
        let _lock = team::lock_hosts(home, name, self.context).await?;
        Box::pin(update.run_and_warn(&Cluster::open(home, name)?, silence, self.context)).await?;
        team::publish_state(home, name).await
    }

    /// Closes or opens the ports of a stack before it publishes them. The plan of a cluster does so for all its stacks.
    pub(super) async fn prepare_ports(
        &self,
        deployment: &Deployment,
        rollout: &Rollout,
    ) -> Result<(), ClusterError> {
        let services = Publisher::list_of_project(&deployment.project);
        if deployment.outlook.is_owned || services.is_empty() {
            return Ok(());
        }
        let upcoming = Upcoming { services, data_port: None };
        match rollout.restores() {
            Some(_) => self.try_to_update_firewall(upcoming).await,
            None => self.update_firewall(upcoming).await,
        }
    }

    /// Closes the ports of a single service before it publishes them. Its public ones open once the swarm has accepted them.
    pub(super) async fn prepare_service_ports(
        &self,
        change: &ServiceChange,
    ) -> Result<(), ClusterError> {
        let Some(after) = change.after.as_ref().filter(|_| change.may_change_ports()) else {
            return Ok(());
        };
        let Some((home, name)) = &self.place else { return Ok(()) };
        let settings = NetworkSettings::load(home, name)?;
        let mut service = Publisher::of_service(after);
        service.ports.retain(|port| settings.closes(after, port.published_port));
        let upcoming = Upcoming { services: vec![service], data_port: None };
        match change.action {
            ServiceAction::RollBack(..) => self.try_to_update_firewall(upcoming).await,
            _ => self.update_firewall(upcoming).await,
        }
    }

    /// Lets the rules follow a change, also if that has `ended` with an error.
    pub(crate) async fn settle_firewall(
        &self,
        operations: &[Operation],
        ended: Result<(), ClusterError>,
    ) -> Result<(), ClusterError> {
        if self.context.cancel.is_cancelled() || !operations.iter().any(affects_firewall) {
            return ended;
        }
        // The first error is the one to act on, and it names the hosts that do not respond.
        let silence = if ended.is_ok() { self.context.events } else { &Events::none() };
        let update = FirewallUpdate { is_last: true, ..FirewallUpdate::default() };
        ended.and(Box::pin(self.run_update(update, silence)).await)
    }
}

//! Actions on machines and clusters, such as a restart, and their operations.

use skep_access::{Cluster, ClusterError, MachineRecord, state::status::states};
use skep_context::Context;
use skep_lifecycle::{
    guard::Loss,
    machines::{
        gone,
        switch::Power,
        switch_all::{StandbyMode, can_rest},
    },
    restarts::{RestartOptions, StoppedTasks},
};
use skep_model::{MachineName, MachineState, Role};
use tokio_util::sync::CancellationToken;

use crate::{
    executor::{ActionPlan, Claim, Executor},
    operation::{Locks, Operation, Order, Phase},
};

/// An action on existing machines. [`change::machines`](crate::change::machines()) runs it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum MachineAction {
    Power(Power),
    Provision,
    Upgrade,
    /// With `client`, the store's client certificate is replaced as well.
    RenewCertificates {
        client: bool,
    },
    Remove,
}

/// An action on all machines of a cluster, which needs no quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClusterAction {
    Start,
    Rest(StandbyMode),
    Remove,
}

impl MachineAction {
    /// Returns how the swarm loses the machines, if at all.
    pub fn loss(self) -> Option<Loss> {
        match self {
            Self::Power(power) => power.loss(),
            Self::Remove => Some(Loss::Remove),
            Self::Provision | Self::Upgrade | Self::RenewCertificates { .. } => Some(Loss::Restart),
        }
    }

    /// Returns the locks of this action. Its plan refuses unknown names.
    pub(super) fn claim(self, cluster: &Cluster, names: &[String]) -> Claim {
        let machines = cluster.machine_names(names).unwrap_or_default();
        let locks = match self.loss() {
            _ if machines.is_empty() => Locks::None,
            None => Locks::Machines,
            Some(_) => Locks::Quorum,
        };
        Claim { locks, machines }
    }

    /// Returns the plan for these machines. Changes nothing.
    ///
    /// # Errors
    /// As [`guard`](crate::guard::guard()), which the action itself has to pass.
    pub async fn plan(
        self,
        cluster: &Cluster,
        names: &[String],
        force: bool,
        context: Context<'_>,
    ) -> Result<ActionPlan, ClusterError> {
        let phases = self.plan_phases(cluster, names, force, context.cancel).await?;
        Executor::of_cluster(cluster, context).with_force(force).preview(&phases).await
    }

    pub(super) async fn plan_phases(
        self,
        cluster: &Cluster,
        names: &[String],
        force: bool,
        cancel: &CancellationToken,
    ) -> Result<Vec<Phase>, ClusterError> {
        let names = cluster.machine_names(names)?;
        let roll = |operation: fn(MachineName) -> Operation| {
            Phase::new(
                Order::Rolling(RestartOptions::default()),
                names.iter().cloned().map(operation),
            )
        };
        Ok(match self {
            Self::Power(power) => plan_power(cluster, &names, power, cancel).await?,
            Self::Provision => {
                cluster.home().authority()?;
                vec![roll(|machine| Operation::Provision { machine })]
            }
            Self::Upgrade => vec![roll(|machine| Operation::UpgradeEngine { machine })],
            Self::RenewCertificates { client } => vec![
                Operation::RenewStoreCertificates { client }.into(),
                roll(|machine| Operation::RenewCertificates { machine, is_forced: true }),
            ],
            Self::Remove => vec![plan_removal(cluster, &names, force).into()],
        })
    }
}

/// Queries no driver, because a forced removal also works without one.
pub(super) fn plan_removal(cluster: &Cluster, names: &[MachineName], is_forced: bool) -> Operation {
    let is_last = names.len() == cluster.record().machines.len();
    Operation::RemoveMachines { names: names.to_vec(), is_last, is_forced }
}

async fn plan_power(
    cluster: &Cluster,
    names: &[MachineName],
    power: Power,
    cancel: &CancellationToken,
) -> Result<Vec<Phase>, ClusterError> {
    if matches!(power, Power::On | Power::Again) {
        Box::pin(gone::check_start(cluster, names, power == Power::On, cancel)).await?;
    }
    let found = states(cluster).await?;
    let is_last = names.len() == found.len();
    let named = names.iter().filter_map(|name| found.iter().find(|(one, _)| one.name == *name));
    let operations = named.clone().map(|(one, from)| Operation::Power {
        machine: one.name.clone(),
        power,
        from: *from,
        is_last,
    });
    let order = match power {
        Power::Again => Order::Rolling(RestartOptions { drain: false, certain: true }),
        Power::On | Power::Off | Power::Cut => Order::Parallel,
    };
    let mut phases = vec![Phase::new(order, operations)];
    let is_running = |(_, state): &&(MachineRecord, MachineState)| *state == MachineState::Running;
    if power == Power::On
        && found.iter().filter(is_running).any(|(one, _)| one.role == Some(Role::Manager))
    {
        // A machine that was stopped a moment ago still has tasks in the swarm's list.
        let starting: Vec<_> = named.filter(|one| !is_running(one)).map(|(one, _)| one).collect();
        phases.push(
            Operation::AwaitTasks(StoppedTasks::find_at_risk(cluster, &starting, cancel).await)
                .into(),
        );
    }
    Ok(phases)
}

impl ClusterAction {
    /// Returns the plan for a cluster. Changes nothing.
    ///
    /// # Errors
    /// As [`can_rest`] and [`states`].
    pub async fn plan(self, cluster: &Cluster) -> Result<ActionPlan, ClusterError> {
        let events = skep_model::Events::none();
        let cancel = CancellationToken::new();
        let executor = Executor::of_cluster(cluster, Context::new(&events, &cancel));
        executor.preview(&self.plan_phases(cluster).await?).await
    }

    pub(super) async fn plan_phases(self, cluster: &Cluster) -> Result<Vec<Phase>, ClusterError> {
        let named = |found: Vec<(MachineRecord, _)>| {
            found.into_iter().map(|(one, state)| (one.name, state)).collect()
        };
        let operation = match self {
            Self::Start => {
                let mut found = states(cluster).await?;
                let gone = gone::list_gone(cluster)?;
                found.retain(|(machine, _)| !gone.contains(&machine.name));
                Operation::StartCluster { states: named(found) }
            }
            Self::Rest(how) => {
                can_rest(cluster.record(), how)?;
                Operation::StopCluster { how, states: named(states(cluster).await?) }
            }
            Self::Remove => Operation::RemoveCluster {
                names: cluster.record().machines.iter().map(|one| one.name.clone()).collect(),
            },
        };
        Ok(vec![operation.into()])
    }
}

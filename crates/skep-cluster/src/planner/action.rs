//! Plans of commands that name an action instead of a desired state, such as a restart.

use skep_context::Context;
use skep_model::{MachineName, MachineState};
use skep_service::drain::DrainPlan;

use crate::{
    Cluster, ClusterError, MachineRecord,
    guard::{Loss, guard},
    machines::{
        power::Power,
        standby::{Rest, can_rest},
    },
    state::status::states,
};

/// An action on existing machines. [`execute::act`](crate::execute::act) runs it.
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
    Rest(Rest),
    Remove,
}

/// The steps of an action.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct ActionPlan {
    /// One for each machine that the action changes: `~ stop worker1`, and its consequence, if any.
    pub steps: Vec<(String, &'static str)>,
    /// The services that lose tasks.
    pub effects: DrainPlan,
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

    /// Returns the plan for these machines. Changes nothing.
    ///
    /// # Errors
    /// As [`guard`], which the action itself has to pass.
    pub async fn plan(
        self,
        cluster: &Cluster,
        names: &[String],
        force: bool,
        context: Context<'_>,
    ) -> Result<ActionPlan, ClusterError> {
        let names = cluster.machine_names(names)?;
        let mut effects = DrainPlan::default();
        if let Some(loss) = self.loss() {
            let mut cleared = guard(cluster, &names, loss, force, context).await?;
            if loss != Loss::Restart {
                effects =
                    cleared.effects(cluster.record(), context.cancel).await.unwrap_or_default();
            }
        }
        let is_last = names.len() == cluster.record().machines.len();
        let step = |(machine, state): (MachineRecord, _)| {
            self.step(&machine.name, state, is_last).filter(|_| names.contains(&machine.name))
        };
        Ok(ActionPlan {
            steps: states(cluster).await?.into_iter().filter_map(step).collect(),
            effects,
        })
    }

    /// Returns the step for a machine, unless its state makes it unnecessary. With `is_last`, no node remains for tasks.
    fn step(
        self,
        name: &MachineName,
        state: MachineState,
        is_last: bool,
    ) -> Option<(String, &'static str)> {
        const RESTARTS: &str = "restarts its engine, if necessary";
        let runs = state == MachineState::Running;
        let (stopped, removed) = match is_last {
            true => ("its services stop", "its disk is deleted"),
            false => (
                "its tasks move to other nodes",
                "its tasks move to other nodes, then its disk is deleted",
            ),
        };
        Some(match self {
            Self::Power(Power::On) if runs => return None,
            Self::Power(Power::On) => (format!("+ start {name}"), ""),
            Self::Power(Power::Off | Power::Cut) if !runs => return None,
            Self::Power(Power::Off) => (format!("~ stop {name}"), stopped),
            Self::Power(Power::Cut) => (format!("~ power off {name}"), stopped),
            Self::Power(Power::Again) => (format!("~ restart {name}"), "its tasks restart or move"),
            Self::Provision => (format!("~ provision {name}"), RESTARTS),
            Self::Upgrade => (format!("~ upgrade the engine of {name}"), RESTARTS),
            Self::RenewCertificates { .. } => {
                (format!("~ renew the certificates of {name}'s engine"), "restarts its engine")
            }
            Self::Remove => (format!("- remove {name}"), removed),
        })
    }
}

impl ClusterAction {
    /// Returns the plan for a cluster. Changes nothing.
    ///
    /// # Errors
    /// As [`can_rest`] and [`states`].
    pub async fn plan(self, cluster: &Cluster) -> Result<ActionPlan, ClusterError> {
        if let Self::Rest(how) = self {
            can_rest(cluster.record(), how)?;
        }
        let step = |(MachineRecord { name, .. }, state)| match self {
            Self::Start => MachineAction::Power(Power::On).step(&name, state, true),
            Self::Rest(Rest::Stopped) => MachineAction::Power(Power::Off).step(&name, state, true),
            Self::Rest(Rest::Suspended) => {
                (state == MachineState::Running).then(|| (format!("~ suspend {name}"), ""))
            }
            Self::Remove => MachineAction::Remove.step(&name, state, true),
        };
        let steps = states(cluster).await?.into_iter().filter_map(step).collect();
        Ok(ActionPlan { steps, ..ActionPlan::default() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_that_is_in_the_wanted_state_has_no_step() {
        use MachineState::{Running, Stopped};
        let name: MachineName = "worker1".parse().unwrap();
        let step =
            |action: MachineAction, state| action.step(&name, state, false).map(|(step, _)| step);
        let [start, stop] = [Power::On, Power::Off].map(MachineAction::Power);
        assert_eq!(step(start, Running), None);
        assert_eq!(step(stop, Stopped), None);
        assert_eq!(step(stop, Running).unwrap(), "~ stop worker1");
        assert_eq!(step(MachineAction::Remove, Stopped).unwrap(), "- remove worker1");
    }
}

//! The planner: the steps from the observed state of a cluster to the desired one, with their costs.
//!
//! ```text
//!  ClusterSpec ──────────────────┐
//!                                ├─► steps() ─► Plan: shown, confirmed ─► phases ─► executor
//!  store, driver, engines, swarm ┘
//!             (ClusterState)
//! ```
//!
//! [`plan_steps`] is a pure function of two [`ClusterState`]s. [`preview`] observes a cluster and returns its
//! plan; nothing is changed.

pub(crate) mod phases;
mod preview;

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use skep_deploy::{backups::BACKUP_STACK, rollout::StackChange};
use skep_model::{ClusterName, MachineName, Reason, Role, natural};
use skep_service::{
    drain::DrainPlan, routes::PROXY_STACK, schedule::SCHEDULER_STACK, stack::TaskEffect,
};
use skep_spec::file::Availability;

pub(crate) use self::preview::{begin_observation, plan_additional, preview_of};
pub use self::preview::{plan, preview};
use crate::{
    operation::{Cost, NEEDS_HOST, Operation, RELEASES_HOST, Step},
    state::{ClusterState, Health, Machine},
};

/// The steps of a change, in their order.
#[derive(Debug, Clone, PartialEq)]
pub struct Plan {
    pub cluster: ClusterName,
    pub steps: Vec<Step>,
    /// The current number of managers, and the future one.
    pub managers: (usize, usize),
    /// Whether nodes accept tasks now, but none does afterwards.
    pub stops_services: bool,
}

/// A plan, and the other services that [`apply`](crate::execute::apply) waits for.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Preview {
    pub plan: Plan,
    /// The unhealthy services of stacks that the plan does not change.
    pub unhealthy: Vec<UnhealthyService>,
    /// The driver's warnings about new machines, and those about the host names of the proxy.
    pub warnings: Vec<Reason>,
    /// The operations that have no [`Step`]: clocks that are set, machines that are waited for, and copies of images.
    pub additional: Vec<Operation>,
    /// The operations for the steps, in their order.
    pub operations: Vec<Operation>,
    /// The objects of stacks that the plan updates, with their changed fields.
    pub updates: Vec<skep_service::stack::Step>,
    /// What the lines of each [`Step::Stack`] stand for, by the name of the stack.
    pub changes: BTreeMap<String, Vec<StackChange>>,
    /// What the plan may undo of a colleague's work, and the lost data that a service would start without.
    pub risks: Vec<String>,
    /// Those of the risks that are losses of data. The plan only runs if the user accepts them.
    pub losses: Vec<String>,
    /// The subjects of the risks that always need a confirmation.
    pub(crate) confirmations: BTreeMap<String, String>,
    /// Why the plan will not run: it would replace the stack of another project.
    pub refusal: Option<Reason>,
    /// The services that lose tasks with removed machines. Only the plan that a cluster file is about to run has them.
    #[doc(hidden)]
    pub effects: DrainPlan,
    /// The hosts that are down, and that the plan [leaves out](skep_spec::ClusterSpec::skips_down_hosts).
    pub skipped_hosts: Vec<MachineName>,
    /// Warnings about stacks that may belong to another project.
    pub(crate) doubts: Vec<String>,
    /// The warnings about changes of hosts that no step repairs.
    pub(crate) drift: Vec<Reason>,
    /// Whether the machines are existing hosts.
    has_hosts: bool,
    pub(crate) has_leader: bool,
}

impl Preview {
    /// Returns whether the plan removes a service of a stack.
    pub fn removes_services(&self) -> bool {
        self.changes.values().flatten().any(StackChange::removes_service)
            || self.plan.steps.iter().any(|step| matches!(step, Step::RemoveStack { .. }))
    }

    /// Returns the user's stacks that only get the pins and labels of this release.
    pub fn list_protected_stacks(&self) -> Vec<&str> {
        let upkeep = self.changes.iter().filter(|(_, changes)| {
            changes.iter().all(|one| one.is_upkeep)
                && changes.iter().any(|one| one.object.is_some())
        });
        let stacks = upkeep.map(|(stack, _)| stack.as_str());
        stacks.filter(|stack| !skep_service::OWN_STACKS.contains(stack)).collect()
    }

    /// Removes the steps that only update skep's own stacks and its node program to this release, and returns those of
    /// its own stacks. These steps do not count as a difference between the cluster and its file.
    #[doc(hidden)]
    pub fn take_upkeep(&mut self) -> Vec<String> {
        let upkeep =
            self.changes.iter().filter(|(_, changes)| changes.iter().all(|one| one.is_upkeep));
        let stacks = Vec::from_iter(upkeep.map(|(stack, _)| stack.clone()));
        self.changes.retain(|stack, _| !stacks.contains(stack));
        self.plan
            .steps
            .retain(|step| !matches!(step, Step::Stack { stack, .. } if stacks.contains(stack)));
        self.additional.retain(|operation| !operation.is_upkeep());
        stacks
            .into_iter()
            .filter(|stack| {
                [PROXY_STACK, SCHEDULER_STACK, BACKUP_STACK, skep_deploy::alerts::ALERTS_STACK]
                    .contains(&&**stack)
            })
            .collect()
    }

    /// Returns the existing hosts that do not respond, and that the plan needs although the swarm works without them.
    #[doc(hidden)]
    pub fn list_awaited_hosts(&self) -> Vec<MachineName> {
        let steps = self.plan.steps.iter().filter(|_| self.has_hosts && self.has_leader);
        let hosts = steps.filter_map(|step| match step {
            Step::Start { machine } | Step::Revive { machine } => Some(machine.clone()),
            _ => None,
        });
        hosts.collect()
    }

    /// Returns the existing hosts that do not respond, and without which the swarm has no leader.
    #[doc(hidden)]
    pub fn list_missing_hosts(&self) -> Vec<MachineName> {
        let steps = self.plan.steps.iter().filter(|_| self.has_hosts && !self.has_leader);
        let hosts = steps.filter_map(|step| match step {
            Step::Start { machine } => Some(machine.clone()),
            _ => None,
        });
        hosts.collect()
    }

    /// Returns the most that a step of the plan does to running tasks, if it changes a stack.
    fn find_effect(&self, step: &Step) -> Option<TaskEffect> {
        let Step::Stack { stack, .. } = step else { return None };
        self.changes.get(stack)?.iter().map(|change| change.effect).max()
    }

    /// Returns the cost of a step of the plan.
    pub fn cost_of(&self, step: &Step) -> Cost {
        match self.find_effect(step) {
            Some(TaskEffect::Keeps) => Cost::Nothing,
            Some(_) => Cost::Tasks,
            None => step.cost(),
        }
    }

    /// Returns the line of a step of the plan, and its consequence.
    pub fn describe(&self, step: &Step) -> (String, &'static str) {
        match (self.find_effect(step), step) {
            (Some(effect), _) => step.to_line_with(effect),
            (None, Step::Remove { .. }) if self.has_hosts => (step.to_line().0, RELEASES_HOST),
            (None, Step::Start { .. }) if self.has_hosts => (step.to_line().0, NEEDS_HOST),
            (None, _) => step.to_line(),
        }
    }

    /// Returns whether nothing must be changed, and every service is healthy.
    pub fn is_empty(&self) -> bool {
        self.plan.steps.is_empty() && self.additional.is_empty() && self.unhealthy.is_empty()
    }
}

/// An unhealthy service of a stack.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct UnhealthyService {
    pub service: String,
    /// `0 out of 1 tasks`
    pub trouble: String,
    /// The error of its most relevant task, in full; empty if there is none.
    pub cause: String,
    /// The node that could run it, if it were not drained or paused.
    #[serde(skip)]
    pub inactive_node: Option<String>,
    /// Whether a node has rejected that task, as it does for an image that it cannot pull.
    #[serde(skip)]
    is_rejected: bool,
}

impl Plan {
    /// Returns whether the plan loses data, a machine or all services.
    pub fn loses(&self) -> bool {
        self.stops_services || self.steps.iter().any(|step| step.cost() == Cost::Loss)
    }
}

/// Returns the steps from one state to another.
pub(crate) fn plan_steps(found: &ClusterState, wanted: &ClusterState) -> Vec<Step> {
    let mut steps = Vec::new();
    let leftovers = found.leftovers.iter().cloned();
    steps.extend(leftovers.map(|machine| Step::ForgetFormer { machine }));
    steps.extend(found.is_given_up.then_some(Step::NewSwarm));
    let mut machines: Vec<_> = wanted.machines.iter().collect();
    machines.sort_by(|(one, _), (other, _)| natural(one.as_str(), other.as_str()));
    for (name, machine) in machines {
        let name = name.clone();
        let role = machine.role;
        let Some(there) = found.machines.get(&name) else {
            steps.push(Step::Make { machine: name, role });
            continue;
        };
        steps.extend(match there.health {
            Health::Off => Some(Step::Start { machine: name.clone() }),
            Health::Silent => Some(Step::Revive { machine: name.clone() }),
            Health::Outside => Some(Step::Join { machine: name.clone(), role }),
            Health::Node => None,
        });
        steps.extend(there.is_due.then(|| Step::Renew { machine: name.clone() }));
        steps.extend(there.has_former.then_some(Step::ForgetFormer { machine: name }));
    }
    // The quorum may need a machine that is removed afterwards: without a leader, its present role is unknown.
    let voters = found.machines.iter().filter(|(name, there)| {
        found.lacks_leader && there.health == Health::Off && !wanted.machines.contains_key(*name)
    });
    steps.extend(voters.map(|(name, _)| Step::Start { machine: name.clone() }));
    for port in wanted.publish.difference(&found.publish) {
        steps.push(Step::Publish { port: *port });
    }
    if let Some(certificates) = &wanted.certificates {
        let there = found.certificates.clone().unwrap_or_default();
        let own =
            |(fingerprint, subject): (&String, &String)| (fingerprint.clone(), subject.clone());
        let new = certificates.iter().filter(|(fingerprint, _)| !there.contains_key(*fingerprint));
        steps.extend(
            new.map(own).map(|(fingerprint, subject)| Step::Trust { fingerprint, subject }),
        );
        let old = there.iter().filter(|(fingerprint, _)| !certificates.contains_key(*fingerprint));
        steps.extend(
            old.map(own).map(|(fingerprint, subject)| Step::Distrust { fingerprint, subject }),
        );
    }
    steps.extend(
        wanted
            .machines
            .iter()
            .flat_map(|(name, machine)| guest_steps(name, found.machines.get(name), machine)),
    );
    // New managers are promoted before others are demoted or removed.
    let roles = |role: Role| {
        wanted.machines.iter().filter(move |(name, machine)| {
            let there = found.machines.get(*name).filter(|there| there.health != Health::Outside);
            machine.role == role && there.is_some_and(|there| there.role != role)
        })
    };
    steps.extend(roles(Role::Manager).map(|(name, _)| Step::Promote { machine: name.clone() }));
    for (name, machine) in &wanted.machines {
        let Some(there) = found.machines.get(name) else { continue };
        if machine.size.or(there.size) != there.size {
            let from = there.size;
            let to = machine.size.or(there.size);
            let machine = name.clone();
            steps.push(Step::Resize { machine, from, to, driver: found.driver });
        }
    }
    for (name, machine) in &wanted.machines {
        // A new node is active, and has no labels.
        let there = found.machines.get(name).cloned().unwrap_or_else(Machine::fresh);
        if let Some(to) = machine.availability.filter(|to| Some(*to) != there.availability) {
            steps.push(Step::Availability { machine: name.clone(), to });
        }
        let Some(labels) = &machine.labels else { continue };
        let own = there.labels.unwrap_or_default();
        let set = labels.iter().filter(|(key, value)| own.get(*key) != Some(value));
        let set: BTreeMap<_, _> = set.map(|(key, value)| (key.clone(), value.clone())).collect();
        let unset = own.keys().filter(|key| !labels.contains_key(*key));
        let unset: BTreeSet<_> = unset.cloned().collect();
        if !set.is_empty() || !unset.is_empty() {
            steps.push(Step::Labels { machine: name.clone(), set, unset });
        }
    }
    let changed = wanted.settings.changed_from(&found.settings);
    steps.extend(changed.into_iter().map(|(name, to)| Step::Set { name, to }));
    match (wanted.registry, found.registry.unwrap_or_default()) {
        (Some(true), false) => steps.push(Step::MakeRegistry),
        (Some(false), true) => steps.push(Step::RemoveRegistry),
        _ => {}
    }
    steps.extend(roles(Role::Worker).map(|(name, _)| Step::Demote { machine: name.clone() }));
    for (name, machine) in &found.machines {
        if !wanted.machines.contains_key(name) {
            steps.push(Step::Remove { machine: name.clone(), role: machine.role });
        }
    }
    steps
}

/// Removes the steps that need one of the `hosts` to respond. The first plan after its return has them again.
fn skip_hosts(steps: &mut Vec<Step>, hosts: &[MachineName]) {
    steps.retain_mut(|step| match step {
        Step::Start { machine }
        | Step::Revive { machine }
        | Step::Run { machine, .. }
        | Step::Configure { machine, .. }
        | Step::Promote { machine } => !hosts.contains(machine),
        Step::Image { machines, .. } => {
            machines.retain(|machine| !hosts.contains(machine));
            !machines.is_empty()
        }
        _ => true,
    });
}

/// Returns the changes inside a machine: its script, and its engine's settings, which a new machine has from the start.
fn guest_steps(name: &MachineName, there: Option<&Machine>, wanted: &Machine) -> Vec<Step> {
    let mut steps = Vec::new();
    let before = there.and_then(|there| there.script.as_ref()).map(|script| &script.digest);
    if let Some(script) = wanted.script.as_ref().filter(|script| Some(&script.digest) != before) {
        steps.push(Step::Run { machine: name.clone(), script: script.name.clone() });
    }
    if let (Some(engine), Some(there)) = (&wanted.engine, there) {
        let before = there.engine.clone().unwrap_or_default();
        let differs = |key: &&String| engine.get(*key) != before.get(*key);
        let keys: BTreeSet<_> =
            engine.keys().chain(before.keys()).filter(differs).cloned().collect();
        if !keys.is_empty() {
            steps.push(Step::Configure { machine: name.clone(), keys });
        }
    }
    steps
}

/// Returns whether any node accepts tasks. An availability that is not specified stays as it was found.
fn has_place(found: &ClusterState, wanted: &ClusterState) -> bool {
    let takes = |(name, machine): (&MachineName, &Machine)| {
        let there = found.machines.get(name).and_then(|there| there.availability);
        machine.availability.or(there).unwrap_or(Availability::Active) == Availability::Active
    };
    wanted.machines.iter().any(takes)
}

#[cfg(test)]
mod tests;

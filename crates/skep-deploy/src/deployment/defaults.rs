//! Decides when a service gets the settings that skep adds by default: a log limit, a health check, an order of updates.
//!
//! A running service that lacks one gets it with the next change that replaces its tasks anyway. So neither a newer skep
//! nor the first deployment of a stack that `docker` has created restarts anything.

use std::collections::BTreeSet;

use serde_json::Value;
use skep_access::{ClusterError, connect::nodes::SwarmAccess};
use skep_service::stack::{Plan, TaskEffect};
use tokio_util::sync::CancellationToken;

use super::Deployment;

/// The defaults of one plan.
pub(super) struct Defaults<'a> {
    /// The services of the swarm, as the engine has written them.
    running: Vec<Value>,
    renewed: &'a BTreeSet<String>,
    deferred: BTreeSet<String>,
}

impl<'a> Defaults<'a> {
    /// `renewed` are the services whose tasks an earlier plan has found to be replaced.
    pub(super) async fn read(
        access: &SwarmAccess,
        renewed: &'a BTreeSet<String>,
        cancel: &CancellationToken,
    ) -> Result<Self, ClusterError> {
        let running = access.manager.get_json("/services", &[], cancel).await?;
        Ok(Self { running, renewed, deferred: BTreeSet::new() })
    }

    /// Returns the specification of a running service.
    pub(super) fn find_spec(&self, service: &str) -> Option<&Value> {
        self.running.iter().map(|one| &one["Spec"]).find(|spec| spec["Name"] == service)
    }

    /// Returns whether a service gets a default now. `has_it` judges the running specification.
    pub(super) fn is_due(&mut self, service: &str, has_it: impl FnOnce(&Value) -> bool) -> bool {
        let is_due = self.renewed.contains(service) || self.find_spec(service).is_none_or(has_it);
        self.deferred.extend((!is_due).then(|| service.to_owned()));
        is_due
    }

    /// Returns the services that lack a default, although the plan replaces their tasks.
    pub(super) fn list_due(&self, plan: &Plan) -> Vec<String> {
        let replaced = plan.steps.iter().filter(|step| step.effect() == TaskEffect::Replaces);
        replaced.filter_map(|step| self.deferred.get(&step.name).cloned()).collect()
    }
}

impl Deployment {
    /// A rollback restores its revision as it was.
    pub(super) fn gets_defaults(&self) -> bool {
        self.restoration.is_none()
    }
}

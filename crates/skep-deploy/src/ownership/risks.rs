//! What a deployment would undo of the one before it.

use skep_access::{Cluster, ClusterError};
use skep_service::{
    Kind,
    stack::{Action, Plan, Step},
};
use tokio_util::sync::CancellationToken;

use super::{
    Checkout, Owner,
    git::Position,
    records::{self, Deployer, StackRecord, list_secrets},
};

impl Checkout {
    /// Returns who has deployed what a change of a stack would undo, in one sentence each. Without a `plan`, the stack is
    /// removed.
    ///
    /// # Errors
    /// [`ClusterError::Store`].
    pub async fn list_risks(
        &self,
        cluster: &Cluster,
        stack: &str,
        plan: Option<&Plan>,
        cancel: &CancellationToken,
    ) -> Result<Vec<String>, ClusterError> {
        let is_idle = |step: &Step| step.action == Action::Keep || step.is_old_version();
        let is_changed = plan.is_none_or(|plan| !plan.steps.iter().all(is_idle));
        let Some(record) = records::read(cluster)?.remove(stack).filter(|_| is_changed) else {
            return Ok(Vec::new());
        };
        if self.find_owner(&record.source, cancel).await == Owner::Other {
            return Ok(Vec::new());
        }
        let mut risks =
            Vec::from_iter(self.describe_newer(cluster, stack, &record, plan, cancel).await);
        let user = Deployer::of_store(cluster);
        for step in plan.into_iter().flat_map(list_secrets) {
            let name = step.declared_name();
            let earlier = match record.secrets.get(name) {
                Some(known) => (known.version != step.name).then_some(&known.deployer),
                None => {
                    (step.action == Action::Create && step.name != name).then_some(&record.deployer)
                }
            };
            if let Some(other) = earlier.filter(|earlier| !earlier.is_same(&user)) {
                risks
                    .push(format!("secret {name} is replaced: {other} has deployed another value"));
            }
        }
        Ok(risks)
    }

    async fn describe_newer(
        &self,
        cluster: &Cluster,
        stack: &str,
        record: &StackRecord,
        plan: Option<&Plan>,
        cancel: &CancellationToken,
    ) -> Option<String> {
        // On a laptop, the user changes branches all day.
        if !cluster.record().driver.is_shared() && record.is_from(cluster, self) {
            return None;
        }
        let by = &record.deployer;
        let is_colleague = !by.is_same(&Deployer::of_store(cluster));
        let deployed = record.source.repository.as_ref();
        let commit = deployed.map_or("", |deployed| &deployed.commit);
        let is_removal = |step: &Step| step.kind == Kind::Service && step.action == Action::Prune;
        let removes = plan.is_none_or(|plan| plan.steps.iter().any(is_removal));
        let what = match self.find_position(deployed, cancel).await {
            Position::Behind => format!("commit {commit}, and this checkout is behind it"),
            // The user's own commit may have been amended or rebased.
            Position::Apart if is_colleague => {
                format!("commit {commit}, which this checkout lacks")
            }
            Position::Same if is_colleague && removes && deployed?.is_modified => {
                format!(
                    "commit {commit} with uncommitted changes, and services that this checkout lacks"
                )
            }
            Position::Unknown if is_colleague && removes => "services that these files lack".into(),
            _ => return None,
        };
        Some(format!("stack {stack}: {by} has deployed {what}"))
    }
}

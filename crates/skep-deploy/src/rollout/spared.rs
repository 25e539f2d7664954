//! The services that an automatic rollback leaves on their new version.
//!
//! A new database may have converted its files, which the old one then refuses or damages.

use std::collections::BTreeSet;

use skep_access::ClusterError;
use skep_context::Context;
use skep_model::Events;
use skep_service::{api::Id, kept::read_spec, stack::Release, storage::list_data};

use super::Rollout;

impl Rollout {
    /// Returns the services that write data, run another image than in the `good` release, and work. The failure of
    /// another service may have ended the wait for them, so this waits until that is known.
    pub(super) async fn list_spared(
        &self,
        good: &Release,
        running: &Release,
        context: Context<'_>,
    ) -> Result<BTreeSet<String>, ClusterError> {
        let mut failed = self.progress().broken.clone().unwrap_or_default();
        failed.extend(self.progress().failed_dependency.clone());
        let mut spared = BTreeSet::new();
        for spec in running.list_servers().map(read_spec) {
            let Some(earlier) = good.services.get(&spec.name).map(read_spec) else { continue };
            let image = &spec.task_template.container_spec.image;
            if earlier.task_template.container_spec.image != *image
                && list_data(&spec).any(|mount| mount.is_writable)
                && !failed.contains(&spec.name)
            {
                spared.insert(spec.name);
            }
        }
        if spared.is_empty() {
            return Ok(spared);
        }
        let ids = Vec::from_iter(spared.iter().map(Id::new));
        let quiet = Context { events: &Events::none(), ..self.limit(context) };
        for short in Box::pin(self.stacks.services().converge_all(&ids, quiet)).await? {
            spared.remove(&short.service);
        }
        Ok(spared)
    }
}

//! What happens to services when machines are removed.

use std::collections::BTreeMap;

use skep_access::{ClusterError, ClusterRecord};
use skep_service::{Services, api::Id, drain::DrainPlan};
use tokio_util::sync::CancellationToken;

use super::{GuardApproval, MachineMembership, membership_of};

impl GuardApproval {
    /// Returns the effects on services of removing the machines: services that this interrupts, and
    /// those with tasks that no other node can take. Omits swarms that are removed as a whole, or
    /// whose managers do not respond. The removal does not report these effects again.
    ///
    /// # Errors
    /// [`ClusterError::Service`] if a manager cannot list services and their tasks.
    pub async fn effects(
        &mut self,
        record: &ClusterRecord,
        cancel: &CancellationToken,
    ) -> Result<DrainPlan, ClusterError> {
        let mut leaving: BTreeMap<usize, Vec<Id>> = BTreeMap::new();
        for machine in self.machines.iter().filter_map(|name| record.machine(name.as_str())) {
            if let MachineMembership::Listed(place, nodes) =
                membership_of(record, &self.survey, machine)
            {
                let nodes = nodes.iter().map(|node| Id::new(node.as_str()));
                leaving.entry(place).or_default().extend(nodes);
            }
        }
        let mut effects = DrainPlan::default();
        for (place, nodes) in leaving {
            let managers = &self.survey.swarms[place].managers;
            let mut stay = managers.iter().filter(|name| !self.machines.contains(name));
            let Some(engine) = stay.find_map(|name| self.survey.engine(name)) else { continue };
            let (plan, _) = Services::new(engine).before_drain(&nodes, cancel).await?;
            effects.interrupted.extend(plan.interrupted);
            effects.unplaceable.extend(plan.unplaceable);
        }
        self.effects_are_known = true;
        Ok(effects)
    }
}

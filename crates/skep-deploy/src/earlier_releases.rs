//! Keeps earlier releases of skep away from a shared cluster whose stacks they would damage.
//!
//! A release refuses a cluster with a mark that it does not know.

use skep_access::{
    Cluster, ClusterError,
    store::{
        marks::{self, Nothing},
        network::NetworkSettings,
    },
};
use skep_service::{routes::Entrance, stack::Project};

use crate::{proxy::services::list_routes, scheduler::has_jobs};

/// Sets the marks for the features that a stack uses.
///
/// # Errors
/// [`ClusterError::Store`].
pub fn exclude_earlier_releases(cluster: &Cluster, project: &Project) -> Result<(), ClusterError> {
    let record = cluster.record();
    if !record.driver.is_shared() {
        return Ok(());
    }
    if has_jobs(project) {
        // A release without schedules would run each job at once, as a service. This mark came together with schedules,
        // so a mark of their own would also lock out the first release that has them.
        NetworkSettings::create_mark(cluster.home(), &record.name)?;
    }
    let has_entrances =
        project.services.iter().any(|one| Entrance::of_service(&one.name) > Some(Entrance::FIRST));
    let has_rules = list_routes(project).iter().any(|route| !route.rules.is_empty());
    let mark = marks::proxy(cluster.home(), &record.name);
    if (has_entrances || has_rules) && !mark.is_set() {
        mark.set(Nothing {})?;
    }
    Ok(())
}

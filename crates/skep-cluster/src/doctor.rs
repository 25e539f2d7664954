//! The checks that precede the creation of a cluster, without creating it.

use std::collections::BTreeSet;

use skep_access::{
    ClusterError, ClusterRecord, Home,
    drivers::{Choice, choose},
};
use skep_context::Context;
use skep_machine::{DriverKind, Request, subnet::overlay_pools};
use skep_model::{ClusterName, Verdict};
use skep_spec::ClusterSpec;

/// Returns the checks of all drivers for a new cluster, and the choice among them; or only those of the driver of `spec`.
pub async fn diagnose_host(
    home: &Home,
    name: ClusterName,
    spec: &ClusterSpec,
    context: Context<'_>,
) -> Result<Choice, ClusterError> {
    let named = spec.driver;
    // This rejects the options that a new cluster cannot have.
    let mut record = ClusterRecord::new(name, named.unwrap_or(DriverKind::Container));
    spec.apply_to(&mut record, &BTreeSet::new()).map_err(ClusterError::from)?;
    let request = Request {
        cluster: record.name,
        new_machines: record.machines.len(),
        subnet: spec.subnet,
        new_network: true,
        size: record.size,
        publish: record.publish,
        mounts: record.mounts,
        options: spec.driver_options(named.unwrap_or(DriverKind::Qemu)),
    };
    let mut choice = match named {
        None => choose(home, &request, context.cancel).await,
        Some(kind) => {
            let driver = home.provider(request.options.clone());
            let checks = driver.preflight(&request, context).await;
            let driver = checks.iter().all(|check| check.verdict != Verdict::Fail).then_some(kind);
            let reason = if driver.is_some() {
                "selected with --driver"
            } else {
                "the selected driver is unavailable"
            };
            Choice { driver, reason, checks: vec![(kind, checks)] }
        }
    };
    if context.cancel.is_cancelled() {
        return Err(ClusterError::Cancelled);
    }
    // Overlay networks must not overlap this host's routes, which the machines use too.
    let (_, pool) = overlay_pools(&home.settings().host_root, &[]);
    for (_, checks) in &mut choice.checks {
        checks.extend(pool.clone());
    }
    Ok(choice)
}

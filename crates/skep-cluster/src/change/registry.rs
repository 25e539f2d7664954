//! Creation and removal of a cluster's registry.

use std::collections::BTreeSet;

use skep_access::{Cluster, ClusterError};
use skep_context::Context;
use skep_guest::registry::Pushed;
use skep_service::Services;

use super::planned::Change;
use crate::{
    executor::Executor,
    images::registry::{Registry, RegistryRequest, list},
    operation::{Operation, Order, Phase},
};

/// Creates the cluster's registry, or changes which one it mirrors: see [`create`](crate::images::registry::create).
pub fn create_registry<'a>(
    cluster: &'a Cluster,
    wanted: &'a RegistryRequest,
    context: Context<'a>,
) -> Change<'a, Registry> {
    Change::of_phase(
        Executor::of_cluster(cluster, context),
        Operation::CreateRegistry(wanted.clone()),
    )
}

/// Removes the cluster's registry with its images. Results in whether there was one.
///
/// # Errors
/// Unless forced: [`ClusterError::Guarded`] if services use its images, and as [`Cluster::manager`].
pub async fn remove_registry<'a>(
    cluster: &'a Cluster,
    force: bool,
    context: Context<'a>,
) -> Result<Change<'a, bool>, ClusterError> {
    let own = cluster.record().registry.as_ref();
    if let Some(own) = own.filter(|_| !force) {
        refuse_if_used(cluster, own, context).await?;
    }
    let removal = Phase::new(Order::Sequence, own.map(|_| Operation::RemoveRegistry));
    Ok(Change::of_phase(Executor::of_cluster(cluster, context), removal).or_default())
}

async fn refuse_if_used(
    cluster: &Cluster,
    own: &Registry,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let (manager, _) = cluster.manager(context.cancel).await?;
    let mut services = Services::new(&manager).list(context.cancel).await?;
    if !services.is_empty() {
        let pushed = list(cluster, context.cancel).await?;
        services
            .retain(|one| comes_from(&one.spec.task_template.container_spec.image, own, &pushed));
    }
    if services.is_empty() {
        return Ok(());
    }
    let names: BTreeSet<_> = services.into_iter().map(|service| service.spec.name).collect();
    let reason =
        format!("services use images of the registry: {}", Vec::from_iter(names).join(", "));
    let fix =
        "remove the services, or use --force; nodes without the image can then not run their tasks";
    Err(ClusterError::Guarded { reason: reason.into(), fix: fix.into() })
}

/// Whether a service's image, `app:1@sha256:…`, is in this registry.
fn comes_from(image: &str, own: &Registry, pushed: &[Pushed]) -> bool {
    let name = image.split_once('@').map_or(image, |(name, _)| name);
    let addresses = [own.address(), format!("127.0.0.1:{}", own.port)];
    let is_addressed = |address: &String| {
        name.strip_prefix(address.as_str()).is_some_and(|rest| rest.starts_with('/'))
    };
    addresses.iter().any(is_addressed)
        || pushed.iter().any(|pushed| {
            pushed.name == name
                || pushed.name.strip_suffix(":latest").is_some_and(|short| short == name)
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_of_the_registry_is_known_by_either_name() {
        let own = Registry { machine: "manager1".parse().unwrap(), port: 5000, upstream: None };
        let pushed = ["app:latest", "bees/hive:2"];
        let pushed = pushed.map(|name| Pushed { name: name.into(), digest: "sha256:a".into() });
        let is = |image| comes_from(image, &own, &pushed);
        assert!(is("app") && is("app:latest@sha256:a") && is("bees/hive:2"));
        assert!(is("localhost:5000/other:1") && is("127.0.0.1:5000/app"));
        assert!(!is("app:1") && !is("localhost:50001/app") && !is("bees/hive") && !is("nginx"));
    }
}

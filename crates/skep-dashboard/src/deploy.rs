//! The dashboard as a service on a cluster's managers, for other hosts.
//!
//! [`load_image`] copies a program to the managers, and [`deploy`] runs it there. The program must serve the swarm of
//! [`ENGINE_SOCKET`] at [`CONTAINER_PORT`], with the [`RemoteAccess`] in [`ACCESS_FILE`].

use std::{
    io,
    net::SocketAddr,
    path::Path,
    time::{SystemTime, UNIX_EPOCH},
};

use secrecy::{ExposeSecret as _, SecretString};
use skep_cluster::{
    Cluster, ClusterError, MachineRecord,
    change::update_firewall,
    connect::answers::{Answer, Scope},
    images,
};
use skep_context::Context;
use skep_model::Role;
use skep_service::{
    ServiceError, Services,
    api::Id,
    make::Resolve,
    objects::{NewObject, Object, ObjectKind::Secret},
    spec::{FileReference, Label, Mount, NewMode, Options, ServiceCreate, ValueError},
    stack::PUBLIC_LABEL,
};
use tokio_util::sync::CancellationToken;

use crate::RemoteAccess;

/// The service's name.
const SERVICE_NAME: &str = "skep-dashboard";

/// Label of the service and its secret.
const LABEL: &str = "skep.dashboard";

/// The port in the container.
pub const CONTAINER_PORT: u16 = 8443;

/// The socket of the manager's engine, on the machine and in the container.
pub const ENGINE_SOCKET: &str = "/var/run/docker.sock";

/// The file in the container with the JSON of [`RemoteAccess`].
pub const ACCESS_FILE: &str = "/run/secrets/entry";

/// The secret's target, which the engine resolves to [`ACCESS_FILE`].
const SECRET_TARGET: &str = "entry";

/// Errors from deploying the dashboard.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DeployError {
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error(transparent)]
    Service(#[from] ServiceError),
    /// No password could be generated.
    #[error(transparent)]
    Password(#[from] io::Error),
    /// The port cannot be published.
    #[error(transparent)]
    Port(#[from] ValueError),
}

/// The container of the service.
#[derive(Debug, Clone)]
pub struct Deployment {
    /// An image that every manager has.
    pub image: String,
    /// The arguments of its entrypoint.
    pub args: Vec<String>,
    /// The published port.
    pub port: u16,
}

/// A service that was created, and may not run yet.
#[derive(Debug)]
pub struct Deployed {
    pub service: Id,
    /// The only copy of the password: the service has its digest.
    pub password: SecretString,
    /// The secrets of earlier deployments.
    old_secrets: Vec<Object>,
}

impl Deployed {
    /// Removes the secrets of earlier deployments. Call it once the service has converged.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn remove_old_secrets(
        &self,
        services: &Services,
        cancel: &CancellationToken,
    ) -> Result<(), ServiceError> {
        remove_secrets(services, &self.old_secrets, cancel).await
    }
}

/// Builds the image `name` from a program of this host, and copies it to each manager.
///
/// # Errors
/// As [`images::of_program`] and [`images::load`].
pub async fn load_image(
    cluster: &Cluster,
    program: &Path,
    name: &str,
    context: Context<'_>,
) -> Result<Vec<Answer<()>>, ClusterError> {
    let machines: Vec<_> = list_managers(cluster).map(|one| one.name.to_string()).collect();
    let source = images::of_program(cluster.home(), program, name, context).await?;
    let answers = images::load(Scope { cluster, machines: &machines, context }, &[source]).await?;
    let outcomes = answers.into_iter();
    Ok(outcomes.map(|one| Answer { machine: one.machine, result: one.result.map(drop) }).collect())
}

/// Creates the service with a new certificate and password, and replaces an earlier one. Does not wait for its tasks.
///
/// # Errors
/// [`DeployError`].
pub async fn deploy(
    cluster: &Cluster,
    services: &Services,
    deployment: Deployment,
    now: SystemTime,
    context: Context<'_>,
) -> Result<Deployed, DeployError> {
    let cancel = context.cancel;
    let issued = cluster.certify()?;
    let (access, password) = RemoteAccess::new(issued.certificate_pem, &issued.key_pem)?;
    let old_secrets = list_secrets(services, cancel).await?;
    let seconds = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let secret = NewObject {
        name: format!("{SERVICE_NAME}-{seconds}"),
        labels: vec![Label(LABEL.into())],
        data: access.to_json()?.expose_secret().as_bytes().to_vec().into(),
        driver: None,
        template_driver: None,
    };
    services.create_object(Secret, &secret, cancel).await?;

    let first_manager = list_managers(cluster).next();
    let has_mesh = match first_manager {
        Some(machine) => cluster.has_ipvs(machine, cancel).await?,
        None => true,
    };
    let service = build_service(deployment, &secret.name, has_mesh)?;
    remove_service(services, cancel).await?;
    let created = services.clone().unconfined().create(&service, Resolve::Never, cancel).await?;
    // No error from here on, because it would lose the password.
    if let Ok(cluster) = reopen_cluster(cluster) {
        cluster.publish_services(services, [&created.id], context).await;
    }
    if let Err(error) = update_firewall(cluster, context).await {
        context.events.warn("", format!("the firewall may still close the dashboard: {error}"));
    }
    Ok(Deployed { service: created.id, password, old_secrets })
}

/// Returns the address at which this host reaches the published `port` on each manager.
///
/// # Errors
/// As [`Cluster::published_address`].
pub fn list_addresses(cluster: &Cluster, port: u16) -> Result<Vec<SocketAddr>, ClusterError> {
    let cluster = reopen_cluster(cluster)?;
    list_managers(&cluster).map(|machine| cluster.published_address(machine, port)).collect()
}

/// Removes the service and its secrets, and returns whether the service existed.
///
/// # Errors
/// [`ServiceError`].
pub async fn remove(services: &Services, cancel: &CancellationToken) -> Result<bool, ServiceError> {
    let secrets = list_secrets(services, cancel).await?;
    let existed = remove_service(services, cancel).await?;
    remove_secrets(services, &secrets, cancel).await?;
    Ok(existed)
}

/// Without a routing mesh, the service runs on each manager.
fn build_service(
    Deployment { image, args, port }: Deployment,
    secret: &str,
    has_mesh: bool,
) -> Result<ServiceCreate, ValueError> {
    let (mode, publish) =
        if has_mesh { (NewMode::Replicated, "ingress") } else { (NewMode::Global, "host") };
    let socket = Mount {
        kind: "bind".into(),
        source: Some(ENGINE_SOCKET.into()),
        target: ENGINE_SOCKET.into(),
        ..Mount::default()
    };
    let options = Options {
        labels: vec![Label(LABEL.into()), Label(format!("{PUBLIC_LABEL}=true").as_str().into())],
        constraints: vec!["node.role==manager".into()],
        publish: vec![format!("mode={publish},published={port},target={CONTAINER_PORT}").parse()?],
        secrets: vec![FileReference::new(secret, SECRET_TARGET)],
        mounts: vec![socket],
        ..Options::default()
    };
    Ok(ServiceCreate { name: Some(SERVICE_NAME.into()), image, args, mode, options })
}

fn list_managers(cluster: &Cluster) -> impl Iterator<Item = &MachineRecord> {
    cluster.record().machines.iter().filter(|machine| machine.role == Some(Role::Manager))
}

/// Reads the record again, because forwarded ports change it.
fn reopen_cluster(cluster: &Cluster) -> Result<Cluster, ClusterError> {
    Cluster::open(cluster.home(), &cluster.record().name)
}

async fn list_secrets(
    services: &Services,
    cancel: &CancellationToken,
) -> Result<Vec<Object>, ServiceError> {
    services.objects(Secret, &[("label", LABEL)], cancel).await
}

async fn remove_secrets(
    services: &Services,
    secrets: &[Object],
    cancel: &CancellationToken,
) -> Result<(), ServiceError> {
    for secret in secrets {
        services.remove_object(Secret, &secret.id, cancel).await?;
    }
    Ok(())
}

/// Removes the service, and returns whether it existed. A service of that name without the label stays.
async fn remove_service(
    services: &Services,
    cancel: &CancellationToken,
) -> Result<bool, ServiceError> {
    let all = services.list(cancel).await?;
    let own =
        all.iter().find(|one| one.spec.name == SERVICE_NAME && one.spec.labels.contains_key(LABEL));
    if let Some(service) = own {
        services.remove(&service.id, cancel).await?;
    }
    Ok(own.is_some())
}

#[cfg(test)]
mod tests {
    use skep_service::api::PublishMode;

    use super::*;

    #[test]
    fn without_a_routing_mesh_each_manager_publishes_the_port() {
        let deployment = Deployment { image: "skep:1".into(), args: Vec::new(), port: 9443 };
        for (has_mesh, mode, publish) in [
            (true, NewMode::Replicated, PublishMode::Ingress),
            (false, NewMode::Global, PublishMode::Host),
        ] {
            let service = build_service(deployment.clone(), "secret", has_mesh).unwrap();
            assert_eq!(service.mode, mode);
            let port = service.options.ports().next().unwrap();
            assert_eq!((port.published_port, port.target_port), (9443, CONTAINER_PORT));
            assert_eq!(port.publish_mode, publish);
            assert_eq!(format!("/run/secrets/{}", service.options.secrets[0].target), ACCESS_FILE);
        }
    }
}

//! The registry credentials of a stack with `registry-auth`.

use std::{collections::BTreeSet, path::PathBuf};

use secrecy::ExposeSecret as _;
use skep_access::ClusterError;
use skep_context::Context;
use skep_deploy::deployment::Deployment;
use skep_engine::registry_auth;
use skep_model::Reason;
use skep_service::{
    spec::image::registry,
    stack::{ANONYMOUS_AUTH, NO_REGISTRY},
};

use crate::user::UserEnvironment;

/// Marks the services, so that the plan has a step for them when the key is added. Credentials cannot be read back.
const LABEL: &str = "skep.registry-auth";

/// Adds the user's logins for the registries of a stack's images. Without a login, services keep the credentials that they
/// have, which may be a colleague's.
pub(super) async fn add_credentials(
    deployment: &mut Deployment,
    environment: UserEnvironment<'_>,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let variable = |name: &str| environment.variables.get(name).filter(|text| !text.is_empty());
    let directory = variable("DOCKER_CONFIG")
        .map(PathBuf::from)
        .or_else(|| Some(environment.home_directory?.join(".docker")));
    let inline = variable("DOCKER_AUTH_CONFIG").map(String::as_str);
    let built = BTreeSet::from_iter(deployment.workflow().builds.keys().cloned());
    let mut registries = BTreeSet::new();
    for service in &mut deployment.project.services {
        if built.contains(&service.name) || service.image.starts_with(NO_REGISTRY) {
            continue;
        }
        registries.insert(registry(&service.image).to_owned());
        // Any change would run a job again.
        if ["Replicated", "Global"].iter().any(|mode| service.spec["Mode"].get(mode).is_some()) {
            service.spec["Labels"][LABEL] = "true".into();
        }
    }
    for host in registries {
        let read = registry_auth::read_with(inline, directory.as_deref(), &host, context.cancel);
        let auth = read.await.map_err(|error| match context.cancel.is_cancelled() {
            true => ClusterError::Cancelled,
            false => ClusterError::Request {
                reason: Reason::new(
                    error.to_string(),
                    "renew the login with `docker login`".into(),
                ),
            },
        })?;
        if auth.expose_secret() != ANONYMOUS_AUTH {
            deployment.options.credentials.insert(host, auth);
        }
    }
    Ok(())
}

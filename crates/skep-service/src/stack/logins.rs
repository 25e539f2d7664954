//! Gives the swarm a registry's login only for the images that need it, because every node of a service can read it.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};

use secrecy::SecretString;
use serde_json::Value;
use tokio_util::sync::CancellationToken;

use super::Stacks;
use crate::{Services, make::registry_refusal, spec::image::registry};

/// A value of `X-Registry-Auth` without a login.
pub const ANONYMOUS_AUTH: &str = "e30=";

#[derive(Debug, Clone, Default)]
pub(super) struct Logins {
    /// Clients with credentials, by the registry's host.
    registries: BTreeMap<String, Services>,
    /// The chosen client of each image, without its digest.
    chosen: Arc<Mutex<BTreeMap<String, Services>>>,
}

impl Stacks {
    /// Adds credentials for one registry. The nodes get them for the images that the registry only has with a login.
    /// `auth` is a value of the API's `X-Registry-Auth`.
    #[must_use]
    pub fn with_registry_auth(mut self, registry: &str, auth: &SecretString) -> Self {
        let engine = self.services.engine().with_registry_auth(auth);
        self.logins.registries.insert(registry.to_owned(), Services::new(&engine));
        self.logins.chosen = Arc::default();
        self
    }

    /// Returns the client with the credentials that the image of a `ServiceSpec` needs.
    pub(super) async fn services_for(&self, spec: &Value, cancel: &CancellationToken) -> Services {
        let image = spec.pointer("/TaskTemplate/ContainerSpec/Image").and_then(Value::as_str);
        let login = image.and_then(|image| self.logins.registries.get(registry(image)));
        let Some((image, login)) = image.zip(login) else { return self.services.clone() };
        let name = image.split_once('@').map_or(image, |(name, _)| name);
        let lock = || self.logins.chosen.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = lock().get(name) {
            return known.clone();
        }
        let path = &format!("/distribution/{image}/json");
        let look_up =
            async |client: &Services| client.engine().get_json::<Value>(path, &[], cancel).await;
        let chosen = if look_up(&self.services).await.is_ok() {
            // The empty login replaces one that the service has.
            Services::new(&self.engine().with_registry_auth(&ANONYMOUS_AUTH.into()))
        } else if look_up(login).await.is_err_and(|error| registry_refusal(&error).is_some()) {
            // The image is only on the nodes, or the login has expired. The service keeps the login that it has.
            self.services.clone()
        } else {
            login.clone()
        };
        lock().insert(name.to_owned(), chosen.clone());
        chosen
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_engine::fake::FakeEngine;

    use super::*;

    #[tokio::test]
    async fn only_an_image_that_needs_the_login_gets_it() {
        let cancel = &CancellationToken::new();
        for (statuses, expected) in [
            (&[200][..], Some(ANONYMOUS_AUTH)),
            (&[401, 200], Some("login")),
            (&[500, 500], Some("login")),
            (&[401, 403], None),
        ] {
            let answers = statuses.iter().map(|status| (*status, json!({"message": "a"})));
            let fake = FakeEngine::start([
                ("GET /distribution/r.io/app:1/json", answers.collect()),
                ("GET /services", vec![(200, json!([]))]),
            ])
            .await;
            let stacks = Stacks::new(&fake.engine).with_registry_auth("r.io", &"login".into());
            for image in ["r.io/app:1", "r.io/app:1@sha256:2"] {
                let spec = json!({"TaskTemplate": {"ContainerSpec": {"Image": image}}});
                stacks.services_for(&spec, cancel).await.list(cancel).await.unwrap();
                let sent = fake.asked().pop().unwrap().registry_auth;
                assert_eq!(sent, expected.unwrap_or_default(), "{image} after {statuses:?}");
            }
        }
    }
}

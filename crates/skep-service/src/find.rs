//! Finds objects by ID, name, or ID prefix, in this order, as the engine does.

use std::time::Duration;

use skep_context::{Unmet, deadline_after, poll_for, scaled};
use tokio_util::sync::CancellationToken;

use crate::{
    Services,
    api::{Id, Node, PublishedPort, Service},
    error::ServiceError,
    kind::Kind,
};

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Timeout for the swarm to choose a service's ports.
const PORT_TIMEOUT: Duration = Duration::from_secs(10);

/// An object with an ID and a name.
pub trait Named {
    /// Its identifier.
    fn id(&self) -> &Id;
    /// Its name.
    fn name(&self) -> &str;
}

impl Named for Service {
    fn id(&self) -> &Id {
        &self.id
    }
    fn name(&self) -> &str {
        &self.spec.name
    }
}

/// A node's host name, or its ID if it is not in `nodes`.
pub(crate) fn hostname_of<'a>(nodes: &'a [Node], id: &'a Id) -> &'a str {
    let node = nodes.iter().find(|node| node.id == *id);
    node.map_or(id.as_str(), |node| node.hostname.as_str())
}

/// Finds an object in `all`.
///
/// # Errors
/// [`ServiceError::Unknown`], [`ServiceError::Ambiguous`].
pub fn find<'a, T: Named>(kind: Kind, all: &'a [T], text: &str) -> Result<&'a T, ServiceError> {
    let unknown = || ServiceError::Unknown { kind, name: text.into() };
    if text.is_empty() {
        return Err(unknown());
    }
    let exact = all.iter().find(|one| one.id().as_str() == text);
    if let Some(found) = exact.or_else(|| all.iter().find(|one| one.name() == text)) {
        return Ok(found);
    }
    let begin: Vec<_> = all.iter().filter(|one| one.id().as_str().starts_with(text)).collect();
    match begin.as_slice() {
        [] => Err(unknown()),
        [one] => Ok(one),
        several => Err(ServiceError::Ambiguous {
            kind,
            name: text.into(),
            matches: several.iter().map(|one| format!("{} ({})", one.name(), one.id())).collect(),
        }),
    }
}

impl Services {
    /// Finds a service.
    ///
    /// # Errors
    /// [`ServiceError::Unknown`], [`ServiceError::Ambiguous`], [`ServiceError::Engine`].
    pub async fn service(
        &self,
        text: &str,
        cancel: &CancellationToken,
    ) -> Result<Service, ServiceError> {
        Ok(find(Kind::Service, &self.list(cancel).await?, text)?.clone())
    }

    /// The service with an ID; `None` if it was removed.
    pub(crate) async fn existing(
        &self,
        id: &Id,
        cancel: &CancellationToken,
    ) -> Result<Option<Service>, ServiceError> {
        match self.engine.get_json(&format!("/services/{id}"), &[], cancel).await {
            Ok(service) => Ok(Some(service)),
            Err(error) if error.api().is_some_and(|(status, _)| status == 404) => Ok(None),
            Err(error) => Err(ServiceError::of("inspect the service")(error)),
        }
    }

    /// Finds a service, and waits until the swarm has chosen its remaining ports. Ports without a
    /// number after ten seconds are 0.
    ///
    /// # Errors
    /// As [`Services::service`].
    pub async fn service_with_ports(
        &self,
        text: &str,
        cancel: &CancellationToken,
    ) -> Result<Service, ServiceError> {
        let found = poll_for(
            "the ports that the swarm chooses",
            cancel,
            POLL_INTERVAL,
            deadline_after(scaled(PORT_TIMEOUT)),
            async || {
                let service = self.service(text, cancel).await?;
                let is_open = |port: &PublishedPort| port.published_port == 0 && port.is_mesh();
                let open = service.ports().into_iter().find(is_open);
                let reason = open.map(|port| format!("port {} has no number", port.target_port));
                Ok::<_, ServiceError>(Unmet::continue_if(reason, service))
            },
        );
        Ok(found.await?.met().unwrap_or_else(|late| late.seen))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use skep_engine::fake::FakeEngine;

    use super::*;

    struct Thing(Id, &'static str);

    impl Named for Thing {
        fn id(&self) -> &Id {
            &self.0
        }
        fn name(&self) -> &str {
            self.1
        }
    }

    fn found(text: &str) -> Result<&'static str, String> {
        let things = [("abc1", "web"), ("abe2", "abc1x"), ("xyz3", "abe2"), ("q4", "abc")];
        let things = things.map(|(id, name)| Thing(Id::new(id), name));
        find(Kind::Service, &things, text).map(|found| found.1).map_err(|error| error.to_string())
    }

    #[test]
    fn an_identifier_comes_before_a_name_and_a_name_before_a_beginning() {
        assert_eq!(found("abe2").unwrap(), "abc1x");
        assert_eq!(found("abc").unwrap(), "abc");
        assert_eq!(found("xy").unwrap(), "abe2");
    }

    #[test]
    fn what_is_not_one_thing_is_named() {
        assert_eq!(found("no").unwrap_err(), "no such service: no");
        assert_eq!(found("").unwrap_err(), "no such service: ");
        assert_eq!(
            found("ab").unwrap_err(),
            "service ab is ambiguous (2 matches found: web (abc1), abc1x (abe2)); give the whole ID"
        );
    }

    #[tokio::test]
    async fn a_port_that_the_swarm_chooses_is_waited_for() {
        let web = |chosen: Value| {
            let ports = json!([{"Protocol": "tcp", "TargetPort": 80, "PublishMode": "ingress"}]);
            let spec = json!({"Name": "web", "EndpointSpec": {"Ports": ports}});
            (200, json!([{"ID": "w", "Spec": spec, "Endpoint": {"Ports": chosen}}]))
        };
        let port = json!([{"Protocol": "tcp", "TargetPort": 80, "PublishedPort": 30000, "PublishMode": "ingress"}]);
        let script = [("GET /services", vec![web(json!(null)), web(json!(null)), web(port)])];
        let manager = FakeEngine::start(script).await;
        let services = Services::new(&manager.engine);
        let found = services.service_with_ports("web", &CancellationToken::new()).await.unwrap();
        assert_eq!(found.ports()[0].published_port, 30000);
    }
}

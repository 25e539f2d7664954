//! Stand-ins: temporary services that fill the volumes of a database before any client can reach it.
//!
//! A stand-in has the image, secrets, volumes and health check of its service, but neither its names nor its ports.

use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use crate::{
    ServiceError, Services,
    api::{Id, Service},
    job_labels::RUN_LABEL,
    stack::DUMP_LABEL,
};

/// A stand-in is called like this, followed by the ID of its service.
const PREFIX: &str = "skep-restore-";

/// Returns whether a service is the stand-in of another.
pub fn is_stand_in(service: &Service) -> bool {
    service.spec.name.starts_with(PREFIX) && service.spec.labels.contains_key(RUN_LABEL)
}

impl Services {
    /// Starts a stand-in for a service on a node, and does not wait for it.
    ///
    /// # Errors
    /// [`ServiceError::Engine`].
    #[doc(hidden)]
    pub async fn create_stand_in(
        &self,
        service: &Id,
        node: &Id,
        cancel: &CancellationToken,
    ) -> Result<Id, ServiceError> {
        let spec = derive_spec(&self.inspect(service, cancel).await?["Spec"], service, node);
        // The request is not canceled, so that the caller learns of the service.
        Ok(self.create_from(&spec, &CancellationToken::new()).await?.id)
    }

    /// Removes all stand-ins, including those that killed commands have left.
    ///
    /// # Errors
    /// [`ServiceError::Engine`].
    #[doc(hidden)]
    pub async fn remove_stand_ins(&self, cancel: &CancellationToken) -> Result<(), ServiceError> {
        for service in self.list(cancel).await?.iter().filter(|one| is_stand_in(one)) {
            self.remove(&service.id, cancel).await?;
        }
        Ok(())
    }
}

fn derive_spec(original: &Value, service: &Id, node: &Id) -> Value {
    let mut task = original["TaskTemplate"].clone();
    task["Placement"] = json!({"Constraints": [format!("node.id=={node}")]});
    let mut names = vec![original["Name"].clone()];
    for network in task.get_mut("Networks").and_then(Value::as_array_mut).into_iter().flatten() {
        names.extend(network["Aliases"].take().as_array().into_iter().flatten().cloned());
    }
    // The restore command may connect to the service by one of its names.
    let own = names.iter().filter_map(Value::as_str).map(|name| format!("127.0.0.1 {name}").into());
    let container = &mut task["ContainerSpec"];
    let others = container["Hosts"].as_array().into_iter().flatten().cloned();
    container["Hosts"] = own.chain(others).collect();
    if let Some(labels) = container["Labels"].as_object_mut() {
        // A backup must not take the dump of an empty database.
        labels.remove(DUMP_LABEL);
    }
    json!({
        "Name": format!("{PREFIX}{service}"),
        "Labels": {RUN_LABEL: original["Name"]},
        "TaskTemplate": task,
        "EndpointSpec": {"Mode": "dnsrr"},
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_stand_in_itself_reaches_it_by_the_names_of_its_service() {
        let original = json!({
            "Name": "shop_db",
            "TaskTemplate": {
                "ContainerSpec": {"Hosts": ["10.0.0.1 mail"], "Labels": {DUMP_LABEL: "dump", "a": "b"}},
                "Networks": [{"Target": "net", "Aliases": ["db"]}],
                "Placement": {"Constraints": ["node.labels.skep.volume.shop_data==here"]},
            },
            "EndpointSpec": {"Ports": [{"PublishedPort": 5432}]},
        });
        let expected = json!({
            "Name": "skep-restore-s1",
            "Labels": {RUN_LABEL: "shop_db"},
            "TaskTemplate": {
                "ContainerSpec": {
                    "Hosts": ["127.0.0.1 shop_db", "127.0.0.1 db", "10.0.0.1 mail"],
                    "Labels": {"a": "b"},
                },
                "Networks": [{"Target": "net", "Aliases": null}],
                "Placement": {"Constraints": ["node.id==n1"]},
            },
            "EndpointSpec": {"Mode": "dnsrr"},
        });
        assert_eq!(derive_spec(&original, &Id::new("s1"), &Id::new("n1")), expected);
    }
}

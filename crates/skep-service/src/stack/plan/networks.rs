//! Plans networks. Existing ones must match the files, because networks cannot be changed.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use skep_model::Advice;
use tokio_util::sync::CancellationToken;

use super::{Action, Desired, ExistingObjects, Step, is_of, new_obstacle, new_step, text_at};
use crate::{
    Kind, ServiceError,
    stack::{Stacks, fault::Obstacle, fault::StackError, objects::Network, project::Project},
};

/// Predefined networks of every node. Services can be attached to them through swarm networks whose
/// IDs are in no list.
pub(super) const PREDEFINED: [&str; 2] = ["bridge", "host"];

impl Stacks {
    /// The names of all networks for services, by ID, as the files give them: an external network
    /// may have its ID there.
    pub(super) async fn network_names(
        &self,
        project: &Project,
        networks: &[Value],
        cancel: &CancellationToken,
    ) -> Result<BTreeMap<String, String>, StackError> {
        let pair = |one: &Value| {
            let id = text_at(one, "/Id");
            let has_id = project.networks.iter().any(|network| is_external_id(network, id));
            let name = if has_id { id } else { text_at(one, "/Name") };
            (id.to_owned(), name.to_owned())
        };
        let mut names: BTreeMap<_, _> = networks.iter().map(pair).collect();
        let is_used = |name: &&str| project.networks.iter().any(|network| network.name == **name);
        for name in PREDEFINED.into_iter().filter(is_used) {
            let path = format!("/networks/{name}");
            let query = [("scope", "swarm")];
            let found: Result<Value, _> = self.engine().get_json(&path, &query, cancel).await;
            match found {
                Ok(network) => names.extend([pair(&network)]),
                Err(error) if error.api().is_some_and(|(status, _)| status == 404) => {}
                Err(error) => return Err(ServiceError::of("find the network")(error).into()),
            }
        }
        Ok(names)
    }
}

fn is_external_id(network: &Network, id: &str) -> bool {
    network.create.is_none() && network.name == id
}

pub(super) fn step_of(
    stack: &str,
    network: &Network,
    found: &ExistingObjects,
    obstacles: &mut Vec<Obstacle>,
    notes: &mut Vec<String>,
) -> Option<Step> {
    let name = &network.name;
    let is_named = |one: &&Value| {
        text_at(one, "/Name") == name || is_external_id(network, text_at(one, "/Id"))
    };
    let named = || found.networks.iter().filter(is_named);
    let swarm = named().find(|one| text_at(one, "/Scope") == "swarm");
    let Some(create) = &network.create else {
        // Skip predefined networks, which exist on every node but are not in the swarm's list.
        if PREDEFINED.contains(&name.as_str()) {
            return None;
        }
        if let Some(network) = swarm {
            if network["Ingress"] == true {
                let problem =
                    format!("services cannot be attached to the routing mesh network {name}");
                let fix = "remove it from `networks`, and publish ports with `ports`";
                obstacles.push(new_obstacle(problem, fix));
            }
            return None;
        }
        let fix = format!("create it with `docker network create --driver overlay {name}`");
        obstacles.push(match named().next() {
            Some(local) => new_obstacle(
                format!(
                    "external network {name} is not a swarm network: its scope is {}",
                    text_at(local, "/Scope")
                ),
                fix,
            ),
            None => new_obstacle(format!("external network {name} not found"), fix),
        });
        return None;
    };
    let desired = Desired::Network(network.clone());
    let Some(known) = swarm else {
        if named().next().is_some() {
            let problem = format!("the manager has a local network {name}");
            obstacles.push(new_obstacle(problem, "remove it, or use another `name`"));
            return None;
        }
        return Some(new_step(Kind::Network, name, Action::Create, None, desired));
    };
    if !is_of(stack, &known["Labels"]) {
        let problem = format!("network {name} already exists and does not belong to this stack");
        obstacles.push(new_obstacle(problem, "declare it `external: true`, or use another `name`"));
        return None;
    }
    let different = differing_settings(known, create);
    if !different.is_empty() {
        obstacles.push(new_obstacle(
            format!(
                "network {name} differs in {}, and networks cannot be changed",
                different.join(", ")
            ),
            Advice::RemoveStack(stack.to_owned()),
        ));
        return None;
    }
    if known["Labels"] != create["Labels"] {
        notes.push(format!(
            "network {name} keeps its old labels, because networks cannot be changed"
        ));
    }
    Some(new_step(Kind::Network, name, Action::Keep, Some(known), desired))
}

/// The requested settings that differ from the existing network. An engine adds options and a
/// subnet.
fn differing_settings(known: &Value, create: &Value) -> Vec<&'static str> {
    let flag = |value: &Value, key: &str| value[key].as_bool().unwrap_or_default();
    let mut different = Vec::new();
    if text_at(known, "/Driver") != text_at(create, "/Driver") {
        different.push("its driver");
    }
    for (key, what) in [("Internal", "`internal`"), ("Attachable", "`attachable`")] {
        if flag(known, key) != flag(create, key) {
            different.push(what);
        }
    }
    let options = create["Options"].as_object().into_iter().flatten();
    // Of the options that were removed, only this one is certain not to be a default of the engine.
    let is_encrypted = |network: &Value| !network["Options"]["encrypted"].is_null();
    if options.into_iter().any(|(key, value)| known["Options"][key] != *value)
        || is_encrypted(known) != is_encrypted(create)
    {
        different.push("`driver_opts`");
    }
    if flag(create, "EnableIPv6") && !flag(known, "EnableIPv6") {
        different.push("`enable_ipv6`");
    }
    let subnets = |value: &Value| -> BTreeSet<String> {
        let pools = value["IPAM"]["Config"].as_array().map(Vec::as_slice).unwrap_or_default();
        pools.iter().map(|pool| text_at(pool, "/Subnet").to_owned()).collect()
    };
    if !subnets(create).is_subset(&subnets(known)) {
        different.push("its subnet");
    }
    different
}

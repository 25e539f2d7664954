//! The responses of the two engines. The socket of each is its node's name.

use std::{io, path::Path};

use serde_json::{Value, json};
use skep_engine::memory::{Answering, Asked, Engines};
use skep_node::backup::{
    DUMP_LABEL, REPLACES_LABEL, RESTORE_LABEL,
    node::{format_answer, save_node},
};
use tokio::time::Instant;

use crate::world::{Actor, CONTAINERS, Fault, MAX_PAUSE, World};

const NOT_FOUND: (u16, Value) = (404, Value::Null);

impl Engines for World {
    fn answer(&self, socket: &Path, asked: Asked) -> Answering {
        let world = self.clone();
        let node = socket.display().to_string();
        Box::pin(async move {
            if asked.request.ends_with("/_ping") {
                return Ok((200, Value::Null));
            }
            let fault = world.take_step().await;
            if fault == Some(Fault::Refusal) {
                return Ok((500, json!({"message": "refused"})));
            }
            let response = world.respond(&node, &asked);
            match fault {
                Some(Fault::LostResponse) => Err(io::ErrorKind::ConnectionReset.into()),
                _ => Ok(response),
            }
        })
    }
}

impl World {
    fn respond(&self, node: &str, asked: &Asked) -> (u16, Value) {
        let (request, query) = asked.request.split_once('?').unwrap_or((&asked.request, ""));
        let filters = form_urlencoded::parse(query.as_bytes()).find(|(key, _)| key == "filters");
        let filters: Value =
            filters.map_or(Value::Null, |(_, text)| serde_json::from_str(&text).unwrap());
        let label = filters["label"][0].as_str();
        let own = CONTAINERS.iter().filter(|(place, ..)| *place == node);
        let words = Vec::from_iter(request.split([' ', '/']).filter(|word| !word.is_empty()));
        if words == ["POST", "services", "create"] {
            return self.start_node_task(&asked.body);
        }
        let mut state = self.lock();
        let is_config =
            |config: &Value, name: &str| config["ID"] == name || config["Spec"]["Name"] == name;
        let body = match words[..] {
            ["GET", "info"] => json!({"Name": node, "Swarm": {"NodeID": node, "Cluster": {"ID": "swarm"}}}),
            ["GET", "nodes"] => Value::from_iter(["manager", "worker"].map(|name| {
                let spec = json!({"Role": name, "Availability": "active"});
                json!({"ID": name, "Spec": spec, "Description": {"Hostname": name}, "Status": {"State": "ready"}})
            })),
            ["GET", "services"] => Value::from_iter(CONTAINERS.map(|(_, name, volumes)| {
                let mounts = Vec::from_iter(volumes.iter().map(|name| json!({"Type": "volume", "Source": name})));
                let command = if name == "db" { "cat" } else { "" };
                let container = json!({"Image": "app", "Mounts": mounts, "Labels": {DUMP_LABEL: command, RESTORE_LABEL: command}});
                let labels = Value::from_iter(state.replaces.map(|paths| (REPLACES_LABEL, paths)));
                json!({"Spec": {"Name": name, "Labels": labels, "TaskTemplate": {"ContainerSpec": container}}})
            })),
            ["GET", "services", _] => json!({"Spec": {"TaskTemplate": {"ContainerSpec": {"Image": "restic"}}}}),
            ["DELETE", "services", _] => match state.node_task.take() {
                Some((task, _)) => { task.abort(); Value::Null }
                None => return NOT_FOUND,
            },
            ["GET", "tasks"] => Value::from_iter(state.node_task.iter().map(|(task, output)| {
                let (status, desired) = match (task.is_finished(), output.is_empty()) {
                    (false, _) => ("running", "running"),
                    (true, false) => ("complete", "shutdown"),
                    (true, true) => ("failed", "shutdown"),
                };
                json!({"Status": {"State": status}, "DesiredState": desired})
            })),
            ["GET", "swarm", "unlockkey"] => json!({"UnlockKey": ""}),
            ["GET", "secrets"] => json!([]),
            ["GET", "configs"] => {
                let has_label = |one: &&Value| label.is_none_or(|label| one["Spec"]["Labels"][label].is_string());
                state.configs.iter().filter(has_label).cloned().collect()
            }
            ["POST", "configs", "create"] => {
                let id = state.create_id();
                state.configs.push(json!({"ID": id.to_string(), "Version": {"Index": id}, "Spec": asked.body}));
                Value::Null
            }
            [method, "configs", name] => match state.configs.iter().position(|one| is_config(one, name)) {
                Some(place) if method == "DELETE" => state.configs.remove(place),
                Some(place) => state.configs[place].clone(),
                None => return NOT_FOUND,
            },
            ["GET", "volumes"] => {
                let names = own.flat_map(|(.., volumes)| *volumes);
                json!({"Volumes": Vec::from_iter(names.map(|name| json!({"Name": name, "Driver": "local"})))})
            }
            ["GET", "images", _, "json"] if state.lacks_image => return NOT_FOUND,
            ["GET", "images", _, "json"] => json!({"Id": "sha256:1", "Architecture": "amd64"}),
            ["GET", "containers", "json"] => own.filter(|_| label.is_none()).map(describe_container).collect(),
            ["GET", "containers", id, "json"] => {
                let is_paused = state.paused.contains_key(id);
                json!({"State": {"Status": if is_paused { "paused" } else { "running" }, "Paused": is_paused}})
            }
            ["POST", "containers", id, "pause"] => { state.paused.insert(id.into(), Instant::now()); Value::Null }
            ["POST", "containers", id, "unpause"] => {
                let Some(since) = state.paused.remove(id) else { return (500, json!({"message": "not paused"})) };
                // A stalled request to the engine can delay the end.
                assert!(since.elapsed() < 3 * MAX_PAUSE, "{id} has paused too long after {:?}", state.fault);
                state.resumed.push((self.now(), id.into())); Value::Null
            }
            _ => panic!("unknown request {request}"),
        };
        (200, body)
    }

    fn start_node_task(&self, service: &Value) -> (u16, Value) {
        let variable = service["TaskTemplate"]["ContainerSpec"]["Env"][0].as_str().unwrap();
        let order = serde_json::from_str(variable.split_once('=').unwrap().1).unwrap();
        let world = self.clone();
        let task = self.spawn(Actor::NodeTask, async move {
            let records = save_node(&world.describe_host("worker").await.ok()?, &order).await;
            world.lock().node_task.as_mut()?.1 = format_answer(&records);
            Some(())
        });
        self.lock().node_task = Some((task.abort_handle(), String::new()));
        (201, Value::Null)
    }
}

fn describe_container((_, name, volumes): &(&str, &str, &[&str])) -> Value {
    json!({
        "Id": name,
        "State": "running",
        "Labels": {"com.docker.swarm.service.name": name},
        "Mounts": Vec::from_iter(volumes.iter().map(|name| json!({"Name": name, "Destination": format!("/{name}"), "RW": true}))),
    })
}

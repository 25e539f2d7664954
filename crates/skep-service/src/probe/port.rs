//! Selects the port and nodes to probe, and explains why nodes do not respond.

use std::collections::BTreeMap;

use skep_model::{Advice, Reason};

use crate::api::{Node, NodeState, PortProtocol, PublishedPort, Service, Task, TaskState};

use super::{Loss, Phase, Tally};

/// Why a service cannot be probed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PortError {
    /// It publishes no TCP port.
    #[error("service {service} does not publish a TCP port")]
    None { service: String },
    #[error("service {service} publishes several ports: {}", format_ports(.ports))]
    Several { service: String, ports: Vec<PublishedPort> },
    /// It does not publish the requested port.
    #[error("service {service} does not publish port {port}: it publishes {}", format_ports(.ports))]
    Unknown { service: String, port: u16, ports: Vec<PublishedPort> },
    /// The swarm has not chosen the port yet.
    #[error("the swarm has not assigned port {port} of service {service} yet")]
    NotChosen { service: String, port: u16 },
}

fn format_ports(ports: &[PublishedPort]) -> String {
    let text = |port: &PublishedPort| match port.published_port {
        0 => format!("{} (different on each node)", port.target_port),
        published if published == port.target_port => published.to_string(),
        published => format!("{published} (for {})", port.target_port),
    };
    ports.iter().map(text).collect::<Vec<_>>().join(", ")
}

/// The TCP port to probe: the only one, or the one with the published port `wanted`, or else with
/// this target port.
pub(super) fn select_port(
    service: &Service,
    wanted: Option<u16>,
) -> Result<PublishedPort, PortError> {
    let mut ports = service.ports();
    ports.retain(|port| port.protocol == PortProtocol::Tcp);
    let name = || service.spec.name.clone();
    let port = match (wanted, ports.as_slice()) {
        (_, []) => return Err(PortError::None { service: name() }),
        (None, [only]) => only,
        (None, _) => return Err(PortError::Several { service: name(), ports }),
        (Some(wanted), _) => {
            let published = ports.iter().find(|port| port.published_port == wanted);
            match published.or_else(|| ports.iter().find(|port| port.target_port == wanted)) {
                Some(port) => port,
                None => return Err(PortError::Unknown { service: name(), port: wanted, ports }),
            }
        }
    };
    match port.published_port {
        0 if port.is_mesh() => {
            Err(PortError::NotChosen { service: name(), port: port.target_port })
        }
        _ => Ok(port.clone()),
    }
}

/// A node and its published port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodePort {
    pub node: String,
    /// The node's address in the swarm.
    pub address: String,
    /// The port; `None` if the node does not publish it, because the service publishes in host mode
    /// and has no task here.
    pub port: Option<u16>,
}

/// The nodes that publish a service, in their order: all nodes with the routing mesh, else nodes
/// with one of its tasks.
pub(super) fn publishing_nodes(
    port: &PublishedPort,
    nodes: &[Node],
    tasks: &[Task],
) -> Vec<NodePort> {
    let of_tasks = |node: &Node| {
        let here = tasks.iter().filter(|task| task.node_id == node.id && is_running(task));
        let ports = here.flat_map(|task| &task.status.port_status.ports);
        let mut same = ports
            .filter(|one| one.target_port == port.target_port && one.protocol == port.protocol);
        same.next().map(|port| port.published_port)
    };
    let place = |node: &Node| NodePort {
        node: node.hostname.clone(),
        address: node.address.clone(),
        port: if port.is_mesh() { Some(port.published_port) } else { of_tasks(node) },
    };
    nodes.iter().map(place).collect()
}

fn is_running(task: &Task) -> bool {
    task.status.state == TaskState::Running && task.desired_state == TaskState::Running
}

/// Why no node can respond: no task is running; `None` if one is.
pub(super) fn no_task(service: &Service, tasks: &[Task]) -> Option<String> {
    if tasks.iter().any(|task| task.status.state == TaskState::Running) {
        return None;
    }
    let mut states: BTreeMap<(&TaskState, &str), usize> = BTreeMap::new();
    for task in tasks.iter().filter(|task| !task.desired_state.is_over()) {
        *states.entry((&task.status.state, task.status.err.as_str())).or_default() += 1;
    }
    let text = |((state, error), count): (&(&TaskState, &str), &usize)| match *error {
        "" => format!("{count} {}", state.as_str()),
        error => format!("{count} {}: {error}", state.as_str()),
    };
    let name = &service.spec.name;
    if states.is_empty() {
        return Some(format!("{name} has no running task: its replicas are 0"));
    }
    let states = states.iter().map(text).collect::<Vec<_>>().join("; ");
    Some(format!("{name} has no running task: {states}"))
}

/// Facts about a node that does not respond.
#[derive(Debug, Clone, Default)]
pub(super) struct SilentNode {
    pub node: String,
    /// The node's state, if known.
    pub state: Option<NodeState>,
    /// Whether its kernel has IPVS, if known.
    pub ipvs: Option<bool>,
}

/// Why a node does not respond, as far as visible from outside, and the fix.
pub(super) fn explain_silence(
    silent: &SilentNode,
    port: &PublishedPort,
    at: u16,
    tally: &Tally,
) -> Reason {
    let SilentNode { node, state, ipvs } = silent;
    if let Some(state) = state.as_ref().filter(|state| **state != NodeState::Ready) {
        return format!("{node} is {state}").into();
    }
    if port.is_mesh() && *ipvs == Some(false) {
        return Reason::new(
            format!("{node}: the kernel has no IPVS, which the routing mesh needs"),
            Advice::UseVirtualMachines,
        );
    }
    let most = tally.losses.iter().max_by_key(|(_, count)| **count).map(|(loss, _)| *loss);
    let text = match most {
        Some(Loss::Refused) if port.is_mesh() => {
            format!("{node}: nothing listens on port {at}; the node may not know the service yet")
        }
        Some(Loss::Refused) => format!("{node}: nothing listens on port {at}"),
        Some(Loss::Unreachable) => format!("{node}: unreachable from this host"),
        Some(Loss::TimedOut(Phase::Connect)) => {
            format!("{node}: port {at} does not respond; is there a firewall?")
        }
        Some(Loss::TimedOut(_)) => {
            format!("{node}: accepts the connection but does not respond in time")
        }
        Some(Loss::Reset) => format!("{node}: closes the connection"),
        Some(Loss::NotHttp) => format!("{node}: the server on port {at} does not speak HTTP"),
        Some(Loss::Status(status)) => format!("{node}: responds with status {status}"),
        Some(Loss::Content) => format!("{node}: unexpected responses"),
        Some(Loss::NotSent) => "this host has no free port or file descriptor".into(),
        None => format!("{node}: nothing was sent"),
    };
    text.into()
}

/// Earlier name of [`NodePort`].
#[doc(hidden)]
#[deprecated(note = "use `NodePort`")]
pub type Place = NodePort;

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn service(ports: serde_json::Value) -> Service {
        let spec = json!({"Name": "web", "EndpointSpec": {"Ports": ports}});
        serde_json::from_value(json!({ "Spec": spec })).unwrap()
    }

    fn port(protocol: &str, target: u16, published: u16, mode: &str) -> serde_json::Value {
        json!({"Protocol": protocol, "TargetPort": target, "PublishedPort": published, "PublishMode": mode})
    }

    #[test]
    fn the_port_is_the_only_one_or_the_one_that_was_named() {
        let one =
            service(json!([port("udp", 53, 53, "ingress"), port("tcp", 80, 8080, "ingress")]));
        assert_eq!(select_port(&one, None).unwrap().published_port, 8080);
        assert_eq!(select_port(&one, Some(80)).unwrap().published_port, 8080);
        let error = select_port(&one, Some(81)).unwrap_err();
        assert_eq!(
            error.to_string(),
            "service web does not publish port 81: it publishes 8080 (for 80)"
        );
        let two = service(json!([port("tcp", 443, 443, "ingress"), port("tcp", 80, 443, "host")]));
        let error = select_port(&two, None).unwrap_err();
        assert_eq!(error.to_string(), "service web publishes several ports: 443, 443 (for 80)");
        let none = select_port(&service(json!([])), None).unwrap_err();
        assert!(none.to_string().contains("does not publish a TCP port"), "{none}");
        let open = select_port(&service(json!([port("tcp", 80, 0, "ingress")])), None).unwrap_err();
        assert_eq!(open, PortError::NotChosen { service: "web".into(), port: 80 });
    }

    #[test]
    fn what_is_published_on_the_tasks_nodes_is_looked_for_there() {
        let port = select_port(&service(json!([port("tcp", 80, 0, "host")])), None).unwrap();
        let node = |id: &str| json!({"ID": id, "Description": {"Hostname": id}, "Status": {"Addr": "192.0.2.1"}});
        let nodes: Vec<Node> = serde_json::from_value(json!([node("a"), node("b")])).unwrap();
        let task = |node: &str, state: &str| {
            json!({"NodeID": node, "DesiredState": "running", "Status": {"State": state, "PortStatus":
                {"Ports": [{"Protocol": "tcp", "TargetPort": 80, "PublishedPort": 32768, "PublishMode": "host"}]}}})
        };
        let tasks: Vec<Task> =
            serde_json::from_value(json!([task("a", "failed"), task("b", "running")])).unwrap();
        let ports: Vec<_> =
            publishing_nodes(&port, &nodes, &tasks).into_iter().map(|place| place.port).collect();
        assert_eq!(ports, [None, Some(32768)]);
    }

    #[test]
    fn without_a_running_task_its_states_are_told() {
        let task = |state: &str, error: &str, desired: &str| json!({"DesiredState": desired, "Status": {"State": state, "Err": error}});
        let tasks = |list: serde_json::Value| serde_json::from_value::<Vec<Task>>(list).unwrap();
        let web = service(json!([]));
        let pending = "no suitable node (1 node not available for new tasks)";
        let waiting = tasks(json!([
            task("pending", pending, "running"),
            task("preparing", "", "running"),
            task("pending", pending, "running"),
            task("failed", "task: non-zero exit (1)", "shutdown"),
        ]));
        assert_eq!(
            no_task(&web, &waiting).unwrap(),
            format!("web has no running task: 2 pending: {pending}; 1 preparing")
        );
        assert!(no_task(&web, &tasks(json!([]))).unwrap().contains("its replicas are 0"));
        assert_eq!(no_task(&web, &tasks(json!([task("running", "", "running")]))), None);
    }

    #[test]
    fn each_cause_has_its_words() {
        let mesh: PublishedPort = serde_json::from_value(port("tcp", 80, 80, "ingress")).unwrap();
        let mut tally = Tally::default();
        tally.losses.insert(Loss::Refused, 5);
        let mut silent =
            SilentNode { node: "w1".into(), state: Some(NodeState::Ready), ipvs: Some(true) };
        assert!(
            explain_silence(&silent, &mesh, 80, &tally).text.contains("nothing listens on port 80")
        );
        silent.ipvs = Some(false);
        let no_ipvs = explain_silence(&silent, &mesh, 80, &tally);
        assert!(no_ipvs.text.contains("no IPVS"));
        assert_eq!(no_ipvs.advice(), Some(Advice::UseVirtualMachines));
        silent.state = Some(NodeState::Down);
        assert_eq!(explain_silence(&silent, &mesh, 80, &tally), "w1 is down".into());
    }
}

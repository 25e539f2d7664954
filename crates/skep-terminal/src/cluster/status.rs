//! The status of a cluster's machines and their nodes.

use std::collections::BTreeMap;

use skep_cluster::state::status::{MachineStatus, Status};
use skep_model::{MachineName, Reading, ReadingKind, Role};
use skep_swarm::{Availability, LocalNodeState, LocalState};

use crate::{
    DescribeError,
    screens::change_words::{MAX_WIDTH, wrap_line},
    table::Table,
};

/// The nodes in the state `error`, with the states that their engines report.
pub type FailedNodes = BTreeMap<MachineName, LocalState>;

/// A table with one line per machine.
pub fn render_table(status: &Status) -> String {
    let mut table = Table::new(["MACHINE", "ROLE", "STATE", "ADDRESS", "ENGINE", "NODE"]);
    for machine in &status.machines {
        let node = machine.node.as_ref();
        table.row([
            machine.name.to_string(),
            node.map(current_role)
                .or(machine.role)
                .map(|role| role.to_string())
                .unwrap_or_default(),
            machine.state.to_string(),
            machine.address.map(|address| address.to_string()).unwrap_or_default(),
            machine.engine.as_ref().map_or_else(|_| String::new(), String::clone),
            node.map_or_else(|| describe_membership(status, machine).to_owned(), describe_node),
        ]);
    }
    table.to_string()
}

/// A table with one line per reading.
pub fn render_readings(readings: &[Reading]) -> String {
    render_rows(readings)
}

/// As [`render_readings`], for a person: problems come first, and the checks that have found nothing share one line.
#[doc(hidden)]
pub fn render_brief_readings(readings: &[Reading]) -> String {
    let (empty, mut others): (Vec<_>, Vec<_>) =
        readings.iter().partition(|one| !one.is_problem && one.text == "none");
    others.sort_by_key(|one| describe_result(one) == "ok");
    let names = Vec::from_iter(empty.iter().map(|one| one.kind.as_str())).join(", ");
    let folded =
        wrap_line(&format!("None: {names}"), MAX_WIDTH).into_iter().filter(|_| !empty.is_empty());
    render_rows(others) + &String::from_iter(folded.map(|line| line + "\n"))
}

fn render_rows<'a>(readings: impl IntoIterator<Item = &'a Reading>) -> String {
    let mut table = Table::new(["CHECK", "MACHINE", "RESULT", "FOUND"]);
    for one in readings {
        table.row(
            [one.kind.as_str(), &one.machine, describe_result(one), &one.text].map(String::from),
        );
    }
    table.to_string()
}

fn describe_result(reading: &Reading) -> &'static str {
    match reading {
        Reading { is_problem: true, .. } => "problem",
        // Such a reading only exists if something has changed.
        Reading { kind, .. } if kind.is_cause() => "warning",
        Reading { kind: ReadingKind::Backup | ReadingKind::OffSiteBackup, value: None, .. } => {
            "note"
        }
        _ => "ok",
    }
}

/// Shown as the node state of a machine that the swarm does not list.
fn describe_membership(status: &Status, machine: &MachineStatus) -> &'static str {
    match machine.membership {
        _ if machine.other_swarm.is_some() => "Other swarm",
        Some(LocalNodeState::Locked) => "Locked",
        Some(LocalNodeState::Pending) => "Pending",
        Some(LocalNodeState::Error) => "Error",
        Some(LocalNodeState::Active) if status.swarm.is_ok() => "Unlisted",
        Some(LocalNodeState::Active) => "Unknown",
        Some(LocalNodeState::Inactive) | None => "",
    }
}

/// A node's state, and its availability unless it is active: `Ready, Drain`.
fn describe_node(node: &skep_swarm::NodeRow) -> String {
    match &node.availability {
        Availability::Active => node.state.capitalized(),
        other => format!("{}, {}", node.state.capitalized(), other.capitalized()),
    }
}

/// A node's current role, which may differ from the machine's original one.
fn current_role(node: &skep_swarm::NodeRow) -> Role {
    if node.manager.is_some() { Role::Manager } else { Role::Worker }
}

/// A JSON object for each machine.
pub fn to_json(
    status: &Status,
    failed: &FailedNodes,
    describe_error: DescribeError,
) -> Vec<serde_json::Value> {
    let machine = |machine: &MachineStatus| {
        let node = machine.node.as_ref();
        serde_json::json!({
            "name": machine.name,
            "role": machine.role,
            "state": machine.state,
            "address": machine.address,
            "cluster_address": machine.cluster_address,
            "engine": machine.engine.as_ref().ok(),
            "membership": machine.membership.map(|state| state.to_string()),
            "other_swarm": machine.other_swarm,
            "problem": machine.engine.as_ref().err().map(|error| describe_error(error))
                .or_else(|| failed.get(&machine.name).map(LocalState::problem)),
            "ailments": machine.ailments.iter().map(ToString::to_string).collect::<Vec<_>>(),
            "node": node.map(|node| serde_json::json!({
                "id": node.id,
                "role": current_role(node),
                "state": node.state,
                "availability": node.availability,
            })),
        })
    };
    status.machines.iter().map(machine).collect()
}

#[cfg(test)]
mod tests {
    use skep_model::{MachineState, ReadingKind as Kind};
    use skep_swarm::{ManagerRank, NodeId, NodeRow, NodeState, TlsStatus};

    use super::*;

    fn machine(name: &str, state: MachineState, node: Option<NodeRow>) -> MachineStatus {
        MachineStatus {
            name: name.parse().unwrap(),
            role: Some(Role::Worker),
            state,
            address: Some([192, 168, 99, 100].into()),
            cluster_address: None,
            engine: Ok("26.1.5".into()),
            membership: None,
            other_swarm: None,
            node,
            ailments: Vec::new(),
        }
    }

    #[test]
    fn a_person_sees_problems_first_and_no_empty_rows() {
        let reading = |kind, machine, text: &str, is_problem| {
            Reading::new(kind, machine, None, text.into(), is_problem)
        };
        let readings = [
            reading(Kind::Host, "web2", "IP forwarding is off", false),
            reading(Kind::Clock, "web1", "+0 s", false),
            reading(Kind::PausedUpdates, "", "none", false),
            reading(Kind::Backup, "", "none", true),
            reading(Kind::StrayData, "", "none", false),
        ];
        assert_eq!(render_readings(&readings).lines().count(), 6);
        assert_eq!(
            render_brief_readings(&readings),
            "CHECK     MACHINE   RESULT    FOUND\n\
             host      web2      warning   IP forwarding is off\n\
             backup              problem   none\n\
             clock     web1      ok        +0 s\n\
             None: paused-updates, stray-data\n"
        );
    }

    #[test]
    fn a_node_is_shown_as_docker_shows_it() {
        let node = NodeRow {
            id: NodeId::new("m".repeat(25)),
            is_self: true,
            hostname: "manager1".into(),
            state: NodeState::Ready,
            availability: Availability::Drain,
            manager: Some(ManagerRank::Leader),
            engine_version: "26.1.5".into(),
            tls: TlsStatus::Unknown,
        };
        let down = NodeRow { state: NodeState::Down, manager: None, ..node.clone() };
        let machines = vec![
            machine("manager1", MachineState::Running, Some(node)),
            machine("worker1", MachineState::Stopped, Some(down)),
        ];
        let status = Status { machines, strays: Vec::new(), swarm: Ok(()) };
        assert_eq!(
            render_table(&status),
            "MACHINE    ROLE      STATE     ADDRESS          ENGINE    NODE\n\
             manager1   manager   Running   192.168.99.100   26.1.5    Ready, Drain\n\
             worker1    worker    Stopped   192.168.99.100   26.1.5    Down, Drain\n"
        );
    }
}

//! `skep status`

use std::collections::BTreeMap;

use futures_util::future::join_all;
use skep_cluster::{
    Cluster, ClusterError,
    certificates::trust::behind,
    connect::engines::swarm_part,
    execute::Doubt,
    recovery::unfinished::{Removal, removal},
    state::{
        problems::Ailment,
        status::{MachineStatus, Status, status as look},
    },
};
use skep_model::{MachineName, MachineState, Reason, Role};
use skep_service::Services;
use skep_swarm::{Availability, LocalNodeState, LocalState};

use super::{live, print, print_json, print_lines, service::watch::warn_of_unhealthy};
use crate::{
    args::view::{self, StatusFormat},
    cluster_name::name_option,
    context::Context,
    failure::{
        Exit, Failure, line_of, of_cause, one_line, way_out_of, way_out_of_broken_managers,
        without_managers,
    },
    table::Table,
};

/// The nodes in the state `error`, with the states that their engines report.
type FailedNodes = BTreeMap<MachineName, LocalState>;

pub(super) async fn status(context: &Context, args: view::Status) -> Result<(), Failure> {
    if args.watch {
        return super::ui::ui(context).await;
    }
    if let StatusFormat::Svg | StatusFormat::Openmetrics = args.format {
        return live::print_picture(context, args.format).await;
    }
    let cluster = context.cluster()?;
    let status = look(&cluster, &context.cancel).await?;
    let failed = find_failed_nodes(context, &cluster, &status).await;
    match args.format {
        _ if args.quiet => print_lines(status.machines.iter().map(|machine| &machine.name))?,
        StatusFormat::Json => print_json("machines", json(&status, &failed))?,
        _ => print(&table(&status))?,
    }
    if status.swarm.is_ok() && !status.are_alone() && !args.quiet {
        // The machines are already printed, so an unresponsive manager is not an error.
        if let Ok((engine, _)) = cluster.manager(&context.cancel).await {
            let _ = warn_of_unhealthy(context, &Services::new(&engine)).await;
        }
    }
    let behind = behind(cluster.home(), cluster.record());
    if status.is_as_desired() && behind.is_empty() {
        return Ok(());
    }
    let are_own = match &status.swarm {
        Err(ClusterError::NoSwarm { doubt: Doubt::ManagersAway(nodes), .. }) => {
            know_own_managers(context, &cluster, nodes).await
        }
        _ => true,
    };
    let mut failure = not_as_desired(&cluster, &status, &failed, are_own);
    if let Some(fix) = way_out_of_lost_quorum(context, &cluster, &status).await {
        failure = failure.with_fix(fix);
    }
    failure.causes.extend(behind.iter().map(|one| format!("{}: {one}", one.machine).into()));
    Err(failure)
}

fn table(status: &Status) -> String {
    let mut table = Table::new(["MACHINE", "ROLE", "STATE", "ADDRESS", "ENGINE", "NODE"]);
    for machine in &status.machines {
        let node = machine.node.as_ref();
        table.row([
            machine.name.to_string(),
            node.map(role_now).or(machine.role).map(|role| role.to_string()).unwrap_or_default(),
            machine.state.to_string(),
            machine.address.map(|address| address.to_string()).unwrap_or_default(),
            machine.engine.as_ref().map_or_else(|_| String::new(), String::clone),
            node.map_or_else(|| membership(status, machine).to_owned(), node_now),
        ]);
    }
    table.to_string()
}

/// Shown as the node state of a machine that the swarm does not list.
fn membership(status: &Status, machine: &MachineStatus) -> &'static str {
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
fn node_now(node: &skep_swarm::NodeRow) -> String {
    match &node.availability {
        Availability::Active => node.state.capitalized(),
        other => format!("{}, {}", node.state.capitalized(), other.capitalized()),
    }
}

/// A node's current role, which may differ from the machine's original one.
fn role_now(node: &skep_swarm::NodeRow) -> Role {
    if node.manager.is_some() { Role::Manager } else { Role::Worker }
}

fn json(status: &Status, failed: &FailedNodes) -> Vec<serde_json::Value> {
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
            "problem": machine.engine.as_ref().err().map(|error| one_line(error))
                .or_else(|| failed.get(&machine.name).map(LocalState::problem)),
            "ailments": machine.ailments.iter().map(Ailment::to_string).collect::<Vec<_>>(),
            "node": node.map(|node| serde_json::json!({
                "id": node.id,
                "role": role_now(node),
                "state": node.state,
                "availability": node.availability,
            })),
        })
    };
    status.machines.iter().map(machine).collect()
}

/// The problems with their reasons.
fn not_as_desired(
    cluster: &Cluster,
    status: &Status,
    failed: &FailedNodes,
    are_own: bool,
) -> Failure {
    let option = name_option(&cluster.record().name);
    let fix = format!("repair them with `skep up{option}`");
    let mut failure = match &status.swarm {
        // Individually created machines need not be in a swarm.
        _ if status.are_alone() => {
            Failure::new(Exit::NotConverged, "some machines are not ready").with_fix(fix)
        }
        Ok(()) => Failure::new(Exit::NotConverged, "some machines are not ready").with_fix(fix),
        Err(ClusterError::NoSwarm { doubt, .. }) => {
            let exit = if status.quorum_is_lost() { Exit::Failed } else { Exit::NotConverged };
            // Machines that are off must be started first.
            let any_is_off =
                status.machines.iter().any(|machine| machine.state != MachineState::Running);
            let fix = if let Doubt::ManagersAway(_) = doubt {
                without_managers(status, are_own, &option)
            } else if any_is_off {
                format!("start the machines with `skep up{option}`")
            } else {
                way_out_of(doubt, &option)
            };
            Failure::new(exit, doubt.to_string()).with_fix(fix)
        }
        Err(error) => {
            let mut failure =
                Failure::new(Exit::NotConverged, "the swarm does not respond").with_fix(fix);
            failure.causes.push(line_of(error));
            failure
        }
    };
    for machine in &status.machines {
        let name = &machine.name;
        for ailment in &machine.ailments {
            failure.causes.push(format!("{name}: {ailment}").into());
            if let Ailment::DiskFull { .. } = ailment {
                let fix = format!("`skep image ls{option} --size` shows the disk usage of images");
                failure.fix = Some(fix.into());
            }
        }
        if let Err(error) = &machine.engine {
            let line = line_of(error);
            failure.fix = of_cause(error).map(Into::into).or(failure.fix);
            failure.causes.push(Reason { text: format!("{name}: {}", line.text), ..line });
        } else if let Some(local) = failed.get(name) {
            let text = format!("{name}: its node cannot start: {}", local.problem());
            failure.causes.push(text.into());
        } else if let Some(other) = &machine.other_swarm {
            failure.causes.push(format!("{name} is in another swarm, {other}").into());
            let fix = format!("`skep up{option}` shows both swarms and how to continue");
            failure.fix = Some(fix.into());
        } else if status.swarm.is_ok() {
            match (&machine.node, machine.membership) {
                (None, Some(LocalNodeState::Locked)) => {
                    failure.causes.push(format!("{name} is locked").into());
                    let fix = way_out_of(&Doubt::Locked(vec![name.clone()]), &option);
                    failure.fix = Some(fix.into());
                }
                (None, _) if machine.role.is_none() => {}
                (None, _) => {
                    failure.causes.push(format!("{name} is not in the swarm").into());
                }
                (Some(node), _) if node.state != skep_swarm::NodeState::Ready => {
                    let state = &node.state;
                    failure.causes.push(format!("{name}: its node is {state}").into());
                }
                (Some(_), _) => {}
            }
        }
    }
    let managers = status.machines.iter().filter(|one| one.role == Some(Role::Manager));
    let broken = managers.map(|one| failed.get(&one.name).filter(|local| local.is_broken()));
    if let Some(broken) =
        broken.collect::<Option<Vec<_>>>().filter(|all| !all.is_empty() && status.swarm.is_err())
    {
        failure.fix = Some(way_out_of_broken_managers(broken.into_iter(), &option).into());
    }
    // No repairs during a removal.
    match removal(cluster.home(), &cluster.record().name) {
        Some(Removal::UnderWay(_)) => failure.with_fix(
            "the cluster is being removed: wait for the \
                                                        removal to finish",
        ),
        Some(Removal::Interrupted) => failure.with_fix(format!(
            "resume the removal with `skep down{option}`, or cancel it with `skep up{option}`"
        )),
        None => failure,
    }
}

/// Whether all managers known to the nodes are machines of this cluster.
async fn know_own_managers(context: &Context, cluster: &Cluster, nodes: &[MachineName]) -> bool {
    let own: Vec<_> =
        cluster.record().machines.iter().filter_map(|one| cluster.address(one).ok()).collect();
    let known = nodes.iter().map(|node| swarm_part(cluster, node.as_str(), &context.cancel));
    join_all(known).await.into_iter().all(|local| {
        local.is_ok_and(|local| {
            local.managers.iter().all(|manager| {
                let host = manager.address.rsplit_once(':').map(|(host, _)| host);
                own.iter().any(|own| host == Some(own.to_string().as_str()))
            })
        })
    })
}

async fn find_failed_nodes(context: &Context, cluster: &Cluster, status: &Status) -> FailedNodes {
    let failed = status.machines.iter().filter(|one| one.membership == Some(LocalNodeState::Error));
    let states = failed.map(async |machine| {
        let local = swarm_part(cluster, machine.name.as_str(), &context.cancel).await.ok()?;
        (local.state == LocalNodeState::Error).then(|| (machine.name.clone(), local))
    });
    join_all(states).await.into_iter().flatten().collect()
}

/// The fix for a quorum that no start of machines can restore.
async fn way_out_of_lost_quorum(
    context: &Context,
    cluster: &Cluster,
    status: &Status,
) -> Option<String> {
    let remains = |machine: &&MachineStatus| {
        machine.role == Some(Role::Manager)
            && matches!(machine.membership, Some(LocalNodeState::Active | LocalNodeState::Pending))
    };
    let remaining = &status.machines.iter().find(remains).filter(|_| status.quorum_is_lost())?.name;
    cluster.has_lost_quorum(&context.cancel).await.ok()?.then(|| {
        format!(
            "the other managers have lost the swarm's state: continue with the remaining copy, which has \
             all services, with `skep swarm init --force-new-cluster {remaining}`; `skep up` then restores them"
        )
    })
}

#[cfg(test)]
mod tests {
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
            table(&status),
            "MACHINE    ROLE      STATE     ADDRESS          ENGINE    NODE\n\
             manager1   manager   Running   192.168.99.100   26.1.5    Ready, Drain\n\
             worker1    worker    Stopped   192.168.99.100   26.1.5    Down, Drain\n"
        );
    }
}

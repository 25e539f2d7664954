//! `skep status`

use futures_util::future::join_all;
use skep_cluster::{
    Cluster, ClusterError,
    certificates::trust::outdated_machines,
    connect::engines::swarm_part,
    error::RecoveryError,
    execute::SwarmConflict,
    recovery::{
        check_recovered, list_gone,
        unfinished::{Removal, removal},
    },
    state::{
        problems::MachineProblem,
        readiness::Obstacle,
        status::{MachineStatus, Status, status as look},
        survey::survey,
    },
};
use skep_model::{MachineName, MachineState, Reason, Role};
use skep_service::Services;
use skep_swarm::LocalNodeState;
use skep_terminal::cluster::status::{FailedNodes, render_table, to_json};

use super::{
    check::print_readings, live, print_json, print_lines, print_text,
    service::watch::warn_of_unhealthy,
};
use crate::{
    advice::name_option,
    args::view::{self, StatusFormat},
    context::Context,
    failure::{
        Exit, Failure, line_of, of_cause, of_recovery, one_line, way_out_of,
        way_out_of_broken_managers, without_managers,
    },
};

pub(super) async fn run(context: &Context, args: view::Status) -> Result<(), Failure> {
    if args.watch {
        return super::ui::run(context).await;
    }
    if let StatusFormat::Svg | StatusFormat::Openmetrics = args.format {
        if args.check {
            return Err(Failure::usage("--check has the formats table and json"));
        }
        return live::print_picture(context, args.format).await;
    }
    let cluster = context.cluster()?;
    let status = look(&cluster, &context.cancel).await?;
    let failed = find_failed_nodes(context, &cluster, &status).await;
    let mut problems = None;
    match args.format {
        _ if args.check => problems = Box::pin(print_readings(context, &cluster, args)).await?,
        _ if args.quiet => print_lines(status.machines.iter().map(|machine| &machine.name))?,
        StatusFormat::Json => print_json("machines", to_json(&status, &failed, one_line))?,
        _ => print_text(&render_table(&status))?,
    }
    if status.swarm.is_ok() && !status.are_alone() && !args.quiet && !args.check {
        // The machines are already printed, so an unresponsive manager is not an error.
        if let Ok((engine, _)) = cluster.manager(&context.cancel).await {
            let _ = warn_of_unhealthy(context, &Services::new(&engine)).await;
        }
    }
    let behind = outdated_machines(cluster.home(), cluster.record());
    if status.is_as_desired() && behind.is_empty() {
        return problems.map_or(Ok(()), Err);
    }
    let are_own = match &status.swarm {
        Err(ClusterError::NoSwarm { doubt: SwarmConflict::ManagersAway(nodes), .. }) => {
            know_own_managers(context, &cluster, nodes).await
        }
        _ => true,
    };
    let mut failure = not_as_desired(&cluster, &status, &failed, are_own);
    if let Some(fix) = way_out_of_lost_quorum(context, &cluster, &status).await {
        failure = failure.with_fix(fix);
    }
    let gone = list_gone(&cluster)?;
    if !gone.is_empty() && status.swarm.is_ok() {
        let error = RecoveryError::Gone { machines: gone };
        failure.causes.push(error.to_string().into());
        failure = failure.with_fix(of_recovery(&error));
    }
    failure.causes.extend(behind.iter().map(|one| format!("{}: {one}", one.machine).into()));
    failure.causes.extend(problems.into_iter().flat_map(|problems| problems.causes));
    if status.machines.iter().all(|machine| machine.engine.is_ok())
        && let Ok(found) = survey(&cluster, &context.cancel).await
        && let Err(ClusterError::Recovery(error)) =
            check_recovered(&cluster, &found, &context.cancel).await
    {
        failure.causes.insert(0, error.to_string().into());
        failure = failure.with_fix(of_recovery(&error));
    }
    Err(failure)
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
            let fix = if let SwarmConflict::ManagersAway(_) = doubt {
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
            if let MachineProblem::DiskFull { .. } = ailment {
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
                    let fix = way_out_of(&SwarmConflict::Locked(vec![name.clone()]), &option);
                    failure.fix = Some(fix.into());
                }
                (None, _) if machine.role.is_none() => {}
                (None, _) => {
                    failure.causes.push(format!("{name} is not in the swarm").into());
                }
                (Some(node), membership) => {
                    let obstacle = Obstacle::of_row(membership, node);
                    failure.causes.extend(obstacle.map(|one| format!("{name}: {one}").into()));
                }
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
        // The machine is reported in any case, only without its engine's words.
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
    status.machines.iter().find(remains).filter(|_| status.quorum_is_lost())?;
    let option = name_option(&cluster.record().name);
    // Without an answer, the general advice stays: it destroys nothing.
    cluster.has_lost_quorum(&context.cancel).await.ok()?.then(|| {
        format!(
            "the other managers have lost the swarm's state: continue with the remaining copy, which has \
             all services, with `skep swarm recover{option}`"
        )
    })
}

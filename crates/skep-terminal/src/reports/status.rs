//! The problems of a cluster, each with its cause, and the repair that destroys least.

use futures_util::future::join_all;
use skep_cluster::{
    Cluster, ClusterError,
    certificates::trust::outdated_machines,
    connect::engines::swarm_part,
    error::RecoveryError,
    execute::SwarmConflict,
    recovery::{
        check_recovered, check_replaced, check_restored, find_moved_host, list_gone,
        unfinished::{Removal, removal},
    },
    state::{
        problems::MachineProblem,
        readiness::Obstacle,
        status::{MachineStatus, Status},
        survey::survey,
    },
};
use skep_model::{MachineName, MachineState, Reading, ReadingKind, Reason, Role};
use skep_swarm::LocalNodeState;

use crate::{
    advice::{advise_replacing, name_option},
    cluster::status::FailedNodes,
    failure::{
        Exit, Failure, line_of, of_cause, of_recovery, way_out_of, way_out_of_broken_managers,
        without_managers,
    },
    session::Session,
};

/// Fails unless the cluster is as desired. `problems` are those of its readings.
pub async fn explain_status(
    session: Session<'_>,
    cluster: &Cluster,
    status: &Status,
    failed: &FailedNodes,
    problems: Option<Failure>,
) -> Result<(), Failure> {
    explain_machines(session, cluster, status, failed, problems, &[]).await
}

/// As [`explain_status`] with the problems of `readings`. A change of a host replaces what it explains of its machine.
#[doc(hidden)]
pub async fn explain_checks(
    session: Session<'_>,
    cluster: &Cluster,
    status: &Status,
    failed: &FailedNodes,
    readings: &[Reading],
) -> Result<(), Failure> {
    let problems = explain_readings(cluster, readings);
    explain_machines(session, cluster, status, failed, problems, readings).await
}

fn has_problem(readings: &[Reading], kind: ReadingKind, machine: &MachineName) -> bool {
    readings.iter().any(|one| one.is_problem && one.kind == kind && one.machine == machine.as_str())
}

/// `problems` has those of the `readings`, which are not repeated.
async fn explain_machines(
    session: Session<'_>,
    cluster: &Cluster,
    status: &Status,
    failed: &FailedNodes,
    problems: Option<Failure>,
    readings: &[Reading],
) -> Result<(), Failure> {
    let behind = outdated_machines(cluster.home(), cluster.record());
    let unfinished = match check_replaced(cluster)
        .and_then(|()| check_restored(cluster.home(), &cluster.record().name))
    {
        Err(ClusterError::Recovery(error)) => Some(error),
        _ => Box::pin(find_moved_host(cluster, session.cancel)).await,
    };
    if let Some(error) = unfinished {
        return Err(
            Failure::new(Exit::NotConverged, error.to_string()).with_fix(of_recovery(&error))
        );
    }
    if status.is_as_desired() && behind.is_empty() {
        return problems.map_or(Ok(()), Err);
    }
    let are_own = match &status.swarm {
        Err(ClusterError::NoSwarm { doubt: SwarmConflict::ManagersAway(nodes), .. }) => {
            know_own_managers(session, cluster, nodes).await
        }
        _ => true,
    };
    let mut failure = not_as_desired(cluster, status, failed, readings, are_own);
    // The advice for lost machines and a lost swarm would destroy what the repair of their hosts brings back.
    let lacks_node = |one: &&MachineStatus| {
        one.engine.is_err() || one.membership == Some(LocalNodeState::Inactive)
    };
    let lost = Vec::from_iter(status.machines.iter().filter(lacks_node));
    if let Some(problems) = problems.as_ref().filter(|_| !lost.is_empty())
        && lost.iter().all(|one| has_problem(readings, ReadingKind::Host, &one.name))
    {
        return Err(Failure {
            message: problems.message.clone(),
            causes: problems.causes.clone(),
            fix: None,
            ..failure
        });
    }
    if let Some(fix) = way_out_of_lost_quorum(session, cluster, status).await {
        failure = failure.with_fix(fix);
    }
    let unreachable = list_unreachable(cluster, status);
    if !unreachable.is_empty() && removal(cluster.home(), &cluster.record().name).is_none() {
        failure = failure.with_fix(advise_replacing(&unreachable));
    }
    let gone = list_gone(cluster)?;
    if !gone.is_empty() && status.swarm.is_ok() {
        let error = RecoveryError::Gone { machines: gone };
        failure.causes.push(error.to_string().into());
        failure = failure.with_fix(of_recovery(&error));
    }
    failure.causes.extend(behind.iter().map(|one| format!("{}: {one}", one.machine).into()));
    failure.causes.extend(problems.into_iter().flat_map(|problems| problems.causes));
    if status.machines.iter().all(|machine| machine.engine.is_ok())
        && let Ok(found) = survey(cluster, session.cancel).await
        && let Err(ClusterError::Recovery(error)) =
            check_recovered(cluster, &found, session.cancel).await
    {
        failure.causes.insert(0, error.to_string().into());
        failure = failure.with_fix(of_recovery(&error));
    }
    Err(failure)
}

/// Returns the existing hosts that are nodes, and accept no login.
fn list_unreachable(cluster: &Cluster, status: &Status) -> Vec<MachineName> {
    let is_unreachable = |one: &&MachineStatus| {
        one.role.is_some()
            && cluster.record().driver.adopts_hosts()
            && (one.state != MachineState::Running
                || matches!(&one.engine, Err(ClusterError::Guest(_) | ClusterError::Host(_))))
    };
    status.machines.iter().filter(is_unreachable).map(|one| one.name.clone()).collect()
}

/// The problems with their reasons.
fn not_as_desired(
    cluster: &Cluster,
    status: &Status,
    failed: &FailedNodes,
    readings: &[Reading],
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
            let kind = match ailment {
                MachineProblem::Clock { .. } => ReadingKind::Clock,
                MachineProblem::DiskFull { .. } => {
                    let fix =
                        format!("`skep image ls{option} --size` shows the disk usage of images");
                    failure.fix = Some(fix.into());
                    ReadingKind::Disk
                }
            };
            if !has_problem(readings, kind, name) {
                failure.causes.push(format!("{name}: {ailment}").into());
            }
        }
        if let Err(error) = &machine.engine {
            let is_host = cluster.record().driver.adopts_hosts();
            let line = match error {
                ClusterError::Off { .. } if is_host => "the host is unreachable".into(),
                error => line_of(error),
            };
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
async fn know_own_managers(session: Session<'_>, cluster: &Cluster, nodes: &[MachineName]) -> bool {
    let own: Vec<_> =
        cluster.record().machines.iter().filter_map(|one| cluster.address(one).ok()).collect();
    let known = nodes.iter().map(|node| swarm_part(cluster, node.as_str(), session.cancel));
    join_all(known).await.into_iter().all(|local| {
        local.is_ok_and(|local| {
            local.managers.iter().all(|manager| {
                let host = manager.address.rsplit_once(':').map(|(host, _)| host);
                own.iter().any(|own| host == Some(own.to_string().as_str()))
            })
        })
    })
}

/// The machines whose nodes cannot start, with the words of their engines.
pub async fn find_failed_nodes(
    session: Session<'_>,
    cluster: &Cluster,
    status: &Status,
) -> FailedNodes {
    let failed = status.machines.iter().filter(|one| one.membership == Some(LocalNodeState::Error));
    let states = failed.map(async |machine| {
        // The machine is reported in any case, only without its engine's words.
        let local = swarm_part(cluster, machine.name.as_str(), session.cancel).await.ok()?;
        (local.state == LocalNodeState::Error).then(|| (machine.name.clone(), local))
    });
    join_all(states).await.into_iter().flatten().collect()
}

/// The fix for a quorum that no start of machines can restore.
async fn way_out_of_lost_quorum(
    session: Session<'_>,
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
    cluster.has_lost_quorum(session.cancel).await.ok()?.then(|| {
        format!(
            "the other managers have lost the swarm's state: continue with the remaining copy, which has \
             all services, with `skep swarm recover{option}`"
        )
    })
}

/// The readings that need attention, as a failure.
pub fn explain_readings(cluster: &Cluster, readings: &[Reading]) -> Option<Failure> {
    let mut failure = Failure::new(Exit::NotConverged, "the cluster needs attention");
    let problems = readings.iter().filter(|one| one.is_problem && !one.is_symptom);
    failure.causes.extend(problems.map(|one| describe_problem(cluster, one).into()));
    Some(failure).filter(|failure| !failure.causes.is_empty())
}

fn describe_problem(cluster: &Cluster, reading: &Reading) -> String {
    let Reading { kind, machine, text, .. } = reading;
    let fix = describe_fix(reading, &name_option(&cluster.record().name));
    match kind {
        _ if machine.is_empty() => format!("{}: {text}; {fix}", kind.as_str()),
        ReadingKind::Host | ReadingKind::InactiveNode => format!("{machine}: {text}; {fix}"),
        _ => format!("{} of {machine}: {text}; {fix}", kind.as_str()),
    }
}

/// Returns recommendations that are not problems. Only with `asks_registry` does it look for a newer image of the proxy.
#[doc(hidden)]
pub async fn list_recommendations(
    session: Session<'_>,
    cluster: &Cluster,
    readings: &[Reading],
    asks_registry: bool,
) -> Vec<String> {
    let warnings = readings.iter().filter(|one| one.kind.is_cause() && !one.is_problem);
    let mut notes = Vec::from_iter(warnings.map(|one| describe_problem(cluster, one)));
    notes.extend(readings.iter().flat_map(|reading| reading.notes.clone()));
    // The checks need no registry, so an error only omits a note.
    if skep_cluster::state::readings::has_undecided_engine_port(cluster) {
        notes.push(format!(
            "the engines accept client certificates at port 2376; to close it, set `engine-port = false` in [network], and \
             run `skep up{}`, which restarts the engines one by one",
            name_option(&cluster.record().name)
        ));
    }
    if asks_registry
        && readings.iter().any(|one| one.kind == ReadingKind::HttpsRoutes)
        && let Ok((manager, _)) = cluster.manager(session.cancel).await
        && let Ok(Some(image)) =
            skep_cluster::proxy::find_newer_image(&manager, session.cancel).await
    {
        notes.push(format!(
            "a newer image of the proxy is available: set `image = \"{image}\"` in the table [proxy], and run `skep up{}`",
            name_option(&cluster.record().name)
        ));
    }
    notes
}

fn describe_fix(
    Reading { kind, machine, text, volumes, services, advice, .. }: &Reading,
    option: &str,
) -> String {
    if let Some(advice) = advice {
        return crate::advice::format_advice(advice, crate::persona::Persona::Skep);
    }
    let volume = volumes.first().map_or("VOLUME", String::as_str);
    let service = services.first().map_or("SERVICE", String::as_str);
    match kind {
        ReadingKind::NodeCertificate | ReadingKind::SwarmCa => {
            format!("renew it with `skep swarm ca{option} --rotate`")
        }
        ReadingKind::StoreCa => {
            "replace it as the manual describes (maintenance.md#monitor-a-cluster)".into()
        }
        ReadingKind::HttpsCertificate => {
            format!("check its DNS name or its file; `skep up{option}` orders a missing one again")
        }
        ReadingKind::HttpsEntrance => {
            format!("start {machine} if it is off; otherwise run `skep up{option}`")
        }
        ReadingKind::HttpsRoutes => format!(
            "`skep service ps{option} {service}` shows whether it runs, and `skep service logs{option} {service}` shows its \
             errors; if it runs without errors, check that it listens on 0.0.0.0 at the `port` of `x-skep-https`, and run \
             `skep up{option}`"
        ),
        ReadingKind::Encryption => {
            "see the manual (encryption.md#encrypt-a-running-cluster)".into()
        }
        ReadingKind::Leaks => {
            format!("follow the advice of `skep plan{option}`, and run `skep up{option}`")
        }
        ReadingKind::Scheduler => {
            format!("it needs an active manager, and `skep up{option}` with the jobs' cluster file")
        }
        // These are the engine's words.
        ReadingKind::ScheduledJob if text.contains("No such image") => format!(
            "send the image with `skep up{option}`, and run the job again with `skep service restart{option} SERVICE`"
        ),
        ReadingKind::ScheduledJob => format!(
            "read `skep service logs{option} SERVICE`, and run the job again with `skep service restart{option} SERVICE`"
        ),
        ReadingKind::CrashLoops => {
            format!(
                "read `skep service logs{option} --tail 50 {}`",
                text.split(',').next().unwrap_or_default()
            )
        }
        ReadingKind::Alerts => {
            format!("check the receiver and the table [alerts], and run `skep alert test{option}`")
        }
        ReadingKind::InactiveNode => format!("run `skep node activate{option} {machine}`"),
        ReadingKind::Disk => {
            format!("free space with `skep image prune{option} --all --machine {machine}`")
        }
        ReadingKind::EngineVersions => {
            format!("upgrade the older ones with `skep upgrade{option} --to VERSION`")
        }
        ReadingKind::PausedUpdates => {
            format!("undo one with `skep service rollback{option} SERVICE`")
        }
        ReadingKind::ServicesLackingTasks => format!("`skep service ps{option} SERVICE` shows why"),
        ReadingKind::Backup => format!("take one with `skep swarm backup{option} FILE`"),
        ReadingKind::OffSiteBackup | ReadingKind::VolumeBackup => {
            format!("correct the cause, and run `skep backup now{option}`")
        }
        ReadingKind::StrayData => format!(
            "to use that copy, scale the service to 0 and run `skep volume copy{option} {machine}:{volume} NODE`; then remove it with `skep volume rm{option} --force {machine}:{volume}`"
        ),
        ReadingKind::UnfinishedUpgrade => format!("complete it with `skep upgrade{option}`"),
        ReadingKind::UnfinishedMove => {
            format!("repeat the move, or end it with `skep volume move{option} {volume} {machine}`")
        }
        ReadingKind::UnfinishedRecovery => format!(
            "complete it with `skep swarm recover{option}`, or run the interrupted restore again"
        ),
        _ => format!("repair it with `skep up{option}`"),
    }
}

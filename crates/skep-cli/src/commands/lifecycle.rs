//! `skep up`, `skep down`, `skep status`.

use futures_util::future::join_all;
use skep_cluster::{
    Cluster, ClusterError, ClusterRecord, Home,
    certificates::trust::behind,
    change,
    connect::engines::swarm_part,
    execute::{Doubt, Report, up as bring_up},
    machines::down::Removed,
    plan::{ActionPlan, preview},
    recovery::unfinished::{Removal, removal},
    snapshots,
    spec::Certificates,
    state::{
        problems::Ailment,
        status::{MachineStatus, Status, status as look},
    },
};
use skep_model::{ClusterName, MachineName, MachineState, Reason, Role};
use skep_pki::Purpose;
use skep_service::Services;
use skep_swarm::{Availability, LocalNodeState, SwarmError, quorum};

use super::{
    clone, dry_run, live, machine::keep::may_go, machine_options, plan_text::screen, plural, print,
    print_json, print_lines, service::watch::warn_of_paused,
};
use crate::{
    args::{
        Down, Up,
        view::{self, StatusFormat},
    },
    cluster_name::name_option,
    context::Context,
    failure::{Exit, Failure, line_of, of_cause, one_line, way_out_of, without_managers},
    table::Table,
};

pub(super) async fn up(context: &Context, args: Up) -> Result<(), Failure> {
    // A cluster file takes precedence over flags.
    if Box::pin(super::file::up(context, &args)).await? {
        return Ok(());
    }
    let mut spec = machine_options::spec(&args.machines)?;
    (spec.replace_swarm, spec.remove_failed) = (args.new_swarm, !args.keep_failed);
    spec.registry = args.registry.then_some(true);
    let home = context.home()?;
    let name = context.cluster_name(&home)?;
    let before = ClusterRecord::load(&home, &name).ok().flatten();
    // With `--driver auto`, the driver of a new cluster is only known afterwards.
    let driver = spec.driver.or(before.as_ref().map(|record| record.driver));
    if let Some(driver) = driver {
        machine_options::warn_of_ignored(context, driver, &args.machines);
    }
    let certificates =
        super::cert::read(context, &home, &args.ca_certificates, Purpose::System).await?;
    spec.certificates = Certificates::Including(certificates);
    if let Some(advice) = args.machines.managers.filter(|&count| count > 0).and_then(quorum::advice)
    {
        context.events.warn("", advice);
    }
    let operation = context.operation().within(args.timeout);
    if args.dry_run {
        let preview = preview(&home, &name, &spec, operation).await?;
        preview.warnings.into_iter().for_each(|warning| context.events.warn("", warning));
        return print(&screen(&preview.plan, &[], ""));
    }
    if let Some(from) = &args.from
        && let Some(report) =
            clone::start_from(context, &home, &name, from, &spec, operation).await?
    {
        context.say(&summary(&home, &report));
        return Ok(());
    }
    let report = bring_up(&home, &name, &spec, operation).await.map_err(|error| {
        let resumable = error.is_cancelled()
            || matches!(
                error,
                ClusterError::Partly { .. }
                    | ClusterError::Swarm(SwarmError::NotReady { .. })
                    | ClusterError::NoSwarm { doubt: Doubt::NoManager, .. }
            );
        let resumable = resumable && of_cause(&error).is_none();
        let failure = Failure::from(error);
        if resumable { failure.with_fix(resume(&name)) } else { failure }
    })?;
    if driver.is_none() {
        machine_options::warn_of_ignored(context, report.record.driver, &args.machines);
    }
    context.say(&summary(&home, &report));
    let had_registry = before.is_some_and(|record| record.registry.is_some());
    if let Some(own) = report.record.registry.as_ref().filter(|_| !had_registry) {
        super::registry::announce(context, &name, own);
    }
    Ok(())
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

/// The commands to resume and to abandon the run.
fn resume(name: &ClusterName) -> String {
    let option = name_option(name);
    format!("resume with `skep up{option}`, or delete the cluster with `skep down{option}`")
}

/// The result, and the next commands.
fn summary(home: &Home, report: &Report) -> String {
    let record = &report.record;
    let option = name_option(&record.name);
    let count = |role| record.machines.iter().filter(|machine| machine.role == Some(role)).count();
    let (managers, workers) = (count(Role::Manager), count(Role::Worker));
    let joined = report.joined.iter().filter(|name| !report.created.contains(name)).count();
    let parts =
        [(report.created.len(), "created"), (report.started.len(), "started"), (joined, "joined")];
    let parts: Vec<_> = parts.iter().filter(|(count, _)| *count > 0).collect();
    let listed: Vec<_> = parts.iter().map(|(count, what)| format!("{count} {what}")).collect();
    let did = match parts.as_slice() {
        [] if report.resumed => "is running; an interrupted command was completed".to_owned(),
        [] => "is running already".to_owned(),
        [(_, "started")] => format!("is running again, {}", listed.join(", ")),
        _ => format!("is up, {}", listed.join(", ")),
    };
    let manager = record.machines.iter().find(|machine| machine.role == Some(Role::Manager));
    let manager = manager.map_or("manager1", |machine| machine.name.as_str());
    let several = home.clusters().is_ok_and(|clusters| clusters.len() > 1);
    let option = if several { option } else { String::new() };
    format!(
        "Swarm {} {did}: {managers} manager{}, {workers} worker{}.\nList nodes:         skep node \
         ls{option}\nConnect docker:     eval \"$(skep env{option} {manager})\"\nLog in:             \
         skep machine ssh{option} {manager}\nDelete the cluster: skep down{option}",
        record.name,
        plural(managers),
        plural(workers),
    )
}

/// The confirmation of `down`; `None` without a cluster.
fn question(home: &Home, name: &ClusterName, args: &Down) -> Option<String> {
    let record = match ClusterRecord::load(home, name) {
        Ok(record) => record.filter(|record| !record.machines.is_empty())?,
        Err(error) => {
            let why = one_line(&error);
            return Some(format!(
                "Cannot determine what cluster {name} contains ({why}). Delete it anyway? [y/N] "
            ));
        }
    };
    let machines: Vec<_> = record.machines.iter().map(|machine| machine.name.as_str()).collect();
    let machines = machines.join(", ");
    Some(if args.keep_machines {
        format!("Remove the swarm of cluster {name} and all tasks on {machines}? [y/N] ")
    } else {
        format!("Delete cluster {name} with its machines and their data: {machines}? [y/N] ")
    })
}

/// Removes every service, and nothing else.
async fn remove_services(context: &Context, args: &Down) -> Result<(), Failure> {
    let services = Services::new(&context.manager().await?);
    let all = services.list(&context.cancel).await?;
    if args.dry.dry_run {
        let mut plan = ActionPlan::default();
        plan.steps
            .extend(all.iter().map(|one| (format!("- remove service {}", one.spec.name), "")));
        return dry_run::show(context, &plan);
    }
    if !args.yes && !all.is_empty() {
        let names: Vec<_> = all.iter().map(|service| service.spec.name.as_str()).collect();
        let whose = match &context.global.engine {
            Some(engine) => format!("the swarm of {engine}"),
            None => format!("cluster {}", context.cluster_name(&context.home()?)?),
        };
        let question = format!("Remove all services of {whose}: {}? [y/N] ", names.join(", "));
        if !may_go(context, &question).await? {
            return Ok(());
        }
    }
    for (place, service) in all.iter().enumerate() {
        let removed = services.remove(&service.id, &context.cancel).await;
        removed.map_err(|error| Failure::partly(error, place))?;
        print(&format!("{}\n", service.spec.name))?;
    }
    Ok(())
}

pub(super) async fn down(context: &Context, args: &Down) -> Result<(), Failure> {
    if args.services_only {
        return remove_services(context, args).await;
    }
    let home = context.home()?;
    let name = context.cluster_name(&home)?;
    let dissolve = change::dissolve(&home, &name, context.operation());
    let down = change::down(&home, &name, context.operation());
    if args.dry.dry_run {
        if !home.clusters()?.contains(&name) {
            return print_lines([nothing_to_remove(&home, &name)]);
        }
        let plan = if args.keep_machines { dissolve.plan().await } else { down.plan().await };
        return dry_run::show(context, &plan?);
    }
    if let Some(question) = question(&home, &name, args).filter(|_| !args.yes)
        && !may_go(context, &question).await?
    {
        return Ok(());
    }
    if args.keep_machines {
        let count = dissolve.execute().await?;
        let option = name_option(&name);
        context.say(&format!(
            "Removed the swarm of cluster {name}; its {count} machine{} remain{}.\nCreate a new \
             one:   skep up{option}\nDelete the cluster: skep down{option}",
            plural(count),
            if count == 1 { "s" } else { "" },
        ));
        return Ok(());
    }
    let removed = down.execute().await.map_err(|error| {
        let cancelled = error.is_cancelled();
        let failure = Failure::from(error);
        if cancelled {
            failure.with_fix(format!("resume with `skep down{}`", name_option(&name)))
        } else {
            failure
        }
    })?;
    context.say(&match removed {
        Removed::Nothing => nothing_to_remove(&home, &name),
        Removed::Machines(count) => {
            let mut text =
                format!("Deleted cluster {name}: {count} machine{} removed.", plural(count));
            let kept = snapshots::list(&home, &name).unwrap_or_default();
            let names: Vec<_> = kept.iter().map(|snapshot| snapshot.name.as_str()).collect();
            if !names.is_empty() {
                let (names, option) = (names.join(" "), name_option(&name));
                text.push_str(&format!(
                    "\nRemaining snapshots: {names}\nRestore one:         skep snapshot \
                     restore{option} NAME\nRemove them:         skep snapshot rm{option} {names}"
                ));
            }
            text
        }
    });
    Ok(())
}

/// The cluster does not exist. This may be a typo, but scripts also delete clusters that may not
/// exist.
fn nothing_to_remove(home: &Home, name: &ClusterName) -> String {
    let there = home.clusters().unwrap_or_default();
    let names: Vec<_> = there.iter().map(ClusterName::as_str).collect();
    let others = match names.as_slice() {
        [] => String::new(),
        names => format!(" (existing clusters: {})", names.join(", ")),
    };
    format!("Cluster {name} does not exist; nothing to remove{others}.")
}

pub(super) async fn status(context: &Context, args: view::Status) -> Result<(), Failure> {
    if args.watch {
        return super::ui::ui(context).await;
    }
    if let StatusFormat::Svg | StatusFormat::Openmetrics = args.format {
        return live::print_picture(context, args.format).await;
    }
    let cluster = context.cluster()?;
    let status = look(&cluster, &context.cancel).await?;
    match args.format {
        _ if args.quiet => print_lines(status.machines.iter().map(|machine| &machine.name))?,
        StatusFormat::Json => print_json("machines", json(&status))?,
        _ => print(&table(&status))?,
    }
    if status.swarm.is_ok() && !status.are_alone() && !args.quiet {
        // The machines are already printed, so an unresponsive manager is not an error.
        if let Ok((engine, _)) = cluster.manager(&context.cancel).await {
            let _ = warn_of_paused(context, &Services::new(&engine)).await;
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
    let mut failure = not_as_desired(&cluster, &status, are_own);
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

fn json(status: &Status) -> Vec<serde_json::Value> {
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
            "problem": machine.engine.as_ref().err().map(|error| one_line(error)),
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
fn not_as_desired(cluster: &Cluster, status: &Status, are_own: bool) -> Failure {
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

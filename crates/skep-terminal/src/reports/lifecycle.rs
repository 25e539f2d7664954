//! What is said when a cluster is created, copied, stopped or removed, with the next commands.

use skep_cluster::{
    Cluster, ClusterError, ClusterRecord, Home,
    execute::{Report, SwarmConflict},
    machines::standby::StandbyMode,
    snapshots,
};
use skep_machine::DriverKind;
use skep_model::{ClusterName, Role};
use skep_swarm::SwarmError;

use super::plural_suffix;
use crate::{
    advice::name_option,
    failure::{Failure, of_cause, one_line},
};

/// The error of `skep up` without a file. Says whether the same command resumes it.
pub fn explain_up(name: &ClusterName, error: ClusterError) -> Failure {
    let resumable = error.is_cancelled()
        || matches!(
            error,
            ClusterError::Partly { .. }
                | ClusterError::Swarm(SwarmError::NotReady { .. })
                | ClusterError::NoSwarm { doubt: SwarmConflict::NoManager, .. }
        );
    let resumable = resumable && of_cause(&error).is_none();
    let failure = Failure::from(error);
    if resumable { failure.with_fix(resume_hint(name)) } else { failure }
}

/// The commands to resume and to abandon the run.
fn resume_hint(name: &ClusterName) -> String {
    let option = name_option(name);
    format!("resume with `skep up{option}`, or delete the cluster with `skep down{option}`")
}

/// The result, and the next commands.
pub fn format_summary(home: &Home, report: &Report) -> String {
    let record = &report.record;
    let option = name_option(&record.name);
    let count = |role| record.machines.iter().filter(|machine| machine.role == Some(role)).count();
    let managers = count(Role::Manager);
    let workers = count(Role::Worker);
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
         skep machine ssh{option} {manager}\n{}",
        record.name,
        plural_suffix(managers),
        plural_suffix(workers),
        suggest_next(record, &option),
    )
}

/// Returns the last hint for a new cluster. Existing hosts are meant to stay.
pub(super) fn suggest_next(record: &ClusterRecord, option: &str) -> String {
    match record.driver.adopts_hosts() {
        true => format!("Watch the load:     skep top{option}"),
        false => format!("Delete the cluster: skep down{option}"),
    }
}

/// The confirmation of `down`; `None` without a cluster.
pub fn down_question(home: &Home, name: &ClusterName, keeps_machines: bool) -> Option<String> {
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
    Some(if keeps_machines {
        format!("Remove the swarm of cluster {name} and all tasks on {machines}? [y/N] ")
    } else if record.driver.adopts_hosts() {
        format!("Remove cluster {name}, and release its hosts: {machines}? [y/N] ")
    } else if record.driver == DriverKind::None {
        format!("Remove cluster {name}, and forget the URLs of its engines: {machines}? [y/N] ")
    } else {
        format!("Delete cluster {name} with its machines and their data: {machines}? [y/N] ")
    })
}

/// The result of `down` for existing hosts.
pub fn describe_release(name: &ClusterName, count: usize) -> String {
    format!(
        "Released the {count} host{} of cluster {name}. The swarm is still online, with its services, secrets and \
         volumes.\nTo end it, run `docker swarm leave --force` on each host.",
        plural_suffix(count)
    )
}

/// The result of `down`, with the snapshots that remain.
pub fn describe_deletion(home: &Home, name: &ClusterName, count: usize) -> String {
    let text = format!("Deleted cluster {name}: {count} machine{} removed.", plural_suffix(count));
    let kept = snapshots::list(home, name).unwrap_or_default();
    if kept.is_empty() {
        return text;
    }
    let names = Vec::from_iter(kept.iter().map(|snapshot| snapshot.name.as_str())).join(" ");
    let option = name_option(name);
    format!(
        "{text}\nRemaining snapshots: {names}\nRestore one:         skep snapshot \
         restore{option} NAME\nRemove them:         skep snapshot rm{option} {names}"
    )
}

/// The cluster does not exist. This may be a typo, but scripts also delete clusters that may not
/// exist.
pub fn nothing_to_remove(home: &Home, name: &ClusterName) -> String {
    let there = home.clusters().unwrap_or_default();
    let names: Vec<_> = there.iter().map(ClusterName::as_str).collect();
    let others = match names.as_slice() {
        [] => String::new(),
        names => format!(" (existing clusters: {})", names.join(", ")),
    };
    format!("Cluster {name} does not exist; nothing to remove{others}.")
}

/// The result of `down` if it keeps the machines.
pub fn describe_dissolution(name: &ClusterName, count: usize) -> String {
    let option = name_option(name);
    format!(
        "Removed the swarm of cluster {name}; its {count} machine{} remain{}.\nCreate a new \
         one:   skep up{option}\nDelete the cluster: skep down{option}",
        plural_suffix(count),
        if count == 1 { "s" } else { "" },
    )
}

/// The result of `stop` and `suspend`. `end` is the day on which the first certificate of a node expires.
pub fn describe_standby(cluster: &Cluster, how: StandbyMode, end: Option<String>) -> String {
    let record = cluster.record();
    let name = &record.name;
    let option = name_option(name);
    let (did, next) = match how {
        StandbyMode::Stopped => ("stopped", "Start it again:     skep start"),
        StandbyMode::Suspended => ("suspended", "Resume it:          skep resume"),
    };
    let machines = record.machines.len();
    let mut text = format!(
        "Cluster {name} is {did}: {machines} machine{}.\n{next}{option}\nDelete the cluster: skep \
         down{option}",
        plural_suffix(machines)
    );
    if let Some(end) = end {
        text += &format!(
            "\nStart it before:    {end}. The nodes' certificates expire then, and it needs `skep swarm recover`."
        );
    }
    text
}

/// The result of `clone`, for the copies `names`.
pub fn describe_clones(
    of: &ClusterName,
    names: &[ClusterName],
    running: &[Cluster],
    suspended: &[Cluster],
) -> String {
    let machines: usize =
        running.iter().chain(suspended).map(|cluster| cluster.record().machines.len()).sum();
    let first = &names[0];
    let names = Vec::from_iter(names.iter().map(ToString::to_string));
    let (what, are) =
        if names.len() == 1 { ("Cluster", "is a copy") } else { ("Clusters", "are copies") };
    let option = name_option(first);
    let mut text = format!(
        "{what} {} {are} of {of}: {machines} machine{}.\nShow its status:    skep \
         status{option}\nDelete it:          skep down{option}",
        names.join(", "),
        plural_suffix(machines),
    );
    if let Some(next) = suspended.first() {
        let names = suspended.iter().map(|cluster| cluster.record().name.as_str());
        text += &format!(
            "\nSuspended, because this host's processors are busy: {}.\nSuspend one:        skep \
             suspend{option}\nResume another:     skep resume{}",
            names.collect::<Vec<_>>().join(", "),
            name_option(&next.record().name)
        );
    }
    text
}

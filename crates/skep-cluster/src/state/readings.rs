//! Measures what precedes failures: certificates, the quorum, disks, clocks, versions, services, data, backups.

mod alerts;
mod backups;
mod data;
mod drift;
mod engines;
mod https;
mod jobs;
mod network;
mod unkept;

use std::{
    collections::BTreeSet,
    time::{Duration, SystemTime},
};

use futures_util::future::join_all;
use serde_json::Value;
use skep_access::{
    Cluster, ClusterError, MachineRecord,
    certificates::lifetimes::lifetimes,
    connect::observation::{Observation, Queries},
    state::{problems::MAX_CLOCK_SKEW, survey::query_timeout},
};
use skep_engine::Engine;
use skep_guest::Vitals;
use skep_model::{MachineName, Reading, ReadingKind as Kind};
use skep_node::judge::limits::{DAY, MAX_DISK_PERCENT, format_span};
use skep_pki::{store::AUTHORITY, valid_until};
use skep_service::{Services, health::Trouble};
use skep_swarm::{Node, Quorum};
use tokio_util::sync::CancellationToken;

#[doc(hidden)]
pub use self::{backups::read_last_backup, network::has_undecided_engine_port};

/// From then on, `up` renews the certificate of an engine.
const CERTIFICATE_MARGIN: i64 = 30 * DAY;

/// Takes all readings in parallel. `unanswered` names the machines whose readings are missing. The age of the last
/// backup is only a problem beyond `max_backup_age`.
pub async fn take_readings(
    cluster: &Cluster,
    max_backup_age: Option<Duration>,
    cancel: &CancellationToken,
) -> Vec<Reading> {
    let observation = Observation::begin(cluster.home());
    observation.ask_early(cluster, Queries::MACHINES);
    observation.ask_early(cluster, Queries::NETWORK);
    observation.ask_early(cluster, Queries::DATA);
    let cluster = &observation.include(cluster);
    let home = cluster.home();
    let record = cluster.record();
    let machines: Vec<_> = record
        .machines
        .iter()
        .map(|machine| {
            tokio::time::timeout(query_timeout(record), read_machine(cluster, machine, cancel))
        })
        .collect();
    let swarm = async {
        let manager = cluster.manager(cancel).await?.0;
        let (swarm, data, network) = tokio::join!(
            read_swarm(&manager, home.now(), cancel),
            data::read_data(cluster, &manager, cancel),
            network::read_swarm(cluster, &manager, cancel)
        );
        Ok::<_, ClusterError>((swarm?, data?, network?))
    };
    let hosts = Box::pin(network::inspect_hosts(cluster, cancel));
    let (machines, certificates, swarm, hosts) =
        tokio::join!(join_all(machines), lifetimes(cluster, cancel), Box::pin(swarm), hosts);
    let mut unanswered = BTreeSet::new();
    if swarm.is_err() && record.swarm.is_some() {
        unanswered.insert("the managers".to_owned());
    }
    let ((mut all, node_margin), data, network) = swarm.unwrap_or_default();
    all.extend(data.readings);
    all.extend(drift::judge_health_programs(cluster, &hosts.1, &data.checking));
    all.extend(drift::judge_node_programs(cluster, &hosts.1, &data.needing));
    all.extend(network::judge_network(cluster, hosts, network));
    all.extend(data::judge_marks(cluster, &data.held));
    unanswered.extend(data.unanswered);
    for (machine, readings) in record.machines.iter().zip(machines) {
        match readings {
            Ok(Ok(readings)) => all.extend(readings),
            _ => unanswered.extend(machine.system().has_login().then(|| machine.name.to_string())),
        }
    }
    let changed = drift::list_changed(&all);
    let machines = BTreeSet::from_iter(
        unanswered.iter().filter(|name| record.machine(name).is_some()).cloned(),
    );
    let mut silence = judge_names(Kind::Unanswered, &Vec::from_iter(unanswered));
    silence.is_symptom = !changed.is_empty() && machines.is_subset(&changed);
    all.push(silence);
    all.extend(certificates.into_iter().map(|one| match one.holder {
        "node" => judge_certificate(
            Kind::NodeCertificate,
            one.machine.as_str(),
            one.until,
            node_margin,
            home.now(),
        ),
        _ => judge_certificate(
            Kind::EngineCertificate,
            one.machine.as_str(),
            one.until,
            CERTIFICATE_MARGIN,
            home.now(),
        ),
    }));
    let authority =
        skep_read::text(home.layout().certs().join(AUTHORITY), skep_read::limit::CERTIFICATES).ok();
    all.extend(
        authority.and_then(|pem| valid_until(&pem)).map(|until| {
            judge_certificate(Kind::StoreCa, "", until, CERTIFICATE_MARGIN, home.now())
        }),
    );
    all.extend(backups::judge_backups(cluster, data.backups.as_ref(), max_backup_age));
    // The metrics have one value for all changes of a host, which is that of the last.
    all.sort_by_key(|one| (!one.kind.is_cause(), one.kind, one.kind.is_cause() && one.is_problem));
    all
}

async fn read_machine(
    cluster: &Cluster,
    machine: &MachineRecord,
    cancel: &CancellationToken,
) -> Result<[Reading; 2], ClusterError> {
    let vitals = cluster.guest(machine, cancel).await?.vitals(cancel).await?;
    Ok(judge_vitals(&machine.name, &vitals, cluster.home().now()))
}

/// Also returns the seconds before its expiry by which a node has renewed its certificate.
async fn read_swarm(
    manager: &Engine,
    now: SystemTime,
    cancel: &CancellationToken,
) -> Result<(Vec<Reading>, i64), ClusterError> {
    let services = Services::new(manager);
    let swarm = manager.get_json::<Value>("/swarm", &[], cancel).await?;
    let (nodes, unhealthy, crashing) = tokio::try_join!(
        services.nodes(cancel),
        services.unhealthy(|_| true, now, cancel),
        services.list_crash_loops(now, cancel)
    )?;
    let [quorum, mut versions] = judge_nodes(&nodes);
    versions.notes.extend(engines::describe_cut_connections(manager, &nodes, cancel).await?);
    let mut all = vec![quorum, versions];
    all.extend(
        swarm["TLSInfo"]["TrustRoot"]
            .as_str()
            .and_then(valid_until)
            .map(|until| judge_certificate(Kind::SwarmCa, "", until, CERTIFICATE_MARGIN, now)),
    );
    let mut paused = Vec::new();
    let mut lacking = Vec::new();
    for one in unhealthy {
        match one.trouble {
            Trouble::UpdatePaused(_) | Trouble::RollbackPaused(_) => {
                paused.push(one.service.spec.name);
            }
            Trouble::Lacking { .. } | Trouble::Ended { .. } => {
                all.extend(drift::judge_placement(&one.service, &nodes));
                lacking.push(one.service.spec.name);
            }
            _ => {}
        }
    }
    all.push(judge_names(Kind::PausedUpdates, &paused));
    all.push(judge_names(Kind::ServicesLackingTasks, &lacking));
    all.extend((!crashing.is_empty()).then(|| judge_names(Kind::CrashLoops, &crashing)));
    all.extend(Box::pin(jobs::read_jobs(&services, &nodes, now, cancel)).await?);
    // swarmkit renews when 50 to 80 % of the time have passed.
    Ok((
        all,
        swarm["Spec"]["CAConfig"]["NodeCertExpiry"].as_i64().unwrap_or_default() / 1_000_000_000
            * 15
            / 100,
    ))
}

/// Each name is a problem.
fn judge_names(kind: Kind, names: &[String]) -> Reading {
    let text = if names.is_empty() { "none".into() } else { names.join(", ") };
    Reading::new(kind, "", names.len().try_into().ok(), text, !names.is_empty())
}

fn judge_nodes(nodes: &[Node]) -> [Reading; 2] {
    let quorum = Quorum::of(nodes);
    let text = format!(
        "{} of {} managers reachable; {} may fail",
        quorum.reachable,
        quorum.members,
        quorum.spare()
    );
    let releases: BTreeSet<_> = nodes
        .iter()
        .map(|node| node.engine_version.as_str())
        .filter(|release| !release.is_empty())
        .collect();
    [
        Reading::new(
            Kind::Quorum,
            "",
            quorum.spare().try_into().ok(),
            text,
            quorum.reachable < quorum.members,
        ),
        Reading::new(
            Kind::EngineVersions,
            "",
            releases.len().try_into().ok(),
            Vec::from_iter(releases.clone()).join(", "),
            releases.len() > 1,
        ),
    ]
}

fn judge_vitals(machine: &MachineName, vitals: &Vitals, now: SystemTime) -> [Reading; 2] {
    let used = vitals.used_percent();
    let skew = seconds_between(now, vitals.clock);
    [
        Reading::new(
            Kind::Disk,
            machine.as_str(),
            used.try_into().ok(),
            format!("{used} % used, {} MB free", vitals.free >> 20),
            used >= MAX_DISK_PERCENT,
        ),
        Reading::new(
            Kind::Clock,
            machine.as_str(),
            Some(skew),
            format!("{skew:+} s"),
            skew.unsigned_abs() > MAX_CLOCK_SKEW.as_secs(),
        ),
    ]
}

fn judge_certificate(
    kind: Kind,
    machine: &str,
    until: SystemTime,
    margin: i64,
    now: SystemTime,
) -> Reading {
    let left = seconds_between(now, until);
    let text = if left < 0 { "expired".into() } else { format!("{} left", format_span(left)) };
    Reading::new(kind, machine, Some(left.div_euclid(DAY)), text, left < margin)
}

fn judge_backup(age: Option<i64>, limit: Option<Duration>) -> Reading {
    let is_late =
        limit.is_some_and(|limit| age.is_none_or(|age| age.unsigned_abs() > limit.as_secs()));
    let text = age.map_or("none".into(), |age| format!("{} old", format_span(age)));
    let mut reading = Reading::new(Kind::Backup, "", age, text, is_late);
    if age.is_none() && !is_late {
        reading.notes.push("the cluster has no backup (backups.md)".into());
    }
    reading
}

fn seconds_between(earlier: SystemTime, later: SystemTime) -> i64 {
    let seconds = |time: Duration| i64::try_from(time.as_secs()).unwrap_or(i64::MAX);
    later.duration_since(earlier).map_or_else(|before| -seconds(before.duration()), seconds)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_limit_is_applied() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_700_000_000);
        let day = Duration::from_secs(86_400);
        let manager = |reachability: &str, release: &str| -> Node {
            let node = json!({"ID": "a", "Version": {"Index": 1}, "Spec": {"Role": "manager", "Availability": "active"}, "Status": {"State": "ready"},
                "Description": {"Engine": {"EngineVersion": release}}, "ManagerStatus": {"Reachability": reachability}});
            serde_json::from_value(node).unwrap()
        };
        let vitals = |clock, free: u64| {
            judge_vitals(
                &"m1".parse().unwrap(),
                &Vitals { clock, disk: 100 << 20, free: free << 20 },
                now,
            )
        };
        let certificate =
            |until| judge_certificate(Kind::SwarmCa, "", until, CERTIFICATE_MARGIN, now);
        let good = [
            judge_nodes(&[manager("reachable", "26.1.5")]),
            vitals(now - MAX_CLOCK_SKEW, 11),
            [certificate(now + 30 * day), certificate(now + 900 * day)],
            [judge_backup(None, None), judge_backup(Some(DAY), Some(day))],
        ];
        let bad = [
            judge_nodes(&[
                manager("reachable", "26.1.5"),
                manager("reachable", "28.5.2"),
                manager("unreachable", ""),
            ]),
            vitals(now - 2 * MAX_CLOCK_SKEW, 10),
            [certificate(now + 29 * day), certificate(now - day)],
            [judge_backup(None, Some(day)), judge_backup(Some(DAY + 1), Some(day))],
        ];
        let problems =
            good.iter().chain(&bad).flatten().filter(|one| one.is_problem).map(|one| &*one.text);
        let expected = [
            "2 of 3 managers reachable; 0 may fail",
            "26.1.5, 28.5.2",
            "90 % used, 10 MB free",
            "-120 s",
            "29 days left",
            "expired",
            "none",
            "24 h old",
        ];
        assert_eq!(Vec::from_iter(problems), expected);
    }
}

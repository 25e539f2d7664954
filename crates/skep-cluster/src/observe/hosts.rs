//! Checks existing hosts before they become machines of a cluster.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use skep_access::{ClusterError, ClusterRecord, Home};
use skep_context::Context;
use skep_guest::adopt::AdoptError;
use skep_lifecycle::{
    machines::{
        NewMachine,
        attach::{NewHost, inspect_new_host},
        create::can_take,
    },
    network::facts::{HostNetwork, Inspection},
};
use skep_machine::DriverKind;
use skep_model::{Check, ClusterName, MachineName, Verdict};
pub(crate) use skep_recovery::hosts::list_hosts;
use skep_spec::ClusterSpec;

use super::occupants::check_occupants;

/// Checks whether all hosts that are not in the cluster yet can be adopted. Changes nothing.
///
/// # Errors
/// [`ClusterError::Preflight`] with the problems of all hosts.
pub async fn check_hosts(
    home: &Home,
    name: &ClusterName,
    spec: impl Into<ClusterSpec>,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    inspect_hosts(home, name, &spec.into(), &Inspection::default(), &[], context).await.map(drop)
}

/// What was found on the hosts that accept a login before their adoption.
#[derive(Default)]
pub(super) struct NewHosts {
    pub(super) networks: BTreeMap<MachineName, HostNetwork>,
    pub(super) volumes: BTreeSet<String>,
    pub(super) warnings: Vec<Check>,
}

/// As [`check_hosts`], and returns what the hosts have.
pub(super) async fn inspect_hosts(
    home: &Home,
    name: &ClusterName,
    spec: &ClusterSpec,
    inspection: &Inspection,
    nodes: &[skep_swarm::Node],
    context: Context<'_>,
) -> Result<NewHosts, ClusterError> {
    let mut hosts = NewHosts::default();
    if !spec.driver.is_some_and(DriverKind::adopts_hosts) {
        return Ok(hosts);
    }
    let home = &spec.configure_home(home);
    let new = new_hosts(home, name, spec)?;
    let looked = join_all(new.iter().map(|machine| async move {
        can_take(home, machine, context).await?;
        Box::pin(inspect_new_host(home, name, machine, inspection, context)).await
    }));
    let mut wrong = Vec::new();
    for (machine, looked) in new.iter().zip(looked.await) {
        match looked {
            Err(ClusterError::Preflight { checks, .. }) => {
                let failed = checks.into_iter().filter(|check| check.verdict == Verdict::Fail);
                let of = |check: Check| {
                    let what = format!("{}: {}", machine.name, check.what);
                    Check { what, ..check }
                };
                wrong.extend(failed.map(of));
            }
            Err(error) => return Err(error),
            Ok(None) => {}
            Ok(Some(Ok(NewHost { network, occupants }))) => {
                for check in check_occupants(&machine.name, &occupants, spec, nodes) {
                    match check.verdict {
                        Verdict::Fail => wrong.push(check),
                        _ => hosts.warnings.push(check),
                    }
                }
                hosts.volumes.extend(occupants.volumes);
                hosts.networks.insert(machine.name.clone(), network);
            }
            Ok(Some(Err(AdoptError::Taken { machine, reason }))) => {
                let fix = reason.advice.map_or_else(|| "".into(), |advice| *advice);
                wrong.push(Check::fail(machine, format!("the host {}", reason.text), fix));
            }
            Ok(Some(Err(obstacle))) => wrong.push(Check::fail(
                format!("{}: engine", machine.name),
                obstacle.to_string(),
                "install Docker Engine on the host",
            )),
        }
    }
    match wrong.is_empty() {
        true => Ok(hosts),
        false => {
            // One plan must name all that the hosts need.
            hosts.warnings.iter().for_each(|check| context.events.warn("", check.reason()));
            let driver = DriverKind::Ssh.to_string();
            Err(ClusterError::Preflight { driver, checks: wrong })
        }
    }
}

/// Returns the hosts that are not in the cluster yet.
pub(crate) fn new_hosts(
    home: &Home,
    name: &ClusterName,
    spec: &ClusterSpec,
) -> Result<Vec<NewMachine>, ClusterError> {
    let there = ClusterRecord::load(home, name)?;
    let mut hosts = list_hosts(name, spec);
    hosts.retain(|host| {
        there.as_ref().is_none_or(|record| record.machine(host.name.as_str()).is_none())
    });
    Ok(hosts)
}

/// Earlier name of [`check_hosts`].
#[doc(hidden)]
#[deprecated(note = "use `check_hosts`")]
pub use self::check_hosts as look_at_hosts;

#[cfg(test)]
mod tests {
    use skep_model::{Events, Role};
    use tokio_util::sync::CancellationToken;

    use super::*;
    use skep_access::Settings;
    use skep_spec::{Nodes, file::Node};

    #[tokio::test]
    async fn what_keeps_hosts_from_being_taken_is_found_before_any_is() {
        let directory = tempfile::tempdir().unwrap();
        let home = Home::open(Settings::of_test(directory.path())).unwrap();
        let key = directory.path().join("key");
        let pair = skep_guest::KeyPair::generate("").unwrap();
        std::fs::write(&key, secrecy::ExposeSecret::expose_secret(&pair.private)).unwrap();
        let host = |name: &str, key| {
            let node = Node::new(name.parse().unwrap(), Role::Manager);
            // No process listens on port 1 of this address.
            Node { host: Some("127.81.0.1:1".parse().unwrap()), key: Some(key), ..node }
        };
        let nodes = vec![host("web1", directory.path().join("no-key")), host("web2", key)];
        let nodes = Nodes::Exactly(nodes);
        let mut spec = ClusterSpec::default();
        spec.driver = Some(DriverKind::Ssh);
        spec.nodes = nodes;
        let name = "prod".parse().unwrap();
        let events = Events::none();
        let cancel = CancellationToken::new();
        let context = Context::new(&events, &cancel);
        let looked = check_hosts(&home, &name, &spec, context).await;
        let Err(ClusterError::Preflight { checks, .. }) = looked else { panic!("{looked:?}") };
        let found: Vec<_> =
            checks.iter().map(|check| format!("{}: {}", check.what, check.found)).collect();
        assert!(found[0].starts_with("web1: SSH key: ") && found[0].ends_with("file not found"));
        assert_eq!(found[1], "web2: SSH on 127.81.0.1:1: TCP refused");
        assert!(!home.layout().cluster(&name).directory().exists());
    }
}

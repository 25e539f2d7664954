//! The words for lost hosts, and for the end of their replacement.

use std::path::Path;

use skep_cluster::{
    Cluster, ClusterError,
    error::RecoveryError,
    recovery::{ReplacementReport, check_replaced, list_unreachable_hosts},
};
use skep_model::MachineName;

use crate::{
    advice::{advise_replacing, name_option},
    failure::{Exit, Failure},
};

/// Converts an error. If existing hosts are unreachable, they are its likely cause, and the advice is about them.
pub async fn explain_lost_hosts(cluster: &Cluster, error: ClusterError) -> Failure {
    let may_be_lost = matches!(
        error,
        ClusterError::NoManager { .. }
            | ClusterError::NoSwarm { .. }
            | ClusterError::Recovery(
                RecoveryError::ManagersMayRun { .. }
                    | RecoveryError::TooFewMachines { .. }
                    | RecoveryError::SwarmRuns { .. }
            )
    );
    let hosts = if may_be_lost { list_unreachable_hosts(cluster).await } else { Vec::new() };
    let mut failure = Failure::from(error);
    if !hosts.is_empty() {
        failure.fix = Some(advise_replacing(&hosts).into());
    }
    failure
}

/// Completes the failure of a replacement with what has happened, and how to continue.
pub fn repeat_replacement(cluster: &Cluster, failure: Failure) -> Failure {
    if check_replaced(cluster).is_ok() {
        return failure.or_fix("`skep status` shows what is left to repair");
    }
    if failure.exit == Exit::Interrupted {
        return failure.or_fix("run the command again to continue");
    }
    let failure = failure.or_fix("correct the cause, and run the command again to continue");
    Failure { exit: Exit::Partly, ..failure }
}

/// Returns the last lines of a replacement.
pub fn describe_replacement(
    cluster: &Cluster,
    report: &ReplacementReport,
    file: Option<&Path>,
) -> Vec<String> {
    let option = name_option(&cluster.record().name);
    let outcome = if report.is_canceled { "canceled" } else { "complete" };
    let mut lines = vec![format!("The replacement is {outcome}.")];
    if let Some(file) = file.map(Path::display) {
        lines.extend(
            report.removed.iter().map(|name| format!("Remove the node {name} from {file}.")),
        );
        lines.extend(
            report
                .promoted
                .iter()
                .map(|name| format!("Give {name} `role = \"manager\"` in {file}.")),
        );
    }
    if !report.waiting.is_empty() {
        let names = Vec::from_iter(report.waiting.iter().map(String::as_str)).join(", ");
        lines.push(format!("Run `skep up{option}` to start {names}."));
    }
    lines
}

/// Returns the line with the address of the proxy's host.
pub fn describe_entrance((name, address): &(MachineName, std::net::Ipv4Addr)) -> String {
    format!("The proxy is on {name}: point your DNS records to {address}")
}

/// Returns the line with the addresses of several entrances.
#[doc(hidden)]
pub fn describe_entrances(entrances: &[(MachineName, std::net::Ipv4Addr)]) -> String {
    let each =
        Vec::from_iter(entrances.iter().map(|(name, address)| format!("{name} ({address})")));
    format!(
        "The entrances are {}: give these addresses to your load balancer or DNS",
        each.join(", ")
    )
}

//! Proves that overlay traffic passes between existing hosts. Swarm lists a node as ready without it.
//!
//! Each node has a network namespace in the overlay network `ingress`, so the proof needs no image and no container.

mod ingress;
mod local;

use std::time::Duration;

use futures_util::future::try_join_all;
use serde_json::Value;
use skep_access::{
    ClusterError,
    connect::nodes::{NodeEngine, SwarmAccess},
    store::network::{ENCRYPTED_OPTION, NetworkSettings},
};
use skep_context::{Context, scaled};
use skep_guest::Command;
use skep_model::{Advice, Reason};
use skep_service::{
    Kind,
    stack::{Action, Plan},
};
use skep_swarm::{Availability, NodeState};
use tokio_util::sync::CancellationToken;

#[doc(hidden)]
pub use self::ingress::{contradicts_keys, is_ingress_outdated, list_overlays};
pub use self::local::{encrypt_ingress, has_encrypted_ingress, read_settings};

const SEND: &str = include_str!("overlay/send.sh");

/// The file has the ID of a node that has passed. A reboot, which may load other firewall rules, removes it.
const MARK: &str = "/run/skep-overlay-checked";

const CHECKING: &str = "checking the overlay network";

/// Nodes that have missed a message compare their tables every 30 s.
const REQUIRED_TIMEOUT: Duration = Duration::from_secs(35);

/// A mere warning must not delay a fix for long.
const OPTIONAL_TIMEOUT: Duration = Duration::from_secs(5);

/// A node in the ingress network.
struct Endpoint {
    name: String,
    address: String,
    /// The number of nodes that it knows of through port 7946, including itself.
    peers: usize,
    is_encrypted: bool,
}

/// Checks the traffic between all active hosts, unless each has passed before. A fault is an error before the first
/// deployment of a stack. Otherwise it is a warning, so that it never prevents a fix or a rollback.
///
/// # Errors
/// [`ClusterError::Guarded`] with the port or the MTU; [`ClusterError::Cancelled`].
pub async fn check_overlay(
    access: &SwarmAccess,
    plan: &Plan,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let nodes = list_active(access);
    let has_hosts =
        access.cluster.as_ref().is_some_and(|one| !one.record().driver.features().makes_machines);
    if !has_hosts || nodes.len() < 2 {
        return Ok(());
    }
    let is_required =
        plan.steps.iter().all(|step| step.kind != Kind::Service || step.action == Action::Create);
    let timeout = scaled(if is_required { REQUIRED_TIMEOUT } else { OPTIONAL_TIMEOUT });
    match find_fault(access, &nodes, timeout, context).await {
        Ok(None) | Err(ClusterError::NoLogin { .. }) => {}
        Ok(Some(reason)) if is_required => return Err(ClusterError::refusal_for(reason)),
        Ok(Some(reason)) => context.events.warn("", reason),
        Err(error) if error.is_cancelled() => return Err(error),
        Err(error) => context.events.warn("", format!("cannot check the overlay network: {error}")),
    }
    Ok(())
}

/// Tests the traffic between all active hosts. With `replaces_ingress`, that network first gets the cluster's settings.
///
/// # Errors
/// [`ClusterError::Guarded`] with the fault; errors of the hosts and their engines.
#[doc(hidden)]
pub async fn configure_overlay(
    access: &SwarmAccess,
    settings: &NetworkSettings,
    replaces_ingress: bool,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let cancel = context.cancel;
    let nodes = Vec::from_iter(&access.reached);
    let forget = Command::script(CHECKING, r#"rm -f "$1""#).arg(MARK);
    run_each(access, &nodes, vec![forget; nodes.len()], cancel).await?;
    // An interrupted run may have left the swarm without that network.
    if replaces_ingress
        || ingress::find_ingress(&list_overlays(&access.manager, cancel).await?).is_none()
    {
        let step = context.events.step("", "creating the network ingress");
        step.end_with(ingress::replace_ingress(access, settings, context).await)?;
    }
    ingress::await_nodes(access, true, context).await?;
    let nodes = list_active(access);
    if nodes.len() > 1
        && let Some(reason) = find_fault(access, &nodes, scaled(REQUIRED_TIMEOUT), context).await?
    {
        return Err(ClusterError::refusal_for(reason));
    }
    Ok(())
}

fn list_active(access: &SwarmAccess) -> Vec<&NodeEngine> {
    let is_active = |reached: &&NodeEngine| {
        let mut own = access.nodes.iter().filter(|node| node.id == reached.id);
        own.any(|node| node.state == NodeState::Ready && node.availability == Availability::Active)
    };
    access.reached.iter().filter(is_active).collect()
}

async fn find_fault(
    access: &SwarmAccess,
    nodes: &[&NodeEngine],
    timeout: Duration,
    context: Context<'_>,
) -> Result<Option<Reason>, ClusterError> {
    let cancel = context.cancel;
    let for_marks = |script| {
        let command = Command::script(CHECKING, script).arg(MARK);
        Vec::from_iter(nodes.iter().map(|node| command.clone().arg(node.id.as_str())))
    };
    let marks = run_each(access, nodes, for_marks(r#"grep -sx -- "$2" "$1" || :"#), cancel).await?;
    if marks.iter().all(|mark| !mark.is_empty()) {
        return Ok(None);
    }
    let step = context.events.step("", CHECKING);
    // A node is ready a moment before it is in that network. The list reports one that stays outside.
    if list_overlays(&access.manager, cancel).await?.iter().any(|one| one["Name"] == "ingress") {
        let _ = ingress::await_nodes(access, true, context.within(timeout)).await;
    }
    let endpoints = list_endpoints(nodes, cancel).await?;
    let send = Command::script(CHECKING, SEND)
        .arg(timeout.as_secs().to_string())
        .arg(endpoints.iter().any(|one| one.is_encrypted).to_string())
        .args(endpoints.iter().map(|one| &one.address))
        .deadline(timeout + Duration::from_secs(30));
    let results = run_each(access, nodes, vec![send; nodes.len()], cancel).await?;
    let swarm: Value = access.manager.get_json("/swarm", &[], cancel).await?;
    let port = swarm["DataPathPort"].as_u64().filter(|port| *port != 0).unwrap_or(4789);
    // The nodes may have learned of each other meanwhile.
    let fault = explain_results(&list_endpoints(nodes, cancel).await?, &results, port);
    match &fault {
        Some(reason) => step.failed(reason.text.as_str()),
        None => {
            run_each(access, nodes, for_marks(r#"echo "$2" >"$1""#), cancel).await?;
            step.done();
        }
    }
    Ok(fault)
}

async fn run_each(
    access: &SwarmAccess,
    nodes: &[&NodeEngine],
    commands: Vec<Command>,
    cancel: &CancellationToken,
) -> Result<Vec<String>, ClusterError> {
    let each = nodes.iter().zip(commands).map(|(node, command)| async move {
        Ok(access.run_query(node, &command.as_root(), cancel).await?.text())
    });
    try_join_all(Vec::from_iter(each)).await
}

async fn list_endpoints(
    nodes: &[&NodeEngine],
    cancel: &CancellationToken,
) -> Result<Vec<Endpoint>, ClusterError> {
    let each = nodes.iter().map(|node| async move {
        let name = node.name.clone();
        let network: Value = node.engine.get_json("/networks/ingress", &[], cancel).await?;
        let address = network["Containers"]["ingress-sbox"]["IPv4Address"].as_str();
        let Some((address, _)) = address.and_then(|address| address.split_once('/')) else {
            return Err(ClusterError::request(format!("{name} is not in the network ingress")));
        };
        Ok(Endpoint {
            name,
            address: address.into(),
            peers: network["Peers"].as_array().map_or(0, Vec::len),
            is_encrypted: !network["Options"][ENCRYPTED_OPTION].is_null(),
        })
    });
    try_join_all(Vec::from_iter(each)).await
}

/// Returns the first fault in `results`, which has the script's output for each endpoint.
fn explain_results(endpoints: &[Endpoint], results: &[String], port: u64) -> Option<Reason> {
    let find_pair = |word: &str| {
        endpoints.iter().zip(results).find_map(|(from, output)| {
            let is_named = |to: &&Endpoint| {
                output.lines().any(|line| line == format!("{} {word}", to.address))
            };
            Some((from, endpoints.iter().find(is_named)?))
        })
    };
    if let Some((from, to)) = find_pair("blocked") {
        let cause = match from.peers.min(to.peers) < endpoints.len() {
            true => "they do not find each other on TCP and UDP port 7946".into(),
            false if from.is_encrypted => {
                format!("encrypted packets (ESP, and UDP port {port}) get no answer")
            }
            false => format!("packets to UDP port {port} get no answer"),
        };
        let text =
            format!("containers on {} cannot reach those on {}: {cause}", from.name, to.name);
        let esp = if from.is_encrypted { "ESP (IP protocol 50), " } else { "" };
        let fix = format!(
            "allow {esp}UDP port {port}, and TCP and UDP port 7946, between all hosts, also in the firewall of their provider; a host with several addresses must send from that of its node"
        );
        return Some(Reason::new(text, Advice::from(fix)));
    }
    if let Some((node, _)) =
        endpoints.iter().zip(results).find(|(_, output)| output.contains("plain"))
    {
        let text =
            format!("{} sends the packets of an encrypted network without encryption", node.name);
        return Some(Reason::new(
            text,
            Advice::from("load the kernel module xt_bpf on that host, and restart its engine"),
        ));
    }
    let (from, to) = find_pair("small")?;
    let text = format!(
        "large packets of containers on {} do not reach {}: the network between the hosts has a smaller MTU than they assume",
        from.name, to.name
    );
    let fix = "set `mtu` in the table [network] to the MTU of the network between the hosts";
    Some(Reason::new(text, Advice::from(fix)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_names_its_hosts_and_the_port_or_the_mtu() {
        let explain = |peers, result: &str| {
            let endpoints = [2, 22].map(|number| Endpoint {
                name: format!("web{number}"),
                address: format!("10.0.0.{number}"),
                peers,
                is_encrypted: false,
            });
            let results =
                [result, "passed"].map(|word| format!("10.0.0.2 passed\n10.0.0.22 {word}\n"));
            explain_results(&endpoints, &results, 4790).map(|reason| reason.text)
        };
        assert_eq!(explain(2, "passed"), None);
        assert!(explain(2, "passed\nplain").unwrap().contains("without encryption"));
        for (peers, result, cause) in
            [(2, "blocked", "UDP port 4790"), (1, "blocked", "7946"), (2, "small", "MTU")]
        {
            let text = explain(peers, result).unwrap();
            assert!(["web2 ", "web22:", cause].iter().all(|part| text.contains(part)), "{text}");
        }
    }
}

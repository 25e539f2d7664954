//! Gives the network `ingress` the options of its cluster. No network can be changed, so it is created again.

use std::time::Duration;

use futures_util::future::try_join_all;
use serde_json::{Value, json};
use skep_access::{
    ClusterError,
    connect::nodes::{NodeEngine, SwarmAccess},
    store::network::{ENCRYPTED_OPTION, MTU_OPTION, NetworkKeys, NetworkSettings},
};
use skep_context::{Context, Polled, break_if, poll_for};
use skep_engine::Engine;
use skep_swarm::{NodeUpdate, Swarm};
use tokio_util::sync::CancellationToken;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

const ATTACH_LABEL: &str = "skep.joining-ingress";

/// Returns the overlay networks that an engine knows.
///
/// # Errors
/// [`ClusterError::Engine`].
pub async fn list_overlays(
    engine: &Engine,
    cancel: &CancellationToken,
) -> Result<Vec<Value>, ClusterError> {
    let mut networks: Vec<Value> = engine.get_json("/networks", &[], cancel).await?;
    networks.retain(|network| network["Driver"] == "overlay");
    Ok(networks)
}

/// Returns whether an existing network contradicts the keys. The options that the network has of its `own` take precedence.
pub fn contradicts_keys(network: &Value, own: &Value, keys: NetworkKeys) -> bool {
    let is_plain = network["Options"][ENCRYPTED_OPTION].is_null();
    let mtu = network["Options"][MTU_OPTION].as_str().unwrap_or("1500");
    own[ENCRYPTED_OPTION].is_null() && keys.encrypt == Some(is_plain)
        || own[MTU_OPTION].is_null() && keys.mtu.is_some_and(|wanted| mtu.parse() != Ok(wanted))
}

/// Returns whether the ingress network among `networks` contradicts the keys, or cannot serve for their test.
pub fn is_ingress_outdated(networks: &[Value], keys: NetworkKeys) -> bool {
    let ingress = find_ingress(networks);
    let is_needed = keys.encrypt == Some(true) || keys.mtu.is_some();
    ingress.is_some_and(|one| contradicts_keys(one, &Value::Null, keys))
        || is_needed && ingress.is_none_or(|one| one["Name"] != "ingress")
}

pub(super) fn find_ingress(networks: &[Value]) -> Option<&Value> {
    networks.iter().find(|network| network["Ingress"] == true)
}

pub(super) async fn replace_ingress(
    access: &SwarmAccess,
    settings: &NetworkSettings,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let cancel = context.cancel;
    let networks = list_overlays(&access.manager, cancel).await?;
    if find_ingress(&networks).is_some() && !is_ingress_outdated(&networks, settings.keys) {
        return Ok(());
    }
    let mut new = json!({"Name": "ingress", "Driver": "overlay", "Ingress": true});
    settings.add_options(&mut new);
    if let Some(old) = find_ingress(&networks) {
        new["IPAM"] = json!({"Config": old["IPAM"]["Config"]});
        let path = format!("/networks/{}", old["Id"].as_str().unwrap_or_default());
        access.manager.delete(&path, &[], cancel).await?;
    }
    // A node that learns of both changes at once would keep the namespace of the old network.
    await_nodes(access, false, context).await?;
    Ok(access.services().create_network(&new, cancel).await.map(drop)?)
}

/// Waits until all nodes are in the ingress network, or until none is.
pub(super) async fn await_nodes(
    access: &SwarmAccess,
    are_attached: bool,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let cancel = context.cancel;
    let polled =
        poll_for("the network ingress", cancel, POLL_INTERVAL, context.deadline(), || async move {
            let each = access.reached.iter().map(|node| async move {
                match are_attached {
                    true => attach_node(&access.manager, node, cancel).await,
                    false => Ok(inspect_ingress(node, cancel).await?.is_none()),
                }
            });
            Ok::<_, ClusterError>(break_if(
                !try_join_all(Vec::from_iter(each)).await?.contains(&false),
            ))
        });
    match polled.await? {
        Polled::Met(()) => Ok(()),
        Polled::Late(()) => Err(ClusterError::refusal(
            "not all nodes have followed the change of the network ingress",
            "run the command again, or restart the engines",
        )),
        Polled::Cancelled(()) => Err(ClusterError::Cancelled),
    }
}

async fn inspect_ingress(
    node: &NodeEngine,
    cancel: &CancellationToken,
) -> Result<Option<Value>, ClusterError> {
    match node.engine.get_json("/networks/ingress", &[], cancel).await {
        Err(error) if matches!(error.api(), Some((404, _))) => Ok(None),
        network => Ok(Some(network?)),
    }
}

/// Returns whether a node is in the ingress network. Otherwise it sets and removes a label of the node, for two reasons.
/// The managers only attach a node when it is updated or gets a task. And an engine can create the network before it has
/// stored its address there, which fails; it only tries again when its node differs (moby, `executor.Configure`).
async fn attach_node(
    manager: &Engine,
    node: &NodeEngine,
    cancel: &CancellationToken,
) -> Result<bool, ClusterError> {
    if inspect_ingress(node, cancel)
        .await?
        .is_some_and(|one| one["Containers"]["ingress-sbox"].is_object())
    {
        return Ok(true);
    }
    let swarm = Swarm::new(manager);
    let add = NodeUpdate {
        label_add: [(ATTACH_LABEL.into(), String::new())].into(),
        ..NodeUpdate::default()
    };
    let remove = NodeUpdate { label_rm: [ATTACH_LABEL.into()].into(), ..NodeUpdate::default() };
    swarm.update(&node.id, &add, cancel).await?;
    swarm.update(&node.id, &remove, cancel).await?;
    Ok(false)
}

#[cfg(test)]
mod tests {
    use skep_engine::fake::FakeEngine;

    use super::*;

    #[tokio::test]
    async fn a_node_outside_of_the_network_is_changed_and_restored() {
        let own = json!({"zone": "a"});
        let marked = json!({"zone": "a", ATTACH_LABEL: ""});
        let node =
            |labels| (200, json!({"ID": "n", "Version": {"Index": 1}, "Spec": {"Labels": labels}}));
        let fake = FakeEngine::start([
            ("GET /nodes/n", vec![node(&own), node(&marked)]),
            ("POST /nodes/n/update", vec![(200, Value::Null)]),
        ])
        .await;
        let id = serde_json::from_value(json!("n")).unwrap();
        let node = NodeEngine { id, name: "web1".into(), engine: fake.engine.clone() };
        assert!(!attach_node(&fake.engine, &node, &CancellationToken::new()).await.unwrap());
        let sent = fake.asked().into_iter().filter_map(|one| one.body.get("Labels").cloned());
        assert_eq!(Vec::from_iter(sent), [marked, own]);
    }
}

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
use tokio_util::sync::CancellationToken;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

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

/// Returns whether a node is in the ingress network. Otherwise it updates the node without a change, because the managers
/// only attach a node when it is updated or gets a task.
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
    let path = format!("/nodes/{}", node.id);
    let object: Value = manager.get_json(&path, &[], cancel).await?;
    let version = object["Version"]["Index"].to_string();
    match manager
        .post_json(&format!("{path}/update"), &[("version", &version)], &object["Spec"], cancel)
        .await
    {
        // Another update has the same effect.
        Err(error) if error.api().is_some_and(|(_, text)| text.contains("out of sequence")) => {
            Ok(false)
        }
        updated => Ok(updated.map(|_| false)?),
    }
}

//! Resolves the existing hosts of a file with the user's SSH configuration.

use std::path::{Path, PathBuf};

use futures_util::future::join_all;
use skep_access::ClusterError;
use skep_context::Context;

use crate::file::{Address, Node};

/// Gives each node with a host its address, its route and its first existing key.
pub(super) async fn resolve_hosts(
    nodes: &mut [Node],
    known_hosts: Option<PathBuf>,
    home_directory: Option<&Path>,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let each = nodes
        .iter_mut()
        .map(|node| resolve_host(node, known_hosts.as_deref(), home_directory, context));
    join_all(Vec::from_iter(each)).await.into_iter().collect()
}

async fn resolve_host(
    node: &mut Node,
    known_hosts: Option<&Path>,
    home_directory: Option<&Path>,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let Some(address) = &node.host else { return Ok(()) };
    let (mut host, keys) = address.resolve_route(known_hosts, context.cancel).await?;
    // An address with a key is a complete login, which needs no configuration.
    if node.key.is_none() {
        let mut route = host.route();
        route.alias.get_or_insert_with(|| host.address.to_string());
        host.jump = route.to_text();
    }
    let mut keys = keys.iter().filter_map(|key| match key.strip_prefix("~") {
        Ok(rest) => Some(home_directory?.join(rest)),
        Err(_) => Some(key.clone()),
    });
    node.key = node.key.take().or_else(|| keys.find(|key| key.is_file()));
    node.host = Some(Address::At(host));
    Ok(())
}

//! Resolves the existing hosts of a file with the user's SSH configuration.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
};

use futures_util::future::join_all;
use skep_access::{ClusterError, store::user_ssh::UserSsh};
use skep_context::Context;
use skep_guest::Route;

use super::ClusterFile;
use crate::file::{Address, Node, ResolvedHost};

/// The hosts that one command has resolved. It reads its file several times, and each lookup starts `ssh`.
#[derive(Debug, Clone, Default)]
pub struct HostCache(Arc<Mutex<BTreeMap<String, ResolvedHost>>>);

impl HostCache {
    async fn resolve(
        &self,
        address: &Address,
        known_hosts: Option<PathBuf>,
        context: Context<'_>,
    ) -> Result<ResolvedHost, ClusterError> {
        let lock = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = lock().get(&address.to_string()) {
            return Ok(known.clone());
        }
        let resolved = address.resolve_route(known_hosts.as_deref(), context.cancel).await?;
        lock().insert(address.to_string(), resolved.clone());
        Ok(resolved)
    }
}

impl ClusterFile {
    /// Resolves each host only once, instead of in every call.
    #[doc(hidden)]
    #[must_use]
    pub fn with_host_cache(mut self, cache: &HostCache) -> Self {
        self.host_cache = Some(cache.clone());
        self
    }

    /// Gives each node with a host its address and its first existing key. Returns the rest of their logins.
    pub(super) async fn resolve_hosts(
        &self,
        nodes: &mut [Node],
        home_directory: Option<&Path>,
        context: Context<'_>,
    ) -> Result<Arc<UserSsh>, ClusterError> {
        let each = nodes.iter_mut().map(|node| self.resolve_host(node, home_directory, context));
        let routes = join_all(Vec::from_iter(each)).await;
        let mut ssh = UserSsh::new(home_directory);
        for (node, route) in nodes.iter().zip(routes) {
            if let (Some(Address::At(host)), Some(route)) = (&node.host, route?) {
                ssh.routes.insert((node.name.clone(), host.address), route);
            }
        }
        Ok(Arc::new(ssh))
    }

    async fn resolve_host(
        &self,
        node: &mut Node,
        home_directory: Option<&Path>,
        context: Context<'_>,
    ) -> Result<Option<Route>, ClusterError> {
        let Some(address) = &node.host else { return Ok(None) };
        let cache = self.host_cache.clone().unwrap_or_default();
        let ResolvedHost { host, route, keys } =
            cache.resolve(address, self.known_hosts(), context).await?;
        // An address with a key is a complete login, which needs no configuration.
        let route =
            route.or_else(|| node.key.is_none().then(|| Route::new(host.address.to_string())));
        let mut keys = keys.iter().filter_map(|key| match key.strip_prefix("~") {
            Ok(rest) => Some(home_directory?.join(rest)),
            Err(_) => Some(key.clone()),
        });
        node.key = node.key.take().or_else(|| keys.find(|key| key.is_file()));
        node.host = Some(Address::At(host));
        Ok(route)
    }
}

//! Keeps a cluster's [`Forwards`] open: one [`Relay`] through the engine, to a container in the cluster's network.

use std::{
    net::{Ipv4Addr, TcpListener},
    path::PathBuf,
};

use bollard::{
    models::{ContainerSummary, ContainerSummaryStateEnum},
    query_parameters::CreateContainerOptions,
};
use ipnet::Ipv4Net;
use skep_guest::Relay;
use skep_model::{Advice, ClusterName, Events, Port, Protocol, Reason};
use skep_store::{Layout, Lock};

use super::{
    ContainerDriver,
    api::api_error,
    attach::labeled_address,
    forwards::{BLOCK, Forward, Forwards, Purpose},
    objects, own_container, removal,
};
use crate::{
    MachineError, identity,
    storage::{self, DriverStorage},
    subnet,
};

/// The blocks of ports, by number: below those that systems assign automatically, and those of the driver `qemu`.
const BLOCKS: std::ops::Range<u16> = 20..39;

/// The store of a driver that can forward ports.
#[derive(Debug)]
pub(super) struct RelayStore {
    pub(super) storage: DriverStorage,
    runtime: PathBuf,
}

impl ContainerDriver {
    /// Lets the driver forward ports of 127.0.0.1, which it needs for published ports and for an engine in a virtual
    /// machine or on another host. `runtime` is the user's own directory for sockets.
    #[must_use]
    pub fn with_store(self, layout: Layout, runtime: PathBuf) -> Self {
        Self {
            relays: Some(RelayStore { storage: DriverStorage::new(layout, "container"), runtime }),
            ..self
        }
    }

    pub(super) fn read_forwards(&self, cluster: &ClusterName) -> Result<Forwards, MachineError> {
        let read = self.relays.as_ref().map(|store| store.storage.read_cluster(cluster));
        Ok(read.transpose()?.flatten().unwrap_or_default())
    }

    /// Gives a cluster a block of ports if this host has no route to its network.
    pub(super) async fn choose_route(
        &self,
        cluster: &ClusterName,
        subnet: Ipv4Net,
    ) -> Result<(), MachineError> {
        let Some(RelayStore { storage, .. }) = &self.relays else { return Ok(()) };
        let is_here =
            self.host_engine.socket.is_ok() && own_container::is_here(subnet::gateway(subnet));
        let is_remote = !is_here && self.own_container().await.is_none();
        self.host_engine.remember(storage.layout.root(), is_remote)?;
        if !is_remote || self.read_forwards(cluster)?.block.is_some() {
            return Ok(());
        }
        let others = storage.clusters::<Forwards>()?;
        let is_free = |block: &u16| {
            !others.iter().any(|(_, other)| other.block == Some(*block))
                && (*block..block + BLOCK)
                    .all(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok())
        };
        // Clusters of other stores may be stopped, so each store and cluster begins elsewhere.
        let start =
            identity::digest_number(&[&self.store, cluster.as_str()]) as usize % BLOCKS.len();
        let mut blocks = BLOCKS.cycle().skip(start).take(BLOCKS.len()).map(|number| number * BLOCK);
        let block = blocks.find(is_free).ok_or_else(|| MachineError::Host {
            action: format!("find ports of 127.0.0.1 for cluster {cluster}"),
            reason: Reason::new("all are in use", Advice::from("remove another cluster")),
        })?;
        Ok(storage.write_cluster(cluster, &Forwards { block: Some(block), list: Vec::new() })?)
    }

    /// Forwards the ports of a machine. The relay carries only TCP.
    pub(super) async fn forward_machine(
        &self,
        cluster: &ClusterName,
        address: Ipv4Addr,
        ports: &[Port],
        events: &Events,
    ) -> Result<(), MachineError> {
        let tcp: Vec<_> =
            ports.iter().copied().filter(|port| port.protocol == Protocol::Tcp).collect();
        let free =
            || Some(TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).ok()?.local_addr().ok()?.port());
        self.change_forwards(cluster, events, |all| all.add_machine(address, &tcp, free)).await
    }

    /// Changes a cluster's forwards, and makes the relay follow: it runs while there are forwards and a machine runs.
    /// Only a login that is unreachable is an error.
    pub(super) async fn change_forwards(
        &self,
        cluster: &ClusterName,
        events: &Events,
        change: impl Fn(&mut Forwards) + Send + Sync,
    ) -> Result<(), MachineError> {
        let Some(store) = &self.relays else { return Ok(()) };
        let changed = |mut forwards| {
            change(&mut forwards);
            forwards
        };
        let known = self.read_forwards(cluster)?;
        if known == Forwards::default() && changed(known).list.is_empty() {
            return Ok(());
        }
        let _lock = self.lock_relay(store, cluster).await?;
        let before = self.read_forwards(cluster)?;
        let after = changed(before.clone());
        if after != before {
            store.storage.write_cluster(cluster, &after)?;
        }
        let relay = self.find_relay(store, cluster);
        match Box::pin(self.apply_forwards(cluster, &relay, &before.list, &after.list, events))
            .await
        {
            Err(error) if after.block.is_none() => {
                let text = format!(
                    "published ports are not open at 127.0.0.1: {}",
                    Reason::of(&error).text
                );
                events.warn("", text);
                Ok(())
            }
            applied => applied,
        }
    }

    /// Starts a cluster's relay again after it has ended, for example with a restart of the engine or of this host.
    pub(super) async fn restore_relay(&self, cluster: &ClusterName) -> Result<(), MachineError> {
        let Some(store) = &self.relays else { return Ok(()) };
        if self.read_forwards(cluster)?.list.is_empty() {
            return Ok(());
        }
        // A relay that another command is starting has no ports yet.
        let lock = self.lock_relay(store, cluster).await?;
        if self.find_relay(store, cluster).is_running().await {
            return Ok(());
        }
        drop(lock);
        self.change_forwards(cluster, &Events::none(), |_| {}).await
    }

    /// Closes the ports of machines that no longer exist.
    pub(super) async fn close_forwards(&self, cluster: &ClusterName) -> Result<(), MachineError> {
        if self.read_forwards(cluster)?.list.is_empty() {
            return Ok(());
        }
        let machines = self.list_machines(cluster).await?;
        let remaining: Vec<_> =
            machines.iter().filter_map(labeled_address).map(|own| own.addr()).collect();
        self.change_forwards(cluster, &Events::none(), |all| all.retain_machines(&remaining)).await
    }

    /// Stops a cluster's relay and forgets its ports, before its network is removed.
    pub(super) async fn remove_relay(&self, cluster: &ClusterName) -> Result<(), MachineError> {
        let Some(store) = &self.relays else { return Ok(()) };
        if store.storage.cluster_record(cluster).exists() {
            self.stop_relay(cluster, &self.find_relay(store, cluster)).await?;
            skep_store::file::remove(&store.storage.cluster_record(cluster))?;
            skep_store::file::remove(&self.name_socket(store, cluster).with_extension("lock"))?;
        }
        Ok(())
    }

    async fn apply_forwards(
        &self,
        cluster: &ClusterName,
        relay: &Relay,
        before: &[Forward],
        after: &[Forward],
        events: &Events,
    ) -> Result<(), MachineError> {
        let machines = self.list_machines(cluster).await?;
        let running =
            machines.iter().find(|one| one.state == Some(ContainerSummaryStateEnum::RUNNING));
        let Some(machine) = running.filter(|_| !after.is_empty()) else {
            return self.stop_relay(cluster, relay).await;
        };
        let open = if relay.is_running().await {
            before
        } else {
            self.start_relay(cluster, relay, machine).await?;
            &[]
        };
        for old in open.iter().filter(|old| !after.contains(old)) {
            relay.close(old.port, old.target).await;
        }
        for new in after.iter().filter(|new| !open.contains(new)) {
            if relay.forward(new.port, new.target).await {
                continue;
            }
            let action = format!("open port 127.0.0.1:{}", new.port);
            let text = "another program uses it, or it needs a permission";
            if new.purpose == Purpose::Login {
                // The next command tries all ports again.
                relay.stop().await?;
                let reason = Reason::new(text, Advice::from("stop the program that uses the port"));
                return Err(MachineError::Host { action, reason });
            }
            events.warn("", format!("cannot {action}: {text}"));
        }
        Ok(())
    }

    async fn start_relay(
        &self,
        cluster: &ClusterName,
        relay: &Relay,
        machine: &ContainerSummary,
    ) -> Result<(), MachineError> {
        self.stop_relay(cluster, relay).await?;
        let action = || format!("connect to the network of cluster {cluster} through the engine");
        let shared = |source| MachineError::Shared { action: action(), source };
        let name = objects::relay_container(cluster).name;
        let command =
            self.host_engine.docker_command(&["start", "--attach", "--interactive", &name]);
        let command = command.map_err(|error| shared(error.into()))?;
        let options = CreateContainerOptions { name: Some(name), ..Default::default() };
        // The engine would assign the first free address, which may be that of a stopped machine.
        let address = labeled_address(machine).and_then(|own| own.hosts().next_back());
        let image = machine.image.as_deref().unwrap_or_default();
        let request = objects::relay_request(&self.store, cluster, image, address);
        let created =
            self.client().await.map_err(shared)?.create_container(Some(options), request).await;
        created.map_err(|error| shared(api_error("create a container")(error)))?;
        relay.start(&command).await.map_err(|error| MachineError::Host {
            action: action(),
            reason: Reason::new(
                Reason::of(&error).text,
                Advice::from(
                    "install the docker CLI; for an engine at ssh://, on the engine's host",
                ),
            ),
        })
    }

    async fn stop_relay(&self, cluster: &ClusterName, relay: &Relay) -> Result<(), MachineError> {
        relay.stop().await?;
        let resource = objects::relay_container(cluster);
        let removed = async {
            for found in self.list(cluster).await?.iter().filter(|found| found.resource == resource)
            {
                removal::remove_container(self.client().await?, &found.id).await?;
            }
            Ok(())
        };
        removed
            .await
            .map_err(|source| MachineError::Shared { action: format!("remove {resource}"), source })
    }

    fn find_relay(&self, store: &RelayStore, cluster: &ClusterName) -> Relay {
        Relay::new(self.name_socket(store, cluster))
    }

    fn name_socket(&self, store: &RelayStore, cluster: &ClusterName) -> PathBuf {
        let number = identity::digest_number(&[&self.store, cluster.as_str(), "relay"]);
        store.runtime.join(format!("{number:016x}.ssh"))
    }

    async fn lock_relay(
        &self,
        store: &RelayStore,
        cluster: &ClusterName,
    ) -> Result<Lock, MachineError> {
        Ok(storage::lock(&self.name_socket(store, cluster).with_extension("lock"), "").await?)
    }
}

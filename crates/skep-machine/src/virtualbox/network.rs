//! The host-only network of a cluster's machines and this host.
//!
//! On Linux and Windows, it is an interface of this host with the network's first address. macOS
//! has `hostonlynet` instead since VirtualBox 7.0. An existing one with the right addresses is used
//! and never removed. One that skep creates is removed with its cluster.
//!
//! skep's guest system has its address from its seed. boot2docker needs DHCP, so a DHCP server
//! reserves each machine's address.

use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
use skep_model::ClusterName;
use tokio_util::sync::CancellationToken;

use super::{
    Options, Os, VirtualBoxDriver,
    networks_conf::AllowedNetworks,
    parse::{self, HostOnly},
    program::Call,
    record::{Cluster, Wire},
    version::{NETS, RESTRICTED},
};
use crate::{
    MachineError,
    host::HostRoot,
    subnet::{self, Unusable},
    vbox_error::{Cause, VBoxError},
};

impl VirtualBoxDriver {
    /// Returns the existing host-only interfaces, or, on macOS since VirtualBox 7.0, networks.
    pub(super) async fn host_only(
        &self,
        cancel: &CancellationToken,
    ) -> Result<Vec<HostOnly>, VBoxError> {
        if self.has_nets(cancel).await? {
            let text = self.vbox.run(Call::new(["list", "hostonlynets"]), cancel).await?;
            return Ok(parse::host_only(&text, Wire::Net));
        }
        let text = self.vbox.run(Call::new(["list", "hostonlyifs"]), cancel).await?;
        Ok(parse::host_only(&text, Wire::Interface))
    }

    async fn has_nets(&self, cancel: &CancellationToken) -> Result<bool, VBoxError> {
        Ok(self.host.os == Os::Macos && self.vbox.find(cancel).await?.version >= NETS)
    }

    /// Returns the addresses that host-only interfaces can have; `None` for all.
    pub(super) async fn allowed(
        &self,
        cancel: &CancellationToken,
    ) -> Result<Option<AllowedNetworks>, VBoxError> {
        let version = self.vbox.find(cancel).await?.version;
        if self.host.os == Os::Windows || version < RESTRICTED || self.has_nets(cancel).await? {
            return Ok(None);
        }
        // If the file cannot be read, VirtualBox decides.
        Ok(AllowedNetworks::read(&self.host.root).ok())
    }

    /// Chooses the network for a new cluster. Also returns the interface that has it already, if there is one.
    pub(super) fn choose(
        &self,
        cluster: &ClusterName,
        wanted: Option<Ipv4Net>,
        there: &[HostOnly],
        allowed: Option<&AllowedNetworks>,
    ) -> Result<(Ipv4Net, Option<Wire>), MachineError> {
        let mut taken = self.other_networks(cluster)?;
        taken.extend(HostRoot::new(&self.host.root).routes().into_iter().filter(|route| {
            // Routes through the interfaces themselves are checked below.
            let is_through =
                |there: &HostOnly| route.by.ends_with(&format!(" {}", there.wire.name()));
            !there.iter().any(is_through)
        }));
        let interface = |there: &HostOnly, net| {
            let by = format!("the host-only interface {}", there.wire.name());
            subnet::Taken { subnet: net, by }
        };
        let is_allowed = |net| allowed.is_none_or(|allowed| allowed.has(net));
        let Some(wanted) = wanted.map(|net| net.trunc()) else {
            let nets = there.iter().filter_map(|one| Some(interface(one, one.address?.trunc())));
            taken.extend(nets);
            let free = subnet::choose_among(&taken, is_allowed).map(|net| (net, None));
            // docker-machine's users allow only its network, and have an interface with it. Others get the line to add.
            let usual = || self.choose(cluster, Options::default().network(), there, allowed);
            return free.or_else(|_| usual());
        };
        let has_it = |one: &&HostOnly| one.address.is_some_and(|net| net.trunc() == wanted);
        let with_it: Vec<&HostOnly> = there.iter().filter(has_it).collect();
        let others = there.iter().filter(|one| !has_it(one));
        taken.extend(others.filter_map(|one| Some(interface(one, one.address?.trunc()))));
        let net = subnet::accept(wanted, &taken)?;
        let refuse = |reason| Err(MachineError::Subnet { subnet: net, reason });
        match with_it[..] {
            [] => match allowed.filter(|allowed| !allowed.has(net)) {
                Some(allowed) => refuse(not_allowed(allowed, net)),
                None => Ok((net, None)),
            },
            [one] => {
                let address = one.address.map_or(net.addr(), |address| address.addr());
                if is_machines(net, address) {
                    let (interface, gateway) = (one.wire.name().to_owned(), subnet::gateway(net));
                    return refuse(Unusable::HostIsMachine { address, interface, gateway });
                }
                Ok((net, Some(one.wire.clone())))
            }
            [one, other, ..] => {
                refuse(Unusable::Twice(one.wire.name().to_owned(), other.wire.name().to_owned()))
            }
        }
    }

    /// Returns the networks of the store's other clusters on VirtualBox.
    fn other_networks(&self, cluster: &ClusterName) -> Result<Vec<subnet::Taken>, MachineError> {
        let all = self.storage.clusters::<Cluster>()?;
        let others = all.into_iter().filter(|(name, _)| name != cluster);
        let taken = |(name, other): (ClusterName, Cluster)| subnet::Taken {
            subnet: other.subnet,
            by: format!("the cluster {name}"),
        };
        Ok(others.map(taken).collect())
    }

    /// Creates the network of a cluster, or finds it.
    pub(super) async fn create_network(
        &self,
        cluster: &ClusterName,
        wanted: Option<Ipv4Net>,
        cancel: &CancellationToken,
    ) -> Result<Ipv4Net, MachineError> {
        let _lock = self.vbox.lock(cancel).await?;
        let found = self.storage.read_cluster(cluster)?;
        let refuse =
            |error| Self::refuse(&format!("create the network of cluster {cluster}"), error);
        let there = self.host_only(cancel).await.map_err(refuse)?;
        let record = match found {
            Some(record) => self.repair(cluster, record, &there, cancel).await?,
            None => {
                let allowed = self.allowed(cancel).await.map_err(refuse)?;
                let (net, wire) = self.choose(cluster, wanted, &there, allowed.as_ref())?;
                match wire {
                    Some(wire) => Cluster { subnet: net, wire, is_ours: false },
                    None => self.create_wire(cluster, net, cancel).await?,
                }
            }
        };
        self.storage.write_cluster(cluster, &record)?;
        Ok(record.subnet)
    }

    /// Repairs the network of a cluster if necessary: after a restart of the host, or a removal of
    /// the interface, it may be missing or have no address. Callers must not hold the lock.
    pub(super) async fn repair_network(
        &self,
        cluster: &ClusterName,
        cancel: &CancellationToken,
    ) -> Result<Cluster, MachineError> {
        let refuse =
            |error| Self::refuse(&format!("inspect the network of cluster {cluster}"), error);
        let record = self.cluster(cluster)?;
        let there = self.host_only(cancel).await.map_err(refuse)?;
        if is_whole(&record, &there) {
            return Ok(record);
        }
        let _lock = self.vbox.lock(cancel).await?;
        // The start of another machine may have repaired it in the meantime.
        let record = self.cluster(cluster)?;
        let there = self.host_only(cancel).await.map_err(refuse)?;
        let repaired = self.repair(cluster, record.clone(), &there, cancel).await?;
        if repaired != record {
            self.storage.write_cluster(cluster, &repaired)?;
        }
        Ok(repaired)
    }

    async fn repair(
        &self,
        cluster: &ClusterName,
        record: Cluster,
        there: &[HostOnly],
        cancel: &CancellationToken,
    ) -> Result<Cluster, MachineError> {
        if is_whole(&record, there) {
            return Ok(record);
        }
        let has_it = |one: &&HostOnly| one.address.is_some_and(|net| net.trunc() == record.subnet);
        if let Some(one) = there.iter().find(has_it) {
            return Ok(Cluster { subnet: record.subnet, wire: one.wire.clone(), is_ours: false });
        }
        // After a restart of the host, another cluster or program can have an interface of that name.
        if there.iter().any(|one| one.wire == record.wire && one.address.is_none()) {
            self.address(&record.wire, record.subnet, cancel).await?;
            return Ok(record);
        }
        self.create_wire(cluster, record.subnet, cancel).await
    }

    /// Creates an interface with an address, or a network, and records it.
    async fn create_wire(
        &self,
        cluster: &ClusterName,
        net: Ipv4Net,
        cancel: &CancellationToken,
    ) -> Result<Cluster, MachineError> {
        let refuse =
            |error| Self::refuse(&format!("create the network of cluster {cluster}"), error);
        let path = self.storage.cluster_record(cluster);
        if self.has_nets(cancel).await.map_err(refuse)? {
            let record =
                Cluster { subnet: net, wire: Wire::Net(format!("skep-{cluster}")), is_ours: true };
            self.storage.write_cluster(cluster, &record)?;
            let (lower, upper) = (subnet::gateway(net), nth_address(net, 99));
            let call = Call::new(["hostonlynet", "add", "--name", record.wire.name(), "--enable"])
                .words(["--netmask", &net.netmask().to_string()])
                .words(["--lower-ip", &lower.to_string(), "--upper-ip", &upper.to_string()]);
            self.vbox.run(call, cancel).await.map_err(refuse)?;
            return Ok(record);
        }
        let previous = self.storage.read_cluster::<Cluster>(cluster)?;
        // This must not be interrupted, because nothing else shows which cluster the interface belongs to.
        let whole = CancellationToken::new();
        let before = self.host_only(cancel).await.map_err(refuse)?;
        let text = self.vbox.run(Call::new(["hostonlyif", "create"]), &whole).await;
        let text = text.map_err(refuse)?;
        // The output names it in a sentence in the user's language, so the lists are compared instead.
        let mut after =
            self.host_only(&whole).await.map_err(refuse)?.into_iter().map(|one| one.wire);
        let new = after.find(|wire| before.iter().all(|one| one.wire != *wire));
        let wire = new.ok_or_else(|| MachineError::Host {
            action: format!("create the network of cluster {cluster}"),
            reason: format!("VirtualBox does not list the new interface: {text:?}").into(),
        })?;
        let name = wire.name().to_owned();
        let record = Cluster { subnet: net, wire, is_ours: true };
        self.storage.write_cluster(cluster, &record)?;
        let addressed = async {
            self.forget_dhcp(&record.wire.network(), cancel).await.map_err(refuse)?;
            self.address(&record.wire, net, cancel).await
        };
        if let Err(error) = addressed.await {
            // It is useless without an address.
            let _ = self.vbox.run(Call::new(["hostonlyif", "remove", &name]), &whole).await;
            match previous {
                // Machines need it: their next start tries again.
                Some(previous) => self.storage.write_cluster(cluster, &previous)?,
                None => skep_store::file::remove(&path)?,
            }
            return Err(error);
        }
        Ok(record)
    }

    async fn address(
        &self,
        wire: &Wire,
        net: Ipv4Net,
        cancel: &CancellationToken,
    ) -> Result<(), MachineError> {
        let Wire::Interface(name) = wire else { return Ok(()) };
        let (ip, mask) = (subnet::gateway(net).to_string(), net.netmask().to_string());
        let words = ["hostonlyif", "ipconfig", name, "--ip", &ip, "--netmask", &mask];
        match self.vbox.run(Call::new(words), cancel).await {
            Ok(_) => Ok(()),
            Err(error) if error.cause() == Some(Cause::NotAllowed) => {
                let reason = match AllowedNetworks::read(&self.host.root) {
                    Ok(allowed) => not_allowed(&allowed, net),
                    Err(_) => Unusable::Refused(error),
                };
                Err(MachineError::Subnet { subnet: net, reason })
            }
            Err(error) => Err(Self::refuse(&format!("set the address of {name} to {ip}"), error)),
        }
    }

    /// Removes the DHCP server of an earlier interface with the same name, or one that was created
    /// beforehand, because it has other addresses.
    async fn forget_dhcp(
        &self,
        network: &str,
        cancel: &CancellationToken,
    ) -> Result<(), VBoxError> {
        let text = self.vbox.run(Call::new(["list", "dhcpservers"]), cancel).await?;
        if parse::dhcpservers(&text).iter().any(|server| server.network == network) {
            let call = Call::new(["dhcpserver", "remove", "--network", network]);
            self.vbox.run(call, cancel).await?;
        }
        Ok(())
    }

    /// Reserves an address for a machine that uses DHCP. Returns the network of the DHCP server, if there is one.
    pub(super) async fn lease(
        &self,
        cluster: &Cluster,
        uuid: &str,
        address: Ipv4Addr,
        cancel: &CancellationToken,
    ) -> Result<Option<String>, VBoxError> {
        let Wire::Interface(_) = &cluster.wire else { return Ok(None) };
        let (network, net) = (cluster.wire.network(), cluster.subnet);
        let text = self.vbox.run(Call::new(["list", "dhcpservers"]), cancel).await?;
        let server = parse::dhcpservers(&text).into_iter().find(|it| it.network == network);
        let is_right = |it: &parse::Dhcp| {
            it.is_enabled && it.address.is_some_and(|address| net.contains(&address.addr()))
        };
        if !server.as_ref().is_some_and(is_right) {
            // Other clients get addresses outside the range of machines.
            let [own, lower, upper] =
                [2, 200, 254].map(|place| nth_address(net, place).to_string());
            let verb = if server.is_some() { "modify" } else { "add" };
            let call = Call::new(["dhcpserver", verb, "--network", &network])
                .words(["--server-ip", &own, "--netmask", &net.netmask().to_string()])
                .words(["--lower-ip", &lower, "--upper-ip", &upper, "--enable"]);
            self.vbox.run(call, cancel).await?;
        }
        let address = address.to_string();
        let call = Call::new(["dhcpserver", "modify", "--network", &network]).words([
            "--vm",
            uuid,
            "--nic",
            "2",
            "--fixed-address",
            &address,
        ]);
        self.vbox.run(call, cancel).await?;
        // A running server must reload its settings; a stopped one returns an error.
        let restart = Call::new(["dhcpserver", "restart", "--network", &network]);
        let _ = self.vbox.run(restart, cancel).await;
        Ok(Some(network))
    }

    /// Removes a cluster's network if skep created it and no other machine uses it.
    pub(super) async fn remove_network(
        &self,
        cluster: &ClusterName,
        cancel: &CancellationToken,
    ) -> Result<(), MachineError> {
        let path = self.storage.cluster_record(cluster);
        let Some(record) = self.storage.read_cluster::<Cluster>(cluster)? else { return Ok(()) };
        if record.is_ours {
            let _lock = self.vbox.lock(cancel).await?;
            match self.remove_wire(&record, cancel).await {
                // Without VirtualBox, its networks do not exist either.
                Ok(()) | Err(VBoxError::Missing) => {}
                Err(error) => {
                    return Err(Self::refuse(&format!("remove {}", record.wire.name()), error));
                }
            }
        }
        Ok(skep_store::file::remove(&path)?)
    }

    async fn remove_wire(
        &self,
        record: &Cluster,
        cancel: &CancellationToken,
    ) -> Result<(), VBoxError> {
        let name = record.wire.name();
        let there = self.host_only(cancel).await?;
        let others = self.vms(cancel).await?;
        // If it has other addresses now, or other machines, it no longer belongs to the cluster.
        let is_used = others.iter().any(|vm| vm.networks.iter().any(|other| other == name));
        let is_it = |one: &HostOnly| {
            one.wire == record.wire && one.address.is_none_or(|net| net.trunc() == record.subnet)
        };
        if is_used || !there.iter().any(is_it) {
            return Ok(());
        }
        match &record.wire {
            Wire::Net(_) => {
                let call = Call::new(["hostonlynet", "remove", "--name", name]);
                self.vbox.run(call, cancel).await?;
            }
            Wire::Interface(_) => {
                self.forget_dhcp(&record.wire.network(), cancel).await?;
                self.vbox.run(Call::new(["hostonlyif", "remove", name]), cancel).await?;
            }
        }
        Ok(())
    }
}

/// Returns whether the recorded network exists, with its addresses.
fn is_whole(record: &Cluster, there: &[HostOnly]) -> bool {
    there.iter().any(|one| {
        one.wire == record.wire && one.address.is_some_and(|net| net.trunc() == record.subnet)
    })
}

pub(super) fn nth_address(net: Ipv4Net, place: u32) -> Ipv4Addr {
    Ipv4Addr::from(u32::from(net.network()) + place)
}

/// Returns whether an address is in the range of machines.
fn is_machines(net: Ipv4Net, address: Ipv4Addr) -> bool {
    (0..subnet::MAX_MACHINES).any(|place| subnet::machine_address(net, place) == Some(address))
}

/// Returns the error for a network that VirtualBox does not allow.
fn not_allowed(allowed: &AllowedNetworks, net: Ipv4Net) -> Unusable {
    Unusable::NotAllowed { allowed: allowed.describe(), fix: allowed.fix(net) }
}

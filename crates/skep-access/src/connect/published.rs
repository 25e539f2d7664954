//! How this host reaches published ports, and whether a machine's kernel supports the routing mesh.

use std::{
    net::{SocketAddr, SocketAddrV4},
    time::Duration,
};

use skep_guest::Command;
use skep_model::{Port, Protocol};
use tokio_util::sync::CancellationToken;

use crate::{Cluster, ClusterError, MachineRecord};

const QUERY_TIMEOUT: Duration = Duration::from_secs(15);

impl Cluster {
    /// Returns whether this host reaches only forwarded ports of the machines, at other addresses than the nodes do.
    pub fn forwards_ports(&self) -> bool {
        let record = self.record();
        record.driver.features().forwards_ports
            || self.home().provider(record.driver).is_relayed(&record.name)
    }

    /// Returns the address at which this host reaches a TCP port of a machine.
    ///
    /// # Errors
    /// [`ClusterError::NotForwarded`] if the port is not forwarded to this host, with the fix; as
    /// [`Cluster::reach`].
    pub fn published_address(
        &self,
        machine: &MachineRecord,
        port: u16,
    ) -> Result<SocketAddr, ClusterError> {
        let host = self.reach(machine)?.host;
        let record = self.record();
        let driver = self.home().provider(record.driver);
        let forwarded = if driver.is_relayed(&record.name) {
            driver.find_relayed_port(
                &record.name,
                SocketAddrV4::new(self.cluster_address(machine)?, port),
            )
        } else if machine.options.features().forwards_ports {
            let leads =
                |forward: &&Port| forward.protocol == Protocol::Tcp && forward.machine == port;
            record.publish.iter().find(leads).map(|forward| forward.host)
        } else {
            Some(port)
        };
        match forwarded {
            Some(port) => Ok(SocketAddr::new(host, port)),
            None => {
                let machine = machine.name.clone();
                let cluster = record.name.clone();
                Err(ClusterError::NotForwarded { machine, cluster, port })
            }
        }
    }

    /// Returns whether a machine's kernel has IPVS. Without it, an engine can join a swarm, but does not
    /// respond on ports of the routing mesh. `/proc/net/ip_vs` appears once the engine has used IPVS.
    ///
    /// # Errors
    /// [`ClusterError::Guest`].
    pub async fn has_ipvs(
        &self,
        machine: &MachineRecord,
        cancel: &CancellationToken,
    ) -> Result<bool, ClusterError> {
        let guest = self.guest(machine, cancel).await?;
        let look = Command::new("test").args(["-e", "/proc/net/ip_vs"]).deadline(QUERY_TIMEOUT);
        Ok(guest.run_any(&look, cancel).await?.code == 0)
    }
}

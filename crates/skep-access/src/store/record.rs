//! The record of a cluster: `clusters/NAME/cluster.json`, schema 1.

use std::{collections::BTreeSet, net::Ipv4Addr};

use ipnet::Ipv4Net;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};
use skep_machine::{DriverKind, DriverOptions, System, subnet};
use skep_model::{ClusterName, MachineName, Mount, Port, Role, Size};
use skep_pki::{Anchor, AnchorName, CaCertificate};
use skep_store::{Damage, StoreError};
use skep_swarm::NodeId;

use crate::{EngineOptions, Home, error::conflict::Conflict};

/// The newest schema of `cluster.json` that this program supports.
pub const SCHEMA: u64 = 1;

/// The desired state of a cluster. Written before anything is created, so that an interrupted `up` can be resumed, and
/// `down` knows what to remove.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
// The implementations below also check the drivers of its machines.
#[serde(remote = "Self")]
pub struct ClusterRecord {
    pub schema: u64,
    pub name: ClusterName,
    pub driver: DriverKind,
    /// The network of its machines, once it exists.
    pub subnet: Option<Ipv4Net>,
    /// Its machines, in the order of the requests.
    pub machines: Vec<MachineRecord>,
    /// The CA certificates that every machine trusts from the start, each as a PEM block.
    pub ca_certificates: Vec<CaCertificate>,
    /// The CA certificates that every machine trusts for one registry.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub registry_certificates: Vec<Anchor>,
    /// The size of its machines. The driver chooses omitted values.
    #[serde(default)]
    pub size: Size,
    /// The published ports of its machines, in addition to SSH and the engine.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub publish: Vec<Port>,
    /// The mounted directories of this host, for machines without their own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub mounts: Vec<Mount>,
    /// The ID of the swarm that its machines were last seen in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub swarm: Option<String>,
    /// The docker contexts that were created for it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub contexts: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub registry: Option<Registry>,
    /// The stacks that were deployed from its file.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stacks: Vec<String>,
    /// The name in its cluster file, if it differs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub of_file: Option<ClusterName>,
    /// Whether it is a clone whose swarm still has the original's CA and join tokens. They are rotated once it is up.
    #[serde(default, skip_serializing_if = "is_default")]
    pub shares_secrets: bool,
}

/// A cluster's registry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Registry {
    /// The machine that runs it, and stores its images.
    pub machine: MachineName,
    /// Its port, on every machine and on this host.
    pub port: u16,
    /// The URL of the registry that provides images that were not pushed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upstream: Option<String>,
}

impl Registry {
    /// Returns the prefix of its images' names: `localhost:5000`.
    pub fn address(&self) -> String {
        format!("localhost:{}", self.port)
    }

    /// Returns the URL that engines query first.
    pub fn mirror(&self) -> String {
        let path = if self.upstream.is_some() { "/hub/" } else { "" };
        format!("http://127.0.0.1:{}{path}", self.port)
    }
}

/// A machine of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineRecord {
    pub name: MachineName,
    /// The desired role in the swarm, or the last known one. A machine without a role was created individually
    /// (`skep machine create`), and only joins a swarm on request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<Role>,
    /// The last known ID of its node. Roles, labels and availability are only in the swarm. The ID distinguishes a
    /// machine that has left, or whose entry was removed, from one of another swarm.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeId>,
    /// Its place in the network, which determines its address.
    pub place: usize,
    /// Its address among the nodes, if its place does not determine it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<Ipv4Addr>,
    /// Its size. Omitted values are the cluster's.
    #[serde(default, skip_serializing_if = "is_default")]
    pub size: Size,
    /// Its driver, which is the cluster's, with the options of this machine.
    #[serde(default = "stored::none", skip_serializing_if = "stored::is_none", with = "stored")]
    pub options: DriverOptions,
    #[serde(default, skip_serializing_if = "is_default")]
    pub engine: EngineOptions,
    /// The mounted directories of this host, instead of the cluster's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mounts: Option<Vec<Mount>>,
    /// The digest of the last script that has succeeded in it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub script: Option<String>,
    /// The certificates that only this machine trusts, in addition to the cluster's.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub certificates: Vec<Anchor>,
    /// The certificates of the cluster that this machine does not trust.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub without: Vec<AnchorName>,
}

impl MachineRecord {
    /// Returns a machine with a role, place and driver, without other settings.
    pub fn new(
        name: MachineName,
        role: Option<Role>,
        place: usize,
        driver: impl Into<DriverOptions>,
    ) -> Self {
        Self {
            name,
            role,
            node: None,
            place,
            address: None,
            size: Size::default(),
            options: driver.into(),
            engine: EngineOptions::default(),
            mounts: None,
            script: None,
            certificates: Vec::new(),
            without: Vec::new(),
        }
    }

    /// Returns the address of an existing host for SSH, which is usually its public one.
    #[doc(hidden)]
    pub fn ssh_address(&self) -> Option<Ipv4Addr> {
        Some(self.options.login()?.address)
    }

    /// Returns its operating system.
    pub fn system(&self) -> System {
        self.options.features().system
    }
}

/// The stored form of a machine's options: an object with the driver's name. Omitted for a machine without options.
/// QEMU's are in a record of that driver.
mod stored {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};
    use skep_machine::{DriverOptions, none::EngineUrl, ssh::Host, virtualbox};

    #[derive(Serialize, Deserialize)]
    #[serde(rename_all = "lowercase")]
    enum Stored {
        Virtualbox(Box<virtualbox::Options>),
        Ssh(Host),
        None(EngineUrl),
    }

    fn to_stored(options: &DriverOptions) -> Option<Stored> {
        match options.clone() {
            DriverOptions::Container | DriverOptions::Qemu(_) => None,
            DriverOptions::Virtualbox(options) => options.map(Stored::Virtualbox),
            DriverOptions::Ssh(host) => host.map(Stored::Ssh),
            DriverOptions::None(url) => url.map(Stored::None),
        }
    }

    /// Returns the value for options that are not stored, until the cluster's driver is known.
    pub(super) fn none() -> DriverOptions {
        DriverOptions::Container
    }

    pub(super) fn is_none(options: &DriverOptions) -> bool {
        to_stored(options).is_none()
    }

    pub(super) fn serialize<S: Serializer>(
        options: &DriverOptions,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        to_stored(options).serialize(to)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<DriverOptions, D::Error> {
        Ok(match Stored::deserialize(from)? {
            Stored::Virtualbox(options) => DriverOptions::Virtualbox(Some(options)),
            Stored::Ssh(host) => DriverOptions::Ssh(Some(host)),
            Stored::None(url) => DriverOptions::None(Some(url)),
        })
    }
}

impl Serialize for ClusterRecord {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        Self::serialize(self, to)
    }
}

impl<'de> Deserialize<'de> for ClusterRecord {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let mut record = Self::deserialize(from)?;
        for machine in &mut record.machines {
            if machine.options == stored::none() {
                machine.options = record.driver.into();
            }
            let of = machine.options.kind();
            let own = record.driver;
            if of != own {
                let name = &machine.name;
                let reason = format!("machine {name} uses driver {of}, but its cluster uses {own}");
                return Err(D::Error::custom(reason));
            }
        }
        Ok(record)
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl ClusterRecord {
    /// Returns a cluster without machines.
    pub fn new(name: ClusterName, driver: DriverKind) -> Self {
        Self {
            of_file: None,
            schema: SCHEMA,
            name,
            driver,
            subnet: None,
            machines: Vec::new(),
            ca_certificates: Vec::new(),
            registry_certificates: Vec::new(),
            size: Size::default(),
            publish: Vec::new(),
            mounts: Vec::new(),
            swarm: None,
            contexts: Vec::new(),
            registry: None,
            stacks: Vec::new(),
            shares_secrets: false,
        }
    }

    /// Reads the record of a cluster; `None` if the cluster does not exist.
    ///
    /// # Errors
    /// As [`skep_store::read_record`]; [`Damage::Lost`] if the record is missing although there are machines:
    /// [`rebuild`](crate::rebuild::rebuild) writes it again.
    pub fn load(home: &Home, name: &ClusterName) -> Result<Option<Self>, StoreError> {
        let files = home.layout().cluster(name);
        let read = || skep_store::read_record(&files.record(), SCHEMA);
        match read()? {
            // Read again, because another command may have created the cluster since.
            None if !files.machine_names()?.is_empty() => match read()? {
                None if !files.machine_names()?.is_empty() => {
                    Err(StoreError::Damaged { path: files.record(), reason: Damage::Lost })
                }
                found => Ok(found),
            },
            found => Ok(found),
        }
    }

    /// Writes the record.
    ///
    /// # Errors
    /// As [`skep_store::write_record`].
    pub fn save(&self, home: &Home) -> Result<(), StoreError> {
        skep_store::write_record(&home.layout().cluster(&self.name).record(), self)
    }

    /// Returns a machine by name, or by `CLUSTER/MACHINE`. Ignores case, as for all host names.
    pub fn machine(&self, name: &str) -> Option<&MachineRecord> {
        let name = match name.split_once('/') {
            Some((cluster, machine)) if cluster == self.name.as_str() => machine,
            _ => name,
        };
        self.machines.iter().find(|machine| machine.name.as_str().eq_ignore_ascii_case(name))
    }

    /// Returns the directories of this host that are mounted in a machine.
    pub fn mounts_of<'a>(&'a self, machine: &'a MachineRecord) -> &'a [Mount] {
        machine.mounts.as_deref().unwrap_or(&self.mounts)
    }

    /// Returns the addresses of its machines among the nodes, as the swarm writes them.
    pub fn addresses(&self) -> BTreeSet<String> {
        let addresses = self.machines.iter().filter_map(|machine| self.address(machine));
        addresses.map(|address| address.to_string()).collect()
    }

    /// Adds ports that the machines publish, each once.
    pub fn add_publish(&mut self, ports: &[Port]) -> Result<(), Conflict> {
        for port in ports {
            let taken = |other: &&Port| other.host == port.host && other.protocol == port.protocol;
            match self.publish.iter().find(taken) {
                Some(other) if other != port => {
                    return Err(Conflict::Published { port: *port, other: *other });
                }
                Some(_) => {}
                None => self.publish.push(*port),
            }
        }
        Ok(())
    }

    /// Returns the first place in the network that no machine has.
    pub fn free_place(&self) -> usize {
        let taken = |place| self.machines.iter().any(|machine| machine.place == place);
        (0..).find(|&place| !taken(place)).unwrap_or_default()
    }

    /// Returns a machine's address among the nodes, once the cluster has a network.
    pub fn address(&self, machine: &MachineRecord) -> Option<Ipv4Addr> {
        machine.address.or_else(|| subnet::machine_address(self.subnet?, machine.place))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a record as stores have it. Every version of the program must read and write it.
    fn stored(driver: &str, options: &str) -> String {
        format!(
            r#"{{"schema":1,"name":"lab","driver":"{driver}","subnet":"10.9.0.0/24","machines":[{{"name":"web1","place":0{options}}}],"ca_certificates":[],"size":{{}}}}"#
        )
    }

    #[test]
    fn stored_records_are_read_and_written_as_they_are() {
        let virtualbox = r#","options":{"virtualbox":{"iso":{"boot2docker":"/b2d.iso"},"host_only":"192.168.99.1/24","host_only_nic":"82540EM","host_only_promiscuous":"deny","no_dhcp":false,"nat_nic":"virtio","host_dns_resolver":false,"dns_proxy":true,"share":"homes","ui":"headless","no_vtx_check":false,"import_vm":null}}"#;
        let ssh = r#","options":{"ssh":{"address":"10.9.0.7","ssh_port":22,"engine_port":2376,"user":"root"}}"#;
        let none = r#","options":{"none":"tcp://10.9.0.8:2376"}"#;
        let cases = [
            ("container", "", System::Skep),
            ("qemu", "", System::Skep),
            ("virtualbox", "", System::Skep),
            ("virtualbox", virtualbox, System::Boot2docker),
            ("ssh", ssh, System::Found),
            ("none", none, System::Nothing),
        ];
        for (driver, options, system) in cases {
            let text = stored(driver, options);
            let record: ClusterRecord = serde_json::from_str(&text).unwrap();
            let [machine] = &record.machines[..] else { panic!("{record:?}") };
            assert_eq!(machine.options.kind(), record.driver);
            assert_eq!(machine.options.kind().to_string(), driver);
            assert_eq!(machine.system(), system);
            assert_eq!(serde_json::to_string(&record).unwrap(), text);
        }
    }

    #[test]
    fn records_of_each_release_are_written_as_they_were() {
        let of_74f3903 = r#"{"schema":1,"name":"lab","driver":"container","subnet":"192.168.100.0/24","machines":[{"name":"manager1","role":"manager","place":0},{"name":"worker1","role":"worker","place":1}],"ca_certificates":[],"size":{}}"#;
        let of_5d01b9b = r#"{"schema":1,"name":"lab","driver":"container","subnet":"192.168.103.0/24","machines":[{"name":"manager1","role":"manager","node":"rb8kdcauv4eymlr7v6wlwoxn6","place":0},{"name":"worker1","role":"worker","node":"7x6gixl1aq2idcwjhi6zds5fi","place":1}],"ca_certificates":[],"size":{},"publish":[{"host":8080,"machine":8080,"protocol":"tcp"}],"mounts":[{"host":"/srv/source","machine":"/srv/data"}],"swarm":"o0ubmsuzbdt15ysh5t77iosch","registry":{"machine":"manager1","port":5999}}"#;
        for text in [of_74f3903, of_5d01b9b] {
            let record: ClusterRecord = serde_json::from_str(text).unwrap();
            assert_eq!(serde_json::to_string(&record).unwrap(), text);
        }
    }

    #[test]
    fn a_cluster_whose_record_is_lost_is_not_one_that_is_not_there() {
        let directory = tempfile::tempdir().unwrap();
        let home = Home::open(crate::Settings::of_test(directory.path())).unwrap();
        let name: ClusterName = "lab".parse().unwrap();
        assert!(ClusterRecord::load(&home, &name).unwrap().is_none());
        let files = home.layout().cluster(&name);
        let machine = files.machine(&"manager1".parse().unwrap());
        skep_store::file::create_private_dir(machine.directory()).unwrap();
        let lost = ClusterRecord::load(&home, &name).unwrap_err();
        assert!(matches!(lost, StoreError::Damaged { reason: Damage::Lost, .. }), "{lost}");
        ClusterRecord::new(name.clone(), DriverKind::Container).save(&home).unwrap();
        assert!(ClusterRecord::load(&home, &name).unwrap().is_some());
    }

    #[test]
    fn a_machine_of_another_driver_than_its_clusters_is_refused() {
        let text = stored("qemu", r#","options":{"none":"tcp://10.9.0.8:2376"}"#);
        let error = serde_json::from_str::<ClusterRecord>(&text).unwrap_err().to_string();
        assert!(error.contains("web1 uses driver none, but its cluster uses qemu"), "{error}");
    }
}

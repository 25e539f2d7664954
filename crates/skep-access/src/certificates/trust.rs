//! The CA certificates that machines should have, and those that they have.
//!
//! - The desired certificates are in the cluster's record, for all machines or for one. It is changed before any
//!   machine.
//! - The certificates of a machine are in a file in the store, written by the command that installs them. So outdated
//!   machines are known without a query, as is a certificate that was removed while a machine was off.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use skep_model::MachineName;
use skep_pki::{Anchor, AnchorName, CaCertificate, Registry};
use skep_store::StoreError;

use crate::{ClusterRecord, Home, MachineRecord};

/// The newest schema of `trust.json` this program knows.
const SCHEMA: u64 = 1;

/// The certificates of one machine: `trust.json` in its directory.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrustRecord {
    schema: u64,
    /// All that the machine may have, including those of interrupted installations.
    pub may_have: BTreeSet<AnchorName>,
    /// Those that it had when it was last updated.
    pub(crate) confirmed: BTreeSet<AnchorName>,
}

impl TrustRecord {
    pub(crate) fn just(names: BTreeSet<AnchorName>) -> Self {
        Self { schema: SCHEMA, may_have: names.clone(), confirmed: names }
    }

    /// Loads the certificates of a machine. `None` without a file: the machine still has the certificates that were
    /// desired when it was created.
    pub fn load(home: &Home, record: &ClusterRecord, machine: &MachineName) -> Option<Self> {
        let path = home.layout().cluster(&record.name).machine(machine).trust();
        // A damaged file counts as empty, and is replaced with the next update of the machine.
        skep_store::read_json(&path, SCHEMA).unwrap_or_else(|_| Some(Self::default()))
    }

    pub(crate) fn save(
        &self,
        home: &Home,
        record: &ClusterRecord,
        machine: &MachineName,
    ) -> Result<(), StoreError> {
        let path = home.layout().cluster(&record.name).machine(machine).trust();
        skep_store::write_json(&path, &Self { schema: SCHEMA, ..self.clone() })
    }
}

/// A machine whose CA certificates differ from the desired ones.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutdatedMachine {
    pub machine: MachineName,
    /// The subjects of missing certificates.
    pub lacks: Vec<String>,
    /// The certificates that are no longer desired, by the beginning of their fingerprint.
    pub still_has: Vec<String>,
}

impl std::fmt::Display for OutdatedMachine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let parts = [("lacks", &self.lacks), ("still trusts", &self.still_has)];
        let parts = parts.into_iter().filter(|(_, list)| !list.is_empty());
        let parts: Vec<_> =
            parts.map(|(verb, list)| format!("{verb} {}", list.join(", "))).collect();
        write!(f, "its CA certificates differ from the desired ones: it {}", parts.join(" and "))
    }
}

/// Returns the machines whose certificates differ from the desired ones. Reads only the store. Outdated machines are
/// updated when they are started, and by `up`.
pub fn outdated_machines(home: &Home, record: &ClusterRecord) -> Vec<OutdatedMachine> {
    let mut behind = Vec::new();
    for machine in &record.machines {
        let Some(given) = TrustRecord::load(home, record, &machine.name) else { continue };
        let desired = record.anchors_of(machine);
        let lacks = desired.iter().filter(|anchor| !given.confirmed.contains(&anchor.name()));
        let lacks: Vec<_> = lacks.map(|anchor| anchor.certificate.subject().to_owned()).collect();
        let names: BTreeSet<AnchorName> = desired.iter().map(Anchor::name).collect();
        let still_has = given.may_have.difference(&names).map(ToString::to_string);
        let still_has: Vec<_> = still_has.collect();
        if !lacks.is_empty() || !still_has.is_empty() {
            behind.push(OutdatedMachine { machine: machine.name.clone(), lacks, still_has });
        }
    }
    behind
}

/// Returns the system-wide CA certificates by fingerprint: the desired ones that all machines have, and the removed
/// ones that some machine may still have. Additional certificates of single machines are not included.
pub fn system_certificates(home: &Home, record: &ClusterRecord) -> BTreeMap<String, String> {
    let mut held = BTreeMap::new();
    let mut left = BTreeMap::new();
    for one in &record.ca_certificates {
        held.insert(one.fingerprint().to_owned(), one.subject().to_owned());
    }
    for machine in &record.machines {
        let Some(given) = TrustRecord::load(home, record, &machine.name) else { continue };
        let desired: BTreeSet<_> = record.anchors_of(machine).iter().map(Anchor::name).collect();
        for name in given.may_have.difference(&desired).filter(|name| name.registry.is_none()) {
            left.insert(name.fingerprint.clone(), name.to_string());
        }
        held.retain(|fingerprint, _| {
            let name = AnchorName { registry: None, fingerprint: fingerprint.clone() };
            given.confirmed.contains(&name)
        });
    }
    // A desired certificate counts as missing if one machine lacks it.
    left.retain(|fingerprint, _| {
        !record.ca_certificates.iter().any(|one| one.fingerprint() == fingerprint)
    });
    held.extend(left);
    held
}

/// Notes the current certificates of each machine where none are noted yet. Call it before the desired ones change.
pub fn note_before(home: &Home, record: &ClusterRecord) -> Result<(), StoreError> {
    for machine in &record.machines {
        let files = home.layout().cluster(&record.name).machine(&machine.name);
        // A machine that does not exist yet is created with the desired ones.
        if files.directory().exists() && TrustRecord::load(home, record, &machine.name).is_none() {
            let names = record.anchors_of(machine).iter().map(Anchor::name).collect();
            TrustRecord::just(names).save(home, record, &machine.name)?;
        }
    }
    Ok(())
}

/// The machines for which the desired certificates change.
#[derive(Debug, Clone, Copy)]
pub enum MachineSelection<'a> {
    All,
    These(&'a [MachineName]),
}

impl ClusterRecord {
    /// Returns the certificates that a machine should trust.
    pub fn anchors_of(&self, machine: &MachineRecord) -> Vec<Anchor> {
        let mut desired = Anchor::all_for(&self.ca_certificates, None);
        desired.extend(self.registry_certificates.iter().cloned());
        desired.retain(|anchor| !machine.without.contains(&anchor.name()));
        for own in &machine.certificates {
            add_once(&mut desired, own);
        }
        desired
    }

    /// Adds certificates to the desired ones.
    pub fn add_anchors(
        &mut self,
        certificates: &[CaCertificate],
        registry: Option<&Registry>,
        which: MachineSelection<'_>,
    ) {
        for anchor in Anchor::all_for(certificates, registry) {
            let name = anchor.name();
            match which {
                MachineSelection::All => {
                    self.add_for_all(&anchor);
                    for machine in &mut self.machines {
                        machine.certificates.retain(|own| *own != anchor);
                        machine.without.retain(|other| *other != name);
                    }
                }
                MachineSelection::These(names) => {
                    let for_all = self.is_for_all(&name);
                    for machine in selected_machines(&mut self.machines, names) {
                        machine.without.retain(|other| *other != name);
                        if !for_all {
                            add_once(&mut machine.certificates, &anchor);
                        }
                    }
                }
            }
        }
    }

    /// Removes certificates from the desired ones.
    pub fn remove_anchors(&mut self, anchors: &[AnchorName], which: MachineSelection<'_>) {
        for name in anchors {
            match which {
                MachineSelection::All => {
                    if name.registry.is_none() {
                        self.ca_certificates.retain(|own| own.fingerprint() != name.fingerprint);
                    }
                    self.registry_certificates.retain(|own| !own.is_named(name));
                    for machine in &mut self.machines {
                        machine.certificates.retain(|own| !own.is_named(name));
                        machine.without.retain(|other| other != name);
                    }
                }
                MachineSelection::These(names) => {
                    let for_all = self.is_for_all(name);
                    for machine in selected_machines(&mut self.machines, names) {
                        machine.certificates.retain(|own| !own.is_named(name));
                        if for_all {
                            add_once(&mut machine.without, name);
                        }
                    }
                }
            }
        }
    }

    /// Adds a certificate for all machines, except those that exclude it.
    pub fn add_for_all(&mut self, anchor: &Anchor) {
        match anchor.registry {
            None => add_once(&mut self.ca_certificates, &anchor.certificate),
            Some(_) => add_once(&mut self.registry_certificates, anchor),
        }
    }

    fn is_for_all(&self, name: &AnchorName) -> bool {
        match name.registry {
            None => self.ca_certificates.iter().any(|own| own.fingerprint() == name.fingerprint),
            Some(_) => self.registry_certificates.iter().any(|own| own.is_named(name)),
        }
    }
}

fn add_once<T: Clone + PartialEq>(list: &mut Vec<T>, one: &T) {
    if !list.contains(one) {
        list.push(one.clone());
    }
}

fn selected_machines<'a>(
    machines: &'a mut [MachineRecord],
    names: &[MachineName],
) -> impl Iterator<Item = &'a mut MachineRecord> {
    machines.iter_mut().filter(|machine| names.contains(&machine.name))
}

/// Earlier name of [`OutdatedMachine`].
#[doc(hidden)]
#[deprecated(note = "use `OutdatedMachine`")]
pub type Behind = OutdatedMachine;

/// Earlier name of [`outdated_machines`].
#[doc(hidden)]
#[deprecated(note = "use `outdated_machines`")]
pub use self::outdated_machines as behind;

#[cfg(test)]
mod tests;

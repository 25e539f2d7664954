//! The desired versions of engines.

use std::collections::BTreeMap;

use skep_model::{EngineVersion, MachineName};

/// A version for all machines, and others for single ones. Collect it from pairs of a machine, or `None` for all, and a
/// version.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EngineVersions(BTreeMap<Option<MachineName>, EngineVersion>);

impl EngineVersions {
    /// Returns the version for a machine, if it has one.
    pub fn of(&self, machine: &MachineName) -> Option<EngineVersion> {
        self.0.get(&Some(machine.clone())).or(self.0.get(&None)).copied()
    }

    /// Whether no machine has a version.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the machines that have a version of their own.
    pub fn list_machines(&self) -> impl Iterator<Item = &str> {
        self.0.keys().flatten().map(MachineName::as_str)
    }
}

impl FromIterator<(Option<MachineName>, EngineVersion)> for EngineVersions {
    fn from_iter<T: IntoIterator<Item = (Option<MachineName>, EngineVersion)>>(pairs: T) -> Self {
        Self(BTreeMap::from_iter(pairs))
    }
}

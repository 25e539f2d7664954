//! The engine versions that were chosen for a cluster's machines.

use skep_model::{EngineVersion, MachineName};
use skep_store::StoreError;

use crate::{
    Cluster,
    store::marks::{self, ChosenEngine},
};

impl Cluster {
    /// Returns the engine of a machine's guest system; `None` for the default.
    pub fn read_chosen_engine(
        &self,
        machine: &MachineName,
    ) -> Result<Option<EngineVersion>, StoreError> {
        Ok(marks::engine(&self.home().layout().cluster(&self.record().name), machine)
            .get()?
            .map(|chosen| chosen.version))
    }

    /// Records the engine of a machine's guest system; `None` for the default.
    pub fn save_chosen_engine(
        &self,
        machine: &MachineName,
        version: Option<EngineVersion>,
    ) -> Result<(), StoreError> {
        marks::engine(&self.home().layout().cluster(&self.record().name), machine)
            .set_or_clear(version.map(|version| ChosenEngine { version }))
    }

    /// Returns the engine for new machines without a requested one.
    pub fn read_first_engine(&self) -> Result<Option<EngineVersion>, StoreError> {
        self.record()
            .machines
            .first()
            .map_or(Ok(None), |first| self.read_chosen_engine(&first.name))
    }
}

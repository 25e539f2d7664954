//! Placeholder for a driver that this build does not have.

use std::{collections::BTreeMap, net::Ipv4Addr};

use async_trait::async_trait;
use skep_context::Context;
use skep_model::{Check, ClusterName, MachineName, MachineState};
use skep_store::Resource;

use crate::{
    DriverKind, DriverOptions, MachineError, MachineId, MachinePlan, Reach, Request, Work,
    roles::{Discovery, Lifecycle, Networking, PowerControl, Suspension},
};

/// A driver that rejects all operations.
#[derive(Debug)]
pub struct MissingDriver(pub DriverKind);

impl MissingDriver {
    fn text(&self) -> String {
        format!("this program was built without the driver {}", self.0)
    }

    fn refused(&self, action: &str) -> MachineError {
        MachineError::Host { action: action.to_owned(), reason: self.text().into() }
    }
}

#[async_trait]
impl Lifecycle for MissingDriver {
    async fn preflight(&self, _: &Request, _: Context<'_>) -> Vec<Check> {
        vec![Check::fail("driver", self.text(), "enable its Cargo feature")]
    }

    async fn create(&self, _: &MachinePlan, _: Work<'_>) -> Result<(), MachineError> {
        Err(self.refused("create the machine"))
    }

    async fn remove(&self, _: &MachineId, _: Work<'_>) -> Result<(), MachineError> {
        Err(self.refused("remove the machine"))
    }

    async fn remove_resource(
        &self,
        _: &ClusterName,
        _: &Resource,
        _: Work<'_>,
    ) -> Result<(), MachineError> {
        Err(self.refused("remove the machine"))
    }
}

#[async_trait]
impl PowerControl for MissingDriver {
    async fn start(&self, _: &MachineId, _: Context<'_>) -> Result<(), MachineError> {
        Err(self.refused("start the machine"))
    }

    async fn stop(&self, _: &MachineId, _: Context<'_>) -> Result<(), MachineError> {
        Err(self.refused("stop the machine"))
    }

    async fn kill(&self, _: &MachineId, _: Context<'_>) -> Result<(), MachineError> {
        Err(self.refused("stop the machine"))
    }

    async fn states(
        &self,
        _: &ClusterName,
    ) -> Result<BTreeMap<MachineName, MachineState>, MachineError> {
        Err(self.refused("list the machines"))
    }
}

impl Networking for MissingDriver {
    fn reach(&self, _: &MachineId, _: Ipv4Addr, _: &DriverOptions) -> Result<Reach, MachineError> {
        Err(self.refused("reach the machine"))
    }
}

#[async_trait]
impl Discovery for MissingDriver {
    fn resource(&self, id: &MachineId) -> Resource {
        Resource::new("machine", id.machine.as_str())
    }

    async fn resources(&self, _: &ClusterName) -> Result<Vec<Resource>, MachineError> {
        Err(self.refused("list the machines"))
    }
}

impl Suspension for MissingDriver {}

//! The earlier interface of drivers, and adapters in both directions. Nothing else uses them.

#![expect(deprecated, reason = "they use each other")]

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::Ipv4Addr,
    ops::Deref,
    path::Path,
    sync::Arc,
};

use async_trait::async_trait;
use ipnet::Ipv4Net;
use skep_context::Context;
use skep_guest::{Access, Guest};
use skep_model::{Check, ClusterName, Events, MachineName, MachineState, Port, Size};
use skep_store::Resource;
use tokio_util::sync::CancellationToken;

use crate::{
    DriverOptions, Inventory, MachineError, MachineId, MachinePlan, Provider, Reach, Readiness,
    Request, Work, roles,
};

/// All [`roles`] in one trait, which every [`Provider`] implements.
#[deprecated(note = "use `Provider` and its `roles`")]
#[async_trait]
pub trait Driver: fmt::Debug + Send + Sync {
    /// See [`roles::Lifecycle::preflight`].
    async fn preflight(&self, request: &Request, cancel: &CancellationToken) -> Vec<Check>;

    /// See [`roles::Lifecycle::prepare`].
    async fn prepare(
        &self,
        _cluster: &ClusterName,
        _wanted: Option<Ipv4Net>,
        _work: Work<'_>,
    ) -> Result<Option<Ipv4Net>, MachineError> {
        Ok(None)
    }

    /// See [`roles::Suspension::prepare_copy`].
    async fn prepare_copy(
        &self,
        _cluster: &ClusterName,
        _of: &Path,
        _work: Work<'_>,
    ) -> Result<(), MachineError> {
        Ok(())
    }

    /// See [`roles::Networking::reach`].
    fn reach(
        &self,
        _id: &MachineId,
        address: Ipv4Addr,
        _options: &DriverOptions,
    ) -> Result<Reach, MachineError> {
        Ok(Reach::direct(address))
    }

    /// See [`roles::Discovery::resource`].
    fn resource(&self, id: &MachineId) -> Resource;

    /// See [`roles::Networking::publish`].
    async fn publish(
        &self,
        _id: &MachineId,
        _ports: &[Port],
        _cancel: &CancellationToken,
    ) -> Result<(), MachineError> {
        Ok(())
    }

    /// See [`roles::Networking::forward_localhost`].
    async fn lead_localhost(
        &self,
        id: &MachineId,
        port: Option<u16>,
        _work: Work<'_>,
    ) -> Result<(), MachineError> {
        match port {
            None => Ok(()),
            Some(_) => Err(id.refuse("lead to", "its driver does not forward ports of 127.0.0.1")),
        }
    }

    /// See [`roles::Lifecycle::resize`].
    async fn resize(
        &self,
        id: &MachineId,
        _size: Size,
        _cancel: &CancellationToken,
    ) -> Result<bool, MachineError> {
        Err(id.refuse("resize", "its driver cannot resize machines"))
    }

    /// See [`roles::Lifecycle::create`].
    async fn create(&self, plan: &MachinePlan, work: Work<'_>) -> Result<(), MachineError>;

    /// See [`roles::PowerControl::start`].
    async fn start(&self, id: &MachineId, context: Context<'_>) -> Result<(), MachineError>;

    /// See [`roles::PowerControl::stop`].
    async fn stop(&self, id: &MachineId, cancel: &CancellationToken) -> Result<(), MachineError>;

    /// See [`roles::PowerControl::kill`].
    async fn kill(&self, id: &MachineId, cancel: &CancellationToken) -> Result<(), MachineError>;

    /// See [`roles::Suspension::suspend`].
    async fn suspend(
        &self,
        _ids: &[MachineId],
        _cancel: &CancellationToken,
    ) -> Result<(), MachineError> {
        Ok(())
    }

    /// See [`roles::Suspension::hold`].
    async fn hold(
        &self,
        ids: &[MachineId],
        cancel: &CancellationToken,
    ) -> Result<(), MachineError> {
        self.suspend(ids, cancel).await
    }

    /// See [`roles::Suspension::can_resume`].
    async fn can_resume(
        &self,
        _cluster: &ClusterName,
        _of: &Path,
        _cancel: &CancellationToken,
    ) -> Result<(), MachineError> {
        Ok(())
    }

    /// See [`roles::Suspension::has_capacity`].
    async fn carries(&self, _cluster: &ClusterName, _cancel: &CancellationToken) -> bool {
        true
    }

    /// See [`roles::PowerControl::states`].
    async fn states(
        &self,
        cluster: &ClusterName,
    ) -> Result<BTreeMap<MachineName, MachineState>, MachineError>;

    /// See [`roles::Discovery::inventory`].
    async fn inventory(&self, _cluster: &ClusterName) -> Result<Option<Inventory>, MachineError> {
        Ok(None)
    }

    /// See [`roles::Discovery::configured`].
    fn configured(
        &self,
        _cluster: &ClusterName,
    ) -> Result<BTreeMap<MachineName, DriverOptions>, MachineError> {
        Ok(BTreeMap::new())
    }

    /// See [`roles::Discovery::disks`].
    async fn disks(&self, cluster: &ClusterName) -> Result<BTreeSet<MachineName>, MachineError> {
        Ok(self.states(cluster).await?.into_keys().collect())
    }

    /// See [`roles::PowerControl::console`].
    async fn console(&self, _id: &MachineId) -> Result<String, MachineError> {
        Ok(String::new())
    }

    /// See [`roles::Lifecycle::remove`].
    async fn remove(&self, id: &MachineId, work: Work<'_>) -> Result<(), MachineError>;

    /// See [`roles::Discovery::resources`].
    async fn resources(&self, cluster: &ClusterName) -> Result<Vec<Resource>, MachineError>;

    /// See [`roles::Lifecycle::remove_resource`].
    async fn remove_resource(
        &self,
        cluster: &ClusterName,
        resource: &Resource,
        work: Work<'_>,
    ) -> Result<(), MachineError>;
}

/// A provider, or a pointer to one.
pub trait AsProvider: fmt::Debug + Send + Sync {
    /// Returns the provider.
    fn provider(&self) -> &dyn Provider;
}

impl<T: Provider> AsProvider for T {
    fn provider(&self) -> &dyn Provider {
        self
    }
}

/// A shared [`Provider`] as a [`Driver`].
#[derive(Debug)]
pub struct FromProvider(pub Arc<dyn Provider>);

impl AsProvider for FromProvider {
    fn provider(&self) -> &dyn Provider {
        self.0.as_ref()
    }
}

#[async_trait]
impl<T: AsProvider> Driver for T {
    async fn preflight(&self, request: &Request, cancel: &CancellationToken) -> Vec<Check> {
        self.provider().preflight(request, Context::new(&Events::none(), cancel)).await
    }

    async fn prepare(
        &self,
        cluster: &ClusterName,
        wanted: Option<Ipv4Net>,
        work: Work<'_>,
    ) -> Result<Option<Ipv4Net>, MachineError> {
        self.provider().prepare(cluster, wanted, work).await
    }

    async fn prepare_copy(
        &self,
        cluster: &ClusterName,
        of: &Path,
        work: Work<'_>,
    ) -> Result<(), MachineError> {
        self.provider().prepare_copy(cluster, of, work).await
    }

    fn reach(
        &self,
        id: &MachineId,
        address: Ipv4Addr,
        options: &DriverOptions,
    ) -> Result<Reach, MachineError> {
        self.provider().reach(id, address, options)
    }

    fn resource(&self, id: &MachineId) -> Resource {
        self.provider().resource(id)
    }

    async fn publish(
        &self,
        id: &MachineId,
        ports: &[Port],
        cancel: &CancellationToken,
    ) -> Result<(), MachineError> {
        self.provider().publish(id, ports, Context::new(&Events::none(), cancel)).await
    }

    async fn lead_localhost(
        &self,
        id: &MachineId,
        port: Option<u16>,
        work: Work<'_>,
    ) -> Result<(), MachineError> {
        self.provider().forward_localhost(id, port, work).await
    }

    async fn resize(
        &self,
        id: &MachineId,
        size: Size,
        cancel: &CancellationToken,
    ) -> Result<bool, MachineError> {
        self.provider().resize(id, size, Context::new(&Events::none(), cancel)).await
    }

    async fn create(&self, plan: &MachinePlan, work: Work<'_>) -> Result<(), MachineError> {
        self.provider().create(plan, work).await
    }

    async fn start(&self, id: &MachineId, context: Context<'_>) -> Result<(), MachineError> {
        self.provider().start(id, context).await
    }

    async fn stop(&self, id: &MachineId, cancel: &CancellationToken) -> Result<(), MachineError> {
        self.provider().stop(id, Context::new(&Events::none(), cancel)).await
    }

    async fn kill(&self, id: &MachineId, cancel: &CancellationToken) -> Result<(), MachineError> {
        self.provider().kill(id, Context::new(&Events::none(), cancel)).await
    }

    async fn suspend(
        &self,
        ids: &[MachineId],
        cancel: &CancellationToken,
    ) -> Result<(), MachineError> {
        self.provider().suspend(ids, Context::new(&Events::none(), cancel)).await
    }

    async fn hold(
        &self,
        ids: &[MachineId],
        cancel: &CancellationToken,
    ) -> Result<(), MachineError> {
        self.provider().hold(ids, Context::new(&Events::none(), cancel)).await
    }

    async fn can_resume(
        &self,
        cluster: &ClusterName,
        of: &Path,
        cancel: &CancellationToken,
    ) -> Result<(), MachineError> {
        self.provider().can_resume(cluster, of, Context::new(&Events::none(), cancel)).await
    }

    async fn carries(&self, cluster: &ClusterName, cancel: &CancellationToken) -> bool {
        self.provider().has_capacity(cluster, Context::new(&Events::none(), cancel)).await
    }

    async fn states(
        &self,
        cluster: &ClusterName,
    ) -> Result<BTreeMap<MachineName, MachineState>, MachineError> {
        self.provider().states(cluster).await
    }

    async fn inventory(&self, cluster: &ClusterName) -> Result<Option<Inventory>, MachineError> {
        self.provider().inventory(cluster).await
    }

    fn configured(
        &self,
        cluster: &ClusterName,
    ) -> Result<BTreeMap<MachineName, DriverOptions>, MachineError> {
        self.provider().configured(cluster)
    }

    async fn disks(&self, cluster: &ClusterName) -> Result<BTreeSet<MachineName>, MachineError> {
        self.provider().disks(cluster).await
    }

    async fn console(&self, id: &MachineId) -> Result<String, MachineError> {
        self.provider().console(id).await
    }

    async fn remove(&self, id: &MachineId, work: Work<'_>) -> Result<(), MachineError> {
        self.provider().remove(id, work).await
    }

    async fn resources(&self, cluster: &ClusterName) -> Result<Vec<Resource>, MachineError> {
        self.provider().resources(cluster).await
    }

    async fn remove_resource(
        &self,
        cluster: &ClusterName,
        resource: &Resource,
        work: Work<'_>,
    ) -> Result<(), MachineError> {
        self.provider().remove_resource(cluster, resource, work).await
    }
}

/// A pointer to a [`Driver`] as a [`Provider`].
#[derive(Debug)]
pub struct FromDriver<D>(pub D);

#[async_trait]
impl<D: Deref<Target: Driver> + Send + Sync> roles::Lifecycle for FromDriver<D> {
    async fn preflight(&self, request: &Request, context: Context<'_>) -> Vec<Check> {
        self.0.preflight(request, context.cancel).await
    }

    async fn prepare(
        &self,
        cluster: &ClusterName,
        wanted: Option<Ipv4Net>,
        work: Work<'_>,
    ) -> Result<Option<Ipv4Net>, MachineError> {
        self.0.prepare(cluster, wanted, work).await
    }

    async fn create(&self, plan: &MachinePlan, work: Work<'_>) -> Result<(), MachineError> {
        self.0.create(plan, work).await
    }

    async fn resize(
        &self,
        id: &MachineId,
        size: Size,
        context: Context<'_>,
    ) -> Result<bool, MachineError> {
        self.0.resize(id, size, context.cancel).await
    }

    async fn remove(&self, id: &MachineId, work: Work<'_>) -> Result<(), MachineError> {
        self.0.remove(id, work).await
    }

    async fn remove_resource(
        &self,
        cluster: &ClusterName,
        resource: &Resource,
        work: Work<'_>,
    ) -> Result<(), MachineError> {
        self.0.remove_resource(cluster, resource, work).await
    }
}

#[async_trait]
impl<D: Deref<Target: Driver> + Send + Sync> roles::PowerControl for FromDriver<D> {
    async fn start(&self, id: &MachineId, context: Context<'_>) -> Result<(), MachineError> {
        self.0.start(id, context).await
    }

    async fn stop(&self, id: &MachineId, context: Context<'_>) -> Result<(), MachineError> {
        self.0.stop(id, context.cancel).await
    }

    async fn kill(&self, id: &MachineId, context: Context<'_>) -> Result<(), MachineError> {
        self.0.kill(id, context.cancel).await
    }

    async fn states(
        &self,
        cluster: &ClusterName,
    ) -> Result<BTreeMap<MachineName, MachineState>, MachineError> {
        self.0.states(cluster).await
    }

    async fn console(&self, id: &MachineId) -> Result<String, MachineError> {
        self.0.console(id).await
    }
}

#[async_trait]
impl<D: Deref<Target: Driver> + Send + Sync> roles::Networking for FromDriver<D> {
    fn reach(
        &self,
        id: &MachineId,
        address: Ipv4Addr,
        options: &DriverOptions,
    ) -> Result<Reach, MachineError> {
        self.0.reach(id, address, options)
    }

    async fn publish(
        &self,
        id: &MachineId,
        ports: &[Port],
        context: Context<'_>,
    ) -> Result<(), MachineError> {
        self.0.publish(id, ports, context.cancel).await
    }

    async fn forward_localhost(
        &self,
        id: &MachineId,
        port: Option<u16>,
        work: Work<'_>,
    ) -> Result<(), MachineError> {
        self.0.lead_localhost(id, port, work).await
    }
}

#[async_trait]
impl<D: Deref<Target: Driver> + Send + Sync> roles::Discovery for FromDriver<D> {
    fn resource(&self, id: &MachineId) -> Resource {
        self.0.resource(id)
    }

    async fn resources(&self, cluster: &ClusterName) -> Result<Vec<Resource>, MachineError> {
        self.0.resources(cluster).await
    }

    async fn disks(&self, cluster: &ClusterName) -> Result<BTreeSet<MachineName>, MachineError> {
        self.0.disks(cluster).await
    }

    async fn inventory(&self, cluster: &ClusterName) -> Result<Option<Inventory>, MachineError> {
        self.0.inventory(cluster).await
    }

    fn configured(
        &self,
        cluster: &ClusterName,
    ) -> Result<BTreeMap<MachineName, DriverOptions>, MachineError> {
        self.0.configured(cluster)
    }
}

#[async_trait]
impl<D: Deref<Target: Driver> + Send + Sync> roles::Suspension for FromDriver<D> {
    async fn suspend(&self, ids: &[MachineId], context: Context<'_>) -> Result<(), MachineError> {
        self.0.suspend(ids, context.cancel).await
    }

    async fn hold(&self, ids: &[MachineId], context: Context<'_>) -> Result<(), MachineError> {
        self.0.hold(ids, context.cancel).await
    }

    async fn can_resume(
        &self,
        cluster: &ClusterName,
        of: &Path,
        context: Context<'_>,
    ) -> Result<(), MachineError> {
        self.0.can_resume(cluster, of, context.cancel).await
    }

    async fn prepare_copy(
        &self,
        cluster: &ClusterName,
        of: &Path,
        work: Work<'_>,
    ) -> Result<(), MachineError> {
        self.0.prepare_copy(cluster, of, work).await
    }

    async fn has_capacity(&self, cluster: &ClusterName, context: Context<'_>) -> bool {
        self.0.carries(cluster, context.cancel).await
    }
}

/// [`Readiness`] for a [`Driver`].
#[deprecated(note = "use `Readiness`")]
#[derive(Debug, Clone)]
pub struct Waiter<'a> {
    pub driver: &'a dyn Driver,
    pub id: MachineId,
    pub context: Context<'a>,
}

impl Waiter<'_> {
    /// See [`Readiness::ready`].
    pub async fn ready(&self, access: &Access) -> Result<Guest, MachineError> {
        Readiness::new(&FromDriver(self.driver), self.id.clone(), self.context).ready(access).await
    }

    /// See [`Readiness::while_it_runs`].
    pub async fn while_it_runs<T>(&self, wait: impl Future<Output = T>) -> Result<T, MachineError> {
        let driver = FromDriver(self.driver);
        Readiness::new(&driver, self.id.clone(), self.context).while_it_runs(wait).await
    }
}

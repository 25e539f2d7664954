//! Functions that execute a change at once. They are public in the modules of their subjects.

use std::collections::BTreeMap;

use serde_json::{Map, Value};
use skep_access::{
    Cluster, ClusterError, Home,
    connect::answers::{Answers, Scope},
};
use skep_context::Context;
use skep_lifecycle::{
    certificates::{Installed, Removal},
    guard::GuardApproval,
    machines::{switch::Power, switch_all::StandbyMode},
    restarts::RestartOptions,
};
use skep_model::{ClusterName, MachineName};
use skep_pki::{CaCertificate, Registry};

use super::{
    action::{MachineAction, plan_removal},
    machines as change,
    planned::Change,
};
use crate::{
    executor::Executor,
    images::registry::RegistryRequest,
    operation::{Operation, Order, Phase},
};

/// Changes the power state of machines in parallel; restarts follow the order of [`restarts`](crate::restarts).
/// Machines that are already in the desired state are success.
///
/// # Errors
/// [`ClusterError::NoMachine`], and [`ClusterError::Guarded`] unless forced, before anything
/// changes; [`ClusterError::Partly`] with the machines that failed; [`ClusterError::Store`] if
/// another command uses one of them; [`ClusterError::Cancelled`].
pub async fn power(
    cluster: &Cluster,
    names: &[String],
    power: Power,
    force: bool,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    change::machines(cluster, names, MachineAction::Power(power), force, context).execute().await
}

/// Stops or suspends a cluster. Machines that do not run remain unchanged.
///
/// # Errors
/// As [`can_rest`](crate::machines::standby::can_rest); [`ClusterError::Machine`] if one cannot be suspended, and all continue to run;
/// [`ClusterError::Partly`] with the machines that could not be stopped; [`ClusterError::Store`] if
/// another command uses one of them; [`ClusterError::Cancelled`].
pub async fn enter_standby(
    cluster: &Cluster,
    how: StandbyMode,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    change::stop(cluster, how, context).execute().await
}

/// Starts or resumes a cluster, and waits until all nodes are ready. Returns whether any machine was not running.
///
/// # Errors
/// [`ClusterError::Partly`] with the machines that did not start; [`ClusterError::NoManager`] and
/// [`ClusterError::Swarm`] if the nodes are not ready in time; [`ClusterError::Store`] if another
/// command uses one of them; [`ClusterError::Cancelled`].
pub async fn leave_standby(cluster: &Cluster, context: Context<'_>) -> Result<bool, ClusterError> {
    change::start(cluster, context).execute().await
}

/// Provisions existing machines again: certificates, settings, engine. The engines of managers restart one by one.
///
/// # Errors
/// [`ClusterError::NoMachine`], [`ClusterError::Store`], and [`ClusterError::Guarded`] unless
/// forced, before anything changes; [`ClusterError::Partly`] with the machines that could not be
/// provisioned; [`ClusterError::Cancelled`].
pub async fn provision(
    cluster: &Cluster,
    names: &[String],
    force: bool,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    change::machines(cluster, names, MachineAction::Provision, force, context).execute().await
}

/// Issues new TLS certificates for machines' engines, even if the current ones are not due for
/// renewal. With `client`, the store's client certificate is replaced first. A lost certificate
/// authority is also replaced: the other machines trust the new one once they get certificates from
/// it.
///
/// # Errors
/// As [`provision`].
pub async fn regenerate_certificates(
    cluster: &Cluster,
    names: &[String],
    client: bool,
    force: bool,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    change::machines(cluster, names, MachineAction::RenewCertificates { client }, force, context)
        .execute()
        .await
}

/// Upgrades machines' engines to the newest packages of their system.
///
/// # Errors
/// As [`provision`].
pub async fn upgrade(
    cluster: &Cluster,
    names: &[String],
    force: bool,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    change::machines(cluster, names, MachineAction::Upgrade, force, context).execute().await
}

/// Replaces the engine settings (keys of `daemon.json`) that an earlier call has written. Options
/// that were set with flags remain.
///
/// # Errors
/// As [`provision`]. An engine that rejects the settings keeps its current ones.
pub async fn configure(
    cluster: &Cluster,
    wanted: &BTreeMap<MachineName, Map<String, Value>>,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    cluster.machines(wanted.keys())?;
    let configure = |(machine, settings): (&MachineName, &Map<String, Value>)| {
        let keys = settings.keys().cloned().collect();
        Operation::ConfigureEngine { machine: machine.clone(), settings: settings.clone(), keys }
    };
    let phase = Phase::new(Order::Rolling(RestartOptions::default()), wanted.iter().map(configure));
    Change::of_phase(Executor::of_cluster(cluster, context), phase).execute().await
}

/// Removes machines that the guard has cleared, after they have left their swarm. The cluster is
/// removed with its last machine. With `force`, a machine that could not be removed is still
/// deleted from the store; a warning says that it may exist.
///
/// # Errors
/// [`ClusterError::NoMachine`] and [`ClusterError::Store`] (another command uses one of them)
/// before anything changes; [`ClusterError::NotRemoved`] with the machines that could not be
/// removed, after the others were; [`ClusterError::Cancelled`].
pub async fn remove(
    cluster: &Cluster,
    cleared: &GuardApproval,
    force: bool,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    remove_and_report(cluster, cleared, force, context).await.map(drop)
}

/// As [`remove`]. Returns the machines whose nodes remain in their swarm's list, because no manager could remove them.
///
/// # Errors
/// As [`remove`].
pub async fn remove_and_report(
    cluster: &Cluster,
    cleared: &GuardApproval,
    force: bool,
    context: Context<'_>,
) -> Result<Vec<MachineName>, ClusterError> {
    let executor = Executor::of_cluster(cluster, context).with_force(force || cleared.is_forced);
    let executor = executor.with_shown_effects(cleared.effects_are_known);
    Change::of_phase(executor, plan_removal(cluster, &cleared.machines, force)).execute().await
}

/// Makes every machine of a cluster leave its swarm, managers last. Returns the number of machines.
///
/// # Errors
/// [`ClusterError::Request`] before anything changes, if the swarm has managers outside the
/// cluster, or if a machine does not respond, which would later return as a node of the dissolved
/// swarm; [`ClusterError::Partly`] with the machines that did not leave: repeat the command to
/// resume.
pub async fn dissolve(
    home: &Home,
    name: &ClusterName,
    context: Context<'_>,
) -> Result<usize, ClusterError> {
    change::dissolve(home, name, context).execute().await
}

/// Installs CA certificates: system-wide, with a restart of the engine if one is new, or for one registry, without a
/// restart. With `drain`, tasks are moved to other nodes before their engine is restarted.
///
/// # Errors
/// [`ClusterError::NoMachine`], [`ClusterError::Store`]. The errors of single machines are in their answers.
pub async fn install_certificates(
    scope: Scope<'_>,
    certificates: &[CaCertificate],
    registry: Option<&Registry>,
    drain: bool,
) -> Result<Answers<Installed>, ClusterError> {
    super::certificates::install_certificates(scope, certificates, registry, drain).execute().await
}

/// Removes certificates, each selected by the beginning of its fingerprint or a part of its subject: from the running
/// machines now, and from the others when they are started. Machines may lack some of them.
///
/// # Errors
/// [`ClusterError::AmbiguousCertificate`] if a selector matches several; as [`install`](crate::certificates::install).
pub async fn remove_certificates(
    scope: Scope<'_>,
    selectors: &[String],
    registry: Option<&Registry>,
    drain: bool,
) -> Result<Removal, ClusterError> {
    super::certificates::remove_certificates(scope, selectors, registry, drain).execute().await
}

/// Creates a cluster's registry, or connects all machines to the existing one again.
///
/// # Errors
/// [`ClusterError::Request`] and [`ClusterError::Machine`] before anything is changed, if the registry is impossible;
/// [`ClusterError::Partly`] with each machine that does not reach it.
pub async fn create_registry(
    cluster: &Cluster,
    wanted: &RegistryRequest,
    context: Context<'_>,
) -> Result<skep_access::store::record::Registry, ClusterError> {
    super::registry::create_registry(cluster, wanted, context).execute().await
}

/// Removes a cluster's registry, with its images. Returns whether there was one.
///
/// # Errors
/// [`ClusterError::Partly`] with each machine that still uses it. The same call continues.
pub async fn remove_registry(
    cluster: &Cluster,
    context: Context<'_>,
) -> Result<bool, ClusterError> {
    Change::of_phase(Executor::of_cluster(cluster, context), Operation::RemoveRegistry)
        .execute()
        .await
}

/// Earlier name of [`enter_standby`].
#[doc(hidden)]
#[deprecated(note = "use `enter_standby`")]
pub use self::enter_standby as rest;

/// Earlier name of [`leave_standby`].
#[doc(hidden)]
#[deprecated(note = "use `leave_standby`")]
pub use self::leave_standby as wake;

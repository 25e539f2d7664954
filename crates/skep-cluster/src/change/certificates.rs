//! Changes of the certificates that machines trust.

use skep_access::{
    Cluster, ClusterError,
    connect::answers::{Answers, Scope},
    store::network::NetworkSettings,
};
use skep_context::Context;
use skep_lifecycle::{
    certificates::{Installed, Removal},
    restarts::RestartOptions,
};
use skep_pki::{CaCertificate, Registry};

use super::planned::Change;
use crate::{
    executor::Executor,
    operation::{Operation, Order, Phase},
};

/// Installs CA certificates: see [`install`](crate::certificates::install).
pub fn install_certificates<'a>(
    scope: Scope<'a>,
    roots: &'a [CaCertificate],
    registry: Option<&'a Registry>,
    drain: bool,
) -> Change<'a, Answers<Installed>> {
    let machines = scope.machines.to_vec();
    let certificates = roots.to_vec();
    let registry = registry.cloned();
    let operation = Operation::InstallCertificates { machines, certificates, registry, drain };
    Change::of_phase(Executor::of_cluster(scope.cluster, scope.context), operation)
}

/// Removes CA certificates: see [`remove`](crate::certificates::remove).
pub fn remove_certificates<'a>(
    scope: Scope<'a>,
    selectors: &'a [String],
    registry: Option<&'a Registry>,
    drain: bool,
) -> Change<'a, Removal> {
    let machines = scope.machines.to_vec();
    let selectors = selectors.to_vec();
    let registry = registry.cloned();
    let operation = Operation::RemoveCertificates { machines, selectors, registry, drain };
    Change::of_phase(Executor::of_cluster(scope.cluster, scope.context), operation)
}

/// Makes the engines of existing hosts refuse all client certificates. An engine has no revocation list, so each loses its
/// TLS port, and SSH remains the only way to reach it.
pub fn revoke_client_certificates<'a>(
    cluster: &'a Cluster,
    context: Context<'a>,
) -> Change<'a, ()> {
    Change::new(Executor::of_cluster(cluster, context), move || async move {
        let record = cluster.record();
        if !record.driver.is_public() {
            return Err(ClusterError::request(
                "only the engines of existing hosts work without client certificates",
            ));
        }
        let mut settings = NetworkSettings::load(cluster.home(), &record.name)?;
        settings.keys.engine_port = Some(false);
        let names = record.machines.iter().map(|machine| machine.name.clone());
        let ports = names.map(|machine| Operation::SetEnginePort { machine, is_open: false });
        Ok(vec![
            Operation::ConfigureNetwork {
                settings,
                is_upkeep: false,
                encrypts_by_default: false,
                addresses: Default::default(),
                newcomers: Vec::new(),
            }
            .into(),
            Phase::new(Order::Rolling(RestartOptions::default()), ports),
        ])
    })
}

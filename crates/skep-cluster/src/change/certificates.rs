//! Changes of the CA certificates that machines trust.

use skep_access::connect::answers::{Answers, Scope};
use skep_lifecycle::certificates::{Installed, Removal};
use skep_pki::{CaCertificate, Registry};

use super::planned::Change;
use crate::{executor::Executor, operation::Operation};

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

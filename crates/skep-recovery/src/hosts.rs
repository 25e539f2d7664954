//! The existing hosts of a desired state.

use skep_access::EngineOptions;
use skep_lifecycle::machines::NewMachine;
use skep_machine::DriverOptions;
use skep_model::ClusterName;
use skep_spec::{ClusterSpec, file::Address};

/// Returns the nodes of a spec as hosts to adopt.
pub fn list_hosts(name: &ClusterName, spec: &ClusterSpec) -> Vec<NewMachine> {
    let of = |node: &skep_spec::file::Node| NewMachine {
        cluster: Some(name.clone()),
        driver: Some(DriverOptions::Ssh(match &node.host {
            Some(Address::At(host)) => Some(host.clone()),
            _ => None,
        })),
        size: node.size,
        engine: EngineOptions {
            settings: node.engine.clone().unwrap_or_default().0,
            ..EngineOptions::default()
        },
        ca_certificates: spec.certificates.named().to_vec(),
        key: node.key.clone(),
        install_engine: true,
        ..NewMachine::new(node.name.clone(), name.clone())
    };
    spec.named().iter().map(of).collect()
}

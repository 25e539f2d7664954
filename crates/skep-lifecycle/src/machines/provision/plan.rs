//! The plan of a new machine: address, size, and the seed with its name, keys and certificates.

use std::net::Ipv4Addr;

use secrecy::SecretString;
use skep_access::{Cluster, ClusterError, MachineRecord, certificates::tls, engine_options};
use skep_machine::{MachinePlan, System};
use skep_os::{Seed, TlsFiles};
use skep_pki::Authority;

/// Returns the plan of a machine for its driver.
pub fn machine_plan(
    cluster: &Cluster,
    machine: &MachineRecord,
    authority: &Authority,
) -> Result<MachinePlan, ClusterError> {
    let record = cluster.record();
    let system = machine.system();
    Ok(MachinePlan {
        id: cluster.id(machine),
        address: match system {
            // A machine that is only an engine's URL has no address in the cluster.
            System::Nothing => Ipv4Addr::UNSPECIFIED,
            _ => cluster.cluster_address(machine)?,
        },
        seed: match system {
            System::Skep => build_seed(cluster, machine, authority)?,
            System::Boot2docker => cluster.login(machine).seed_without_host_key()?,
            System::Found | System::Nothing => no_seed(machine),
        },
        written: cluster.home().settings().now,
        size: machine.size.or(record.size),
        publish: record.publish.clone(),
        mounts: record.mounts_of(machine).to_vec(),
        options: machine.options.clone(),
        copy_of: None,
    })
}

/// Returns a machine's seed, without the network settings, which only the driver knows.
fn build_seed(
    cluster: &Cluster,
    machine: &MachineRecord,
    authority: &Authority,
) -> Result<Seed, ClusterError> {
    let mut seed = cluster.login(machine).seed(cluster.reach(machine)?)?;
    let names = tls::server_names(cluster, machine)?;
    let server = authority.issue_server(&names, cluster.home().settings().now)?;
    seed.tls = Some(TlsFiles {
        ca: authority.certificate_pem().to_owned(),
        certificate: server.certificate_pem,
        key: server.key_pem,
    });
    seed.engine_options = engine_options::daemon_json(&machine.engine)?;
    seed.certificates = cluster.record().anchors_of(machine);
    Ok(seed)
}

/// Returns an empty seed, for machines that do not read one.
fn no_seed(machine: &MachineRecord) -> Seed {
    Seed::new(machine.name.clone(), String::new(), SecretString::from(String::new()))
}

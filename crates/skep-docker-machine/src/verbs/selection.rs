//! Selects the machines for a command.

use skep_cluster::{Cluster, connect::find::everything};
use skep_model::Role;
use skep_terminal::{failure::Failure, persona::Persona, session::Session};

/// The default machine.
const DEFAULT_MACHINE: &str = "default";

/// The machines for a command: the named ones, else `default`.
///
/// # Errors
/// docker-machine's message for a missing machine.
pub(crate) fn named_or_default(
    session: Session<'_>,
    machines: &[String],
) -> Result<Vec<String>, Failure> {
    if !machines.is_empty() {
        return Ok(machines.to_vec());
    }
    if has_default(session)? {
        return Ok(vec![DEFAULT_MACHINE.to_owned()]);
    }
    let text = "Error: No machine name(s) specified and no \"default\" machine exists";
    Err(match session.persona {
        Persona::DockerMachine => Failure::failed(text),
        Persona::Skep => {
            Failure::usage("missing machine name").with_fix("`skep machine ls` lists the machines")
        }
    })
}

fn has_default(session: Session<'_>) -> Result<bool, Failure> {
    let everything = everything(&session.home()?)?;
    let is_in = |cluster: &Cluster| cluster.record().machine(DEFAULT_MACHINE).is_some();
    Ok(everything.clusters.iter().any(is_in))
}

/// The machine for a command: the named one, else `default`, else the only manager.
///
/// # Errors
/// As [`named_or_default`], and docker-machine's message if there are several.
pub(crate) fn named_one(session: Session<'_>, machines: &[String]) -> Result<String, Failure> {
    let is_there = !session.home()?.clusters()?.is_empty();
    if machines.is_empty() && session.persona == Persona::Skep && is_there && !has_default(session)?
    {
        return only_manager(&session.cluster()?);
    }
    match named_or_default(session, machines)?.as_slice() {
        [one] => Ok(one.clone()),
        _ => Err(match session.persona {
            Persona::DockerMachine => {
                Failure::failed("Error: Expected one machine name as an argument")
            }
            Persona::Skep => Failure::usage("this command takes one machine"),
        }),
    }
}

/// The only manager of a cluster, or the only machine of one without managers, with its cluster's name.
fn only_manager(cluster: &Cluster) -> Result<String, Failure> {
    let record = cluster.record();
    let managers = record.machines.iter().filter(|one| one.role == Some(Role::Manager));
    let mut meant: Vec<_> = managers.collect();
    if meant.is_empty() {
        meant = record.machines.iter().collect();
    }
    match meant.as_slice() {
        [only] => Ok(format!("{}/{}", record.name, only.name)),
        several => {
            let names: Vec<_> = several.iter().map(|machine| machine.name.as_str()).collect();
            Err(Failure::usage(format!("choose a machine: {}", names.join(", "))))
        }
    }
}

//! Selects the machines for a command.

use std::time::Duration;

use skep_cluster::{Cluster, connect::find::everything};
use skep_model::Role;
use skep_service::Services;
use tokio::time::timeout;

use crate::{
    context::{Context, project::find_in_stacks},
    failure::Failure,
    persona::Persona,
};

/// The default machine.
const DEFAULT_MACHINE: &str = "default";

/// The machines for a command: the named ones, else `default`.
///
/// # Errors
/// docker-machine's message for a missing machine.
pub(crate) fn named_or_default(
    context: &Context,
    machines: &[String],
) -> Result<Vec<String>, Failure> {
    if !machines.is_empty() {
        return Ok(machines.to_vec());
    }
    if has_default(context)? {
        return Ok(vec![DEFAULT_MACHINE.to_owned()]);
    }
    let text = "Error: No machine name(s) specified and no \"default\" machine exists";
    Err(match context.persona {
        Persona::DockerMachine => Failure::failed(text),
        Persona::Skep => {
            Failure::usage("missing machine name").with_fix("`skep machine ls` lists the machines")
        }
    })
}

fn has_default(context: &Context) -> Result<bool, Failure> {
    let everything = everything(&context.home()?)?;
    let is_in = |cluster: &Cluster| cluster.record().machine(DEFAULT_MACHINE).is_some();
    Ok(everything.clusters.iter().any(is_in))
}

/// The machine for a command: the named one, else `default`, else the only manager.
///
/// # Errors
/// As [`named_or_default`], and docker-machine's message if there are several.
pub(crate) fn named_one(context: &Context, machines: &[String]) -> Result<String, Failure> {
    let is_there = !context.home()?.clusters()?.is_empty();
    if machines.is_empty() && context.persona == Persona::Skep && is_there && !has_default(context)?
    {
        return only_manager(&context.cluster()?);
    }
    match named_or_default(context, machines)?.as_slice() {
        [one] => Ok(one.clone()),
        _ => Err(match context.persona {
            Persona::DockerMachine => {
                Failure::failed("Error: Expected one machine name as an argument")
            }
            Persona::Skep => Failure::usage("this command takes one machine"),
        }),
    }
}

/// Replaces the error for a missing machine if a service has that name: `skep logs web` and `skep ssh web`. `verb` is the
/// command of `skep service` for the same purpose.
pub(in crate::commands) async fn or_service(
    context: &Context,
    name: Option<&str>,
    verb: &str,
    ended: Result<(), Failure>,
) -> Result<(), Failure> {
    /// An unresponsive manager must not delay the original error for long.
    const QUERY_TIMEOUT: Duration = Duration::from_secs(3);

    let (Err(_), Some(name)) = (&ended, name) else { return ended };
    if context.selection.cluster_of(name).is_ok() {
        return ended;
    }
    // Without an answer, the original error stays.
    let is_service = async {
        let services = Services::new(&context.manager().await.ok()?);
        let all = services.list(&context.cancel).await.ok()?;
        let stacks = context.selection.list_project_stacks().unwrap_or_default();
        Some(
            all.iter().any(|service| service.spec.name == name)
                || !find_in_stacks(&all, &stacks, name).is_empty(),
        )
    };
    match timeout(QUERY_TIMEOUT, is_service).await {
        Ok(Some(true)) => Err(Failure::failed(format!("{name} is a service, not a machine"))
            .with_fix(format!("use `skep service {verb} {name}`"))),
        _ => ended,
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

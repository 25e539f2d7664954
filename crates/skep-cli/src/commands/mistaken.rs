//! Looks up the names of a failed command, which may belong to another kind of object: `skep logs web`.

use std::time::Duration;

use skep_cluster::state::status::states;
use skep_context::scaled;
use skep_model::MachineState;
use skep_service::Services;
use skep_terminal::reports::mistaken::{KnownNames, is_called_missing};
use tokio::time::timeout;

use crate::{
    args::typed::Typed,
    context::{Context, project::blame_other_files},
    failure::Failure,
    persona::Persona,
};

/// An unresponsive manager must not delay the error for long. A busy one needs some seconds.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

/// Adds the cluster or the command that the user has probably meant. Without an answer of the swarm, the failure stays as it is.
pub(super) async fn explain_names(context: &Context, failure: Failure) -> Failure {
    let Typed { command, names, .. } = &context.global.typed;
    if let Some(files) = context.selection.describe_other_files()
        && context
            .selection
            .cluster()
            .is_err_and(|error| Failure::from(error).message == failure.message)
    {
        return blame_other_files(failure, files);
    }
    let missing = Vec::from_iter(names.iter().filter(|name| is_called_missing(&failure, name)));
    if missing.is_empty() || context.persona != Persona::Skep {
        return failure;
    }
    let answer = timeout(scaled(QUERY_TIMEOUT), query_names(context)).await;
    let Ok(Ok(known)) = answer else { return failure };
    match missing.iter().find_map(|name| known.suggest(command, name)) {
        Some(fix) => failure.with_fix(fix),
        None => failure,
    }
}

async fn query_names(context: &Context) -> Result<KnownNames, Failure> {
    // A connection to a stopped cluster would use up the whole timeout.
    if let Some(cluster) = context.own_cluster()?
        && !states(&cluster).await?.iter().any(|(_, state)| *state == MachineState::Running)
    {
        return Err(Failure::failed("no machine runs"));
    }
    let services = Services::new(&context.manager().await?);
    Ok(KnownNames::query(context.session(), &services).await?)
}

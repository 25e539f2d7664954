//! `skep ssh` and `skep logs`, whose machine may be mistaken for a service.

use std::time::Duration;

use skep_docker_machine::{args::Ssh, verbs};
use skep_service::Services;
use tokio::time::timeout;

use crate::{
    context::{Context, project::find_in_stacks},
    failure::Failure,
};

pub(super) async fn log_in(context: &Context, args: &Ssh) -> Result<(), Failure> {
    let ended = verbs::ssh(context.session(), args).await;
    or_service(context, args.machine.as_deref(), "exec", ended).await
}

pub(super) async fn print_console(context: &Context, machine: Option<&str>) -> Result<(), Failure> {
    let ended = verbs::logs(context.session(), machine).await;
    or_service(context, machine, "logs", ended).await
}

/// Replaces the error for a missing machine if a service has that name: `skep logs web` and `skep ssh web`. `verb` is the
/// command of `skep service` for the same purpose.
async fn or_service(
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

//! `skep service run`

use std::{
    io::{self, IsTerminal as _},
    sync::atomic::Ordering,
    time::UNIX_EPOCH,
};

use skep_cluster::tasks::RemovalGuard;
use skep_service::{
    Services,
    api::{Service, Task},
    converge::Shortfall,
    logs::Stream,
    one_off::{ID_LABEL, OneOff},
};
use skep_terminal::reports::services::describe_cause;
use tokio_util::sync::CancellationToken;

use super::{change::resolve_variables, exec::way_into};
use crate::{
    args::service::{ExecArgs, RunArgs},
    commands::print_text,
    context::Context,
    failure::{Exit, Failure},
    visible,
};

pub(super) async fn run_command(context: &Context, args: &RunArgs) -> Result<(), Failure> {
    let time = context.now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let one_off = OneOff {
        command: args.command.clone(),
        variables: resolve_variables(context, &args.env)?,
        id: format!("{}-{}", time.as_nanos(), std::process::id()),
        idles: args.interactive || args.tty,
    };
    if one_off.idles && context.global.engine.is_some() {
        return Err(Failure::usage(
            "-i and -t need the task's node, which --engine does not reach",
        )
        .with_fix("select the cluster with --name instead"));
    }
    if args.interactive && args.tty && !io::stdin().is_terminal() {
        return Err(Failure::usage("the input is not a terminal").with_fix("use -i without -t"));
    }
    let services = Services::new(&context.manager().await?);
    let service = services.service(&args.service, &context.cancel).await?;
    let _guard = if args.detach { None } else { start_guard(context, &one_off).await? };
    let operation = context.operation().within(args.timeout);
    let id = services.create_one_off(&service, &one_off, &context.cancel).await?;
    let work = async {
        let task = match services.await_start(&id, operation).await? {
            Ok(task) => task,
            Err(short) => return Err(describe_failure(context, &services, &service, &short).await),
        };
        if args.detach {
            let name = services.service(id.as_str(), &context.cancel).await?.spec.name;
            return print_text(&format!("{name}\n")).map(|()| 0);
        }
        if one_off.idles {
            return run_attached(context, args, &one_off, &service, &task).await;
        }
        Ok(services.follow_to_end(&id, operation, pass_output).await?)
    };
    let ended = Box::pin(work).await;
    if !args.detach || ended.is_err() {
        services.remove(&id, &CancellationToken::new()).await?;
    }
    context.exit_code.store(ended?.try_into().unwrap_or(u8::MAX), Ordering::Relaxed);
    Ok(())
}

async fn start_guard(context: &Context, one_off: &OneOff) -> Result<Option<RemovalGuard>, Failure> {
    let Some(cluster) = context.own_cluster()? else { return Ok(None) };
    let label = format!("{ID_LABEL}={}", one_off.id);
    match Box::pin(RemovalGuard::start(&cluster, &label, &context.cancel)).await {
        Err(error) if !context.cancel.is_cancelled() => {
            let text = format!("the temporary service will remain if skep is killed: {error}");
            context.events.warn("", text);
            Ok(None)
        }
        started => Ok(Some(started?)),
    }
}

/// Runs the command in an idle task with this process's input and output. Returns its exit code.
async fn run_attached(
    context: &Context,
    args: &RunArgs,
    one_off: &OneOff,
    service: &Service,
    task: &Task,
) -> Result<i64, Failure> {
    let access = context.reach_nodes().await?;
    let node = &access.find_node(task.node_id.as_str())?.engine;
    let exec = ExecArgs {
        interactive: args.interactive || io::stdin().is_terminal(),
        tty: args.tty,
        task: task.id.to_string(),
        command: access
            .services()
            .resolve_command(service, one_off, task, node, &context.cancel)
            .await?,
        ..ExecArgs::default()
    };
    let argv = way_into(context, &exec).await?;
    #[expect(
        clippy::disallowed_methods,
        reason = "an interactive program has the terminal, and no deadline"
    )]
    let mut program = tokio::process::Command::new(&argv[0]);
    // After an interruption, the removal of the task ends `ssh`, which then restores the terminal.
    let status = context.cancel.run_until_cancelled(program.args(&argv[1..]).status()).await;
    let status = status.ok_or(skep_cluster::ClusterError::Cancelled)??;
    Ok(status.code().unwrap_or(u8::MAX.into()).into())
}

async fn describe_failure(
    context: &Context,
    services: &Services,
    service: &Service,
    short: &Shortfall,
) -> Failure {
    let text = format!("the task for {} has not started", service.spec.name);
    let mut failure = Failure::new(Exit::NotConverged, text);
    if let Some(cause) = &short.cause {
        failure.causes.push(describe_cause(context.session(), services, cause).await.into());
    }
    failure
}

/// The command continues if an output is closed.
fn pass_output(stream: Stream, bytes: &[u8]) {
    match stream {
        Stream::Stdout => drop(write_output(io::stdout(), bytes)),
        _ => drop(write_output(io::stderr(), bytes)),
    }
}

fn write_output(mut output: impl io::Write + io::IsTerminal, bytes: &[u8]) -> io::Result<()> {
    match output.is_terminal() {
        true => output.write_all(visible::text(&String::from_utf8_lossy(bytes)).as_bytes())?,
        false => output.write_all(bytes)?,
    }
    output.flush()
}

//! `skep service run`, `cp` and `forward`

use std::{io, net::Ipv4Addr, sync::atomic::Ordering};

use futures_util::future::try_join_all;
use skep_cluster::tasks::{find_containers, forward_port};
use skep_service::{Services, logs::Stream};
use skep_terminal::reports::services::describe_cause;
use tokio::net::TcpListener;

use super::exec::not_running;
use crate::{
    args::service::RunArgs,
    commands::print_text,
    context::Context,
    failure::{Exit, Failure},
    visible,
};

pub(super) async fn run_command(context: &Context, args: &RunArgs) -> Result<(), Failure> {
    let services = Services::new(&context.manager().await?);
    let service = services.service(&args.service, &context.cancel).await?;
    // The command continues if an output is closed.
    let output = |stream, bytes: &[u8]| match stream {
        Stream::Stdout => drop(write_output(io::stdout(), bytes)),
        _ => drop(write_output(io::stderr(), bytes)),
    };
    match services
        .run_once(&service, &args.command, context.operation().within(args.timeout), output)
        .await?
    {
        Ok(code) => {
            context.exit_code.store(code.try_into().unwrap_or(u8::MAX), Ordering::Relaxed);
            Ok(())
        }
        Err(short) => {
            let mut failure = Failure::new(
                Exit::NotConverged,
                format!("the task for {} has not started", short.service),
            );
            if let Some(cause) = &short.cause {
                failure
                    .causes
                    .push(describe_cause(context.session(), &services, cause).await.into());
            }
            Err(failure)
        }
    }
}

fn write_output(mut output: impl io::Write + io::IsTerminal, bytes: &[u8]) -> io::Result<()> {
    match output.is_terminal() {
        true => output.write_all(visible::text(&String::from_utf8_lossy(bytes)).as_bytes())?,
        false => output.write_all(bytes)?,
    }
    output.flush()
}

/// Splits `SERVICE:PATH`. As with docker, a local path with a colon needs a slash before it.
pub(super) fn split_task(text: &str) -> Option<(&str, &str)> {
    text.split_once(':').filter(|(task, _)| !task.is_empty() && !task.contains('/'))
}

pub(super) async fn copy_files(context: &Context, from: &str, to: &str) -> Result<(), Failure> {
    let Some((task, path)) =
        split_task(from).xor(split_task(to)).filter(|_| from != "-" && to != "-")
    else {
        return Err(Failure::usage("one side must be SERVICE:PATH, and the other a local path"));
    };
    match &find_containers(&context.reach_nodes().await?, task, &context.cancel).await?[..] {
        [] => return Err(not_running(task)),
        [first, ..] if split_task(from).is_some() => {
            first.download(path, to.as_ref(), &context.cancel).await?;
        }
        all => drop(
            try_join_all(all.iter().map(|one| one.upload(from.as_ref(), path, &context.cancel)))
                .await?,
        ),
    }
    Ok(())
}

pub(super) async fn forward_connections(
    context: &Context,
    task: &str,
    (local, port): (u16, u16),
) -> Result<(), Failure> {
    let cluster = context.cluster()?;
    Services::new(&context.manager().await?)
        .running(task, &context.cancel)
        .await?
        .ok_or_else(|| not_running(task))?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, local)).await.map_err(|error| {
        Failure::preflight(format!("cannot listen on 127.0.0.1:{local}: {error}"))
            .with_fix(format!("`skep service forward {task} 0:{port}` chooses a free port"))
    })?;
    print_text(&format!("Forwarding {} to {task}:{port}\n", listener.local_addr()?))?;
    Ok(forward_port(&cluster, &listener, task, port, context.operation()).await?)
}

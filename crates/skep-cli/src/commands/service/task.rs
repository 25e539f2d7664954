//! `skep service cp` and `forward`

use std::net::Ipv4Addr;

use futures_util::future::try_join_all;
use skep_cluster::tasks::{find_containers, forward_port};
use skep_service::Services;
use tokio::net::TcpListener;

use super::exec::not_running;
use crate::{commands::print_text, context::Context, failure::Failure};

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

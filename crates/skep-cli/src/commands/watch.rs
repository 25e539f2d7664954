//! `skep up --watch`

use std::{
    future::pending,
    io::{self, IsTerminal as _, Write as _},
    time::{SystemTime, UNIX_EPOCH},
};

use skep_cluster::{Cluster, watch::Watcher};
use skep_service::Services;

use super::{
    file::{Watched, up_and_follow},
    service::logs::{list_of_stacks, print_sources},
};
use crate::{
    args::{Up, service::LogOptions},
    context::{Context, use_colors},
    failure::{Exit, Failure},
    progress::Progress,
};

pub(super) async fn run(context: &Context, args: &Up) -> Result<(), Failure> {
    let mut watched = Watched { files: Watcher::new()?, cluster: None };
    loop {
        let since = context.now();
        match Box::pin(up_and_follow(context, args, &mut watched)).await {
            Err(failure) if failure.exit == Exit::Interrupted || watched.cluster.is_none() => {
                return Err(failure);
            }
            Err(failure) => print_failure(context, &failure),
            Ok(()) => {}
        }
        say_now(context, "Watching for changes. Ctrl-C ends this, and leaves the cluster running.");
        let home = context.home()?;
        let cluster = watched.cluster.as_ref().and_then(|name| Cluster::open(&home, name).ok());
        let logs = async {
            if let Some(cluster) = &cluster
                && let Err(failure) = follow_logs(context, cluster, since).await
            {
                print_failure(context, &failure);
            }
            pending().await
        };
        let changed = watched.files.wait_for_deployment(cluster.as_ref(), context.operation());
        let changed = tokio::select! { biased; path = changed => path, never = logs => never };
        let Some(path) = changed else { return Ok(()) };
        say_now(context, &format!("{} has changed.", path.display()));
    }
}

async fn follow_logs(
    context: &Context,
    cluster: &Cluster,
    since: SystemTime,
) -> Result<(), Failure> {
    let services = Services::new(&cluster.manager(&context.cancel).await?.0);
    let since =
        since.duration_since(UNIX_EPOCH).ok().map(|time| format!("{:.3}", time.as_secs_f64()));
    let options = LogOptions { follow: true, no_task_ids: true, since, ..LogOptions::default() };
    print_sources(
        context,
        &services,
        &list_of_stacks(context, &services, &cluster.record().stacks).await?,
        &options,
    )
    .await
}

fn say_now(context: &Context, text: &str) {
    context.say(text);
    let _ = io::stderr().write_all(context.closing().as_bytes());
}

fn print_failure(context: &Context, failure: &Failure) {
    let text = match context.global.progress {
        Progress::Json => failure.to_json(),
        _ => failure
            .render(context.persona, use_colors(context.global.color, io::stderr().is_terminal())),
    };
    let _ = io::stderr().write_all(text.as_bytes());
}

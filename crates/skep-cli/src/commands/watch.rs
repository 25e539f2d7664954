//! `skep up --watch`
//!
//! It begins with a complete `skep up`. As long as the [`Outline`] stays, a change only applies the stacks, and the wait for
//! their services runs beside the logs and the next change.

use std::{
    convert::Infallible,
    future::pending,
    io::{self, IsTerminal as _, Write as _},
    path::{Path, PathBuf},
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use skep_cluster::{
    Cluster, ClusterError, ClusterSpec,
    change::{Consent, Question},
    file::{ClusterFile, NAME},
    rollout::RolloutEvent,
    watch::{AppliedStacks, Outline, Watcher, open_if_deployable},
};
use skep_environment::selection::{default_cluster, find_file};
use skep_model::{ClusterName, Events};
use skep_service::{Services, routes::PROXY_STACK};
use skep_terminal::reports::{
    brief::{SeenWarnings, one_line_for_each_step},
    rollouts::{Rollouts, describe_updates},
};

use super::{
    file::{Watched, up_and_follow},
    keys::unlock_file,
    service::logs::{list_of_stacks, print_sources},
};
use crate::{
    args::{Up, service::LogOptions},
    context::{Context, use_colors},
    failure::{Exit, Failure},
    progress::Progress,
};

/// A deployment that takes longer also has a line at its beginning.
const ANNOUNCEMENT_DELAY: Duration = Duration::from_secs(3);

/// The files, as they were read.
struct Loaded {
    file: ClusterFile,
    spec: ClusterSpec,
    outline: Outline,
}

/// The command with its streams of events.
struct Session<'a> {
    context: &'a Context,
    args: &'a Up,
    of_deployments: Events,
    of_syncs: Events,
}

pub(super) async fn run(context: &Context, args: &Up) -> Result<(), Failure> {
    let seen = SeenWarnings::default();
    let events = &context.events;
    let (of_deployments, of_syncs) = match context.global.progress {
        Progress::Auto => (seen.filter(events), one_line_for_each_step(events, print_line)),
        _ => (events.clone(), events.clone()),
    };
    let session = Session { context, args, of_deployments, of_syncs };
    let mut watched =
        Watched { files: Watcher::new()?, cluster: None, consent: Consent::default() };
    loop {
        let since = context.now();
        // `up` reads the files again, and reports their warnings and errors.
        let before = session.load(watched.cluster.as_ref(), &seen.filter(&Events::none())).await;
        let is_complete = match Box::pin(up_and_follow(context, args, &mut watched)).await {
            Err(failure) if failure.exit == Exit::Interrupted || watched.cluster.is_none() => {
                return Err(failure);
            }
            Err(failure) => {
                print_failure(context, &failure);
                failure.exit == Exit::NotConverged
            }
            Ok(()) => true,
        };
        say_now(context, "Watching for changes. Ctrl-C ends this, and leaves the cluster running.");
        let home = context.home()?;
        let cluster = watched.cluster.as_ref().and_then(|name| Cluster::open(&home, name).ok());
        let logs = keep_printing_logs(context, cluster.as_ref(), since);
        let outline = before.ok().filter(|_| is_complete).map(|loaded| loaded.outline);
        let changed = Box::pin(session.follow(&mut watched, cluster.as_ref(), outline));
        let changed =
            tokio::select! { biased; path = changed => path, never = logs => match never {} };
        let Some(path) = changed else { return Ok(()) };
        say_now(context, &format!("{} has changed.", shorten_path(&path).display()));
    }
}

impl Session<'_> {
    /// Applies changes until one needs a complete `skep up`, as each does without an `outline`. Returns its file, or `None`
    /// after Ctrl-C.
    async fn follow(
        &self,
        watched: &mut Watched,
        cluster: Option<&Cluster>,
        outline: Option<Outline>,
    ) -> Option<PathBuf> {
        let context = self.context;
        let mut applied = None;
        loop {
            let operation = skep_context::Context::new(&self.of_syncs, &context.cancel);
            let changed =
                watched.files.wait_for_deployment(cluster, operation.within(self.args.timeout));
            let settled = self.settle(cluster, applied.take());
            let path = tokio::select! { biased; path = changed => path?, never = settled => match never {} };
            let (Some(cluster), Some(outline)) = (cluster, &outline) else { return Some(path) };
            match Box::pin(self.deploy(watched, &cluster.record().name, outline, &path)).await {
                Ok(None) => return Some(path),
                Ok(new) => applied = new,
                Err(_) if context.cancel.is_cancelled() => return None,
                Err(failure) => print_failure(context, &failure),
            }
        }
    }

    /// Applies the stacks after a change of `cause`. Returns `None` if that is not enough.
    async fn deploy(
        &self,
        Watched { files: watcher, consent, .. }: &mut Watched,
        name: &ClusterName,
        outline: &Outline,
        cause: &Path,
    ) -> Result<Option<(AppliedStacks, Rollouts)>, Failure> {
        let context = self.context;
        let started = Instant::now();
        let Loaded { file, spec, outline: new } =
            self.load(Some(name), &self.of_deployments).await?;
        let cluster =
            open_if_deployable(&context.home()?, name, &file, &spec, &context.cancel).await;
        let Some(cluster) = cluster.filter(|_| new == *outline) else { return Ok(None) };
        watcher.follow(&spec.deployments, &file.list_files())?;

        let changed = format!("{} has changed", shorten_path(cause).display());
        let rollouts = Rollouts::default();
        let ended = {
            let note = |event: RolloutEvent<'_>| rollouts.note(event);
            // Only a complete `up` asks.
            let consent = consent.clone().asking(async |question: Question| !question.is_required);
            let applying = watcher.submit_stacks(&cluster, &spec, consent, &note, self.operation());
            announce_if_slow(context, &changed, Box::pin(applying)).await
        };
        let applied = match ended {
            Ok(applied) => applied,
            Err(ClusterError::Unconfirmed { .. }) => return Ok(None),
            Err(error) => return Err(self.explain(&cluster, &rollouts, error).await),
        };
        let seconds = started.elapsed().as_secs_f64();
        say_now(context, &format!("{changed}: {} ({seconds:.1} s)", describe_updates(&rollouts)));
        Ok(Some((applied, rollouts)))
    }

    /// Waits for the services of a deployment, and reports those that fail.
    async fn settle(
        &self,
        cluster: Option<&Cluster>,
        applied: Option<(AppliedStacks, Rollouts)>,
    ) -> Infallible {
        if let Some((cluster, (stacks, rollouts))) = cluster.zip(applied)
            && let Err(error) = stacks.settle(self.operation()).await
            && !error.is_cancelled()
        {
            print_failure(self.context, &self.explain(cluster, &rollouts, error).await);
        }
        pending().await
    }

    async fn explain(
        &self,
        cluster: &Cluster,
        rollouts: &Rollouts,
        error: ClusterError,
    ) -> Failure {
        let services = async { Ok(Services::new(&cluster.manager(&self.context.cancel).await?.0)) };
        Box::pin(rollouts.explain(self.context.session(), services, error))
            .await
            .unwrap_or_else(Failure::from)
    }

    /// Reads the files. `name` is unknown before the first `up`, and does not affect the outline.
    async fn load(&self, name: Option<&ClusterName>, events: &Events) -> Result<Loaded, Failure> {
        let context = self.context;
        let path = self.args.which.file.clone().or_else(find_file).unwrap_or_else(|| NAME.into());
        let file =
            ClusterFile::read(&path)?.with_all_builds(self.args.build).with_watch_rules(true);
        let file = unlock_file(context, file).await?;
        let cluster_file = skep_read::bytes(&path, skep_read::limit::RECORD)?;
        let name = name.or(context.global.name.as_ref()).or(file.content().name.as_ref());
        let name = name.cloned().unwrap_or_else(default_cluster);
        let operation = skep_context::Context::new(events, &context.cancel);
        let spec =
            Box::pin(file.to_spec(&context.home()?, &name, context.selection.user(), operation))
                .await?;
        let outline = Outline::new(cluster_file, &spec);
        Ok(Loaded { file, spec, outline })
    }

    fn operation(&self) -> skep_context::Context<'_> {
        skep_context::Context::new(&self.of_deployments, &self.context.cancel)
            .within(self.args.timeout)
    }
}

/// Returns a path from the current directory, if it is below that.
fn shorten_path(path: &Path) -> &Path {
    let here = std::env::current_dir().ok();
    here.and_then(|here| path.strip_prefix(here).ok()).unwrap_or(path)
}

async fn announce_if_slow<T>(
    context: &Context,
    changed: &str,
    mut applying: impl Future<Output = T> + Unpin,
) -> T {
    if let Ok(ended) = tokio::time::timeout(ANNOUNCEMENT_DELAY, &mut applying).await {
        return ended;
    }
    say_now(context, &format!("{changed}: deploying…"));
    applying.await
}

async fn keep_printing_logs(
    context: &Context,
    cluster: Option<&Cluster>,
    since: SystemTime,
) -> Infallible {
    if let Some(cluster) = cluster
        && let Err(failure) = follow_logs(context, cluster, since).await
    {
        print_failure(context, &failure);
    }
    pending().await
}

async fn follow_logs(
    context: &Context,
    cluster: &Cluster,
    since: SystemTime,
) -> Result<(), Failure> {
    let services = Services::new(&cluster.manager(&context.cancel).await?.0);
    let since =
        since.duration_since(UNIX_EPOCH).ok().map(|time| format!("{:.3}", time.as_secs_f64()));
    let options = LogOptions {
        follow: true,
        no_task_ids: true,
        hides_replaced: true,
        since,
        ..LogOptions::default()
    };
    let mut stacks = cluster.record().stacks.clone();
    stacks.retain(|stack| stack != PROXY_STACK);
    let sources = list_of_stacks(context, &services, &stacks).await?;
    print_sources(context, &services, &sources, &options).await
}

fn print_line(line: &str) {
    // A closed standard error must not stop the watch.
    let _ = writeln!(io::stderr(), "{line}");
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

//! Follows the files of stacks: copies them into running tasks, or tells the caller to deploy again.
//!
//! A service follows its `develop.watch`. Without one, any file of its build counts, unless it is ignored, bound, or
//! has a rule of another service.

mod rules;
mod sync;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    time::Duration,
};

use notify::{Event, EventKind, RecommendedWatcher, RecursiveMode, Watcher as _};
use skep_access::{Cluster, ClusterError, connect::nodes::SwarmAccess, error::with_causes};
use skep_context::Context;
use skep_model::Reason;
use skep_service::stack::WatchAction;
use tokio::{
    sync::mpsc::{UnboundedReceiver, unbounded_channel},
    time::{Instant, timeout, timeout_at},
};

pub use self::sync::PhaseRunner;
use self::{
    rules::{Rule, list_rules},
    sync::SyncedFiles,
};
use crate::deployment::Deployment;

/// Changes with shorter pauses between them are one change.
const QUIET_WINDOW: Duration = Duration::from_millis(100);

/// Changes that never pause are applied after this time.
const BATCH_TIMEOUT: Duration = Duration::from_secs(2);

/// Interval between checks for new tasks, which lack the copied files.
const TASKS_INTERVAL: Duration = Duration::from_secs(2);

/// Watches files. It also collects changes while nothing waits for them.
#[derive(Debug)]
pub struct FileWatcher {
    watcher: RecommendedWatcher,
    events: UnboundedReceiver<Event>,
    watched: BTreeSet<(PathBuf, bool)>,
    rules: Vec<Rule>,
    /// By service.
    synced: BTreeMap<String, SyncedFiles>,
    /// Warnings about the rules that are still to be shown.
    notes: Vec<String>,
}

fn watch_error(path: &Path, error: notify::Error) -> ClusterError {
    ClusterError::of_file("watch", path)(std::io::Error::other(error))
}

impl FileWatcher {
    /// Creates a watcher without files.
    ///
    /// # Errors
    /// [`ClusterError::Local`].
    pub fn new() -> Result<Self, ClusterError> {
        let (sender, events) = unbounded_channel();
        let send = move |event: notify::Result<Event>| {
            // Builds read the files.
            if let Some(event) = event.ok().filter(|event| !event.kind.is_access()) {
                let _ = sender.send(event);
            }
        };
        let watcher =
            RecommendedWatcher::new(send, notify::Config::default().with_follow_symlinks(false));
        let watcher = watcher.map_err(|error| watch_error("files".as_ref(), error))?;
        Ok(Self {
            watcher,
            events,
            watched: BTreeSet::new(),
            rules: Vec::new(),
            synced: BTreeMap::new(),
            notes: Vec::new(),
        })
    }

    /// Watches the files of stacks, and further `files` that need a deployment. Call it before each deployment.
    ///
    /// # Errors
    /// [`ClusterError::Local`], for example at the system's limit of watches; [`ClusterError::Request`] for an invalid pattern.
    pub fn follow(
        &mut self,
        deployments: &[Deployment],
        files: &[PathBuf],
    ) -> Result<(), ClusterError> {
        self.notes.clear();
        self.rules = list_rules(deployments, files, &mut self.notes)?;
        self.synced.retain(|service, _| {
            self.rules.iter().any(|rule| rule.service == *service && rule.target.is_some())
        });
        // The deployment replaces the images that contain copied files.
        self.synced.values_mut().for_each(SyncedFiles::forget_image);
        for rule in self.rules.iter().filter(|rule| rule.initial_sync) {
            self.synced.entry(rule.service.clone()).or_default().add(rule, &rule.path);
        }
        // Editors replace files, so their directories are watched.
        let roots = self.rules.iter().filter_map(|rule| {
            rule.path.ancestors().find(|one| one.is_dir()).map(|one| (one, !rule.path.is_file()))
        });
        for (root, is_deep) in roots {
            let is_covered = self.watched.iter().any(|(known, deep)| {
                if *deep { root.starts_with(known) } else { !is_deep && root == known }
            });
            if !is_covered {
                let mode =
                    if is_deep { RecursiveMode::Recursive } else { RecursiveMode::NonRecursive };
                self.watcher.watch(root, mode).map_err(|error| watch_error(root, error))?;
                self.watched.insert((root.to_owned(), is_deep));
            }
        }
        Ok(())
    }

    /// Copies changed files and restarts services, until a change needs a deployment. Returns that file, or `None` on
    /// cancellation. Errors are warnings.
    pub async fn wait_for_deployment(
        &mut self,
        cluster: Option<&Cluster>,
        run: PhaseRunner<'_>,
        context: Context<'_>,
    ) -> Option<PathBuf> {
        self.notes.drain(..).for_each(|note| context.events.warn("", note));
        loop {
            if let Some(cluster) = cluster.filter(|_| !self.synced.is_empty()) {
                self.apply_changes(cluster, run, context).await;
            }
            let mut cause = None;
            for path in context.cancel.run_until_cancelled(self.collect_changes()).await? {
                for rule in self.rules.iter().filter(|rule| rule.matches(&path)) {
                    // Only a build removes a file from an image.
                    let is_gone = rule.is_built
                        && rule.action == WatchAction::SyncAndRestart
                        && !path.exists();
                    if rule.action == WatchAction::Rebuild || is_gone {
                        cause = Some(path.clone());
                    } else {
                        self.synced.entry(rule.service.clone()).or_default().add(rule, &path);
                    }
                }
            }
            if cause.is_some() {
                return cause;
            }
        }
    }

    /// Returns the next changed paths; none if nothing happens for a while.
    async fn collect_changes(&mut self) -> BTreeSet<PathBuf> {
        let mut next = timeout(TASKS_INTERVAL, self.events.recv()).await;
        let mut is_new = BTreeMap::new();
        let end = Instant::now() + BATCH_TIMEOUT;
        while let Ok(Some(event)) = next {
            let paths = if event.need_rescan() {
                self.rules.iter().map(|rule| rule.path.clone()).collect()
            } else {
                event.paths
            };
            for path in paths {
                is_new.entry(path).or_insert(matches!(event.kind, EventKind::Create(_)));
            }
            next = timeout_at(end.min(Instant::now() + QUIET_WINDOW), self.events.recv()).await;
        }
        // A temporary file has come and gone.
        is_new
            .into_iter()
            .filter(|(path, is_new)| !is_new || path.symlink_metadata().is_ok())
            .map(|(path, _)| path)
            .collect()
    }

    async fn apply_changes(
        &mut self,
        cluster: &Cluster,
        run: PhaseRunner<'_>,
        context: Context<'_>,
    ) {
        let access = SwarmAccess::of_cluster(cluster, context.cancel).await;
        for (service, files) in &mut self.synced {
            let is_due = files.is_due();
            let applied = match &access {
                Ok(access) => Box::pin(files.apply(service, access, run, context)).await.err(),
                Err(_) => None,
            };
            if let Some(error) = applied
                .as_ref()
                .or(access.as_ref().err())
                .filter(|error| is_due && !error.is_cancelled())
            {
                context.events.warn(service, Reason::about(with_causes(error), error));
            }
        }
    }
}

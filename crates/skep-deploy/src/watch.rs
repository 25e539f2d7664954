//! Follows the files of stacks: copies them into running tasks, or tells the caller to deploy again.
//!
//! A service follows its `develop.watch`. Without one, any file of its build counts, unless it is ignored, bound, or
//! has a rule of another service.
//!
//! ```text
//! an event, or time ──► compare each rule's files with its snapshot ──┬─► deploy again
//!                                                                     └─► compare with what each task has ──► copy
//! ```
//!
//! Events only trigger a comparison, so one that is lost delays a change, and loses none.

mod container;
mod mirror;
mod rules;
mod signals;
mod snapshot;
mod sync;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use skep_access::{Cluster, ClusterError, connect::nodes::SwarmAccess};
use skep_context::Context;
use skep_service::stack::{Project, WatchAction};
use tokio::time::Instant;

pub use self::sync::PhaseRunner;
use self::{
    rules::{Rule, list_rules},
    signals::Signals,
    snapshot::{Change, Scan, Snapshot},
    sync::SyncedService,
};
use crate::deployment::Deployment;

/// Interval between checks for new tasks, which lack the copied files, and for changes without an event.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// A comparison without an event waits this many times as long as the last one took, which limits the load of large trees.
const IDLE_FACTOR: u32 = 50;

/// Watches files. Changes while nothing waits for them are found by the next wait.
#[derive(Debug)]
pub struct FileWatcher {
    signals: Signals,
    rules: Vec<FollowedRule>,
    /// When the files are compared without an event.
    next_comparison: Instant,
    /// By service.
    synced: BTreeMap<String, SyncedService>,
    /// Warnings that are still to be shown.
    notes: Vec<String>,
    /// Those that were, and are not repeated.
    shown: BTreeSet<String>,
}

/// A rule with its files at the last comparison.
#[derive(Debug, Clone)]
struct FollowedRule {
    rule: Arc<Rule>,
    snapshot: Arc<Snapshot>,
}

impl FileWatcher {
    /// Creates a watcher without files.
    ///
    /// # Errors
    /// None at present: if the system cannot report changes, the files are compared at intervals.
    pub fn new() -> Result<Self, ClusterError> {
        Ok(Self {
            signals: Signals::new(),
            rules: Vec::new(),
            next_comparison: Instant::now(),
            synced: BTreeMap::new(),
            notes: Vec::new(),
            shown: BTreeSet::new(),
        })
    }

    /// Watches the files of stacks, and further `files` that need a deployment. Call it before each deployment.
    ///
    /// # Errors
    /// [`ClusterError::Local`] for an unreadable `.dockerignore`; [`ClusterError::Request`] for an invalid pattern.
    pub fn follow(
        &mut self,
        deployments: &[Deployment],
        files: &[PathBuf],
    ) -> Result<(), ClusterError> {
        let rules = list_rules(deployments, files, &mut self.notes)?;
        self.follow_rules(rules);
        Ok(())
    }

    fn follow_rules(&mut self, rules: Vec<Rule>) {
        let mut known = std::mem::take(&mut self.rules);
        for rule in rules {
            // A known rule keeps its snapshot, because the caller may have read a file that has changed again since.
            let snapshot = match known.iter().position(|one| one.rule.is_same(&rule)) {
                Some(index) => known.remove(index).snapshot,
                None => {
                    let scan = Snapshot::default().scan(&rule);
                    if rule.initial_sync && !scan.changes.is_empty() {
                        self.record(&rule, &scan.changes);
                    }
                    Arc::new(scan.snapshot)
                }
            };
            self.rules.push(FollowedRule { rule: Arc::new(rule), snapshot });
        }
        self.synced.retain(|service, synced| {
            let all = self.rules.iter().map(|one| &*one.rule);
            let own = Vec::from_iter(all.filter(|rule| rule.service == *service));
            synced.follow(&own);
            own.iter().any(|rule| rule.action != WatchAction::Rebuild)
        });
        self.next_comparison = Instant::now();
    }

    /// Gives services the images that `sync+restart` has added files to, so that deploying `project` does not restart them
    /// without those files.
    pub fn keep_synced_images(&self, project: &mut Project) {
        for service in &mut project.services {
            if let Some(image) = self.synced.get(&service.name).and_then(SyncedService::find_layer)
            {
                image.clone_into(&mut service.image);
            }
        }
    }

    /// Copies changed files and restarts services, until a change needs a deployment. Returns that file, or `None` on
    /// cancellation. Errors are warnings.
    pub async fn wait_for_deployment(
        &mut self,
        cluster: Option<&Cluster>,
        run: PhaseRunner<'_>,
        context: Context<'_>,
    ) -> Option<PathBuf> {
        let mut limit = Duration::ZERO;
        loop {
            let cause = context.cancel.run_until_cancelled(self.await_changes(limit)).await?;
            for note in self.notes.drain(..).filter(|note| self.shown.insert(note.clone())) {
                context.events.warn("", note);
            }
            if cause.is_some() {
                return cause;
            }
            if let Some(cluster) = cluster.filter(|_| !self.synced.is_empty()) {
                Box::pin(self.apply_changes(cluster, run, context)).await;
            }
            limit = POLL_INTERVAL;
        }
    }

    /// Waits up to `limit` for changes, and records them. Returns a file that needs a deployment.
    async fn await_changes(&mut self, limit: Duration) -> Option<PathBuf> {
        let rules = &self.rules;
        let counts = |path: &Path| {
            rules.iter().any(|one| one.rule.reaches(path) || one.rule.path.starts_with(path))
        };
        if !self.signals.wait(limit, counts).await && Instant::now() < self.next_comparison {
            return None;
        }
        let started = Instant::now();
        let rules = self.rules.clone();
        let scan_all = move || rules.iter().map(|one| one.snapshot.scan(&one.rule)).collect();
        let scans = match tokio::task::spawn_blocking(scan_all).await {
            Ok(scans) => scans,
            Err(error) => std::panic::resume_unwind(error.try_into_panic().ok()?),
        };
        self.next_comparison = Instant::now() + started.elapsed() * IDLE_FACTOR;
        self.record_scans(scans)
    }

    /// Takes one scan for each rule. Returns a file that needs a deployment.
    fn record_scans(&mut self, scans: Vec<Scan>) -> Option<PathBuf> {
        let mut cause = None;
        let mut directories = BTreeMap::new();
        for (index, scan) in scans.into_iter().enumerate() {
            let rule = self.rules[index].rule.clone();
            self.rules[index].snapshot = Arc::new(scan.snapshot);
            directories.extend(scan.directories);
            self.notes.extend(scan.unreadable.iter().map(|(path, error)| {
                format!(
                    "cannot watch {}: {error}; add it to .dockerignore, or to the rule's `ignore`",
                    path.display()
                )
            }));
            // Only a build removes a file from an image.
            let rebuilds = |change: &&Change| match rule.action {
                WatchAction::Rebuild => true,
                WatchAction::SyncAndRestart => rule.plain_image.is_none() && change.removes(),
                _ => false,
            };
            let found = scan.changes.iter().find(rebuilds);
            cause = cause.or_else(|| found.map(|change| change.path.clone()));
            if rule.action != WatchAction::Rebuild && !scan.changes.is_empty() {
                self.record(&rule, &scan.changes);
            }
        }
        let problem = self.signals.watch(directories);
        self.notes.extend(problem.map(|why| format!("changes are noticed with a delay: {why}")));
        cause
    }

    fn record(&mut self, rule: &Rule, changes: &[Change]) {
        self.synced.entry(rule.service.clone()).or_default().record(rule, changes);
    }

    async fn apply_changes(
        &mut self,
        cluster: &Cluster,
        run: PhaseRunner<'_>,
        context: Context<'_>,
    ) {
        let access = SwarmAccess::of_cluster(cluster, context.cancel).await;
        for (service, synced) in &mut self.synced {
            match &access {
                Ok(access) => Box::pin(synced.apply(service, access, run, context)).await,
                Err(error) => synced.warn(service, error, context),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// Returns the next file that needs a deployment. Only events cause comparisons.
    async fn await_cause(watcher: &mut FileWatcher) -> PathBuf {
        let found = async {
            loop {
                watcher.next_comparison = Instant::now() + Duration::from_secs(3600);
                if let Some(cause) = watcher.await_changes(POLL_INTERVAL).await {
                    return cause;
                }
            }
        };
        tokio::time::timeout(Duration::from_secs(60), found).await.unwrap()
    }

    #[tokio::test]
    async fn a_recreated_directory_is_watched_again() {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().canonicalize().unwrap().join("dist");
        let file = directory.join("main.js");
        fs::create_dir(&directory).unwrap();
        let mut watcher = FileWatcher::new().unwrap();
        watcher.follow(&[], std::slice::from_ref(&directory)).unwrap();
        assert_eq!(watcher.await_changes(Duration::ZERO).await, None);
        for _ in 0..2 {
            for text in ["one", "three"] {
                fs::create_dir_all(&directory).unwrap();
                fs::write(&file, text).unwrap();
                assert_eq!(await_cause(&mut watcher).await, file);
                assert_eq!(watcher.await_changes(Duration::ZERO).await, None);
            }
            fs::remove_dir_all(&directory).unwrap();
            assert_eq!(await_cause(&mut watcher).await, file);
        }
    }

    #[tokio::test]
    async fn a_change_without_an_event_is_found_also_across_a_deployment() {
        let root = tempfile::tempdir().unwrap();
        let files = [root.path().canonicalize().unwrap().join("compose.yaml")];
        let mut watcher = FileWatcher::new().unwrap();
        watcher.follow(&[], &files).unwrap();
        fs::write(&files[0], "").unwrap();
        watcher.follow(&[], &files).unwrap();
        assert_eq!(watcher.await_changes(Duration::ZERO).await.as_ref(), files.first());
    }
}

//! Learns from the operating system when files should be compared. What has changed is never taken from its events.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::Duration,
};

use notify::{ErrorKind, Event, RecommendedWatcher, RecursiveMode, Watcher as _};
use tokio::{
    sync::mpsc::{UnboundedReceiver, unbounded_channel},
    time::{Instant, timeout_at},
};

use super::snapshot::Stamp;

/// Changes with shorter pauses between them are one change.
const QUIET_WINDOW: Duration = Duration::from_millis(100);

/// Changes that never pause are applied after this time.
const BATCH_TIMEOUT: Duration = Duration::from_secs(2);

/// inotify needs a watch for each directory, and notify's recursion would also enter ignored and unreadable ones. FSEvents
/// follows a whole tree, and restarts for each new watch.
const WATCHES_TREES: bool = !cfg!(target_os = "linux");

#[derive(Debug)]
pub(super) struct Signals {
    watcher: notify::Result<RecommendedWatcher>,
    events: UnboundedReceiver<notify::Result<Event>>,
    watched: BTreeMap<PathBuf, Stamp>,
    /// Whether a directory was read before it was watched.
    has_gap: bool,
}

impl Signals {
    pub(super) fn new() -> Self {
        let (sender, events) = unbounded_channel();
        let send = move |event: notify::Result<Event>| {
            // Builds and comparisons read the files.
            if !event.as_ref().is_ok_and(|event| event.kind.is_access()) {
                let _ = sender.send(event);
            }
        };
        let config = notify::Config::default().with_follow_symlinks(false);
        let watcher = RecommendedWatcher::new(send, config);
        Self { watcher, events, watched: BTreeMap::new(), has_gap: false }
    }

    /// Watches these directories, and no others. Returns the reason if the system reports no changes for some.
    pub(super) fn watch(&mut self, mut directories: BTreeMap<PathBuf, Stamp>) -> Option<String> {
        let watcher = match &mut self.watcher {
            Ok(watcher) => watcher,
            Err(error) => return Some(error.to_string()),
        };
        let mut mode = RecursiveMode::NonRecursive;
        if WATCHES_TREES {
            mode = RecursiveMode::Recursive;
            let mut root: Option<PathBuf> = None;
            directories.retain(|path, _| {
                let is_root = root.as_ref().is_none_or(|root| !path.starts_with(root));
                if is_root {
                    root = Some(path.clone());
                }
                is_root
            });
        }
        // First, because a renamed directory has the same watch under both names.
        for path in self.watched.keys().filter(|path| !directories.contains_key(*path)) {
            // The watch of a removed directory has ended by itself.
            let _ = watcher.unwatch(path);
        }
        let mut problem = None;
        for (path, stamp) in &directories {
            let known = self.watched.get(path);
            // A recreated directory can have the same inode, but not the same stamp.
            if known.is_some_and(|known| known == stamp || WATCHES_TREES) {
                continue;
            }
            match watcher.watch(path, mode) {
                Ok(()) => self.has_gap |= known.is_none_or(|known| known.inode != stamp.inode),
                Err(error) if matches!(error.kind, ErrorKind::MaxFilesWatch) => {
                    problem = Some("the limit fs.inotify.max_user_watches is reached".into());
                }
                // It is gone or unreadable, which the comparison finds.
                Err(_) => {}
            }
        }
        self.watched = directories;
        problem
    }

    /// Waits until paths that `counts` have changed and are quiet again. Returns `false` if none has within `limit`.
    pub(super) async fn wait(&mut self, limit: Duration, counts: impl Fn(&Path) -> bool) -> bool {
        let has_gap = std::mem::take(&mut self.has_gap);
        if !has_gap && !self.await_event(Instant::now() + limit, &counts).await {
            return false;
        }
        let end = Instant::now() + BATCH_TIMEOUT;
        while Instant::now() < end && self.await_event(Instant::now() + QUIET_WINDOW, &counts).await
        {
        }
        true
    }

    async fn await_event(&mut self, end: Instant, counts: &impl Fn(&Path) -> bool) -> bool {
        loop {
            match timeout_at(end, self.events.recv()).await {
                Ok(Some(Ok(event)))
                    if !event.need_rescan() && !event.paths.iter().any(|path| counts(path)) => {}
                // After an error or an overflow, any file may have changed.
                Ok(Some(_)) => return true,
                Ok(None) => {
                    // Without a watcher, only the time passes.
                    tokio::time::sleep_until(end).await;
                    return false;
                }
                Err(_) => return false,
            }
        }
    }
}

//! What git knows of a checkout. Without git, or without an answer in time, the checkout is in no repository.

use std::{path::Path, time::Duration};

use serde::{Deserialize, Serialize};
use skep_context::scaled;
use skep_process::{ProcessError, Program};
use tokio_util::sync::CancellationToken;

use super::{Checkout, Owner};
use crate::images::short_digest;

const GIT_TIMEOUT: Duration = Duration::from_secs(10);

/// The digits of a commit's ID that are stored.
const ID_LENGTH: usize = 12;

/// The number of commits that are stored. Among older ones, a shallow clone is placed by its time.
const HISTORY_LENGTH: usize = 32;

/// A repository with the commit that is checked out.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Repository {
    /// The first commits, which a shallow clone does not know.
    pub(super) roots: Vec<String>,
    /// A digest of the remote `origin`, whose URL can have a password.
    remote: Option<String>,
    /// The directory of the cluster file, from the top.
    directory: String,
    pub(crate) commit: String,
    /// The commits before it.
    ancestors: Vec<String>,
    /// The time of the commit, in seconds since 1970.
    time: u64,
    /// Whether tracked files differ from the commit.
    pub(crate) is_modified: bool,
}

/// Where a checkout is, seen from a deployed commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Position {
    Ahead,
    Same,
    Behind,
    /// It lacks the commit, and may have others.
    Apart,
    Unknown,
}

/// Returns git for a directory.
fn prepare_git(directory: &Path) -> Program {
    let git = Program::new("git").directory(directory).deadline(scaled(GIT_TIMEOUT));
    // In a hook, these name the repository that runs it.
    let inherited = ["GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE"];
    let git = inherited.into_iter().fold(git, Program::env_remove);
    // Nothing is written or fetched.
    git.env("GIT_OPTIONAL_LOCKS", "0").args(["-c", "protocol.allow=never"])
}

/// Returns the top directory of the repository that a file lies in.
pub(crate) fn find_repository(path: &Path) -> Option<&Path> {
    path.ancestors().skip(1).find(|directory| directory.join(".git").exists())
}

/// Returns whether a commit of the repository at `top` has had one of the files.
pub(crate) async fn has_committed(
    top: &Path,
    paths: &[&Path],
    cancel: &CancellationToken,
) -> Result<bool, ProcessError> {
    let args = ["--literal-pathspecs", "rev-list", "--all", "--reflog", "--max-count=1", "--"];
    Ok(!prepare_git(top).args(args).args(paths).run(cancel).await?.stdout.is_empty())
}

/// Returns whether a repository has a file in its index.
pub(crate) async fn is_tracked(
    path: &Path,
    cancel: &CancellationToken,
) -> Result<bool, ProcessError> {
    let Some(top) = find_repository(path) else { return Ok(false) };
    let list = prepare_git(top).args(["--literal-pathspecs", "ls-files", "--"]).arg(path);
    Ok(!list.run(cancel).await?.stdout.is_empty())
}

impl Checkout {
    /// Returns the output of git, if it succeeds.
    async fn run_git(&self, args: &[&str], cancel: &CancellationToken) -> Option<String> {
        // Without an answer, the checkout's owner is unknown, or a commit is not confirmed as an ancestor.
        Some(prepare_git(self.path.parent()?).args(args).run(cancel).await.ok()?.text())
    }

    pub(super) async fn read_repository(&self, cancel: &CancellationToken) -> Option<Repository> {
        let run = |args| self.run_git(args, cancel);
        // A directory without a tracked file only lies in a repository, such as that of a home directory.
        run(&["ls-tree", "--name-only", "HEAD"]).await.filter(|names| !names.is_empty())?;
        let count = format!("--max-count={HISTORY_LENGTH}");
        let recent = ["rev-list", "--timestamp", &count, "HEAD", "--"];
        let (place, history, roots, remote, status) = tokio::join!(
            run(&["rev-parse", "--is-shallow-repository", "--show-prefix"]),
            run(&recent),
            run(&["rev-list", "--max-parents=0", "HEAD", "--"]),
            run(&["config", "--get", "remote.origin.url"]),
            run(&["status", "--porcelain", "--untracked-files=no"]),
        );
        let place = place?;
        let history = history?;
        let (is_shallow, directory) = place.split_once('\n').unwrap_or((&place, ""));
        let mut history = history.lines().filter_map(|line| line.split_once(' '));
        let (time, commit) = history.next()?;
        let roots = roots.filter(|_| is_shallow == "false").unwrap_or_default();
        Some(Repository {
            roots: roots.lines().map(shorten_id).collect(),
            remote: remote.map(|url| short_digest(normalize_url(&url))),
            directory: directory.into(),
            commit: shorten_id(commit),
            ancestors: history.map(|(_, commit)| shorten_id(commit)).collect(),
            time: time.parse().ok()?,
            is_modified: status.is_none_or(|files| !files.is_empty()),
        })
    }

    /// Returns whether git confirms that the commit `older` is `newer`, or one of its ancestors.
    async fn is_ancestor(&self, older: &str, newer: &str, cancel: &CancellationToken) -> bool {
        // The records come from the hosts.
        let is_id = |text: &str| text.bytes().all(|byte| byte.is_ascii_hexdigit());
        is_id(older)
            && is_id(newer)
            && self.run_git(&["merge-base", "--is-ancestor", older, newer], cancel).await.is_some()
    }

    pub(super) async fn compare_repository(
        &self,
        theirs: Option<&Repository>,
        cancel: &CancellationToken,
    ) -> Owner {
        let Some((own, theirs)) = self.source.repository.as_ref().zip(theirs) else {
            return Owner::Unknown;
        };
        let is_same = own.roots.iter().any(|root| theirs.roots.contains(root))
            || own.remote.is_some() && own.remote == theirs.remote
            || theirs.ancestors.contains(&own.commit)
            || self.is_ancestor(&theirs.commit, &own.commit, cancel).await;
        match is_same {
            true if own.directory == theirs.directory => Owner::This,
            true => Owner::ProbablyOther,
            false if own.roots.is_empty() || theirs.roots.is_empty() => Owner::Unknown,
            false => Owner::Other,
        }
    }

    pub(super) async fn find_position(
        &self,
        deployed: Option<&Repository>,
        cancel: &CancellationToken,
    ) -> Position {
        let Some((own, deployed)) = self.source.repository.as_ref().zip(deployed) else {
            return Position::Unknown;
        };
        if own.commit == deployed.commit {
            Position::Same
        } else if self.is_ancestor(&deployed.commit, &own.commit, cancel).await {
            Position::Ahead
        } else if deployed.ancestors.contains(&own.commit)
            || self.is_ancestor(&own.commit, &deployed.commit, cancel).await
        {
            Position::Behind
        } else if !own.roots.is_empty() {
            Position::Apart
        } else if own.time >= deployed.time {
            Position::Ahead
        } else {
            Position::Behind
        }
    }
}

fn shorten_id(commit: &str) -> String {
    commit.chars().take(ID_LENGTH).collect()
}

/// Returns `host/owner/name` for each way to reach a repository.
pub(super) fn normalize_url(url: &str) -> String {
    let place = url.split_once("://").map_or(url, |(_, rest)| rest);
    let place = place.rsplit_once('@').map_or(place, |(_, rest)| rest).trim_end_matches('/');
    place.strip_suffix(".git").unwrap_or(place).replacen(':', "/", 1).to_lowercase()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[tokio::test]
    async fn a_repository_that_git_cannot_read_is_not_empty() {
        let cancel = &CancellationToken::new();
        let root = tempfile::tempdir().unwrap();
        let root = root.path().canonicalize().unwrap();
        let [tracked, other] = ["a*", "ab"].map(|name| root.join(name));
        for path in [&tracked, &other] {
            fs::write(path, "secret").unwrap();
        }
        assert!(!is_tracked(&tracked, cancel).await.unwrap());
        for args in [&["init"][..], &["--literal-pathspecs", "add", "a*"]] {
            prepare_git(&root).args(args).run(cancel).await.unwrap();
        }
        assert!(is_tracked(&tracked, cancel).await.unwrap());
        assert!(!is_tracked(&other, cancel).await.unwrap());
        fs::write(root.join(".git/index"), "damaged").unwrap();
        is_tracked(&other, cancel).await.unwrap_err();
    }
}

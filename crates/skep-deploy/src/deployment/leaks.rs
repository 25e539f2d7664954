//! What must not reach existing hosts: secrets in images or in git, empty values, and the values for development.
//!
//! A stack with such a leak cannot change. If it runs already, it keeps running, and the cluster's check fails.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use futures_util::future::join_all;
use skep_access::{Cluster, ClusterError, connect::nodes::SwarmAccess, store::marks};
use skep_model::Reason;
use skep_service::{
    Kind, OWN_STACKS,
    stack::{Action, PUBLIC_FILES_KEY, Plan, SecretKind, Step},
};
use tokio_util::sync::CancellationToken;

use super::{Deployment, only_protects_data};
use crate::{ownership::is_tracked, tree::resolve_links};

impl Deployment {
    /// Returns the files that are not public, without links. `.env` counts even if nothing reads it, because applications do.
    pub(super) fn list_secret_files(&self) -> BTreeMap<PathBuf, SecretKind> {
        let Self { workflow, options, .. } = self;
        let unread = Some(workflow.directory.join(".env"))
            .filter(|path| path.is_absolute() && path.is_file());
        let mut files =
            BTreeMap::from_iter(unread.map(|path| (resolve_links(&path), SecretKind::EnvFile)));
        for (path, kind) in workflow.secret_files.iter().chain(options.secret_files.iter()) {
            let known = files.entry(resolve_links(path)).or_insert(*kind);
            *known = (*known).max(*kind);
        }
        files.retain(|path, _| !self.is_public_file(path));
        files
    }

    /// Returns whether a Compose file exempts a path without links.
    pub(super) fn is_public_file(&self, path: &Path) -> bool {
        let mut public = self.workflow.public_files.iter().chain(&self.options.public_files);
        public.any(|one| resolve_links(one) == path)
    }

    /// Returns all that it would leak to existing hosts.
    ///
    /// # Errors
    /// As [`list_copied_secrets`](Self::list_copied_secrets).
    pub async fn list_leaks(
        &self,
        cancel: &CancellationToken,
    ) -> Result<Vec<Reason>, ClusterError> {
        let mut leaks =
            [self.workflow.leaks.clone(), self.list_copied_secrets(cancel).await?].concat();
        let secrets =
            self.list_secret_files().into_iter().filter(|(_, kind)| *kind == SecretKind::Secret);
        let each = secrets.map(|(path, _)| async move { (is_tracked(&path, cancel).await, path) });
        let mut tracked = Vec::new();
        for (answer, path) in join_all(Vec::from_iter(each)).await {
            let path = path.display().to_string();
            match answer {
                Ok(is_tracked) => tracked.extend(is_tracked.then_some(path)),
                Err(_) if cancel.is_cancelled() => return Err(ClusterError::Cancelled),
                Err(error) => leaks.push(Reason::new(
                    format!("cannot check whether git tracks the secret {path}: {error}"),
                    "make `git status` work in that directory, or keep the file outside of the repository".into(),
                )),
            }
        }
        if !tracked.is_empty() {
            let fix = format!(
                "run `git rm --cached` for each file and add it to .gitignore, or encrypt it (secrets.md); replace the secrets \
                 that were pushed; list a file without secrets under `{PUBLIC_FILES_KEY}` instead"
            );
            let text = format!("git tracks secrets in clear text: {}", tracked.join(", "));
            leaks.push(Reason::new(text, fix.into()));
        }
        Ok(leaks)
    }

    /// Refuses the first of its [leaks](Self::list_leaks).
    ///
    /// # Errors
    /// [`ClusterError::Guarded`].
    pub async fn refuse_leaks(&self, cancel: &CancellationToken) -> Result<(), ClusterError> {
        let first = self.list_leaks(cancel).await?.into_iter().next();
        first.map(ClusterError::refusal_for).map_or(Ok(()), Err)
    }

    /// Refuses a plan with a leak that changes services. Returns the leaks of any other plan.
    pub(super) async fn review_leaks(
        &self,
        plan: &Plan,
        access: &SwarmAccess,
        cancel: &CancellationToken,
    ) -> Result<Vec<Reason>, ClusterError> {
        if access.cluster.as_ref().is_none_or(|one| !one.record().driver.is_public()) {
            return Ok(Vec::new());
        }
        let is_change = |step: &Step| match step.action {
            Action::Create => true,
            // A newer skep alone updates its own stacks, and the pins of the others.
            Action::Update(_) => {
                !OWN_STACKS.contains(&plan.stack.as_str()) && !only_protects_data(step)
            }
            Action::Keep | Action::Prune => false,
        };
        if plan.steps.iter().filter(|step| step.kind == Kind::Service).any(is_change) {
            return self.refuse_leaks(cancel).await.map(|()| Vec::new());
        }
        self.list_leaks(cancel).await
    }
}

/// Records what a running stack leaks, for the cluster's check. Returns whether that has changed.
///
/// # Errors
/// [`ClusterError::Store`].
pub fn record_leaks(
    cluster: &Cluster,
    stack: &str,
    leaks: &[Reason],
) -> Result<bool, ClusterError> {
    let mark = marks::leaks(cluster.home(), &cluster.record().name);
    let mut recorded = mark.get()?.unwrap_or_default();
    let texts = Vec::from_iter(leaks.iter().map(|leak| leak.text.clone()));
    let has_changed = recorded.stacks.remove(stack).unwrap_or_default() != texts;
    if has_changed {
        recorded.stacks.extend((!texts.is_empty()).then(|| (stack.to_owned(), texts)));
        mark.set(recorded)?;
    }
    Ok(has_changed)
}

//! Keeps copies of changed files in all tasks of a service.
//!
//! A swarm never restarts a container, but replaces it. So before a restart, the files become a layer of the service's image.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
    path::{Path, PathBuf},
};

use futures_util::future::{BoxFuture, join_all};
use serde_json::{Value, json};
use skep_access::{ClusterError, connect::nodes::SwarmAccess};
use skep_context::Context;
use skep_service::stack::{WatchAction, local_repository};
use tokio_util::sync::CancellationToken;

use super::rules::{Rule, list_bind_targets};
use crate::{
    images::{FoundImage, ImageTransfer},
    rollout::{DeployPhase, ServiceRestart},
    tasks::{TaskContainer, find_containers},
    tree::{Patterns, join_path, walk_tree},
};

/// Runs the phases of a restart.
pub type PhaseRunner<'a> =
    &'a (dyn Fn(Vec<DeployPhase>) -> BoxFuture<'a, Result<(), ClusterError>> + Sync);

/// Paths of this host, by their paths in the containers.
type Files = BTreeMap<PathBuf, PathBuf>;

/// The changed files of a service.
#[derive(Debug, Default)]
pub(super) struct SyncedFiles {
    all: Files,
    /// Those that no container has yet.
    pending: Files,
    /// The containers that have the others.
    containers: BTreeSet<String>,
    restarts: bool,
    is_built: bool,
    /// The service's own image, while it runs one with the files.
    base: Option<String>,
}

impl SyncedFiles {
    /// Adds a changed path with all below it: a directory that is moved here is one event.
    pub(super) fn add(&mut self, rule: &Rule, path: &Path) {
        self.restarts |= rule.action != WatchAction::Sync;
        self.is_built = rule.is_built;
        let Some(target) = &rule.target else { return };
        let none = Patterns::default();
        let below = walk_tree(path, &none)
            .take_while(|_| !path.is_symlink())
            .flatten()
            .map(|(_, entry)| entry.into_path());
        for path in below.chain([path.to_owned()]).filter(|path| rule.matches(path)) {
            // The target directory keeps its owner and mode, and is never removed.
            if let Some(relative) =
                path.strip_prefix(&rule.path).ok().filter(|_| path != rule.path || path.is_file())
            {
                self.pending.insert(join_path(target, relative), path);
            }
        }
    }

    pub(super) fn forget_image(&mut self) {
        // A build contains the files.
        self.restarts |= self.base.take().is_some() && !self.is_built;
    }

    pub(super) fn is_due(&self) -> bool {
        self.restarts || !self.pending.is_empty()
    }

    pub(super) async fn apply(
        &mut self,
        service: &str,
        access: &SwarmAccess,
        run: PhaseRunner<'_>,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let pending = take(&mut self.pending);
        let known = take(&mut self.containers);
        self.all.extend(pending.clone());
        if take(&mut self.restarts) {
            let step = context.events.step(service, "restarting");
            let restarted =
                async { run(self.plan_restart(service, access, context.cancel).await?).await };
            return step.end_with(restarted.await);
        }
        let containers = find_containers(access, service, context.cancel).await?;
        let step = pending.keys().next().map(|first| match pending.len() {
            1 => context.events.step(service, format!("syncing {}", first.display())),
            count => context.events.step(service, format!("syncing {count} files")),
        });
        let each = containers.iter().map(|one| {
            copy_files(
                one,
                if known.contains(&one.id) { &pending } else { &self.all },
                context.cancel,
            )
        });
        let copied = join_all(each).await;
        self.containers = containers.into_iter().map(|one| one.id).collect();
        copied.into_iter().try_for_each(|copied| copied)?;
        step.into_iter().for_each(skep_model::Span::done);
        Ok(())
    }

    /// Returns the phases of a restart. They have an image with the files, if there are any.
    async fn plan_restart(
        &mut self,
        name: &str,
        access: &SwarmAccess,
        cancel: &CancellationToken,
    ) -> Result<Vec<DeployPhase>, ClusterError> {
        let client = access.services();
        let service = client.service(name, cancel).await?;
        let mut restart = ServiceRestart { client, service, image: None };
        let mut phases = Vec::new();
        if !self.all.is_empty() {
            let own = &restart.service.spec.task_template.container_spec.image;
            let base = self.base.get_or_insert_with(|| own.clone());
            let image = add_layer(access, base, &self.all, cancel).await?;
            let name = format!("{}:{}", local_repository(name), image.digest);
            restart.image = Some(name.clone());
            let to = access.reached.clone();
            let transfer = ImageTransfer { image, name, aliases: BTreeSet::new(), to };
            phases.push(DeployPhase::Send(transfer.into()));
        }
        phases.push(DeployPhase::Restart(restart.into()));
        Ok(phases)
    }
}

fn list_entries(files: &Files) -> Vec<(PathBuf, PathBuf)> {
    files.iter().map(|(target, source)| (source.clone(), target.clone())).collect()
}

/// Returns the files that can be written and removed without touching a bind, which may hold the user's own files.
fn spare_binds(files: &Files, binds: &[&Path]) -> Files {
    let mut files = files.clone();
    files.retain(|target, _| {
        !binds.iter().any(|bind| target.starts_with(bind) || bind.starts_with(target))
    });
    files
}

async fn copy_files(
    container: &TaskContainer,
    files: &Files,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    if files.is_empty() {
        return Ok(());
    }
    // During an update, or after a failed one, a container has other mounts than the Compose file.
    let path = format!("/containers/{}/json", container.id);
    let found: Value = container.node.engine.get_json(&path, &[], cancel).await?;
    let files = &spare_binds(files, &list_bind_targets(&found["HostConfig"]["Mounts"]));
    let gone: Vec<_> = files
        .iter()
        .filter(|(_, source)| source.symlink_metadata().is_err())
        .map(|(target, _)| target.clone())
        .collect();
    if gone.len() < files.len() {
        container.write_files(Path::new("/"), list_entries(files), cancel).await?;
    }
    container.remove_files(&gone, cancel).await
}

/// Returns an image with files on top of `base`, on the first node that has that.
async fn add_layer(
    access: &SwarmAccess,
    base: &str,
    files: &Files,
    cancel: &CancellationToken,
) -> Result<FoundImage, ClusterError> {
    let id_of = |created: Value| created["Id"].as_str().unwrap_or_default().to_owned();
    let lasting = CancellationToken::new();
    for node in &access.reached {
        let Ok(image) =
            node.engine.get_json::<Value>(&format!("/images/{base}/json"), &[], cancel).await
        else {
            continue;
        };
        // A container needs a command, even if it never starts.
        let command = ["Cmd", "Entrypoint"]
            .iter()
            .all(|key| image["Config"][key][0].is_null())
            .then_some(["true"]);
        let created = node
            .engine
            .post_json(
                "/containers/create",
                &[],
                &json!({"Image": image["Id"], "Cmd": command}),
                &lasting,
            )
            .await?;
        let container = TaskContainer { node: node.clone(), id: id_of(created) };
        let committed = async {
            container.write_files(Path::new("/"), list_entries(files), cancel).await?;
            let image = node
                .engine
                .post_json("/commit", &[("container", &container.id)], &json!({}), cancel)
                .await?;
            FoundImage::find(&node.engine, &id_of(image), cancel).await
        };
        let committed = committed.await;
        node.engine
            .delete(&format!("/containers/{}", container.id), &[("v", "1")], &lasting)
            .await?;
        if let Some(image) = committed? {
            return Ok(image);
        }
    }
    Err(ClusterError::request(format!("no node has the image {base}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_a_bind_nor_a_directory_above_it_is_touched() {
        let targets =
            ["/app/a", "/app/lib", "/app/lib/b", "/app/lib/src", "/app/lib/src/c", "/app/lib/src2"];
        let files = targets.iter().map(|target| (target.into(), PathBuf::new())).collect();
        let left = spare_binds(&files, &[Path::new("/app/lib/src/")]);
        assert_eq!(
            Vec::from_iter(left.keys()),
            ["/app/a", "/app/lib/b", "/app/lib/src2"].map(Path::new)
        );
    }
}

//! Binds of this host's paths, which nodes only have through the mounts of their machines, or as copies.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use futures_util::future::join_all;
use skep_access::{ClusterError, ClusterRecord, connect::nodes::SwarmAccess};
use skep_guest::Command;
use skep_model::{Advice, Mount};
use skep_service::{
    api::{MountKind, raw_spec},
    stack::{Project, Workflow},
};
use tokio_util::sync::CancellationToken;

use super::{BindCopy, Current, Deployment, Preparations, is_bind_copy};
use crate::tree::{join_path, resolve_links};

/// Returns the paths of this host that services bind.
pub fn list_host_binds(project: &Project, workflow: &Workflow) -> BTreeSet<PathBuf> {
    let mounts = project.services.iter().flat_map(|one| raw_spec::list_mounts(&one.spec));
    let sources = mounts.filter(|mount| mount.kind == MountKind::Bind).map(|mount| mount.source);
    sources.map(PathBuf::from).filter(|path| workflow.paths.contains(path)).collect()
}

/// Returns where machines have a path of this host, which need not exist.
fn find_in_machine(path: &Path, mounts: &[Mount]) -> Option<PathBuf> {
    // The directories of mounts have no links.
    let real = resolve_links(path);
    let mount = mounts
        .iter()
        .filter(|mount| real.starts_with(&mount.host))
        .max_by_key(|mount| &mount.host)?;
    Some(join_path(&mount.machine, real.strip_prefix(&mount.host).ok()?))
}

impl Deployment {
    /// Replaces the sources of binds by their paths in the machines. Returns the directories that this host must create,
    /// as Compose does, and all copies.
    pub(super) async fn resolve_binds(
        &self,
        project: &mut Project,
        record: &ClusterRecord,
        current: Option<&Current<'_>>,
        cancel: &CancellationToken,
    ) -> Result<Preparations, ClusterError> {
        let recorded = || {
            record.machines.iter().flat_map(|machine| record.mounts_of(machine)).cloned().collect()
        };
        let mounts = self.outlook.mounts.clone().unwrap_or_else(recorded);
        let mut needs = Preparations::default();
        let mut unmounted = Vec::new();
        for path in list_host_binds(project, &self.workflow) {
            let inside = find_in_machine(&path, &mounts);
            // The Compose file already names the path that a mount has in the machines.
            if inside.as_ref() != Some(&path)
                && mounts.iter().any(|mount| path.starts_with(&mount.machine))
            {
                continue;
            }
            let is_copied = match inside {
                Some(_) => Some(false),
                None => self.is_copied(project, &path, record, current, cancel).await,
            };
            if is_copied.is_none() {
                needs.unanswered.push(format!(
                    "a node that does not answer may have {}, and no `copy-binds` says whether tasks get a copy",
                    path.display()
                ));
            }
            if is_copied == Some(true) {
                check_copyable(project, &path)?;
                let copy = BindCopy::read(&path, &self.workflow.directory).await?;
                replace_source(project, &path, &copy.path());
                needs.copies.push(copy);
                continue;
            }
            let Some(inside) = inside else {
                let may_exist = match current {
                    _ if self.outlook.runs_scripts => true,
                    Some(current) => {
                        find_on_nodes(&path, current.access, cancel).await != Some(false)
                    }
                    None => !record.driver.features().makes_machines,
                };
                unmounted.extend((!may_exist).then_some(path));
                continue;
            };
            if inside != path {
                replace_source(project, &path, &inside.to_string_lossy());
            }
            needs.directories.extend((!path.exists()).then_some(path));
        }
        if unmounted.is_empty() { Ok(needs) } else { Err(self.refuse_binds(&unmounted, record)) }
    }

    /// Returns whether the nodes get a copy of a path that no mount has; `None` if that depends on a silent machine.
    async fn is_copied(
        &self,
        project: &Project,
        path: &Path,
        record: &ClusterRecord,
        current: Option<&Current<'_>>,
        cancel: &CancellationToken,
    ) -> Option<bool> {
        if self.options.copies_binds.is_some() {
            return self.options.copies_binds;
        }
        // The refusal of a writable bind then suggests a mount.
        if self.outlook.runs_scripts
            || record.driver.can_mount() && check_copyable(project, path).is_err()
        {
            return Some(false);
        }
        let Some(current) = current else { return Some(check_copyable(project, path).is_ok()) };
        // A running service keeps what it binds, whichever nodes answer.
        for service in &project.services {
            let running = current
                .find_service(&service.name)
                .map(|one| &one.spec.task_template.container_spec);
            for wanted in
                raw_spec::list_mounts(&service.spec).filter(|mount| Path::new(mount.source) == path)
            {
                let mut mounts = running.iter().flat_map(|one| one.mounts());
                match mounts.find(|mount| mount.target == wanted.target) {
                    Some(mount) if mount.source == wanted.source => return Some(false),
                    Some(mount) if is_bind_copy(mount.source) => return Some(true),
                    _ => {}
                }
            }
        }
        let access = current.access;
        // A node that has joined without skep never answers.
        let is_foreign =
            |node| access.cluster.as_ref().is_some_and(|one| one.machine_of(node).is_none());
        let unreached = access.list_unreached();
        let is_final = !unreached.is_empty() && unreached.into_iter().all(is_foreign);
        find_on_nodes(path, access, cancel).await.map(|exists| !exists).or(is_final.then_some(true))
    }

    fn refuse_binds(&self, paths: &[PathBuf], record: &ClusterRecord) -> ClusterError {
        let stack = &self.project.stack;
        let listed = Vec::from_iter(paths.iter().map(|path| path.display().to_string()));
        let text =
            format!("stack {stack} binds paths that only this host has: {}", listed.join(", "));
        if !record.driver.can_mount() {
            let fix = format!("set `copy-binds = true` in [stack.{stack}] of the cluster file");
            return ClusterError::refusal(text, fix);
        }
        let mounts = suggest_mounts(stack, &self.workflow.directory, paths);
        ClusterError::refusal(
            text,
            match self.outlook.mounts {
                Some(_) => {
                    let mounts = toml::Value::from(mounts);
                    format!("add `mounts = {mounts}` to [machine] in the cluster file").into()
                }
                None => {
                    let flags =
                        mounts.into_iter().map(|one| format!("--mount {}", toml::Value::from(one)));
                    Advice::UpWith(format!("add {}", Vec::from_iter(flags).join(" ")))
                }
            },
        )
    }
}

fn replace_source(project: &mut Project, path: &Path, source: &str) {
    for service in &mut project.services {
        raw_spec::replace_sources(
            &mut service.spec,
            |mount| Path::new(mount.source) == path,
            source,
        );
    }
}

/// Refuses a bind that a task can write to: each node would have other data, and lose it with the next change.
fn check_copyable(project: &Project, path: &Path) -> Result<(), ClusterError> {
    let writer = project.services.iter().find(|one| {
        raw_spec::list_mounts(&one.spec)
            .any(|mount| mount.is_writable && Path::new(mount.source) == path)
    });
    let Some(writer) = writer else { return Ok(()) };
    let text =
        format!("{} can write to {}, but the nodes only get a copy", writer.name, path.display());
    let fix = "add `:ro` to the bind if its tasks only read it; otherwise replace it by a named volume, \
               and import its files into that";
    Err(ClusterError::refusal(text, fix))
}

/// Returns mounts for `paths`: the stack's directory for those in it, and no more than needed for others. A mount needs
/// a directory, so a file gets its parent.
fn suggest_mounts(stack: &str, directory: &Path, paths: &[PathBuf]) -> Vec<String> {
    let mut chosen: Vec<&Path> = Vec::new();
    for path in paths {
        let own = if path.is_file() { path.parent().unwrap_or(path) } else { path };
        let own = if path.starts_with(directory) { directory } else { own };
        if !chosen.iter().any(|known| own.starts_with(known)) {
            chosen.push(own);
        }
    }
    let name = |(path, number): (&Path, usize)| match path == directory {
        true => format!("{}:/mnt/{stack}", path.display()),
        false => format!("{}:/mnt/{stack}-{number}", path.display()),
    };
    chosen.into_iter().zip(1..).map(name).collect()
}

/// Returns whether a node has a path; `None` if only a node that has not answered may have it.
async fn find_on_nodes(
    path: &Path,
    access: &SwarmAccess,
    cancel: &CancellationToken,
) -> Option<bool> {
    let command = &Command::new("test").arg("-e").arg(path.to_string_lossy()).as_root();
    let each = access.reached.iter().map(|node| async move {
        // `None` is unknown, and never counts as a missing path.
        let output = access.log_in(node, cancel).await.ok()?.run_any(command, cancel).await.ok()?;
        Some(output.code)
    });
    let codes = join_all(each).await;
    let is_missing =
        access.list_unreached().is_empty() && codes.iter().all(|code| *code == Some(1));
    codes.contains(&Some(0)).then_some(true).or(is_missing.then_some(false))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_mounts_no_common_parent() {
        let paths =
            ["/home/ann/.aws", "/home/ann/.aws/keys", "/home/ann/shop/a", "/home/ann/shop/b"];
        assert_eq!(
            suggest_mounts("shop", Path::new("/home/ann/shop"), &paths.map(PathBuf::from)),
            ["/home/ann/.aws:/mnt/shop-1", "/home/ann/shop:/mnt/shop"]
        );
    }

    #[test]
    fn a_path_is_found_through_the_nearest_mount_also_behind_a_link() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().canonicalize().unwrap();
        std::fs::create_dir_all(root.join("app/src")).unwrap();
        std::os::unix::fs::symlink("app", root.join("link")).unwrap();
        let mounts = ["app:/mnt/app", "app/src:/src"]
            .map(|one| format!("{}/{one}", root.display()).parse().unwrap());
        let find = |path| {
            find_in_machine(&root.join(path), &mounts).map(|path| path.display().to_string())
        };
        assert_eq!(find("link/new/data").as_deref(), Some("/mnt/app/new/data"));
        assert_eq!(find("app/src").as_deref(), Some("/src"));
        assert_eq!(find("application"), None);
    }
}

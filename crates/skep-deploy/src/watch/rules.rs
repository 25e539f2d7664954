//! Which changed file causes what.

use std::path::{Path, PathBuf};

use serde_json::Value;
use skep_access::ClusterError;
use skep_service::stack::{StackService, WatchAction};

use crate::{
    deployment::{Deployment, list_host_binds},
    tree::{Patterns, list_ignore_files, resolve_links},
};

/// Files of editors and version control.
const NOISE: [&str; 8] = [
    "**/.git",
    "**/.idea",
    "**/.DS_Store",
    "**/*~",
    "**/.*.sw?",
    "**/.#*",
    "**/#*#",
    "**/*___jb_*___",
];

/// A file or directory, and the reaction to its changes.
#[derive(Debug)]
pub(super) struct Rule {
    pub(super) service: String,
    pub(super) is_built: bool,
    pub(super) action: WatchAction,
    /// Without links, as events have it.
    pub(super) path: PathBuf,
    pub(super) target: Option<PathBuf>,
    pub(super) initial_sync: bool,
    /// Each with the directory at which it starts.
    ignored: Vec<(PathBuf, Patterns)>,
    included: Option<Patterns>,
    skipped: Vec<PathBuf>,
}

impl Rule {
    fn deploying(path: &Path) -> Self {
        Self {
            service: String::new(),
            is_built: false,
            action: WatchAction::Rebuild,
            path: resolve_links(path),
            target: None,
            initial_sync: false,
            ignored: Vec::new(),
            included: None,
            skipped: Vec::new(),
        }
    }

    pub(super) fn matches(&self, path: &Path) -> bool {
        let is_ignored = |(base, patterns): &(PathBuf, Patterns)| {
            path.strip_prefix(base).is_ok_and(|below| patterns.matches(below))
        };
        path.strip_prefix(&self.path).is_ok_and(|below| {
            self.included.as_ref().is_none_or(|patterns| patterns.matches(below))
        }) && !self.ignored.iter().any(is_ignored)
            && !self.skipped.iter().any(|one| path.starts_with(one))
    }
}

/// Returns where a container has files of its node or of this host, from the `Mounts` of a service or container.
pub(super) fn list_bind_targets(mounts: &Value) -> Vec<&Path> {
    let is_bind = |mount: &&Value| {
        let options = mount["VolumeOptions"]["DriverConfig"]["Options"]["o"].as_str();
        mount["Type"] == "bind"
            || options.is_some_and(|all| all.split(',').any(|one| matches!(one, "bind" | "rbind")))
    };
    let binds = mounts.as_array().into_iter().flatten().filter(is_bind);
    binds.filter_map(|mount| mount["Target"].as_str()).map(Path::new).collect()
}

/// Returns the rules, and adds a note for each one that would copy into a bind.
pub(super) fn list_rules(
    deployments: &[Deployment],
    files: &[PathBuf],
    notes: &mut Vec<String>,
) -> Result<Vec<Rule>, ClusterError> {
    let mut rules: Vec<_> = files.iter().map(|file| Rule::deploying(file)).collect();
    let noise = Patterns::parse(NOISE)?;
    for deployment in deployments {
        let workflow = deployment.workflow();
        // Tasks see these at once, and may write to them.
        let bound = list_host_binds(&deployment.project, workflow);
        let ruled = workflow.watches.values().flatten().map(|rule| &rule.path);
        let has_rule = |path: &PathBuf| ruled.clone().any(|own| own == path);
        let read = workflow
            .paths
            .iter()
            .filter(|path| path.is_file() && !bound.contains(*path) && !has_rule(path));
        rules.extend(read.map(|file| Rule::deploying(file)));
        for StackService { name: service, spec, .. } in &deployment.project.services {
            let binds = list_bind_targets(&spec["TaskTemplate"]["ContainerSpec"]["Mounts"]);
            let build = workflow.builds.get(service);
            let own = workflow.watches.get(service);
            let mut ignored = Vec::new();
            if let Some((build, directory)) =
                build.and_then(|build| Some((build, resolve_links(build.directory()?))))
            {
                let files =
                    list_ignore_files(build).into_iter().chain([directory.join(&build.dockerfile)]);
                rules
                    .extend(files.filter(|file| file.is_file()).map(|file| Rule::deploying(&file)));
                ignored.push((directory.clone(), Patterns::of_build(build)?));
                if own.is_none() {
                    ignored.push((directory.clone(), noise.clone()));
                    let skipped =
                        bound.iter().chain(ruled.clone()).map(|path| resolve_links(path)).collect();
                    rules.push(Rule {
                        ignored: ignored.clone(),
                        skipped,
                        ..Rule::deploying(&directory)
                    });
                }
            }
            for rule in own.into_iter().flatten() {
                let mut action = rule.action;
                let mut target = rule.target.clone();
                for bind in &binds {
                    if target.take_if(|target| target.starts_with(bind)).is_some() {
                        action = WatchAction::Restart;
                    } else if !target.as_ref().is_some_and(|target| bind.starts_with(target)) {
                        continue;
                    }
                    notes.push(format!(
                        "{service} binds {}: its watch rule for {} does not copy files there",
                        bind.display(),
                        rule.path.display()
                    ));
                }
                if rule.action == WatchAction::Sync && target.is_none() {
                    continue;
                }
                let path = resolve_links(&rule.path);
                let more =
                    [(path.clone(), noise.clone()), (path.clone(), Patterns::parse(&rule.ignore)?)];
                rules.push(Rule {
                    service: service.clone(),
                    is_built: build.is_some(),
                    action,
                    path,
                    initial_sync: rule.initial_sync && target.is_some(),
                    target,
                    ignored: ignored.iter().cloned().chain(more).collect(),
                    included: rule
                        .include
                        .first()
                        .map(|_| Patterns::parse(&rule.include))
                        .transpose()?,
                    skipped: Vec::new(),
                });
            }
        }
    }
    Ok(rules)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_volume_with_the_option_bind_is_a_bind() {
        let volume = |target: &str, options: &str| {
            let options = json!({"DriverConfig": {"Options": {"o": options}}});
            json!({"Type": "volume", "Target": target, "VolumeOptions": options})
        };
        let mounts = json!([
            {"Type": "bind", "Target": "/src"},
            {"Type": "volume", "Target": "/data"},
            volume("/conf", "ro,bind"),
            volume("/share", "addr=bind9"),
        ]);
        assert_eq!(list_bind_targets(&mounts), ["/src", "/conf"].map(Path::new));
    }
}

//! Which changed file causes what.

use std::path::{Path, PathBuf};

use serde_json::Value;
use skep_access::ClusterError;
use skep_service::{
    api::{Mount, MountKind, raw_spec},
    spec::image::with_tag,
    stack::{Build, StackService, WatchAction},
};

use crate::{
    deployment::{Deployment, list_host_binds},
    tree::{Patterns, join_path, list_ignore_files, resolve_links},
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
    /// The service's image, unless the stack builds that.
    pub(super) plain_image: Option<String>,
    pub(super) action: WatchAction,
    /// Without links, as events have it.
    pub(super) path: PathBuf,
    pub(super) target: Option<PathBuf>,
    pub(super) initial_sync: bool,
    pub(super) exec: Option<Value>,
    /// Each with the directory at which it starts.
    ignored: Vec<(PathBuf, Patterns)>,
    included: Option<Patterns>,
    skipped: Vec<PathBuf>,
}

impl Rule {
    fn deploying(path: &Path) -> Self {
        Self {
            service: String::new(),
            plain_image: None,
            action: WatchAction::Rebuild,
            path: resolve_links(path),
            target: None,
            initial_sync: false,
            exec: None,
            ignored: Vec::new(),
            included: None,
            skipped: Vec::new(),
        }
    }

    /// Returns a rule that copies a directory to `/app`.
    #[cfg(test)]
    pub(super) fn syncing(path: &Path, ignore: &[&str], include: &[&str]) -> Self {
        Self {
            action: WatchAction::Sync,
            target: Some("/app".into()),
            ignored: vec![(resolve_links(path), Patterns::parse(ignore).unwrap())],
            included: include.first().map(|_| Patterns::parse(include).unwrap()),
            ..Self::deploying(path)
        }
    }

    /// Whether both are one rule, whose patterns may have changed.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.service == other.service
            && self.action == other.action
            && self.path == other.path
            && self.target == other.target
    }

    /// Returns the path in the containers for one of this host.
    pub(super) fn find_target(&self, path: &Path) -> Option<PathBuf> {
        Some(join_path(self.target.as_ref()?, path.strip_prefix(&self.path).ok()?))
    }

    /// Whether the rule may match a path, or one below it.
    pub(super) fn reaches(&self, path: &Path) -> bool {
        let is_ignored = |(base, patterns): &(PathBuf, Patterns)| {
            path.strip_prefix(base).is_ok_and(|below| patterns.matches_all_below(below))
        };
        path.starts_with(&self.path)
            && !self.ignored.iter().any(is_ignored)
            && !self.skipped.iter().any(|one| path.starts_with(one))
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

/// Returns where a container has files of its node or of this host.
pub(super) fn list_bind_targets<'m>(mounts: impl Iterator<Item = Mount<'m>>) -> Vec<&'m Path> {
    let is_bind = |mount: &Mount<'_>| {
        let options = mount.driver_options.and_then(|all| all.get("o")?.as_str());
        mount.kind == MountKind::Bind
            || options.is_some_and(|all| all.split(',').any(|one| matches!(one, "bind" | "rbind")))
    };
    mounts.filter(is_bind).map(|mount| Path::new(mount.target)).collect()
}

/// Returns the directories of this host among a build's `additional_contexts`.
fn list_additional_contexts(build: &Build) -> impl Iterator<Item = PathBuf> {
    let paths = build.list_contexts().map(|(_, source)| Path::new(source));
    paths.filter(|path| path.is_absolute() && path.is_dir()).map(resolve_links)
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
        for StackService { name: service, image, spec } in &deployment.project.services {
            let binds = list_bind_targets(raw_spec::list_mounts(spec));
            let build = workflow.builds.get(service);
            let mut tags = workflow.builds.values().flat_map(|build| &build.tags);
            let is_built = build.is_some() || tags.any(|tag| with_tag(tag) == with_tag(image));
            let own = workflow.watches.get(service);
            let mut ignored = Vec::new();
            if let Some((build, directory)) =
                build.and_then(|build| Some((build, resolve_links(build.directory()?))))
            {
                let files =
                    list_ignore_files(build).into_iter().chain([directory.join(&build.dockerfile)]);
                rules.extend(files.map(|file| Rule::deploying(&file)));
                ignored.push((directory.clone(), Patterns::of_build(build)?));
                if own.is_none() {
                    ignored.push((directory.clone(), noise.clone()));
                    let skipped: Vec<_> =
                        bound.iter().chain(ruled.clone()).map(|path| resolve_links(path)).collect();
                    rules.push(Rule {
                        ignored: ignored.clone(),
                        skipped: skipped.clone(),
                        ..Rule::deploying(&directory)
                    });
                    for path in list_additional_contexts(build) {
                        rules.push(Rule {
                            ignored: vec![(path.clone(), noise.clone())],
                            skipped: skipped.clone(),
                            ..Rule::deploying(&path)
                        });
                    }
                }
            }
            for rule in own.into_iter().flatten() {
                let path = resolve_links(&rule.path);
                let mut skipped = Vec::new();
                let mut action = rule.action;
                let mut target = rule.target.clone();
                for bind in &binds {
                    if target.take_if(|target| target.starts_with(bind)).is_some() {
                        if action == WatchAction::SyncAndRestart {
                            action = WatchAction::Restart;
                        }
                    } else if let Some(below) =
                        target.as_ref().and_then(|target| bind.strip_prefix(target).ok())
                    {
                        // The other actions also follow the files that they do not copy.
                        skipped.extend((action == WatchAction::Sync).then(|| path.join(below)));
                    } else {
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
                let more =
                    [(path.clone(), noise.clone()), (path.clone(), Patterns::parse(&rule.ignore)?)];
                rules.push(Rule {
                    service: service.clone(),
                    plain_image: (!is_built).then(|| image.clone()),
                    action,
                    path,
                    initial_sync: rule.initial_sync && target.is_some(),
                    target,
                    exec: rule.exec.clone(),
                    ignored: ignored.iter().cloned().chain(more).collect(),
                    included: rule
                        .include
                        .first()
                        .map(|_| Patterns::parse(&rule.include))
                        .transpose()?,
                    skipped,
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
        let mounts = [
            json!({"Type": "bind", "Target": "/src"}),
            json!({"Type": "volume", "Target": "/data"}),
            volume("/conf", "ro,bind"),
            volume("/share", "addr=bind9"),
        ];
        assert_eq!(
            list_bind_targets(mounts.iter().map(Mount::read)),
            ["/src", "/conf"].map(Path::new)
        );
    }
}

//! Finds the builds that need the image of another service: with `service:NAME`, or by that image's name.

use std::collections::{BTreeMap, BTreeSet};

use skep_read::limit;

use super::{
    build::Build,
    dockerfile::{find_references, find_unneeded_names},
    graph::leads_to,
};
use crate::{
    spec::image::{is_name, with_tag},
    stack::{reader::Cursor, scoped_name},
};

/// Sets the bases of all builds. `services` are given with their keys in the file and their images.
pub(in crate::stack) fn resolve_bases(
    stack: &str,
    services: &[(&str, &Cursor<'_>, &str)],
    builds: &mut BTreeMap<String, Build>,
) {
    let tags = builds
        .iter()
        .flat_map(|(name, build)| build.tags.iter().map(move |tag| (with_tag(tag), name.clone())));
    let builders: BTreeMap<_, _> = tags.collect();
    for (key, cursor, _) in services {
        let name = scoped_name(stack, key);
        let Some(mut build) = builds.get(&name).cloned() else { continue };
        let cursor = cursor.below("build.additional_contexts");
        for context in build.service_contexts.values_mut() {
            let other = std::mem::take(&mut context.service);
            let Some((.., image)) = services.iter().find(|(key, ..)| *key == other) else {
                let fix = "define it, or activate its profile; with `deploy: {replicas: 0}` it is only built";
                cursor.report::<()>(format!("service {other} not found"), fix);
                continue;
            };
            context.service = scoped_name(stack, &other);
            context.image = (*image).to_owned();
            if is_based_on(builds, &context.service, &name) {
                cursor.report::<()>(
                    format!("circular reference: the build of {other} needs that of {key}"),
                    "",
                );
            } else if builds.contains_key(&context.service) {
                build.bases.insert(context.service.clone());
            }
        }
        let text = read_dockerfile(&build);
        let mut others = Vec::new();
        for (used_as, image) in list_named_images(&build, &text) {
            // An image that needs itself starts from its earlier version.
            match builders.get(&image).filter(|other| !is_based_on(builds, other, &name)) {
                Some(base) => build.bases.extend([base.clone()]),
                None => others.push((used_as, image)),
            }
        }
        let pull = build.options.iter().position(|(option, _)| *option == "pull");
        if let Some(pull) = pull.filter(|_| !build.bases.is_empty()) {
            build.options.remove(pull);
            build.pulls = list_pulls(&build, &text, others);
        }
        builds.insert(name, build);
    }
}

/// Returns an empty text for a Dockerfile that cannot be read, which the builder reports.
pub(super) fn read_dockerfile(build: &Build) -> String {
    let read =
        || skep_read::text(build.directory()?.join(&build.dockerfile), limit::COMPOSE_FILE).ok();
    build.inline.clone().or_else(read).unwrap_or_default()
}

/// Returns the images that a build takes from its engine or a registry, each after its name in the Dockerfile.
fn list_named_images(build: &Build, dockerfile: &str) -> Vec<(String, String)> {
    let replaced = build.list_contexts().map(|(name, _)| name);
    let replaced = replaced.chain(build.service_contexts.keys().map(String::as_str));
    let replaced: BTreeSet<_> = replaced.map(with_tag).collect();
    let used =
        find_references(dockerfile, &build.arguments).into_iter().filter(|one| !one.is_stage);
    let used = used.map(|one| with_tag(&one.name)).filter(|name| !replaced.contains(name));
    let given = build.list_contexts().filter_map(|(name, source)| {
        Some((with_tag(name), with_tag(source.strip_prefix("docker-image://")?)))
    });
    used.map(|name| (name.clone(), name)).chain(given).filter(|(_, image)| is_name(image)).collect()
}

/// Returns the images that the build's target needs, among `named` and those of services that are not built.
fn list_pulls(build: &Build, dockerfile: &str, named: Vec<(String, String)>) -> BTreeSet<String> {
    let unneeded = find_unneeded_names(dockerfile, &build.arguments, build.target());
    let unbuilt =
        build.service_contexts.iter().filter(|(_, one)| !build.bases.contains(&one.service));
    let unbuilt = unbuilt.map(|(name, one)| (with_tag(name), with_tag(&one.image)));
    let all = named.into_iter().chain(unbuilt);
    all.filter(|(used_as, _)| !unneeded.contains(used_as)).map(|(_, image)| image).collect()
}

/// Whether a service is `other`, or its build needs that of `other` through any others.
fn is_based_on(builds: &BTreeMap<String, Build>, service: &str, other: &str) -> bool {
    leads_to(service, other, |name| builds.get(name).into_iter().flat_map(|build| &build.bases))
}

//! Finds the builds that need the image of another service: with `service:NAME`, or by that image's name.

use std::collections::{BTreeMap, BTreeSet};

use skep_read::limit;

use super::{build::Build, dockerfile::find_references, graph::leads_to};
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
        let mut others = BTreeSet::new();
        for image in list_named_images(&build) {
            // An image that needs itself starts from its earlier version.
            match builders.get(&image).filter(|other| !is_based_on(builds, other, &name)) {
                Some(base) => build.bases.insert(base.clone()),
                None => others.insert(image),
            };
        }
        let pull = build.options.iter().position(|(option, _)| *option == "pull");
        if let Some(pull) = pull.filter(|_| !build.bases.is_empty()) {
            build.options.remove(pull);
            let unbuilt =
                build.service_contexts.values().filter(|one| !build.bases.contains(&one.service));
            others.extend(unbuilt.map(|one| with_tag(&one.image)));
            build.pulls = others;
        }
        builds.insert(name, build);
    }
}

/// Returns the names of the images that a build takes from its engine or a registry.
fn list_named_images(build: &Build) -> BTreeSet<String> {
    // The builder reports a Dockerfile that cannot be read.
    let read =
        || skep_read::text(build.directory()?.join(&build.dockerfile), limit::COMPOSE_FILE).ok();
    let text = build.inline.clone().or_else(read).unwrap_or_default();
    let contexts = Vec::from_iter(build.list_contexts());
    let replaced = contexts.iter().map(|(name, _)| *name);
    let replaced = replaced.chain(build.service_contexts.keys().map(String::as_str));
    let replaced: BTreeSet<_> = replaced.map(with_tag).collect();
    let used = find_references(&text, &build.arguments).into_iter().filter(|one| !one.is_stage);
    let used = used.map(|one| with_tag(&one.name)).filter(|name| !replaced.contains(name));
    let given = contexts.iter().filter_map(|(_, value)| value.strip_prefix("docker-image://"));
    used.chain(given.map(with_tag)).filter(|name| is_name(name)).collect()
}

/// Whether a service is `other`, or its build needs that of `other` through any others.
fn is_based_on(builds: &BTreeMap<String, Build>, service: &str, other: &str) -> bool {
    leads_to(service, other, |name| builds.get(name).into_iter().flat_map(|build| &build.bases))
}

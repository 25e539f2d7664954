//! Makes the paths of extended and included files absolute, because they start at another directory than the stack's.

use crate::stack::{
    normalize::{LoadContext, edit_entry, edit_items, scalar_text},
    yaml::{Content, Entry, Node},
};

pub(super) fn anchor_project(project: &mut Node, context: &LoadContext<'_>) {
    let Content::Map(sections) = &mut project.content else { return };
    for section in sections {
        let Content::Map(members) = &mut section.value.content else { continue };
        for member in members.iter_mut().map(|member| &mut member.value) {
            match section.key.as_str() {
                "services" => anchor_service(member, context),
                _ => edit_entry(member, "file", |file| anchor_path(file, context)),
            }
        }
    }
}

/// The service must have no short forms.
pub(super) fn anchor_service(service: &mut Node, context: &LoadContext<'_>) {
    edit_entry(service, "build", |build| {
        anchor_path(build, context);
        if let Content::Map(entries) = &mut build.content
            && entries.iter().all(|entry| entry.key != "context")
        {
            let (place, value) = (build.place.clone(), Node::text(&build.place, "."));
            entries.push(Entry { key: "context".into(), place, value });
        }
        edit_entry(build, "context", |path| anchor_path(path, context));
    });
    let anchor_rule =
        |_, rule: &mut Node| edit_entry(rule, "path", |path| anchor_path(path, context));
    edit_entry(service, "develop", |develop| {
        edit_entry(develop, "watch", |rules| edit_items(rules, anchor_rule));
    });
    let anchor_bind = |_, mount: &mut Node| {
        if mount.get("type").and_then(scalar_text) == Some("bind") {
            edit_entry(mount, "source", |source| anchor_path(source, context));
        }
    };
    edit_entry(service, "volumes", |mounts| edit_items(mounts, anchor_bind));
    let anchor_profile = |_, option: &mut Node| {
        if let Some(("seccomp", file)) =
            scalar_text(option).and_then(|text| text.split_once([':', '=']))
            && !matches!(file, "" | "builtin" | "unconfined")
        {
            *option = Node::text(&option.place, format!("seccomp={}", context.absolute(file)));
        }
    };
    edit_entry(service, "security_opt", |options| edit_items(options, anchor_profile));
}

pub(in crate::stack) fn is_url(path: &str) -> bool {
    path.contains("://") || path.starts_with("git@")
}

fn anchor_path(node: &mut Node, context: &LoadContext<'_>) {
    if let Some(path) = scalar_text(node).filter(|path| !path.is_empty() && !is_url(path)) {
        *node = Node::text(&node.place, context.absolute(path));
    }
}

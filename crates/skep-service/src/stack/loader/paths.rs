//! Makes the paths of extended and included files absolute, because they start at another directory than the stack's.

use crate::stack::{
    normalize::{LoadContext, edit_entry, edit_items, scalar_text},
    yaml::{Content, Node},
};

pub(super) fn anchor_project(project: &mut Node, context: &LoadContext<'_>) {
    for section in project.entries_mut() {
        for member in section.value.entries_mut().iter_mut().map(|member| &mut member.value) {
            if section.key != "services" {
                edit_entry(member, "file", |file| anchor_path(file, context));
                continue;
            }
            // Only now is it known that no file of the project names a context.
            edit_entry(member, "build", |build| {
                let place = build.place.clone();
                if matches!(build.content, Content::Map(_))
                    && let Some(path) = build.slot("context", &place).filter(|path| path.is_null())
                {
                    *path = Node::text(&place, ".");
                }
            });
            anchor_service(member, context);
        }
    }
}

/// The service must have no short forms.
pub(super) fn anchor_service(service: &mut Node, context: &LoadContext<'_>) {
    edit_entry(service, "build", |build| {
        anchor_path(build, context);
        edit_entry(build, "context", |path| anchor_path(path, context));
        for key in ["additional_contexts", "ssh"] {
            edit_entry(build, key, |named| anchor_named_paths(named, context));
        }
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
    path.contains("://") || path.starts_with("git@") || path.starts_with("github.com/")
}

/// Returns the service whose image is a context of a build: `service:base`.
pub(in crate::stack) fn named_service(context: &str) -> Option<&str> {
    context.strip_prefix("service:")
}

/// Anchors a mapping of names and paths, or a list of `NAME=PATH`.
fn anchor_named_paths(named: &mut Node, context: &LoadContext<'_>) {
    named.entries_mut().iter_mut().for_each(|entry| anchor_path(&mut entry.value, context));
    edit_items(named, |_, item| {
        if let Some((name, path)) = scalar_text(item).and_then(|text| text.split_once('='))
            && is_path(path)
        {
            *item = Node::text(&item.place, format!("{name}={}", context.absolute(path)));
        }
    });
}

fn anchor_path(node: &mut Node, context: &LoadContext<'_>) {
    if let Some(path) = scalar_text(node).filter(|path| is_path(path)) {
        *node = Node::text(&node.place, context.absolute(path));
    }
}

fn is_path(text: &str) -> bool {
    !text.is_empty() && !is_url(text) && named_service(text).is_none()
}

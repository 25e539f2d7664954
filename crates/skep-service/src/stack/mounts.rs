//! Converts `volumes` of a service to mounts.

use std::collections::BTreeMap;

use super::{
    normalize::{LoadContext, scalar_text, volume::NO_SELINUX},
    objects::Volume,
    reader::{Cursor, no_explanation},
};
use crate::spec::{BindOptions, Memory, Mount, TmpfsOptions, VolumeOptions};

/// Parses a mount in its long form. `volumes` are the stack's volumes.
pub(super) fn parse_mount(
    cursor: &Cursor<'_>,
    volumes: &BTreeMap<String, Volume>,
    context: &LoadContext<'_>,
) -> Option<Mount> {
    let mut fields = cursor.fields()?;
    let kind = fields.take_word("type").map_or_else(
        || Some("volume".to_owned()),
        |cursor| cursor.word(&["volume", "bind", "tmpfs", "npipe", "cluster"]),
    );
    let source_cursor = fields.take("source");
    let source = source_cursor.as_ref().and_then(Cursor::text).unwrap_or_default();
    let target = fields.take("target").and_then(|cursor| cursor.text());
    let read_only = fields.take("read_only").and_then(|cursor| cursor.boolean()).filter(|yes| *yes);
    let consistency = fields.take_word("consistency");
    let consistency = consistency
        .and_then(|cursor| cursor.word(&["default", "consistent", "cached", "delegated"]));
    let bind = fields.take("bind").and_then(|cursor| Some((parse_bind_options(&cursor)?, cursor)));
    let volume =
        fields.take("volume").and_then(|cursor| Some((parse_volume_options(&cursor)?, cursor)));
    let tmpfs =
        fields.take("tmpfs").and_then(|cursor| Some((parse_tmpfs_options(&cursor)?, cursor)));
    // Options of a type that has been reported.
    fields.take("image");
    fields.end(no_explanation);
    let kind = kind?;
    for (key, cursor) in [
        ("bind", bind.as_ref().map(|(_, cursor)| cursor)),
        ("volume", volume.as_ref().map(|(_, cursor)| cursor)),
        ("tmpfs", tmpfs.as_ref().map(|(_, cursor)| cursor)),
    ] {
        let fits = key == kind || (key == "bind" && kind == "npipe");
        if let (Some(cursor), false) = (cursor, fits) {
            cursor.report::<()>(
                format!("`{key}` options cannot be used with type {kind}"),
                "remove them",
            );
        }
    }
    let Some(target) = target else {
        return cursor.report("missing `target`, the path in the container", "");
    };
    let mut mount = Mount { kind, target, read_only, consistency, ..Mount::default() };
    match (mount.kind.as_str(), source.as_str()) {
        ("bind" | "npipe", "") => {
            return cursor.report("missing `source`, the path on the node", "");
        }
        ("tmpfs", "") => mount.tmpfs_options = tmpfs.map(|(options, _)| options),
        ("tmpfs", _) => {
            return cursor.report("`source` is not supported for type tmpfs", "remove it");
        }
        ("bind" | "npipe", path) => {
            // Windows pipes have no directory.
            let path = if mount.kind == "bind" { context.absolute(path) } else { path.to_owned() };
            mount.source = Some(path);
            mount.bind_options = bind.map(|(options, _)| options);
        }
        ("cluster", "") => return cursor.report("missing `source`, the volume", ""),
        (_, "") => {}
        // Volume groups belong to the swarm, not to a stack.
        ("cluster", group) if group.starts_with("group:") => mount.source = Some(group.into()),
        (_, name) => {
            let Some(declared) = volumes.get(name) else {
                let cursor = source_cursor.as_ref().unwrap_or(cursor);
                return cursor.report(
                    format!("undefined volume `{name}`"),
                    format!("declare it at the top level: `volumes: {{{name}: {{}}}}`"),
                );
            };
            mount.source = Some(declared.name.clone());
            if mount.kind == "volume" {
                let own = volume.map(|(own, _)| own).unwrap_or_default();
                let VolumeOptions { labels, driver_config, .. } = declared.options.clone();
                mount.volume_options = Some(VolumeOptions { labels, driver_config, ..own });
            }
        }
    }
    Some(mount)
}

fn parse_bind_options(cursor: &Cursor<'_>) -> Option<BindOptions> {
    let mut fields = cursor.fields()?;
    let words = ["private", "rprivate", "shared", "rshared", "slave", "rslave"];
    let propagation = fields.take_word("propagation").and_then(|cursor| cursor.word(&words));
    // `docker compose config` always adds this default.
    fields.take("create_host_path");
    fields.ignore(&["selinux"], NO_SELINUX);
    fields.ignore_if("recursive", "it is the default", |cursor| {
        scalar_text(cursor.node) == Some("enabled")
    });
    fields.end(|_| Some(("the binds of a stack include the mounts below them", "remove it")));
    Some(BindOptions { propagation, ..BindOptions::default() })
}

/// Volume options of a mount: whether the image's files are copied, and a subdirectory.
fn parse_volume_options(cursor: &Cursor<'_>) -> Option<VolumeOptions> {
    let mut fields = cursor.fields()?;
    let no_copy = fields.take("nocopy").and_then(|cursor| cursor.boolean()).filter(|no| *no);
    let subpath = fields.take_word("subpath").and_then(|cursor| cursor.text());
    fields.end(|_| {
        Some(("labels belong to the volume", "move them to its declaration at the top level"))
    });
    Some(VolumeOptions { no_copy, subpath, ..VolumeOptions::default() })
}

fn parse_tmpfs_options(cursor: &Cursor<'_>) -> Option<TmpfsOptions> {
    let mut fields = cursor.fields()?;
    let size = fields.take("size").and_then(|cursor| cursor.parse::<Memory>());
    let mode = fields.take("mode").and_then(|cursor| cursor.integer());
    fields.end(no_explanation);
    Some(TmpfsOptions { size_bytes: size.map(Memory::bytes), mode })
}

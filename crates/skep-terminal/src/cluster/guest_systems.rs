//! The list of guest systems.

use std::{collections::BTreeMap, path::Path};

use skep_cluster::snapshots::guest_systems::User;
use skep_model::EngineVersion;
use skep_os::{
    Entry,
    import::{Imported, Item},
};

use crate::table::Table;

/// One line of the list.
#[derive(Debug)]
pub struct GuestSystemRow<'a> {
    pub digest: &'a str,
    kind: &'static str,
    name: Option<&'a str>,
    engine: Option<EngineVersion>,
    size: Option<u64>,
    state: &'static str,
    users: Vec<&'a User>,
    origin: Option<&'a str>,
    path: Option<&'a Path>,
}

impl<'a> GuestSystemRow<'a> {
    /// A guest system of the cache. `current` has the digests that this version builds, `users` the users by digest.
    pub fn built(
        entry: &'a Entry,
        current: &[String],
        users: &'a BTreeMap<String, Vec<User>>,
    ) -> Self {
        let (kind, release, size, path) = match entry {
            Entry::Whole(image) => ("rootfs", &image.release, image.size, &image.rootfs),
            Entry::Vm(image) => ("vm", &image.release, image.size, &image.base),
            Entry::Iso(image) => ("iso", &image.release, image.size, &image.iso),
            Entry::Template(made) => ("template", &made.name, made.size, &made.memory),
            Entry::Unfinished { digest, .. } => return Self::unfinished(digest, "built"),
        };
        let of = match entry {
            Entry::Template(made) => &made.image,
            other => other.digest(),
        };
        let is_current = current.iter().any(|digest| digest == of);
        let users: Vec<_> = users.get(entry.digest()).into_iter().flatten().collect();
        Self {
            kind,
            name: Some(release),
            engine: entry.engine(),
            size: Some(size),
            state: match (is_current, users.is_empty()) {
                (true, _) => "current",
                (false, true) => "superseded",
                (false, false) => "in use",
            },
            users,
            path: Some(path),
            ..Self::unfinished(entry.digest(), kind)
        }
    }

    fn unfinished(digest: &'a str, kind: &'static str) -> Self {
        let (name, size, state, users) = (None, None, "unfinished", Vec::new());
        Self { digest, kind, name, engine: None, size, state, users, origin: None, path: None }
    }

    /// An image of the host's engine that belongs to another store; `size` is in bytes.
    pub fn foreign(digest: &'a str, size: u64) -> Self {
        let size = Some(size);
        Self { size, state: "another store's", ..Self::unfinished(digest, "image") }
    }

    /// An imported system.
    pub fn imported(item: &'a Item) -> Self {
        match item {
            Item::Whole(Imported { digest, name, size, origin, iso, .. }) => Self {
                digest,
                kind: "imported",
                name: Some(name),
                engine: None,
                size: Some(*size),
                state: "whole",
                users: Vec::new(),
                origin: Some(origin),
                path: Some(iso),
            },
            Item::Unfinished { key, size, origin } => Self {
                size: Some(*size),
                origin: origin.as_deref(),
                ..Self::unfinished(key, "imported")
            },
        }
    }

    /// The state and the users.
    fn describe_state(&self) -> String {
        match (self.users.is_empty(), self.state) {
            (true, state) => state.to_owned(),
            (false, "in use") => format!("in use by {}", summarize_users(&self.users)),
            (false, state) => format!("{state}, in use by {}", summarize_users(&self.users)),
        }
    }

    /// The line as a JSON object.
    pub fn to_json(&self) -> serde_json::Value {
        serde_json::json!({
            "digest": self.digest,
            "kind": self.kind,
            // For compatibility: `release` existed before imported systems did.
            "release": self.name.filter(|_| self.kind != "imported"),
            "name": self.name,
            "size": self.size,
            "state": self.state,
            "current": self.state == "current",
            "used_by": self.users.iter().map(ToString::to_string).collect::<Vec<_>>(),
            "origin": self.origin,
            "path": self.path,
            "engine": self.engine,
        })
    }
}

/// A table with one line per guest system. Engines are shown if they differ.
pub fn render_table(rows: &[GuestSystemRow<'_>]) -> String {
    let mut table = Table::new(["DIGEST", "NAME", "SIZE", "KIND", "STATE"]);
    let engines = std::collections::BTreeSet::from_iter(rows.iter().filter_map(|row| row.engine));
    for row in rows {
        let size = row.size.map_or_else(String::new, |size| format!("{} MB", size / 1_000_000));
        let digest = row.digest.chars().take(12).collect();
        let mut name = row.name.unwrap_or_default().to_owned();
        name.extend(
            row.engine.filter(|_| engines.len() > 1).map(|engine| format!(", Docker {engine}")),
        );
        table.row([digest, name, size, row.kind.to_owned(), row.describe_state()]);
    }
    table.to_string()
}

/// The first users of a guest system, and the number of the others.
pub fn summarize_users(users: &[&User]) -> String {
    const SHOWN: usize = 3;
    let names = users.iter().take(SHOWN).map(ToString::to_string).collect::<Vec<_>>().join(", ");
    match users.len().saturating_sub(SHOWN) {
        0 => names,
        more => format!("{names} and {more} more"),
    }
}

/// A table of the engines that machines can get.
pub fn render_engines(offers: &[skep_os::EngineOffer]) -> String {
    let mut table = Table::new(["VERSION", "SOURCE", "BUILT", "DEFAULT"]);
    for offer in offers {
        let [built, default] =
            [offer.built, offer.default].map(|is_so| if is_so { "yes" } else { "" }.to_owned());
        table.row([offer.version.to_string(), offer.source.clone(), built, default]);
    }
    table.to_string()
}

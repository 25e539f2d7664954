//! `skep os …`: guest systems of the machines.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use skep_cluster::{
    Home,
    snapshots::guest_systems::{User, users},
};
use skep_machine::{
    MachineError,
    container::{GuestImage, images, remove_image},
};
use skep_os::{
    Entry, Import, OsError,
    archive::Kind,
    cache,
    import::{self, ImportError, Imported, Item},
};

use super::{print, print_json, print_lines};
use crate::{
    args::{Format, Listing, Os},
    cluster_name::name_option,
    context::Context,
    failure::{Exit, Failure},
    table::Table,
};

pub(super) async fn run(context: &Context, command: Os) -> Result<(), Failure> {
    let home = context.home()?;
    let directory = home.layout().os();
    match command {
        Os::Build { vm, iso } => {
            let (os, events, cancel) = (home.os()?, &context.events, &context.cancel);
            let mut digests = vec![os.ensure(events, cancel).await?.digest];
            if vm {
                digests.push(os.ensure_vm(events, cancel).await?.digest);
            }
            if iso {
                digests.push(os.ensure_iso(events, cancel).await?.digest);
            }
            print_lines(digests)
        }
        Os::Ls(listing) => {
            let current = home.os().ok().map(|os| {
                let packaged = [os.vm_digest(), os.iso_digest()];
                packaged.into_iter().chain([os.digest().to_owned()]).collect::<Vec<_>>()
            });
            let current = current.unwrap_or_default();
            let built = cache::list(&directory)?;
            let imported = import::list(&directory).map_err(failure)?;
            let others = others(context, &built).await;
            // Errors here must not prevent the listing.
            let users = users(&home, &built).unwrap_or_default();
            let built = built.iter().map(|entry| Row::built(entry, &current, &users));
            let imported = imported.iter().map(Row::imported);
            let rows: Vec<_> = built.chain(imported).chain(others.iter().map(Row::other)).collect();
            ls(&rows, listing)
        }
        Os::Export { vm, iso, file } => {
            let kind = match (vm, iso) {
                (true, _) => Kind::Vm,
                (_, true) => Kind::Iso,
                _ => Kind::Container,
            };
            let os = home.os()?;
            let exported = os.export(kind, &file, &context.events, &context.cancel).await?;
            print(&format!("{}\n", exported.sha256))
        }
        Os::Import { origin, sha256, name } => {
            let import = Import::new(directory, origin)
                .with_digest(sha256)
                .with_name(name)
                .with_network(context.network())
                .with_netrc(context.read_netrc());
            let taken = import.take(&context.events, &context.cancel).await.map_err(failure)?;
            print(&format!("{}\n", taken.digest()))
        }
        Os::Rm { systems } => {
            for (place, system) in removable(&home, systems)?.iter().enumerate() {
                let removed = match import::remove(&directory, system) {
                    Err(ImportError::NotFound(_)) => remove_built(context, system).await,
                    other => other.map_err(failure),
                };
                let digest = removed.map_err(|error| Failure::partly(error, place))?;
                print(&format!("{digest}\n"))?;
            }
            Ok(())
        }
    }
}

/// The guest systems to remove, each after its templates.
///
/// # Errors
/// If a machine, a snapshot or a remaining template uses one. Nothing is removed then.
fn removable(home: &Home, mut systems: Vec<String>) -> Result<Vec<String>, Failure> {
    let built = cache::list(&home.layout().os())?;
    let users = users(home, &built)?;
    let is_named = |digest: &str| systems.iter().any(|system| digest.starts_with(&**system));
    for entry in &built {
        // Damaged guest systems are always removable, because they must be removed before a
        // rebuild.
        if matches!(entry, Entry::Unfinished { .. }) || !is_named(entry.digest()) {
            continue;
        }
        let stay = |user: &&User| !matches!(user, User::Template(digest) if is_named(digest));
        let users = users.get(entry.digest()).into_iter().flatten();
        let users: Vec<_> = users.filter(stay).collect();
        if !users.is_empty() {
            let digest = short(entry.digest());
            let text = format!("the guest system {digest} is in use by {}", listed(&users));
            let commands: BTreeSet<_> = users.iter().map(|user| removal(user)).collect();
            let commands = commands.into_iter().collect::<Vec<_>>().join(", ");
            return Err(Failure::preflight(text).with_fix(format!("remove first: {commands}")));
        }
    }
    let is_template = |system: &String| {
        let mut templates = built.iter().filter(|entry| matches!(entry, Entry::Template(_)));
        templates.any(|template| template.digest().starts_with(&**system))
    };
    systems.sort_by_key(|system| !is_template(system));
    Ok(systems)
}

/// The command that removes the user of a guest system.
fn removal(user: &User) -> String {
    match user {
        User::Machine(id) => format!("`skep down{}`", name_option(&id.cluster)),
        User::Snapshot { cluster, name } => {
            format!("`skep snapshot rm{} {name}`", name_option(cluster))
        }
        User::Template(digest) => format!("`skep os rm {}`", short(digest)),
    }
}

/// The first users of a guest system, and the number of the others.
fn listed(users: &[&User]) -> String {
    const SHOWN: usize = 3;
    let names = users.iter().take(SHOWN).map(ToString::to_string).collect::<Vec<_>>().join(", ");
    match users.len().saturating_sub(SHOWN) {
        0 => names,
        more => format!("{names} and {more} more"),
    }
}

fn short(digest: &str) -> &str {
    digest.get(..12).unwrap_or(digest)
}

/// Guest systems that exist only as images of the Docker Engine: those of other or deleted stores.
/// Empty without an engine.
async fn others(context: &Context, built: &[Entry]) -> Vec<GuestImage> {
    let Ok(home) = context.home() else { return Vec::new() };
    let found = images(&home.settings().docker_socket, &context.cancel).await;
    let mut found = found.unwrap_or_default();
    found.retain(|image| !built.iter().any(|entry| entry.digest().starts_with(&image.digest)));
    found
}

/// Removes a built guest system, and its image from the engine.
async fn remove_built(context: &Context, prefix: &str) -> Result<String, Failure> {
    let home = context.home()?;
    let socket = &home.settings().docker_socket;
    let digest = match cache::remove(&home.layout().os(), prefix) {
        Err(OsError::NotFound(_)) => {
            let others = others(context, &[]).await;
            let mut matching = others.iter().filter(|image| image.digest.starts_with(prefix));
            return match (prefix.is_empty(), matching.next(), matching.next()) {
                (false, Some(image), None) => {
                    let removed = remove_image(socket, &image.digest, &context.cancel).await;
                    removed.map_err(skep_cluster::ClusterError::from)?;
                    Ok(image.digest.clone())
                }
                (false, Some(_), Some(_)) => Err(OsError::Ambiguous(prefix.into()).into()),
                _ => {
                    let text = format!("guest system `{prefix}` not found by name or digest");
                    Err(Failure::failed(text).with_fix("`skep os ls` lists them"))
                }
            };
        }
        other => other?,
    };
    let removed = remove_image(socket, &digest, &context.cancel).await;
    if let Err(MachineError::Shared { action, source }) = removed
        && let Some((_, reason)) = source.api()
    {
        context.events.warn("", format!("cannot {action}: {reason}"));
    }
    Ok(digest)
}

fn failure(error: ImportError) -> Failure {
    let exit = match &error {
        ImportError::Cancelled => Exit::Interrupted,
        _ => Exit::Failed,
    };
    Failure::of(exit, &error)
}

#[derive(Debug)]
struct Row<'a> {
    digest: &'a str,
    kind: &'static str,
    name: Option<&'a str>,
    size: Option<u64>,
    state: &'static str,
    users: Vec<&'a User>,
    origin: Option<&'a str>,
    path: Option<&'a Path>,
}

impl<'a> Row<'a> {
    fn built(entry: &'a Entry, current: &[String], users: &'a BTreeMap<String, Vec<User>>) -> Self {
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
        Self { digest, kind, name, size, state, users, origin: None, path: None }
    }

    fn other(image: &'a GuestImage) -> Self {
        let size = Some(image.size);
        Self { size, state: "another store's", ..Self::unfinished(&image.digest, "image") }
    }

    fn imported(item: &'a Item) -> Self {
        match item {
            Item::Whole(Imported { digest, name, size, origin, iso, .. }) => Self {
                digest,
                kind: "imported",
                name: Some(name),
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
    fn standing(&self) -> String {
        match (self.users.is_empty(), self.state) {
            (true, state) => state.to_owned(),
            (false, "in use") => format!("in use by {}", listed(&self.users)),
            (false, state) => format!("{state}, in use by {}", listed(&self.users)),
        }
    }

    fn json(&self) -> serde_json::Value {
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
        })
    }
}

fn ls(rows: &[Row<'_>], listing: Listing) -> Result<(), Failure> {
    if listing.quiet {
        return print_lines(rows.iter().map(|row| row.digest));
    }
    match listing.format {
        Format::Table => {
            let mut table = Table::new(["DIGEST", "NAME", "SIZE", "KIND", "STATE"]);
            for row in rows {
                let size =
                    row.size.map_or_else(String::new, |size| format!("{} MB", size / 1_000_000));
                let digest = row.digest.chars().take(12).collect();
                let name = row.name.unwrap_or_default().to_owned();
                table.row([digest, name, size, row.kind.to_owned(), row.standing()]);
            }
            print(&table.to_string())
        }
        Format::Json => print_json("systems", rows.iter().map(Row::json).collect::<Vec<_>>()),
    }
}

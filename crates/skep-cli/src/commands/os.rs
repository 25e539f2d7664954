//! `skep os …`: guest systems of the machines.

use std::collections::BTreeSet;

use skep_cluster::{
    Home,
    snapshots::guest_systems::{User, users},
};
use skep_environment::downloads::{read_netrc, read_network};
use skep_machine::{MachineError, container::GuestImage};
use skep_os::{
    Entry, Import, OsError,
    archive::Kind,
    cache,
    import::{self, ImportError},
};
use skep_terminal::cluster::guest_systems::{
    GuestSystemRow, render_engines, render_table, summarize_users,
};

use super::{print_json, print_lines, print_text};
use crate::{
    advice::name_option,
    args::{Format, Listing, Os},
    context::Context,
    failure::{Exit, Failure},
};

pub(super) async fn run(context: &Context, command: Os) -> Result<(), Failure> {
    let home = context.home()?;
    let directory = home.layout().os();
    match command {
        Os::Versions(listing) => {
            let offers = home.os()?.list_engines(&context.events, &context.cancel).await?;
            match listing.format {
                _ if listing.quiet => print_lines(offers.iter().map(|offer| offer.version)),
                Format::Table => print_text(&render_engines(&offers)),
                Format::Json => print_json("versions", offers),
            }
        }
        Os::Build { vm, iso, engine_version } => {
            let home = context.session().home_for(engine_version).await?;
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
            let current = home.os().and_then(|os| os.list_current_digests()).unwrap_or_default();
            let built = cache::list(&directory)?;
            let imported = import::list(&directory).map_err(import_failure)?;
            let others = engine_only_images(context, &built).await;
            // Errors here must not prevent the listing.
            let users = users(&home, &built).unwrap_or_default();
            let built = built.iter().map(|entry| GuestSystemRow::built(entry, &current, &users));
            let imported = imported.iter().map(GuestSystemRow::imported);
            let others =
                others.iter().map(|image| GuestSystemRow::foreign(&image.digest, image.size));
            let rows: Vec<_> = built.chain(imported).chain(others).collect();
            print_rows(&rows, listing)
        }
        Os::Export { vm, iso, engine_version, file } => {
            let kind = match (vm, iso) {
                (true, _) => Kind::Vm,
                (_, true) => Kind::Iso,
                _ => Kind::Container,
            };
            let os = context.session().home_for(engine_version).await?.os()?;
            let exported = os.export(kind, &file, &context.events, &context.cancel).await?;
            print_text(&format!("{}\n", exported.sha256))
        }
        Os::Import { origin, sha256, name } => {
            let import = Import::new(directory, origin)
                .with_digest(sha256)
                .with_name(name)
                .with_network(read_network())
                .with_netrc(read_netrc());
            let taken =
                import.take(&context.events, &context.cancel).await.map_err(import_failure)?;
            print_text(&format!("{}\n", taken.digest()))
        }
        Os::Rm { systems } => {
            for (place, system) in removal_order(&home, systems)?.iter().enumerate() {
                let removed = match import::remove(&directory, system) {
                    Err(ImportError::NotFound(_)) => remove_built(context, system).await,
                    other => other.map_err(import_failure),
                };
                let digest = removed.map_err(|error| Failure::partly(error, place))?;
                print_text(&format!("{digest}\n"))?;
            }
            Ok(())
        }
    }
}

/// The guest systems to remove, each after its templates.
///
/// # Errors
/// If a machine, a snapshot or a remaining template uses one. Nothing is removed then.
fn removal_order(home: &Home, mut systems: Vec<String>) -> Result<Vec<String>, Failure> {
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
            let digest = short_digest(entry.digest());
            let text =
                format!("the guest system {digest} is in use by {}", summarize_users(&users));
            let commands: BTreeSet<_> = users.iter().map(|user| removal_command(user)).collect();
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
fn removal_command(user: &User) -> String {
    match user {
        User::Machine(id) => format!("`skep down{}`", name_option(&id.cluster)),
        User::Snapshot { cluster, name } => {
            format!("`skep snapshot rm{} {name}`", name_option(cluster))
        }
        User::Template(digest) => format!("`skep os rm {}`", short_digest(digest)),
    }
}

fn short_digest(digest: &str) -> &str {
    digest.get(..12).unwrap_or(digest)
}

/// Guest systems that exist only as images of the Docker Engine: those of other or deleted stores.
/// Empty without an engine.
async fn engine_only_images(context: &Context, built: &[Entry]) -> Vec<GuestImage> {
    let Ok(home) = context.home() else { return Vec::new() };
    let found = home.engine().list_guest_images(&context.cancel).await;
    let mut found = found.unwrap_or_default();
    found.retain(|image| !built.iter().any(|entry| entry.digest().starts_with(&image.digest)));
    found
}

/// Removes a built guest system, and its image from the engine.
async fn remove_built(context: &Context, prefix: &str) -> Result<String, Failure> {
    let home = context.home()?;
    let engine = home.engine();
    let digest = match cache::remove(&home.layout().os(), prefix) {
        Err(OsError::NotFound(_)) => {
            let others = engine_only_images(context, &[]).await;
            let mut matching = others.iter().filter(|image| image.digest.starts_with(prefix));
            return match (prefix.is_empty(), matching.next(), matching.next()) {
                (false, Some(image), None) => {
                    let removed = engine.remove_guest_image(&image.digest, &context.cancel).await;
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
    let removed = engine.remove_guest_image(&digest, &context.cancel).await;
    if let Err(MachineError::Shared { action, source }) = removed
        && let Some((_, reason)) = source.api()
    {
        context.events.warn("", format!("cannot {action}: {reason}"));
    }
    Ok(digest)
}

fn import_failure(error: ImportError) -> Failure {
    let exit = match &error {
        ImportError::Cancelled => Exit::Interrupted,
        _ => Exit::Failed,
    };
    Failure::of(exit, &error)
}

fn print_rows(rows: &[GuestSystemRow<'_>], listing: Listing) -> Result<(), Failure> {
    if listing.quiet {
        return print_lines(rows.iter().map(|row| row.digest));
    }
    match listing.format {
        Format::Table => print_text(&render_table(rows)),
        Format::Json => {
            print_json("systems", rows.iter().map(GuestSystemRow::to_json).collect::<Vec<_>>())
        }
    }
}

//! `skep snapshot …`: snapshots of all machines of a cluster.

use std::time::{Duration, UNIX_EPOCH};

use jiff::Timestamp;
use skep_cluster::{
    ClusterError,
    snapshots::{self, BEFORE, Snapshot, SnapshotError},
};
use skep_context::scaled;

use super::{
    machine::keep::{ask, unanswered},
    plural, print, print_json, print_lines,
};
use crate::{
    args::{self, Format, Listing},
    cluster_name::name_option,
    context::Context,
    failure::Failure,
    screens::ago,
    table::Table,
};

pub(super) async fn run(context: &Context, command: args::Snapshot) -> Result<(), Failure> {
    match command {
        args::Snapshot::Save { snapshot } => save(context, &snapshot).await,
        args::Snapshot::Ls(listing) => ls(context, listing),
        args::Snapshot::Restore { snapshot, undo, yes } => {
            let name = if undo { Some(BEFORE.to_owned()) } else { snapshot };
            restore(context, &name.unwrap_or_default(), yes).await
        }
        args::Snapshot::Rm { snapshots } => {
            let home = context.home()?;
            let cluster = context.cluster_name(&home)?;
            // Check that all exist before removing any.
            for name in &snapshots {
                snapshots::find(&home, &cluster, name)?;
            }
            for (place, name) in snapshots.iter().enumerate() {
                let removed = snapshots::remove(&home, &cluster, name);
                removed.map_err(|error| Failure::partly(error, place))?;
                print(&format!("{name}\n"))?;
            }
            Ok(())
        }
    }
}

/// Timeout for the machines of a restored cluster.
const READY: Duration = Duration::from_secs(5 * 60);

pub(super) fn seconds(context: &Context) -> u64 {
    context.now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

async fn save(context: &Context, name: &str) -> Result<(), Failure> {
    let cluster = context.cluster()?;
    let saved = snapshots::save(&cluster, name, seconds(context), context.operation()).await?;
    let option = name_option(&cluster.record().name);
    context.say(&format!(
        "Saved snapshot {name} of cluster {}: {} machine{}, {} MB.\nRestore it:         skep \
         snapshot restore{option} {name}",
        cluster.record().name,
        saved.machines.len(),
        plural(saved.machines.len()),
        saved.size / 1_000_000,
    ));
    Ok(())
}

async fn restore(context: &Context, name: &str, yes: bool) -> Result<(), Failure> {
    let home = context.home()?;
    let cluster = context.cluster_name(&home)?;
    let (now, operation) = (seconds(context), context.operation().within(scaled(READY)));
    let mut restored = snapshots::restore(&home, &cluster, name, yes, now, operation).await;
    if let Err(ClusterError::Snapshot(SnapshotError::Runs { .. })) = &restored {
        let question = format!(
            "Cluster {cluster} is running. Replace its current state, and keep a copy as {BEFORE}? \
             [y/N] "
        );
        match ask(context, &question).await? {
            Some(true) => {}
            Some(false) => return Ok(()),
            None => return Err(unanswered("restored", "-y")),
        }
        restored = snapshots::restore(&home, &cluster, name, true, now, operation).await;
    }
    let record = restored?.record().clone();
    let option = name_option(&cluster);
    context.say(&format!(
        "Restored cluster {cluster} to {name}: {} machine{}.\nShow its status:    skep \
         status{option}\nUndo:               skep snapshot restore{option} --undo",
        record.machines.len(),
        plural(record.machines.len()),
    ));
    Ok(())
}

fn ls(context: &Context, listing: Listing) -> Result<(), Failure> {
    let home = context.home()?;
    let cluster = context.cluster_name(&home)?;
    let found = snapshots::list(&home, &cluster)?;
    if listing.quiet {
        return print_lines(found.iter().map(|snapshot| &snapshot.name));
    }
    match listing.format {
        Format::Table => {
            let mut table = Table::new(["NAME", "CREATED", "MACHINES", "RUNNING", "SIZE"]);
            for Snapshot { name, made, machines, running, size } in &found {
                table.row([
                    name.clone(),
                    format!("{} ago", ago(instant(*made), context.now())),
                    machines.len().to_string(),
                    running.len().to_string(),
                    format!("{} MB", size / 1_000_000),
                ]);
            }
            print(&table.to_string())
        }
        Format::Json => print_json("snapshots", found.iter().map(json).collect::<Vec<_>>()),
    }
}

fn instant(made: u64) -> Option<Timestamp> {
    i64::try_from(made).ok().and_then(|made| Timestamp::from_second(made).ok())
}

fn json(snapshot: &Snapshot) -> serde_json::Value {
    let Snapshot { name, made, machines, running, size } = snapshot;
    serde_json::json!({
        "name": name, "created": made, "machines": machines, "running": running, "size": size,
    })
}

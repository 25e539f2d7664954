//! `skep snapshot …`: snapshots of all machines of a cluster.

use std::time::Duration;

use jiff::Timestamp;
use skep_cluster::{
    ClusterError, change,
    plan::Operation,
    snapshots::{self, BEFORE, Snapshot, SnapshotError},
};
use skep_context::scaled;
use skep_terminal::reports::plural_suffix;
use skep_terminal::session::no_answer_error;

use super::{confirmation::ask_yes_no, dry_run, print_json, print_lines, print_text};
use crate::{
    advice::name_option,
    args::{self, DryRun, Format, Listing},
    context::Context,
    failure::Failure,
    screens::ago,
    table::Table,
};

pub(super) async fn run(context: &Context, command: args::Snapshot) -> Result<(), Failure> {
    match command {
        args::Snapshot::Save { snapshot, dry } => save_snapshot(context, &snapshot, dry).await,
        args::Snapshot::Ls(listing) => list_snapshots(context, listing),
        args::Snapshot::Restore { snapshot, undo, yes, dry } => {
            let name = if undo { Some(BEFORE.to_owned()) } else { snapshot };
            restore_snapshot(context, &name.unwrap_or_default(), yes, dry).await
        }
        args::Snapshot::Rm { snapshots, dry } => {
            let home = context.home()?;
            let cluster = context.selection.cluster_name(&home)?;
            let removal =
                change::remove_snapshots(&home, &cluster, &snapshots, context.operation());
            let line = |operation: &Operation, _| match operation {
                Operation::RemoveSnapshot { name } => Some(name.clone()),
                _ => None,
            };
            dry_run::execute_and_print(context, dry, removal, line).await.map(drop)
        }
    }
}

/// Timeout for the machines of a restored cluster.
const READY_TIMEOUT: Duration = Duration::from_secs(5 * 60);

async fn save_snapshot(context: &Context, name: &str, dry: DryRun) -> Result<(), Failure> {
    let cluster = context.cluster()?;
    let save = change::save_snapshot(&cluster, name, context.operation());
    let Some(saved) = dry_run::execute(context, dry, save).await? else { return Ok(()) };
    let option = name_option(&cluster.record().name);
    context.say(&format!(
        "Saved snapshot {name} of cluster {}: {} machine{}, {} MB.\nRestore it:         skep \
         snapshot restore{option} {name}",
        cluster.record().name,
        saved.machines.len(),
        plural_suffix(saved.machines.len()),
        saved.size / 1_000_000,
    ));
    Ok(())
}

async fn restore_snapshot(
    context: &Context,
    name: &str,
    yes: bool,
    dry: DryRun,
) -> Result<(), Failure> {
    let home = context.home()?;
    let cluster = context.selection.cluster_name(&home)?;
    let operation = context.operation().within(scaled(READY_TIMEOUT));
    let restore =
        |running_too| change::restore_snapshot(&home, &cluster, name, running_too, operation);
    if dry.dry_run {
        return context.session().show_plan(&restore(true).plan().await?);
    }
    let mut restored = restore(yes).execute().await;
    if let Err(ClusterError::Snapshot(SnapshotError::Runs { .. })) = &restored {
        let question = format!(
            "Cluster {cluster} is running. Replace its current state, and keep a copy as {BEFORE}? \
             [y/N] "
        );
        match ask_yes_no(context, &question).await? {
            Some(true) => {}
            Some(false) => return Ok(()),
            None => return Err(no_answer_error("restored", "-y")),
        }
        restored = restore(true).execute().await;
    }
    let record = restored?.record().clone();
    let option = name_option(&cluster);
    context.say(&format!(
        "Restored cluster {cluster} to {name}: {} machine{}.\nShow its status:    skep \
         status{option}\nUndo:               skep snapshot restore{option} --undo",
        record.machines.len(),
        plural_suffix(record.machines.len()),
    ));
    Ok(())
}

fn list_snapshots(context: &Context, listing: Listing) -> Result<(), Failure> {
    let home = context.home()?;
    let cluster = context.selection.cluster_name(&home)?;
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
                    format!("{} ago", ago(to_timestamp(*made), context.now())),
                    machines.len().to_string(),
                    running.len().to_string(),
                    format!("{} MB", size / 1_000_000),
                ]);
            }
            print_text(&table.to_string())
        }
        Format::Json => print_json("snapshots", found.iter().map(to_json).collect::<Vec<_>>()),
    }
}

fn to_timestamp(made: u64) -> Option<Timestamp> {
    i64::try_from(made).ok().and_then(|made| Timestamp::from_second(made).ok())
}

fn to_json(snapshot: &Snapshot) -> serde_json::Value {
    let Snapshot { name, made, machines, running, size } = snapshot;
    serde_json::json!({
        "name": name, "created": made, "machines": machines, "running": running, "size": size,
    })
}

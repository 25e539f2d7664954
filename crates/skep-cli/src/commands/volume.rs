//! `skep volume …`

use std::{
    io::{self, IsTerminal as _},
    path::{Path, PathBuf},
};

use skep_cluster::{
    change,
    connect::nodes::SwarmAccess,
    plan::Operation,
    volumes::{
        ArchiveKind, Volume, VolumePlace, export_volume, list_volumes, refuse_backup,
        select_copies, select_copy,
    },
};
use skep_terminal::cluster::volume_ls;
use skep_terminal::session::no_answer_error;

use super::{confirmation::ask_yes_no, dry_run, inspect::Inspected, print_list};
use crate::{
    args::{DryRun, volume::Volume as Verb},
    context::Context,
    failure::Failure,
    input::STDIN,
    screens::{docker_json, go_types},
};

const STDIN_DEVICE: &str = "/dev/stdin";

pub(super) async fn run(context: &Context, verb: Verb) -> Result<(), Failure> {
    // The user should learn this before they start the cluster or choose a node for it.
    if let Verb::Import { volume, file, .. } = &verb {
        let file = if file == Path::new(STDIN) { Path::new(STDIN_DEVICE) } else { file };
        refuse_backup(ArchiveKind::of_file(file), file, volume)
            .inspect_err(|_| context.name_cluster_in_hints())?;
    }
    let access = &context.reach_nodes().await?;
    for node in access.list_unreached() {
        context.events.warn(node.called(), "its engine is not reached, so its volumes are unknown");
    }
    let with_sizes =
        matches!(&verb, Verb::Ls(how) if !how.quiet) || matches!(verb, Verb::Inspect { .. });
    let all = &list_volumes(access, with_sizes, &context.cancel).await?;
    match verb {
        Verb::Ls(how) => {
            print_list(&volume_ls::LIST, &how, all, volume_ls::row_fields, volume_ls::row_json)
        }
        Verb::Inspect { volumes, format } => {
            let found = select_all(all, &volumes)?.into_iter().map(volume_ls::describe_volume);
            let inspected = Inspected { found: found.collect(), missing: Vec::new() };
            inspected.print(&format.unwrap_or_default(), &go_types::NODE_VOLUME, docker_json)
        }
        Verb::Copy { from, to, dry } => {
            copy_volume(context, access, select_copy(all, &from)?, &to, dry).await
        }
        Verb::Move { volume, node, dry } => {
            move_volume(context, access, &to_volume_place(&node, &volume), dry).await
        }
        Verb::Export { volume, output } => {
            write_archive(context, access, &select_copy(all, &volume)?.into(), output.as_deref())
                .await
        }
        Verb::Import { volume, file, dry } => {
            import_volume(context, access, &choose_target(all, &volume)?, file, dry).await
        }
        Verb::Rm { volumes, force, dry } => {
            remove_volumes(context, access, &select_all(all, &volumes)?, force, dry).await
        }
        Verb::Prune { all: named, force, dry } => {
            prune_volumes(context, access, all, named, force, dry).await
        }
    }
}

fn select_all<'v>(all: &'v [Volume], names: &[String]) -> Result<Vec<&'v Volume>, Failure> {
    let each = names.iter().map(|name| select_copies(all, name));
    Ok(each.collect::<Result<Vec<_>, _>>()?.concat())
}

fn to_volume_place(node: &str, name: &str) -> VolumePlace {
    VolumePlace { node: node.into(), name: name.into() }
}

async fn copy_volume(
    context: &Context,
    access: &SwarmAccess,
    from: &Volume,
    to: &str,
    dry: DryRun,
) -> Result<(), Failure> {
    let to = match to.split_once(':') {
        Some((node, name)) => {
            to_volume_place(node, if name.is_empty() { &from.name } else { name })
        }
        None if access.nodes().iter().any(|node| node.called().eq_ignore_ascii_case(to)) => {
            to_volume_place(to, &from.name)
        }
        None => to_volume_place(&from.node, to),
    };
    if to == from.into() {
        return Err(Failure::usage(format!("{to} is both source and target")));
    }
    dry_run::execute(context, dry, change::copy_volume(access, from, &to, context.operation()))
        .await
        .map(drop)
}

/// The volume that an archive is imported into.
fn choose_target(all: &[Volume], volume: &str) -> Result<VolumePlace, Failure> {
    if let Some((node, name)) = volume.split_once(':') {
        return Ok(to_volume_place(node, name));
    }
    let fix = format!("name its node: NODE:{volume}");
    Ok(select_copy(all, volume).map_err(|error| Failure::from(error).with_fix(fix))?.into())
}

async fn import_volume(
    context: &Context,
    access: &SwarmAccess,
    to: &VolumePlace,
    file: PathBuf,
    dry: DryRun,
) -> Result<(), Failure> {
    let file = match file == Path::new(STDIN) {
        true if io::stdin().is_terminal() => {
            return Err(
                Failure::usage("no archive").with_fix("name a file, or redirect standard input")
            );
        }
        true => STDIN_DEVICE.into(),
        false => file,
    };
    dry_run::execute(context, dry, change::import_volume(access, &file, to, context.operation()))
        .await
        .map(drop)
}

async fn prune_volumes(
    context: &Context,
    access: &SwarmAccess,
    all: &[Volume],
    named: bool,
    force: bool,
    dry: DryRun,
) -> Result<(), Failure> {
    let unused: Vec<_> =
        all.iter().filter(|one| one.is_unused() && (named || one.is_anonymous())).collect();
    if !force && !dry.dry_run && !unused.is_empty() {
        let names: String =
            unused.iter().map(|one| format!("  {}\n", VolumePlace::from(*one))).collect();
        let answer = ask_yes_no(context, &format!("{names}Delete these volumes? [y/N] ")).await?;
        if !answer.ok_or_else(|| no_answer_error("removed", "--force"))? {
            return Ok(());
        }
    }
    remove_volumes(context, access, &unused, false, dry).await
}

async fn move_volume(
    context: &Context,
    access: &SwarmAccess,
    to: &VolumePlace,
    dry: DryRun,
) -> Result<(), Failure> {
    let moving = change::move_volume(access, to, context.operation());
    if dry.dry_run {
        return context.session().show_plan(&moving.plan().await?);
    }
    Ok(moving.execute().await?)
}

async fn remove_volumes(
    context: &Context,
    access: &SwarmAccess,
    volumes: &[&Volume],
    force: bool,
    dry: DryRun,
) -> Result<(), Failure> {
    let line = |operation: &Operation, _| match operation {
        Operation::RemoveVolume(volume) => Some(VolumePlace::from(&**volume).to_string()),
        _ => None,
    };
    let removal = change::remove_volumes(access, volumes, force, context.operation());
    dry_run::execute_and_print(context, dry, removal, line).await.map(drop)
}

fn is_broken_pipe(error: &(dyn std::error::Error + 'static)) -> bool {
    let is_own = error.downcast_ref().map(io::Error::kind) == Some(io::ErrorKind::BrokenPipe);
    is_own || error.source().is_some_and(is_broken_pipe)
}

/// A file is private, and only appears once it is complete.
async fn write_archive(
    context: &Context,
    access: &SwarmAccess,
    volume: &VolumePlace,
    path: Option<&Path>,
) -> Result<(), Failure> {
    let Some(path) = path.filter(|path| *path != Path::new(STDIN)) else {
        if io::stdout().is_terminal() {
            return Err(Failure::usage("cannot write an archive to a terminal")
                .with_fix("use --output, or redirect standard output"));
        }
        return match export_volume(access, volume, tokio::io::stdout(), context.operation()).await {
            // tar does not read the padding after an archive's end.
            Err(error) if is_broken_pipe(&error) => Ok(()),
            exported => Ok(exported?),
        };
    };
    let failed =
        |error: io::Error| Failure::failed(format!("cannot write {}: {error}", path.display()));
    if path.exists() && !path.is_file() {
        return Err(Failure::usage(format!("{} is not a regular file", path.display()))
            .with_fix("redirect standard output"));
    }
    let file = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(path)).map_err(failed)?;
    export_volume(
        access,
        volume,
        tokio::fs::File::from(file.reopen().map_err(failed)?),
        context.operation(),
    )
    .await?;
    file.as_file().sync_all().and_then(|()| Ok(file.persist(path).map(drop)?)).map_err(failed)
}

//! `skep file init` and `skep file pin`, which write the user's files.

use std::{
    fs,
    io::Write as _,
    path::{Path, PathBuf},
};

use skep_cluster::{
    file::{
        Address, ClusterFile, Editor, File, NAME, STARTER, add_project_keys, describe_hosts,
        find_other_origin, inspect_directory, name_environment,
    },
    hosts::{list_unpinned_keys, replace_keys},
};
use skep_model::ClusterName;

use crate::{
    context::{Context, variables},
    failure::Failure,
};

pub(super) async fn create_file(
    context: &Context,
    path: Option<PathBuf>,
    from_cluster: bool,
) -> Result<(), Failure> {
    let path = path.unwrap_or_else(|| NAME.into());
    // The cluster is selected first, because the new file would take part in the selection.
    let (text, stacks) = if from_cluster {
        let cluster = context.cluster()?;
        let text = File::describe_as_text(&cluster, &context.cancel).await?;
        (text, cluster.record().stacks.clone())
    } else {
        let text = describe_project(context, &path)?;
        (avoid_taken_name(context, &path, text)?, Vec::new())
    };
    write_new(context, &path, &text)?;
    if !stacks.is_empty() {
        let text = format!(
            "the Compose files of {} are unknown: add them under [stack.NAME], or `skep up` may remove these stacks",
            stacks.join(", ")
        );
        context.events.warn("", text);
    }
    context.say(&format!(
        "Created {}. Preview its changes with `skep plan`, apply them with `skep up`.",
        path.display()
    ));
    Ok(())
}

pub(super) async fn create_for_hosts(
    context: &Context,
    path: Option<PathBuf>,
    hosts: &[Address],
) -> Result<(), Failure> {
    let Some(name) = &context.global.name else {
        return Err(
            Failure::usage("--host needs the name of the cluster").with_fix("add --name prod")
        );
    };
    let option = match &path {
        Some(path) => format!("--file {}", path.display()),
        None => format!("--name {name}"),
    };
    let path = path.unwrap_or_else(|| name_environment(name).into());
    let absolute = std::path::absolute(&path)?;
    let text = describe_hosts(absolute.parent().unwrap_or(&absolute), name, hosts);
    File::parse(&text).map_err(|error| Failure::usage(error.to_string()))?;
    write_new(context, &path, &text)?;
    context.say(&format!("Created {}.", path.display()));
    let pinned = pin_hosts(context, &ClusterFile::read(&path)?, name).await;
    pinned.map_err(|failure| {
        Failure::partly(failure, 1)
            .with_fix(format!("once all hosts respond, run `skep file pin {option}`"))
    })?;
    context.say(&format!(
        "Preview its changes with `skep plan {option}`, apply them with `skep up {option}`."
    ));
    Ok(())
}

/// Appends the keys of the hosts that the file of `known-hosts` lacks. It never replaces a key.
pub(super) async fn pin_hosts(
    context: &Context,
    file: &ClusterFile,
    name: &ClusterName,
) -> Result<(), Failure> {
    let Some(path) = file.known_hosts() else {
        return Err(Failure::usage(format!("{} has no `known-hosts`", file.path().display()))
            .with_fix(format!("add `known-hosts = \"skep.{name}.known_hosts\"` at its top")));
    };
    let missing = list_unpinned_keys(
        &context.home()?,
        name,
        file,
        &path,
        context.selection.user(),
        context.operation(),
    )
    .await?;
    if missing.is_empty() {
        context.say(&format!("{} has the keys of all hosts.", path.display()));
        return Ok(());
    }
    replace_keys(&path, &[], &String::from_iter(missing.iter().map(|keys| keys.lines.as_str())))?;
    for keys in &missing {
        let note = if keys.is_first_sight { " (first sight: compare it on the host)" } else { "" };
        context.say(&format!("Pinned {}: {}{note}", keys.machine, keys.fingerprint()));
    }
    Ok(())
}

/// Returns the text of a new file, for the Compose files beside it.
fn describe_project(context: &Context, path: &Path) -> Result<String, Failure> {
    let absolute = std::path::absolute(path)?;
    let found = absolute.parent().and_then(|directory| inspect_directory(directory, &variables()));
    let Some(found) = found else { return Ok(STARTER.to_owned()) };
    context.say(&format!("Found {}.", found.files.join(" and ")));
    if let Some(error) = found.error {
        let ports =
            if found.has_ports { "" } else { "; then add the project's ports to `publish`" };
        context
            .events
            .warn("", format!("{error}\n`skep file validate` says how to correct that{ports}"));
    }
    Ok(found.text)
}

/// Changes the name in the text of a new file, if that cluster belongs to another directory.
fn avoid_taken_name(context: &Context, path: &Path, text: String) -> Result<String, Failure> {
    let (Some(home), Ok(Some(name))) = (context.selection.existing_home(), File::name_in(&text))
    else {
        return Ok(text);
    };
    let taken = home.clusters()?;
    let Some(origin) = find_other_origin(&home, &name, path)? else {
        if taken.contains(&name) {
            context.events.warn("", format!("cluster {name} exists already: `skep up` changes it"));
        }
        return Ok(text);
    };
    let numbered = (2..).map_while(|number| format!("{name}-{number}").parse::<ClusterName>().ok());
    // Without room for a number, `skep up` still names the other directory.
    let Some(free) = numbered.into_iter().find(|one| !taken.contains(one)) else { return Ok(text) };
    context.say(&format!("Cluster {name} belongs to {}, so this one is {free}.", origin.display()));
    let renamed = Editor::parse(&text)
        .and_then(|mut editor| editor.set(&["name"], &free).map(|()| editor.to_string()));
    renamed.map_err(|error| Failure::usage(error.to_string()))
}

/// Creates the file with the identity of its project, and never overwrites an existing one.
fn write_new(context: &Context, path: &Path, text: &str) -> Result<(), Failure> {
    let entropy = format!("{:?} {}", skep_environment::now(), std::process::id());
    let text = add_project_keys(text, path, context.selection.existing_home().as_ref(), &entropy)?;
    let new = fs::OpenOptions::new().write(true).create_new(true).open(path);
    let written = new.and_then(|mut file| file.write_all(text.as_bytes()));
    written.map_err(|error| {
        let failure = Failure::usage(format!("cannot write {}: {error}", path.display()));
        match error.kind() {
            std::io::ErrorKind::AlreadyExists => {
                failure.with_fix("choose another name, or edit the file")
            }
            _ => failure,
        }
    })
}

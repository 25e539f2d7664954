//! Stacks: reading Compose files and deploying them to a scripted engine.

mod bases;
mod compose_rules;
mod composing;
mod deploying;
mod fake;
mod files;
mod input;
mod merging;
mod migrations;
mod redeploying;
mod resets;
mod single;
mod spelling;
mod unchanged;
mod workflows;

use std::{collections::BTreeMap, path::Path};

use skep_service::stack::{
    ComposeFile, LoadOptions, Project, StackError, Variables, Workflow, config,
};
use tempfile::TempDir;

/// The stack `s` of these texts, which is the same once they are one. Files are `a.yaml`, `b.yaml`, … in a directory that has `files`.
fn load_with(
    texts: &[&str],
    files: &[(&str, &str)],
    variables: &[(&str, &str)],
) -> Result<Project, StackError> {
    let directory = TempDir::new().unwrap();
    for (name, text) in files {
        let path = directory.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }
    let sources: Vec<_> = ["a.yaml", "b.yaml", "c.yaml"]
        .iter()
        .zip(texts)
        .map(|(name, text)| ComposeFile { name: (*name).into(), text: (*text).into() })
        .collect();
    let variables: BTreeMap<_, _> =
        variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let project = Project::load("s", &sources, directory.path(), &variables)?;
    let (whole, _) = config(&sources, directory.path(), &variables, Variables::Replaced)?;
    let sources = [ComposeFile { name: "whole.yaml".into(), text: whole.clone() }];
    let again = Project::load("s", &sources, directory.path(), &BTreeMap::new());
    let again = again.unwrap_or_else(|error| panic!("{error}\n{whole}"));
    assert_eq!(made(&again), made(&project), "{whole}");
    Ok(project)
}

/// The objects of a stack without their source positions.
fn made(project: &Project) -> String {
    let Project { networks, secrets, configs, services, .. } = project;
    let networks: Vec<_> = networks.iter().map(|one| (&one.name, &one.create)).collect();
    let objects = secrets.iter().chain(configs);
    let objects: Vec<_> = objects.map(|one| (&one.name, &one.create, &one.data)).collect();
    format!("{networks:#?}\n{objects:#?}\n{services:#?}")
}

fn load(texts: &[&str]) -> Result<Project, StackError> {
    load_with(texts, &[], &[])
}

/// A directory that no test has: paths in snapshots begin with it.
fn load_at(texts: &[&str], variables: &[(&str, &str)]) -> Result<Project, StackError> {
    let variables: BTreeMap<_, _> =
        variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let sources: Vec<_> = texts
        .iter()
        .map(|text| ComposeFile { name: "a.yaml".into(), text: (*text).into() })
        .collect();
    Project::load("s", &sources, Path::new("/nowhere"), &variables)
}

/// The stack `s` of `files`, of which those that end in `.yaml` and are in no directory are merged.
fn load_workflow(
    files: &[(&str, &str)],
    options: LoadOptions,
) -> Result<(Project, Workflow), StackError> {
    let directory = TempDir::new().unwrap();
    let mut sources = Vec::new();
    for (name, text) in files {
        let path = directory.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
        if name.ends_with(".yaml") && !name.contains('/') {
            sources.push(ComposeFile { name: (*name).into(), text: (*text).into() });
        }
    }
    let variables = BTreeMap::from([("HOME".into(), "/home/ann".into())]);
    Project::load_with_workflow("s", &sources, directory.path(), &variables, options)
}

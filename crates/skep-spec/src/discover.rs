//! Finds the files of a project.

use std::{
    collections::BTreeMap,
    fmt::Write as _,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use skep_deploy::{deployment::list_host_binds, images::short_digest};
use skep_model::ClusterName;
use skep_service::stack::{LoadOptions, Project, Unsupported, collect_variables};

use super::load::read_compose_file;
use crate::file::{NAME, STARTER};

/// The names that `docker compose` looks for, in its order, and those of stacks.
const COMPOSE_NAMES: [&str; 4] = ["compose", "docker-compose", "docker-stack", "stack"];

/// Returns the cluster file in `directory` or the nearest one above, relative to it. Like git, it stops at a file of another user.
pub fn find_nearest(directory: &Path) -> Option<PathBuf> {
    let mut files = directory
        .ancestors()
        .enumerate()
        .filter_map(|(depth, one)| Some((depth, one.join(NAME).metadata().ok()?)));
    let (depth, file) = files.next()?;
    (depth == 0 || file.uid() == rustix::process::geteuid().as_raw())
        .then(|| Path::new(&"../".repeat(depth)).join(NAME))
}

/// Returns a cluster name for a directory. A digest stands for the letters that such a name cannot have.
fn name_after(directory: &Path) -> String {
    let own = directory.file_name().unwrap_or_default();
    let lower = own.to_string_lossy().to_lowercase();
    let words = lower.split(|one: char| !one.is_ascii_alphanumeric());
    let plain = Vec::from_iter(words.filter(|word| !word.is_empty())).join("-");
    if own.is_ascii() && plain.parse::<ClusterName>().is_ok() {
        return plain;
    }
    let digest = &short_digest(own.as_encoded_bytes())[..6];
    let name = format!("{plain}-{digest}");
    if name.parse::<ClusterName>().is_ok() { name } else { format!("app-{digest}") }
}

/// Returns a cluster file for the Compose files in an absolute directory, and their names; `None` without any.
pub fn describe_directory(
    directory: &Path,
    variables: &BTreeMap<String, String>,
) -> Option<(String, Vec<String>)> {
    let find = |stem: &str| {
        ["yaml", "yml"]
            .map(|end| format!("{stem}.{end}"))
            .into_iter()
            .find(|name| directory.join(name).is_file())
    };
    let (stem, first) = COMPOSE_NAMES.into_iter().find_map(|stem| Some((stem, find(stem)?)))?;
    let files: Vec<_> = [first].into_iter().chain(find(&format!("{stem}.override"))).collect();
    let name = name_after(directory);
    let env_files = Vec::from_iter(Some(directory.join(".env")).filter(|path| path.is_file()));
    // Mistakes in the files are reported when they are deployed.
    let has_binds = || {
        let sources = files
            .iter()
            .map(|name| read_compose_file(&directory.join(name)).ok())
            .collect::<Option<Vec<_>>>()?;
        let variables = collect_variables(variables, &env_files, &[]).ok()?.0;
        let mut options = LoadOptions::default();
        options.unsupported = Unsupported::Ignored;
        let (project, workflow) =
            Project::load_with_workflow(&name, &sources, directory, &variables, options).ok()?;
        list_host_binds(&project, &workflow).into_iter().find(|path| path.starts_with(directory))
    };
    let mut text = STARTER.split_once("# [stack.")?.0.replace("\"lab\"", &format!("\"{name}\""));
    if has_binds().is_some() {
        text = text
            .replace("# [machine]", "[machine]")
            .replace("# mounts = [\"src:/srv/src\"]", &format!("mounts = [\".:/mnt/{name}\"]"));
    }
    let _ = writeln!(
        text,
        "[stack.{name}]\ncompose = {}\nbuild = true",
        toml::Value::from(files.clone())
    );
    text.extend(env_files.first().map(|_| "env-file = [\".env\"]\n"));
    Some((text, files))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::file::File;

    #[test]
    fn directories_with_other_letters_get_other_names() {
        let long = "a".repeat(70);
        let directories =
            ["pr", "pr-магазин", "pr-блог", "店舗", "ブログ", "café", "cafè", "_", &long];
        let names = directories.map(|directory| name_after(Path::new(directory)));
        assert!(names.iter().all(|name| name.parse::<ClusterName>().is_ok()), "{names:?}");
        assert_eq!(std::collections::BTreeSet::from_iter(&names).len(), names.len(), "{names:?}");
        assert_eq!(names[0], "pr");
    }

    #[test]
    fn a_directory_is_described_with_its_files_and_found_from_below() {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join("My Shop_2");
        fs::create_dir_all(directory.join("src/deep")).unwrap();
        assert_eq!(describe_directory(&directory, &BTreeMap::new()), None);
        fs::write(directory.join("docker-compose.yml"), "services: {web: {image: $IMAGE}}")
            .unwrap();
        fs::write(
            directory.join("docker-compose.override.yml"),
            "services: {web: {volumes: ['./src:/src']}}",
        )
        .unwrap();
        fs::write(directory.join(".env"), "IMAGE=localhost/web").unwrap();
        let (text, _) = describe_directory(&directory, &BTreeMap::new()).unwrap();
        let file = File::parse(&text).unwrap();
        assert_eq!(file.stack["my-shop-2"].compose.len(), 2);
        assert_eq!(file.machine.mounts.unwrap()[0].to_string(), ".:/mnt/my-shop-2");
        assert!(text.ends_with("build = true\nenv-file = [\".env\"]\n"), "{text}");
        fs::write(directory.join(NAME), text).unwrap();
        assert_eq!(
            find_nearest(&directory.join("src/deep")).unwrap(),
            Path::new("../../skep.toml")
        );
        assert_eq!(find_nearest(&directory).unwrap(), Path::new("skep.toml"));
    }
}

//! Finds the files of a project.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use skep_access::ClusterError;
use skep_deploy::{deployment::list_host_binds, images::short_digest};
use skep_model::ClusterName;
use skep_service::{
    api::{PortProtocol, raw_spec},
    stack::{ComposeFile, LoadOptions, Project, Rules, SecretSources, StackInput, Unsupported},
};

use super::load::read_compose_file;
use crate::file::{Editor, NAME, STARTER};

/// The names that `docker compose` looks for, in its order, and those of stacks.
const COMPOSE_NAMES: [&str; 4] = ["compose", "docker-compose", "docker-stack", "stack"];

/// Limits the ports in a new file, because a range can have thousands.
const MAX_PORTS: usize = 40;

/// Returns the cluster file in `directory` or the nearest one above, relative to it. Like git, it stops at a file of another user.
pub fn find_nearest(directory: &Path) -> Option<PathBuf> {
    find_named(directory, NAME)
}

pub(crate) fn find_named(directory: &Path, name: &str) -> Option<PathBuf> {
    let mut files = directory
        .ancestors()
        .enumerate()
        .filter_map(|(depth, one)| Some((depth, one.join(name).metadata().ok()?)));
    let (depth, file) = files.next()?;
    (depth == 0 || file.uid() == rustix::process::geteuid().as_raw())
        .then(|| Path::new(&"../".repeat(depth)).join(name))
}

/// Returns a cluster name for a directory. A digest stands for the letters that such a name cannot have.
pub(crate) fn name_after(directory: &Path) -> String {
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

/// Returns the Compose file of a directory and its `variant`, such as `compose.override.yaml`, with their rules.
pub(crate) fn find_compose_files(directory: &Path, variant: &str) -> Option<(Vec<String>, Rules)> {
    let find = |stem: &str| {
        let mut names = ["yaml", "yml"].map(|end| format!("{stem}.{end}")).into_iter();
        names.find(|name| directory.join(name).is_file())
    };
    let (stem, first) = COMPOSE_NAMES.into_iter().find_map(|stem| Some((stem, find(stem)?)))?;
    let files = [first].into_iter().chain(find(&format!("{stem}.{variant}"))).collect();
    Some((files, if stem.ends_with("compose") { Rules::Compose } else { Rules::Stack }))
}

/// A cluster file for the Compose files of a directory.
#[derive(Debug)]
#[non_exhaustive]
pub struct Description {
    pub text: String,
    /// The names of the Compose files.
    pub files: Vec<String>,
    /// Why they cannot be deployed as they are.
    pub error: Option<ClusterError>,
    /// Whether their ports are known, and so in the text.
    pub has_ports: bool,
}

/// Returns the text and the files of [`inspect_directory`].
pub fn describe_directory(
    directory: &Path,
    variables: &BTreeMap<String, String>,
) -> Option<(String, Vec<String>)> {
    inspect_directory(directory, variables).map(|found| (found.text, found.files))
}

/// Describes the Compose files in an absolute directory; `None` without any.
pub fn inspect_directory(
    directory: &Path,
    variables: &BTreeMap<String, String>,
) -> Option<Description> {
    let (files, rules) = find_compose_files(directory, "override")?;
    let name = name_after(directory);
    let env_files = Vec::from_iter(Some(directory.join(".env")).filter(|path| path.is_file()));
    let load = |unsupported: Unsupported| {
        let read = |name: &String| {
            Ok(ComposeFile { name: name.clone(), ..read_compose_file(&directory.join(name))? })
        };
        let mut input = StackInput::default();
        input.files = files.iter().map(read).collect::<Result<_, ClusterError>>()?;
        input.directory = directory.to_owned();
        input.environment.clone_from(variables);
        input.env_files.clone_from(&env_files);
        let mut options = LoadOptions::from(unsupported);
        options.rules = rules;
        options.has_private_nodes = true;
        options.builds_all = unsupported == Unsupported::Refused;
        input.options = options;
        // The description needs no key. A comment is valid both as a secret and as an env file.
        let mut secrets = SecretSources::default();
        secrets.decrypt_with(|path| path.metadata().map(|_| b"#".to_vec()));
        Ok::<_, ClusterError>(input.load(&name, &secrets, &mut Vec::new())?)
    };
    let loaded = load(Unsupported::Ignored).ok();
    // Files that do not load may bind anything.
    let binds = loaded.as_ref().is_none_or(|(project, workflow)| {
        list_host_binds(project, workflow).iter().any(|path| path.starts_with(directory))
    });
    let ports = loaded.as_ref().map(|(project, _)| list_ports(project)).unwrap_or_default();
    let mut text = fill_starter(&name, binds, &ports)?;
    let _ = writeln!(text, "[stack.{name}]\ncompose = {}", toml::Value::from(files.clone()));
    text.extend((rules == Rules::Compose).then_some("rules = \"compose\"\n"));
    text.push_str("build = true\n");
    text.extend(env_files.first().map(|_| "env-file = [\".env\"]\n"));
    let error = load(Unsupported::Refused).err();
    Some(Description { text, files, error, has_ports: loaded.is_some() })
}

/// Returns the starter without its stack. The keys that get a value take the places of their examples.
fn fill_starter(name: &str, binds: bool, ports: &[String]) -> Option<String> {
    let mut text = STARTER.split_once("# [stack.")?.0.to_owned();
    for (key, is_set) in
        [("[machine]", binds), ("mounts =", binds), ("publish =", !ports.is_empty())]
    {
        if is_set {
            text = text.replace(&format!("# {key}"), key);
        }
    }
    let mut editor = Editor::parse(&text).ok()?;
    editor.set(&["name"], name).ok()?;
    if binds {
        editor.set(&["machine", "mounts"], [format!(".:/mnt/{name}")]).ok()?;
    }
    if !ports.is_empty() {
        editor.set(&["publish"], ports).ok()?;
    }
    Some(editor.to_string())
}

/// Returns the TCP ports that services publish under a fixed number. Not every driver forwards others.
fn list_ports(project: &Project) -> Vec<String> {
    let ports = project.services.iter().flat_map(|one| raw_spec::read_endpoint(&one.spec).ports);
    let numbers =
        ports.filter(|port| port.protocol == PortProtocol::Tcp).map(|port| port.published_port);
    let numbers: BTreeSet<_> = numbers.filter(|number| *number > 0).collect();
    numbers.iter().take(MAX_PORTS).map(u16::to_string).collect()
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
    fn files_that_cannot_be_deployed_get_a_mount_and_their_error() {
        let directory = tempfile::tempdir().unwrap();
        for (key, has_ports) in [("privileged: true", true), ("tty: 3", false)] {
            let text = format!(
                "services: {{web: {{image: a, ports: ['80:80'], volumes: [.:/a], {key}}}}}"
            );
            fs::write(directory.path().join("stack.yaml"), text).unwrap();
            let found = inspect_directory(directory.path(), &BTreeMap::new()).unwrap();
            let file = File::parse(&found.text).unwrap();
            assert!(
                file.machine.mounts.is_some() && !found.text.contains("rules"),
                "{}",
                found.text
            );
            assert_eq!((found.has_ports, file.publish.len()), (has_ports, usize::from(has_ports)));
            assert!(found.error.unwrap().to_string().contains("stack.yaml:1: services.web."));
        }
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
            "services: {web: {volumes: ['./src:/src'], ports: ['127.0.0.1:5432:5432', '80:8000', '53:53/udp', '99']}}",
        )
        .unwrap();
        fs::write(directory.join(".env"), "IMAGE=localhost/web").unwrap();
        let (text, _) = describe_directory(&directory, &BTreeMap::new()).unwrap();
        let file = File::parse(&text).unwrap();
        assert_eq!(file.stack["my-shop-2"].compose.len(), 2);
        assert_eq!(file.machine.mounts.unwrap()[0].to_string(), ".:/mnt/my-shop-2");
        assert_eq!(Vec::from_iter(file.publish.iter().map(|port| port.host)), [80, 5432]);
        assert!(
            text.ends_with("rules = \"compose\"\nbuild = true\nenv-file = [\".env\"]\n"),
            "{text}"
        );
        fs::write(directory.join(NAME), text).unwrap();
        assert_eq!(
            find_nearest(&directory.join("src/deep")).unwrap(),
            Path::new("../../skep.toml")
        );
        assert_eq!(find_nearest(&directory).unwrap(), Path::new("skep.toml"));
    }
}

//! Compares the merged Compose files with those of the real `docker compose config`.
//!
//! Compose reads each project twice: as it is written, and as skep has merged it. So its defaults are in both results.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use serde_json::{Value, json};
use skep_service::stack::{ComposeFile, LoadOptions, Rules, Variables, config_with_options};
use skep_tests::{Lab, Run, lab::target};

const CASES: &str = include_str!("../../fixtures/compose-cases.txt");

const MERGED: [&str; 3] = ["compose.yaml", "second.yaml", "third.yaml"];

const VARIABLES: [(&str, &str); 2] = [("VALUE", "from the shell"), ("COUNT", "3")];

/// All intended differences: the project, the paths of the values, and the reason.
const DIFFERENCES: [(&str, &[&str], &str); 5] = [
    ("label files (stack)", &["services.web.label_file"], "skep prints the labels instead"),
    (
        "host names (stack)",
        &[
            "services.search.container_name",
            "services.search.expose",
            "services.search.networks.default",
            "services.web.links",
            "services.web.depends_on",
        ],
        "names are aliases in a swarm, and every port is exposed",
    ),
    ("bridge (stack)", &["networks.inner.driver"], "the networks of a swarm are overlay networks"),
    (
        "keys of containers (stack)",
        &[
            "services.web.cpus",
            "services.web.deploy",
            "services.web.mem_limit",
            "services.web.mem_reservation",
            "services.web.pids_limit",
            "services.web.scale",
            "services.web.shm_size",
            "services.web.tmpfs",
            "services.web.volumes",
        ],
        "services have these settings in `deploy` and `volumes`",
    ),
    (
        "any port (stack)",
        &["services.web.ports.0.host_ip", "services.web.ports.1.published"],
        "a swarm has neither addresses nor ports without a number, for which it takes 0",
    ),
];

/// The program that `cargo xtask setup` installs.
pub(crate) fn program() -> PathBuf {
    target().join("tools/compose/bin/docker-compose")
}

pub(crate) fn the_merged_files_mean_what_they_do_for_compose() {
    let lab = Lab::without_machines();
    let mut wrong = Vec::new();
    for (number, case) in CASES.split("\n== ").enumerate().skip(1) {
        let mut parts = case.split("\n-- ");
        let name = parts.next().unwrap();
        let directory = lab.files().join(number.to_string());
        for (file, text) in parts.map(|part| part.split_once('\n').unwrap()) {
            let path = directory.join(file);
            fs_err::create_dir_all(path.parent().unwrap()).unwrap();
            fs_err::write(path, format!("{text}\n")).unwrap();
        }
        wrong.extend(compare(name, &directory).err().map(|reason| format!("{name}: {reason}")));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
}

fn compare(name: &str, directory: &Path) -> Result<(), String> {
    let files: Vec<_> = MERGED.into_iter().filter(|file| directory.join(file).exists()).collect();
    let (wanted, text) = match (ask_compose(directory, &files), merge(directory, &files)) {
        // Compose also validates the services of inactive profiles, which skep leaves out.
        (Err(_), text) if name.ends_with("(unchecked)") => return text.map(drop),
        (Err(_), Err(error))
            if name.starts_with("misspelled") && error.contains("did you mean") =>
        {
            return Ok(());
        }
        (wanted, text) => (wanted?, text?),
    };
    fs_err::write(directory.join("merged.yaml"), &text).unwrap();
    let found =
        ask_compose(directory, &["merged.yaml"]).map_err(|error| format!("{error}\n{text}"))?;
    if name.ends_with("(stack)") {
        let docker = Run::program("docker").args(["stack", "config", "-c", "merged.yaml"]);
        let ran = docker.directory(directory).ends();
        if ran.stdout.is_empty() {
            return Err(format!("{ran}\n{text}"));
        }
    }
    let mut differences = BTreeMap::new();
    list_differences("", &wanted, &found, &mut differences);
    let intended =
        DIFFERENCES.iter().filter(|(case, ..)| *case == name).flat_map(|(_, paths, _)| *paths);
    if BTreeSet::from_iter(differences.keys().map(String::as_str)) == intended.copied().collect() {
        return Ok(());
    }
    Err(format!("{differences:#?}"))
}

fn merge(directory: &Path, files: &[&str]) -> Result<String, String> {
    let read = |name: &&str| ComposeFile {
        name: (*name).into(),
        text: fs_err::read_to_string(directory.join(name)).unwrap(),
    };
    let sources: Vec<_> = files.iter().map(read).collect();
    let variables = VARIABLES.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let mut options = LoadOptions::default();
    options.rules = Rules::Compose;
    let merged = config_with_options(
        Some("shop"),
        &sources,
        directory,
        &variables,
        Variables::Replaced,
        options,
    );
    merged.map(|(text, _)| text).map_err(|error| format!("{error:?}"))
}

fn ask_compose(directory: &Path, files: &[&str]) -> Result<Value, String> {
    let compose = Run::program(program()).args(["--project-name", "shop"]).directory(directory);
    let compose = VARIABLES.iter().fold(compose, |compose, (name, value)| compose.env(name, value));
    let files = files.iter().flat_map(|file| ["--file", file]);
    let ran = compose.args(files).args(["config", "--format", "json"]).ends();
    serde_json::from_str(&ran.stdout).map_err(|_| ran.to_string())
}

/// Adds the paths at which two values differ, each with Compose's value and skep's.
fn list_differences(path: &str, wanted: &Value, found: &Value, all: &mut BTreeMap<String, String>) {
    let below = |key: &str| format!("{path}.{key}").trim_start_matches('.').to_owned();
    match (wanted, found) {
        (Value::Object(one), Value::Object(other)) => {
            for key in BTreeSet::from_iter(one.keys().chain(other.keys()))
                .into_iter()
                .filter(|key| !key.starts_with("x-"))
            {
                // Compose adds empty options to the short form of a mount.
                if one.get(key).is_some_and(|value| *value == json!({}))
                    && !other.contains_key(key)
                    && path.contains(".volumes.")
                {
                    continue;
                }
                if one.contains_key(key) == other.contains_key(key) {
                    list_differences(&below(key), &wanted[key], &found[key], all);
                } else {
                    all.insert(below(key), format!("{:?}, not {:?}", one.get(key), other.get(key)));
                }
            }
        }
        (Value::Array(one), Value::Array(other)) if one.len() == other.len() => {
            for (index, (one, other)) in one.iter().zip(other).enumerate() {
                list_differences(&below(&index.to_string()), one, other, all);
            }
        }
        _ => all
            .extend((wanted != found).then(|| (path.to_owned(), format!("{wanted}, not {found}")))),
    }
}

//! skep in a job of continuous integration: a container with the engine's socket.

use std::{fs, path::Path};

use skep_tests::{Lab, Run, host, run};

use crate::seen::{all_ready, container};

pub(crate) fn a_job_creates_machines_and_reports_them_without_secrets() {
    let lab = Lab::with_machines("job");
    lab.up("--workers 0").succeeds();
    // Any system with an SSH client will do.
    let image = host::inspect("container", &container(&lab, "manager1"), "{{.Config.Image}}");
    let job = |script: &str| {
        let directories =
            ["/var/run/docker.sock".into(), run::skep(), skep_tests::lab::guest_systems()];
        let directories = directories.into_iter().chain([lab.files().into(), lab.runtime().into()]);
        // The host's processes show what the engine may do, where that is less than everything.
        let mut job =
            host::docker(["run", "--rm", "--pid", "host", "--workdir"]).args([lab.files()]);
        for path in directories {
            // Behind a link it is where the link leads.
            let path = path.canonicalize().unwrap();
            job = job.args(["--volume", &format!("{0}:{0}", path.display())]);
        }
        for (name, value) in lab.directories() {
            job = job.args(["--env", &format!("{name}={}", value.display())]);
        }
        let skep = run::skep().canonicalize().unwrap();
        let script =
            script.replace("skep ", &format!("{} --name {} ", skep.display(), lab.cluster()));
        job.args(["--entrypoint", "sh", &image, "-exc", &script])
    };

    job("skep up --driver container --workers 1; skep support report.tar.gz").succeeds();
    all_ready(&lab, &["manager1", "worker1"]);
    has_everything_but_secrets(&lab, &lab.files().join("report.tar.gz"));

    // Another job has another container.
    job("skep up; skep status; skep down").succeeds();
    lab.is_clean();
}

/// Compares a report with each key of the store and each token of the swarm.
#[track_caller]
fn has_everything_but_secrets(lab: &Lab, report: &Path) {
    let directory = lab.files().join("report");
    fs::create_dir(&directory).unwrap();
    Run::program("tar")
        .args(["--strip-components=1", "-xzf"])
        .args([report, Path::new("-C"), &directory])
        .succeeds();
    let found = files(&directory);
    for expected in [
        "host/doctor.txt",
        "host/version.txt",
        "cluster/status.txt",
        "cluster/up-dry-run.txt",
        "machines/worker1/console.txt",
        "machines/worker1/engine.txt",
        "machines/manager1/events.txt",
        "records/cluster.json",
    ] {
        let (_, text) = found.iter().find(|(name, _)| name == expected).unwrap_or_else(|| {
            panic!(
                "{expected} is missing: {:?}",
                found.iter().map(|(name, _)| name).collect::<Vec<_>>()
            )
        });
        assert!(text.lines().count() > 2, "{expected}:\n{text}");
        assert!(!text.contains("[exit status: 1"), "{expected}:\n{text}");
    }

    let secrets = list_secrets(lab);
    for (name, text) in &found {
        assert!(
            !secrets.iter().any(|secret| text.contains(secret)),
            "{name} has a secret:\n{text}"
        );
    }
}

/// All readable files below a directory, without those behind links.
fn files(directory: &Path) -> Vec<(String, String)> {
    let mut found = Vec::new();
    let mut left = vec![directory.to_owned()];
    while let Some(path) = left.pop() {
        for path in fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()) {
            match path.symlink_metadata() {
                Ok(data) if data.is_dir() => left.push(path),
                Ok(data) if data.is_file() => {
                    let text = String::from_utf8_lossy(&fs::read(&path).unwrap()).into_owned();
                    found.push((path.strip_prefix(directory).unwrap().display().to_string(), text));
                }
                _ => {}
            }
        }
    }
    found
}

/// The swarm's join tokens, and each line of the store's keys.
pub(crate) fn list_secrets(lab: &Lab) -> Vec<String> {
    let mut secrets: Vec<String> = ["worker", "manager"]
        .map(|role| lab.skep("swarm join-token -q").args([role]).succeeds().text().to_owned())
        .into();
    let keys = files(&lab.store()).into_iter().filter(|(_, text)| text.contains("PRIVATE KEY"));
    secrets.extend(keys.flat_map(|(_, text)| {
        text.lines().filter(|line| !line.starts_with('-')).map(str::to_owned).collect::<Vec<_>>()
    }));
    assert!(secrets.len() > 10, "{} secrets", secrets.len());
    secrets
}

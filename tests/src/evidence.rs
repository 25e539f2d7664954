//! What a failed test on machines leaves in `target/e2e/logs`.
//!
//! A panic hook collects it, because unwinding removes hosts and machines. skep's log is written there from the start,
//! so it also survives a test that is killed.

use std::{
    collections::BTreeMap,
    io::{self, Write as _},
    panic,
    path::{Path, PathBuf},
    sync::{Mutex, MutexGuard, Once, PoisonError},
    thread,
    time::Duration,
};

use crate::{Run, host, run};

/// The time limit for one query of a cluster that may be broken.
const QUERY_TIMEOUT: Duration = Duration::from_secs(45);

/// The engine's log in skep's guest system, with its rotated parts, and on a Debian host.
const ENGINE_LOGS: [&str; 2] = ["/var/log/docker", "/var/log/docker.log"];

const TASK_FORMAT: &str =
    "{{.Name}} {{.ID}} on {{.Node}}: {{.DesiredState}} / {{.CurrentState}} {{.Error}}";

/// The machines of this process, by the directory for their files.
static WATCHED: Mutex<BTreeMap<PathBuf, Source>> = Mutex::new(BTreeMap::new());

/// Where the machines of a test are found.
#[derive(Debug, Clone)]
pub enum Source {
    /// A store of the program, and its directory for sockets.
    Store(PathBuf, PathBuf),
    /// Containers with this label.
    Containers(String),
    /// The files of a driver.
    Files(PathBuf),
}

/// The directory for the files of one test. It is removed unless the test fails.
#[derive(Debug)]
pub struct Evidence {
    directory: PathBuf,
    source: Source,
}

impl Evidence {
    /// Creates the directory `name`, which the first panic fills from `source`.
    pub fn watch(name: &str, source: Source) -> Self {
        static HOOK: Once = Once::new();
        HOOK.call_once(install_hook);
        let directory = run::target().join("e2e/logs").join(name);
        fs_err::create_dir_all(&directory).expect("a directory can be made");
        watched().insert(directory.clone(), source.clone());
        Self { directory, source }
    }

    /// The file for skep's log.
    pub fn log(&self) -> PathBuf {
        self.directory.join("skep.log")
    }

    /// Saves the files now. Returns the end of a failure's message: the nodes and the unfinished tasks.
    pub fn collect(&self) -> String {
        self.source.collect(&self.directory)
    }
}

impl Drop for Evidence {
    fn drop(&mut self) {
        if watched().remove(&self.directory).is_some() {
            let _ = fs_err::remove_dir_all(&self.directory);
        }
    }
}

fn watched() -> MutexGuard<'static, BTreeMap<PathBuf, Source>> {
    WATCHED.lock().unwrap_or_else(PoisonError::into_inner)
}

fn install_hook() {
    let print = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        print(info);
        let all = std::mem::take(&mut *watched());
        for (directory, source) in all {
            // A second panic in this thread would abort the process, and leave the machines running.
            if let Ok(text) = thread::spawn(move || source.collect(&directory)).join() {
                let _ = io::stderr().write_all(text.as_bytes());
            }
        }
    }));
}

impl Source {
    fn collect(&self, directory: &Path) -> String {
        let load = fs_err::read_to_string("/proc/loadavg").unwrap_or_default();
        let mut text = format!("-- logs: {}\n-- load: {}\n", directory.display(), load.trim());
        match self {
            Self::Containers(label) => save_containers(label, directory),
            Self::Files(root) => save_consoles(root, directory),
            Self::Store(store, runtime) => {
                for cluster in
                    fs_err::read_dir(store.join("clusters")).into_iter().flatten().flatten()
                {
                    let name = cluster.file_name().to_string_lossy().into_owned();
                    let skep = |words: &str| {
                        let skep =
                            Run::program(run::skep()).args(words.split(' ')).within(QUERY_TIMEOUT);
                        skep.env("SKEP_HOME", store)
                            .env("XDG_RUNTIME_DIR", runtime)
                            .env("SKEP_CLUSTER", &name)
                    };
                    text += &format!("-- nodes of {name}\n{}", describe_swarm(&skep));
                    let archive = directory.join(format!("support-{name}.tar.gz"));
                    skep("support").args([archive]).within(4 * QUERY_TIMEOUT).ends();
                    for machine in skep("machine ls -q --filter driver=qemu").ends().lines() {
                        let read = "sudo sh -c 'cd /var/log/docker; cat @* current'";
                        let log = skep("ssh").args([machine, read]).ends().stdout;
                        let _ = fs_err::write(
                            directory.join(format!("{name}-{machine}-engine.log")),
                            log,
                        );
                    }
                }
                host::read_label(store).inspect(|label| save_containers(label, directory));
                save_consoles(&store.join("clusters"), directory);
            }
        }
        text
    }
}

/// Lists the nodes, and the tasks that are not in their desired states.
fn describe_swarm(skep: &dyn Fn(&str) -> Run) -> String {
    let nodes = skep("node ls").ends();
    let mut text =
        format!("{}{}-- unfinished tasks (desired / current)\n", nodes.stdout, nodes.stderr);
    let services = skep("service ls -q").ends();
    if services.code != Some(0) {
        return text + "unknown\n";
    }
    if !services.lines().is_empty() {
        let tasks = skep("service ps --no-trunc --format")
            .args([TASK_FORMAT])
            .args(services.lines())
            .ends();
        let finished = ["Running / Running", "Shutdown / Shutdown", "/ Complete"];
        let lines = tasks.stdout.split_inclusive('\n');
        text.extend(lines.filter(|line| !finished.iter().any(|state| line.contains(state))));
        text += &tasks.stderr;
    }
    text
}

/// Saves the whole output and engine log of each container, also of one that has stopped.
fn save_containers(label: &str, directory: &Path) {
    for name in host::labelled(label).iter().filter_map(|line| line.strip_prefix("container ")) {
        let own = directory.join(name);
        let console = host::docker(["logs", "--timestamps", name]).within(QUERY_TIMEOUT).ends();
        let _ = fs_err::create_dir_all(&own);
        let _ = fs_err::write(own.join("console.log"), console.stdout + &console.stderr);
        for log in ENGINE_LOGS {
            host::docker(["cp", &format!("{name}:{log}")])
                .args([&own])
                .within(QUERY_TIMEOUT)
                .ends();
        }
    }
}

/// Saves the logs that drivers keep of virtual machines, and of machines that have failed.
fn save_consoles(root: &Path, directory: &Path) {
    for entry in walkdir::WalkDir::new(root).into_iter().flatten() {
        if entry.path().extension().is_some_and(|end| end == "log")
            && let Ok(name) = entry.path().strip_prefix(root)
        {
            let _ = fs_err::copy(
                entry.path(),
                directory.join(name.to_string_lossy().replace('/', "-")),
            );
        }
    }
}

//! A store for one test, with a unique cluster name.

use std::{
    path::{Path, PathBuf},
    process,
    sync::atomic::{AtomicU32, Ordering},
};

use tempfile::TempDir;

pub use crate::run::target;
use crate::{
    Run,
    evidence::{Evidence, Source},
    host, run,
};

/// Number of labs that this process has created.
static LABS: AtomicU32 = AtomicU32::new(0);

/// A store, a directory for sockets, and a cluster name for one test.
///
/// Dropping a lab removes everything that the test created, even if it failed. [`Lab::finish`]
/// removes it with skep only, and checks for leftovers.
#[derive(Debug)]
pub struct Lab {
    store: TempDir,
    runtime: TempDir,
    cluster: String,
    /// `None` without machines.
    evidence: Option<Evidence>,
}

impl Lab {
    /// A lab for tests without machines. Its `DOCKER_HOST` does not exist.
    ///
    /// # Panics
    /// If there is no temporary directory.
    pub fn without_machines() -> Self {
        Self::new("nothing")
    }

    /// A lab for tests with machines on the host's engine. `subject` becomes part of the cluster's
    /// name. Labs of a build directory share guest systems.
    ///
    /// # Panics
    /// If there is no temporary directory.
    pub fn with_machines(subject: &str) -> Self {
        let mut lab = Self::new(subject);
        lab.evidence = Some(Evidence::watch(
            &lab.cluster,
            Source::Store(lab.store(), lab.runtime().to_owned()),
        ));
        fs_err::create_dir_all(lab.store()).expect("a directory can be made");
        let guests = guest_systems();
        fs_err::os::unix::fs::symlink(guests, lab.store().join("os")).expect("a link can be made");
        lab
    }

    /// Another user's store, with a cluster of the same name.
    ///
    /// # Panics
    /// If there is no temporary directory.
    pub fn namesake(&self) -> Self {
        let mut lab = Self::with_machines("same");
        lab.cluster.clone_from(&self.cluster);
        lab
    }

    fn new(subject: &str) -> Self {
        let temporary = || {
            // Socket paths must be short.
            let made = tempfile::Builder::new().prefix("skt").tempdir_in("/tmp");
            made.expect("the system gives a temporary directory")
        };
        let number = LABS.fetch_add(1, Ordering::Relaxed);
        let cluster = format!("t-{subject}-{}-{number}", process::id());
        Self { store: temporary(), runtime: temporary(), cluster, evidence: None }
    }

    /// The store's directory, which skep or the test creates.
    pub fn store(&self) -> PathBuf {
        self.store.path().join("store")
    }

    /// Directory of skep's sockets.
    pub fn runtime(&self) -> &Path {
        self.runtime.path()
    }

    /// Directory for the test's files.
    pub fn files(&self) -> &Path {
        self.store.path()
    }

    /// The cluster's name.
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// Writes a file for the test, and returns its path.
    ///
    /// # Panics
    /// If the file cannot be written.
    pub fn file(&self, name: &str, content: impl AsRef<[u8]>) -> PathBuf {
        let path = self.files().join(name);
        fs_err::write(&path, content).expect("a file can be written");
        path
    }

    /// Runs `skep` on this cluster. `words` are split at spaces.
    pub fn skep(&self, words: &str) -> Run {
        self.bare(words.split_whitespace()).env("SKEP_CLUSTER", &self.cluster)
    }

    /// Runs `skep` on this store, without selecting a cluster.
    pub fn bare<'a>(&self, args: impl IntoIterator<Item = &'a str>) -> Run {
        let args: Vec<_> = args.into_iter().collect();
        let skep = Run::program(run::skep()).args(&args).args(driver(&args));
        let skep = self.select_in(skep);
        if self.evidence.is_some() { skep } else { self.hide_engine(skep) }
    }

    /// Gives `run` a `DOCKER_HOST` that does not exist.
    pub fn hide_engine(&self, run: Run) -> Run {
        run.env(
            "DOCKER_HOST",
            format!("unix://{}", self.runtime().join("no-docker.sock").display()),
        )
    }

    /// As [`Lab::skep`], in a terminal of 80 columns and 24 lines, with these key presses.
    pub fn on_a_terminal(&self, words: &str, keys: &str) -> Run {
        let command = format!("stty cols 80 rows 24; exec '{}' {words}", run::skep().display());
        // `script` provides the terminal.
        let run = Run::program("script").args(["-qefc", &command, "/dev/null"]);
        let run = self.select_in(run);
        run.env("SKEP_CLUSTER", &self.cluster).env("TERM", "xterm").stdin(keys)
    }

    /// Gives a program the [environment](Lab::environment) of this lab.
    pub fn select_in(&self, run: Run) -> Run {
        self.environment().into_iter().fold(run, |run, (name, value)| run.env(name, value))
    }

    /// Environment variables that select this lab. With machines, they also turn on skep's log.
    pub fn environment(&self) -> Vec<(&'static str, PathBuf)> {
        let log = self
            .evidence
            .iter()
            .flat_map(|evidence| [("SKEP_LOG", "debug".into()), ("SKEP_LOG_FILE", evidence.log())]);
        self.directories().into_iter().chain(log).collect()
    }

    /// What a failure of the test leaves; `None` without machines.
    pub fn evidence(&self) -> Option<&Evidence> {
        self.evidence.as_ref()
    }

    /// The variables without the log, for a container that only has the lab's directories.
    pub fn directories(&self) -> [(&'static str, PathBuf); 3] {
        [
            ("SKEP_HOME", self.store()),
            ("XDG_RUNTIME_DIR", self.runtime().to_owned()),
            ("HOME", self.files().to_owned()),
        ]
    }

    /// Runs `skep up`.
    pub fn up(&self, words: &str) -> Run {
        self.skep(&format!("up {words}"))
    }

    /// Runs `skep down`.
    pub fn down(&self) -> Run {
        self.skep("down")
    }

    /// Label of all objects of this store; `None` if the store does not exist.
    pub fn label(&self) -> Option<String> {
        host::read_label(&self.store())
    }

    /// All containers, volumes, networks, processes and sockets of this lab, one line each.
    pub fn traces(&self) -> Vec<String> {
        let mut traces = self.label().map(|label| host::labelled(&label)).unwrap_or_default();
        let runtime = self.runtime().display().to_string();
        let processes = host::processes_with(&runtime).into_iter();
        traces.extend(processes.map(|process| format!("process {process}")));
        let sockets = host::sockets_below(self.runtime()).into_iter();
        traces.extend(sockets.map(|socket| format!("socket {socket}")));
        traces
    }

    /// Removes the cluster, and checks for leftovers.
    ///
    /// # Panics
    /// If `down` fails, or objects are left. They are listed, then removed.
    #[track_caller]
    pub fn finish(self) {
        self.down().succeeds();
        self.is_clean();
    }

    /// Keeps all objects, and prints how to access them.
    #[expect(clippy::print_stdout, reason = "a developer reads it")]
    pub fn keep(self) {
        println!("kept:");
        let variables = self.environment();
        variables.iter().for_each(|(name, path)| println!("export {name}='{}'", path.display()));
        println!("export SKEP_CLUSTER={}", self.cluster);
        std::mem::forget(self);
    }

    /// Checks that a command was refused before it touched anything: the store has no part of a cluster, and no
    /// certificate authority.
    ///
    /// # Panics
    /// If the store has such files.
    #[track_caller]
    pub fn is_untouched(&self) {
        let Ok(entries) = std::fs::read_dir(self.store()) else { return };
        let names = entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned());
        let others: Vec<_> = names
            .filter(|name| ![".kept", "store.json", "lock"].contains(&name.as_str()))
            .collect();
        assert!(others.is_empty(), "the store has {others:?}");
    }

    /// Checks that no objects of this lab exist.
    ///
    /// # Panics
    /// If there are any.
    #[track_caller]
    pub fn is_clean(&self) {
        let left = self.traces();
        assert!(left.is_empty(), "skep left behind:{}", host::indent_lines(&left));
        let directory = self.store().join("clusters").join(&self.cluster);
        assert!(!directory.exists(), "{} is still there", directory.display());
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        if self.evidence.is_none() || self.label().is_none() {
            return;
        }

        if !self.traces().is_empty() {
            // The test failed, or tests the removal itself. Try skep first, because it closes its
            // SSH connections, then remove everything else.
            self.skep("down --yes").ends();
            // The test may have created other clusters.
            let clusters = fs_err::read_dir(self.store().join("clusters")).into_iter().flatten();
            for cluster in clusters.filter_map(Result::ok) {
                let name = cluster.file_name().to_string_lossy().into_owned();
                self.skep("down --yes").args(["--name", &name]).ends();
            }
        }
        if let Some(label) = self.label() {
            host::remove_labelled(&label);
        }
    }
}

/// The default driver for machines of tests: containers, regardless of what `auto` would select.
pub(crate) fn driver(words: &[&str]) -> &'static [&'static str] {
    let named = ["--driver", "--file", "-f"].iter().any(|flag| words.contains(flag));
    if matches!(words.first(), Some(&"up" | &"doctor")) && !named {
        &["--driver", "container"]
    } else {
        &[]
    }
}

/// Directory for the guest systems of all labs, in the target directory.
///
/// # Panics
/// If the directory cannot be created.
pub fn guest_systems() -> PathBuf {
    let directory = target().join("tmp/guest-systems");
    fs_err::create_dir_all(&directory).expect("a directory can be made");
    directory
}

/// Writes a test's results to `target/e2e/NAME.json`.
///
/// # Panics
/// If the file cannot be written.
pub fn report(name: &str, found: &serde_json::Value) {
    let directory = target().join("e2e");
    fs_err::create_dir_all(&directory).expect("a directory can be made");
    fs_err::write(directory.join(format!("{name}.json")), format!("{found:#}\n"))
        .expect("a report can be written");
}

/// The store's record of working accelerators. Testing a broken accelerator takes ten seconds, so
/// skep only does it for new or changed hosts.
const TRIALS: &str = "accel.json";

/// Copies the record from an earlier test's store to a new one.
///
/// # Panics
/// If the store cannot be created.
pub fn lend_trials(store: &Path) {
    fs_err::create_dir_all(store).expect("a directory can be made");
    // There is no record before the first test.
    let _ = fs_err::copy(target().join("tmp").join(TRIALS), store.join(TRIALS));
}

/// Saves a store's record for [`lend_trials`].
pub fn keep_trials(store: &Path) {
    let kept = target().join("tmp").join(TRIALS);
    let partial = kept.with_extension(process::id().to_string());
    // Tests without virtual machines have no record.
    if fs_err::copy(store.join(TRIALS), &partial).is_ok() {
        fs_err::rename(partial, kept).expect("a file can be renamed");
    }
}

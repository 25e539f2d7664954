//! A store for one test, with a unique cluster name.

use std::{
    path::{Path, PathBuf},
    process,
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};

use tempfile::TempDir;

use crate::{Run, host, run};

/// Time limit for `skep up`. The first run builds the guest system.
const UP_TIMEOUT: Duration = Duration::from_secs(420);
/// Time limit for `skep down`.
const DOWN_TIMEOUT: Duration = Duration::from_secs(90);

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
    touches_machines: bool,
}

impl Lab {
    /// A lab for tests without machines. Its `DOCKER_HOST` does not exist.
    ///
    /// # Panics
    /// If there is no temporary directory.
    pub fn without_machines() -> Self {
        Self::new("nothing", false)
    }

    /// A lab for tests with machines on the host's engine. `subject` becomes part of the cluster's
    /// name. Labs of a build directory share guest systems.
    ///
    /// # Panics
    /// If there is no temporary directory.
    pub fn with_machines(subject: &str) -> Self {
        let lab = Self::new(subject, true);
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

    fn new(subject: &str, touches_machines: bool) -> Self {
        let temporary = || {
            // Socket paths must be short.
            let made = tempfile::Builder::new().prefix("skt").tempdir_in("/tmp");
            made.expect("the system gives a temporary directory")
        };
        let number = LABS.fetch_add(1, Ordering::Relaxed);
        let cluster = format!("t-{subject}-{}-{number}", process::id());
        Self { store: temporary(), runtime: temporary(), cluster, touches_machines }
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
        let skep =
            self.environment().into_iter().fold(skep, |skep, (name, value)| skep.env(name, value));
        if self.touches_machines {
            return skep;
        }
        let nowhere = format!("unix://{}", self.runtime().join("no-docker.sock").display());
        skep.env("DOCKER_HOST", nowhere)
    }

    /// As [`Lab::skep`], in a terminal of 80 columns and 24 lines, with these key presses.
    pub fn on_a_terminal(&self, words: &str, keys: &str) -> Run {
        let command = format!("stty cols 80 rows 24; exec '{}' {words}", run::skep().display());
        // `script` provides the terminal.
        let run = Run::program("script").args(["-qefc", &command, "/dev/null"]);
        let run =
            self.environment().into_iter().fold(run, |run, (name, value)| run.env(name, value));
        run.env("SKEP_CLUSTER", &self.cluster).env("TERM", "xterm").stdin(keys)
    }

    /// Environment variables that select this lab.
    pub fn environment(&self) -> [(&'static str, PathBuf); 3] {
        [
            ("SKEP_HOME", self.store()),
            ("XDG_RUNTIME_DIR", self.runtime().to_owned()),
            ("HOME", self.files().to_owned()),
        ]
    }

    /// Runs `skep up` with its time limit.
    pub fn up(&self, words: &str) -> Run {
        self.skep(&format!("up {words}")).within(UP_TIMEOUT)
    }

    /// Runs `skep down` with its time limit.
    pub fn down(&self) -> Run {
        self.skep("down").within(DOWN_TIMEOUT)
    }

    /// Label of all objects of this store; `None` if the store does not exist.
    pub fn label(&self) -> Option<String> {
        let text = fs_err::read_to_string(self.store().join("store.json")).ok()?;
        let (_, rest) = text.split_once("\"id\"")?;
        Some(format!("skep={}", rest.split('"').nth(1)?))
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

impl Lab {
    /// Saves the machines' consoles, including the engines' logs, in `target/e2e/logs`.
    fn keep_logs(&self) {
        let directory = target().join("e2e/logs").join(&self.cluster);
        for machine in self.skep("machine ls -q").ends().lines() {
            let log = self.skep("logs").args([machine]).ends();
            let written = fs_err::create_dir_all(&directory)
                .and_then(|()| fs_err::write(directory.join(format!("{machine}.log")), log.stdout));
            // Also show the cause in the test's output.
            drop(written);
        }
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        if !self.touches_machines || self.label().is_none() {
            return;
        }
        if std::thread::panicking() {
            self.keep_logs();
        }
        if !self.traces().is_empty() {
            // The test failed, or tests the removal itself. Try skep first, because it closes its
            // SSH connections, then remove everything else.
            self.down().ends();
            // The test may have created other clusters.
            let clusters = fs_err::read_dir(self.store().join("clusters")).into_iter().flatten();
            for cluster in clusters.filter_map(Result::ok) {
                let name = cluster.file_name().to_string_lossy().into_owned();
                self.skep("down").args(["--name", &name]).within(DOWN_TIMEOUT).ends();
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

/// Cargo's target directory.
///
/// # Panics
/// If the path of this program is unknown.
pub fn target() -> PathBuf {
    let own = std::env::current_exe().expect("a program has a path");
    own.ancestors().nth(3).expect("a test is in target/PROFILE/deps").to_path_buf()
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

//! A fake VirtualBox for one test.

use std::path::{Path, PathBuf};

use tempfile::TempDir;

use super::{Guests, STATE, Settings, state::State};
use crate::{Run, host, run};

/// A directory with a program `VBoxManage`, for the PATH of the tested program.
///
/// Dropping it removes the containers of its machines.
#[derive(Debug)]
pub struct Script {
    directory: TempDir,
    label: String,
}

impl Script {
    /// Creates a fake VirtualBox with these settings.
    ///
    /// # Panics
    /// If there is no temporary directory, or the program was not built.
    pub fn new(settings: &Settings) -> Self {
        let made = tempfile::Builder::new().prefix("skt").tempdir_in("/tmp");
        let directory = made.expect("the system gives a temporary directory");
        let label = format!("skep=vbox-{}", super::state::uuid());
        let script = Self { directory, label };
        script.set(settings);
        let program = program();
        let text = format!(
            "#!/bin/sh\n{STATE}='{}' exec '{}' \"$@\"\n",
            script.directory().display(),
            program.display()
        );
        let wrapper = script.program();
        fs_err::create_dir_all(script.path()).expect("a directory can be made");
        skep_process::script::write_script(&wrapper, text).expect("a program can be written");
        script
    }

    /// Creates a fake VirtualBox whose machines are containers of the guest system `image`.
    ///
    /// # Panics
    /// As [`Script::new`].
    pub fn with_guests(settings: &Settings, image: &str) -> Self {
        let script = Self::new(settings);
        script.set(&script.guests(settings, image));
        script
    }

    /// Settings for containers of the guest system `image` as machines.
    pub fn guests(&self, settings: &Settings, image: &str) -> Settings {
        let (image, label) = (image.to_owned(), self.label.clone());
        Settings { guests: Guests::Containers { image, label }, ..settings.clone() }
    }

    /// Changes the settings, except the containers' label.
    ///
    /// # Panics
    /// If the file cannot be written.
    pub fn set(&self, settings: &Settings) {
        let text = serde_json::to_vec_pretty(settings).expect("settings are JSON");
        let partial = self.directory().join("settings.json.new");
        fs_err::write(&partial, text).expect("settings can be written");
        fs_err::rename(partial, self.directory().join("settings.json")).expect("and renamed");
    }

    /// Directory of the fake's files.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Directory of the program, for the PATH.
    pub fn path(&self) -> PathBuf {
        self.directory().join("bin")
    }

    /// Path of the program.
    pub fn program(&self) -> PathBuf {
        self.path().join("VBoxManage")
    }

    /// A PATH that starts with the program's directory.
    pub fn search_path(&self) -> String {
        format!("{}:{}", self.path().display(), run::search_path())
    }

    /// Calls the program.
    pub fn call<'a>(&self, words: impl IntoIterator<Item = &'a str>) -> Run {
        Run::program(self.program()).args(words)
    }

    /// Reads the fake's state.
    ///
    /// # Panics
    /// If the file cannot be read.
    pub fn state(&self) -> State {
        super::Directory(self.directory().to_owned()).read().expect("the state can be read")
    }

    /// Changes the fake's state, as another client would.
    ///
    /// # Panics
    /// If the file cannot be read or written.
    pub fn change(&self, change: impl FnOnce(&mut State)) {
        let directory = super::Directory(self.directory().to_owned());
        let _lock = directory.lock("lock").expect("the state can be locked");
        let mut state = directory.read().expect("the state can be read");
        change(&mut state);
        directory.write(&state).expect("the state can be written");
    }

    /// All calls so far, one line each: `VBoxManage list vms`.
    pub fn calls(&self) -> Vec<String> {
        let log = fs_err::read_to_string(self.directory().join("argv.log")).unwrap_or_default();
        log.lines().map(str::to_owned).collect()
    }

    /// All containers and networks of its machines.
    pub fn traces(&self) -> Vec<String> {
        host::labelled(&self.label)
    }
}

impl Drop for Script {
    fn drop(&mut self) {
        let settings = fs_err::read_to_string(self.directory().join("settings.json"));
        if settings.is_ok_and(|text| text.contains(&self.label)) {
            host::remove_labelled(&self.label);
        }
    }
}

/// The program that Cargo has built with this test.
///
/// # Panics
/// If it was not built.
fn program() -> PathBuf {
    let program = crate::run::profile_directory().join("vboxmanage");
    assert!(program.is_file(), "{} is not there: build the tests", program.display());
    program
}

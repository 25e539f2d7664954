//! What a command works with: its selection, its events, and the console that its program provides.

use std::{ffi::OsString, fmt::Display, path::PathBuf, pin::Pin};

use skep_cluster::{Cluster, Home, plan::ActionPlan};
use skep_environment::selection::Selection;
use skep_model::{EngineVersion, Events};
use skep_pki::{CaCertificate, Purpose};
use skep_service::drain::DrainPlan;
use tokio_util::sync::CancellationToken;

use crate::{
    advice::name_option,
    cluster::plan::{describe_interruptions, render_steps},
    failure::Failure,
    persona::Persona,
    visible,
};

/// The result of input that a [`Console`] waits for.
pub type Input<'a, T> = Pin<Box<dyn Future<Output = Result<T, Failure>> + 'a>>;

/// The streams of a program. Each method escapes control characters, unless it says otherwise.
pub trait Console: Sync {
    /// Prints text to standard output.
    fn print(&self, text: &str) -> Result<(), Failure>;
    /// Prints data for other programs to standard output. Only a terminal gets it escaped.
    fn hand_on(&self, text: &str) -> Result<(), Failure>;
    /// Prints a line to standard error at once.
    fn note(&self, text: &str);
    /// Prints a line to standard error after everything else.
    fn say(&self, text: &str);
    /// Whether standard input is a terminal.
    fn is_interactive(&self) -> bool;
    /// Asks a question. Results in `None` at the end of the input.
    fn ask<'a>(&'a self, question: &'a str) -> Input<'a, Option<bool>>;
    /// Reads and validates certificates from files or standard input.
    fn read_certificates<'a>(
        &'a self,
        home: &'a Home,
        files: &'a [PathBuf],
        purpose: Purpose,
    ) -> Input<'a, Vec<CaCertificate>>;
    /// Replaces this process with another program, which `install` provides. Returns only if that fails.
    fn become_program(&self, argv: &[OsString], install: &str) -> Result<(), Failure>;
}

/// One command.
#[derive(Clone, Copy)]
pub struct Session<'a> {
    pub persona: Persona,
    pub selection: &'a Selection,
    pub events: &'a Events,
    pub cancel: &'a CancellationToken,
    pub console: &'a dyn Console,
}

impl std::fmt::Debug for Session<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Session").field("selection", self.selection).finish_non_exhaustive()
    }
}

impl<'a> Session<'a> {
    /// The context for library operations.
    pub fn operation(self) -> skep_context::Context<'a> {
        skep_context::Context::new(self.events, self.cancel)
    }

    /// Opens the store of the command's cluster.
    pub fn home(self) -> Result<Home, Failure> {
        Ok(self.selection.home()?)
    }

    /// Opens the store, for guest systems with the `wanted` engine.
    pub async fn home_for(self, wanted: Option<EngineVersion>) -> Result<Home, Failure> {
        let home = self.home()?;
        let Some(wanted) = wanted else { return Ok(home) };
        let version = home.os()?.choose_engine(wanted, self.events, self.cancel).await?;
        Ok(home.with_engine_version(Some(version)))
    }

    /// Opens the command's cluster.
    pub fn cluster(self) -> Result<Cluster, Failure> {
        Ok(self.selection.cluster()?)
    }

    /// The options that select the same cluster or engine in another command.
    pub fn selecting_options(self) -> String {
        let options = self.selection.options();
        match (&options.engine, &options.name) {
            (Some(engine), _) => format!(" --engine {engine}"),
            (None, Some(name)) => name_option(name),
            (None, None) => String::new(),
        }
    }

    /// Prints a message of docker-machine to standard output. Does nothing as skep, which shows steps instead.
    pub fn message(self, text: impl Display) {
        if self.persona == Persona::DockerMachine {
            // A closed standard output must not stop the work.
            let _ = self.console.print(&format!("{text}\n"));
        }
    }

    /// Prints one item per line.
    pub fn print_lines(self, items: impl IntoIterator<Item = impl Display>) -> Result<(), Failure> {
        self.console.print(&String::from_iter(items.into_iter().map(|item| format!("{item}\n"))))
    }

    /// Prints the steps of a change, and warns of its effects.
    pub fn show_plan(self, plan: &ActionPlan) -> Result<(), Failure> {
        self.warn_of_interruptions(&plan.effects);
        let heading =
            plan.cluster.as_ref().map_or("Swarm".into(), |name| format!("Cluster {name}"));
        match &plan.steps[..] {
            [] => self.console.print(&format!("{heading}: no changes.\n")),
            steps => self.console.print(&format!("{heading}:\n{}", render_steps(steps))),
        }
    }

    /// Warns of services that lose all running tasks briefly, or some permanently.
    pub fn warn_of_interruptions(self, plan: &DrainPlan) {
        for text in describe_interruptions(plan) {
            self.events.warn("", text);
        }
    }
}

/// A JSON object with `schema` as its first key, and a line end.
pub fn to_document(fields: serde_json::Value) -> String {
    let mut document = serde_json::json!({ "schema": 1 });
    if let (Some(all), serde_json::Value::Object(fields)) = (document.as_object_mut(), fields) {
        all.extend(fields);
    }
    visible::json(&format!("{document:#}\n"))
}

/// The error if the input ends before an answer.
pub fn no_answer_error(done: &str, option: &str) -> Failure {
    Failure::failed(format!("confirmation required, nothing was {done}"))
        .with_fix(format!("use {option} in scripts"))
}

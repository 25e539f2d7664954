//! The context of a command, with everything that it reads from the environment.

mod destructive;
pub(crate) mod engine;
pub(crate) mod project;

use std::{
    env,
    ffi::OsString,
    path::PathBuf,
    sync::{Mutex, OnceLock, PoisonError, atomic::AtomicU8},
    time::SystemTime,
};

use skep_cluster::{
    Cluster, ClusterError, Home, change::SwarmServices, connect::nodes::SwarmAccess,
    file::secrets::Keyring,
};
use skep_engine::Engine;
use skep_environment::{
    self as environment,
    downloads::{read_netrc, read_network},
    selection::{Options, Selection},
};
pub(crate) use skep_environment::{docker_config, path as variable_path, variable, variables};
use skep_model::Events;
use skep_os::Prebuilt;
use skep_service::Services;
use skep_terminal::reports::replacement::explain_lost_hosts;
use skep_terminal::session::Session;
use tokio::sync::OnceCell;
use tokio_util::sync::CancellationToken;

use crate::{
    args::{Color, Command, Global, Os},
    failure::{Failure, describe_notice},
    persona::Persona,
    progress::{DisplayControl, Progress, summary_line},
    visible,
};

/// The hidden command that opens published ports. The store's root and the names of the cluster and the machine follow
/// it.
pub(crate) const PORTS_VERB: &str = "__ports";

/// The context of a command: global options, environment, events and cancellation.
#[derive(Debug)]
pub struct Context {
    pub persona: Persona,
    pub global: Global,
    /// The store, the cluster and the file that the options select.
    pub selection: Selection,
    /// Receives the steps.
    pub events: Events,
    /// Shortens the display of steps, and prints lines between them.
    pub display: DisplayControl,
    pub cancel: CancellationToken,
    /// Texts to print after the progress display has ended.
    closing: Mutex<String>,
    /// That of a task, with which skep ends.
    pub(crate) exit_code: AtomicU8,
    /// The keys for encrypted files, which stay unlocked until the command ends.
    pub(crate) keyring: OnceLock<Keyring>,
    /// The engine of `--engine`.
    engine: OnceCell<Engine>,
}

/// The store for docker-machine, in the directory `named` or `$MACHINE_STORAGE_PATH`, where its
/// users expect machines.
pub(crate) fn docker_machine_store(named: Option<PathBuf>) -> Option<PathBuf> {
    Some(named.or_else(|| variable_path("MACHINE_STORAGE_PATH"))?.join("skep"))
}

/// Whether this host has a `docker-machine` that is not skep.
pub(crate) fn has_other_docker_machine() -> bool {
    let Some(path) = variable_path("PATH") else { return false };
    let mut programs = env::split_paths(&path).map(|directory| directory.join("docker-machine"));
    let found = programs.find(|program| program.is_file());
    let whole = |program: PathBuf| program.canonicalize().ok();
    found.is_some_and(|found| whole(found) != env::current_exe().ok().and_then(whole))
}

impl Global {
    /// Completes the options from the environment; empty variables are ignored.
    ///
    /// # Errors
    /// A [`Failure`] that names the variable.
    pub fn complete(&mut self) -> Result<(), Failure> {
        self.engine_is_typed = self.engine.is_some();
        if let (Some(_), Some(name)) = (&self.engine, &self.name) {
            return Err(Failure::usage(format!("--engine and cluster {name} cannot be combined"))
                .with_fix("omit one of them"));
        }
        // A cluster on the command line takes precedence over an engine in the environment.
        if self.engine.is_none() && self.name.is_none() {
            self.engine = variable("SKEP_ENGINE");
        }
        if let (None, Some(name)) = (&self.name, variable("SKEP_CLUSTER")) {
            let wrong = |error| Failure::usage(format!("SKEP_CLUSTER: {error}"));
            self.name = Some(name.parse().map_err(wrong)?);
            self.named_by_environment = true;
        }
        self.home = self.home.take().or_else(|| variable_path("SKEP_HOME"));
        Ok(())
    }

    /// The store's directory; `None` without a home directory.
    pub(crate) fn root(&self) -> Option<PathBuf> {
        self.home.clone().or_else(environment::store_dir)
    }
}

impl Context {
    /// The context for library operations.
    pub fn operation(&self) -> skep_context::Context<'_> {
        skep_context::Context::new(&self.events, &self.cancel)
    }

    /// The session for the crates that word this program's messages.
    pub(crate) fn session(&self) -> Session<'_> {
        Session {
            persona: self.persona,
            selection: &self.selection,
            events: &self.events,
            cancel: &self.cancel,
            console: self,
        }
    }

    /// Creates the context of one command. Completions and the process for the ports of a machine pass `None`.
    pub fn new(
        persona: Persona,
        global: Global,
        events: Events,
        cancel: CancellationToken,
        command_line: String,
        command: Option<&Command>,
    ) -> Self {
        let options = Options {
            name: global.name.clone(),
            named_by_environment: global.named_by_environment,
            engine: global.engine.clone(),
            engine_is_typed: global.engine_is_typed,
            root: global.root(),
            command_line,
            deletes: command.is_some_and(destructive::is_destructive),
            accepts_data_loss: global.typed.accepts_data_loss,
            ignores_clusters: persona == Persona::DockerMachine,
        };
        // These build a missing guest system even if the release's could be downloaded.
        let builds = match command {
            Some(Command::Up(up)) => up.build_guest,
            other => matches!(other, Some(Command::Os(Os::Build { .. }))),
        };
        let prepare = if builds { |home| prepare_home(home).with_build() } else { prepare_home };
        Self {
            persona,
            global,
            selection: Selection::new(options, events.clone(), describe_notice, prepare),
            events,
            display: DisplayControl::default(),
            cancel,
            closing: Mutex::default(),
            exit_code: AtomicU8::new(0),
            keyring: OnceLock::new(),
            engine: OnceCell::new(),
        }
    }

    /// Shows a text to the user, on standard error, after everything else.
    pub fn say(&self, text: &str) {
        let mut closing = self.closing.lock().unwrap_or_else(PoisonError::into_inner);
        closing.push_str(&visible::text(text));
        closing.push('\n');
    }

    /// Takes the texts of [`Context::say`].
    pub fn closing(&self) -> String {
        let text =
            std::mem::take(&mut *self.closing.lock().unwrap_or_else(PoisonError::into_inner));
        if self.global.progress == Progress::Json && !text.is_empty() {
            summary_line(&text)
        } else {
            text
        }
    }

    /// Opens the store of the command's cluster.
    pub(crate) fn home(&self) -> Result<Home, Failure> {
        Ok(self.selection.home()?)
    }

    /// Selects the cluster of a command that fails before it opens one, so that hints do not lead to another cluster.
    pub(crate) fn name_cluster_in_hints(&self) {
        // The command's own error is the one to report.
        let _ = self.selection.home().and_then(|home| self.selection.cluster_name(&home));
    }

    /// Opens the command's cluster.
    pub(crate) fn cluster(&self) -> Result<Cluster, Failure> {
        Ok(self.selection.cluster()?)
    }

    /// Converts an error. If no manager responds, the advice is about the hosts that are unreachable.
    pub(crate) async fn explain(&self, error: ClusterError) -> Failure {
        if let ClusterError::NoManager { name, .. } = &error
            && let Ok(cluster) = self.cluster()
            && cluster.record().name == *name
        {
            return Box::pin(explain_lost_hosts(&cluster, error)).await;
        }
        error.into()
    }

    /// The engine of a manager: the one of `--engine`, else the cluster's first responding manager.
    ///
    /// # Errors
    /// A [`Failure`] if no manager can be reached.
    pub async fn manager(&self) -> Result<Engine, Failure> {
        match &self.global.engine {
            None => match self.cluster()?.manager(&self.cancel).await {
                Ok((engine, _)) => Ok(engine),
                Err(error) => Err(self.explain(error).await),
            },
            Some(named) => {
                self.selection.check_engine(named)?;
                self.engine.get_or_try_init(|| engine::connect(self, named)).await.cloned()
            }
        }
    }

    /// The command's cluster; `None` with `--engine`.
    pub(crate) fn own_cluster(&self) -> Result<Option<Cluster>, Failure> {
        self.global.engine.is_none().then(|| self.cluster()).transpose()
    }

    /// The services of the command's swarm, for changes.
    pub(crate) async fn services(&self) -> Result<SwarmServices, Failure> {
        Ok(SwarmServices::new(Services::new(&self.manager().await?), self.own_cluster()?))
    }

    /// The engines of the cluster's nodes, or the one of `--engine`.
    pub(crate) async fn reach_nodes(&self) -> Result<SwarmAccess, Failure> {
        let manager = self.manager().await?;
        Ok(SwarmAccess::connect(&manager, self.own_cluster()?.as_ref(), &self.cancel).await?)
    }

    /// As [`Context::manager`], for commands that show where services respond: their ports are open at this host from then
    /// on. Machines open them by themselves, unless an earlier version has started them.
    ///
    /// # Errors
    /// See [`Context::manager`].
    pub async fn manager_with_ports(&self) -> Result<Engine, Failure> {
        let engine = self.manager().await?;
        if self.global.engine.is_none() {
            self.cluster()?.publish_all(&engine, self.operation()).await;
        }
        Ok(engine)
    }

    /// The current time, for ages.
    pub fn now(&self) -> SystemTime {
        environment::command_time()
    }

    /// A variable's value, even if it is empty, for `--env NAME`.
    #[expect(clippy::disallowed_methods, reason = "the binary is where the environment is read")]
    pub fn environment(&self, name: &str) -> Option<String> {
        env::var(name).ok()
    }
}

fn prepare_home(home: Home) -> Home {
    home.on_ports(ports_program()).with_prebuilt(find_prebuilt())
}

/// The guest systems of this program's release. `$SKEP_RELEASES` is another place for them: a directory or a URL.
/// In builds for development `$SKEP_RELEASE_GUESTS` lists them.
fn find_prebuilt() -> Option<Prebuilt> {
    let listed = variable("SKEP_RELEASE_GUESTS").filter(|_| cfg!(debug_assertions));
    let listed = listed.or_else(|| option_env!("SKEP_RELEASE_GUESTS").map(str::to_owned))?;
    let place = variable("SKEP_RELEASES");
    let place = place.as_deref().or(option_env!("SKEP_RELEASE_URL"))?;
    Some(Prebuilt::new(&listed, place, read_network())?.with_netrc(read_netrc()))
}

/// The command line up to [`PORTS_VERB`]; empty if this program's file is gone.
fn ports_program() -> Vec<OsString> {
    let program = env::current_exe().ok().filter(|program| program.is_file());
    program.map_or(Vec::new(), |program| vec![program.into(), PORTS_VERB.into()])
}

/// Whether the terminal supports neither cursor movement nor colors.
pub fn is_dumb_terminal() -> bool {
    variable("TERM").as_deref() == Some("dumb")
}

/// Whether to use colors on a stream.
pub fn use_colors(choice: Color, terminal: bool) -> bool {
    match choice {
        Color::Always => true,
        Color::Never => false,
        Color::Auto => {
            terminal
                && variable("NO_COLOR").is_none()
                && variable("TERM").as_deref() != Some("dumb")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colours_follow_the_terminal_unless_told() {
        assert!(use_colors(Color::Always, false));
        assert!(!use_colors(Color::Never, true));
        assert!(!use_colors(Color::Auto, false));
    }
}

//! The context of a command, with everything that it reads from the environment.

mod destructive;
pub(crate) mod engine;
pub(crate) mod project;
mod selection;

use std::{
    collections::BTreeMap,
    env,
    ffi::OsString,
    io::{self, Write as _},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::atomic::AtomicU8,
    sync::{Mutex, Once, OnceLock, PoisonError},
    time::SystemTime,
};

use skep_cluster::{
    Cluster, Home, Settings,
    change::{Consent, SwarmServices},
    connect::nodes::SwarmAccess,
    file::UserEnvironment,
};
use skep_engine::Engine;
use skep_environment as environment;
pub(crate) use skep_environment::{docker_config, path as variable_path, variable, variables};
use skep_model::{ClusterName, Events};
use skep_os::{Prebuilt, import::Netrc};
use skep_service::Services;
use skep_store::Layout;
use tokio::sync::OnceCell;
use tokio_util::sync::CancellationToken;

pub(crate) use self::selection::check_chosen;
use crate::{
    args::{Color, Command, Global, Os},
    cluster_name::remember_chosen,
    failure::Failure,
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
    /// Receives the steps.
    pub events: Events,
    /// Shortens the display of steps, and prints lines between them.
    pub display: DisplayControl,
    pub cancel: CancellationToken,
    /// The command line as typed.
    pub command_line: String,
    /// Texts to print after the progress display has ended.
    closing: Mutex<String>,
    /// Whether the command deletes or replaces something of its cluster.
    deletes: bool,
    /// Whether the command builds a missing guest system even if the release's could be downloaded.
    builds: bool,
    /// Completed when the user has been told what the environment selects.
    shown: Once,
    /// That of a task, with which skep ends.
    pub(crate) exit_code: AtomicU8,
    /// The engine of `--engine`.
    engine: OnceCell<Engine>,
    /// The cluster that was compared with the command's file, and its store unless that is the user's own.
    selected: OnceLock<(ClusterName, Option<PathBuf>)>,
    /// The variables and the home directory, for the files that a cluster file names.
    user: OnceLock<(BTreeMap<String, String>, Option<PathBuf>)>,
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

/// The error for another user's store.
fn of_another_user(root: &Path, owner: u32, me: u32) -> Failure {
    let text = format!("the store {} belongs to another user (ID {owner})", root.display());
    Failure::usage(text).with_fix(match owner {
        // It was created with sudo in this user's home directory.
        0 => format!("take ownership with `sudo chown -R {me} {}`", quote_path(root)),
        _ => "run skep as that user, because files of another user would lock them out".to_owned(),
    })
}

/// A path, quoted for a shell.
fn quote_path(path: &Path) -> String {
    let text = path.display().to_string();
    let is_plain = |c: char| c.is_alphanumeric() || "/._-+".contains(c);
    if text.chars().all(is_plain) { text } else { format!("'{}'", text.replace('\'', r"'\''")) }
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

    /// The cluster that the environment selects, if the command line has none.
    pub(crate) fn of_environment(&self) -> Option<&ClusterName> {
        self.name.as_ref().filter(|_| self.named_by_environment)
    }

    /// The cluster that the command line names.
    pub(crate) fn typed_name(&self) -> Option<&ClusterName> {
        self.name.as_ref().filter(|_| !self.named_by_environment)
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

    /// A context for one command.
    pub fn new(
        persona: Persona,
        global: Global,
        events: Events,
        cancel: CancellationToken,
        command_line: String,
    ) -> Self {
        Self {
            persona,
            global,
            events,
            display: DisplayControl::default(),
            cancel,
            command_line,
            closing: Mutex::default(),
            deletes: false,
            builds: false,
            shown: Once::new(),
            exit_code: AtomicU8::new(0),
            engine: OnceCell::new(),
            selected: OnceLock::new(),
            user: OnceLock::new(),
        }
    }

    /// Sets the command. Commands that delete something say which cluster they use if the
    /// environment selects it.
    #[must_use]
    pub fn of_command(self, command: &Command) -> Self {
        let builds = match command {
            Command::Up(up) => up.build_guest,
            Command::Os(os) => matches!(os, Os::Build { .. }),
            _ => false,
        };
        Self { deletes: destructive::is_destructive(command), builds, ..self }
    }

    /// Shows a text to the user, on standard error, after everything else.
    pub fn say(&self, text: &str) {
        let mut closing = self.closing.lock().unwrap_or_else(PoisonError::into_inner);
        closing.push_str(&visible::text(text));
        closing.push('\n');
    }

    /// Prints a message of docker-machine to standard output. Does nothing as skep, which shows
    /// steps instead.
    pub fn message(&self, text: impl std::fmt::Display) {
        if self.persona == Persona::DockerMachine {
            // A closed standard output must not stop the work.
            let _ = writeln!(io::stdout(), "{}", visible::text(&text.to_string()));
        }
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

    /// The consent of a command that names what it changes, and so asks nothing more.
    pub(crate) fn consent(&self) -> Consent {
        Consent::given().named(self.global.typed_name().is_some())
    }

    pub(crate) fn user(&self) -> UserEnvironment<'_> {
        let (variables, home_directory) =
            self.user.get_or_init(|| (variables(), variable_path("HOME")));
        UserEnvironment { variables, home_directory: home_directory.as_deref() }
    }

    /// From now on, [`home`](Self::home) opens `store`, which is `own` or one inside it.
    pub(crate) fn select_store(&self, name: &ClusterName, own: &Home, store: &Home) {
        let inner = (store.id() != own.id()).then(|| store.settings().root.clone());
        self.selected.get_or_init(|| (name.clone(), inner));
    }

    /// Opens the user's own store, also if the command's cluster is in one inside it.
    pub(crate) fn outer_home(&self) -> Result<Home, Failure> {
        Ok(skep_environment::open_home(self.settings_at(self.global.root())?)?)
    }

    /// Opens the store of the command's cluster.
    ///
    /// # Errors
    /// A [`Failure`] if the environment does not provide a directory, or the store is unusable.
    pub fn home(&self) -> Result<Home, Failure> {
        let home = skep_environment::open_home(self.settings()?)?;
        let home = home.on_ports(ports_program()).with_prebuilt(self.prebuilt());
        let home = if self.builds { home.with_build() } else { home };
        remember_chosen(&home, self.global.of_environment());
        Ok(home)
    }

    /// Opens the store if it exists.
    pub(crate) fn existing_home(&self) -> Option<Home> {
        let settings = self.settings().ok()?;
        let exists = Layout::new(&settings.root).store_record().is_file();
        exists
            .then(|| Some(skep_environment::open_home(settings).ok()?.on_ports(ports_program())))?
    }

    fn settings(&self) -> Result<Settings, Failure> {
        let inner = self.selected.get().and_then(|(_, inner)| inner.clone());
        self.settings_at(inner.or_else(|| self.global.root()))
    }

    fn settings_at(&self, root: Option<PathBuf>) -> Result<Settings, Failure> {
        let root =
            root.ok_or_else(|| Failure::usage("HOME is not set: choose the store with --home"))?;
        let root = std::path::absolute(&root).unwrap_or(root);
        skep_guest::access::check_directory(&root).map_err(|error| {
            Failure::usage(error.to_string())
                .with_fix("choose another directory with --home or SKEP_HOME")
        })?;
        let me = rustix::process::geteuid().as_raw();
        let record = Layout::new(&root).store_record();
        let owner = match record.metadata() {
            // Stores are private to their user.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => root.metadata(),
            found => found,
        };
        if let Some(owner) = owner.ok().map(|found| found.uid()).filter(|uid| *uid != me) {
            return Err(of_another_user(&root, owner, me));
        }
        Ok(Settings { now: self.now(), ..environment::settings(root, &self.command_line) })
    }

    /// The engine of a manager: the one of `--engine`, else the cluster's first responding manager.
    ///
    /// # Errors
    /// A [`Failure`] if no manager can be reached.
    pub async fn manager(&self) -> Result<Engine, Failure> {
        match &self.global.engine {
            None => {
                let cluster = self.cluster()?;
                Ok(cluster.manager(&self.cancel).await?.0)
            }
            Some(named) => {
                if self.deletes {
                    self.show_engine(named)?;
                }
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

    /// The current time, for ages. Development builds read it from `$SKEP_NOW`, so that tests can
    /// compare the output of two commands.
    pub fn now(&self) -> SystemTime {
        let set = variable("SKEP_NOW").filter(|_| cfg!(debug_assertions));
        let set = set.and_then(|text| text.parse::<jiff::Timestamp>().ok());
        set.map_or_else(environment::now, SystemTime::from)
    }

    /// A variable's value, even if it is empty, for `--env NAME`.
    #[expect(clippy::disallowed_methods, reason = "the binary is where the environment is read")]
    pub fn environment(&self, name: &str) -> Option<String> {
        env::var(name).ok()
    }

    /// The values of `$no_proxy` and `$NO_PROXY`.
    pub fn no_proxy(&self) -> (Option<String>, Option<String>) {
        (variable("no_proxy"), variable("NO_PROXY"))
    }

    /// The proxies in the environment.
    pub fn network(&self) -> skep_os::import::Network {
        // Ignore upper-case HTTP_PROXY, as other programs do: in CGI programs it contains a
        // client's header.
        let either = |lower, upper| variable(lower).or_else(|| variable(upper));
        let any = || either("all_proxy", "ALL_PROXY");
        let (lower, upper) = self.no_proxy();
        skep_os::import::Network {
            http_proxy: variable("http_proxy").or_else(any),
            https_proxy: either("https_proxy", "HTTPS_PROXY").or_else(any),
            no_proxy: lower.or(upper),
            roots: Vec::new(),
        }
    }

    /// The logins for downloads, from `$NETRC` or `~/.netrc`. An unreadable file has none, as with curl.
    pub(crate) fn read_netrc(&self) -> Netrc {
        let path = variable_path("NETRC").or_else(|| environment::in_home(".netrc"));
        let text = path.and_then(|path| skep_read::text(path, skep_read::limit::ENV_FILE).ok());
        Netrc::parse(&text.unwrap_or_default())
    }

    /// The guest systems of this program's release. `$SKEP_RELEASES` is another place for them: a directory or a URL.
    /// In builds for development `$SKEP_RELEASE_GUESTS` lists them.
    fn prebuilt(&self) -> Option<Prebuilt> {
        let listed = variable("SKEP_RELEASE_GUESTS").filter(|_| cfg!(debug_assertions));
        let listed = listed.or_else(|| option_env!("SKEP_RELEASE_GUESTS").map(str::to_owned))?;
        let place = variable("SKEP_RELEASES");
        let place = place.as_deref().or(option_env!("SKEP_RELEASE_URL"))?;
        Some(Prebuilt::new(&listed, place, self.network())?.with_netrc(self.read_netrc()))
    }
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
    fn a_store_that_sudo_has_made_is_given_back() {
        let said = |root: &str, owner| {
            of_another_user(Path::new(root), owner, 1000).render(Persona::Skep, false)
        };
        let store = "/home/me/.local/share/skep";
        assert!(said(store, 0).contains(&format!("`sudo chown -R 1000 {store}`")));
        assert!(said("/home/me/my store", 0).contains("-R 1000 '/home/me/my store'`"));
        assert!(said(store, 1001).contains("run skep as that user"));
    }

    #[test]
    fn colours_follow_the_terminal_unless_told() {
        assert!(use_colors(Color::Always, false));
        assert!(!use_colors(Color::Never, true));
        assert!(!use_colors(Color::Auto, false));
    }
}

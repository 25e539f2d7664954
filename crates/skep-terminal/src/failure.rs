//! A command's error: what failed, why, the fix, and the exit code.

mod causes;
mod fixes;
mod selection;

use std::{error::Error, fmt::Write as _, path::Path};

use self::{
    causes::{Listed, cause_chain, listed_errors},
    fixes::several_swarms,
};
pub use self::{
    causes::{line_of, machine_line},
    fixes::{
        REPORT, is_permanent, of_cause, of_recovery, way_out_of, way_out_of_broken_managers,
        without_managers,
    },
    selection::describe_notice,
};
use crate::{
    advice::{self, name_option},
    filters::FilterError,
    persona::Persona,
    screens::list::ListError,
    visible,
};
use skep_cluster::{
    ClusterError, MachineFailure, error::UpgradeError, error::image::ImageError,
    execute::SwarmConflict, snapshots::SnapshotError,
};
use skep_machine::MachineError;
use skep_model::{Advice, MachineName, Reason};
use skep_service::{ServiceError, stack::StackError};
use skep_store::{Damage, StoreError};
use skep_swarm::{LocalNodeState, SwarmError};

/// The exit codes, as `docs/exit-codes.md` publishes them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exit {
    Done = 0,
    Failed = 1,
    Usage = 2,
    /// A prerequisite is missing; nothing was changed.
    Preflight = 3,
    /// The result is not the requested one.
    NotConverged = 4,
    /// Partially completed; the same command resumes.
    Partly = 5,
    Interrupted = 130,
}

/// A command that failed.
#[derive(Debug)]
pub struct Failure {
    pub exit: Exit,
    /// What failed, in one line or a few.
    pub message: Reason,
    /// The causes: a chain with the outermost first, or a list of problems.
    pub causes: Vec<Reason>,
    /// Whether `causes` is a list of independent problems instead of a chain.
    pub several: bool,
    pub fix: Option<Advice>,
    /// docker-machine's complete message, if it has one.
    pub theirs: Option<String>,
}

impl Failure {
    /// Creates a failure with an exit code.
    pub fn new(exit: Exit, message: impl Into<Reason>) -> Self {
        Self {
            exit,
            message: message.into(),
            causes: Vec::new(),
            several: false,
            fix: None,
            theirs: None,
        }
    }

    /// It failed.
    pub fn failed(message: impl Into<Reason>) -> Self {
        Self::new(Exit::Failed, message)
    }

    /// Invalid use of the command line.
    pub fn usage(message: impl Into<Reason>) -> Self {
        Self::new(Exit::Usage, message)
    }

    /// A prerequisite is missing; nothing was changed.
    pub fn preflight(message: impl Into<Reason>) -> Self {
        Self::new(Exit::Preflight, message)
    }

    /// Sets the fix; an empty one is none.
    #[must_use]
    pub fn with_fix(mut self, fix: impl Into<Advice>) -> Self {
        self.fix = Some(fix.into()).filter(|fix| *fix != Advice::from(""));
        self
    }

    /// Sets the fix unless the cause has one.
    #[must_use]
    pub fn or_fix(self, fix: impl Into<Advice>) -> Self {
        if self.fix.is_some() { self } else { self.with_fix(fix) }
    }

    /// An error after `changed` changes; the same command resumes with the others. An interrupt and
    /// a result that is not the requested one keep their exit codes.
    pub fn partly(error: impl Into<Self>, changed: usize) -> Self {
        let failure = error.into();
        match failure.exit {
            Exit::Failed | Exit::Usage | Exit::Preflight if changed > 0 => {
                Self { exit: Exit::Partly, ..failure }
            }
            _ => failure,
        }
    }

    /// Converts an error with its causes.
    pub fn of(exit: Exit, error: &(dyn Error + 'static)) -> Self {
        let failure = Self::new(exit, advice::reason_of(error));
        let failure = match listed_errors(error) {
            Some(Listed::Checks(all)) => failure.listing(all.iter().map(with_fix).collect()),
            Some(Listed::Others(all)) => failure.listing(all),
            None => Self { causes: cause_chain(error), ..failure },
        };
        let fix = of_cause(error).or_else(|| fixes::of_swarm(&failure));
        Self { fix: fix.map(Into::into), ..failure }
    }

    /// Replaces the chain of causes with a list of problems.
    #[must_use]
    pub fn listing<R: Into<Reason>>(self, causes: Vec<R>) -> Self {
        let causes = causes.into_iter().map(Into::into).collect();
        Self { causes, several: true, ..self }
    }

    /// Sets docker-machine's message, which replaces all others when running as docker-machine.
    #[must_use]
    pub fn with_theirs(self, theirs: impl Into<String>) -> Self {
        Self { theirs: Some(theirs.into()), ..self }
    }

    /// The text for standard error; `color` applies to the prefix `error:`.
    pub fn render(&self, persona: Persona, color: bool) -> String {
        match persona {
            Persona::Skep => self.render_own(color),
            Persona::DockerMachine => self.render_bare(),
        }
    }

    /// As docker-machine prints it: in one line, without a prefix.
    fn render_bare(&self) -> String {
        if let Some(theirs) = &self.theirs {
            return format!("{}\n", visible::text(theirs));
        }
        let shown = |reason| {
            visible::text(&advice::format_reason(reason, Persona::DockerMachine)).into_owned()
        };
        let mut text = shown(&self.message);
        for cause in &self.causes {
            let between = if self.several { "\n  " } else { ": " };
            let cause = shown(cause);
            text.push_str(between);
            text.push_str(&if self.several { indent_lines(&cause) } else { cause });
        }
        text.push('\n');
        if let Some(fix) = &self.fix {
            text.push_str(&visible::text(&advice::format_advice(fix, Persona::DockerMachine)));
            text.push('\n');
        }
        text
    }

    fn render_own(&self, color: bool) -> String {
        let (red, bold, off) =
            if color { ("\x1b[1;31m", "\x1b[1m", "\x1b[0m") } else { ("", "", "") };
        let shown =
            |reason| visible::text(&advice::format_reason(reason, Persona::Skep)).into_owned();
        let mut text = format!("{red}error:{off} {}\n", shown(&self.message));
        for cause in &self.causes {
            // Writing to a string cannot fail.
            let _ = writeln!(text, "  {bold}because:{off} {}", indent_lines(&shown(cause)));
        }
        if let Some(fix) = &self.fix {
            let fix = advice::format_advice(fix, Persona::Skep);
            let _ = writeln!(text, "  {bold}fix:{off} {}", visible::text(&fix));
        }
        text
    }
}

impl Failure {
    /// The error as a JSON line, for `--progress json`.
    pub fn to_json(&self) -> String {
        let worded = |reason| advice::format_reason(reason, Persona::Skep);
        let line = serde_json::json!({
            "schema": 1,
            "event": "error",
            "exit": self.exit as u8,
            "message": worded(&self.message),
            "causes": self.causes.iter().map(worded).collect::<Vec<_>>(),
            "fix": self.fix.as_ref().map(|fix| advice::format_advice(fix, Persona::Skep)),
        });
        format!("{}\n", visible::json(&line.to_string()))
    }
}

fn indent_lines(text: &str) -> String {
    text.replace('\n', "\n  ")
}

/// An error with its causes, in one line.
pub fn one_line(error: &(dyn Error + 'static)) -> String {
    one_line_as(error, Persona::Skep)
}

/// An error with its causes, in one line, with the commands of a persona.
pub fn one_line_as(error: &(dyn Error + 'static), persona: Persona) -> String {
    advice::format_reason(&line_of(error), persona)
}

/// A text, with its fix on the next line.
fn with_fix(reason: &Reason) -> String {
    match &reason.advice {
        None => reason.text.clone(),
        Some(fix) => {
            format!("{}\n    fix: {}", reason.text, advice::format_advice(fix, Persona::Skep))
        }
    }
}

impl From<ClusterError> for Failure {
    fn from(error: ClusterError) -> Self {
        if error.is_cancelled() {
            return Failure::new(Exit::Interrupted, "interrupted");
        }
        // Errors about services have their own conversion.
        let error = match error {
            ClusterError::Service(error) => return error.into(),
            ClusterError::Stack(error) => return error.into(),
            error => error,
        };
        match &error {
            ClusterError::Conflict(skep_cluster::error::conflict::Conflict::Moved { machine, .. }) => {
                Failure::of(Exit::Usage, &error).with_fix(crate::advice::advise_taking_over(machine.as_str()))
            }
            ClusterError::Image(ImageError::Interrupted { node, .. }) => Failure::of(Exit::Failed, &error)
                .with_fix(format!("check the connection to {node}, and run the command again")),
            ClusterError::Silent { .. }
            | ClusterError::Image(ImageError::Stalled { .. } | ImageError::Endless { .. } | ImageError::Download(_) | ImageError::Engine(_)) => Failure::of(Exit::Failed, &error),
            ClusterError::Request { .. }
            | ClusterError::Conflict(_)
            | ClusterError::Option(_)
            | ClusterError::Image(_)
            | ClusterError::Import(_)
            | ClusterError::Url(_)
            | ClusterError::NotMade { .. }
            | ClusterError::NoLogin { .. }
            | ClusterError::NotForwarded { .. }
            | ClusterError::NoNewer { .. }
            | ClusterError::Off { .. }
            | ClusterError::Unfinished { .. }
            | ClusterError::LeftAsItIs { .. } => Failure::of(Exit::Usage, &error),
            ClusterError::NoSuchMachine { machine } | ClusterError::NoMachine { machine, .. } => {
                Failure::of(Exit::Failed, &error).with_theirs(format!(
                    "Docker machine \"{machine}\" does not exist. Use \"docker-machine ls\" to \
                     list machines. Use \"docker-machine create\" to add a new one."
                ))
            }
            ClusterError::Host(refused) if refused.is_refusal() => {
                Failure::of(Exit::Preflight, &error)
            }
            ClusterError::Guarded { fix, .. } => {
                Failure::of(Exit::Preflight, &error).with_fix(fix.clone())
            }
            ClusterError::Protected { cluster, .. } => Failure::of(Exit::Preflight, &error)
                .with_fix(format!("name it on the command line, with --name {cluster}")),
            ClusterError::NotConverged(_) => Failure::of(Exit::NotConverged, &error),
            ClusterError::Backup { .. } => Failure::of(Exit::Failed, &error).with_fix(
                "correct that, and run `skep backup now`; `skep service logs skep-backup_job` has details",
            ),
            ClusterError::RestoreCommand { service, has_files, .. } => {
                let files = if *has_files { "leave out --dump to restore the files, or " } else { "" };
                Failure::of(Exit::Failed, &error).with_fix(format!(
                    "{files}correct the restore command with `skep service update --detach --container-label-add skep.backup.restore=COMMAND {service}`; then restore again"
                ))
            }
            ClusterError::Alert { .. } => Failure::of(Exit::Failed, &error)
                .with_fix("check the URLs in [alerts], which include the topic; the nodes use a changed URL only after `skep up`"),
            ClusterError::NodeProgram { fix, .. } => {
                Failure::of(Exit::Partly, &error).with_fix(format!("{fix}; then run `skep up`"))
            }
            ClusterError::Proxy { .. } => Failure::of(Exit::NotConverged, &error).with_fix(
                "correct that, and run `skep up` again; `skep service logs skep-proxy_caddy` has details",
            ),
            ClusterError::Preflight { .. } => Failure::of(Exit::Preflight, &error),
            ClusterError::Partly { failures, of } => {
                let exit = if failures.len() < *of { Exit::Partly } else { Exit::Failed };
                let failure = Failure::of(exit, &error);
                match failures.iter().all(|one| is_beyond_driver(&one.error)) {
                    true => failure,
                    false => failure.or_fix("`skep status` shows details, `skep up` repairs it"),
                }
            }
            ClusterError::PlanChanged { .. } => {
                Failure::of(Exit::Partly, &error).or_fix("run the command again to confirm them")
            }
            ClusterError::Leftovers { .. } => {
                Failure::of(Exit::Partly, &error).or_fix("run the command again to resume")
            }
            ClusterError::NoManager { name, tried } => {
                let fix = no_manager_fix(tried, &name_option(name));
                Failure::of(Exit::Failed, &error).with_fix(fix)
            }
            ClusterError::NotManager { .. } => cannot_be_asked(error, Exit::Failed),
            ClusterError::SeveralSwarms { swarms, .. } => several_swarms(&error, swarms),
            ClusterError::NoSwarm { cluster, doubt, untouched, .. } => {
                let exit = if *untouched { Exit::Preflight } else { Exit::NotConverged };
                Failure::of(exit, &error).with_fix(way_out_of(doubt, &name_option(cluster)))
            }
            ClusterError::SwarmExists { machine, .. } => Failure::of(Exit::Preflight, &error)
                .with_fix(format!("join it to that swarm with `skep swarm join {machine}`")),
            ClusterError::Certificates(_)
            | ClusterError::Swarm(SwarmError::Setting { .. } | SwarmError::Pool(_)) => {
                Failure::of(Exit::Usage, &error)
            }
            ClusterError::Swarm(SwarmError::NotReady { .. }) => {
                Failure::of(Exit::NotConverged, &error)
            }
            ClusterError::Store(StoreError::Locked { .. }) => Failure::of(Exit::Failed, &error)
                .with_fix("wait for the other command, or interrupt it"),
            ClusterError::Machine(MachineError::Acceleration { fix, .. }) => {
                Failure::of(Exit::Preflight, &error).with_fix(fix.clone())
            }
            ClusterError::Store(StoreError::Damaged { path, reason: Damage::Lost }) => {
                let cluster = path.parent().and_then(Path::file_name).unwrap_or_default();
                let fix = format!(
                    "`skep up --name {}` rebuilds it from the cluster's machines",
                    cluster.to_string_lossy()
                );
                Failure::of(Exit::Failed, &error).with_fix(fix)
            }
            ClusterError::Store(StoreError::Damaged { path, .. }) => {
                // Never advise removing the cluster: its machines still run.
                let fix = if path.file_name().is_some_and(|name| name == "store.json") {
                    "restore it from a backup, or write {\"schema\": 1, \"id\": \"ID\"} into it: \
                     ID is the label of this store's machines, printed by `docker ps -a --filter \
                     label=skep --format '{{.Label \"skep\"}}'`"
                } else {
                    "restore the file from a backup of the store; its copy in `.kept` is damaged \
                     too. The machines keep running"
                };
                Failure::of(Exit::Failed, &error).with_fix(fix)
            }
            ClusterError::Recovery(refused) => {
                Failure::of(Exit::Preflight, &error).with_fix(of_recovery(refused))
            }
            ClusterError::Os(skep_os::OsError::NoEngine { .. }) => {
                Failure::of(Exit::Preflight, &error).with_fix("choose one of `skep os versions`")
            }
            ClusterError::Upgrade(stopped) => {
                let exit = match stopped {
                    UpgradeError::Due { untouched: false, .. } => Exit::NotConverged,
                    UpgradeError::Stopped { .. }
                    | UpgradeError::Unfinished { .. }
                    | UpgradeError::KeptNewer { .. }
                    | UpgradeError::NotRestored { .. } => Exit::Partly,
                    _ => Exit::Preflight,
                };
                Failure::of(exit, &error).with_fix(fixes::of_upgrade(stopped))
            }
            // Only disk errors leave partial changes.
            ClusterError::Snapshot(refused) if !matches!(refused, SnapshotError::Io { .. }) => {
                Failure::of(Exit::Preflight, &error)
            }
            ClusterError::Machine(MachineError::Subnet { .. } | MachineError::Foreign { .. }) => {
                Failure::of(Exit::Preflight, &error)
            }
            _ => Failure::of(Exit::Failed, &error),
        }
    }
}

/// Whether the machine's driver can never do what was asked, so that no command repairs it.
fn is_beyond_driver(error: &ClusterError) -> bool {
    matches!(
        error,
        ClusterError::Machine(MachineError::Unsupported { .. }) | ClusterError::NoLogin { .. }
    )
}

/// No machine can respond for the swarm, with the reason of each.
pub fn cannot_be_asked(error: ClusterError, exit: Exit) -> Failure {
    let failure = Failure::of(exit, &error);
    let ClusterError::NotManager { machine, .. } = &error else { return failure };
    let tried = [MachineFailure { machine: machine.clone(), error }];
    failure.with_fix(no_manager_fix(&tried, ""))
}

/// Advice without a responding manager. Never advise removing a machine that is locked, failed or
/// pending, because it may hold the swarm's state.
fn no_manager_fix(tried: &[MachineFailure], option: &str) -> String {
    let with = |wanted: LocalNodeState| -> Vec<MachineName> {
        let is = |failure: &&MachineFailure| matches!(&failure.error, ClusterError::NotManager { local, .. } if local.state == wanted);
        tried.iter().filter(is).map(|failure| failure.machine.clone()).collect()
    };
    let locked = with(LocalNodeState::Locked);
    if !locked.is_empty() {
        return way_out_of(&SwarmConflict::Locked(locked), option);
    }
    let states = tried.iter().filter_map(|failure| match &failure.error {
        ClusterError::NotManager { local, .. } => Some(&**local),
        _ => None,
    });
    // A machine that does not respond may be a manager that works.
    let broken = states.clone().filter(|local| local.is_broken());
    if broken.clone().next().is_some() && states.count() == tried.len() {
        return way_out_of_broken_managers(broken, option);
    }
    let ill = [with(LocalNodeState::Error), with(LocalNodeState::Pending)].concat();
    if !ill.is_empty() {
        return format!(
            "start the swarm's other managers with `skep machine start`; `skep status{option}` \
             shows the state of each machine"
        );
    }
    // The fix depends on whether the managers are off, slow or lost.
    format!(
        "if the cluster is stopped, run `skep start{option}`; `skep status{option}` shows the state of each machine \
         and how to repair it"
    )
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        ClusterError::from(error).into()
    }
}

impl From<SwarmError> for Failure {
    fn from(error: SwarmError) -> Self {
        ClusterError::from(error).into()
    }
}

impl From<ServiceError> for Failure {
    fn from(error: ServiceError) -> Self {
        if error.is_cancelled() {
            return Failure::new(Exit::Interrupted, "interrupted");
        }
        match &error {
            ServiceError::Spec(_) => Failure::of(Exit::Usage, &error),
            ServiceError::Engine { source, .. } if source.api().is_some() => {
                // The first line contains the engine's message, because scripts search for it
                // there.
                let said = source.api().map(|(_, said)| said).unwrap_or_default();
                let message = format!("{error}: {said}").into();
                Failure { message, causes: Vec::new(), ..Failure::of(Exit::Failed, &error) }
            }
            ServiceError::NoLog { .. } => {
                Failure::of(Exit::Failed, &error).with_fix("`skep service ls` lists the services")
            }
            ServiceError::PortInUse { service, .. } => {
                Failure::of(Exit::Usage, &error).with_fix(format!(
                    "publish another port, or free it with `skep service update --publish-rm \
                     TARGET {service}`"
                ))
            }
            ServiceError::NoImage { denied, .. } => {
                Failure::of(Exit::Failed, &error).with_fix(match denied {
                    true => {
                        "for a private image, run `docker login` and use --with-registry-auth; if \
                         the nodes have the image, use --no-resolve-image"
                    }
                    false => {
                        "check the image's name and tag; if the nodes have the image, use \
                              --no-resolve-image"
                    }
                })
            }
            _ => Failure::of(Exit::Failed, &error),
        }
    }
}

impl From<StackError> for Failure {
    fn from(error: StackError) -> Self {
        if error.is_cancelled() {
            return Failure::new(Exit::Interrupted, "interrupted");
        }
        if let StackError::Service(error) = error {
            return error.into();
        }
        match &error {
            StackError::Files { .. } | StackError::Name { .. } => Failure::of(Exit::Usage, &error),
            StackError::Obstacles { .. } => Failure::of(Exit::Preflight, &error),
            StackError::Object { .. } | StackError::Left { .. } => {
                Failure::of(Exit::Partly, &error).with_fix("run the command again to resume")
            }
            _ => Failure::of(Exit::Failed, &error),
        }
    }
}

impl From<skep_os::OsError> for Failure {
    fn from(error: skep_os::OsError) -> Self {
        ClusterError::from(error).into()
    }
}

impl From<skep_guest::GuestError> for Failure {
    fn from(error: skep_guest::GuestError) -> Self {
        ClusterError::from(error).into()
    }
}

impl From<FilterError> for Failure {
    fn from(error: FilterError) -> Self {
        Failure::usage(format!("--filter {error}")).with_fix(format!("use {}", error.expected))
    }
}

impl From<ListError> for Failure {
    fn from(error: ListError) -> Self {
        match error {
            ListError::RawUnsupported => Failure::usage("--format raw: not supported by this list"),
            ListError::UnknownField { message, fields } => {
                Failure::failed(message).with_fix(format!("the fields are {}", fields.join(", ")))
            }
            error => Failure::failed(error.to_string()),
        }
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        Failure::of(Exit::Failed, &error)
    }
}

#[cfg(test)]
mod tests;

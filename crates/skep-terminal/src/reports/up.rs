//! What `skep up` says about the stacks of a cluster file: a line for each object that changes, instead of the steps.

use std::{
    collections::BTreeSet,
    path::Path,
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
};

use skep_cluster::{
    Cluster, ClusterError, ClusterRecord, Home,
    file::ClusterFile,
    plan::{Operation, Preview, Step},
    rollout::RolloutEvent,
};
use skep_model::{ClusterName, MachineName};
use skep_service::{OWN_STACKS, Services, stack::Action};

use super::{
    lifecycle::suggest_next,
    plural_suffix,
    rollouts::{Rollouts, describe_restored_step},
};
use crate::{
    advice::name_option,
    cluster::plan::{describe_exception, render_preview},
    failure::{Exit, Failure, is_permanent},
    progress::DisplayControl,
    screens::stack_plan::announce_step,
    session::Session,
};

/// The output of one `skep up`.
#[derive(Debug)]
pub struct UpReport<'a> {
    session: Session<'a>,
    display: &'a DisplayControl,
    /// Whether the display may be shortened, because the user has not chosen its style.
    may_shorten: bool,
    is_new_cluster: bool,
    /// Known with the plan.
    changes: Option<usize>,
    is_only_deployment: bool,
    /// Whether steps follow the stacks, which only their own lines would show.
    has_later_steps: bool,
    is_rolling_back: AtomicBool,
    /// Those of skep's own stacks that have their line.
    announced: Mutex<BTreeSet<&'static str>>,
    skipped_hosts: Vec<MachineName>,
    awaited_hosts: Vec<MachineName>,
}

impl<'a> UpReport<'a> {
    /// Begins before the builds, whose result in an existing cluster is the line of their service.
    pub fn begin(
        session: Session<'a>,
        display: &'a DisplayControl,
        may_shorten: bool,
        is_new_cluster: bool,
    ) -> Self {
        let report = Self {
            session,
            display,
            may_shorten,
            is_new_cluster,
            changes: None,
            is_only_deployment: false,
            has_later_steps: false,
            is_rolling_back: AtomicBool::new(false),
            announced: Mutex::default(),
            skipped_hosts: Vec::new(),
            awaited_hosts: Vec::new(),
        };
        report.set_brief(!is_new_cluster);
        report
    }

    /// Shortens the display if the plan only deploys.
    pub fn note_plan(&mut self, preview: &Preview) {
        let Preview { plan, additional, changes, .. } = preview;
        self.skipped_hosts.clone_from(&preview.skipped_hosts);
        self.awaited_hosts = preview.list_awaited_hosts();
        let has_own_lines = |step: &Step| {
            let Step::Stack { stack, .. } = step else { return false };
            changes.get(stack).into_iter().flatten().any(|change| change.object.is_some())
        };
        self.changes = Some(plan.steps.len() + additional.len());
        self.is_only_deployment = !plan.steps.is_empty()
            && plan.steps.iter().all(has_own_lines)
            && additional.iter().all(is_preparation);
        self.has_later_steps = plan.steps.iter().any(|step| {
            matches!(step, Step::RemoveStack { .. } | Step::Demote { .. } | Step::Remove { .. })
        });
        self.set_brief(self.is_only_deployment);
    }

    /// Whether the plan is known.
    pub fn has_plan(&self) -> bool {
        self.changes.is_some()
    }

    /// Returns the fix for an error of hosts that the plan could have left out.
    #[doc(hidden)]
    pub fn advise_on_hosts(&self, error: &ClusterError) -> Option<String> {
        let mut hosts = self.awaited_hosts.clone();
        let ClusterError::Partly { failures, .. } = error else { return None };
        hosts.retain(|host| failures.iter().any(|one| one.machine == *host));
        advise_skipping(&hosts)
    }

    /// Returns the sentence that the cluster matches `file`, without its period.
    #[doc(hidden)]
    pub fn describe_result(&self, name: &ClusterName, file: &Path) -> String {
        let exception = describe_exception(&self.skipped_hosts);
        format!("Cluster {name} is up to date with {}{exception}", file.display())
    }

    /// Prints the line of an object that changes.
    pub fn note_rollout(&self, event: RolloutEvent<'_>) {
        match event {
            RolloutEvent::Planned(rollout) if rollout.restores().is_some() => {
                self.is_rolling_back.store(true, Ordering::Relaxed);
            }
            RolloutEvent::Planned(_) if !self.has_later_steps => self.set_brief(true),
            RolloutEvent::Object(step) => {
                let own = OWN_STACKS
                    .into_iter()
                    .find(|stack| step.name.starts_with(&format!("{stack}_")));
                let line = match own {
                    _ if self.is_rolling_back.load(Ordering::Relaxed) => {
                        describe_restored_step(step)
                    }
                    Some(stack) if !matches!(step.action, Action::Keep) => {
                        self.announce_once(stack)
                    }
                    _ => announce_step(step),
                };
                if let Some(line) = line {
                    self.display.print_line(&line);
                }
            }
            _ => {}
        }
    }

    /// Says that the cluster matches `file`, and for a new one what to do next.
    pub fn finish(self, cluster: &Cluster, file: &Path) {
        let ClusterRecord { name, machines, .. } = cluster.record();
        let mut text = self.describe_result(name, file);
        if !self.is_only_deployment {
            let count = machines.len();
            let changes = self.changes.unwrap_or_default();
            let (machines_suffix, changes_suffix) = (plural_suffix(count), plural_suffix(changes));
            text +=
                &format!(": {count} machine{machines_suffix}, {changes} change{changes_suffix}");
        }
        self.session.console.say(&format!("{text}."));
        for host in &self.skipped_hosts {
            self.session.console.say(&format!(
                "When {host} is back, run `skep up{}` to send it its images and files.",
                name_option(name)
            ));
        }
        if self.is_new_cluster {
            let option = name_option(name);
            let last = suggest_next(cluster.record(), &option);
            self.session.console.say(&format!("List nodes:         skep node ls{option}\n{last}"));
        }
    }

    fn announce_once(&self, stack: &'static str) -> Option<String> {
        let is_new = self.announced.lock().unwrap_or_else(PoisonError::into_inner).insert(stack);
        is_new.then(|| format!("Deploying stack {stack}"))
    }

    fn set_brief(&self, is_brief: bool) {
        self.display.set_brief(is_brief && self.may_shorten);
    }
}

impl Drop for UpReport<'_> {
    fn drop(&mut self) {
        self.set_brief(false);
    }
}

/// Returns how to deploy although `hosts` do not respond, if there are any.
#[doc(hidden)]
pub fn advise_skipping(hosts: &[MachineName]) -> Option<String> {
    (!hosts.is_empty()).then(|| {
        format!(
            "{}; to deploy without the hosts that are down, run `skep up --skip-down-hosts`",
            crate::advice::advise_replacing(hosts)
        )
    })
}

fn is_preparation(operation: &Operation) -> bool {
    matches!(
        operation,
        Operation::BuildImages(_)
            | Operation::SendImage(_)
            | Operation::AdoptVolumes(_)
            | Operation::PinVolumes(_)
            | Operation::CreateDirectory(_)
            | Operation::CopyBind(_)
            | Operation::InstallHealthCheck(_)
    )
}

/// A preview as text.
pub fn describe_preview(file: &ClusterFile, preview: &Preview) -> String {
    render_preview(preview, &format!(" with {}", file.path().display()))
}

/// The error if `--yes` does not permit deletions in this cluster.
pub fn not_named(file: &ClusterFile, name: &ClusterName) -> Failure {
    let path = file.path().display();
    let text = format!(
        "{path} does not name cluster {name}, so --yes does not permit deleting its machines \
         or data: nothing was changed"
    );
    Failure::preflight(text).with_fix(match file.content().name {
        Some(_) => "run the command without --yes, and answer its question".to_owned(),
        None => format!("select the cluster with --name {name}"),
    })
}

/// The error if a plan was not fully applied. Says whether the same command resumes it.
pub async fn not_applied(
    session: Session<'_>,
    home: &Home,
    name: &ClusterName,
    rollouts: &Rollouts,
    error: ClusterError,
) -> Failure {
    let services =
        async { Ok(Services::new(&Cluster::open(home, name)?.manager(session.cancel).await?.0)) };
    let error = match rollouts.explain(session, services, error).await {
        Ok(failure) => return failure,
        Err(error) => error,
    };
    // The machines already exist at this point. A stack may need a secret that can only be created
    // now.
    let is_stack = matches!(error, ClusterError::Stack(_));
    let resumable =
        is_stack || error.is_cancelled() || matches!(error, ClusterError::Partly { .. });
    let stays = is_permanent(&error);
    let is_cancelled = error.is_cancelled();
    let mut failure = Failure::from(error);
    if is_stack && failure.exit != Exit::Interrupted {
        failure.exit = Exit::Partly;
    }
    match resumable {
        true if is_cancelled || !stays => failure.with_fix("`skep up` resumes where it stopped"),
        true => failure.or_fix("correct that first; then `skep up` resumes where it stopped"),
        false => failure,
    }
}

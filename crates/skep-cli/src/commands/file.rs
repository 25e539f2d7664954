//! `skep file …`, `skep plan`, and `skep up` with a cluster file.

mod init;
mod refusals;

use std::{
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use skep_cluster::{
    Cluster, ClusterError, ClusterSpec, Home,
    change::{self, Change, Consent, FileOptions, Question},
    execute::{Report, check_spec},
    file::File,
    plan::{Operation, Preview},
    rollout::RolloutEvent,
    watch::Watcher,
};
use skep_cluster::{
    error::RecoveryError, file::ClusterFile, plan::ActionPlan, recovery::find_moved_host,
};
use skep_environment::selection::SelectedFile;
use skep_machine::DriverKind;
use skep_model::{ClusterName, Reason};
use skep_terminal::cluster::plan::to_json;
use skep_terminal::reports::{
    rollouts::Rollouts,
    up::{UpReport, advise_skipping, describe_preview, not_applied, not_named},
};
use skep_terminal::session::no_answer_error;
use skep_terminal::{advice::advise_replacing, reports::replacement::explain_lost_hosts};

use self::refusals::explain_refusal;
use super::{
    confirmation::{ask_yes_no, with_questions},
    hand_on,
    keys::unlock_file,
    machine_options, print_json_with, print_text,
    stack::say_urls,
};
use crate::{
    args::{self, Format},
    context::Context,
    failure::{Exit, Failure},
    progress::Progress,
};

/// The change to a file.
fn to_change<'a>(
    context: &'a Context,
    found: &'a SelectedFile<'_>,
    (home, name): (&Home, &ClusterName),
    mut options: FileOptions<'a>,
    timeout: Duration,
) -> Change<'a, Option<Report>> {
    options.is_attached = true;
    options.is_exception = found.is_exception(name);
    let operation = context.operation().within(timeout);
    change::apply_file(home, name, &found.file, context.selection.user(), options, operation)
}

/// Returns the plan of `skep plan` and `skep up --dry-run`, and shows its warnings.
async fn preview_change(
    context: &Context,
    found: &SelectedFile<'_>,
    place: (&Home, &ClusterName),
    change: Change<'_, Option<Report>>,
) -> Result<Preview, Failure> {
    let plan = match change.plan().await {
        Ok(plan) => plan,
        Err(error) => {
            return Err(Box::pin(explain_refusal(context, &found.file, place, error)).await);
        }
    };
    let preview = plan.preview.ok_or_else(|| Failure::failed("the file has no plan"))?;
    preview.warnings.iter().for_each(|warning| context.events.warn("", warning.clone()));
    for one in &preview.unhealthy {
        let Some(node) = &one.inactive_node else { continue };
        let text = format!("only {node} can run {}, and it takes no tasks", one.service);
        context
            .events
            .warn("", Reason::new(text, format!("run `skep node activate {node}`").into()));
    }
    let missing = Some(preview.list_missing_hosts()).filter(|hosts| !hosts.is_empty());
    if let Some(advice) =
        advise_skipping(&preview.list_awaited_hosts()).or(missing.as_deref().map(advise_replacing))
    {
        context
            .events
            .warn("", Reason::new("this plan needs hosts that are unreachable", advice.into()));
    }
    context.session().warn_of_interruptions(&plan.effects);
    Ok(preview)
}

/// Asks whether a plan may run. `yes` is the flag, which has not been enough.
async fn confirm_file(
    context: &Context,
    found: &SelectedFile<'_>,
    name: &ClusterName,
    yes: bool,
    question: Question,
) -> Result<bool, Failure> {
    let shown = match &question.preview {
        Some(preview) => describe_preview(&found.file, preview),
        None => question.risks.iter().map(|risk| format!("! {risk}\n")).collect(),
    };
    if question.preview.is_some_and(|preview| preview.plan.loses()) {
        found.check_chosen(&context.home()?, name)?;
    }
    match ask_yes_no(context, &format!("{shown}Apply these changes to cluster {name}? [y/N] "))
        .await?
    {
        Some(answer) => Ok(answer),
        None if yes => Err(not_named(&found.file, name)),
        None => Err(no_answer_error("changed", "--yes")),
    }
}

pub(super) async fn run(context: &Context, command: args::file::File) -> Result<(), Failure> {
    match command {
        args::file::File::Init { path, hosts, .. } if !hosts.is_empty() => {
            init::create_for_hosts(context, path, &hosts).await
        }
        args::file::File::Pin(which) => {
            let found = context.selection.require_file(which.file.as_deref())?;
            let name = found.cluster(&context.home()?);
            init::pin_hosts(context, &found.file, &name).await
        }
        args::file::File::Init { path, from_cluster, .. } => {
            init::create_file(context, path, from_cluster).await
        }
        args::file::File::Show(which) => {
            let found = context.selection.require_file(which.file.as_deref())?;
            let open = |home| Cluster::open(&home, &found.cluster(&home)).ok();
            let cluster = context.selection.existing_home().and_then(open);
            let text = found.file.to_expanded_text(cluster.as_ref().map(Cluster::record));
            hand_on(&text.map_err(|error| Failure::usage(error.to_string()))?)
        }
        args::file::File::Validate(which) => {
            let mut found = context.selection.require_file(which.file.as_deref())?;
            found.file = unlock_file(context, found.file).await?;
            let home = context.home()?;
            let name = found.cluster(&home);
            let spec = Box::pin(found.file.to_spec(
                &home,
                &name,
                context.selection.user(),
                context.operation(),
            ))
            .await?;
            check_spec(&home, &name, &spec, context.operation()).await?;
            for deployment in spec
                .deployments
                .iter()
                .filter(|_| spec.driver.is_some_and(skep_machine::DriverKind::is_public))
            {
                deployment.refuse_leaks(&context.cancel).await?;
            }
            context.say(&format!("{} is valid.", found.file.path().display()));
            Ok(())
        }
        args::file::File::Schema => hand_on(&format!("{:#}\n", File::schema())),
    }
}

pub(super) async fn show_plan(context: &Context, args: &args::file::Plan) -> Result<(), Failure> {
    context.selection.needs_no_engine()?;
    let mut found = context.selection.require_file(args.which.file.as_deref())?;
    if args.which.file.is_none() {
        context.selection.check_new_name()?;
    }
    found.file = unlock_file(context, found.file.with_pulls(args.pull)).await?;
    let (home, name) = found.select_target()?;
    found.warn_of_origin(&home, &name)?;
    let adjust = |spec: &mut ClusterSpec| {
        spec.skips_down_hosts = args.skip_down_hosts;
        for deployment in &mut spec.deployments {
            deployment.options.allows_second_writer = args.allow_second_writer;
            deployment.options.may_extend_backups = true;
            deployment.options.shows_values = args.show_values;
        }
        Ok(())
    };
    let mut options = FileOptions::default();
    options.omits_known_notes = true;
    options.adjust = &adjust;
    let change = to_change(context, &found, (&home, &name), options, context.operation().timeout);
    let mut preview = preview_change(context, &found, (&home, &name), change).await?;
    let is_installed =
        |one: &Operation| one.is_upkeep() && matches!(one, Operation::InstallHealthCheck(_));
    if preview.additional.iter().any(is_installed) {
        context.say("note: the next `skep up` installs this release's node program, and replaces none of your tasks");
    }
    if preview
        .additional
        .iter()
        .any(|one| one.is_upkeep() && matches!(one, Operation::UpdateFirewall(_)))
    {
        context.say(
            "note: the next `skep up` closes the swarm's ports to all but its nodes; published ports that are open stay open",
        );
    }
    for stack in preview.list_protected_stacks() {
        context.say(&format!(
            "note: the next `skep up` pins and labels the data of stack {stack}, and replaces none of your tasks"
        ));
    }
    for stack in preview.take_upkeep() {
        context.say(&format!(
            "note: another release of skep has deployed its own stack {stack}; the next `skep up` updates that stack, and \
             replaces none of your tasks"
        ));
    }
    let of_name = found.may_change(&home, &name).err().map(|error| Failure::from(error).message);
    if let Some(Reason { text, advice }) = of_name.or_else(|| preview.refusal.clone()) {
        context
            .events
            .warn("", Reason { text: format!("`skep up` refuses this plan: {text}"), advice });
    }
    if !preview.losses.is_empty() {
        context.events.warn("", "`skep up` refuses this plan without --accept-data-loss");
    }
    match args.format {
        Format::Json => print_json_with(to_json(&preview))?,
        Format::Table => print_text(&describe_preview(&found.file, &preview))?,
    }
    let differs = !preview.plan.steps.is_empty() || !preview.additional.is_empty();
    if args.detailed_exitcode && !differs && !preview.is_empty() {
        let text = format!("some services of cluster {name} have not converged");
        let service = preview.unhealthy.first().map_or("SERVICE", |one| &one.service);
        return Err(Failure::new(Exit::NotConverged, text).with_fix(format!(
            "`skep up` waits for them; `skep service update --force {service}` starts ended tasks again"
        )));
    }
    if args.detailed_exitcode && differs {
        let text = format!("cluster {name} differs from {}", found.file.path().display());
        return Err(
            Failure::new(Exit::NotConverged, text).with_fix("apply the changes with `skep up`")
        );
    }
    Ok(())
}

/// Applies the cluster file. Returns `false` if there is none.
pub(super) async fn up(context: &Context, args: &args::Up) -> Result<bool, Failure> {
    context.selection.needs_no_engine()?;
    if args.which.file.is_none()
        && context.selection.is_about_another_cluster(conflicting_flag(args).is_some())
    {
        return Ok(false);
    }
    if args.which.file.is_none() && args.from.is_none() {
        context.selection.check_new_name()?;
    }
    let Some(found) = context.selection.find_file(args.which.file.as_deref())? else {
        return Ok(false);
    };
    apply_file(context, args, found, None).await.map(|()| true)
}

/// The team's file that must get the key of a moved host under its new address, so that new stores find the host.
pub(super) struct MovedKeys(Option<(ClusterFile, ClusterName)>);

impl MovedKeys {
    /// Adds its step to a plan, if a host has moved.
    pub(super) async fn plan(context: &Context, plan: &mut ActionPlan) -> Self {
        // A recovery also works beside a file that is being edited.
        let Ok((cluster, file)) = context.selection.cluster_with_file(None) else {
            return Self(None);
        };
        let Some((path, file)) = file.and_then(|file| Some((file.known_hosts()?, file))) else {
            return Self(None);
        };
        let moved = find_moved_host(&cluster, &context.cancel).await;
        if !matches!(moved, Some(RecoveryError::AddressChanged { .. })) {
            return Self(None);
        }
        plan.steps
            .push((format!("+ add the new address to {}", path.display()), "commit that file"));
        Self(Some((file, cluster.record().name.clone())))
    }

    pub(super) async fn write(self, context: &Context) -> Result<(), Failure> {
        let Some((file, name)) = self.0 else { return Ok(()) };
        Box::pin(init::pin_hosts(context, &file, &name)).await
    }
}

/// Applies a cluster file as the last step of a change that the user has confirmed.
pub(super) async fn deploy_file(
    context: &Context,
    file: Option<&ClusterFile>,
    replaces_swarm: bool,
) -> Result<(), Failure> {
    let cluster = context.cluster()?;
    let home = cluster.home();
    let name = &cluster.record().name;
    let operation = context.operation().within(crate::timeouts::read_convergence_timeout());
    let adjust = |spec: &mut ClusterSpec| {
        spec.replace_swarm = replaces_swarm;
        Ok(())
    };
    let rollouts = Rollouts::default();
    let on_rollout = |event: RolloutEvent<'_>| rollouts.note(event);
    let mut options = FileOptions::default();
    options.is_attached = true;
    options.adjust = &adjust;
    options.on_rollout = &on_rollout;
    let change = match file {
        Some(file) => {
            change::apply_file(home, name, file, context.selection.user(), options, operation)
        }
        None => {
            let mut spec = ClusterSpec::default();
            spec.replace_swarm = replaces_swarm;
            change::apply_spec(home, name, spec, operation)
        }
    };
    match change.submit(context.selection.consent().named(true)).await {
        Ok(_) => Ok(()),
        Err(error) => Err(not_applied(context.session(), home, name, &rollouts, error).await),
    }
}

/// What `up --watch` follows.
pub(super) struct Watched {
    pub(super) files: Watcher,
    /// Known once the files were valid.
    pub(super) cluster: Option<ClusterName>,
    /// That of the last complete `up`.
    pub(super) consent: Consent,
}

/// As [`up`], and watches the files from before they are built.
pub(super) async fn up_and_follow(
    context: &Context,
    args: &args::Up,
    watched: &mut Watched,
) -> Result<(), Failure> {
    context.selection.needs_no_engine()?;
    apply_file(
        context,
        args,
        context.selection.require_file(args.which.file.as_deref())?,
        Some(watched),
    )
    .await
}

async fn apply_file(
    context: &Context,
    args: &args::Up,
    mut found: SelectedFile<'_>,
    watched: Option<&mut Watched>,
) -> Result<(), Failure> {
    found.file =
        found.file.with_all_builds(args.build).with_pulls(args.pull).with_watch_rules(args.watch);
    let (home, name) = found.select_target()?;
    found.may_change(&home, &name)?;
    if let Some(flag) = conflicting_flag(args) {
        return Err(Failure::usage(format!(
            "{flag} conflicts with {}",
            found.file.path().display()
        ))
        .with_fix("set it in the file, or run the command in another directory"));
    }
    found.warn_of_origin(&home, &name)?;
    found.file = unlock_file(context, found.file).await?;
    let consent = found.to_consent(&home, &name, args.yes);
    let up = FileUp::new(context, args, &found, (&home, &name), watched)?;
    if args.dry_run { Box::pin(up.preview()).await } else { Box::pin(up.submit(consent)).await }
}

/// One `skep up` with a file: its flags, and what it shows meanwhile.
struct FileUp<'a> {
    context: &'a Context,
    args: &'a args::Up,
    found: &'a SelectedFile<'a>,
    home: &'a Home,
    name: &'a ClusterName,
    /// The desired state that the flags describe.
    of_flags: ClusterSpec,
    before: Option<Cluster>,
    watched: Mutex<Option<&'a mut Watched>>,
}

impl<'a> FileUp<'a> {
    fn new(
        context: &'a Context,
        args: &'a args::Up,
        found: &'a SelectedFile<'a>,
        (home, name): (&'a Home, &'a ClusterName),
        watched: Option<&'a mut Watched>,
    ) -> Result<Self, Failure> {
        Ok(Self {
            context,
            args,
            found,
            home,
            name,
            of_flags: machine_options::to_spec(&args.machines)?,
            before: Cluster::open(home, name).ok(),
            watched: Mutex::new(watched),
        })
    }

    /// Without a driver in the file, the driver of a new cluster is only known afterwards.
    fn known_driver(&self) -> Option<DriverKind> {
        self.found
            .file
            .content()
            .driver
            .or(self.before.as_ref().map(|cluster| cluster.record().driver))
    }

    fn adjust(&self, spec: &mut ClusterSpec) -> Result<(), ClusterError> {
        if let Some(watched) = lock(&self.watched).as_mut() {
            watched.files.follow(&spec.deployments, &self.found.file.list_files())?;
            watched.cluster = Some(self.name.clone());
        }
        spec.builds_guest_system =
            self.args.build && spec.deployments.iter().all(|one| one.workflow().builds.is_empty());
        spec.replace_swarm = self.args.new_swarm;
        spec.skips_down_hosts = self.args.skip_down_hosts;
        for deployment in &mut spec.deployments {
            deployment.options.allows_second_writer = self.args.allow_second_writer;
            deployment.options.may_extend_backups =
                self.args.yes || std::io::IsTerminal::is_terminal(&std::io::stdin());
        }
        spec.remove_failed = !self.args.keep_failed;
        spec.qemu = self.of_flags.qemu.clone();
        if let Some(driver) = self.known_driver() {
            machine_options::warn_of_ignored(self.context, driver, &self.args.machines);
        }
        Ok(())
    }

    async fn preview(&self) -> Result<(), Failure> {
        let adjust = |spec: &mut _| self.adjust(spec);
        let mut options = FileOptions::default();
        options.adjust = &adjust;
        options.omits_known_notes = true;
        let change =
            to_change(self.context, self.found, (self.home, self.name), options, self.args.timeout);
        let preview =
            preview_change(self.context, self.found, (self.home, self.name), change).await?;
        print_text(&describe_preview(&self.found.file, &preview))?;
        self.context.selection.consent().check_losses(&preview.losses)?;
        let Some(Reason { text, advice }) = preview.refusal else { return Ok(()) };
        Err(Failure { fix: advice.map(|advice| *advice), ..Failure::preflight(text) })
    }

    async fn submit(&self, consent: Consent) -> Result<(), Failure> {
        let Self { context, args, found, home, name, .. } = *self;
        lock(&self.watched).iter_mut().for_each(|watched| watched.consent = consent.clone());
        let may_shorten = context.global.progress == Progress::Auto;
        let report = Mutex::new(UpReport::begin(
            context.session(),
            &context.display,
            may_shorten,
            self.before.is_none(),
        ));
        let rollouts = Rollouts::default();
        let adjust = |spec: &mut _| self.adjust(spec);
        let on_plan = |preview: &Preview| {
            context.session().warn_of_interruptions(&preview.effects);
            lock(&report).note_plan(preview);
        };
        let on_rollout = |event: RolloutEvent<'_>| {
            rollouts.note(event);
            lock(&report).note_rollout(event);
        };
        let mut options = FileOptions::default();
        options.adjust = &adjust;
        options.omits_known_notes = true;
        options.on_plan = &on_plan;
        options.on_rollout = &on_rollout;
        let change = to_change(context, found, (home, name), options, args.timeout);
        let ask = async |question| confirm_file(context, found, name, args.yes, question).await;
        let ended =
            with_questions(consent, ask, async |consent| change.submit(consent).await).await?;
        let report = report.into_inner().unwrap_or_else(PoisonError::into_inner);
        match ended {
            Ok(applied) => self.finish(report, applied.is_some()).await,
            Err(ClusterError::Unconfirmed { .. }) => Ok(()),
            Err(error @ ClusterError::NoSwarm { .. })
                if self.known_driver().is_some_and(DriverKind::adopts_hosts)
                    && self.before.is_some() =>
            {
                Err(explain_lost_hosts(&Cluster::open(home, name)?, error).await)
            }
            Err(error) if report.has_plan() => match report.advise_on_hosts(&error) {
                Some(fix) => Err(Failure::from(error).with_fix(fix)),
                None => Err(not_applied(context.session(), home, name, &rollouts, error).await),
            },
            Err(error) => {
                Err(Box::pin(explain_refusal(context, &found.file, (home, name), error)).await)
            }
        }
    }

    /// Says that the cluster matches the file.
    async fn finish(&self, report: UpReport<'_>, has_changed: bool) -> Result<(), Failure> {
        let cluster = Cluster::open(self.home, self.name)?;
        let file = &self.found.file;
        if self.known_driver().is_none() {
            machine_options::warn_of_ignored(
                self.context,
                cluster.record().driver,
                &self.args.machines,
            );
        }
        match has_changed {
            true => report.finish(&cluster, file.path()),
            false => print_text(&format!("{}.\n", report.describe_result(self.name, file.path())))?,
        }
        say_urls(
            self.context,
            &cluster,
            &Vec::from_iter(file.content().stack.keys().map(String::as_str)),
        )
        .await;
        Ok(())
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The first flag that conflicts with a cluster file.
fn conflicting_flag(args: &args::Up) -> Option<&'static str> {
    const FLAGS: [(&str, &str); 13] = [
        ("managers", "--managers"),
        ("workers", "--workers"),
        ("driver", "--driver"),
        ("subnet", "--subnet"),
        ("publish", "--publish"),
        ("memory", "--memory"),
        ("cpus", "--cpus"),
        ("disk_size", "--disk-size"),
        ("ca_certificates", "--ca-certificate"),
        ("registry", "--registry"),
        ("from", "--from"),
        ("mount", "--mount"),
        ("engine_version", "--engine-version"),
    ];
    FLAGS.into_iter().find(|(id, _)| args.machines.given.has(id)).map(|(_, flag)| flag)
}

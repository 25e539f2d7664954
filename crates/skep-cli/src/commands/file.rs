//! `skep file …`, `skep plan`, and `skep up` with a cluster file.

mod init;

use std::path::PathBuf;

use skep_cluster::{
    Cluster, ClusterError, ClusterRecord, ClusterSpec, Home,
    execute::{apply_with, build_and_preview, check_hosts},
    file::{
        ClusterFile, File, NAME, UserEnvironment, find_other_origin, record_origin,
        record_protection,
    },
    images,
    plan::{self, Preview},
    recovery::{rebuild::rebuild, unfinished::is_unfinished},
    rollout::RolloutEvent,
    team,
    watch::Watcher,
};
use skep_model::ClusterName;
use skep_service::Services;
use skep_terminal::cluster::plan::{render_preview, to_json};

use super::{
    confirmation::{ask_yes_no, no_answer_error},
    hand_on, interruptions, machine_options, print_json_with, print_text,
    rollouts::Rollouts,
    stack::{
        report::{UpReport, without_known_notes},
        say_urls,
    },
};
use crate::{
    args::{self, Format, file::FileSelection},
    cluster_name::{
        cluster_here, default_cluster, find_file, find_file_above, is_of_file, work_on,
    },
    context::{Context, check_chosen, protected_error, variable_path, variables},
    failure::{Exit, Failure, is_permanent},
};

/// The cluster file of a command.
struct SelectedFile {
    file: ClusterFile,
    /// Whether the file was given with `--file`.
    is_typed: bool,
}

impl SelectedFile {
    /// The file given with `--file`, or the nearest one.
    fn find(which: &FileSelection) -> Result<Option<Self>, Failure> {
        let Some(path) = which.file.clone().or_else(find_file) else { return Ok(None) };
        Ok(Some(Self { file: ClusterFile::read(path)?, is_typed: which.file.is_some() }))
    }

    fn require(which: &FileSelection) -> Result<Self, Failure> {
        Self::find(which)?.ok_or_else(|| {
            Failure::usage(format!("{NAME} not found in this directory"))
                .with_fix("create it with `skep file init`, or use --file")
        })
    }

    /// The file's cluster. `--name` and `--file` take precedence over the environment. With another
    /// name, the file describes another cluster with the same configuration.
    fn cluster(&self, context: &Context, home: &Home) -> ClusterName {
        let global = &context.global;
        let of_file = self.file.content().name.as_ref();
        let typed = global.typed_name().or(of_file.filter(|_| self.is_typed));
        let name = typed.or(global.of_environment()).or(of_file).cloned();
        let name = name.unwrap_or_else(default_cluster);
        work_on(home, &name);
        name
    }

    /// Rejects another existing cluster, unless it was created from this file.
    fn may_change(
        &self,
        context: &Context,
        home: &Home,
        name: &ClusterName,
    ) -> Result<(), Failure> {
        let Some(of) = self.file.content().name.as_ref().filter(|of| !is_of_file(home, name, of))
        else {
            return Ok(());
        };
        if ClusterRecord::load(home, name)?.is_none() || is_unfinished(home, name) {
            return Ok(());
        }
        let path = self.file.path().display();
        let text = format!("{path} describes cluster {of}, but cluster {name} exists already");
        Err(Failure::usage(text).with_fix(match context.global.of_environment() {
            Some(_) => format!("SKEP_CLUSTER selects {name}: select the file's with --name {of}"),
            None => format!(
                "run the command in another directory, or use --file {path} to apply the file to \
                 {name}"
            ),
        }))
    }

    /// Whether `--yes` permits deleting machines and data: the file names the cluster or created
    /// it, or the command line names the cluster and the file does not name any.
    fn confirms(&self, context: &Context, home: &Home, name: &ClusterName) -> bool {
        match &self.file.content().name {
            Some(of) => is_of_file(home, name, of),
            None => context.global.of_environment().is_none(),
        }
    }

    /// The error if `--yes` does not permit deletions in this cluster.
    fn not_named(&self, name: &ClusterName) -> Failure {
        let path = self.file.path().display();
        let text = format!(
            "{path} does not name cluster {name}, so --yes does not permit deleting its machines \
             or data: nothing was changed"
        );
        Failure::preflight(text).with_fix(match self.file.content().name {
            Some(_) => "run the command without --yes, and answer its question".to_owned(),
            None => format!("select the cluster with --name {name}"),
        })
    }

    /// Warns if the cluster belongs to a file in another directory, and returns that.
    fn warn_of_origin(
        &self,
        context: &Context,
        home: &Home,
        name: &ClusterName,
    ) -> Result<Option<PathBuf>, Failure> {
        let origin = find_other_origin(home, name, self.file.path())?;
        if let Some(origin) = &origin {
            let text = format!(
                "cluster {name} belongs to {}; for a cluster of its own, change `name` in {}",
                origin.display(),
                self.file.path().display()
            );
            context.events.warn("", text);
        }
        Ok(origin)
    }

    /// Refuses deletions in a cluster that this file or an earlier one protects, unless the command line names it.
    fn check_protection(
        &self,
        context: &Context,
        home: &Home,
        name: &ClusterName,
    ) -> Result<(), Failure> {
        if self.file.protects() == Some(true) && context.global.typed_name() != Some(name) {
            return Err(protected_error(name));
        }
        context.check_protection(home, name)
    }

    /// Records where the cluster's file is, and whether it protects the cluster.
    async fn record_applied(
        &self,
        home: &Home,
        name: &ClusterName,
        operation: skep_context::Context<'_>,
    ) -> Result<(), ClusterError> {
        record_origin(home, name, self.file.path())?;
        record_protection(home, name, &self.file, operation).await
    }

    /// A preview as text.
    fn render_preview(&self, preview: &Preview) -> String {
        render_preview(preview, &format!(" with {}", self.file.path().display()))
    }

    /// As [`load_with_environment`], without the harmless notes that the user has seen before the first deployment.
    async fn load_spec(
        &self,
        context: &Context,
        home: &Home,
        name: &ClusterName,
    ) -> Result<ClusterSpec, Failure> {
        let events = without_known_notes(&context.events, home, name, &self.file);
        let operation = skep_context::Context::new(&events, &context.cancel);
        load_with_environment(&self.file, home, name, operation).await
    }
}

/// The desired state of the cluster `name`, with the content of referenced files.
pub(super) async fn load_with_environment(
    file: &ClusterFile,
    home: &Home,
    name: &ClusterName,
    operation: skep_context::Context<'_>,
) -> Result<ClusterSpec, Failure> {
    let variables = variables();
    let home_directory = variable_path("HOME");
    let environment =
        UserEnvironment { variables: &variables, home_directory: home_directory.as_deref() };
    Ok(Box::pin(file.to_spec(home, name, environment, operation)).await?)
}

/// Whether the current directory has a cluster file.
pub(super) fn is_about(cluster: &Cluster) -> bool {
    let found = SelectedFile::find(&FileSelection::default()).ok().flatten();
    let name = found.map(|found| found.file.content().name.clone().unwrap_or_else(default_cluster));
    name.as_ref() == Some(&cluster.record().name)
}

/// The selected cluster, and its file if that is given or near.
pub(super) fn open_with_file(
    context: &Context,
    which: &FileSelection,
) -> Result<(Cluster, Option<ClusterFile>), Failure> {
    context.needs_no_engine()?;
    let Some(found) = SelectedFile::find(which)? else { return Ok((context.cluster()?, None)) };
    let home = context.home()?;
    let name = found.cluster(context, &home);
    let is_its_file = found.is_typed || found.may_change(context, &home, &name).is_ok();
    let cluster = if found.is_typed { Cluster::open(&home, &name)? } else { context.cluster()? };
    let file = (is_its_file && cluster.record().name == name).then_some(found.file);
    Ok((cluster, file))
}

pub(super) async fn run(context: &Context, command: args::file::File) -> Result<(), Failure> {
    match command {
        args::file::File::Init { path, hosts, .. } if !hosts.is_empty() => {
            init::create_for_hosts(context, path, &hosts).await
        }
        args::file::File::Pin(which) => {
            let found = SelectedFile::require(&which)?;
            let name = found.cluster(context, &context.home()?);
            init::pin_hosts(context, &found.file, &name).await
        }
        args::file::File::Init { path, from_cluster, .. } => {
            init::create_file(context, path, from_cluster).await
        }
        args::file::File::Show(which) => {
            let found = SelectedFile::require(&which)?;
            let load = |home| ClusterRecord::load(&home, &found.cluster(context, &home)).ok()?;
            let record = context.existing_home().and_then(load);
            let text = found.file.to_expanded_text(record.as_ref());
            hand_on(&text.map_err(|error| Failure::usage(error.to_string()))?)
        }
        args::file::File::Validate(which) => {
            let found = SelectedFile::require(&which)?;
            let home = context.home()?;
            let name = found.cluster(context, &home);
            let spec =
                load_with_environment(&found.file, &home, &name, context.operation()).await?;
            images::open(&home, &spec.images, context.operation()).await?;
            check_hosts(&home, &name, &spec, context.operation()).await?;
            // Scripts may create any path.
            if spec.has_unmounted_binds() && spec.scripts.is_empty() {
                plan::preview(&home, &name, &spec, context.operation()).await?;
            }
            context.say(&format!("{} is valid.", found.file.path().display()));
            Ok(())
        }
        args::file::File::Schema => hand_on(&format!("{:#}\n", File::schema())),
    }
}

pub(super) async fn show_plan(context: &Context, args: &args::file::Plan) -> Result<(), Failure> {
    context.needs_no_engine()?;
    let found = SelectedFile::require(&args.which)?;
    let home = context.home()?;
    let name = found.cluster(context, &home);
    found.warn_of_origin(context, &home, &name)?;
    let spec = found.load_spec(context, &home, &name).await?;
    let preview = plan::preview(&home, &name, &spec, context.operation()).await?;
    preview.warnings.iter().for_each(|warning| context.events.warn("", warning.clone()));
    interruptions::warn_of_removals(context, &home, &preview.plan).await?;
    match args.format {
        Format::Json => print_json_with(to_json(&preview))?,
        Format::Table => print_text(&found.render_preview(&preview))?,
    }
    let differs = !preview.plan.steps.is_empty() || !preview.additional.is_empty();
    if args.detailed_exitcode && !differs && !preview.is_empty() {
        let text = format!("some services of cluster {name} have not converged");
        return Err(Failure::new(Exit::NotConverged, text).with_fix(
            "`skep up` waits for them; `skep service update --force SERVICE` starts ended tasks again",
        ));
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
    context.needs_no_engine()?;
    if is_about_another_cluster(context, args) {
        return Ok(false);
    }
    let Some(found) = SelectedFile::find(&args.which)? else { return Ok(false) };
    apply_file(context, args, found, None).await.map(|()| true)
}

/// Whether the file is in a parent directory, and the command selects another cluster: one with flags, or an existing one.
fn is_about_another_cluster(context: &Context, args: &args::Up) -> bool {
    let Some(name) = &context.global.name else { return false };
    if args.which.file.is_some() || find_file_above().is_none() {
        return false;
    }
    let home = context.existing_home();
    let here = cluster_here();
    if let Ok(Some(of)) = &here
        && (of == name || home.as_ref().is_some_and(|home| is_of_file(home, name, of)))
    {
        return false;
    }
    let is_complete =
        |home: Home| Cluster::open(&home, name).is_ok() && !is_unfinished(&home, name);
    // A file without a name describes any cluster.
    conflicting_flag(args).is_some() || here != Ok(None) && home.is_some_and(is_complete)
}

/// What `up --watch` follows.
pub(super) struct Watched {
    pub(super) files: Watcher,
    /// Known once the files were valid.
    pub(super) cluster: Option<ClusterName>,
}

/// As [`up`], and watches the files from before they are built.
pub(super) async fn up_and_follow(
    context: &Context,
    args: &args::Up,
    watched: &mut Watched,
) -> Result<(), Failure> {
    context.needs_no_engine()?;
    apply_file(context, args, SelectedFile::require(&args.which)?, Some(watched)).await
}

async fn apply_file(
    context: &Context,
    args: &args::Up,
    mut found: SelectedFile,
    watched: Option<&mut Watched>,
) -> Result<(), Failure> {
    found.file = found.file.with_all_builds(args.build).with_watch_rules(args.watch);
    let home = context.home()?;
    let name = found.cluster(context, &home);
    if args.which.file.is_none() {
        found.may_change(context, &home, &name)?;
    }
    if let Some(flag) = conflicting_flag(args) {
        return Err(Failure::usage(format!(
            "{flag} conflicts with {}",
            found.file.path().display()
        ))
        .with_fix("set it in the file, or run the command in another directory"));
    }
    let origin = found.warn_of_origin(context, &home, &name)?;
    let operation = context.operation().within(args.timeout);
    // Before the plan, so that it starts from what a colleague has just deployed.
    let _shared =
        if args.dry_run { None } else { team::lock_hosts(&home, &name, operation).await? };
    let mut spec = found.load_spec(context, &home, &name).await?;
    if let Some(watched) = watched {
        watched.files.follow(&spec.deployments, &found.file.list_files())?;
        watched.cluster = Some(name.clone());
    }
    let has_builds = spec.deployments.iter().any(|one| !one.workflow().builds.is_empty());
    let home = if args.build && !has_builds { home.with_build() } else { home };

    let stacks: Vec<_> = found.file.content().stack.keys().map(String::as_str).collect();
    (spec.replace_swarm, spec.remove_failed) = (args.new_swarm, !args.keep_failed);
    spec.qemu = machine_options::to_spec(&args.machines)?.qemu;
    let before = ClusterRecord::load(&home, &name).ok().flatten();
    let before_is_lost = before.is_none();
    // An interrupted copy can lack only its own CA, which is not a step of the plan.
    let shares_secrets = before.as_ref().is_some_and(|record| record.shares_secrets);
    // Without a driver in the file, the driver of a new cluster is only known afterwards.
    let driver = spec.driver.or(before.map(|record| record.driver));
    if let Some(driver) = driver {
        machine_options::warn_of_ignored(context, driver, &args.machines);
    }
    // A rebuilt record may have machines that a file without nodes keeps.
    if !args.dry_run {
        rebuild(&home, &name, operation).await?;
    }
    if before_is_lost && found.file.content().node.is_empty() {
        spec.nodes = found.load_spec(context, &home, &name).await?.nodes;
    }
    let mut report = UpReport::begin(context, before_is_lost);
    let preview = match args.dry_run {
        true => plan::preview(&home, &name, &spec, operation).await?,
        false => Box::pin(build_and_preview(&home, &name, &spec, operation)).await?,
    };
    interruptions::warn_of_removals(context, &home, &preview.plan).await?;
    if args.dry_run {
        preview.warnings.iter().for_each(|warning| context.events.warn("", warning.clone()));
    }
    if args.dry_run || (preview.is_empty() && !shares_secrets) {
        print_text(&found.render_preview(&preview))?;
        if !args.dry_run {
            found.record_applied(&home, &name, operation).await?;
            say_urls(context, &Cluster::open(&home, &name)?, &stacks).await;
        }
        return Ok(());
    }
    let plan = &preview.plan;
    if plan.loses() && !found.is_typed && context.global.name.is_none() {
        check_chosen(&home, &name)?;
    }
    if plan.loses() || plan.removes_services() {
        found.check_protection(context, &home, &name)?;
    }
    let is_confirmed = args.yes && found.confirms(context, &home, &name);
    let takes_over = origin.is_some() && plan.removes_services();
    if (plan.loses() || takes_over) && !is_confirmed {
        let question = format!(
            "{}Apply these changes to cluster {name}? [y/N] ",
            found.render_preview(&preview)
        );
        match ask_yes_no(context, &question).await? {
            Some(true) => {}
            Some(false) => return Ok(()),
            None if args.yes => return Err(found.not_named(&name)),
            None => return Err(no_answer_error("changed", "--yes")),
        }
        let now = plan::plan(&home, &name, &spec, operation).await?;
        if now != *plan {
            return Err(Failure::preflight(format!(
                "cluster {name} changed after the plan was shown; nothing was done"
            ))
            .with_fix("preview the changes again with `skep plan`"));
        }
    }
    let rollouts = Rollouts::default();
    report.note_plan(&preview);
    let observe = |event: RolloutEvent<'_>| {
        rollouts.note(event);
        report.note_rollout(event);
    };
    let applied = apply_with(&home, &name, &spec, plan, &observe, operation).await;
    let recorded = found.record_applied(&home, &name, operation).await;
    if let Err(error) = applied {
        return Err(not_applied(context, &home, &name, &rollouts, error).await);
    }
    recorded?;
    let cluster = Cluster::open(&home, &name)?;
    if driver.is_none() {
        machine_options::warn_of_ignored(context, cluster.record().driver, &args.machines);
    }
    report.finish(&cluster, found.file.path());
    say_urls(context, &cluster, &stacks).await;
    Ok(())
}

/// The error if a plan was not fully applied. Says whether the same command resumes it.
async fn not_applied(
    context: &Context,
    home: &Home,
    name: &ClusterName,
    rollouts: &Rollouts,
    error: ClusterError,
) -> Failure {
    let services =
        async { Ok(Services::new(&Cluster::open(home, name)?.manager(&context.cancel).await?.0)) };
    let error = match rollouts.explain(context, services, error).await {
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

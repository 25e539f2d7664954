//! `skep file …`, `skep plan`, and `skep up` with a cluster file.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

use skep_cluster::{
    Cluster, ClusterError, ClusterRecord, ClusterSpec, Home,
    execute::{apply, look_at_hosts},
    file::{self as files, File, NAME, STARTER},
    images,
    plan::{self, Preview},
    recovery::{rebuild::rebuild, unfinished::is_unfinished},
    spec::{Certificates, Nodes},
    state::status::status,
};
use skep_machine::DriverOptions;
use skep_model::{ClusterName, Role};
use skep_pki::Purpose;
use skep_read::limit;
use skep_service::stack::{Project, Unsupported};

use super::{
    cert, hand_on, interruptions,
    machine::keep::{ask, unanswered},
    machine_options,
    plan_text::{json, screen},
    plural, print, print_json_with,
    service::watch::unconverged,
    stack,
};
use crate::{
    args::{self, Format, file::Which},
    cluster_name::{default_cluster, is_of_file, name_option, work_on},
    context::{Context, variable_path, variables},
    failure::{Exit, Failure, stays},
    input,
};

/// A cluster file with its path.
pub(super) struct Found {
    path: PathBuf,
    /// Whether the file was given with `--file`.
    is_typed: bool,
    file: File,
    /// The stacks whose Compose files may have what no swarm supports.
    ignoring: BTreeSet<String>,
}

impl Found {
    /// The file given with `--file`, or the one in the current directory.
    fn by(which: &Which) -> Result<Option<Self>, Failure> {
        let path = which.file.clone().unwrap_or_else(|| NAME.into());
        if which.file.is_none() && !path.exists() {
            return Ok(None);
        }
        let text =
            skep_read::text(&path, limit::RECORD).map_err(|error| input::cannot(&path, &error))?;
        let read =
            File::parse(&text).and_then(|file| Ok((file, File::ignoring_unsupported(&text)?)));
        let (file, ignoring) =
            read.map_err(|error| Failure::usage(format!("{}: {error}", path.display())))?;
        Ok(Some(Self { path, is_typed: which.file.is_some(), file, ignoring }))
    }

    fn must(which: &Which) -> Result<Self, Failure> {
        Self::by(which)?.ok_or_else(|| {
            Failure::usage(format!("{NAME} not found in this directory"))
                .with_fix("create it with `skep file init`, or use --file")
        })
    }

    /// The file's cluster. `--name` and `--file` take precedence over the environment. With another
    /// name, the file describes another cluster with the same configuration.
    fn cluster(&self, context: &Context, home: &Home) -> ClusterName {
        let (global, of_file) = (&context.global, self.file.name.as_ref());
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
        let Some(of) = self.file.name.as_ref().filter(|of| !is_of_file(home, name, of)) else {
            return Ok(());
        };
        if ClusterRecord::load(home, name)?.is_none() || is_unfinished(home, name) {
            return Ok(());
        }
        let path = self.path.display();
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
        match &self.file.name {
            Some(of) => is_of_file(home, name, of),
            None => context.global.of_environment().is_none(),
        }
    }

    /// The error if `--yes` does not permit deletions in this cluster.
    fn not_named(&self, name: &ClusterName) -> Failure {
        let path = self.path.display();
        let text = format!(
            "{path} does not name cluster {name}, so --yes does not permit deleting its machines \
             or data: nothing was changed"
        );
        Failure::preflight(text).with_fix(match self.file.name {
            Some(_) => "run the command without --yes, and answer its question".to_owned(),
            None => format!("select the cluster with --name {name}"),
        })
    }

    /// A preview as text.
    fn screen(&self, Preview { plan, unhealthy, .. }: &Preview) -> String {
        screen(plan, unhealthy, &format!(" with {}", self.path.display()))
    }

    fn directory(&self) -> PathBuf {
        let parent = self.path.parent().filter(|parent| !parent.as_os_str().is_empty());
        parent.unwrap_or(Path::new(".")).to_owned()
    }

    /// The desired state of the cluster `name`, with the content of referenced files.
    async fn spec(
        &self,
        context: &Context,
        home: &Home,
        name: &ClusterName,
    ) -> Result<ClusterSpec, Failure> {
        let file = &self.file;
        let record = ClusterRecord::load(home, name).ok().flatten();
        let has_nodes =
            |record: &ClusterRecord| record.machines.iter().any(|one| one.role.is_some());
        let keeps_nodes = file.node.is_empty() && record.as_ref().is_some_and(has_nodes);
        let at = |path: &PathBuf| self.directory().join(path);
        let certificates = match &file.ca_certificates {
            None => None,
            Some(paths) => {
                let paths: Vec<_> = paths.iter().map(at).collect();
                Some(cert::read(context, home, &paths, Purpose::System).await?)
            }
        };
        let mut stacks = Vec::new();
        for (name, one) in &file.stack {
            let paths: Vec<_> = one.compose.iter().map(at).collect();
            let (sources, directory) = stack::read(context, &paths).await?;
            let unsupported = match self.ignoring.contains(name) {
                true => Unsupported::Ignored,
                false => Unsupported::Refused,
            };
            let project =
                Project::load_with(name, &sources, &directory, &variables(), unsupported)?;
            project.warnings.iter().for_each(|warning| context.events.warn("", warning.as_str()));
            stacks.push(project);
        }
        let image = |text: &String| {
            let path = self.directory().join(text);
            if path.is_file() { path.display().to_string() } else { text.clone() }
        };
        let mut nodes =
            file.nodes_for(record.as_ref()).map_err(|error| Failure::usage(error.to_string()))?;
        let mut scripts = BTreeMap::new();
        for node in &mut nodes {
            node.key = node.key.as_ref().map(at);
            node.script = node.script.as_ref().map(at);
            if let Some(path) = node.script.as_ref().filter(|path| !scripts.contains_key(*path)) {
                let text = input::read(path, MAX_SCRIPT, &context.cancel).await?;
                scripts.insert(path.clone(), text);
            }
            machine_options::place_mounts(&self.directory(), node.mounts.iter_mut().flatten())?;
            resolve(context, node).await?;
        }
        let mut spec = ClusterSpec::default();
        spec.driver = file.driver;
        spec.subnet = file.subnet;
        spec.nodes = if keeps_nodes { Nodes::Including(nodes) } else { Nodes::Exactly(nodes) };
        spec.publish.clone_from(&file.publish);
        spec.certificates = certificates.map_or_else(Certificates::default, Certificates::Exactly);
        spec.swarm = file.swarm.clone();
        spec.registry = file.registry;
        spec.images = file.images.iter().map(image).collect();
        spec.stacks = Some(stacks);
        spec.scripts = scripts;
        spec.remove_failed = true;
        Ok(spec)
    }
}

/// Maximum size of a provisioning script.
const MAX_SCRIPT: u64 = 1 << 20;

/// Resolves a host with ssh's configuration, and finds its first existing key.
async fn resolve(context: &Context, node: &mut files::Node) -> Result<(), Failure> {
    let Some(address) = &node.host else { return Ok(()) };
    let (host, keys) = address.resolve(&context.cancel).await?;
    let keys = keys.iter().filter_map(|key| match key.strip_prefix("~") {
        Ok(rest) => Some(variable_path("HOME")?.join(rest)),
        Err(_) => Some(key.clone()),
    });
    node.key = node.key.take().or_else(|| keys.into_iter().find(|key| key.is_file()));
    node.host = Some(files::Address::At(host));
    Ok(())
}

/// Whether the current directory has a cluster file.
pub(super) fn is_about(cluster: &Cluster) -> bool {
    let found = Found::by(&Which::default()).ok().flatten();
    let name = found.map(|found| found.file.name.unwrap_or_else(default_cluster));
    name.as_ref() == Some(&cluster.record().name)
}

pub(super) async fn run(context: &Context, command: args::file::File) -> Result<(), Failure> {
    match command {
        args::file::File::Init { path, from_cluster } => {
            let path = path.unwrap_or_else(|| NAME.into());
            // The cluster is selected first, because the new file would take part in the selection.
            let (text, stacks) = if from_cluster {
                let cluster = context.cluster()?;
                (of_cluster(context, &cluster).await?, cluster.record().stacks.clone())
            } else {
                (STARTER.to_owned(), Vec::new())
            };
            write_new(&path, &text)?;
            if !stacks.is_empty() {
                let text = format!(
                    "the Compose files of {} are unknown: add them under [stack.NAME], or `skep \
                     up` removes these stacks",
                    stacks.join(", ")
                );
                context.events.warn("", text);
            }
            context.say(&format!(
                "Created {}. Preview its changes with `skep plan`, apply them with `skep up`.",
                path.display()
            ));
            Ok(())
        }
        args::file::File::Show(which) => {
            let found = Found::must(&which)?;
            let load = |home| ClusterRecord::load(&home, &found.cluster(context, &home)).ok()?;
            let record = context.existing_home().and_then(load);
            let Found { mut file, ignoring, .. } = found;
            let nodes = file
                .nodes_for(record.as_ref())
                .map_err(|error| Failure::usage(error.to_string()))?;
            file.node = nodes.into_iter().map(files::Nodes::from).collect();
            file.machine = files::Machine::default();
            hand_on(
                &file
                    .to_text_ignoring(&ignoring)
                    .map_err(|error| Failure::usage(error.to_string()))?,
            )
        }
        args::file::File::Validate(which) => {
            let found = Found::must(&which)?;
            let home = context.home()?;
            let name = found.cluster(context, &home);
            let spec = found.spec(context, &home, &name).await?;
            images::open(&home, &spec.images, context.operation()).await?;
            look_at_hosts(&home, &name, &spec, context.operation()).await?;
            context.say(&format!("{} is valid.", found.path.display()));
            Ok(())
        }
        args::file::File::Schema => hand_on(&format!("{:#}\n", File::schema())),
    }
}

/// Creates the file, and never overwrites an existing one.
fn write_new(path: &Path, text: &str) -> Result<(), Failure> {
    let new = fs::OpenOptions::new().write(true).create_new(true).open(path);
    let written = new.and_then(|mut file| std::io::Write::write_all(&mut file, text.as_bytes()));
    written.map_err(|error| {
        let failure = Failure::usage(format!("cannot write {}: {error}", path.display()));
        match error.kind() {
            std::io::ErrorKind::AlreadyExists => {
                failure.with_fix("choose another name, or edit the file")
            }
            _ => failure,
        }
    })
}

/// The existing cluster as a file.
async fn of_cluster(context: &Context, cluster: &Cluster) -> Result<String, Failure> {
    let (record, found) = (cluster.record(), status(cluster, &context.cancel).await?);
    let node = |machine: &skep_cluster::MachineRecord| {
        let seen = found.machines.iter().find(|one| one.name == machine.name);
        let row = seen.and_then(|one| one.node.as_ref());
        let availability = row.and_then(|row| match &row.availability {
            skep_swarm::Availability::Pause => Some(files::Availability::Pause),
            skep_swarm::Availability::Drain => Some(files::Availability::Drain),
            _ => None,
        });
        let engine = &machine.engine.settings;
        let mounts = record.mounts_of(machine);
        files::Nodes::from(files::Node {
            name: machine.name.clone(),
            host: match &machine.options {
                DriverOptions::Ssh(Some(host)) => Some(files::Address::At(host.clone())),
                _ => None,
            },
            key: None,
            role: seen.and_then(|one| one.role).or(machine.role).unwrap_or(Role::Worker),
            availability,
            labels: None,
            size: machine.size.or(record.size),
            mounts: (!mounts.is_empty()).then(|| mounts.to_vec()),
            script: None,
            engine: (!engine.is_empty()).then(|| files::Engine(engine.clone())),
        })
    };
    let file = File {
        name: Some(record.name.clone()),
        driver: Some(record.driver),
        publish: record.publish.clone(),
        registry: record.registry.as_ref().map(|_| true),
        node: record.machines.iter().map(node).collect(),
        ..File::default()
    };
    file.to_text().map_err(|error| Failure::failed(error.to_string()))
}

pub(super) async fn show(context: &Context, args: &args::file::Plan) -> Result<(), Failure> {
    context.needs_no_engine()?;
    let found = Found::must(&args.which)?;
    let home = context.home()?;
    let name = found.cluster(context, &home);
    let spec = found.spec(context, &home, &name).await?;
    let preview = plan::preview(&home, &name, &spec, context.operation()).await?;
    preview.warnings.iter().for_each(|warning| context.events.warn("", warning.clone()));
    interruptions::warn_of_removals(context, &home, &preview.plan).await?;
    match args.format {
        Format::Json => print_json_with(json(&preview))?,
        Format::Table => print(&found.screen(&preview))?,
    }
    let steps = &preview.plan.steps;
    if args.detailed_exitcode && steps.is_empty() && !preview.is_empty() {
        let text = format!("some services of cluster {name} have not converged");
        return Err(Failure::new(Exit::NotConverged, text).with_fix(
            "`skep up` waits for them; `skep service update --force SERVICE` starts ended tasks again",
        ));
    }
    if args.detailed_exitcode && !steps.is_empty() {
        let text = format!("cluster {name} differs from {}", found.path.display());
        return Err(
            Failure::new(Exit::NotConverged, text).with_fix("apply the changes with `skep up`")
        );
    }
    Ok(())
}

/// Applies the cluster file. Returns `false` if there is none.
pub(super) async fn up(context: &Context, args: &args::Up) -> Result<bool, Failure> {
    context.needs_no_engine()?;
    let Some(found) = Found::by(&args.which)? else { return Ok(false) };
    let home = context.home()?;
    let name = found.cluster(context, &home);
    if args.which.file.is_none() {
        found.may_change(context, &home, &name)?;
    }
    if let Some(flag) = rival(args) {
        return Err(Failure::usage(format!("{flag} conflicts with {}", found.path.display()))
            .with_fix("set it in the file, or run the command in another directory"));
    }
    let operation = context.operation().within(args.timeout);
    let mut spec = found.spec(context, &home, &name).await?;
    (spec.replace_swarm, spec.remove_failed) = (args.new_swarm, !args.keep_failed);
    spec.of_file = found.file.name.clone().filter(|of| *of != name);
    spec.qemu = machine_options::spec(&args.machines)?.qemu;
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
    if before_is_lost && found.file.node.is_empty() {
        spec.nodes = found.spec(context, &home, &name).await?.nodes;
    }
    let preview = plan::preview(&home, &name, &spec, operation).await?;
    interruptions::warn_of_removals(context, &home, &preview.plan).await?;
    if args.dry_run {
        preview.warnings.iter().for_each(|warning| context.events.warn("", warning.clone()));
    }
    if args.dry_run || (preview.is_empty() && !shares_secrets) {
        print(&found.screen(&preview))?;
        return Ok(true);
    }
    let plan = &preview.plan;
    let is_confirmed = args.yes && found.confirms(context, &home, &name);
    if plan.loses() && !is_confirmed {
        let question =
            format!("{}Apply these changes to cluster {name}? [y/N] ", found.screen(&preview));
        match ask(context, &question).await? {
            Some(true) => {}
            Some(false) => return Ok(true),
            None if args.yes => return Err(found.not_named(&name)),
            None => return Err(unanswered("changed", "--yes")),
        }
        let now = plan::plan(&home, &name, &spec, operation).await?;
        if now != *plan {
            return Err(Failure::preflight(format!(
                "cluster {name} changed after the plan was shown; nothing was done"
            ))
            .with_fix("preview the changes again with `skep plan`"));
        }
    }
    let applied = apply(&home, &name, &spec, plan, operation).await;
    if let Err(error) = applied {
        return Err(not_applied(context, &home, plan, error).await);
    }
    let cluster = Cluster::open(&home, &name)?;
    if driver.is_none() {
        machine_options::warn_of_ignored(context, cluster.record().driver, &args.machines);
    }
    let (count, option) = (cluster.record().machines.len(), name_option(&name));
    let steps = plan.steps.len();
    context.say(&format!(
        "Cluster {name} is up to date with {}: {count} machine{}, {steps} change{}.\nList nodes:         \
         skep node ls{option}\nDelete the cluster: skep down{option}",
        found.path.display(),
        plural(count),
        plural(steps),
    ));
    Ok(true)
}

/// The error if a plan was not fully applied. Says whether the same command resumes it.
async fn not_applied(
    context: &Context,
    home: &Home,
    plan: &plan::Plan,
    error: ClusterError,
) -> Failure {
    let error = match Cluster::open(home, &plan.cluster) {
        Ok(cluster) => {
            match unconverged(context, &cluster, &plan.updated_services(), error).await {
                Ok(failure) => return failure,
                Err(error) => error,
            }
        }
        Err(_) => error,
    };
    // The machines already exist at this point. A stack may need a secret that can only be created
    // now.
    let is_stack = matches!(error, ClusterError::Stack(_));
    let resumable =
        is_stack || error.is_cancelled() || matches!(error, ClusterError::Partly { .. });
    let (stays, is_cancelled) = (stays(&error), error.is_cancelled());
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
fn rival(args: &args::Up) -> Option<&'static str> {
    const FLAGS: [(&str, &str); 12] = [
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
    ];
    FLAGS.into_iter().find(|(id, _)| args.machines.given.has(id)).map(|(_, flag)| flag)
}

//! `skep stack deploy`

use std::{
    collections::BTreeSet,
    io::{self, IsTerminal as _, Write as _},
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

use serde_json::json;
use skep_cluster::{
    change,
    deployment::Deployment,
    file::secrets::SecretAccess,
    plan::Operation,
    rollout::{Rollout, RolloutEvent},
};
use skep_service::{spec::image, stack::Action};
use skep_terminal::reports::rollouts::Rollouts;

use super::{read_input, say_urls};
use crate::{
    args::{Format, stack::DeployArgs},
    commands::{
        dry_run::plan_with_consent, print_json_with, print_lines, print_text,
        service::change::registry_credentials,
    },
    context::Context,
    failure::{Exit, Failure},
    progress::Progress,
    screens::stack_plan,
    visible,
};

/// The most lines of a plan, or of a deployment on a terminal.
const SHOWN: usize = 60;

pub(super) async fn deploy_stack(context: &Context, args: &DeployArgs) -> Result<(), Failure> {
    let deployment = read_deployment(context, args).await?;
    let access = context.reach_nodes().await?;
    let host = skep_environment::host_engine();
    let screen = Screen {
        context,
        args,
        rollouts: Rollouts::default(),
        is_summarized: AtomicBool::new(false),
        failure: OnceLock::new(),
    };
    let show = |event: RolloutEvent<'_>| screen.show(event);
    let ended = match change::deploy_stack(
        &deployment,
        &access,
        &host,
        context.now(),
        &show,
        context.operation(),
    ) {
        deploy if args.dry_run => plan_with_consent(context, &deploy).await.map(drop),
        deploy => deploy.submit(context.selection.consent()).await,
    };
    match ended {
        Err(error) if error.is_cancelled() && !screen.rollouts.list().is_empty() => {
            return Err(interruption_error(context, &args.stack));
        }
        Err(error) => {
            let services = async { Ok(access.services()) };
            return Err(screen.rollouts.explain(context.session(), services, error).await?);
        }
        Ok(()) => screen.failure.into_inner().map_or(Ok(()), Err)?,
    }
    let has_waited = !args.dry_run && !args.wait.detach;
    if let Some(cluster) = context.own_cluster()?.filter(|_| has_waited && !args.wait.quiet) {
        say_urls(context, &cluster, &[&args.stack]).await;
    }
    Ok(())
}

fn interruption_error(context: &Context, stack: &str) -> Failure {
    let option = context.session().selecting_options();
    let text = format!("interrupted; the swarm continues to update stack {stack}");
    Failure::new(Exit::Interrupted, text).with_fix(format!(
        "`skep stack ps{option} {stack}` shows the tasks; run the command again to complete it"
    ))
}

async fn read_deployment(context: &Context, args: &DeployArgs) -> Result<Deployment, Failure> {
    let (mut input, keyring) = read_input(context, &args.compose_files, &args.variables).await?;
    input.options.unsupported = args.unsupported.into();
    input.options.builds_all = args.build;
    let access = SecretAccess::new(keyring, args.secret_commands);
    let (project, workflow) = access.load_stack(&args.stack, &input, context.operation()).await?;
    let mut deployment = Deployment::new(project, workflow);
    deployment.resolve = args.resolve_image.into();
    deployment.pins_volumes = args.pin_volumes;
    deployment.options.rolls_back = args.auto_rollback;
    deployment.options.shows_values = args.show_values;
    deployment.options.prunes = args.prune;
    deployment.options.allows_second_writer = args.allow_second_writer;
    deployment.options.detaches = args.wait.detach;
    deployment.options.is_quiet = args.wait.quiet;
    deployment.options.timeout = Some(args.wait.timeout);
    if args.with_registry_auth {
        let services = deployment.project.services.iter();
        for registry in services.map(|one| image::registry(&one.image)).collect::<BTreeSet<_>>() {
            let credentials = registry_credentials(context, registry).await?;
            deployment.options.credentials.insert(registry.into(), credentials);
        }
    }
    Ok(deployment)
}

/// The output of a deployment.
struct Screen<'a> {
    context: &'a Context,
    args: &'a DeployArgs,
    rollouts: Rollouts,
    /// Whether one line stands for all objects. Scripts get docker's line for each.
    is_summarized: AtomicBool,
    /// The first error of printing, which does not stop the deployment.
    failure: OnceLock<Failure>,
}

impl Screen<'_> {
    fn show(&self, event: RolloutEvent<'_>) {
        self.rollouts.note(event);
        let is_summarized = self.is_summarized.load(Ordering::Relaxed);
        let printed = match event {
            RolloutEvent::Planned(rollout) => self.show_plan(rollout),
            RolloutEvent::Object(step) if !is_summarized || step.action == Action::Prune => {
                print_text(&stack_plan::describe_step(step))
            }
            RolloutEvent::Applied(rollout) if is_summarized => {
                let actions = rollout.plan().steps.iter().map(|step| &step.action);
                print_text(&stack_plan::summarize_actions(actions))
            }
            _ => Ok(()),
        };
        if let Err(failure) = printed {
            self.failure.get_or_init(|| failure);
        }
    }

    fn show_plan(&self, rollout: &Rollout) -> Result<(), Failure> {
        let Self { context, args, .. } = self;
        let plan = rollout.plan();
        if args.dry_run {
            let operations = Operation::of_preparations(rollout.needs());
            let steps = operations.iter().flat_map(Operation::steps);
            let preparations: Vec<_> = steps.map(|(step, _)| step).collect();
            if args.format == Format::Json {
                let steps = stack_plan::to_json(plan, args.prune);
                return print_json_with(json!({"steps": steps, "preparations": preparations}));
            }
            print_lines(preparations)?;
            // Scripts get the names and values of fields.
            return print_text(&match io::stdout().is_terminal() {
                true => stack_plan::format_in_words(plan, true, args.prune),
                false => stack_plan::format_plan(plan, true, args.prune),
            });
        }
        // Programs that read JSON lines get the plan with --dry-run.
        if !args.wait.quiet && matches!(context.global.progress, Progress::Auto | Progress::Plain) {
            let plan = truncate_plan(&stack_plan::format_in_words(plan, false, args.prune));
            // A closed standard error must not stop the deployment.
            let _ = io::stderr().lock().write_all(visible::text(&plan).as_bytes());
        }
        let is_long = plan.steps.len() > SHOWN && io::stdout().is_terminal();
        self.is_summarized.store(is_long, Ordering::Relaxed);
        Ok(())
    }
}

/// The first lines of a plan, and how many follow.
fn truncate_plan(plan: &str) -> String {
    let more = plan.lines().count().saturating_sub(SHOWN);
    if more < 2 {
        return plan.to_owned();
    }
    let shown: String = plan.split_inclusive('\n').take(SHOWN).collect();
    format!("{shown}… and {more} more lines; `--dry-run` shows all\n")
}

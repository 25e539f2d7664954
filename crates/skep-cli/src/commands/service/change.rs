//! Create, update and remove services.

use std::{
    path::Path,
    sync::{Mutex, PoisonError},
};

use futures_util::future::join_all;
use secrecy::SecretString;
use skep_cluster::change::{Change, SwarmServices, update_firewall};
use skep_engine::registry_auth;
use skep_read::limit;
use skep_service::{
    Kind, ServiceError, Services,
    api::{Id, Service},
    find::find,
    make::Resolve,
    spec::{ServiceUpdate, Swapping, env, image},
};
use skep_terminal::reports::rollouts::Rollouts;
use skep_terminal::reports::services::{combine_failures, show_rollback};

use super::watch::{all_converged, submit_rollback, until_converged};
use crate::{
    args::{
        DryRun,
        service::{CreateArgs, ScaleArgs, ServicesArgs, UpdateArgs, Wait, flags::RegistryFlags},
    },
    commands::{dry_run::execute_and_print, print_text},
    context::{Context, docker_config},
    failure::{Exit, Failure},
    input,
};

pub(super) async fn create_service(context: &Context, args: CreateArgs) -> Result<(), Failure> {
    if args.name.len() > 1 {
        return Err(Failure::usage(
            "duplicate --name, which is the service's name: use --cluster for the cluster",
        ));
    }
    let mut env = Vec::new();
    for file in &args.env_file {
        let named = |error| Failure::usage(format!("{}: {error}", file.display()));
        env.extend(env::file(&read_text(file)?, |name| context.environment(name)).map_err(named)?);
    }
    env.extend(resolve_variables(context, &args.env)?);
    let swapping = args.flags.swapping();
    let (service, registry, wait) = args.service(env);
    // Reject invalid options before searching for a manager.
    service.spec(&skep_service::spec::Resolved::default()).map_err(ServiceError::from)?;
    let plain = Services::new(&context.manager().await?);
    let services =
        with_credentials(context, plain, &registry, &service.image).await?.with_swapping(swapping);
    let guarded = SwarmServices::new(services.clone(), context.own_cluster()?);
    let made = guarded
        .create(&service, resolve_mode(&registry), context.operation())
        .submit(context.selection.consent())
        .await?;
    print_text(&format!("{}\n", made.id))?;
    forward_ports(context, &services, [&made.id]).await;
    until_converged(context, &services, &made.id, &wait).await
}

pub(super) async fn update_service(context: &Context, args: UpdateArgs) -> Result<(), Failure> {
    let name = args.service.clone();
    let rollback = args.rollback;
    let env = resolve_variables(context, &args.add.env_add)?;
    let swapping = args.flags.swapping();
    let (mut update, registry, wait) = args.update(env);
    if rollback {
        let alone = update == ServiceUpdate::default()
            && swapping == Swapping::default()
            && !registry.with_registry_auth
            && !registry.no_resolve_image;
        if !alone {
            return Err(Failure::usage("other flags may not be combined with --rollback"));
        }
        return roll_back(context, &name, &wait).await;
    }
    let plain = Services::new(&context.manager().await?);
    let service = plain.service(&name, &context.cancel).await?;
    // A script can remove a port whether it is published or not, as with docker.
    for missing in update.skip_unpublished(&service.spec) {
        context.events.warn("", missing.to_string());
    }
    let image = &service.spec.task_template.container_spec.image;
    let image = update.image.as_deref().unwrap_or(image);
    let services =
        with_credentials(context, plain, &registry, image).await?.with_swapping(swapping);
    let guarded = SwarmServices::new(services.clone(), context.own_cluster()?);
    let change = guarded.update(&service, &update, resolve_mode(&registry), context.operation());
    let made = change.submit(context.selection.consent()).await?;
    print_text(&format!("{name}\n"))?;
    forward_ports(context, &services, [&made.id]).await;
    let ended = until_converged(context, &services, &made.id, &wait).await;
    // The swarm may have rolled the service back to its earlier ports.
    if ended.is_err()
        && !context.cancel.is_cancelled()
        && let Some(cluster) = context.own_cluster()?
        && let Err(error) = update_firewall(&cluster, context.operation()).await
    {
        context.events.warn("", error.to_string());
    }
    ended
}

pub(super) async fn roll_back(context: &Context, name: &str, wait: &Wait) -> Result<(), Failure> {
    let services = context.services().await?;
    let service = services.client().service(name, &context.cancel).await?;
    if !wait.quiet {
        show_rollback(context.session(), services.client(), &service).await;
    }
    let rollback =
        services.roll_back(&service, wait.into(), context.operation().within(wait.timeout));
    submit_rollback(context, services.client(), rollback, &Rollouts::default(), |_| name.to_owned())
        .await
        .map(drop)
}

pub(super) async fn restart_services(
    context: &Context,
    args: &ServicesArgs,
) -> Result<(), Failure> {
    let services = context.services().await?;
    let all = services.client().list(&context.cancel).await?;
    let targets = find_each(&all, &args.services)?;
    let lines = targets.iter().map(|service| service.spec.name.clone());
    submit_each(context, services.restart(&targets, context.operation()), lines).await?;
    let ids = Vec::from_iter(targets.iter().map(|service| service.id.clone()));
    all_converged(context, services.client(), &ids, &args.wait).await
}

pub(super) async fn scale_services(context: &Context, args: ScaleArgs) -> Result<(), Failure> {
    let services = context.services().await?;
    let all = services.client().list(&context.cancel).await?;
    let mut targets: Vec<(&Service, u64)> = Vec::new();
    // Resolve all services before changing any.
    for scale in &args.services {
        let service = find(Kind::Service, &all, &scale.service)?;
        ServiceUpdate::can_scale(&service.spec.mode)
            .map_err(|error| Failure::usage(format!("{}: {error}", scale.service)))?;
        targets.push((service, scale.replicas));
    }
    let lines =
        args.services.iter().map(|scale| format!("{} scaled to {}", scale.service, scale.replicas));
    submit_each(context, services.scale(&targets, context.operation()), lines).await?;
    let waits = targets
        .iter()
        .map(|(one, _)| until_converged(context, services.client(), &one.id, &args.wait));
    combine_failures(join_all(waits).await.into_iter().filter_map(Result::err).collect())
}

pub(super) async fn remove_services(context: &Context, names: &[String]) -> Result<(), Failure> {
    let services = context.services().await?;
    let all = services.client().list(&context.cancel).await?;
    let removal = services.remove(&find_each(&all, names)?, context.operation());
    submit_each(context, removal, names.iter().cloned()).await
}

fn find_each<'s>(all: &'s [Service], names: &[String]) -> Result<Vec<&'s Service>, ServiceError> {
    names.iter().map(|name| find(Kind::Service, all, name)).collect()
}

/// Submits a change of several services, and prints the next of `lines` after each.
async fn submit_each<T>(
    context: &Context,
    change: Change<'_, T>,
    lines: impl Iterator<Item = String> + Send,
) -> Result<(), Failure> {
    let lines = Mutex::new(lines);
    let next = |_: &_, _| lines.lock().unwrap_or_else(PoisonError::into_inner).next();
    execute_and_print(context, DryRun::default(), change, next).await.map(drop)
}

fn resolve_mode(registry: &RegistryFlags) -> Resolve {
    if registry.no_resolve_image { Resolve::Never } else { Resolve::Registry }
}

/// The same services, with credentials for the image's registry if requested.
async fn with_credentials(
    context: &Context,
    services: Services,
    registry: &RegistryFlags,
    image: &str,
) -> Result<Services, Failure> {
    if !registry.with_registry_auth {
        return Ok(services);
    }
    let auth = registry_credentials(context, image::registry(image)).await?;
    Ok(Services::new(&services.engine().with_registry_auth(&auth)))
}

/// The credentials for a registry from docker's configuration.
pub(in crate::commands) async fn registry_credentials(
    context: &Context,
    registry: &str,
) -> Result<SecretString, Failure> {
    let (directory, variable) = (docker_config(), context.environment("DOCKER_AUTH_CONFIG"));
    let (directory, variable) = (directory.as_deref(), variable.as_deref());
    let read = registry_auth::read_with(variable, directory, registry, &context.cancel).await;
    read.map_err(|error| match context.cancel.is_cancelled() {
        true => Failure::new(Exit::Interrupted, "interrupted"),
        false => {
            Failure::of(Exit::Usage, &error).with_fix("renew the credentials with `docker login`")
        }
    })
}

pub(super) fn resolve_variables(
    context: &Context,
    texts: &[String],
) -> Result<Vec<String>, Failure> {
    let variable = |text: &String| env::variable(text, |name| context.environment(name));
    let variables: Result<_, _> = texts.iter().map(variable).collect();
    variables.map_err(|error| Failure::usage(error.to_string()))
}

fn read_text(file: &Path) -> Result<String, Failure> {
    skep_read::lines(file, limit::ENV_FILE, limit::ENV_LINE)
        .map_err(|error| input::read_error(file, &error))
}

/// Forwards services' published ports to this host, if the driver needs that.
pub(in crate::commands) async fn forward_ports(
    context: &Context,
    services: &Services,
    ids: impl IntoIterator<Item = &Id>,
) {
    if context.global.engine.is_none()
        && let Ok(cluster) = context.cluster()
    {
        cluster.publish_services(services, ids, context.operation()).await;
    }
}

//! Create, update and remove services.

use std::path::Path;

use futures_util::future::join_all;
use secrecy::SecretString;
use skep_engine::registry_auth;
use skep_read::limit;
use skep_service::{
    Kind, ServiceError, Services,
    api::{Id, Mode, Service},
    find::find,
    make::{Made, Resolve},
    spec::{ServiceUpdate, Swapping, env, image},
};

use super::watch::{all_converged, combine_failures, show_rollback, until_converged};
use crate::{
    args::service::{CreateArgs, ScaleArgs, ServicesArgs, UpdateArgs, Wait, flags::RegistryFlags},
    commands::{
        interruptions::{warn_of_new_tasks, warn_of_removed_services},
        print_text, routes,
    },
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
    let spec =
        service.spec(&skep_service::spec::Resolved::default()).map_err(ServiceError::from)?;
    let plain = Services::new(&context.manager().await?);
    let services = with_credentials(context, plain, &registry, &service.image).await?;
    let services = services.with_swapping(swapping);
    if let Ok(new) = serde_json::from_value(serde_json::json!({"Spec": spec}))
        && has_mounts(&new)
    {
        warn_of_new_tasks(context, &services, &[&new], false).await;
    }
    let made = services.create(&service, resolve_mode(&registry), &context.cancel).await?;
    emit_warnings(context, &made);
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
    let made = services.update(&service, &update, resolve_mode(&registry), &context.cancel).await?;
    emit_warnings(context, &made);
    warn_of_update(context, &services, &service).await;
    print_text(&format!("{name}\n"))?;
    forward_ports(context, &services, [&made.id]).await;
    until_converged(context, &services, &made.id, &wait).await
}

pub(super) async fn roll_back(context: &Context, name: &str, wait: &Wait) -> Result<(), Failure> {
    let services = Services::new(&context.manager().await?);
    let service = services.service(name, &context.cancel).await?;
    if !wait.quiet {
        show_rollback(context, &services, &service).await;
    }
    let rolled_back = std::slice::from_ref(&service);
    let routes = routes::RouteRollback::begin(context, &services, rolled_back).await?;
    let made = services.roll_back(&service.id, &context.cancel).await?;
    emit_warnings(context, &made);
    warn_of_update(context, &services, &service).await;
    print_text(&format!("{name}\n"))?;
    until_converged(context, &services, &service.id, wait).await?;
    routes.finish(context, wait).await
}

pub(super) async fn restart_services(
    context: &Context,
    args: &ServicesArgs,
) -> Result<(), Failure> {
    let services = Services::new(&context.manager().await?);
    let all = services.list(&context.cancel).await?;
    let targets: Vec<_> = args
        .services
        .iter()
        .map(|name| find(Kind::Service, &all, name))
        .collect::<Result<_, _>>()?;
    warn_of_new_tasks(context, &services, &targets, true).await;
    let (update, mut ids) = (ServiceUpdate { force: true, ..ServiceUpdate::default() }, Vec::new());
    for service in targets {
        let made = services.update(service, &update, Resolve::Never, &context.cancel).await;
        ids.push(made.map_err(|error| Failure::partly(error, ids.len()))?.id);
        print_text(&format!("{}\n", service.spec.name))?;
    }
    all_converged(context, &services, &ids, &args.wait).await
}

pub(super) async fn scale_services(context: &Context, args: ScaleArgs) -> Result<(), Failure> {
    let services = Services::new(&context.manager().await?);
    let all = services.list(&context.cancel).await?;
    let mut targets: Vec<(&Service, u64)> = Vec::new();
    // Resolve all services before changing any.
    for scale in &args.services {
        let service = find(Kind::Service, &all, &scale.service)?;
        ServiceUpdate::can_scale(&service.spec.mode)
            .map_err(|error| Failure::usage(format!("{}: {error}", scale.service)))?;
        targets.push((service, scale.replicas));
    }
    let mut grown = Vec::new();
    for (service, count) in &targets {
        let Mode::Replicated { replicas } = service.spec.mode else { continue };
        if *count > replicas.unwrap_or(1) && has_mounts(service) {
            let mut service = (*service).clone();
            service.spec.mode = Mode::Replicated { replicas: Some(*count) };
            grown.push(service);
        }
    }
    if !grown.is_empty() {
        warn_of_new_tasks(context, &services, &Vec::from_iter(&grown), false).await;
    }
    for (place, ((service, count), scale)) in targets.iter().zip(&args.services).enumerate() {
        let made = services.scale(&service.id, *count, &context.cancel).await;
        let made = made.map_err(|error| Failure::partly(error, place))?;
        emit_warnings(context, &made);
        print_text(&format!("{} scaled to {count}\n", scale.service))?;
    }
    let waits =
        targets.iter().map(|(one, _)| until_converged(context, &services, &one.id, &args.wait));
    combine_failures(join_all(waits).await.into_iter().filter_map(Result::err).collect())
}

pub(super) async fn remove_services(context: &Context, args: &[String]) -> Result<(), Failure> {
    let services = Services::new(&context.manager().await?);
    let all = services.list(&context.cancel).await?;
    let targets: Vec<_> =
        args.iter().map(|name| find(Kind::Service, &all, name)).collect::<Result<_, _>>()?;
    warn_of_removed_services(context, &services, |one| targets.iter().any(|own| own.id == one.id))
        .await;
    for (place, (service, name)) in targets.iter().zip(args).enumerate() {
        let removed = services.remove(&service.id, &context.cancel).await;
        removed.map_err(|error| Failure::partly(error, place))?;
        print_text(&format!("{name}\n"))?;
    }
    routes::finish_removal(context, &targets).await
}

/// Names the data that the new tasks of a changed service lack. Only the engine knows what it has made of the change.
async fn warn_of_update(context: &Context, services: &Services, before: &Service) {
    // The wait that follows reports a manager that does not answer.
    let Ok(after) = services.service(before.id.as_str(), &context.cancel).await else { return };
    let (old, new) = (&before.spec.task_template, &after.spec.task_template);
    let replaces = old.container_spec != new.container_spec || old.force_update != new.force_update;
    let places = old.placement != new.placement || before.spec.mode != after.spec.mode;
    if replaces || places && has_mounts(&after) {
        warn_of_new_tasks(context, services, &[&after], replaces).await;
    }
}

fn has_mounts(service: &Service) -> bool {
    service.spec.task_template.container_spec.rest.contains_key("Mounts")
}

fn emit_warnings(context: &Context, made: &Made) {
    for warning in &made.warnings {
        context.events.warn("", warning.trim_end());
    }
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

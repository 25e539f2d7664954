//! `skep dashboard --deploy`: the dashboard as a service of the swarm, also for other hosts.

use std::{env, time::UNIX_EPOCH};

use clap::{Args as _, FromArgMatches as _};
use secrecy::ExposeSecret as _;
use skep_cluster::{Cluster, connect::answers::Scope, images};
use skep_dashboard::RemoteAccess;
use skep_model::Role;
use skep_service::{
    Services,
    make::Resolve,
    objects::{NewObject, Object, ObjectKind::Secret},
};

use crate::{
    args::{service::CreateArgs, view},
    commands::{
        image, print,
        service::{make::forward, watch::until_converged},
    },
    context::Context,
    failure::Failure,
};

/// The service's name.
const NAME: &str = "skep-dashboard";

/// Label of the service and its secret.
const LABEL: &str = "skep.dashboard";

/// The default port.
const PORT: u16 = 8443;

/// Creates the service, and replaces an earlier one.
pub(super) async fn deploy(context: &Context, args: &view::Dashboard) -> Result<(), Failure> {
    let cluster = own_cluster(context)?;
    let services = Services::new(&context.manager().await?);
    let machines = cluster.record().machines.iter();
    let managers: Vec<_> = machines.filter(|one| one.role == Some(Role::Manager)).collect();
    let names: Vec<String> = managers.iter().map(|one| one.name.to_string()).collect();
    let image = format!("skep:{}", env!("CARGO_PKG_VERSION"));
    let program = env::current_exe()?;
    let source = images::of_program(cluster.home(), &program, &image, context.operation()).await?;
    let scope = Scope { cluster: &cluster, machines: &names, context: context.operation() };
    image::sort(images::load(scope, &[source]).await?, "skep's image is missing").1?;

    let issued = cluster.certify()?;
    let (entry, password) = RemoteAccess::new(issued.certificate_pem, &issued.key_pem)?;
    let old = secrets(context, &services).await?;
    let now = context.now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let secret = NewObject {
        name: format!("{NAME}-{now}"),
        labels: vec![LABEL.parse().map_err(|error| Failure::failed(format!("{error}")))?],
        data: entry.to_json()?.expose_secret().as_bytes().to_vec().into(),
        driver: None,
        template_driver: None,
    };
    services.create_object(Secret, &secret, &context.cancel).await?;

    let has_mesh = match managers.first() {
        Some(machine) => cluster.has_ipvs(machine, &context.cancel).await?,
        None => true,
    };
    let port = args.port.unwrap_or(PORT);
    let arguments =
        arguments(args, &secret.name, &image, port, has_mesh, cluster.record().name.as_str());
    let command = CreateArgs::augment_args(clap::Command::new("create").no_binary_name(true));
    let created = command.try_get_matches_from(arguments);
    let created = created.and_then(|matches| CreateArgs::from_arg_matches(&matches));
    let created = created.map_err(|error| Failure::usage(error.to_string()))?;
    let (service, _, wait) = created.service(Vec::new());
    remove_service(context, &services).await?;
    let made = services.create(&service, Resolve::Never, &context.cancel).await?;
    forward(context, &services, [&made.id]).await;
    // Before anything else can fail, because only the password's digest is stored.
    let addresses = addresses(context, &names, port);
    let lines = addresses.as_deref().unwrap_or_default();
    print(&format!("{lines}Password: {}\n", password.expose_secret()))?;
    context.say(
        "Log in with any user name. The password is shown only once; run --deploy again to replace it.\n\
         The certificate is signed by skep's own CA: `skep env` shows the path of its ca.pem.",
    );
    addresses?;
    until_converged(context, &services, &made.id, &wait).await?;
    remove_secrets(context, &services, &old).await
}

/// The dashboard's address on each manager, one per line.
fn addresses(context: &Context, managers: &[String], port: u16) -> Result<String, Failure> {
    // `forward` has changed the record: read the ports from the new one.
    let cluster = context.cluster()?;
    let line = |name: &String| {
        let address = cluster.published_address(cluster.machine(name)?, port)?;
        Ok(format!("https://{address}\n"))
    };
    managers.iter().map(line).collect()
}

/// Removes the service and its secrets.
pub(super) async fn remove(context: &Context) -> Result<(), Failure> {
    let services = Services::new(&context.manager().await?);
    let old = secrets(context, &services).await?;
    if !remove_service(context, &services).await? {
        context.say("No deployed dashboard found.");
    }
    remove_secrets(context, &services, &old).await
}

fn own_cluster(context: &Context) -> Result<Cluster, Failure> {
    match &context.global.engine {
        None => context.cluster(),
        Some(_) => Err(Failure::usage("--deploy needs a cluster managed by skep, not --engine")
            .with_fix("add existing machines with `skep machine import`")),
    }
}

/// Arguments for `skep service create`. Without a routing mesh, the service runs on each manager.
fn arguments(
    args: &view::Dashboard,
    secret: &str,
    image: &str,
    port: u16,
    has_mesh: bool,
    title: &str,
) -> Vec<String> {
    let (mode, publish) = if has_mesh { ("replicated", "ingress") } else { ("global", "host") };
    let mut arguments = format!(
        "--quiet --name {NAME} --label {LABEL} --constraint node.role==manager --mode {mode} \
         --publish mode={publish},published={port},target={PORT} --secret source={secret},target=entry \
         --mount type=bind,source=/var/run/docker.sock,target=/var/run/docker.sock {image} \
         --engine unix:///var/run/docker.sock dashboard --entry /run/secrets/entry --port {PORT} --title {title}"
    );
    if args.allow_changes {
        arguments.push_str(" --allow-changes");
    }
    let probes = args.probe.iter().flat_map(|service| ["--probe".to_owned(), service.clone()]);
    arguments.split_whitespace().map(str::to_owned).chain(probes).collect()
}

async fn secrets(context: &Context, services: &Services) -> Result<Vec<Object>, Failure> {
    Ok(services.objects(Secret, &[("label", LABEL)], &context.cancel).await?)
}

async fn remove_secrets(
    context: &Context,
    services: &Services,
    all: &[Object],
) -> Result<(), Failure> {
    for secret in all {
        services.remove_object(Secret, &secret.id, &context.cancel).await?;
    }
    Ok(())
}

/// Removes the service, and returns whether it existed. A service of that name without our label
/// stays.
async fn remove_service(context: &Context, services: &Services) -> Result<bool, Failure> {
    let all = services.list(&context.cancel).await?;
    let own = all.iter().find(|one| one.spec.name == NAME && one.spec.labels.contains_key(LABEL));
    if let Some(service) = own {
        services.remove(&service.id, &context.cancel).await?;
    }
    Ok(own.is_some())
}

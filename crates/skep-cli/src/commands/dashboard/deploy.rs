//! `skep dashboard --deploy`: the dashboard as a service of the swarm, also for other hosts.

use std::env;

use secrecy::ExposeSecret as _;
use skep_cluster::{Cluster, change::update_firewall};
use skep_dashboard::deploy::{
    self, ACCESS_FILE, CONTAINER_PORT, DeployError, Deployment, ENGINE_SOCKET,
};
use skep_service::Services;
use skep_terminal::reports::images::split_results;

use crate::{
    args::{service::Wait, view},
    commands::{print_text, service::watch::until_converged},
    context::Context,
    failure::Failure,
    timeouts::read_convergence_timeout,
};

/// Creates the service, and replaces an earlier one.
pub(super) async fn deploy_dashboard(
    context: &Context,
    args: &view::Dashboard,
) -> Result<(), Failure> {
    let cluster = own_cluster(context)?;
    let services = Services::new(&context.manager().await?);
    let (image, operation) = (format!("skep:{}", env!("CARGO_PKG_VERSION")), context.operation());
    let loaded = deploy::load_image(&cluster, &env::current_exe()?, &image, operation).await?;
    split_results(loaded, "skep's image is missing").1?;

    let port = args.port.unwrap_or(CONTAINER_PORT);
    let args = build_container_args(args, cluster.record().name.as_str());
    let deployment = Deployment { image, args, port };
    let deployed = deploy::deploy(&cluster, &services, deployment, context.now(), operation)
        .await
        .map_err(to_failure)?;
    // Before anything else can fail, because only the password's digest is stored.
    let addresses = deploy::list_addresses(&cluster, port);
    let lines: String = addresses.iter().flatten().map(|one| format!("https://{one}\n")).collect();
    print_text(&format!("{lines}Password: {}\n", deployed.password.expose_secret()))?;
    let authority = cluster.home().layout().certs().join(skep_pki::store::AUTHORITY);
    context.say(&format!(
        "Log in with any user name. The password is shown only once; run --deploy again to replace it.\n\
         The certificate is signed by skep's own CA: {}",
        authority.display()
    ));
    addresses?;
    let wait = Wait { detach: false, quiet: true, timeout: read_convergence_timeout() };
    until_converged(context, &services, &deployed.service, &wait).await?;
    Ok(deployed.remove_old_secrets(&services, &context.cancel).await?)
}

/// Removes the service and its secrets.
pub(super) async fn remove_dashboard(context: &Context) -> Result<(), Failure> {
    let services = Services::new(&context.manager().await?);
    if !deploy::remove(&services, &context.cancel).await? {
        context.say("No deployed dashboard found.");
    }
    if let Some(cluster) = context.own_cluster()? {
        update_firewall(&cluster, context.operation()).await?;
    }
    Ok(())
}

fn own_cluster(context: &Context) -> Result<Cluster, Failure> {
    match &context.global.engine {
        None => context.cluster(),
        Some(_) => Err(Failure::usage("--deploy needs a cluster managed by skep, not --engine")
            .with_fix("add existing machines with `skep machine import`")),
    }
}

/// The command line of this program in the service's container.
fn build_container_args(args: &view::Dashboard, title: &str) -> Vec<String> {
    let (engine, port) = (format!("unix://{ENGINE_SOCKET}"), CONTAINER_PORT.to_string());
    let mut words = vec!["--engine", &engine, "dashboard", "--entry", ACCESS_FILE];
    words.extend(["--port", &port, "--title", title]);
    words.extend(args.allow_changes.then_some("--allow-changes"));
    words.extend(args.probe.iter().flat_map(|service| ["--probe", service]));
    words.into_iter().map(str::to_owned).collect()
}

fn to_failure(error: DeployError) -> Failure {
    match error {
        DeployError::Cluster(error) => error.into(),
        DeployError::Service(error) => error.into(),
        DeployError::Password(error) => error.into(),
        error => Failure::usage(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::args::{Cli, Command};

    #[test]
    fn the_container_gets_the_options_of_the_command() {
        let typed = ["skep", "dashboard", "--deploy", "--allow-changes", "--probe", "web"];
        let Command::Dashboard(args) = Cli::parse_from(typed).command else { panic!() };
        let words = build_container_args(&args, "lab");
        assert_eq!(
            words.join(" "),
            "--engine unix:///var/run/docker.sock dashboard --entry /run/secrets/entry --port 8443 \
             --title lab --allow-changes --probe web"
        );
        Cli::try_parse_from(["skep".to_owned()].into_iter().chain(words)).unwrap();
    }
}

//! `skep network …`: the same commands as `docker network`.

use skep_cluster::overlay::read_settings;
use skep_engine::ApiVersion;
use skep_model::natural;
use skep_service::{
    Kind, ServiceError, Services,
    api::Id,
    find::find,
    objects::network::{Attachment, Network as Found, NewNetwork},
};

use super::{inspect::Inspected, print_list, print_text};
use crate::{
    args::{
        format::InspectFormat,
        network::{ConnectArgs, CreateNetwork, LsNetworks, Network},
    },
    context::Context,
    failure::Failure,
    filters,
    screens::{docker_json, go_types, objects_ls},
};

pub(super) async fn run(context: &Context, command: Network) -> Result<(), Failure> {
    match command {
        Network::Create(args) => create_network(context, *args).await,
        Network::Ls(args) => list_networks(context, &args).await,
        Network::Inspect { networks, format, verbose } => {
            inspect_networks(context, &networks, &format.unwrap_or_default(), verbose).await
        }
        Network::Connect(args) => connect_container(context, *args).await,
        Network::Disconnect { network, container, force } => {
            let services = Services::new(&context.manager().await?);
            let network = find_network(context, &services, network).await?;
            Ok(services.disconnect(&network, &container, force, &context.cancel).await?)
        }
        Network::Prune { filter, force: _ } => prune_networks(context, &filter).await,
        Network::Rm { networks, force, ingress } => {
            remove_networks(context, &networks, force, ingress).await
        }
    }
}

/// Finds a network by name or ID.
async fn find_network(context: &Context, services: &Services, name: String) -> Result<Id, Failure> {
    let found = services.find_networks(std::slice::from_ref(&name), &context.cancel).await?;
    let unknown = || ServiceError::Unknown { kind: Kind::Network, name };
    Ok(found.into_iter().next().ok_or_else(unknown)?.id)
}

async fn inspect_networks(
    context: &Context,
    names: &[String],
    format: &InspectFormat,
    verbose: bool,
) -> Result<(), Failure> {
    let services = Services::new(&context.manager().await?);
    let all = services.networks(&[], &context.cancel).await?;
    let mut inspected = Inspected::default();
    for name in names {
        match find(Kind::Network, &all, name) {
            Ok(one) => {
                let network = services.inspect_network(&one.id, verbose, &context.cancel).await?;
                inspected.found.push(network);
            }
            Err(error) => inspected.missing.push(error.to_string()),
        }
    }
    inspected.print(format, &go_types::NETWORK, docker_json)
}

async fn connect_container(context: &Context, args: ConnectArgs) -> Result<(), Failure> {
    let attachment = Attachment {
        aliases: args.alias,
        driver_options: args.driver_opt,
        ipv4: args.ip,
        ipv6: args.ip6,
        links: args.link,
        link_local: args.link_local_ip,
        gateway_priority: args.gw_priority,
    };
    let services = Services::new(&context.manager().await?);
    require_flag_support(&services, "--gw-priority", args.gw_priority.is_some())?;
    let network = find_network(context, &services, args.network).await?;
    Ok(services.connect(&network, &args.container, &attachment, &context.cancel).await?)
}

async fn prune_networks(context: &Context, filter: &[String]) -> Result<(), Failure> {
    let filters = filters::parse_for_prune(filter)?;
    let services = Services::new(&context.manager().await?);
    let removed = services.prune_networks(&filters, &context.cancel).await?;
    if removed.is_empty() {
        return Ok(());
    }
    print_text(&format!("Deleted Networks:\n{}\n\n", removed.join("\n")))
}

/// Rejects flags of Docker 28 that older engines silently ignore.
fn require_flag_support(services: &Services, flag: &str, is_given: bool) -> Result<(), Failure> {
    const SINCE: ApiVersion = ApiVersion { major: 1, minor: 48 };
    let found = services.engine().api_version();
    if !is_given || found >= SINCE {
        return Ok(());
    }
    Err(Failure::usage(format!("{flag} needs engine API {SINCE}; this engine has {found}")))
}

async fn create_network(context: &Context, args: CreateNetwork) -> Result<(), Failure> {
    let new = NewNetwork {
        name: args.name,
        driver: args.driver,
        options: args.opt,
        labels: args.label,
        subnets: args.subnet,
        ranges: args.ip_range,
        gateways: args.gateway,
        internal: args.internal,
        attachable: args.attachable,
        ingress: args.ingress,
        ipv4: args.ipv4,
        ipv6: args.ipv6,
        scope: args.scope,
        config_only: args.config_only,
        config_from: args.config_from,
        ipam_driver: args.ipam_driver,
        ipam_options: args.ipam_opt,
        reserved: args.aux_address,
    };
    let mut json = new.to_json().map_err(|error| Failure::usage(error.to_string()))?;
    let services = Services::new(&context.manager().await?);
    if let Some(cluster) = context.own_cluster()? {
        read_settings(&cluster, services.engine(), &context.cancel).await?.add_options(&mut json);
    }
    require_flag_support(&services, "--ipv4", args.ipv4.is_some())?;
    let id = services.create_network(&json, &context.cancel).await?;
    print_text(&format!("{id}\n"))
}

async fn list_networks(context: &Context, args: &LsNetworks) -> Result<(), Failure> {
    let filters = filters::parse(&args.filter, &filters::NETWORKS)?;
    let services = Services::new(&context.manager().await?);
    let mut all = services.networks(&filters, &context.cancel).await?;
    all.sort_by(|one, other| natural(&one.name, &other.name));
    let fields = |one: &Found| objects_ls::network_fields(one, args.no_trunc);
    print_list(&objects_ls::NETWORKS, &args.listing, &all, fields, objects_ls::network_json)
}

async fn remove_networks(
    context: &Context,
    names: &[String],
    force: bool,
    ingress: bool,
) -> Result<(), Failure> {
    let services = Services::new(&context.manager().await?);
    let mut targets = Vec::new();
    for name in names {
        let found = services.find_networks(std::slice::from_ref(name), &context.cancel).await;
        match found {
            Ok(networks) => targets.extend(networks.into_iter().map(|network| (network, name))),
            Err(ServiceError::Unknown { .. }) if force => {}
            Err(error) => return Err(error.into()),
        }
    }
    if let Some((_, name)) = targets.iter().find(|(network, _)| network.ingress && !ingress) {
        let text = format!(
            "{name} is the routing mesh network: removing it closes all published \
                            ports"
        );
        return Err(Failure::preflight(text).with_fix("use --ingress to remove it anyway"));
    }
    for (place, (network, name)) in targets.iter().enumerate() {
        let removed = services.remove_network(&network.id, &context.cancel).await;
        removed.map_err(|error| Failure::partly(error, place))?;
        print_text(&format!("{name}\n"))?;
    }
    Ok(())
}

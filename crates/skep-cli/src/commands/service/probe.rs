//! Sends requests to a service on every machine.

use std::net::{IpAddr, SocketAddr};

use skep_cluster::{Cluster, proxy::read_local_root, store::network::NetworkSettings};
use skep_model::Reason;
use skep_service::{
    Services,
    probe::{AskError, NodePort, PortError, Probe, ProbeError, ProbeRequest},
    routes::{PROXY_SERVICE, Route},
};
use skep_terminal::probe_report::ProbeReport;
use tokio_util::sync::CancellationToken;

use crate::{
    advice::format_reason,
    args::{Format, service::ProbeArgs},
    commands::{print_json_with, print_text},
    context::Context,
    failure::{Exit, Failure, line_of, one_line},
    persona::Persona,
};

pub(super) async fn probe_service(context: &Context, args: &ProbeArgs) -> Result<(), Failure> {
    let mut ask = build_request(args, &args.path)?;
    let services = Services::new(&context.manager().await?);
    // Open the record now, because it must contain the ports that were just forwarded.
    let cluster = context.own_cluster()?;
    let cluster = cluster.as_ref();
    let (probe, route) = open_probe(context, &services, args).await?;
    if let Some(route) = &route {
        if args.path == "/" && !route.path.is_empty() {
            // Another service answers at `/`.
            ask = build_request(args, &route.path)?;
        }
        let host = args.host.as_ref().unwrap_or(&route.hosts[0]);
        ask = Box::pin(prepare_https(context, &probe, cluster, ask, host)).await?;
    }
    let report = send_requests(context, args, &probe, cluster, &ask).await?;
    match args.format {
        Format::Table => print_text(&report.to_text())?,
        Format::Json => print_json_with(report.to_json())?,
    }
    let Some(message) = report.describe_failure() else { return Ok(()) };
    let mut failure = Failure::new(Exit::NotConverged, message);
    failure.causes = report.problems.into_iter().map(Into::into).collect();
    failure.causes.dedup();
    Err(failure)
}

/// Returns the probe of a service, and its route if the requests go through the proxy.
async fn open_probe<'s>(
    context: &Context,
    services: &'s Services,
    args: &ProbeArgs,
) -> Result<(Probe<'s>, Option<Route>), Failure> {
    let cancel = &context.cancel;
    let service = services.service(&args.service, cancel).await?;
    let route = Route::of_service(&service).filter(|_| args.port.is_none());
    let probe = match &route {
        Some(_) => Probe::through_proxy(services, service.clone(), cancel).await,
        None => Probe::of(services, &args.service, args.port, cancel).await,
    };
    let probe = probe.map_err(|error| match error {
        ProbeError::Service(error) => error.into(),
        ProbeError::Port(error) => no_port(&error),
    })?;
    let port = probe.published_port();
    if let Some(cluster) = context.own_cluster()?.filter(|_| route.is_none())
        && let Ok(network) = NetworkSettings::load(cluster.home(), &cluster.record().name)
        && network.closes(&service, port)
    {
        context.events.warn("", "the firewall only lets nodes reach this port");
    }
    if !args.watch
        && let Some(reason) = probe.no_task()
    {
        return Err(Failure::new(Exit::NotConverged, reason)
            .with_fix(format!("`skep service ps {}` shows the reason", args.service)));
    }
    Ok((probe, route))
}

async fn send_requests(
    context: &Context,
    args: &ProbeArgs,
    probe: &Probe<'_>,
    cluster: Option<&Cluster>,
    ask: &ProbeRequest,
) -> Result<ProbeReport, Failure> {
    let reach = |place: &NodePort, port| node_address(cluster, place, port);
    let operation = context.operation();
    let (lines, watched) = if args.watch {
        let watch = probe.watch(ask, args.rate.into(), args.duration, reach, operation);
        let (lines, watched) = Box::pin(watch).await;
        if let Some(Err(error)) = &watched.ended
            && !error.is_cancelled()
        {
            context.events.warn("", format!("the probe failed: {}", one_line(error)));
        }
        (lines, Some(watched))
    } else {
        let concurrency = usize::try_from(args.concurrency).unwrap_or(usize::MAX);
        let lines = probe.count(ask, args.requests, concurrency, reach, operation).await;
        (lines.ok_or_else(|| Failure::new(Exit::Interrupted, "interrupted"))?, None)
    };
    let problems = probe.problems(&lines, async |node| has_ipvs(cluster?, node).await).await;
    let problems = problems.iter().map(|one| format_reason(one, Persona::Skep)).collect();
    Ok(ProbeReport {
        service: probe.service().to_owned(),
        header: args.header.clone(),
        lines,
        watched,
        problems,
    })
}

/// Returns the request for `host` over HTTPS, if the proxy runs and has a valid certificate for it.
async fn prepare_https(
    context: &Context,
    probe: &Probe<'_>,
    cluster: Option<&Cluster>,
    ask: ProbeRequest,
    host: &str,
) -> Result<ProbeRequest, Failure> {
    let Some(entrance) = probe.list_ports().into_iter().find(|place| place.port.is_some()) else {
        return Err(Failure::new(Exit::NotConverged, "the proxy has no running task")
            .with_fix(format!("`skep service ps {PROXY_SERVICE}` shows the reason")));
    };
    let access = context.reach_nodes().await?;
    // Certificates of other CAs are valid without it.
    let root = read_local_root(&access, &context.cancel).await;
    let ask = ask.with_tls(host, root.as_deref().unwrap_or_default());
    let ask = ask.map_err(|error| Failure::usage(error.to_string()))?;
    if let Ok(address) = node_address(cluster, &entrance, 443)
        && let Some(error) = ask.find_tls_error(address).await
    {
        if let Err(unread) = &root {
            context
                .events
                .warn("", format!("cannot read the proxy's own CA: {}", one_line(unread)));
        }
        return Err(Failure::new(
            Exit::NotConverged,
            format!("https://{host} at {}: {error}", entrance.node),
        )
        .with_fix("`skep status --check` shows failed orders; SSL_CERT_FILE names a CA to trust"));
    }
    Ok(ask)
}

/// Converts the options to a request.
fn build_request(args: &ProbeArgs, path: &str) -> Result<ProbeRequest, Failure> {
    let wrong = |error: AskError| Failure::usage(error.to_string());
    let ask = ProbeRequest::new(&args.method, path, &args.header, args.timeout).map_err(wrong)?;
    let ask = match &args.host {
        Some(host) => ask.with_host(host).map_err(wrong)?,
        None => ask,
    };
    args.expect.iter().try_fold(ask, |ask, text| ask.expecting(text).map_err(wrong))
}

fn no_port(error: &PortError) -> Failure {
    let failure = Failure::usage(error.to_string());
    match error {
        PortError::None { service } => failure.with_fix(format!(
            "publish one: `skep service update --publish-add 8080:80 {service}`"
        )),
        PortError::Several { .. } | PortError::Unknown { .. } => {
            failure.with_fix("choose one with --port")
        }
        _ => Failure::failed(error.to_string()),
    }
}

/// The address at which this host reaches a port of a node.
pub(crate) fn node_address(
    cluster: Option<&Cluster>,
    place: &NodePort,
    port: u16,
) -> Result<SocketAddr, Reason> {
    let Some(cluster) = cluster else {
        let unknown = |_| Reason::from(format!("{}: no known address", place.node));
        let address: IpAddr = place.address.parse().map_err(unknown)?;
        // A single manager may have no address for itself.
        let address = if address.is_unspecified() { [127, 0, 0, 1].into() } else { address };
        return Ok(SocketAddr::new(address, port));
    };
    let machine = cluster.machine(&place.node);
    let address = machine.and_then(|machine| cluster.published_address(machine, port));
    address.map_err(|error| line_of(&error))
}

async fn has_ipvs(cluster: &Cluster, node: &str) -> Option<bool> {
    let machine = cluster.machine(node).ok()?;
    // `None` is unknown, and only omits a hint.
    cluster.has_ipvs(machine, &CancellationToken::new()).await.ok()
}

//! `skep dashboard`: a live view of the swarm in the browser.

mod deploy;

use std::{
    io::{self, IsTerminal as _, Write as _},
    path::Path,
    sync::Arc,
    time::Duration,
};

use skep_cluster::{Cluster, file, state::usage::Monitor};
use skep_dashboard::{Dashboard, Options, ProgramRequest, Programs, RemoteAccess, Report};
use skep_read::limit;
use skep_view::{Live, metrics::Lifetime, probe::NodePort};
use tokio::{sync::watch, time::sleep};

use super::{live, print_text, service::probe::node_address, this_program};
use crate::{
    args::view,
    context::Context,
    failure::{Failure, line_of},
    input,
};

/// Interval for reading what only the machines know.
const READING_INTERVAL: Duration = Duration::from_secs(120);

/// The pause between samples of processors and memory. A dashboard can run for weeks.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);

pub(super) async fn run(context: &Context, args: &view::Dashboard) -> Result<(), Failure> {
    if args.deploy {
        return Box::pin(deploy::deploy_dashboard(context, args)).await;
    }
    if args.remove {
        return deploy::remove_dashboard(context).await;
    }
    // Fail here, not in the browser, if the cluster does not exist.
    context.manager().await?;
    let cluster = context.own_cluster()?;
    let (sender, certificates) = watch::channel(Vec::new());
    let options = to_options(context, args, cluster.clone(), certificates)?;
    let port = args.port.unwrap_or_default();
    let opened = match &args.entry {
        None => Dashboard::open(port, options).await,
        Some(file) => Dashboard::open_to_all(port, remote_access(file)?, options).await,
    };
    let dashboard = opened.map_err(|error| cannot_listen(port, &error))?.with_cluster(cluster);
    if let Some(address) = dashboard.address() {
        print_text(&format!("{address}\n"))?;
    }
    if io::stderr().is_terminal() {
        // This is only a hint.
        let _ = writeln!(io::stderr(), "Open this address in a browser. Press Ctrl-C to stop.");
    }
    let shown = Live::default();
    // Each address is valid for one browser.
    let next = |address: String| drop(print_text(&format!("{address}\n")));
    let served = dashboard.serve(&shown, next, &context.cancel);
    let kept = shown.keep(
        async || live::find_manager(context).await,
        || current_timestamp(context),
        &context.cancel,
    );
    let kept = Box::pin(kept);
    let looked =
        Box::pin(context.cancel.run_until_cancelled(read_machines(context, &shown, &sender)));
    let mut monitor = Monitor::default();
    let measured = live::keep_usage(context, &mut monitor, shown.usage(), SAMPLE_INTERVAL);
    let (served, (), _, ()) = tokio::join!(served, kept, looked, measured);
    Ok(served?)
}

fn to_options(
    context: &Context,
    args: &view::Dashboard,
    cluster: Option<Cluster>,
    certificates: watch::Receiver<Vec<Lifetime>>,
) -> Result<Options, Failure> {
    let programs = cluster.as_ref().map(own_program).transpose()?;
    let has_plan = cluster.as_ref().is_some_and(|cluster| context.selection.has_file_of(cluster));
    let reach = move |place: &NodePort, port| {
        // Machines and forwarded ports may have changed since the dashboard started.
        let open = |cluster: &Cluster| Cluster::open(cluster.home(), &cluster.record().name);
        let cluster = cluster.as_ref().map(open).transpose().map_err(|error| line_of(&error))?;
        node_address(cluster.as_ref(), place, port)
    };
    Ok(Options {
        title: args.title.clone().map_or_else(|| live::view_title(context), Ok)?,
        allows_changes: args.allow_changes,
        opens_metrics: args.open_metrics,
        reach: Some(Arc::new(reach)),
        probed: args.probe.clone(),
        programs,
        has_plan,
        certificates: Some(certificates),
    })
}

/// Takes the readings regularly.
async fn read_machines(context: &Context, shown: &Live, sender: &watch::Sender<Vec<Lifetime>>) {
    loop {
        let readings = live::read_cluster(context).await;
        sender.send_replace(live::list_lifetimes(&readings));
        shown.set_readings(readings);
        sleep(READING_INTERVAL).await;
    }
}

fn remote_access(file: &Path) -> Result<RemoteAccess, Failure> {
    let text =
        skep_read::text(file, limit::RECORD).map_err(|error| input::read_error(file, &error))?;
    RemoteAccess::from_json(&text)
        .map_err(|error| Failure::usage(format!("{}: {error}", file.display())))
}

/// Runs this program for reports and shells.
fn own_program(cluster: &Cluster) -> Result<Arc<Programs>, Failure> {
    let skep = this_program(cluster.home(), Some(cluster))?;
    // A node's name may start with `-`.
    Ok(Arc::new(move |request| match request {
        ProgramRequest::Plan => skep.clone().args(["plan", "--file", file::NAME]),
        ProgramRequest::Report(Report::Console, node) => skep.clone().args(["logs", "--", node]),
        ProgramRequest::Report(Report::Certificates, node) => {
            skep.clone().args(["cert", "ls"]).arg(format!("--machine={node}"))
        }
        ProgramRequest::Report(Report::Images, node) => {
            skep.clone().args(["image", "ls"]).arg(format!("--machine={node}"))
        }
        ProgramRequest::Report(Report::Volumes, node) => {
            skep.clone().args(["ssh", "--", node, "docker", "volume", "ls"])
        }
        ProgramRequest::NodeShell(node) => skep.clone().args(["ssh", "--", node]),
        ProgramRequest::TaskShell(task) => skep.clone().args(["service", "exec", "--", task]),
    }))
}

pub(super) fn current_timestamp(context: &Context) -> jiff::Timestamp {
    jiff::Timestamp::try_from(context.now()).unwrap_or_default()
}

fn cannot_listen(port: u16, error: &io::Error) -> Failure {
    Failure::failed(format!("cannot listen on port {port} of 127.0.0.1: {error}"))
        .with_fix("omit --port to use a free one")
}

//! Common parts of the live views: finds a manager, reads certificates, and measures the usage.

use std::{sync::Arc, time::Duration};

use skep_cluster::{
    connect::nodes::SwarmAccess,
    state::{readings::take_readings, usage::Monitor},
};
use skep_model::{Reading, ReadingKind};
use skep_service::Services;
use skep_view::{
    Manager, Picture,
    metrics::{self, ExtraMetrics, Lifetime},
    svg,
    usage::Usage,
};
use tokio::sync::watch;

use super::{hand_on, print_text};
use crate::{
    args::view::StatusFormat,
    context::{Context, engine::connect},
    failure::{Failure, one_line},
};

/// The title of a view: the name of the cluster, or of the engine given with `--engine`.
pub(super) fn view_title(context: &Context) -> Result<String, Failure> {
    match &context.global.engine {
        Some(engine) => Ok(engine.clone()),
        None => Ok(context.cluster()?.record().name.to_string()),
    }
}

/// Connects to a manager. The error is a single line.
pub(super) async fn find_manager(context: &Context) -> Result<Manager, String> {
    if let Some(named) = &context.global.engine {
        // A new connection, because one over SSH may have ended.
        let engine = connect(context, named).await.map_err(|failure| failure.message.text)?;
        return Ok(Manager { engine, name: named.clone() });
    }
    let cluster = context.cluster().map_err(|failure| failure.message.text)?;
    let found = cluster.manager(&context.cancel).await;
    let (engine, machine) = found.map_err(|error| one_line(&error))?;
    Ok(Manager { engine, name: machine.name.to_string() })
}

/// Sends samples of the swarm until the command is canceled.
pub(super) async fn keep_usage(
    context: &Context,
    monitor: &mut Monitor,
    samples: &watch::Sender<Arc<Usage>>,
    pause: Duration,
) {
    let connect = async || {
        let manager = find_manager(context).await?.engine;
        let cluster = context.own_cluster().map_err(|failure| failure.message.text)?;
        SwarmAccess::connect(&manager, cluster.as_ref(), &context.cancel)
            .await
            .map_err(|error| one_line(&error))
    };
    context.cancel.run_until_cancelled(Box::pin(monitor.keep(samples, pause, connect))).await;
}

/// The remaining lifetimes of the machines' certificates.
pub(super) fn list_lifetimes(readings: &[Reading]) -> Vec<Lifetime> {
    let convert = |one: &Reading| {
        let holder = match one.kind {
            ReadingKind::EngineCertificate => "engine",
            ReadingKind::NodeCertificate => "node",
            _ => return None,
        };
        Some(Lifetime { machine: one.machine.clone(), holder, days: one.value? })
    };
    readings.iter().filter_map(convert).collect()
}

/// The readings of the cluster; none with `--engine`.
pub(super) async fn read_cluster(context: &Context) -> Vec<Reading> {
    let Ok(Some(cluster)) = context.own_cluster() else { return Vec::new() };
    Box::pin(take_readings(&cluster, None, &context.cancel)).await
}

/// Prints the current state as an SVG document or metrics.
pub(super) async fn print_picture(context: &Context, format: StatusFormat) -> Result<(), Failure> {
    let services = Services::new(&context.manager().await?);
    let cancel = &context.cancel;
    let (nodes, all, tasks) = tokio::try_join!(
        services.nodes(cancel),
        services.list(cancel),
        services.tasks(&[], cancel)
    )?;
    let picture = Picture::of(&nodes, &all, &tasks);
    match format {
        StatusFormat::Openmetrics => {
            let usage = async {
                Ok::<_, Failure>(
                    Monitor::default().measure(&context.reach_nodes().await?, cancel).await?,
                )
            };
            let (readings, usage) = tokio::join!(read_cluster(context), Box::pin(usage));
            let certificates = list_lifetimes(&readings);
            let extra = ExtraMetrics { certificates, ..ExtraMetrics::default() };
            // The other metrics are valid without these figures.
            hand_on(&metrics::text_with_usage(
                &picture,
                &extra,
                &readings,
                &usage.unwrap_or_default(),
            ))
        }
        _ => print_text(&svg::document(&picture, &view_title(context)?)),
    }
}

//! `skep status`

use skep_cluster::{
    Cluster,
    state::{readings::take_readings, status::status as look},
};
use skep_service::Services;
use skep_terminal::{
    cluster::status::{render_readings, render_table, to_json},
    reports::{
        services::warn_of_unhealthy,
        status::{explain_readings, explain_status, find_failed_nodes, list_recommendations},
    },
};

use super::{live, print_json, print_lines, print_text};
use crate::{
    args::view::{self, StatusFormat},
    context::Context,
    failure::{Failure, one_line},
};

pub(super) async fn run(context: &Context, args: view::Status) -> Result<(), Failure> {
    if args.watch {
        return super::ui::run(context).await;
    }
    if let StatusFormat::Svg | StatusFormat::Openmetrics = args.format {
        if args.check {
            return Err(Failure::usage("--check has the formats table and json"));
        }
        return live::print_picture(context, args.format).await;
    }
    let cluster = context.cluster()?;
    let status = look(&cluster, &context.cancel).await?;
    let failed = find_failed_nodes(context.session(), &cluster, &status).await;
    let mut problems = None;
    match args.format {
        _ if args.check => problems = Box::pin(print_readings(context, &cluster, args)).await?,
        _ if args.quiet => print_lines(status.machines.iter().map(|machine| &machine.name))?,
        StatusFormat::Json => print_json("machines", to_json(&status, &failed, one_line))?,
        _ => print_text(&render_table(&status))?,
    }
    if status.swarm.is_ok() && !status.are_alone() && !args.quiet && !args.check {
        // The machines are already printed, so an unresponsive manager is not an error.
        if let Ok((engine, _)) = cluster.manager(&context.cancel).await {
            let _ = warn_of_unhealthy(context.session(), &Services::new(&engine)).await;
        }
    }
    explain_status(context.session(), &cluster, &status, &failed, problems).await
}

/// Prints the readings, and returns their problems as a failure.
async fn print_readings(
    context: &Context,
    cluster: &Cluster,
    args: view::Status,
) -> Result<Option<Failure>, Failure> {
    let readings = take_readings(cluster, args.max_backup_age, &context.cancel).await;
    match args.format {
        _ if args.quiet => {}
        StatusFormat::Json => print_json("checks", &readings)?,
        _ => print_text(&render_readings(&readings))?,
    }
    if !args.quiet {
        // A monitor that polls for JSON must not use up the registry's pull limit.
        let asks_registry = !matches!(args.format, StatusFormat::Json);
        for note in list_recommendations(context.session(), cluster, &readings, asks_registry).await
        {
            context.say(&format!("note: {note}"));
        }
    }
    Ok(explain_readings(cluster, &readings))
}

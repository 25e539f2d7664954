//! `skep status`

use std::io::{self, IsTerminal as _};

use skep_cluster::{
    Cluster,
    state::{readings::take_readings, status::status as look},
};
use skep_model::Reading;
use skep_service::Services;
use skep_terminal::{
    cluster::status::{render_brief_readings, render_readings, render_table, to_json},
    reports::{
        overview::describe_swarm,
        services::warn_of_unhealthy,
        status::{explain_checks, explain_status, find_failed_nodes, list_recommendations},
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
    if args.check {
        let readings = Box::pin(print_readings(context, &cluster, args)).await?;
        return explain_checks(context.session(), &cluster, &status, &failed, &readings).await;
    }
    match args.format {
        _ if args.quiet => print_lines(status.machines.iter().map(|machine| &machine.name))?,
        StatusFormat::Json => print_json("machines", to_json(&status, &failed, one_line))?,
        _ => print_text(&render_table(&status))?,
    }
    if status.swarm.is_ok() && !status.are_alone() && !args.quiet {
        if args.format == StatusFormat::Table && io::stdout().is_terminal() {
            match Box::pin(describe_swarm(&cluster, &context.cancel)).await {
                Ok(text) => print_text(&text)?,
                Err(error) => context
                    .events
                    .warn("", format!("the services are unknown: {}", one_line(&error))),
            }
        }
        // The machines are already printed, so an unresponsive manager is not an error.
        if let Ok((engine, _)) = cluster.manager(&context.cancel).await {
            let _ = warn_of_unhealthy(context.session(), &Services::new(&engine)).await;
        }
    }
    explain_status(context.session(), &cluster, &status, &failed, None).await
}

/// Prints the readings, and returns them.
async fn print_readings(
    context: &Context,
    cluster: &Cluster,
    args: view::Status,
) -> Result<Vec<Reading>, Failure> {
    let readings = take_readings(cluster, args.max_backup_age, &context.cancel).await;
    match args.format {
        _ if args.quiet => {}
        StatusFormat::Json => print_json("checks", &readings)?,
        _ if io::stdout().is_terminal() => print_text(&render_brief_readings(&readings))?,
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
    Ok(readings)
}

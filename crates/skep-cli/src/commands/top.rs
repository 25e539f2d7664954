//! `skep top`: processor, memory, disks and response times.

use std::{
    io::{self, IsTerminal as _},
    sync::Arc,
    time::Duration,
};

use serde_json::json;
use skep_cluster::state::usage::Monitor;
use skep_terminal::{
    screens::usage::{Rows, render_tables},
    ui::top::Top,
};
use skep_view::usage::Usage;
use tokio::sync::watch;

use super::{hand_on, live, print_json_with, print_text, requests::advise_logging};
use crate::{
    args::{
        format::ListFormat,
        view::{self, TopRows},
    },
    context::{Context, is_dumb_terminal},
    failure::Failure,
};

/// The pause between the samples of a view on a terminal.
pub(super) const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);

pub(super) async fn run(context: &Context, args: &view::Top) -> Result<(), Failure> {
    let rows = args.by.map(|by| match by {
        TopRows::Service => Rows::Services,
        TopRows::Task => Rows::Tasks,
        TopRows::Node => Rows::Nodes,
        TopRows::Route => Rows::Routes,
    });
    let tables = rows.map_or_else(|| Rows::OVERVIEW.into(), |rows| vec![rows]);
    let mut monitor = Monitor::default();
    let usage = monitor.measure(&context.reach_nodes().await?, &context.cancel).await?;
    let log_hint = format!("note: to see response times, {}", advise_logging(context));
    let is_live = io::stdout().is_terminal() && io::stdin().is_terminal() && !is_dumb_terminal();
    if args.format.is_none() && is_live {
        let top = Top { title: live::view_title(context)?, tables, log_hint };
        return show_live(context, top, monitor, usage).await;
    }
    usage.gaps.iter().for_each(|gap| context.events.warn("", gap.clone()));
    if usage.lacks_request_log && tables.contains(&Rows::Routes) {
        context.say(&log_hint);
    }
    let Some(format) =
        args.format.as_ref().filter(|format| !matches!(format, ListFormat::Table(None)))
    else {
        return print_text(&render_tables(&usage, &tables));
    };
    let list = rows.unwrap_or(Rows::Services);
    match (list.list().text(format, false, &list.to_fields(&usage))?, rows) {
        (Some(text), _) => hand_on(&text),
        (None, None) => print_json_with(json!(usage)),
        (None, Some(rows)) => {
            let name = rows.list().name;
            print_json_with(json!({name: json!(usage)[name], "gaps": usage.gaps}))
        }
    }
}

async fn show_live(
    context: &Context,
    top: Top,
    mut monitor: Monitor,
    first: Usage,
) -> Result<(), Failure> {
    let samples = watch::Sender::new(Arc::new(first));
    let measure = async {
        tokio::time::sleep(SAMPLE_INTERVAL).await;
        live::keep_usage(context, &mut monitor, &samples, SAMPLE_INTERVAL).await;
    };
    let mut terminal = ratatui::try_init()?;
    let ended = tokio::select! {
        ended = top.run(&mut terminal, samples.subscribe()) => ended,
        () = Box::pin(measure) => Ok(()),
    };
    ratatui::try_restore()?;
    Ok(ended?)
}

//! `skep requests`: searches or follows the log of the proxy.

use std::{
    io::{self, Write as _},
    time::Duration,
};

use skep_cluster::proxy::request_log::{Filter, Found, Position, Request, RequestLog};
use skep_terminal::{
    screens::requests::{LIST, render_header, render_line, row_fields, row_json},
    session::to_document,
};

use super::service::logs::read_since;
use crate::{
    args::{format::ListFormat, requests::Requests},
    context::Context,
    failure::{Exit, Failure},
    visible,
};

const DEFAULT_COUNT: usize = 50;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn run(context: &Context, args: &Requests) -> Result<(), Failure> {
    let since = args.since.as_deref().map(|text| read_since(context, text)).transpose()?;
    let since = since
        .and_then(|text| jiff::Timestamp::from_second(text.split('.').next()?.parse().ok()?).ok());
    let count = match &args.tail {
        Some(tail) => tail.0.and_then(|count| count.try_into().ok()),
        None => since.is_none().then_some(DEFAULT_COUNT),
    };
    let log = open_log(context).await?;
    let target = args.route.as_deref().map(|text| log.find_target(text)).transpose()?;
    let filter =
        Filter { target, statuses: args.status.clone(), slower_than: args.slower_than, since };
    let mut position = Position::default();
    let found = log.search(&filter, count, &mut position, &context.cancel).await;
    if context.cancel.is_cancelled() {
        return Err(Failure::new(Exit::Interrupted, "interrupted"));
    }
    let is_open = print_requests(&args.format, &found.items, true)?;
    if args.follow && is_open {
        let follow = follow(context, &args.format, log, &filter, position, found.gaps);
        return context.cancel.run_until_cancelled(Box::pin(follow)).await.unwrap_or(Ok(()));
    }
    match found.gaps.is_empty() {
        true => Ok(()),
        false => Err(Failure::failed("the list is incomplete").listing(found.gaps)),
    }
}

/// Returns the end of a sentence that says how to turn the log on.
pub(super) fn advise_logging(context: &Context) -> String {
    let option = context.session().selecting_options();
    format!(
        "set `log-requests = true` in the table [proxy] of the cluster file, and run `skep up{option}`"
    )
}

async fn open_log(context: &Context) -> Result<RequestLog, Failure> {
    match RequestLog::open(&context.reach_nodes().await?, &context.cancel).await? {
        None => Err(Failure::failed("the cluster has no HTTPS proxy, which logs the requests")
            .with_fix("give a service a host name with `x-skep-https`; see the manual (https.md)")),
        Some(log) if log.is_off() => {
            Err(Failure::failed("the proxy does not log requests")
                .with_fix(advise_logging(context)))
        }
        Some(log) => Ok(log),
    }
}

/// Prints new requests until the output is closed. It warns once of each gap, and then looks for the entrances again.
async fn follow(
    context: &Context,
    format: &ListFormat,
    mut log: RequestLog,
    filter: &Filter,
    mut position: Position,
    mut gaps: Vec<String>,
) -> Result<(), Failure> {
    let mut warned = Vec::new();
    loop {
        gaps.iter()
            .filter(|gap| !warned.contains(*gap))
            .for_each(|gap| context.events.warn("", gap.clone()));
        tokio::time::sleep(POLL_INTERVAL).await;
        // The gaps already say that requests are missing.
        if !gaps.is_empty()
            && let Ok(reopened) = open_log(context).await
        {
            log = reopened;
        }
        warned = gaps;
        let Found { items, gaps: current } =
            log.read_new(filter, &mut position, &context.cancel).await;
        gaps = current;
        if !items.is_empty() && !print_requests(format, &items, false)? {
            return Ok(());
        }
    }
}

/// Returns whether the output is still open.
fn print_requests(
    format: &ListFormat,
    requests: &[Request],
    is_first: bool,
) -> Result<bool, Failure> {
    let text = match format {
        ListFormat::Table(None) => is_first
            .then(render_header)
            .into_iter()
            .chain(requests.iter().map(render_line))
            .collect(),
        ListFormat::Json => to_document(
            serde_json::json!({LIST.name: Vec::from_iter(requests.iter().map(row_json))}),
        ),
        _ => LIST
            .text(format, false, &Vec::from_iter(requests.iter().map(row_fields)))?
            .unwrap_or_default(),
    };
    let mut stdout = io::stdout().lock();
    match stdout.write_all(visible::text(&text).as_bytes()).and_then(|()| stdout.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
        written => Ok(written.map(|()| true)?),
    }
}

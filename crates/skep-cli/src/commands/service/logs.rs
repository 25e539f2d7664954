//! `skep service logs`

use std::io::{self, IsTerminal as _};

use futures_util::future::try_join_all;
use jiff::{Timestamp, tz::TimeZone};
use skep_service::{
    ServiceError, Services,
    api::Node,
    logs::{LogItem, LogQuery, LogSource, since::since},
    stack::NAMESPACE_LABEL,
};
use skep_terminal::{
    logs::{LogFormat, LogOutput, LogWriter},
    reports::brief::list_replaced_tasks,
};

use crate::{
    args::service::{LogOptions, LogsArgs},
    context::{Context, use_colors},
    failure::Failure,
};

pub(super) async fn print_logs(context: &Context, args: &LogsArgs) -> Result<(), Failure> {
    to_query(context, &args.options)?;
    let services = Services::new(&context.manager().await?);
    let sources =
        try_join_all(args.targets.iter().map(|name| services.log_source(name, &context.cancel)))
            .await?;
    if sources.iter().any(LogSource::has_terminal) && !args.options.raw {
        return Err(Failure::usage("tty service logs only supported with --raw"));
    }
    print_sources(context, &services, &sources, &args.options).await
}

/// The services of stacks, by name.
pub(in crate::commands) async fn list_of_stacks(
    context: &Context,
    services: &Services,
    stacks: &[String],
) -> Result<Vec<LogSource>, Failure> {
    let mut all = services.list(&context.cancel).await?;
    all.retain(|service| {
        service.spec.labels.get(NAMESPACE_LABEL).is_some_and(|own| stacks.contains(own))
    });
    all.sort_by(|one, other| one.spec.name.cmp(&other.spec.name));
    Ok(try_join_all(
        all.iter().map(|service| services.log_source(service.id.as_str(), &context.cancel)),
    )
    .await?)
}

/// Prints logs one after the other, or follows all at once.
pub(in crate::commands) async fn print_sources(
    context: &Context,
    services: &Services,
    sources: &[LogSource],
    options: &LogOptions,
) -> Result<(), Failure> {
    let nodes = services.nodes(&context.cancel).await?;
    for sources in sources.chunks(if options.follow { usize::MAX } else { 1 }) {
        let printed = try_join_all(
            sources.iter().map(|source| print_source(context, services, &nodes, source, options)),
        );
        if printed.await?.contains(&true) {
            break;
        }
    }
    Ok(())
}

fn to_query(context: &Context, options: &LogOptions) -> Result<LogQuery, Failure> {
    Ok(LogQuery {
        since: options.since.as_deref().map(|text| read_since(context, text)).transpose()?,
        tail: options.tail.0,
    })
}

/// Returns whether the output was closed.
async fn print_source(
    context: &Context,
    services: &Services,
    nodes: &[Node],
    source: &LogSource,
    args: &LogOptions,
) -> Result<bool, Failure> {
    let query = to_query(context, args)?;
    let stdout = LogOutput { writer: io::stdout(), is_terminal: io::stdout().is_terminal() };
    let stderr = LogOutput { writer: io::stderr(), is_terminal: io::stderr().is_terminal() };
    let format = LogFormat {
        timestamps: args.timestamps,
        raw: args.raw,
        details: args.details,
        no_task_ids: args.no_task_ids,
        no_trunc: args.no_trunc,
        no_resolve: args.no_resolve,
        colors: use_colors(context.global.color, stdout.is_terminal),
    };
    let mut writer = LogWriter::new(source, nodes, format, stdout, stderr, context.operation());
    let hidden = if args.hides_replaced { list_replaced_tasks(source.tasks()) } else { Vec::new() };
    let write = |item: LogItem| match &item {
        LogItem::Entry(entry) if hidden.contains(&&entry.task) => {}
        item => writer.write_item(item),
    };
    let read = if args.follow || source.has_terminal() {
        let how = (args.follow, args.timestamps, args.details);
        services.follow_log(source, &query, how, &context.cancel, write).await
    } else {
        services.merge_log(source, &query, &context.cancel, write).await
    };
    writer.finish();
    check_result(read, args.follow, writer.is_closed()).map(|()| writer.is_closed())
}

/// The result of reading a log. A closed pipe (`| head`) cancels the rest and is not an error.
/// Ctrl-C is the normal end of `--follow`.
fn check_result(
    read: Result<(), ServiceError>,
    follows: bool,
    is_closed: bool,
) -> Result<(), Failure> {
    match read {
        Err(error) if is_closed || (follows && error.is_cancelled()) => Ok(()),
        read => Ok(read?),
    }
}

pub(in crate::commands) fn read_since(context: &Context, text: &str) -> Result<String, Failure> {
    let now = Timestamp::try_from(context.now())
        .map_err(|error| Failure::failed(format!("the clock is wrong: {error}")))?;
    since(text, now, &TimeZone::system())
        .map_err(|error| Failure::usage(format!("--since {error}")))
}

#[cfg(test)]
mod tests {
    use skep_engine::EngineError;

    use super::*;
    use crate::failure::Exit;

    #[test]
    fn a_closed_pipe_is_not_an_interrupt() {
        let cancelled = || {
            let source = EngineError::Cancelled { request: "GET /services/web/logs".into() };
            Err(ServiceError::Engine { action: "read the log", source })
        };
        assert!(check_result(cancelled(), false, true).is_ok());
        assert!(check_result(cancelled(), true, false).is_ok());
        assert_eq!(check_result(cancelled(), false, false).unwrap_err().exit, Exit::Interrupted);
    }
}

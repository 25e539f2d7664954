//! `$SKEP_LOG`: a line for each step, program, SSH command, engine request and wait.
//!
//! The libraries open a span of `tracing` for each of them, with the fields `on`, `what`, `last` and `result`. A span
//! is printed when it closes, so work that a timeout has dropped appears, too.

use std::{
    collections::BTreeMap,
    fmt::{self, Write as _},
    fs::OpenOptions,
    io::{self, Write},
    os::unix::fs::OpenOptionsExt as _,
    path::Path,
    process,
    sync::{Mutex, PoisonError},
    time::Instant,
};

use tracing::{
    Event, Level, Metadata, Subscriber,
    field::{Field, Visit},
    span::{Attributes, Id, Record},
};
use tracing_subscriber::{
    Layer,
    filter::{Targets, filter_fn},
    layer::{Context, SubscriberExt as _},
    registry::LookupSpan,
};

use crate::{
    context::{variable, variable_path},
    failure::Failure,
    visible,
};

const FILTER_VARIABLE: &str = "SKEP_LOG";
const FILE_VARIABLE: &str = "SKEP_LOG_FILE";

/// Only skep's crates promise to log no secrets.
const OWN_TARGETS: &str = "skep";

/// Starts the log if `$SKEP_LOG` asks for it.
pub(crate) fn apply_variables() -> Result<(), Failure> {
    let Some(filter) = variable(FILTER_VARIABLE) else { return Ok(()) };
    start(&filter, variable_path(FILE_VARIABLE).as_deref())
}

/// Whether the log shares standard error with the progress display.
pub(crate) fn is_on_stderr() -> bool {
    variable(FILTER_VARIABLE).is_some() && variable_path(FILE_VARIABLE).is_none()
}

/// Appends the log of this process to a file, or writes it to standard error.
///
/// # Errors
/// If the filter is invalid, or the file cannot be opened.
pub fn start(filter: &str, file: Option<&Path>) -> Result<(), Failure> {
    // A misspelled level would be read as the name of a crate, and log nothing.
    let are_own = |all: &Targets| all.iter().all(|(target, _)| target.starts_with(OWN_TARGETS));
    let targets = filter.parse().ok().filter(are_own).ok_or_else(|| {
        Failure::usage(format!("{FILTER_VARIABLE}: invalid filter `{filter}`"))
            .with_fix("use `info`, `debug`, `trace`, or a list such as `debug,skep_engine=off`")
    })?;
    let output: Box<dyn Write + Send> = match file {
        None => Box::new(io::stderr()),
        Some(path) => {
            let opened = OpenOptions::new().append(true).create(true).mode(0o600).open(path);
            Box::new(opened.map_err(|error| {
                Failure::usage(format!("{FILE_VARIABLE}: cannot open {}: {error}", path.display()))
            })?)
        }
    };
    let subscriber = tracing_subscriber::registry()
        .with(Lines { targets: targets.clone(), output: Mutex::new(output) })
        .with(targets)
        .with(filter_fn(|metadata| metadata.target().starts_with(OWN_TARGETS)));
    // A program that calls `run` keeps its own subscriber.
    let _ = tracing::subscriber::set_global_default(subscriber);
    Ok(())
}

/// Logs which command runs, without its arguments, which can contain secrets.
pub(crate) fn note_command(matches: &clap::ArgMatches) {
    let verbs = std::iter::successors(matches.subcommand(), |(_, inner)| inner.subcommand());
    tracing::info!("command {}", Vec::from_iter(verbs.map(|(verb, _)| verb)).join(" "));
}

/// Writes spans and events as lines.
struct Lines {
    targets: Targets,
    output: Mutex<Box<dyn Write + Send>>,
}

impl Lines {
    #[expect(clippy::disallowed_methods, reason = "the binary is where the clock is read")]
    fn write(&self, metadata: &Metadata<'_>, text: &str) {
        let origin = metadata.target().split("::").next().unwrap_or_default();
        let text = mask_logins(&visible::line(text));
        let line = format!("{:.3} {} {origin}: {text}\n", jiff::Timestamp::now(), process::id());
        // A single write keeps the lines of several processes whole. A full disk must not stop the command.
        let _ =
            self.output.lock().unwrap_or_else(PoisonError::into_inner).write_all(line.as_bytes());
    }
}

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for Lines {
    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, context: Context<'_, S>) {
        let Some(span) = context.span(id) else { return };
        let mut entry = Entry::new();
        attributes.record(&mut entry);
        if self.targets.would_enable(span.metadata().target(), &Level::TRACE) {
            self.write(span.metadata(), &format!("{} {entry}: started", span.name()));
        }
        span.extensions_mut().insert(entry);
    }

    fn on_record(&self, id: &Id, values: &Record<'_>, context: Context<'_, S>) {
        if let Some(span) = context.span(id)
            && let Some(entry) = span.extensions_mut().get_mut::<Entry>()
        {
            values.record(entry);
        }
    }

    fn on_close(&self, id: Id, context: Context<'_, S>) {
        let Some(span) = context.span(&id) else { return };
        let Some(entry) = span.extensions_mut().remove::<Entry>() else { return };
        let result = entry.get("result").unwrap_or("abandoned");
        let seconds = entry.begin.elapsed().as_secs_f64();
        let mut text = format!("{} {entry}: {result} ({seconds:.3} s)", span.name());
        if let Some(reason) = entry.get("last") {
            let _ = write!(text, "; last: {reason}");
        }
        self.write(span.metadata(), &text);
    }

    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut entry = Entry::new();
        event.record(&mut entry);
        self.write(event.metadata(), &entry.to_string());
    }
}

/// The fields of a span or an event. It is displayed as its subject: `starting [worker1]`.
struct Entry {
    begin: Instant,
    fields: BTreeMap<&'static str, String>,
}

impl Entry {
    fn new() -> Self {
        Self { begin: Instant::now(), fields: BTreeMap::new() }
    }

    fn get(&self, field: &str) -> Option<&str> {
        self.fields.get(field).map(String::as_str).filter(|text| !text.is_empty())
    }
}

impl Visit for Entry {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.fields.insert(field.name(), value.to_owned());
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.fields.insert(field.name(), format!("{value:?}"));
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.get("what").or(self.get("message")).unwrap_or_default())?;
        self.get("on").map_or(Ok(()), |place| write!(f, " [{place}]"))
    }
}

/// Masks the logins in URLs, such as those of package mirrors and of build contexts. A user name alone may be a token.
fn mask_logins(text: &str) -> String {
    let mut parts = text.split("://");
    let mut masked = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let authority = part.split(['/', ' ']).next().unwrap_or_default();
        masked.extend(match authority.rfind('@') {
            Some(end) => ["://•••", &part[end..]],
            None => ["://", part],
        });
    }
    masked
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_output_of_a_script_is_not_logged() {
        let file = tempfile::NamedTempFile::new().unwrap();
        start("trace", Some(file.path())).unwrap();
        let step = skep_model::Events::none().step("worker1", "running setup.sh");
        step.progress("connected");
        step.show_output("token=correct-horse");
        step.done();
        let log = io::read_to_string(file).unwrap();
        assert!(log.contains("last: connected") && !log.contains("correct-horse"), "{log}");
    }

    #[test]
    fn logins_in_urls_are_masked() {
        let text =
            "a@b http://ann:p@ß@proxy:3128 https://token@git/x@v1 unix:///run/a@b http://h c@d";
        let masked = "a@b http://•••@proxy:3128 https://•••@git/x@v1 unix:///run/a@b http://h c@d";
        assert_eq!(mask_logins(text), masked);
    }
}

//! Errors in a stack and their places.

use std::{collections::BTreeSet, fmt, io, sync::Arc};

use skep_model::{Advice, listed::with_reasons};

use crate::{ServiceError, converge::Shortfall};

/// The problem of a missing file begins with this text, and ends with the file's path.
const NOT_FOUND: &str = "file not found: ";

/// A line of a file.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The file name as given by the user.
    pub file: Arc<str>,
    pub line: usize,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.file, self.line)
    }
}

/// An error in a Compose file. Its text begins with the file and the line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    pub place: Place,
    /// Path of the value: `services.web.ports[0]`; empty for errors outside values.
    pub path: String,
    pub problem: String,
    /// The fix; may be empty.
    pub fix: Advice,
}

impl Fault {
    pub(super) fn at(place: &Place, problem: impl Into<String>) -> Self {
        Self { place: place.clone(), path: String::new(), problem: problem.into(), fix: "".into() }
    }

    /// Returns the fault for a file that cannot be read. `place` is the line that names it, or the file's own start.
    pub(super) fn unreadable(place: &Place, path: impl fmt::Display, error: &io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::NotFound => Self::at(place, format!("{NOT_FOUND}{path}"))
                .with_fix("create it, or correct the path"),
            _ => Self::at(place, format!("cannot read {path}: {error}"))
                .with_fix(DecryptionError::find_fix(error).unwrap_or_else(|| "".into())),
        }
    }

    fn find_missing_file(&self) -> Option<&str> {
        self.problem.strip_prefix(NOT_FOUND)
    }

    pub(super) fn of(mut self, path: impl Into<String>) -> Self {
        self.path = path.into();
        self
    }

    pub(super) fn with_fix(mut self, fix: impl Into<Advice>) -> Self {
        self.fix = fix.into();
        self
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // A missing file has no lines.
        if self.find_missing_file() != Some(&self.place.file) {
            write!(f, "{}: ", self.place)?;
        }
        if !self.path.is_empty() {
            write!(f, "{}: ", self.path)?;
        }
        f.write_str(&self.problem)
    }
}

/// Why an encrypted file cannot be read. It travels in an [`io::Error`], like the other errors of reading a file.
#[derive(Debug, thiserror::Error)]
#[error("{problem}")]
pub struct DecryptionError {
    problem: String,
    fix: Advice,
}

impl DecryptionError {
    /// `problem` follows the words "cannot read FILE:".
    pub fn new(problem: impl Into<String>, fix: impl Into<Advice>) -> Self {
        Self { problem: problem.into(), fix: fix.into() }
    }

    /// Returns the fix if `error` contains an error of this type.
    pub fn find_fix(error: &io::Error) -> Option<Advice> {
        Some(error.get_ref()?.downcast_ref::<Self>()?.fix.clone())
    }
}

impl From<DecryptionError> for io::Error {
    fn from(error: DecryptionError) -> Self {
        Self::other(error)
    }
}

/// An object in the swarm that conflicts with a stack, or a missing one. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Obstacle {
    pub problem: String,
    pub fix: Advice,
}

/// Why an operation on a stack failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StackError {
    /// The files are invalid. No request was sent.
    #[error(fmt = format_faults)]
    Files {
        /// All errors, sorted by line.
        faults: Vec<Fault>,
    },
    /// An invalid stack name.
    #[error(
        "invalid stack name `{name}`: use letters, digits, `_`, `.` and `-`, beginning with a \
         letter or a digit"
    )]
    Name { name: String },
    /// The swarm's objects conflict with the files. Nothing was changed.
    #[error(fmt = format_obstacles)]
    Obstacles { stack: String, obstacles: Vec<Obstacle> },
    #[error(transparent)]
    Service(#[from] ServiceError),
    #[error("cannot {action} {what}")]
    Object {
        /// `create`, `update`, `remove`
        action: &'static str,
        /// `network web_default`
        what: String,
        #[source]
        source: skep_engine::EngineError,
    },
    /// A service that others depend on has not met its condition.
    #[error("not deployed, because {} is not ready: {}", .short.service, .waiting.join(", "))]
    Dependency {
        short: Box<Shortfall>,
        /// The services that were left unchanged.
        waiting: Vec<String>,
    },
    /// The old writer of a volume or a directory has not exited. Its successor was not started.
    #[error("the old writer of {data} has not exited within {} s, so its successor was not started", .timeout.as_secs())]
    StillWritten { data: String, timeout: std::time::Duration },
    #[error(fmt = left_over)]
    Left {
        stack: String,
        /// The remaining objects with their reasons.
        left: Vec<String>,
    },
}

fn format_faults(faults: &[Fault], f: &mut fmt::Formatter<'_>) -> fmt::Result {
    // Other faults often follow from a missing file, such as a service without the image that it extends.
    let missing = BTreeSet::from_iter(faults.iter().filter_map(Fault::find_missing_file));
    if !missing.is_empty() {
        let verb = if missing.len() == 1 { "is" } else { "are" };
        let names = Vec::from_iter(missing).join(", ");
        return with_reasons(f, format_args!("{names} {verb} missing"), faults);
    }
    let number = format_count(faults.len(), "value");
    with_reasons(f, format_args!("{number} of {} cannot be deployed", format_files(faults)), faults)
}

fn format_obstacles(
    stack: &str,
    obstacles: &[Obstacle],
    f: &mut fmt::Formatter<'_>,
) -> fmt::Result {
    let text = format_args!("stack {stack} cannot be deployed; nothing was changed");
    with_reasons(f, text, obstacles.iter().map(|one| &one.problem))
}

fn left_over(stack: &str, left: &[String], f: &mut fmt::Formatter<'_>) -> fmt::Result {
    with_reasons(f, format_args!("failed to remove some resources from stack: {stack}"), left)
}

impl StackError {
    /// Whether the work was cancelled.
    pub fn is_cancelled(&self) -> bool {
        match self {
            StackError::Service(error) => error.is_cancelled(),
            StackError::Object { source, .. } => {
                matches!(source, skep_engine::EngineError::Cancelled { .. })
            }
            _ => false,
        }
    }
}

fn format_count(number: usize, what: &str) -> String {
    format!("{number} {what}{}", if number == 1 { "" } else { "s" })
}

fn format_files(faults: &[Fault]) -> String {
    let mut files: Vec<_> = faults.iter().map(|fault| &*fault.place.file).collect();
    files.sort_unstable();
    files.dedup();
    files.join(", ")
}

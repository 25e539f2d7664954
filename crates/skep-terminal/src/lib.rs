//! Terminal output for Docker Swarm: progress, docker's tables and screens, logs, and a live view.
//!
//! ```
//! use std::time::Instant;
//!
//! use skep_terminal::{
//!     progress::{Display, Look, Mode, show},
//!     table::Table,
//! };
//!
//! // Pass `shown.events()` to any operation of skep's crates.
//! let look = Look { colors: false, size: || (80, 24) };
//! let shown = show(Display::new(Mode::Plain, look, std::io::stderr(), Instant::now()))?;
//! shown.events().step("worker1", "starting").done();
//! shown.finish();
//!
//! let mut table = Table::new(["MACHINE", "STATE"]);
//! table.row(["worker1".into(), "Running".into()]);
//! assert_eq!(table.to_string(), "MACHINE   STATE\nworker1   Running\n");
//! # Ok::<_, std::io::Error>(())
//! ```
//!
//! | module | purpose |
//! |---|---|
//! | [`progress`] | events as a live view, plain lines or JSON lines |
//! | [`table`], [`columns`] | aligned tables |
//! | [`screens`] | docker's lists and summaries, in a [`format`](mod@format), with [`filters`] |
//! | [`logs`] | the output of tasks, with docker's prefixes |
//! | [`probe_report`] | the responses of a service on every node |
//! | [`visible`] | escapes text from outside, so that it cannot control the terminal |
//! | `cluster` | plans, status and lists of clusters and their machines; needs the feature `cluster` |
//! | `ui` | the full-screen view of a swarm; needs the feature `ui` |
//!
//! Functions that return text leave control characters outside of tables as they are: print it through
//! [`visible::text`].
//!
//! The feature `wording` is for the command `skep`: its modules `advice`, `failure` and `reports` are the only ones that
//! name commands and exit codes. Other programs word the libraries' advice themselves.
//!
//! **Never here:** command lines, environment variables, standard output and standard error. The caller provides the
//! stream, and says whether it is a terminal.
//!
//! **Start reading** at [`progress`].

#[cfg(feature = "wording")]
#[doc(hidden)]
pub mod advice;
#[cfg(feature = "cluster")]
pub mod cluster;
pub mod columns;
#[cfg(feature = "wording")]
#[doc(hidden)]
pub mod failure;
pub mod filters;
pub mod format;
pub mod logs;
#[cfg(feature = "wording")]
#[doc(hidden)]
pub mod persona;
pub mod probe_report;
pub mod progress;
#[cfg(feature = "wording")]
#[doc(hidden)]
pub mod reports;
pub mod screens;
#[cfg(feature = "wording")]
#[doc(hidden)]
pub mod session;
pub mod table;
#[cfg(feature = "ui")]
pub mod ui;
pub mod visible;

/// Converts an error with its causes to one line, in the words of the program.
pub type DescribeError = fn(&(dyn std::error::Error + 'static)) -> String;

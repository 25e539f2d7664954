//! Alerts: a watcher on each node looks for trouble, and one of them sends the messages.
//!
//! ```text
//! each watcher: its disk, kills for memory, its entrance ─┐
//! one manager's watcher: nodes, services, jobs ───────────┴─► reports ──► the oldest watcher: ledger ──► receiver
//!                                                                         the others copy its ledger
//! ```
//!
//! | module | purpose |
//! |---|---|
//! | [`finding`], [`swarm`] | what is wrong at one moment |
//! | [`ledger`] | which findings become messages, and when |
//! | [`watcher`] | one round of one watcher, without input or output |
//! | [`message`], [`settings`] | the text, and where it goes |
//! | `task` | the engine, the network and the loop |
//!
//! `docs/internals/design/0027-the-watchers-choose-a-sender.md` has the reasons.

pub mod finding;
pub mod ledger;
pub mod message;
pub mod settings;
pub mod swarm;
#[cfg(feature = "program")]
pub mod task;
pub mod watcher;

/// The stack that watches the cluster.
pub const ALERTS_STACK: &str = "skep-alerts";

/// The global service of [`ALERTS_STACK`].
pub const WATCHER_SERVICE: &str = "skep-alerts_watcher";

/// The first revision of the program that has the watcher.
pub const FIRST_REVISION: u32 = 2;

/// The node's `/etc` in a watcher's container, which has the CAs that the node trusts.
pub const NODE_SETTINGS: &str = "/node/etc";

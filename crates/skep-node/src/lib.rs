//! The program that skep runs on the nodes of a swarm, and the rules and formats that skep shares with it.
//!
//! **This crate is internal to skep.** Its items can change in any release, except those that `skep-service` exports.
//!
//! ```
//! use skep_node::schedule::Rule;
//!
//! let rule = Rule::parse("30 2 - * * CET-1CEST,M3.5.0,M10.5.0/3")?;
//! let next = rule.find_next_due("2027-01-05T12:00Z".parse()?);
//! assert_eq!(next, Some("2027-01-06T01:30Z".parse()?));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! | module | runs in | purpose |
//! |---|---|---|
//! | `health` | the containers of users' services | says why a task does not answer yet |
//! | [`schedule`] | a task on each manager | starts the runs of scheduled jobs |
//! | [`backup`] | a scheduled job, and a task on each node | takes off-site backups with restic |
//! | [`alerts`] | a task on each node | watches the cluster, and sends messages |
//! | [`judge`] | that task, and skep itself | decides whether a service, a job, a site or a disk is healthy |
//! | [`storage`] | the backup job, and skep itself | decides whether a mount is data |
//!
//! The feature `program` adds the code that only runs on nodes. `docs/internals/design/0024-the-nodes-run-one-program.md`
//! describes how the program gets there.
//!
//! **Never here:** storage, proxying or the placement of tasks, which are the work of restic, Caddy and Swarm; a published
//! port; or a dependency on C code, because a user's Rust alone must be able to build the program for another processor.
//!
//! **Start reading** at `main.rs`.

pub mod alerts;
pub mod backup;
#[cfg(feature = "program")]
pub mod health;
pub mod judge;
pub mod schedule;
pub mod storage;

/// Only a higher revision replaces the program on a node, so each change of its behavior must raise this number. Stored
/// services of all earlier revisions start the new program, so it must still accept their arguments.
pub const REVISION: u32 = 5;

/// The directory of a node that has the program.
pub const NODE_DIRECTORY: &str = "/var/lib/skep-node";

/// The same directory in skep's own containers.
pub const TASK_DIRECTORY: &str = "/skep";

/// The program in skep's own containers.
pub const TASK_PROGRAM: &str = "/skep/skep-node";

/// The image of the scheduler, which has no files. skep creates it on each node, so it needs no registry.
pub const EMPTY_IMAGE: &str = "localhost:0/skep-node:empty";

/// The socket of a node's engine, also in skep's own containers.
pub const ENGINE_SOCKET: &str = "/var/run/docker.sock";

/// The label of a temporary service, with the name of its original.
pub const RUN_LABEL: &str = "skep.run-of";

/// The start of a node's label that pins a volume to it. The volume's name follows.
pub const PIN_PREFIX: &str = "skep.volume.";

/// The directory of a node with the files that `copy-binds` has uploaded.
pub const BINDS_DIRECTORY: &str = "/var/lib/skep-binds";

/// The stack of the proxy.
pub const PROXY_STACK: &str = "skep-proxy";

/// The proxy's first entrance. The names of further ones begin with it.
pub const PROXY_SERVICE: &str = "skep-proxy_caddy";

/// The stack of the scheduler.
pub const SCHEDULER_STACK: &str = "skep-scheduler";

/// The stacks that skep adds to those of a cluster file.
pub const OWN_STACKS: [&str; 4] =
    [PROXY_STACK, SCHEDULER_STACK, backup::BACKUP_STACK, alerts::ALERTS_STACK];

/// Returns the cause in the engine's error for a task that binds [`NODE_DIRECTORY`].
pub fn explain_task_error(error: &str) -> &str {
    match error.contains(NODE_DIRECTORY) {
        true => "the node lacks the node program, which the next deployment installs",
        false => error,
    }
}

//! The locks that ended runs of this swarm have left at the target.
//!
//! restic takes a lock for stale after 30 minutes, or if it has restic's own host name and its process is gone. Each
//! container of a backup has a host name of its own, which names its node and the swarm's generation. So a container with
//! that name can remove one lock, and leaves the live ones of other programs alone.

use anyhow::{Context as _, Result};
use serde::Deserialize;

use super::restic::{Restic, format_host_prefix};

/// A line of `restic cat lock`.
#[derive(Debug, Deserialize)]
pub(super) struct Lock {
    hostname: String,
    pid: u32,
}

impl Lock {
    pub(super) async fn list(restic: Restic<'_>) -> Result<Vec<Self>> {
        let output = restic.run(&["list_locks"], &[]).await?.check()?.output;
        let locks = serde_json::Deserializer::from_slice(&output).into_iter();
        locks.collect::<Result<_, _>>().context("cannot read restic's locks")
    }

    /// A swarm that has replaced this one, or a clone that has taken the target over, has another generation.
    pub(super) fn is_of(&self, node: &str, generation: i64) -> bool {
        self.hostname.starts_with(&format_host_prefix(node, generation))
    }

    /// The caller knows that its process has ended.
    pub(super) async fn remove(&self, restic: Restic<'_>) -> Result<()> {
        let words = ["remove_lock", &self.pid.to_string()];
        restic.run_as(&self.hostname, &words).await?.check().map(drop)
    }
}

//! Problems of a machine whose engine responds: a wrong clock, or a full disk.

use std::{
    fmt,
    time::{Duration, SystemTime},
};

use skep_context::Context;
use skep_guest::{Guest, Vitals};
use tokio_util::sync::CancellationToken;

use crate::{Cluster, ClusterError, MachineRecord};

/// The tolerated difference between clocks. Nodes' certificates are valid from an hour before they are issued, and logs
/// and tokens tolerate more. On emulated machines, the query alone takes seconds.
pub const MAX_CLOCK_SKEW: Duration = Duration::from_secs(60);

/// With less free space, in bytes, an engine can neither pull an image nor start a task.
const ROOM: u64 = 64 << 20;

/// A problem of a machine. Its text follows the machine's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MachineProblem {
    /// Its clock differs from this host's.
    Clock { is_ahead: bool, by: Duration },
    /// Its disk has almost no free space.
    DiskFull {
        /// In bytes, like `size`.
        free: u64,
        size: u64,
    },
}

impl MachineProblem {
    /// Returns the problems that `vitals` show at the time `now`.
    pub(crate) fn of(vitals: &Vitals, now: SystemTime) -> Vec<Self> {
        let (is_ahead, by) = match vitals.clock.duration_since(now) {
            Ok(by) => (true, by),
            Err(error) => (false, error.duration()),
        };
        let clock = (by > MAX_CLOCK_SKEW).then_some(Self::Clock { is_ahead, by });
        let Vitals { free, disk: size, .. } = *vitals;
        let disk = (free < ROOM && size > 0).then_some(Self::DiskFull { free, size });
        clock.into_iter().chain(disk).collect()
    }
}

impl fmt::Display for MachineProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Clock { is_ahead, by } => {
                let side = if *is_ahead { "ahead of" } else { "behind" };
                let minutes = (by.as_secs() + 30) / 60;
                let (number, unit) = match minutes {
                    0..120 => (minutes, "min"),
                    120..2880 => ((minutes + 30) / 60, "h"),
                    _ => ((minutes + 720) / 1440, "days"),
                };
                write!(f, "its clock is {number} {unit} {side} this host's")
            }
            Self::DiskFull { free, size } => {
                write!(f, "its disk is full: {} of {} MB free", free >> 20, size >> 20)
            }
        }
    }
}

/// Returns the problems of a running machine; none if it does not respond, which its engine's status shows.
pub async fn find_problems(
    cluster: &Cluster,
    machine: &MachineRecord,
    cancel: &CancellationToken,
) -> Vec<MachineProblem> {
    let read = |guest: Guest| async move { guest.vitals(cancel).await };
    let vitals = async {
        Ok::<_, ClusterError>(Box::pin(cluster.ask_guest(machine, None, cancel, read)).await?.1?)
    };
    let found = vitals.await;
    found.map(|vitals| MachineProblem::of(&vitals, cluster.home().now())).unwrap_or_default()
}

/// Sets the clock of a machine if it is wrong, because nodes then reject each other's certificates.
/// Only warns if the machine uses the clock of a host. Reports the result as an event.
pub async fn set_clock(cluster: &Cluster, machine: &MachineRecord, context: Context<'_>) {
    let found = find_problems(cluster, machine, context.cancel).await;
    let Some(clock) = found.iter().find(|one| matches!(one, MachineProblem::Clock { .. })) else {
        return;
    };
    if !cluster.record().driver.features().has_own_clock() {
        context.events.warn(&machine.name, clock.to_string());
        return;
    }
    let step = context.events.step(&machine.name, format!("setting its clock: {clock}"));
    let set = async {
        let guest = cluster.guest(machine, context.cancel).await?;
        Ok::<_, ClusterError>(guest.set_clock(cluster.home().now(), context.cancel).await?)
    };
    let _ = step.end_with(set.await);
}

/// Earlier name of [`MachineProblem`].
#[doc(hidden)]
#[deprecated(note = "use `MachineProblem`")]
pub use self::MachineProblem as Ailment;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clocks_and_disks_are_judged() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_700_000_000);
        let said = |clock: SystemTime, free: u64| -> Vec<String> {
            let vitals = Vitals { clock, disk: 4 << 30, free };
            MachineProblem::of(&vitals, now).iter().map(ToString::to_string).collect()
        };
        assert_eq!(said(now - Duration::from_secs(20), 1 << 30), [""; 0]);
        let minutes = Duration::from_secs(61 * 60);
        let days = Duration::from_secs(100 * 86_400);
        assert_eq!(said(now - minutes, 1 << 30), ["its clock is 61 min behind this host's"]);
        assert_eq!(
            said(now + days, 3 << 20),
            ["its clock is 100 days ahead of this host's", "its disk is full: 3 of 4096 MB free"]
        );
    }
}

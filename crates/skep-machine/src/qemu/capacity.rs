//! Whether this host has processor time for more emulated machines.

use std::time::Duration;

use skep_context::pause;
use skep_model::ClusterName;
use tokio_util::sync::CancellationToken;

use super::{Accel, EMULATED, QemuDriver, processor_count};
use crate::{MachineError, host::HostRoot};

/// The share of the processors that stays free, because a swarm becomes busy when one node responds late.
const RESERVE: f64 = 0.25;
/// The duration of one measurement.
const SAMPLE_PERIOD: Duration = Duration::from_secs(2);
/// The number of measurements. A clone is busy for some seconds, until its nodes have new certificates.
const SAMPLES: usize = 15;

impl QemuDriver {
    /// Returns whether a cluster can start without slowing down others. If the load is unknown, it can.
    pub(super) async fn can_run(&self, cluster: &ClusterName, cancel: &CancellationToken) -> bool {
        if !self.emulates(cluster, cancel).await.unwrap_or(false) {
            return true;
        }
        if self.running(Some(cluster)).is_ok_and(|machines| machines > EMULATED * processor_count())
        {
            return false;
        }
        let machines = self.machines(cluster).map_or(0, |machines| machines.len());
        let needed = machines as f64 / EMULATED as f64 + processor_count() as f64 * RESERVE;
        becomes_idle(&self.host, needed, cancel).await
    }

    /// Whether the machines of a cluster are emulated.
    async fn emulates(
        &self,
        cluster: &ClusterName,
        cancel: &CancellationToken,
    ) -> Result<bool, MachineError> {
        let Some(first) = self.machines(cluster)?.into_iter().next() else { return Ok(false) };
        let image = self.image_of(&first, &first.record()?)?;
        let accel = self.accel(Some(&self.cluster(cluster)?), &image, None, cancel).await?;
        Ok(accel == Accel::Tcg)
    }
}

/// Waits until the time of `needed` processors is unused.
async fn becomes_idle(host: &HostRoot, needed: f64, cancel: &CancellationToken) -> bool {
    for _ in 0..SAMPLES {
        let Some(before) = host.idle_time() else { return true };
        pause(cancel, SAMPLE_PERIOD).await;
        let idle = host.idle_time().unwrap_or_default().saturating_sub(before);
        if idle >= SAMPLE_PERIOD.mul_f64(needed) {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether one processor becomes free on a host with `idle(second)` percent of one unused.
    async fn is_free(idle: impl Fn(u64) -> u64) -> bool {
        let root = tempfile::tempdir().unwrap();
        let (host, cancel) = (HostRoot::new(root.path()), CancellationToken::new());
        fs_err::create_dir(host.path("/proc")).unwrap();
        let kernel = async {
            let (mut ticks, mut seconds) = (0, tokio::time::interval(Duration::from_secs(1)));
            for second in 0.. {
                ticks += idle(second);
                fs_err::write(host.path("/proc/stat"), format!("cpu  9 9 9 {ticks} 0 9\n"))
                    .unwrap();
                seconds.tick().await;
            }
        };
        tokio::select! {
            biased;
            () = kernel => unreachable!(),
            is_free = becomes_idle(&host, 1.0, &cancel) => is_free,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_short_load_is_waited_for_and_a_lasting_one_is_not() {
        assert!(is_free(|second| if second < 10 { 5 } else { 150 }).await);
        assert!(!is_free(|_| 60).await);
    }
}

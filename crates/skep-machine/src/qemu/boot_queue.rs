//! New emulated machines take turns to boot, one per processor.
//!
//! Timers and polling loops of a guest follow the host's clock, so a boot that is slowed down is also more work: on two
//! processors, two machines take 17 s, and four at once 51 s.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::host::HostRoot;

/// The duration of one measurement.
const SAMPLE_PERIOD: Duration = Duration::from_millis(250);
/// How long a machine that stays busy keeps its turn.
const TURN_TIMEOUT: Duration = Duration::from_secs(45);

/// The machines that have a turn.
#[derive(Debug, Default)]
pub(super) struct BootQueue(Vec<Boot>);

#[derive(Debug)]
struct Boot {
    /// The host's threads that emulate its processors.
    threads: Vec<i64>,
    end: Instant,
}

impl BootQueue {
    /// Waits until fewer than `limit` machines boot. A turn ends when its machine uses less than half of a processor:
    /// it has booted or ended, or other programs use the host, and then waiting gains nothing.
    pub(super) async fn until_fewer_than(&mut self, limit: usize, host: &HostRoot) {
        let used = |boot: &Boot| host.processor_time_of_all(&boot.threads);
        while self.0.len() >= limit {
            let before: Vec<_> = self.0.iter().map(used).collect();
            sleep(SAMPLE_PERIOD).await;
            let mut before = before.into_iter();
            self.0.retain(|boot| {
                let used = used(boot).saturating_sub(before.next().unwrap_or_default());
                used >= SAMPLE_PERIOD / 2 && Instant::now() < boot.end
            });
        }
    }

    pub(super) fn add(&mut self, threads: Vec<i64>) {
        self.0.push(Boot { threads, end: Instant::now() + TURN_TIMEOUT });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds until a third machine gets one of two turns, if the others are busy for `busy` seconds.
    async fn wait(busy: [u64; 2]) -> u64 {
        let root = tempfile::tempdir().unwrap();
        let (host, mut boots) = (HostRoot::new(root.path()), BootQueue::default());
        for thread in 0..2 {
            boots.until_fewer_than(2, &host).await;
            fs_err::create_dir_all(host.path(&format!("/proc/{thread}"))).unwrap();
            boots.add(vec![thread]);
        }
        let begun = Instant::now();
        let kernel = async {
            let mut ticks = tokio::time::interval(Duration::from_millis(50));
            loop {
                ticks.tick().await;
                for (thread, busy) in busy.into_iter().enumerate() {
                    let used = begun.elapsed().min(Duration::from_secs(busy)).as_millis() / 10;
                    let stat = format!("{thread} (CPU 0/TCG) R 0 0 0 0 0 0 0 0 0 0 {used} 0");
                    fs_err::write(host.path(&format!("/proc/{thread}/stat")), stat).unwrap();
                }
            }
        };
        tokio::select! {
            biased;
            never = kernel => never,
            () = boots.until_fewer_than(2, &host) => begun.elapsed().as_secs(),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_turn_ends_when_a_machine_is_idle_or_takes_too_long() {
        assert_eq!(wait([20, 12]).await, 12);
        assert_eq!(wait([0, 12]).await, 0);
        assert_eq!(wait([600, 600]).await, TURN_TIMEOUT.as_secs());
    }
}

//! The progress of an upload: its bytes, its rate and its remaining time.

use std::{collections::VecDeque, time::Duration};

use tokio::time::Instant;

/// The rate is the average of this time.
const AVERAGING_TIME: Duration = Duration::from_secs(10);

/// The first megabytes only fill the buffers of `ssh`, so the rate leaves out this time.
const WARMUP_TIME: Duration = Duration::from_secs(1);

/// A shorter time gives no usable rate.
const SHORTEST_SAMPLE_TIME: Duration = Duration::from_secs(1);

const MEGABYTE: f64 = 1e6;

/// Follows the number of bytes that a host has accepted.
#[derive(Default)]
pub(super) struct Meter {
    /// When the host accepted its first byte.
    begin: Option<Instant>,
    samples: VecDeque<(Instant, u64)>,
}

impl Meter {
    /// Adds a sample, and returns the progress: `4.2 of 9.0 MB, 800 kB/s, 6 s left`. The `total` is unknown until all
    /// layers are compressed.
    pub(super) fn describe(&mut self, now: Instant, sent: u64, total: Option<u64>) -> String {
        if sent > 0 && now >= *self.begin.get_or_insert(now) + WARMUP_TIME {
            self.samples.push_back((now, sent));
        }
        while self.samples.front().is_some_and(|(time, _)| *time + AVERAGING_TIME < now) {
            self.samples.pop_front();
        }
        let mut text = format!("{:.1}", sent as f64 / MEGABYTE);
        text.extend(total.map(|total| format!(" of {:.1}", total as f64 / MEGABYTE)));
        text += " MB";
        let oldest = self.samples.front().filter(|(time, _)| *time + SHORTEST_SAMPLE_TIME <= now);
        let Some((time, earlier)) = oldest else { return text };
        if sent == *earlier {
            return text + ", stalled";
        }
        let rate = (sent - earlier) as f64 / (now - *time).as_secs_f64();
        text += &match rate < MEGABYTE {
            true => format!(", {:.0} kB/s", rate / 1000.0),
            false => format!(", {:.1} MB/s", rate / MEGABYTE),
        };
        text.extend(total.map(|total| match (total.saturating_sub(sent) as f64 / rate).ceil() {
            seconds @ ..120.0 => format!(", {seconds} s left"),
            seconds => format!(", {:.0} min left", seconds / 60.0),
        }));
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_ignores_the_buffers_and_follows_a_stall() {
        let begin = Instant::now();
        let mut meter = Meter::default();
        for (second, kilobytes, total, expected) in [
            (0, 0, None, "0.0 MB"),
            (5, 2500, None, "2.5 MB"),
            (6, 3300, None, "3.3 MB"),
            (7, 4100, None, "4.1 MB, 800 kB/s"),
            (8, 4900, Some(9000), "4.9 of 9.0 MB, 800 kB/s, 6 s left"),
            (18, 4900, Some(9000), "4.9 of 9.0 MB, stalled"),
            (20, 8900, Some(900_000), "8.9 of 900.0 MB, 2.0 MB/s, 7 min left"),
        ] {
            let now = begin + Duration::from_secs(second);
            let total = total.map(|kilobytes: u64| kilobytes * 1000);
            assert_eq!(meter.describe(now, kilobytes * 1000, total), expected);
        }
    }
}

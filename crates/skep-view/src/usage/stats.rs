//! What an engine has counted for a container. Source: docker/cli, `cli/command/container/stats_helpers.go`.

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde::Deserialize;

/// The response to `GET /containers/ID/stats`.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub struct Stats {
    read: Timestamp,
    cpu_stats: CpuStats,
    memory_stats: MemoryStats,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
struct CpuStats {
    cpu_usage: CpuUsage,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
struct CpuUsage {
    /// The processor time since the container's start, in nanoseconds.
    total_usage: u64,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
struct MemoryStats {
    /// It is missing if the kernel has no controller for memory.
    usage: Option<u64>,
    stats: Option<BTreeMap<String, u64>>,
}

impl Stats {
    /// Returns whether the container still ran. Otherwise, the engine sends zeros with the year 1.
    pub fn is_running(&self) -> bool {
        self.read > Timestamp::UNIX_EPOCH
    }

    /// Returns the processor use since an `earlier` sample, in percent of one core.
    pub fn measure_cpu(&self, earlier: &Self) -> Option<f64> {
        let count = |stats: &Self| stats.cpu_stats.cpu_usage.total_usage;
        let used = std::time::Duration::from_nanos(count(self).checked_sub(count(earlier))?);
        let elapsed = self.read.duration_since(earlier.read);
        (elapsed.is_positive() && count(self) > 0)
            .then(|| 100.0 * used.as_secs_f64() / elapsed.as_secs_f64())
    }

    /// Returns the memory without the cache that the kernel would drop first, in bytes.
    pub fn measure_memory(&self) -> Option<u64> {
        let used = self.memory_stats.usage?;
        // Cgroups 1 have both keys, and only the first includes nested groups.
        let find = |key: &str| self.memory_stats.stats.as_ref()?.get(key).copied();
        let cache = find("total_inactive_file").or_else(|| find("inactive_file"));
        Some(used - cache.filter(|cache| *cache < used).unwrap_or(0))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn parse(read: &str, nanoseconds: u64, memory: &Value) -> Stats {
        let cpu = json!({"cpu_usage": {"total_usage": nanoseconds}});
        serde_json::from_value(json!({"read": read, "cpu_stats": cpu, "memory_stats": memory}))
            .unwrap()
    }

    #[test]
    fn memory_is_that_of_docker_stats_under_both_cgroups() {
        for (memory, expected) in [
            (
                json!({"usage": 900, "stats": {"total_inactive_file": 300, "inactive_file": 100}}),
                Some(600),
            ),
            (json!({"usage": 900, "stats": {"inactive_file": 100}}), Some(800)),
            (json!({"usage": 90, "stats": {"inactive_file": 100}}), Some(90)),
            (json!({}), None),
        ] {
            assert_eq!(parse("2027-01-01T00:00:00Z", 1, &memory).measure_memory(), expected);
        }
    }

    #[test]
    fn the_processor_needs_two_samples_of_one_run() {
        let first = parse("2027-01-01T00:00:00Z", 1_000_000_000, &json!({}));
        let second = parse("2027-01-01T00:00:00.5Z", 1_750_000_000, &json!({}));
        assert_eq!(second.measure_cpu(&first), Some(150.0));
        assert_eq!([first.measure_cpu(&second), first.measure_cpu(&first)], [None, None]);
        assert!(first.is_running() && !parse("0001-01-01T00:00:00Z", 0, &json!({})).is_running());
    }
}

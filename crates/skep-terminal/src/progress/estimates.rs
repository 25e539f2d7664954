//! Previous durations of steps, for estimates.

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

/// No estimate is shown for shorter steps.
const MIN_ESTIMATED_DURATION: Duration = Duration::from_secs(2);

/// Maximum number of remembered steps.
const MAX_STEPS: usize = 200;

/// The usual durations of steps, stored in a file.
#[derive(Debug, Default)]
pub(super) struct Estimates {
    file: PathBuf,
    /// In milliseconds.
    times: BTreeMap<String, u64>,
    is_changed: bool,
}

impl Estimates {
    /// A file's content; empty if missing or unreadable.
    pub(super) fn read(file: PathBuf) -> Self {
        let times = skep_read::bytes(&file, 1 << 20)
            .ok()
            .and_then(|text| serde_json::from_slice(&text).ok());
        Self { file, times: times.unwrap_or_default(), is_changed: false }
    }

    pub(super) fn get(&self, step: &str) -> Option<Duration> {
        self.times.get(step).copied().map(Duration::from_millis)
    }

    /// Adds the duration of a successful step.
    pub(super) fn record(&mut self, step: &str, took: Duration) {
        let is_known = self.times.contains_key(step);
        if !is_known && (took < MIN_ESTIMATED_DURATION || self.times.len() >= MAX_STEPS) {
            return;
        }
        let took = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
        let time = self.times.entry(step.to_owned()).or_insert(took);
        // The new duration has the same weight as all previous ones.
        *time = *time / 2 + took / 2;
        self.is_changed = true;
    }

    /// Saves changes. Ignores errors, because these are only estimates.
    pub(super) fn save(&self) {
        if self.is_changed && self.file.parent().is_some_and(std::path::Path::is_dir) {
            let text = serde_json::to_vec_pretty(&self.times).unwrap_or_default();
            let _ = skep_store::file::write_private(&self.file, &text);
        }
    }
}

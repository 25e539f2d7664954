//! docker's format for durations, sizes and states.

use std::time::{Duration, SystemTime};

use jiff::Timestamp;

/// An age: `About a minute`, `5 hours`. Source: go-units' `HumanDuration`.
pub fn ago(since: Option<Timestamp>, now: SystemTime) -> String {
    // docker uses year 1 for unset times, and its durations are limited to 292 years.
    let Some(since) = since else {
        return format_age(Duration::from_nanos(i64::MAX.unsigned_abs()));
    };
    format_age(now.duration_since(since.into()).unwrap_or_default())
}

fn format_age(age: Duration) -> String {
    let seconds = age.as_secs();
    let (minutes, hours) = (seconds / 60, (seconds + 1800) / 3600);
    match () {
        () if seconds < 1 => "Less than a second".into(),
        () if seconds == 1 => "1 second".into(),
        () if seconds < 60 => format!("{seconds} seconds"),
        () if minutes == 1 => "About a minute".into(),
        () if minutes < 60 => format!("{minutes} minutes"),
        () if hours == 1 => "About an hour".into(),
        () if hours < 48 => format!("{hours} hours"),
        () if hours < 24 * 7 * 2 => format!("{} days", hours / 24),
        () if hours < 24 * 30 * 2 => format!("{} weeks", hours / 24 / 7),
        () if hours < 24 * 365 * 2 => format!("{} months", hours / 24 / 30),
        () => format!("{} years", seconds / 3600 / 24 / 365),
    }
}

/// A size with at most four digits: `512MiB`, `1.5GiB`. Source: go-units' `BytesSize`.
pub fn bytes_size(bytes: u64) -> String {
    const UNITS: [&str; 7] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    #[expect(clippy::cast_precision_loss, reason = "four digits are shown")]
    let mut size = bytes as f64;
    let mut unit = 0;
    while size >= 1024.0 && unit + 1 < UNITS.len() {
        size /= 1024.0;
        unit += 1;
    }
    let decimals = match size {
        size if size < 10.0 => 3,
        size if size < 100.0 => 2,
        size if size < 1000.0 => 1,
        _ => 0,
    };
    let text = format!("{size:.decimals$}");
    let text = match text.contains('.') {
        true => text.trim_end_matches('0').trim_end_matches('.'),
        false => &text,
    };
    format!("{text}{}", UNITS[unit])
}

/// A size with two or three digits, for columns that change: `9.5MiB`, `512MiB`.
#[cfg(any(feature = "cluster", feature = "ui"))]
pub(crate) fn short_size(bytes: u64) -> String {
    let text = bytes_size(bytes);
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or_default());
    let number: f64 = number.parse().unwrap_or_default();
    let decimals = usize::from(number < 9.95 && unit != "B");
    format!("{number:.decimals$}{unit}")
}

/// A response time: `0.4ms`, `35ms`, `1.25s`.
#[cfg(any(feature = "cluster", feature = "ui"))]
pub(super) fn short_duration(duration: std::time::Duration) -> String {
    match duration.as_secs_f64() {
        seconds if seconds < 0.01 => format!("{:.1}ms", seconds * 1000.0),
        seconds if seconds < 1.0 => format!("{:.0}ms", seconds * 1000.0),
        seconds => format!("{seconds:.2}s"),
    }
}

/// Capitalizes the first letter only, as docker does for states and messages.
pub(super) fn capitalize_first(word: &str) -> String {
    let mut letters = word.chars();
    match (letters.next(), letters.as_str()) {
        (None, _) => String::new(),
        (Some(only), "") => only.to_lowercase().to_string(),
        (Some(first), rest) => format!("{}{}", first.to_uppercase(), rest.to_lowercase()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_are_dockers() {
        let hours = |hours: u64| hours * 3600;
        for (seconds, expected) in [
            (0, "Less than a second"),
            (1, "1 second"),
            (59, "59 seconds"),
            (60, "About a minute"),
            (119, "About a minute"),
            (120, "2 minutes"),
            (59 * 60 + 59, "59 minutes"),
            (hours(1), "About an hour"),
            (hours(1) + 29 * 60, "About an hour"),
            (hours(1) + 30 * 60, "2 hours"),
            (hours(47), "47 hours"),
            (hours(48), "2 days"),
            (hours(24 * 13), "13 days"),
            (hours(24 * 14), "2 weeks"),
            (hours(24 * 59), "8 weeks"),
            (hours(24 * 60), "2 months"),
            (hours(24 * 365), "12 months"),
            (hours(24 * 365 * 2), "2 years"),
        ] {
            assert_eq!(format_age(Duration::from_secs(seconds)), expected, "{seconds}");
        }
        assert_eq!(ago(None, SystemTime::UNIX_EPOCH), "292 years");
        let later = Timestamp::from_second(60).unwrap();
        assert_eq!(ago(Some(later), SystemTime::UNIX_EPOCH), "Less than a second");
    }

    #[test]
    fn sizes_are_dockers() {
        for (bytes, expected) in [
            (1, "1B"),
            (1023, "1023B"),
            (1024, "1KiB"),
            (1536 << 20, "1.5GiB"),
            (512 << 20, "512MiB"),
            (100_000_000, "95.37MiB"),
            (25_281_650_688, "23.55GiB"),
            (1_000_000, "976.6KiB"),
        ] {
            assert_eq!(bytes_size(bytes), expected);
        }
    }
}

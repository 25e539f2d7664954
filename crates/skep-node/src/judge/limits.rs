//! The limits for disks and certificates, and the words for a span of time.

/// A day in seconds.
pub const DAY: i64 = 86_400;

/// From this percentage of `df` on, a disk is a problem.
pub const MAX_DISK_PERCENT: u64 = 90;

/// Returns the seconds before its expiry from which a certificate of the proxy is a problem. Caddy renews one when a third
/// of its time is left. Those of its local CA only last for hours.
pub fn choose_certificate_margin(is_local: bool) -> i64 {
    if is_local { 0 } else { 7 * DAY }
}

/// Returns a span in minutes, hours or days.
pub fn format_span(seconds: i64) -> String {
    match seconds / 60 {
        minutes @ ..120 => format!("{minutes} min"),
        minutes @ ..2880 => format!("{} h", minutes / 60),
        _ => format!("{} days", seconds / DAY),
    }
}

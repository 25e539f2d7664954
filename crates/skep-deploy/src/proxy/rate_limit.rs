//! Warns before a plan exceeds Let's Encrypt's limit for identical certificates.
//!
//! Each entrance orders its own certificate for a name, and no server can be asked how many were issued. So the store counts
//! the orders that it has waited for. The count is outside of the cluster's directory, because a rebuild is what uses it up.

use std::{
    collections::BTreeMap,
    time::{SystemTime, UNIX_EPOCH},
};

use skep_access::{
    Home,
    store::marks::{self, CertificateOrders},
};

/// Source: <https://letsencrypt.org/docs/rate-limits/>, "New Certificates per Exact Set of Identifiers".
const LIMIT: usize = 5;

const WEEK: u64 = 7 * 24 * 3600;

fn count_seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

/// Returns the orders of the last week. The count only leads to a warning, so a damaged one is none.
fn read_recent(home: &Home, now: SystemTime) -> CertificateOrders {
    let mut orders = marks::certificate_orders(home).get().ok().flatten().unwrap_or_default();
    orders.times.retain(|_, times| {
        times.retain(|time| time + WEEK > count_seconds(now));
        !times.is_empty()
    });
    orders
}

/// Counts a certificate for each of `names`.
pub(super) fn count_orders<'n>(
    home: &Home,
    names: impl Iterator<Item = &'n String>,
    now: SystemTime,
) {
    let mut orders = read_recent(home, now);
    names.for_each(|name| orders.times.entry(name.clone()).or_default().push(count_seconds(now)));
    // A full disk must not fail a deployment that has succeeded.
    let _ = marks::certificate_orders(home).set(orders);
}

/// Returns a warning for each name whose `planned` orders exceed the limit.
pub(super) fn check_orders(
    home: &Home,
    planned: &BTreeMap<String, usize>,
    now: SystemTime,
) -> Vec<String> {
    let recent = read_recent(home, now).times;
    let check = |(name, count): (&String, &usize)| {
        let earlier = recent.get(name).map_or(0, Vec::len);
        (earlier + count > LIMIT).then(|| {
            format!(
                "Let's Encrypt issues {LIMIT} certificates for {name} in a week, but this plan needs {count}, and this \
                 computer has ordered {earlier} already; use fewer entrances, or restore their volumes from a backup"
            )
        })
    };
    planned.iter().filter_map(check).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_second_set_of_three_entrances_must_wait_for_a_week() {
        let root = tempfile::tempdir().unwrap();
        let home = Home::open(skep_access::Settings::of_test(root.path())).unwrap();
        let name = "shop.example".to_owned();
        let warns = |count, days: u64| {
            let now = UNIX_EPOCH + Duration::from_secs(days * 24 * 3600);
            !check_orders(&home, &[(name.clone(), count)].into(), now).is_empty()
        };
        assert_eq!([warns(5, 0), warns(6, 0)], [false, true]);
        count_orders(&home, [&name; 3].into_iter(), UNIX_EPOCH);
        assert_eq!([warns(2, 6), warns(3, 6), warns(3, 7)], [false, true, false]);
    }
}

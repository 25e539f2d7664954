//! Follows references between services, to find circles.

use std::collections::BTreeSet;

/// Whether `start` is `goal`, or refers to it through any others. `list_next` returns the references of a service.
pub(super) fn leads_to<'n, Next: Iterator<Item = &'n String>>(
    start: &'n str,
    goal: &str,
    list_next: impl Fn(&str) -> Next,
) -> bool {
    let mut open = vec![start];
    let mut seen = BTreeSet::new();
    while let Some(name) = open.pop() {
        if seen.insert(name) {
            open.extend(list_next(name).map(String::as_str));
        }
    }
    seen.contains(goal)
}

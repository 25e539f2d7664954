//! What the commands of `skep` say about their results: summaries, warnings, and failures with the next command to try.
//! A report may ask the cluster for the cause of a problem, and never changes it.

pub mod archives;
pub mod brief;
pub mod certificates;
mod guest_systems;
pub mod images;
pub mod lifecycle;
pub mod mistaken;
#[doc(hidden)]
pub mod overview;
pub mod quorum;
#[doc(hidden)]
pub mod replacement;
pub mod revisions;
pub mod rollouts;
pub mod services;
pub mod status;
pub mod up;

/// The plural ending for a number.
pub fn plural_suffix(count: usize) -> &'static str {
    if count == 1 { "" } else { "s" }
}

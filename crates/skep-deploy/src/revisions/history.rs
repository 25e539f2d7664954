//! The revisions of one stack: which of them are kept, and to which one a rollback returns.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use skep_service::stack::Release;

use super::revision::{Outcome, Revision};

/// The number of revisions that are kept, besides an older one that was the last to work.
const KEPT: usize = 10;

/// Limits the list of a stack whose deployments do not remove expired images.
const MAX_EXPIRED_IMAGES: usize = 200;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct History {
    pub(super) schema: u64,
    pub(super) stack: String,
    /// Increases with each write. The managers' copy with the highest version counts.
    pub(super) version: u64,
    /// The oldest comes first.
    pub(crate) revisions: Vec<Revision>,
    /// The images from registries that expired revisions have named, and that nodes may still have.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) expired_images: Vec<String>,
}

impl History {
    pub(crate) fn find(&self, number: u32) -> Option<&Revision> {
        self.revisions.iter().find(|one| one.number == number)
    }

    pub(crate) fn find_last_good(&self) -> Option<&Revision> {
        self.revisions.iter().rfind(|one| one.is_good())
    }

    /// Adds the newest revision, and returns its number.
    pub(crate) fn push(&mut self, mut revision: Revision) -> u32 {
        let number = self.revisions.last().map_or(1, |newest| newest.number + 1);
        revision.number = number;
        self.revisions.push(revision);
        let oldest = self.revisions[self.revisions.len().saturating_sub(KEPT)].number;
        let last_good = self.find_last_good().map(|one| one.number);
        let expired = self
            .revisions
            .extract_if(.., |one| one.number < oldest && Some(one.number) != last_good);
        for revision in Vec::from_iter(expired) {
            for image in revision.release.list_all_images().filter(|image| image.contains('@')) {
                self.expired_images.retain(|known| known != image);
                self.expired_images.push(image.into());
            }
        }
        self.expired_images.drain(..self.expired_images.len().saturating_sub(MAX_EXPIRED_IMAGES));
        number
    }

    /// Notes that the newest revision is good, if its services are `running` and none of them is `unhealthy`.
    pub(super) fn confirm_newest(&mut self, running: &Release, unhealthy: &BTreeSet<String>) {
        let Some(newest) = self.revisions.last_mut() else { return };
        let release = &mut newest.release;
        let mut doubts = &release.list_differing(running) | unhealthy;
        // Only its tasks tell whether a service with `restart: "no"` is a job.
        let completed = running.jobs.difference(&doubts).cloned();
        release.jobs.extend(completed);
        let is_spared = |name: &String| newest.restores.is_some() && release.jobs.contains(name);
        doubts.retain(|name| release.services.contains_key(name) && !is_spared(name));
        if doubts.is_empty() && newest.returned_to.is_none() {
            newest.outcome = Outcome::Good;
        }
    }

    /// Returns whether the newest deployment has either worked, or was rolled back.
    pub(crate) fn is_settled(&self) -> bool {
        self.revisions.last().is_none_or(|one| one.is_good() || one.returned_to.is_some())
    }

    /// Returns the services that have to answer again before the stack counts as working.
    pub(crate) fn list_expected_answers(&self) -> BTreeSet<String> {
        let newest = self.revisions.last().filter(|_| !self.is_settled());
        newest.map(|one| one.answering.clone()).unwrap_or_default()
    }

    /// Returns whether the `running` services are a version of their own, such as one that `docker` has deployed. The
    /// remains of a failed deployment are not.
    pub(crate) fn lacks(&self, running: &Release) -> bool {
        let is_known =
            self.find_last_good().is_some_and(|one| one.release.has_same_servers(running));
        self.is_settled() && !is_known && !running.services.is_empty()
    }

    /// Returns the last revision that worked before the `running` version.
    pub(crate) fn find_rollback_target(&self, running: &Release) -> Option<&Revision> {
        let newest = self.revisions.last()?;
        // A deployment that was killed has not removed its obsolete services.
        let mut running = running.clone();
        running.services.retain(|name, _| newest.release.services.contains_key(name));
        match (newest.outcome, newest.restores) {
            // An interrupted rollback is completed.
            (Outcome::Unconfirmed, Some(number)) => self.find(number).or(Some(newest)),
            (Outcome::Good, _) if newest.release.has_same_servers(&running) => {
                // A rollback stands for the revision that it has restored, so a second one goes further back.
                let original = self.revisions.iter().rev().fold(newest.number, |number, one| {
                    one.restores.filter(|_| one.number == number).unwrap_or(number)
                });
                self.revisions.iter().rfind(|one| one.number < original && one.is_good())
            }
            _ => self.find_last_good(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use serde_json::json;

    use super::*;

    fn release(version: u32) -> Release {
        let mut release = Release::default();
        release.services.insert("web".into(), json!({"Labels": {"v": version.to_string()}}));
        release
    }

    /// Reads words such as `good`, and `good<1` for a rollback to revision 1.
    fn history(words: &str) -> History {
        let mut history = History::default();
        for (word, number) in words.split_whitespace().zip(1..) {
            let (outcome, restores) = word.split_once('<').unwrap_or((word, ""));
            let mut revision = Revision::new(release(number), &[], UNIX_EPOCH);
            revision.outcome = serde_json::from_value(outcome.into()).unwrap();
            revision.restores = restores.parse().ok();
            history.push(revision);
        }
        history
    }

    #[test]
    fn a_rollback_skips_failed_and_abandoned_revisions() {
        for (words, target) in [
            ("good", None),
            ("failed good", None),
            ("good good", Some(1)),
            ("good failed good", Some(1)),
            ("good unconfirmed good", Some(1)),
            ("good good failed", Some(2)),
            ("good good good good<2", Some(1)),
            ("good good good unconfirmed<2", Some(2)),
            ("good good failed<1", Some(2)),
            ("good good good<1 good", Some(3)),
            ("good good good<1 good good<3", None),
        ] {
            let history = history(words);
            let running = &history.revisions.last().unwrap().release;
            assert_eq!(
                history.find_rollback_target(running).map(|one| one.number),
                target,
                "{words}"
            );
        }
    }

    #[test]
    fn an_update_by_hand_is_a_version_but_scaling_is_not() {
        let history = history("good good");
        let mut scaled = release(2);
        scaled.services.get_mut("web").unwrap()["Mode"] = json!({"Replicated": {"Replicas": 5}});
        for (running, target, is_lacking) in [(scaled, 1, false), (release(7), 2, true)] {
            assert_eq!(history.find_rollback_target(&running).unwrap().number, target);
            assert_eq!(history.lacks(&running), is_lacking);
        }
    }

    #[test]
    fn failures_never_push_out_the_last_good_revision() {
        let history = history(&format!("good good {}", "failed ".repeat(12)));
        let numbers = Vec::from_iter(history.revisions.iter().map(|one| one.number));
        assert_eq!(numbers, [2, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14]);
    }

    #[test]
    fn only_expired_revisions_leave_their_images_from_registries() {
        let mut history = History::default();
        for number in 1..=13 {
            let image = if number == 2 { "local:2".into() } else { format!("app@sha256:{number}") };
            let mut release = Release::default();
            release
                .services
                .insert("web".into(), json!({"TaskTemplate": {"ContainerSpec": {"Image": image}}}));
            history.push(Revision::new(release, &[], UNIX_EPOCH));
        }
        assert_eq!(history.expired_images, ["app@sha256:1", "app@sha256:3"]);
    }

    #[test]
    fn only_a_revision_that_runs_and_works_is_confirmed() {
        for (running, unhealthy, last_good) in [(2, None, 2), (1, None, 1), (2, Some("web"), 1)] {
            let mut history = history("good unconfirmed");
            history.confirm_newest(
                &release(running),
                &unhealthy.map(Into::into).into_iter().collect(),
            );
            assert_eq!(history.find_last_good().unwrap().number, last_good);
        }
    }
}

//! Decides which copy of each volume is the newest. It does no I/O.
//!
//! A pin in a current state is certain. A pin in a backup is not, because the volume may have moved since: then a copy that
//! a task is using counts more. An empty copy never counts, and neither does one that was stray when the backup was taken.

use std::collections::{BTreeMap, BTreeSet};

use skep_access::{ClusterError, error::RecoveryError};
use skep_data::manager_state::StoredService;
use skep_model::MachineName;

use super::swarm_facts::StateSource;

/// The name of a node, and a volume of it.
pub(super) type NodeVolume = (String, String);

/// A copy with files on a machine that stays.
#[derive(Debug, Clone)]
pub(super) struct SurvivingCopy {
    pub(super) machine: MachineName,
    pub(super) volume: String,
    /// Whether a running task mounts it whose service has no other tasks.
    pub(super) is_used: bool,
}

/// What is known of the volumes. Nodes have the names of their machines.
#[derive(Debug)]
pub(super) struct Evidence<'a> {
    pub(super) source: &'a StateSource,
    pub(super) services: &'a [StoredService],
    pub(super) lost: BTreeSet<String>,
    /// The node of each pinned volume.
    pub(super) pins: BTreeMap<String, String>,
    /// The volumes that tasks have mounted, according to the state.
    pub(super) mounted: BTreeSet<NodeVolume>,
    /// The volumes in the backups of the lost nodes.
    pub(super) saved: BTreeSet<NodeVolume>,
    pub(super) copies: Vec<SurvivingCopy>,
    /// The user's answers, as `[NODE:]NAME`.
    pub(super) keep: &'a [String],
    pub(super) restore: &'a [String],
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Choice {
    Keep(MachineName),
    /// The data of the node is gone, unless a backup has it.
    Restore,
}

impl Evidence<'_> {
    /// Returns whether a volume has one current copy, which its services must follow.
    pub(super) fn is_single(&self, volume: &str) -> bool {
        self.pins.contains_key(volume) || self.list_users(volume).any(|one| one.is_single)
    }

    fn list_users<'s>(&'s self, volume: &'s str) -> impl Iterator<Item = &'s StoredService> {
        self.services.iter().filter(move |one| one.volumes.contains(volume))
    }

    fn is_per_node(&self, volume: &str) -> bool {
        !self.is_single(volume) && self.list_users(volume).next().is_some()
    }

    /// Lists the volumes that need a decision, each with the node that had it. With the state of a backup, these include
    /// the volumes of survivors, whose tasks restart.
    pub(super) fn list_open(&self) -> BTreeSet<NodeVolume> {
        let pinned = self.pins.iter().map(|(volume, node)| (node.clone(), volume.clone()));
        let others = self.mounted.union(&self.saved).filter(|one| !self.pins.contains_key(&one.1));
        let is_open = |(node, volume): &NodeVolume| {
            self.lost.contains(node)
                || *self.source == StateSource::Backup && self.is_single(volume)
        };
        pinned.chain(others.cloned()).filter(is_open).collect()
    }

    /// Refuses an answer of the user that matches none of the `open` volumes, or none of their copies.
    ///
    /// # Errors
    /// [`ClusterError::Guarded`].
    pub(super) fn check_answers(&self, open: &BTreeSet<NodeVolume>) -> Result<(), ClusterError> {
        let refuse = |text: String, known: BTreeSet<String>| {
            let fix = match known.is_empty() {
                true => "omit that option".to_owned(),
                false => format!("use one of {}", Vec::from_iter(known).join(", ")),
            };
            Err(ClusterError::refusal(text, fix))
        };
        let volumes = BTreeSet::from_iter(open.iter().map(|(_, volume)| volume.clone()));
        if let Some(answer) = self.restore.iter().find(|answer| !volumes.contains(*answer)) {
            return refuse(
                format!("--restore {answer} matches no volume of this replacement"),
                volumes,
            );
        }
        let is_unused =
            |answer: &&String| !self.copies.iter().any(|copy| self.names_copy(answer, copy));
        let Some(answer) = self.keep.iter().find(is_unused) else { return Ok(()) };
        let places = self.copies.iter().map(|copy| format!("{}:{}", copy.machine, copy.volume));
        refuse(
            format!("--keep {answer} matches no single copy that could be kept"),
            places.collect(),
        )
    }

    /// Returns whether `[NODE:]NAME` selects a copy, and no other.
    fn names_copy(
        &self,
        answer: &str,
        SurvivingCopy { machine, volume, .. }: &SurvivingCopy,
    ) -> bool {
        let is_only = self.copies.iter().filter(|copy| copy.volume == *volume).count() == 1;
        answer == format!("{machine}:{volume}") || answer == volume && is_only
    }

    /// Decides about the volume of a node.
    ///
    /// # Errors
    /// [`RecoveryError::UncertainVolume`], which the user answers.
    pub(super) fn choose(&self, node: &str, volume: &str) -> Result<Choice, RecoveryError> {
        let copies = Vec::from_iter(self.copies.iter().filter(|one| one.volume == volume));
        let own = copies.iter().find(|one| one.machine.as_str() == node);
        let keep = |copy: &SurvivingCopy| Ok(Choice::Keep(copy.machine.clone()));
        if self.is_per_node(volume) {
            return own.map_or(Ok(Choice::Restore), |own| keep(own));
        }
        let is_named =
            |copy: &&&SurvivingCopy| self.keep.iter().any(|one| self.names_copy(one, copy));
        if let Some(named) = copies.iter().find(is_named) {
            return keep(named);
        }
        let is_pinned = self.pins.contains_key(volume);
        if self.restore.iter().any(|one| one == volume) {
            return Ok(Choice::Restore);
        }
        if is_pinned && *self.source != StateSource::Backup {
            return own.map_or(Ok(Choice::Restore), |own| keep(own));
        }
        let used = Vec::from_iter(copies.iter().copied().filter(|one| one.is_used));
        // A working swarm has restarted the service of a lost node elsewhere, perhaps on an empty volume.
        let may_be_new = *self.source == StateSource::Quorum
            && self.mounted.contains(&(node.into(), volume.into()));
        let is_newer = |copy: &&SurvivingCopy| {
            copy.is_used || !self.saved.contains(&(copy.machine.to_string(), volume.into()))
        };
        let doubtful = Vec::from_iter(copies.iter().copied().filter(is_newer));
        match (&used[..], own) {
            ([only], _) if !may_be_new => keep(only),
            ([], Some(own)) => keep(own),
            _ if doubtful.is_empty() => Ok(Choice::Restore),
            _ => Err(RecoveryError::UncertainVolume {
                volume: volume.into(),
                holders: doubtful.iter().map(|one| one.machine.clone()).collect(),
            }),
        }
    }
}

/// A running task on a surviving machine.
#[derive(Debug)]
pub(super) struct SurvivingTask {
    pub(super) service: String,
    pub(super) image: String,
    pub(super) volumes: BTreeSet<String>,
}

/// Returns the `services` of a backup that were deployed since, and whose old versions would reach the `kept` volumes: they
/// mount one, or are in a stack that does. `replaced` has the newest version of each service that a deployment has replaced.
pub(super) fn list_outdated(
    services: &[StoredService],
    kept: &BTreeSet<&str>,
    tasks: &[SurvivingTask],
    replaced: &BTreeMap<String, u64>,
) -> BTreeSet<String> {
    let has_kept = |one: &&StoredService| one.volumes.iter().any(|name| kept.contains(&**name));
    let stacks = BTreeSet::from_iter(services.iter().filter(has_kept).flat_map(|one| &one.stack));
    let is_newer =
        |service: &StoredService, task: &SurvivingTask| match task.service == service.name {
            true => task.image != service.image,
            // The service was renamed, or has handed its volume over.
            false => {
                !task.volumes.is_disjoint(&service.volumes)
                    && services.iter().all(|known| known.name != task.service)
            }
        };
    let outdated = services.iter().filter(|one| {
        (has_kept(one) || one.stack.as_ref().is_some_and(|stack| stacks.contains(stack)))
            && (replaced.get(&one.name).is_some_and(|version| *version >= one.version)
                || tasks.iter().any(|task| is_newer(one, task)))
    });
    outdated.map(|one| one.name.clone()).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn service(name: &str, replicas: u64, volumes: &[&str]) -> StoredService {
        let mounts =
            Vec::from_iter(volumes.iter().map(|one| json!({"Type": "volume", "Source": one})));
        let service = json!({"ID": name, "Version": {"Index": 10}, "Spec": {
            "Name": name,
            "Labels": {"com.docker.stack.namespace": name.split('_').next()},
            "Mode": {"Replicated": {"Replicas": replicas}},
            "TaskTemplate": {"ContainerSpec": {"Image": "old", "Mounts": mounts}},
        }});
        StoredService::of_service(&serde_json::from_value(service).unwrap(), &[])
    }

    /// Decides about `db` of the lost node `a`. The words of `case` add facts: `pin`, `ran`, `replicas`, `keep`, `typo` and
    /// `restore`, and for a survivor such as `b`: `b-idle`, `b-used`, and `b-saved` if the backup has its copy.
    fn decide(source: &StateSource, case: &str) -> String {
        let words = Vec::from_iter(case.split(' '));
        let has = |word: &str| words.contains(&word);
        let place = |node: &str| (node.to_owned(), "db".to_owned());
        let copies = words.iter().filter_map(|word| {
            let (machine, state) = word.split_once('-').filter(|(_, state)| *state != "saved")?;
            let machine = machine.parse().unwrap();
            Some(SurvivingCopy { machine, volume: "db".into(), is_used: state == "used" })
        });
        let saved = words.iter().filter_map(|word| word.strip_suffix("-saved")).chain(["a"]);
        let answer = |word| Vec::from_iter(has(word).then(|| "db".to_owned()));
        let evidence = Evidence {
            source,
            services: &[service("shop_db", if has("replicas") { 2 } else { 1 }, &["db"])],
            lost: ["a".into()].into(),
            pins: has("pin").then(|| ("db".into(), "a".into())).into_iter().collect(),
            mounted: has("ran").then(|| place("a")).into_iter().collect(),
            saved: saved.map(place).collect(),
            copies: copies.collect(),
            keep: &answer("keep"),
            restore: &[answer("restore"), Vec::from_iter(has("typo").then(|| "bd".into()))]
                .concat(),
        };
        assert_eq!(evidence.list_open().first(), Some(&place("a")));
        if evidence.check_answers(&evidence.list_open()).is_err() {
            return "refused".into();
        }
        match evidence.choose("a", "db") {
            Ok(Choice::Keep(machine)) => machine.to_string(),
            Ok(Choice::Restore) => "backup".into(),
            Err(_) => "ask".into(),
        }
    }

    #[test]
    fn a_current_pin_is_certain() {
        for (case, chosen) in [
            ("pin", "backup"),
            ("pin b-idle", "backup"),
            ("pin b-used", "backup"),
            ("pin a-idle b-idle", "a"),
            ("pin b-idle keep", "b"),
            ("pin keep", "refused"),
            ("pin b-idle c-idle keep", "refused"),
            ("pin b-idle typo", "refused"),
        ] {
            assert_eq!(decide(&StateSource::Quorum, case), chosen, "{case}");
        }
    }

    #[test]
    fn a_volume_in_use_is_newer_than_the_pin_of_a_backup() {
        for (case, chosen) in [
            ("pin", "backup"),
            ("pin b-used", "b"),
            ("pin b-used b-saved c-idle", "b"),
            ("pin b-idle b-saved", "backup"),
            ("pin b-idle", "ask"),
            ("pin b-used c-used", "ask"),
            ("pin b-idle keep", "b"),
            ("pin b-idle c-idle keep", "refused"),
            ("pin b-idle restore", "backup"),
        ] {
            assert_eq!(decide(&StateSource::Backup, case), chosen, "{case}");
        }
    }

    #[test]
    fn a_service_without_a_pin_may_have_started_empty() {
        for (case, chosen) in [
            ("ran", "backup"),
            ("ran b-used", "ask"),
            ("b-used", "b"),
            ("ran b-used restore", "backup"),
            ("ran replicas b-used", "backup"),
        ] {
            assert_eq!(decide(&StateSource::Quorum, case), chosen, "{case}");
        }
    }

    #[test]
    fn only_services_that_were_deployed_since_and_reach_newer_data_wait() {
        let services = [
            service("shop_db", 1, &["db"]),
            service("shop_web", 2, &[]),
            service("blog_db", 1, &["posts"]),
        ];
        let list = |task: Option<(&str, &str)>, replaced: &[(&str, u64)]| {
            let task = task.map(|(service, image)| SurvivingTask {
                service: service.into(),
                image: image.into(),
                volumes: ["db".into()].into(),
            });
            let replaced =
                replaced.iter().map(|(name, version)| ((*name).into(), *version)).collect();
            let outdated = list_outdated(&services, &["db"].into(), task.as_slice(), &replaced);
            Vec::from_iter(outdated).join(" ")
        };
        assert_eq!(list(Some(("shop_db", "old")), &[("shop_web", 9), ("blog_db", 10)]), "");
        assert_eq!(list(None, &[("shop_web", 10)]), "shop_web");
        assert_eq!(list(Some(("shop_db", "new")), &[]), "shop_db");
        assert_eq!(list(Some(("shop_postgres", "old")), &[]), "shop_db");
    }
}

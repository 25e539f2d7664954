//! The volumes of a node that a backup saves at one moment.

use std::collections::{BTreeMap, BTreeSet};

use skep_api::{Container, NAMESPACE_LABEL};

use super::BACKUP_STACK;
use crate::{PROXY_STACK, SCHEDULER_STACK};

/// The stacks whose containers never pause. The proxy replaces its files atomically, and visitors must not wait for it.
pub const EXEMPT_STACKS: [&str; 3] = [PROXY_STACK, SCHEDULER_STACK, BACKUP_STACK];

/// A mount of a volume, or of a path of the node.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct VolumeUse {
    /// The service, or else the name of the container.
    pub owner: String,
    pub volume: String,
    pub is_writable: bool,
}

/// Returns whether an engine has chosen the name of a volume.
pub fn is_anonymous(name: &str) -> bool {
    name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Returns whether an object with these labels belongs to one of [`EXEMPT_STACKS`].
pub fn is_exempt(labels: &BTreeMap<String, String>) -> bool {
    labels.get(NAMESPACE_LABEL).is_some_and(|stack| EXEMPT_STACKS.contains(&&**stack))
}

/// Returns the name of a task's service, or that of another container.
pub fn name_owner(container: &Container) -> &str {
    container.service().unwrap_or(container.name())
}

/// Returns whether a container has a writable mount of one of `volumes`.
pub fn can_write(container: &Container, volumes: &BTreeSet<String>) -> bool {
    let mut written = container.mounts.iter().filter(|mount| mount.is_writable);
    written.any(|mount| volumes.contains(mount.name_or_path()))
}

/// Returns the mounts of the containers that may pause.
pub fn list_uses(containers: &[Container]) -> Vec<VolumeUse> {
    let pausing = containers.iter().filter(|one| !is_exempt(&one.labels));
    let uses = pausing.flat_map(|container| {
        container.mounts.iter().map(|mount| VolumeUse {
            owner: name_owner(container).into(),
            volume: mount.name_or_path().into(),
            is_writable: mount.is_writable,
        })
    });
    uses.collect()
}

/// Divides `volumes` into groups. An owner that writes to one of them connects all that it mounts.
pub fn group_volumes(volumes: &BTreeSet<String>, uses: &[VolumeUse]) -> Vec<BTreeSet<String>> {
    let written = uses.iter().filter(|one| one.is_writable && volumes.contains(&one.volume));
    let mut groups = Vec::from_iter(volumes.iter().map(|name| BTreeSet::from([name.clone()])));
    for writer in BTreeSet::from_iter(written.map(|one| &one.owner)) {
        let is_apart = |group: &BTreeSet<String>| {
            !uses.iter().any(|one| one.owner == *writer && group.contains(&one.volume))
        };
        let (apart, connected): (Vec<_>, _) = groups.into_iter().partition(is_apart);
        groups = apart;
        groups.push(connected.into_iter().flatten().collect());
    }
    groups
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(7), ..ProptestConfig::default() })]

        #[test]
        fn a_group_is_exactly_what_writers_connect(
            uses in prop::collection::vec(("[a-d]", "[1-7]", any::<bool>()), 0..9),
        ) {
            let volumes = BTreeSet::from_iter((1..=6).map(|number| number.to_string()));
            let uses = uses.into_iter().map(|(owner, volume, is_writable)| VolumeUse { owner, volume, is_writable });
            let uses = Vec::from_iter(uses);
            let mut saved = uses.clone();
            saved.retain(|one| volumes.contains(&one.volume));
            let groups = group_volumes(&volumes, &uses);
            prop_assert_eq!(groups.iter().map(BTreeSet::len).sum::<usize>(), volumes.len());
            for group in groups {
                let mut reached = BTreeSet::from_iter(group.first().cloned());
                for writer in saved.iter().filter(|one| one.is_writable).cycle().take(100) {
                    let mounted = saved.iter().filter(|one| one.owner == writer.owner).map(|one| one.volume.clone());
                    if mounted.clone().any(|name| reached.contains(&name)) {
                        reached.extend(mounted);
                    }
                }
                prop_assert_eq!(group, reached);
            }
        }
    }
}

//! Decides what the services need of a backup, and whether a run has saved it.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use skep_api::{Node, Service};

use super::{
    dumps::is_unrestarted,
    groups::{VolumeUse, is_exempt},
    records::{ImageRecord, Record},
};
use crate::{
    BINDS_DIRECTORY, EMPTY_IMAGE,
    storage::{SAVED_LABEL, format_pin, list_unsaved, read_paths, read_pin},
};

/// The reasons for omissions that leave a backup incomplete.
pub(super) const NOT_ADDED: &str = "it has not been added to the backups";
pub(super) const NOT_PAUSED: &str =
    "only a dump has its data, until the pause of its service is confirmed";
pub(super) const LACKS_LAYERS: &str = "the node has exported it without all its layers";

/// The value of each pin, by its node's ID and its volume.
pub(super) type Pins = BTreeMap<(String, String), String>;

pub(super) fn list_pins(nodes: &[Node]) -> Pins {
    let labels = nodes.iter().flat_map(|node| node.labels.iter().map(move |label| (node, label)));
    let pins = labels.filter_map(|(node, (key, value))| {
        Some(((node.id.to_string(), read_pin(key)?), value.clone()))
    });
    pins.collect()
}

/// A restore would start a service without its data if the saved state had its pin on another node.
pub(super) fn check_pins(before: &Pins, after: &Pins) -> Result<()> {
    ensure!(before == after, "a volume has moved during the backup");
    ensure!(before.values().all(|value| value != "moving"), "the move of a volume is unfinished");
    Ok(())
}

/// Returns the named volumes and the saved directories of a service. A name with a template differs for each task.
fn list_volumes(service: &Service) -> impl Iterator<Item = VolumeUse> {
    let saved = read_paths(&service.spec, SAVED_LABEL);
    let mounts = service.spec.task_template.container_spec.mounts();
    let named = mounts.filter(move |mount| mount.is_named_volume() || saved.contains(mount.source));
    named.filter(|mount| !mount.source.contains('{')).map(|mount| VolumeUse {
        owner: service.spec.name.clone(),
        volume: mount.source.into(),
        is_writable: mount.is_writable,
    })
}

pub(super) fn list_uses(services: &[Service]) -> Vec<VolumeUse> {
    services.iter().filter(|one| !is_exempt(&one.spec.labels)).flat_map(list_volumes).collect()
}

/// Returns the directories and devices that were added to the backups.
pub(super) fn list_added(services: &[Service]) -> BTreeSet<String> {
    services.iter().flat_map(|one| read_paths(&one.spec, SAVED_LABEL)).map(String::from).collect()
}

pub(super) fn has_binds(services: &[Service]) -> bool {
    let mut mounts = services.iter().flat_map(|one| one.spec.task_template.container_spec.mounts());
    mounts.any(|mount| {
        mount.source.strip_prefix(BINDS_DIRECTORY).is_some_and(|rest| rest.starts_with('/'))
    })
}

/// Returns the volumes whose services wait for data. What a node has under such a name is a part of a move or of a
/// failed restore, and must not become the newest copy.
pub(super) fn list_awaited(services: &[Service], pins: &Pins) -> BTreeSet<String> {
    let is_placed = |volume: &str| {
        pins.iter().any(|((_, pinned), value)| pinned == volume && value != "moving")
    };
    let awaited = services.iter().flat_map(|service| {
        list_volumes(service)
            .filter(|one| needs_pin(service, &one.volume) && !is_placed(&one.volume))
    });
    awaited.map(|one| one.volume).collect()
}

fn needs_pin(service: &Service, volume: &str) -> bool {
    let constraints = &service.spec.task_template.placement.constraints;
    constraints.contains(&format!("node.labels.{}==here", format_pin(volume)))
}

/// Returns the images that no registry is known to have, each with a service. Other names have their registry's digest.
pub(super) fn list_images(services: &[Service]) -> BTreeMap<&str, &str> {
    let all =
        services.iter().map(|one| (&*one.spec.task_template.container_spec.image, &*one.spec.name));
    all.filter(|(image, _)| !image.contains('@') && !["", EMPTY_IMAGE].contains(image)).collect()
}

/// A restore of the whole swarm takes the newest complete backup, so that must have the data for which a service waits.
pub(super) fn check_volumes(
    services: &[Service],
    pins: &Pins,
    own: &[Record],
    earlier: &[Record],
) -> Result<()> {
    let has_record = |records: &[Record], volume: &str| {
        records.iter().any(|record| match record {
            Record::Volume(saved) => saved.name == volume,
            Record::Omitted { name, .. } => name == volume,
            _ => false,
        })
    };
    let excluded = list_unsaved(services);
    for service in services {
        for VolumeUse { owner, volume, .. } in list_volumes(service)
            .filter(|one| !has_record(own, &one.volume) && !excluded.contains(&one.volume))
        {
            let waits =
                needs_pin(service, &volume) && pins.keys().all(|(_, pinned)| *pinned != volume);
            ensure!(
                !waits,
                "{owner} waits for volume {volume}, which no node has: restore that volume"
            );
            ensure!(
                !has_record(earlier, &volume) || is_unrestarted(&service.spec),
                "volume {volume} of {owner} has disappeared: restore it, or start the service with an empty one"
            );
        }
    }
    Ok(())
}

/// Returns records for the images that no node has, as after `docker system prune`. The backup keeps a snapshot that an
/// `earlier` run has saved of such an image, or else says that it lacks the image.
pub(super) fn describe_lost_images(
    services: &[Service],
    own: &[Record],
    earlier: &[ImageRecord],
) -> Vec<Record> {
    let saved = own.iter().filter_map(|record| match record {
        Record::Image(image) => Some(&*image.name),
        _ => None,
    });
    let saved = BTreeSet::from_iter(saved);
    let mut records = Vec::new();
    for (name, service) in
        list_images(services).into_iter().filter(|(name, _)| !saved.contains(name))
    {
        let kept = Vec::from_iter(earlier.iter().filter(|image| image.name == name).cloned());
        records.extend(kept.is_empty().then(|| Record::Omitted {
            node: String::new(),
            name: name.into(),
            reason: format!(
                "no node has this image of {service}, and no registry is known to have it"
            ),
        }));
        records.extend(kept.into_iter().map(Record::Image));
    }
    records
}

/// Turns the omissions that the user has not chosen into errors. An image only needs one whole copy.
pub(super) fn judge_omissions(records: &mut Vec<Record>) -> Vec<String> {
    let images = records.iter().filter_map(|record| match record {
        Record::Image(image) => Some(image.name.clone()),
        _ => None,
    });
    let images = BTreeSet::from_iter(images);
    let mut errors = Vec::new();
    records.retain(|record| {
        let Record::Omitted { node, name, reason } = record else { return true };
        let is_missing = [NOT_ADDED, NOT_PAUSED].contains(&&**reason)
            || reason == LACKS_LAYERS && !images.contains(name);
        errors.extend(is_missing.then(|| format!("cannot save {name} on {node}: {reason}")));
        ![NOT_PAUSED, LACKS_LAYERS].contains(&&**reason)
    });
    errors
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{
        super::records::{format_records, parse_records},
        *,
    };

    fn describe_service(image: &str, condition: &str, constraint: &str) -> Service {
        let template = json!({
            "ContainerSpec": {"Image": image, "Mounts": [{"Type": "volume", "Source": "data"}]},
            "RestartPolicy": {"Condition": condition},
            "Placement": {"Constraints": [constraint]},
        });
        serde_json::from_value(json!({"Spec": {"Name": "web", "TaskTemplate": template}})).unwrap()
    }

    #[test]
    fn a_volume_that_a_service_misses_fails_the_run() {
        let saved =
            br#"{"volume":{"node":"n","name":"data","time":1,"snapshot":"s","labels":null}}"#;
        let saved = &parse_records(saved).unwrap()[..];
        let pin = "node.labels.skep.volume.data==here";
        for (condition, constraint, own, earlier, expected) in [
            ("any", pin, saved, saved, ""),
            ("any", "", &[], &[], ""),
            ("none", "", &[], saved, ""),
            ("any", "", &[], saved, "volume data of web has disappeared"),
            ("none", pin, &[], &[], "web waits for volume data, which no node has"),
        ] {
            let services = [describe_service("a", condition, constraint)];
            let error = check_volumes(&services, &Pins::new(), own, earlier)
                .err()
                .map(|error| error.to_string());
            assert_eq!(error.unwrap_or_default().split(':').next(), Some(expected));
        }
    }

    #[test]
    fn a_volume_that_waits_for_its_data_is_not_saved() {
        let services = [describe_service("a", "any", "node.labels.skep.volume.data==here")];
        for (value, is_awaited) in [(Some("here"), false), (Some("moving"), true), (None, true)] {
            let pins = Pins::from_iter(value.map(|one| (("n".into(), "data".into()), one.into())));
            assert_eq!(list_awaited(&services, &pins).contains("data"), is_awaited, "{value:?}");
        }
        assert!(list_awaited(&[describe_service("a", "any", "")], &Pins::new()).is_empty());
    }

    #[test]
    fn only_shared_storage_is_omitted_from_a_complete_backup() {
        let omit = |name: &str, reason: &str| Record::Omitted {
            node: "n".into(),
            name: name.into(),
            reason: reason.into(),
        };
        let image = br#"{"image":{"name":"whole","architecture":"a","id":"i","snapshot":"s"}}"#;
        let mut records = parse_records(image).unwrap();
        records.extend([
            omit("nfs", "its data is not on the node"),
            omit("/srv", NOT_ADDED),
            omit("rows", NOT_PAUSED),
            omit("whole", LACKS_LAYERS),
            omit("torn", LACKS_LAYERS),
        ]);
        let errors = judge_omissions(&mut records);
        let names = errors.iter().filter_map(|text| text.split(' ').nth(2));
        assert_eq!(Vec::from_iter(names), ["/srv", "rows", "torn"]);
        assert_eq!(records.len(), 3);
    }

    #[test]
    fn an_image_that_no_node_has_is_kept_or_named() {
        let services = ["here", "pruned", "lost", "public@sha256:1", EMPTY_IMAGE]
            .map(|image| describe_service(image, "any", ""));
        let describe = |name: &str| ImageRecord {
            name: name.into(),
            architecture: "amd64".into(),
            id: "i".into(),
            snapshot: "s".into(),
        };
        let own = [Record::Image(describe("here"))];
        let added =
            describe_lost_images(&services, &own, &[describe("pruned"), describe("unused")]);
        assert_eq!(
            Vec::from_iter(format_records(&added).lines()),
            [
                r#"{"omitted":{"node":"","name":"lost","reason":"no node has this image of web, and no registry is known to have it"}}"#,
                r#"{"image":{"name":"pruned","architecture":"amd64","id":"i","snapshot":"s"}}"#,
            ]
        );
    }
}

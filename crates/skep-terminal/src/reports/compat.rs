//! A released function that only gets the text of warnings. Nothing else uses it.

use skep_cluster::{ClusterRecord, Home, file::ClusterFile};
use skep_model::{ClusterName, Event, Events, Reason};

/// The reasons of notes about Compose keys that a service works the same without.
const HARMLESS: [&str; 6] = [
    "services of a network reach each other on every port",
    "services of a network find each other by name",
    "it only affects `docker compose`",
    "nodes pull images that they do not have",
    "`version` is obsolete",
    "`name` has no effect",
];

/// Returns the stream for reading a file, which only has warnings. It omits harmless ones if the cluster has all stacks of
/// the file.
#[deprecated(note = "use `FileOptions::omits_known_notes`")]
pub fn without_known_notes(
    events: &Events,
    home: &Home,
    name: &ClusterName,
    file: &ClusterFile,
) -> Events {
    // The plan reports a damaged record.
    let record = ClusterRecord::load(home, name).ok().flatten();
    let deployed = record.map(|record| record.stacks).unwrap_or_default();
    let events = events.clone();
    if !file.content().stack.keys().all(|stack| deployed.contains(stack)) {
        return events;
    }
    Events::new(move |event| match event {
        Event::Warning { subject, text, advice } if !is_harmless(&text) => {
            events.warn(subject, Reason { text, advice: advice.map(Box::new) });
        }
        _ => {}
    })
}

fn is_harmless(warning: &str) -> bool {
    // `ignore-unsupported` has the same reasons for keys that do matter.
    !warning.contains(": ignored: ")
        && HARMLESS.iter().any(|reason| warning.contains(&format!(": {reason}")))
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, path::Path};

    use skep_service::stack::{ComposeFile, LoadOptions, Project, Unsupported};

    use super::*;

    fn list_warnings(unsupported: Unsupported, text: &str) -> Vec<String> {
        let files = [ComposeFile { name: "compose.yaml".into(), text: text.into() }];
        let mut options = LoadOptions::default();
        options.unsupported = unsupported;
        let loaded =
            Project::load_with_workflow("shop", &files, Path::new("/"), &BTreeMap::new(), options);
        loaded.unwrap().0.warnings
    }

    #[test]
    fn only_keys_without_an_effect_are_harmless() {
        let harmless = list_warnings(
            Unsupported::Refused,
            "version: '3'\nname: other\nservices:\n  db: {image: a}\n  web: {image: a, expose: \
             [80], attach: true, pull_policy: always, links: [db]}",
        );
        for reason in HARMLESS {
            assert!(harmless.iter().any(|one| one.contains(reason)), "{reason}: {harmless:#?}");
        }
        assert!(harmless.iter().all(|one| is_harmless(one)), "{harmless:#?}");

        let others = list_warnings(
            Unsupported::Ignored,
            "services: {web: {image: 'a$UNSET', privileged: true, external_links: [db]}}",
        );
        assert_eq!(others.len(), 3, "{others:#?}");
        assert!(!others.iter().any(|one| is_harmless(one)), "{others:#?}");
    }
}

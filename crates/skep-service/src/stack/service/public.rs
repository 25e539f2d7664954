//! The extension key `x-skep-public`: the published ports of a service that the hosts' firewall leaves open.

use serde_json::Value;

use crate::{
    api::PublishedPort,
    stack::{reader::Cursor, yaml::Content},
};

/// The label of a service with public ports: `true` for all, `false` for none, or their published numbers with commas between them.
pub const PUBLIC_LABEL: &str = "skep.public";

/// Writes the label to a service's specification.
pub(super) fn add_label(cursor: &Cursor<'_>, ports: &[PublishedPort], spec: &mut Value) {
    if let Some(value) = parse_public(cursor, ports) {
        spec["Labels"][PUBLIC_LABEL] = value.into();
    }
}

fn parse_public(cursor: &Cursor<'_>, ports: &[PublishedPort]) -> Option<String> {
    if !matches!(cursor.node.content, Content::List(_)) {
        return Some(cursor.boolean()?.to_string());
    }
    let parse_port = |item: Cursor<'_>| {
        let number = item.integer::<u16>()?;
        if number == 0 || ports.iter().all(|port| port.published_port != number) {
            let fix =
                "use a number that `ports` publishes on the hosts, such as 8080 of \"8080:80\"";
            return item.report(format!("the service does not publish port {number}"), fix);
        }
        Some(number.to_string())
    };
    Some(Vec::from_iter(cursor.items()?.into_iter().filter_map(parse_port)).join(","))
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, path::Path};

    use super::*;
    use crate::stack::{ComposeFile, Project};

    #[test]
    fn only_published_ports_can_be_public() {
        let load = |line: &str| {
            let text = format!(
                "services:\n  a:\n    image: a\n    ports: ['81:80', '25:25']\n    {line}\n"
            );
            let files = [ComposeFile { name: "compose.yaml".into(), text }];
            Project::load("shop", &files, Path::new("/"), &BTreeMap::new())
        };
        for (value, label) in
            [("true", Some("true")), ("false", Some("false")), ("[25, '81']", Some("25,81"))]
        {
            let project = load(&format!("x-skep-public: {value}")).unwrap();
            assert_eq!(project.services[0].spec["Labels"][PUBLIC_LABEL].as_str(), label);
            assert_eq!(project.warnings, [""; 0]);
        }
        for value in ["[80]", "[0]", "25", "{a: b}"] {
            assert!(load(&format!("x-skep-public: {value}")).is_err(), "{value}");
        }
        let warnings = load("x-skep_public: true").unwrap().warnings;
        assert!(warnings[0].contains("did you mean `x-skep-public`"), "{warnings:?}");
    }
}

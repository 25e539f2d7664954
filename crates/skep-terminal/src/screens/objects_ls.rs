//! `skep secret ls`, `skep config ls` and `skep network ls`: docker's output.

use std::{collections::BTreeMap, time::SystemTime};

use serde_json::{Value, json};
use skep_service::objects::{Object, ObjectKind, network::Network};
use skep_template::time_text;

use super::{list::List, units::ago};

/// The list of secrets.
pub const SECRETS: List = List {
    name: "secrets",
    of: "*secret.secretContext",
    fields: &[
        ("ID", "ID"),
        ("Name", "NAME"),
        ("Driver", "DRIVER"),
        ("CreatedAt", "CREATED"),
        ("UpdatedAt", "UPDATED"),
        ("Labels", "LABELS"),
    ],
    table: "{{.ID}}\t{{.Name}}\t{{.Driver}}\t{{.CreatedAt}}\t{{.UpdatedAt}}",
    raw: &[],
};

/// The list of configs.
pub const CONFIGS: List = List {
    name: "configs",
    of: "*config.configContext",
    fields: &[
        ("ID", "ID"),
        ("Name", "NAME"),
        ("CreatedAt", "CREATED"),
        ("UpdatedAt", "UPDATED"),
        ("Labels", "LABELS"),
    ],
    table: "{{.ID}}\t{{.Name}}\t{{.CreatedAt}}\t{{.UpdatedAt}}",
    raw: &[],
};

/// The list of networks.
pub const NETWORKS: List = List {
    name: "networks",
    of: "*network.networkContext",
    fields: &[
        ("ID", "NETWORK ID"),
        ("Name", "NAME"),
        ("Driver", "DRIVER"),
        ("Scope", "SCOPE"),
        ("IPv4", "IPV4"),
        ("IPv6", "IPV6"),
        ("Internal", "INTERNAL"),
        ("Labels", "LABELS"),
        ("CreatedAt", "CREATED AT"),
    ],
    table: "{{.ID}}\t{{.Name}}\t{{.Driver}}\t{{.Scope}}",
    raw: &[("network_id", "ID"), ("name", "Name"), ("driver", "Driver"), ("scope", "Scope")],
};

/// The fields of a secret's or a config's line, at the time `now`.
pub fn row_fields(one: &Object, kind: ObjectKind, now: SystemTime) -> Value {
    let mut fields = json!({
        "ID": one.id,
        "Name": one.spec.name,
        "CreatedAt": format!("{} ago", ago(one.created_at, now)),
        "UpdatedAt": format!("{} ago", ago(one.updated_at, now)),
        "Labels": join_labels(&one.spec.labels),
        "Label": one.spec.labels,
    });
    if kind == ObjectKind::Secret {
        fields["Driver"] = one.spec.driver.name.as_str().into();
    }
    fields
}

/// The fields of a network's line; `whole` is the full ID.
pub fn network_fields(one: &Network, whole: bool) -> Value {
    json!({
        "ID": if whole { one.id.as_str() } else { one.id.short() },
        "Name": one.name,
        "Driver": one.driver,
        "Scope": one.scope,
        "IPv4": one.enable_ipv4.to_string(),
        "IPv6": one.enable_ipv6.to_string(),
        "Internal": one.internal.to_string(),
        "Labels": join_labels(&one.labels),
        "Label": one.labels,
        "CreatedAt": time_text(&one.created),
    })
}

/// A secret or config as JSON.
pub fn row_json(one: &Object, kind: ObjectKind) -> Value {
    let mut json = json!({
        "id": one.id.as_str(),
        "name": one.spec.name,
        "labels": one.spec.labels,
        "created": one.created_at,
        "updated": one.updated_at,
    });
    if kind == ObjectKind::Secret {
        json["driver"] = one.spec.driver.name.as_str().into();
    }
    json
}

/// A network as JSON.
pub fn network_json(one: &Network) -> Value {
    json!({
        "id": one.id.as_str(),
        "name": one.name,
        "driver": one.driver,
        "scope": one.scope,
        "ingress": one.ingress,
        "labels": one.labels,
    })
}

fn join_labels(labels: &BTreeMap<String, String>) -> String {
    labels.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn objects() -> Vec<Object> {
        let text = r#"[{"ID":"mjcp8pbskwlq263wh4ackqgo9","CreatedAt":"1970-01-01T00:00:00Z",
            "UpdatedAt":"1970-01-01T01:00:00Z","Spec":{"Name":"key","Labels":{"a":"b"},"Driver":null}},
            {"ID":"hzfdkh8pmksodya49d3o32lcf","CreatedAt":"1970-01-01T00:00:00Z",
            "UpdatedAt":"1970-01-01T01:59:00Z","Spec":{"Name":"vault","Labels":null,"Driver":{"Name":"vault"}}}]"#;
        serde_json::from_str(text).unwrap()
    }

    fn table(list: &List, kind: ObjectKind) -> String {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(7200);
        list.table(&objects().iter().map(|one| row_fields(one, kind, now)).collect::<Vec<_>>())
    }

    #[test]
    fn lists_are_dockers() {
        insta::assert_snapshot!(table(&SECRETS, ObjectKind::Secret), @r"
        ID                          NAME      DRIVER    CREATED       UPDATED
        mjcp8pbskwlq263wh4ackqgo9   key                 2 hours ago   About an hour ago
        hzfdkh8pmksodya49d3o32lcf   vault     vault     2 hours ago   About a minute ago
        ");
        insta::assert_snapshot!(table(&CONFIGS, ObjectKind::Config), @r"
        ID                          NAME      CREATED       UPDATED
        mjcp8pbskwlq263wh4ackqgo9   key       2 hours ago   About an hour ago
        hzfdkh8pmksodya49d3o32lcf   vault     2 hours ago   About a minute ago
        ");
        assert_eq!(row_json(&objects()[1], ObjectKind::Secret)["driver"], "vault");
    }
}

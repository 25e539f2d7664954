//! Settings of engines in a cluster file: keys of their `daemon.json`.
//!
//! Source of the names and types: dockerd's reference, "Daemon configuration file". Omits the keys on which skep, the
//! swarm or its data depend.

use std::fmt;

use Kind::{List, Number, Table, Text, Truth};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{DeserializeSeed, Error, MapAccess, Visitor},
};
use serde_json::{Map, Value, json};
use skep_access::engine_options::{is_mirror, is_pair, is_registry};

/// Settings of an engine, as in `daemon.json`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct Engine(pub Map<String, Value>);

/// The type of a key's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Truth,
    Number,
    Text,
    List,
    Table,
}

const KEYS: [(&str, Kind); 41] = [
    ("builder", Table),
    ("cdi-spec-dirs", List),
    ("debug", Truth),
    ("default-address-pools", List),
    ("default-cgroupns-mode", Text),
    ("default-ipc-mode", Text),
    ("default-network-opts", Table),
    ("default-runtime", Text),
    ("default-shm-size", Text),
    ("default-ulimits", Table),
    ("dns", List),
    ("dns-opts", List),
    ("dns-search", List),
    ("exec-opts", List),
    ("experimental", Truth),
    ("features", Table),
    ("icc", Truth),
    ("init", Truth),
    ("insecure-registries", List),
    ("ip6tables", Truth),
    ("ipv6", Truth),
    ("labels", List),
    ("log-driver", Text),
    ("log-format", Text),
    ("log-level", Text),
    ("log-opts", Table),
    ("max-concurrent-downloads", Number),
    ("max-concurrent-uploads", Number),
    ("max-download-attempts", Number),
    ("metrics-addr", Text),
    ("mtu", Number),
    ("no-new-privileges", Truth),
    ("node-generic-resources", List),
    ("proxies", Table),
    ("raw-logs", Truth),
    ("registry-mirrors", List),
    ("runtimes", Table),
    ("seccomp-profile", Text),
    ("selinux-enabled", Truth),
    ("shutdown-timeout", Number),
    ("userland-proxy", Truth),
];

/// Keys that engines support but files must not have, each with the reason.
const REFUSED: [(&str, &str); 11] = [
    ("data-root", "the swarm's state would stay in the old directory"),
    ("exec-root", "skep needs the default location"),
    ("group", "skep needs the default to reach the engine"),
    ("hosts", "skep sets it itself to reach the engine"),
    ("live-restore", "swarm mode does not support it"),
    ("storage-driver", "every image and container of the engine would be hidden"),
    ("tls", "skep sets it itself to reach the engine"),
    ("tlscacert", "skep sets it itself to reach the engine"),
    ("tlscert", "skep sets it itself to reach the engine"),
    ("tlskey", "skep sets it itself to reach the engine"),
    ("userns-remap", "the swarm's state would stay in the old directory"),
];

impl Kind {
    fn fits(self, value: &Value) -> bool {
        match self {
            Truth => value.is_boolean(),
            Number => value.is_u64(),
            Text => value.is_string(),
            List => value.is_array(),
            Table => value.is_object(),
        }
    }

    /// Returns the type's name in a JSON schema.
    fn schema(self) -> &'static str {
        match self {
            Truth => "boolean",
            Number => "integer",
            Text => "string",
            List => "array",
            Table => "object",
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Truth => "true or false",
            Number => "a whole number",
            Text => "a text",
            List => "a list",
            Table => "a table",
        })
    }
}

/// Returns the required form of a list's items if the engine would reject one, but no item: it may have a password.
fn wrong_item(key: &str, value: &Value) -> Option<&'static str> {
    let all = |is_fine: fn(&str) -> bool| {
        value.as_array().into_iter().flatten().all(|one| one.as_str().is_some_and(is_fine))
    };
    match key {
        "registry-mirrors" if !all(is_mirror) => Some("http://HOST[:PORT] or https://HOST[:PORT]"),
        "insecure-registries" if !all(is_registry) => {
            Some("HOST[:PORT], or a network as 10.1.0.0/16")
        }
        "labels" if !all(is_pair) => Some("KEY=VALUE"),
        _ => None,
    }
}

/// Reads a key, so that the error for an unknown one has its position.
struct Key;

impl<'de> DeserializeSeed<'de> for Key {
    type Value = (&'static str, Kind);

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<Self::Value, D::Error> {
        let name = String::deserialize(from)?;
        if let Some((key, reason)) = REFUSED.iter().find(|(key, _)| *key == name) {
            return Err(D::Error::custom(format!("`{key}` cannot be set: {reason}")));
        }
        KEYS.into_iter().find(|(key, _)| *key == name).ok_or_else(|| {
            let known: Vec<_> = KEYS.iter().map(|(key, _)| format!("`{key}`")).collect();
            let known = known.join(", ");
            D::Error::custom(format!("unknown field `{name}`, expected one of {known}"))
        })
    }
}

struct Setting(&'static str, Kind);

impl<'de> DeserializeSeed<'de> for Setting {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<Value, D::Error> {
        let Self(key, kind) = self;
        let value = Value::deserialize(from)?;
        if !kind.fits(&value) {
            return Err(D::Error::custom(format!("`{key}` is {kind}")));
        }
        match wrong_item(key, &value) {
            Some(form) => Err(D::Error::custom(format!("use the form {form} for each `{key}`"))),
            None => Ok(value),
        }
    }
}

impl<'de> Deserialize<'de> for Engine {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct Settings;
        impl<'de> Visitor<'de> for Settings {
            type Value = Engine;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a table of an engine's settings")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Engine, A::Error> {
                let mut settings = Map::new();
                while let Some((key, kind)) = map.next_key_seed(Key)? {
                    settings.insert(key.into(), map.next_value_seed(Setting(key, kind))?);
                }
                Ok(Engine(settings))
            }
        }
        from.deserialize_map(Settings)
    }
}

impl JsonSchema for Engine {
    fn schema_name() -> std::borrow::Cow<'static, str> {
        "Engine".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        let keys = KEYS.into_iter().map(|(key, kind)| (key.into(), json!({"type": kind.schema()})));
        json_schema!({
            "description": "Settings of an engine, as `daemon.json` has them.",
            "type": "object",
            "properties": Value::Object(keys.collect()),
            "additionalProperties": false,
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::file::File;

    #[expect(deprecated, reason = "released functions keep working")]
    fn read(engine: &str) -> Result<String, String> {
        let file = File::parse(&format!("[machine.engine]\n{engine}\n"));
        let file = file.map_err(|error| error.to_string())?;
        assert_eq!(File::parse(&file.to_text().unwrap()), Ok(file.clone()), "written and read");
        Ok(serde_json::to_string(&file.machine.engine).unwrap())
    }

    #[test]
    fn settings_are_those_of_the_engine() {
        let text = "debug = true\nmtu = 1400\nregistry-mirrors = [\"https://m\"]\n\
                    proxies = { http-proxy = \"http://p:3128\" }";
        assert_eq!(
            read(text).unwrap(),
            r#"{"debug":true,"mtu":1400,"proxies":{"http-proxy":"http://p:3128"},"registry-mirrors":["https://m"]}"#
        );
    }

    #[test]
    fn what_an_engine_or_a_swarm_would_not_survive_has_a_place_and_a_reason() {
        for (text, expected) in [
            ("debgu = true", "line 2, column 1: unknown key `debgu`; did you mean `debug`?"),
            ("mtu = \"x\"", "line 2, column 7: `mtu` is a whole number"),
            (
                "data-root = \"/x\"",
                "line 2, column 1: `data-root` cannot be set: the swarm's state",
            ),
            ("live-restore = true", "swarm mode does not support it"),
            ("labels = [\"a\"]", "use the form KEY=VALUE"),
            ("registry-mirrors = [\"http://u:hunter2@m\"]", "use the form http://HOST[:PORT]"),
        ] {
            let said = read(text).unwrap_err();
            assert!(said.contains(expected) && !said.contains("hunter2"), "{text}: {said}");
        }
    }
}

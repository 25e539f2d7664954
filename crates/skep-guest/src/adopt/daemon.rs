//! The engine's `daemon.json`, with skep's settings beside those of the host's owner.
//!
//! Changed values are recorded ([`OriginalSettings`]) and restored one by one, so that later changes by the
//! owner are kept.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::Damage;

pub(super) const DAEMON: &str = "/etc/docker/daemon.json";

/// The newest supported schema of [`OriginalSettings`].
const SCHEMA: u64 = 1;

/// The notations for the engine's default socket. `fd://` is a socket from systemd.
const OWN_SOCKETS: [&str; 4] =
    ["unix://", "unix:///run/docker.sock", "unix:///var/run/docker.sock", "fd://"];

/// The values in `daemon.json` before skep changed them. Stored as `before.json` among skep's files
/// on the host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OriginalSettings {
    schema: u64,
    existed: bool,
    /// The previous values of the keys that skep has set. New keys are omitted.
    keys: Map<String, Value>,
    /// The values that skep has set.
    written: Map<String, Value>,
}

/// A `daemon.json` with its previous values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Merged {
    pub text: String,
    /// The record as JSON text.
    pub before: String,
}

/// The engine's listen addresses: its socket, `port` on every interface, and the compatible ones
/// `found` on its command line and in its file. With port 0, no address for other hosts is compatible.
pub(crate) fn listen_addresses(port: u16, found: &[String]) -> Vec<Value> {
    let ours = format!(":{port}");
    let is_own = |host: &String| OWN_SOCKETS.contains(&host.as_str());
    let mut hosts: Vec<String> =
        found.iter().filter(|host| is_own(host)).take(1).cloned().collect();
    if hosts.is_empty() {
        hosts.push("unix:///var/run/docker.sock".into());
    }
    hosts.extend((port != 0).then(|| format!("tcp://0.0.0.0:{port}")));
    let is_local = |host: &&String| {
        let address = host.strip_prefix("tcp://");
        address.is_none_or(|one| {
            ["127.", "localhost:", "[::1]"].iter().any(|own| one.starts_with(own))
        })
    };
    // Drop other addresses with this port, because skep's covers every interface.
    let others = found.iter().filter(|host| !is_own(host) && (port != 0 || is_local(host)));
    hosts.extend(
        others.filter(|host| !(host.starts_with("tcp://") && host.ends_with(&ours))).cloned(),
    );
    let mut known = Vec::new();
    hosts.retain(|host| {
        !known.contains(host) && {
            known.push(host.clone());
            true
        }
    });
    hosts.into_iter().map(Value::String).collect()
}

/// The owner's listen addresses in a `daemon.json`.
///
/// # Errors
/// The error in the text.
pub(crate) fn hosts_of(found: Option<&str>, before: Option<&str>) -> Result<Vec<String>, Damage> {
    let base = give_back_keys(found, before)?.unwrap_or_default();
    let Some(Value::Array(hosts)) = base.get("hosts") else { return Ok(Vec::new()) };
    Ok(hosts.iter().filter_map(Value::as_str).map(str::to_owned).collect())
}

/// Merges `wanted` into the text of a `daemon.json`, if any: lists are extended, except `hosts`,
/// and other values replaced. `before` is the previous record.
///
/// # Errors
/// The error in the text. An invalid file is not changed.
pub(crate) fn merge(
    found: Option<&str>,
    before: Option<&str>,
    wanted: &Map<String, Value>,
) -> Result<Merged, Damage> {
    let base = give_back_keys(found, before)?;
    let existed = base.is_some();
    let mut merged = base.unwrap_or_default();
    let (mut keys, mut written) = (Map::new(), Map::new());
    for (key, value) in wanted {
        let was = merged.get(key).cloned();
        let value = match (&was, value) {
            (Some(Value::Array(theirs)), Value::Array(ours)) if key != "hosts" => {
                let mut all = theirs.clone();
                all.extend(ours.iter().filter(|one| !theirs.contains(one)).cloned());
                Value::Array(all)
            }
            (_, value) => value.clone(),
        };
        if let Some(was) = was {
            keys.insert(key.clone(), was);
        }
        written.insert(key.clone(), value.clone());
        merged.insert(key.clone(), value);
    }
    let before = OriginalSettings { schema: SCHEMA, existed, keys, written };
    let before = serde_json::to_string_pretty(&before).map_err(Damage::Unwritable)?;
    Ok(Merged { text: format!("{:#}\n", Value::Object(merged)), before: format!("{before}\n") })
}

/// Removes skep's settings from the text of a `daemon.json`; `None` if the file should be deleted.
///
/// # Errors
/// The error in the text.
pub(crate) fn give_back(
    found: Option<&str>,
    before: Option<&str>,
) -> Result<Option<String>, Damage> {
    let base = give_back_keys(found, before)?;
    Ok(base.map(|base| format!("{:#}\n", Value::Object(base))))
}

/// The settings that skep has written, without the values of the host's owner in lists; `before` is the record.
pub(crate) fn own_settings(before: &str) -> Result<Map<String, Value>, Damage> {
    let OriginalSettings { keys, written, .. } =
        serde_json::from_str(before).map_err(Damage::Before)?;
    let own = written.into_iter().map(|(key, value)| {
        let value = match (value, keys.get(&key)) {
            (Value::Array(all), Some(Value::Array(theirs))) => {
                Value::Array(all.into_iter().filter(|one| !theirs.contains(one)).collect())
            }
            (value, _) => value,
        };
        (key, value)
    });
    Ok(own.collect())
}

/// Returns a record for a `daemon.json` that has skep's addresses, after the original record was deleted. Without it, they
/// would count as the owner's, and outlast the files that they need. `has_drop_in` is whether systemd has skep's command.
pub(crate) fn recover_record(found: &str, has_drop_in: bool) -> Option<String> {
    let mut written = parse(found).ok()?;
    let has_port = written.get("tlscacert").is_some_and(|path| path == "/etc/skep/tls/ca.pem");
    let own: &[&str] = if has_port {
        &["hosts", "tlsverify", "tlscacert", "tlscert", "tlskey"]
    } else {
        &["hosts"]
    };
    written.retain(|key, _| own.contains(&key.as_str()));
    let mut theirs =
        Vec::from_iter(written.get("hosts")?.as_array()?.iter().filter_map(Value::as_str));
    theirs.retain(|host| {
        !(OWN_SOCKETS.contains(host) || has_port && host.starts_with("tcp://0.0.0.0:"))
    });
    let keys = Map::from_iter(
        (!theirs.is_empty())
            .then(|| ("hosts".into(), [&OWN_SOCKETS[2..3], &theirs].concat().into())),
    );
    let record = OriginalSettings { schema: SCHEMA, existed: true, keys, written };
    serde_json::to_string(&record).ok().filter(|_| has_port || has_drop_in)
}

/// Parses the text of a `daemon.json`, which may be empty.
pub(crate) fn parse(text: &str) -> Result<Map<String, Value>, Damage> {
    if text.trim().is_empty() {
        return Ok(Map::new());
    }
    serde_json::from_str(text).map_err(Damage::NoObject)
}

fn give_back_keys(
    found: Option<&str>,
    before: Option<&str>,
) -> Result<Option<Map<String, Value>>, Damage> {
    let Some(found) = found else { return Ok(None) };
    let mut keys = parse(found)?;
    let Some(before) = before else { return Ok(Some(keys)) };
    let before: OriginalSettings = serde_json::from_str(before).map_err(Damage::Before)?;
    for (key, written) in &before.written {
        // Values changed since then belong to the owner.
        if keys.get(key) != Some(written) {
            continue;
        }
        match before.keys.get(key) {
            Some(was) => drop(keys.insert(key.clone(), was.clone())),
            None => drop(keys.shift_remove(key)),
        }
    }
    Ok(Some(keys).filter(|keys| before.existed || !keys.is_empty()))
}

/// Earlier name of [`OriginalSettings`].
#[doc(hidden)]
#[deprecated(note = "use `OriginalSettings`")]
pub type Before = OriginalSettings;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn object(value: Value) -> Map<String, Value> {
        value.as_object().unwrap().clone()
    }

    #[test]
    fn without_a_port_only_local_addresses_stay() {
        let found = ["tcp://0.0.0.0:2375", "tcp://127.0.0.1:2375", "unix:///a"].map(String::from);
        assert_eq!(listen_addresses(0, &found)[1..], ["tcp://127.0.0.1:2375", "unix:///a"]);
    }

    #[test]
    fn what_others_have_set_stays_and_comes_back() {
        let theirs = json!({
            "log-driver": "journald", "labels": ["rack=1"], "hosts": ["fd://"], "big": 12345678901u64,
            "nested": {"b": 1, "a": null}
        });
        let text = format!("{theirs:#}\n");
        let wanted = object(json!({
            "hosts": ["fd://", "tcp://0.0.0.0:2376"], "tlsverify": true, "labels": ["env=prod"]
        }));
        let merged = merge(Some(&text), None, &wanted).unwrap();
        insta::assert_snapshot!(merged.text, @r#"
        {
          "log-driver": "journald",
          "labels": [
            "rack=1",
            "env=prod"
          ],
          "hosts": [
            "fd://",
            "tcp://0.0.0.0:2376"
          ],
          "big": 12345678901,
          "nested": {
            "b": 1,
            "a": null
          },
          "tlsverify": true
        }
        "#);
        // The same again changes nothing.
        let again = merge(Some(&merged.text), Some(&merged.before), &wanted).unwrap();
        assert_eq!(again, merged);
        let back = give_back(Some(&merged.text), Some(&merged.before)).unwrap();
        assert_eq!(back.as_deref(), Some(text.as_str()));
        let hosts = hosts_of(Some(&merged.text), Some(&merged.before)).unwrap();
        assert_eq!(hosts, ["fd://"]);
    }

    #[test]
    fn later_changes_of_the_owner_are_kept() {
        let wanted = object(json!({"debug": true, "tlsverify": true}));
        let merged = merge(None, None, &wanted).unwrap();
        let changed = merged.text.replace("\"debug\": true", "\"debug\": false");
        let back = give_back(Some(&changed), Some(&merged.before)).unwrap();
        assert_eq!(back.as_deref(), Some("{\n  \"debug\": false\n}\n"));
        assert_eq!(give_back(Some(&merged.text), Some(&merged.before)).unwrap(), None);
        assert_eq!(give_back(None, Some(&merged.before)).unwrap(), None);
    }

    #[test]
    fn skeps_addresses_also_go_after_their_record_was_deleted() {
        let release = |settings: Value, has_drop_in| {
            let text = settings.to_string();
            let back = give_back(Some(&text), recover_record(&text, has_drop_in).as_deref());
            serde_json::from_str::<Value>(&back.unwrap().unwrap()).unwrap()
        };
        let socket = "unix:///var/run/docker.sock";
        let with_port = |hosts: Value| json!({"debug": true, "hosts": hosts, "tlsverify": true, "tlscacert": "/etc/skep/tls/ca.pem"});
        assert_eq!(
            release(with_port(json!([socket, "tcp://0.0.0.0:2376"])), false),
            json!({"debug": true})
        );
        assert_eq!(
            release(with_port(json!([socket, "tcp://0.0.0.0:2376", "unix:///a"])), false),
            json!({"debug": true, "hosts": [socket, "unix:///a"]})
        );
        assert_eq!(release(json!({"hosts": [socket]}), true), json!({}));
        assert_eq!(release(json!({"hosts": [socket]}), false), json!({"hosts": [socket]}));
    }

    #[test]
    fn a_setting_that_is_not_wanted_any_more_goes() {
        let one = merge(Some("{}"), None, &object(json!({"debug": true, "mtu": 1400}))).unwrap();
        let two = merge(Some(&one.text), Some(&one.before), &object(json!({"mtu": 9000}))).unwrap();
        assert_eq!(two.text, "{\n  \"mtu\": 9000\n}\n");
        assert_eq!(give_back(Some(&two.text), Some(&two.before)).unwrap().unwrap(), "{}\n");
    }

    #[test]
    fn nothing_is_added_to_what_cannot_be_read() {
        for text in ["{\"a\": 1,}", "[]", "x"] {
            let error = merge(Some(text), None, &Map::new()).unwrap_err().to_string();
            assert!(error.starts_with("it is not a JSON object"), "{text}: {error}");
        }
        assert_eq!(merge(Some(" \n"), None, &Map::new()).unwrap().text, "{}\n");
    }

    #[test]
    fn addresses_go_together() {
        let listen = |found: &[&str]| {
            let found: Vec<_> = found.iter().map(|&host| host.to_owned()).collect();
            let hosts = listen_addresses(2376, &found);
            hosts.iter().map(|host| host.as_str().unwrap().to_owned()).collect::<Vec<_>>()
        };
        let usual = ["unix:///var/run/docker.sock", "tcp://0.0.0.0:2376"];
        assert_eq!(listen(&[]), usual);
        assert_eq!(
            listen(&["tcp://127.0.0.1:2376", "tcp://:2376", "unix:///var/run/docker.sock"]),
            usual
        );
        assert_eq!(listen(&["fd://", "unix:///x"]), ["fd://", "tcp://0.0.0.0:2376", "unix:///x"]);
        let other = "tcp://127.0.0.1:12376";
        assert_eq!(listen(&[other, other]), [usual[0], usual[1], other]);
    }

    fn settings() -> impl Strategy<Value = Map<String, Value>> {
        let value = prop_oneof![
            any::<bool>().prop_map(Value::from),
            any::<i64>().prop_map(Value::from),
            "[a-c]{0,3}".prop_map(Value::from),
            prop::collection::vec("[a-c]", 0..3).prop_map(Value::from),
        ];
        prop::collection::btree_map("[a-d]", value, 0..4).prop_map(|map| map.into_iter().collect())
    }

    proptest! {
        /// After any sequence of settings, releasing restores the original.
        #[test]
        fn everything_comes_back(theirs in settings(), first in settings(), second in settings()) {
            let text = format!("{:#}\n", Value::Object(theirs.clone()));
            let one = merge(Some(&text), None, &first).unwrap();
            let two = merge(Some(&one.text), Some(&one.before), &second).unwrap();
            let back = give_back(Some(&two.text), Some(&two.before)).unwrap().unwrap();
            prop_assert_eq!(object(serde_json::from_str(&back).unwrap()), theirs);
        }
    }
}

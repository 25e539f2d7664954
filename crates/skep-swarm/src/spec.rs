//! The settings of a swarm, as changed by `docker swarm update`.
//!
//! Source: `SwarmSpec` of the Docker Engine API; the settings have the meaning of `docker swarm
//! update` (`cli/command/swarm/opts.go` of docker/cli).

use std::{collections::BTreeMap, time::Duration};

use ipnet::Ipv4Net;
use serde_json::{Map, Value, json};
use tokio_util::sync::CancellationToken;

use crate::{Swarm, error::SwarmError, pool, retry::Retry};

const UPDATE: &str = "update the swarm";

/// Default UDP port for overlay traffic.
const DATA_PATH_PORT: u16 = 4789;

/// The minimum validity of node certificates.
pub(crate) const MIN_CERTIFICATE_LIFETIME: Duration = Duration::from_secs(3600);

/// An external CA that issues node certificates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExternalCa {
    /// The protocol: `cfssl`.
    pub protocol: String,
    pub url: String,
    /// The root certificate of the external CA, as PEM; by default the swarm's own.
    pub ca_cert: Option<String>,
    /// The API's `Options`, passed on unchanged.
    pub options: BTreeMap<String, String>,
}

/// Requested changes of a swarm; `None` keeps a value.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SwarmUpdate {
    /// Autolock: managers encrypt their keys, and need the unlock key after a restart.
    pub autolock: Option<bool>,
    /// Validity of node certificates.
    pub cert_expiry: Option<Duration>,
    pub dispatcher_heartbeat: Option<Duration>,
    pub external_cas: Option<Vec<ExternalCa>>,
    /// Number of old Raft snapshots to keep.
    pub max_snapshots: Option<u64>,
    /// Log entries between two Raft snapshots.
    pub snapshot_interval: Option<u64>,
    /// Number of old tasks to keep per slot; unlimited if negative.
    pub task_history_limit: Option<i64>,
}

impl SwarmUpdate {
    /// Checks the values. At an initialization, managers would only reject them after the swarm was
    /// created.
    ///
    /// # Errors
    /// [`SwarmError::Setting`].
    pub fn check(&self) -> Result<(), SwarmError> {
        match self.cert_expiry {
            Some(expiry) if expiry < MIN_CERTIFICATE_LIFETIME => Err(SwarmError::Setting {
                wrong: "node certificates must be valid for at least 1h".into(),
            }),
            _ => Ok(()),
        }
    }

    /// Edits a swarm's specification (the API's `SwarmSpec`), and returns whether it changed.
    /// `root` is the default root certificate of external CAs.
    pub(crate) fn apply(&self, spec: &mut Value, root: Option<&str>) -> bool {
        if !spec.is_object() {
            *spec = Map::new().into();
        }
        let before = spec.clone();
        let mut set = |part: &str, field: &str, value: Value| {
            // Engines may send null for an object with only defaults.
            if !spec[part].is_object() {
                spec[part] = Map::new().into();
            }
            spec[part][field] = value;
        };
        if let Some(limit) = self.task_history_limit {
            set("Orchestration", "TaskHistoryRetentionLimit", limit.into());
        }
        if let Some(period) = self.dispatcher_heartbeat {
            set("Dispatcher", "HeartbeatPeriod", to_nanoseconds(period));
        }
        if let Some(kept) = self.max_snapshots {
            set("Raft", "KeepOldSnapshots", kept.into());
        }
        if let Some(interval) = self.snapshot_interval {
            set("Raft", "SnapshotInterval", interval.into());
        }
        if let Some(autolock) = self.autolock {
            set("EncryptionConfig", "AutoLockManagers", autolock.into());
        }
        if let Some(expiry) = self.cert_expiry {
            set("CAConfig", "NodeCertExpiry", to_nanoseconds(expiry));
        }
        if let Some(cas) = &self.external_cas {
            let all: Vec<Value> = cas.iter().map(|ca| external_ca_json(ca, root)).collect();
            set("CAConfig", "ExternalCAs", all.into());
        }
        *spec != before
    }
}

fn to_nanoseconds(duration: Duration) -> Value {
    i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX).into()
}

fn external_ca_json(ca: &ExternalCa, root: Option<&str>) -> Value {
    let mut value = json!({"Protocol": ca.protocol, "URL": ca.url, "Options": ca.options});
    if let Some(root) = ca.ca_cert.as_deref().or(root) {
        value["CACert"] = root.into();
    }
    value
}

/// The root certificate in the API's `Swarm` object.
pub(crate) fn trust_root(swarm: &Value) -> Option<&str> {
    swarm["TLSInfo"]["TrustRoot"].as_str().filter(|root| !root.is_empty())
}

impl Swarm {
    /// The swarm's current settings, except external CAs.
    ///
    /// # Errors
    /// [`SwarmError::Refused`] if the node is not a manager; [`SwarmError::Engine`].
    pub async fn settings(&self, cancel: &CancellationToken) -> Result<SwarmUpdate, SwarmError> {
        let swarm = self.swarm_object("read the swarm's settings", cancel).await?;
        let spec = &swarm["Spec"];
        let time = |value: &Value| value.as_u64().map(Duration::from_nanos);
        Ok(SwarmUpdate {
            autolock: Some(is_autolocked(&swarm)),
            cert_expiry: time(&spec["CAConfig"]["NodeCertExpiry"]),
            dispatcher_heartbeat: time(&spec["Dispatcher"]["HeartbeatPeriod"]),
            external_cas: None,
            max_snapshots: spec["Raft"]["KeepOldSnapshots"].as_u64(),
            snapshot_interval: spec["Raft"]["SnapshotInterval"].as_u64(),
            task_history_limit: spec["Orchestration"]["TaskHistoryRetentionLimit"].as_i64(),
        })
    }

    /// The swarm's fixed settings: address pools, the prefix length of their subnets, and the UDP
    /// port for overlay traffic. Engines omit defaults.
    ///
    /// # Errors
    /// As [`Swarm::settings`].
    pub async fn made_with(
        &self,
        cancel: &CancellationToken,
    ) -> Result<(Vec<Ipv4Net>, u8, u16), SwarmError> {
        let swarm = self.swarm_object("read the swarm's initial settings", cancel).await?;
        let pools = swarm["DefaultAddrPool"].as_array().into_iter().flatten();
        let pools: Vec<_> = pools.filter_map(|pool| pool.as_str()?.parse().ok()).collect();
        let usual = || vec![Ipv4Net::new_assert([10, 0, 0, 0].into(), 8)];
        let number = |key: &str| swarm[key].as_u64().filter(|number| *number > 0);
        let size = number("SubnetSize").and_then(|size| u8::try_from(size).ok());
        let port = number("DataPathPort").and_then(|port| u16::try_from(port).ok());
        let pools = if pools.is_empty() { usual() } else { pools };
        Ok((pools, size.unwrap_or(pool::DEFAULT_SUBNET), port.unwrap_or(DATA_PATH_PORT)))
    }

    /// Changes the swarm's settings in the engine's JSON, so that unknown fields are kept. Returns
    /// whether autolock was enabled by this change: then there is a new unlock key.
    ///
    /// # Errors
    /// [`SwarmError::Setting`] without a request; [`SwarmError::Refused`] if the node is not a
    /// manager; [`SwarmError::Engine`].
    pub async fn update_swarm(
        &self,
        update: &SwarmUpdate,
        cancel: &CancellationToken,
    ) -> Result<bool, SwarmError> {
        update.check()?;
        let before = self
            .edit_swarm(UPDATE, &[], cancel, |swarm| {
                let root = trust_root(swarm).map(str::to_owned);
                update.apply(&mut swarm["Spec"], root.as_deref());
                Ok(())
            })
            .await?;
        Ok(update.autolock == Some(true) && !is_autolocked(&before))
    }

    /// Sets fields of the API's `Raft` object, and keeps the others.
    ///
    /// # Errors
    /// As [`Swarm::update_swarm`].
    pub async fn set_raft_options(
        &self,
        fields: &Value,
        cancel: &CancellationToken,
    ) -> Result<(), SwarmError> {
        let edited = self.edit_swarm(UPDATE, &[], cancel, |swarm| {
            for (name, value) in fields.as_object().into_iter().flatten() {
                swarm["Spec"]["Raft"][name] = value.clone();
            }
            Ok(())
        });
        edited.await.map(drop)
    }

    /// Edits the swarm's specification, and sends it with `query`. Retries if another client
    /// changed it in between. Returns the previous object.
    pub(crate) async fn edit_swarm(
        &self,
        action: &'static str,
        query: &[(&str, &str)],
        cancel: &CancellationToken,
        edit: impl Fn(&mut Value) -> Result<(), SwarmError>,
    ) -> Result<Value, SwarmError> {
        let retry = Retry::new(cancel);
        loop {
            match self.edit_once(action, query, cancel, &edit).await {
                Err(error) if retry.should_retry(&error).await => {}
                ended => return ended,
            }
        }
    }

    async fn edit_once(
        &self,
        action: &'static str,
        query: &[(&str, &str)],
        cancel: &CancellationToken,
        edit: &impl Fn(&mut Value) -> Result<(), SwarmError>,
    ) -> Result<Value, SwarmError> {
        let before = self.swarm_object(action, cancel).await?;
        let mut swarm = before.clone();
        edit(&mut swarm)?;
        let version = swarm["Version"]["Index"].to_string();
        let query: Vec<_> =
            std::iter::once(("version", version.as_str())).chain(query.iter().copied()).collect();
        self.engine
            .post_json("/swarm/update", &query, &swarm["Spec"], cancel)
            .await
            .map_err(|error| SwarmError::of(action, error))?;
        Ok(before)
    }

    pub(crate) async fn swarm_object(
        &self,
        action: &'static str,
        cancel: &CancellationToken,
    ) -> Result<Value, SwarmError> {
        self.get("/swarm", action, cancel).await
    }
}

/// Whether autolock is enabled in the API's `Swarm` object.
pub(crate) fn is_autolocked(swarm: &Value) -> bool {
    swarm["Spec"]["EncryptionConfig"]["AutoLockManagers"].as_bool().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_setting_has_its_place_and_the_others_stay() {
        let mut spec = json!({"Name": "default", "Raft": {"ElectionTick": 10, "New": 1},
            "EncryptionConfig": null, "CAConfig": {"NodeCertExpiry": 7_776_000_000_000_000_i64}});
        let update = SwarmUpdate {
            autolock: Some(true),
            cert_expiry: Some(Duration::from_secs(48 * 3600)),
            dispatcher_heartbeat: Some(Duration::from_secs(3)),
            external_cas: Some(vec![ExternalCa {
                protocol: "cfssl".into(),
                url: "https://ca".into(),
                ca_cert: None,
                options: BTreeMap::new(),
            }]),
            max_snapshots: Some(0),
            snapshot_interval: Some(500),
            task_history_limit: Some(-1),
        };
        assert!(update.apply(&mut spec, Some("ROOT")));
        assert_eq!(
            spec,
            json!({"Name": "default",
                "Raft": {"ElectionTick": 10, "New": 1, "KeepOldSnapshots": 0, "SnapshotInterval": 500},
                "EncryptionConfig": {"AutoLockManagers": true},
                "Orchestration": {"TaskHistoryRetentionLimit": -1},
                "Dispatcher": {"HeartbeatPeriod": 3_000_000_000_i64},
                "CAConfig": {"NodeCertExpiry": 172_800_000_000_000_i64, "ExternalCAs": [
                    {"Protocol": "cfssl", "URL": "https://ca", "Options": {}, "CACert": "ROOT"}]}})
        );
        assert!(!update.apply(&mut spec, Some("ROOT")), "asked again, there is nothing to do");
    }

    #[test]
    fn a_certificate_that_is_valid_too_shortly_is_refused_before_a_swarm_is_made() {
        let update = |expiry| SwarmUpdate { cert_expiry: Some(expiry), ..SwarmUpdate::default() };
        assert!(update(Duration::from_secs(3600)).check().is_ok());
        let error = update(Duration::from_secs(59 * 60)).check().unwrap_err().to_string();
        assert!(error.contains("at least 1h"), "{error}");
    }
}

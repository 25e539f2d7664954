//! An engine's swarm membership, as it reports it without querying a manager.
//!
//! Source: the `Swarm` object in `GET /info` of the Docker Engine API.

use serde::Deserialize;
use serde_json::Value;
use tokio_util::sync::CancellationToken;

use crate::{Swarm, cause::Cause, error::SwarmError, local_state::LocalNodeState, node::NodeId};

/// A manager that an engine knows.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct RemoteManager {
    /// The manager's ID; empty until the engine has contacted it.
    #[serde(rename = "NodeID")]
    pub node: NodeId,
    /// The manager's address: `172.31.0.2:2377`.
    #[serde(rename = "Addr")]
    pub address: String,
}

/// An engine's swarm membership.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(from = "SwarmJson")]
pub struct LocalState {
    pub state: LocalNodeState,
    pub node: Option<NodeId>,
    /// The advertised address, without a port; empty outside a swarm.
    pub address: String,
    /// Whether the engine considers itself a manager.
    pub is_manager: bool,
    /// The error; empty without one.
    pub error: String,
    /// The swarm's ID. Only managers know it.
    pub cluster: Option<String>,
    /// The swarm's CA, as the API's `TLSInfo`. Only managers know it.
    pub tls_info: Value,
    /// Whether autolock is enabled. Only managers know it.
    pub auto_lock: bool,
    /// The known managers, including this node if it is one.
    pub managers: Vec<RemoteManager>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct SwarmJson {
    local_node_state: LocalNodeState,
    #[serde(rename = "NodeID")]
    node_id: String,
    node_addr: String,
    control_available: bool,
    error: String,
    remote_managers: Option<Vec<RemoteManager>>,
    cluster: Option<ClusterJson>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct ClusterJson {
    #[serde(rename = "ID")]
    id: String,
    #[serde(rename = "TLSInfo")]
    tls_info: Value,
    spec: Value,
}

impl From<SwarmJson> for LocalState {
    fn from(json: SwarmJson) -> Self {
        let cluster = json.cluster.unwrap_or_default();
        LocalState {
            state: json.local_node_state,
            node: Some(json.node_id).filter(|id| !id.is_empty()).map(NodeId::new),
            address: json.node_addr,
            is_manager: json.control_available,
            error: json.error,
            cluster: Some(cluster.id).filter(|id| !id.is_empty()),
            tls_info: cluster.tls_info,
            auto_lock: cluster.spec["EncryptionConfig"]["AutoLockManagers"] == true,
            managers: json.remote_managers.unwrap_or_default(),
        }
    }
}

impl LocalState {
    /// Whether a swarm may lose a manager or its state if the node is removed. Only active workers
    /// and engines outside a swarm are safe: a locked node is a manager, and a failed or pending
    /// one does not report its role.
    pub fn may_be_manager(&self) -> bool {
        match self.state {
            LocalNodeState::Inactive => false,
            LocalNodeState::Active => self.is_manager,
            LocalNodeState::Pending => self.is_manager || !self.has_never_joined(),
            LocalNodeState::Error | LocalNodeState::Locked => true,
        }
    }

    /// Whether its node cannot start, because its certificate has expired or its Raft log is damaged. Other nodes in the
    /// state `error` may recover by themselves.
    pub fn is_broken(&self) -> bool {
        // A manager that cannot reach the others fails at the same place.
        let is_damaged =
            self.error.contains("can't initialize raft node") && Cause::of(&self.error).is_none();
        self.state == LocalNodeState::Error && (is_damaged || self.has_expired())
    }

    /// Whether the engine reports that its node's certificate has expired.
    pub fn has_expired(&self) -> bool {
        self.expiry().is_some() || Cause::of(&self.error) == Some(Cause::CertificatesExpired)
    }

    /// The time in `error while loading TLS certificate in …: … not valid after TIME, and it is currently …`.
    fn expiry(&self) -> Option<&str> {
        let (_, rest) = self.error.split_once("error while loading TLS certificate")?;
        Some(rest.split_once("not valid after ")?.1.split_once(", and it is")?.0)
    }

    /// Whether it can be queried about the swarm. A recently demoted engine still considers itself a manager, but the
    /// managers reject its request for this data (`Info` in `daemon/cluster/swarm.go` of moby).
    pub fn answers_for_swarm(&self) -> bool {
        self.is_manager && Cause::of(&self.error) != Some(Cause::NotAManager)
    }

    /// The engine's error without its advice, because that may suggest leaving the swarm in any
    /// state. Empty without an error.
    pub fn problem(&self) -> String {
        match (self.expiry(), Cause::of(&self.error)) {
            (Some(time), _) => format!("the node's certificate expired on {time}"),
            (_, Some(cause @ Cause::CertificatesExpired)) => cause.to_string(),
            _ => self.error.clone(),
        }
    }

    /// Whether the engine reports neither a node ID nor a contacted manager. In the pending state,
    /// this means that a join has not reached a manager. In the error state it is ambiguous: a
    /// member whose node cannot start looks the same.
    pub(crate) fn has_never_joined(&self) -> bool {
        self.node.is_none() && self.managers.iter().all(|one| one.node.as_str().is_empty())
    }
}

impl Swarm {
    /// Queries the engine's swarm membership. Takes about 10 ms, because the response contains much
    /// more.
    ///
    /// # Errors
    /// [`SwarmError::Engine`].
    pub async fn local(&self, cancel: &CancellationToken) -> Result<LocalState, SwarmError> {
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Info {
            swarm: LocalState,
        }
        let info: Info = self.get("/info", "read the node's swarm state", cancel).await?;
        Ok(info.swarm)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_engine_outside_a_swarm() {
        let state: LocalState = serde_json::from_str(
            r#"{"NodeID": "", "NodeAddr": "", "LocalNodeState": "inactive", "ControlAvailable": false, "Error": "", "RemoteManagers": null}"#,
        )
        .unwrap();
        assert_eq!((state.state, state.node), (LocalNodeState::Inactive, None));
    }

    #[test]
    fn a_worker_knows_its_managers_and_not_the_swarm() {
        let state: LocalState = serde_json::from_str(
            r#"{"NodeID": "ftfe9mcppc96", "NodeAddr": "172.31.77.12", "LocalNodeState": "active", "ControlAvailable": false,
                "Error": "", "RemoteManagers": [{"NodeID": "ilnaz1gxzv90", "Addr": "172.31.77.11:2377"}]}"#,
        )
        .unwrap();
        assert_eq!(state.node, Some(NodeId::new("ftfe9mcppc96")));
        assert_eq!(state.managers[0].address, "172.31.77.11:2377");
        assert!(!state.is_manager && state.cluster.is_none() && state.tls_info.is_null());
        assert!(!state.auto_lock);
    }

    #[test]
    fn a_manager_knows_whether_it_comes_back_locked() {
        let state: LocalState = serde_json::from_str(
            r#"{"NodeID": "ilnaz1gxzv90", "NodeAddr": "172.31.77.11", "LocalNodeState": "active", "ControlAvailable": true,
                "Error": "", "RemoteManagers": null, "Cluster": {"ID": "lg4y5h3a5a3r",
                "Spec": {"Name": "default", "EncryptionConfig": {"AutoLockManagers": true}}}}"#,
        )
        .unwrap();
        assert!(state.is_manager && state.auto_lock);
        assert_eq!(state.cluster.as_deref(), Some("lg4y5h3a5a3r"));
    }

    #[test]
    fn a_manager_that_was_demoted_just_now_is_not_asked() {
        let state = |error: &str| -> LocalState {
            let info = serde_json::json!({"LocalNodeState": "active", "ControlAvailable": true, "Error": error});
            serde_json::from_value(info).unwrap()
        };
        assert!(state("").answers_for_swarm());
        assert!(
            state("rpc error: code = Unknown desc = The swarm does not have a leader.")
                .answers_for_swarm()
        );
        let demoted = state(
            "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state.",
        );
        assert!(demoted.is_manager && !demoted.answers_for_swarm());
    }

    #[test]
    fn only_errors_that_last_make_a_node_broken() {
        let with = |error: &str| -> LocalState {
            serde_json::from_value(serde_json::json!({"LocalNodeState": "error", "Error": error}))
                .unwrap()
        };
        let expired = with(
            "error while loading TLS certificate in /var/lib/docker/swarm/certificates/swarm-node.crt: \
             certificate (1 - rep5d9kd69k62jj9f1gw5l9w0) not valid after Fri, 27 Nov 2026 00:34:42 UTC, and it \
             is currently Sun, 27 Dec 2026 00:34:48 UTC: x509: certificate has expired or is not yet valid: ",
        );
        assert!(expired.is_broken());
        assert_eq!(
            expired.problem(),
            "the node's certificate expired on Fri, 27 Nov 2026 00:34:42 UTC"
        );
        let raft = "manager stopped: can't initialize raft node";
        assert!(with(&format!("{raft}: irreparable WAL error: walpb: crc mismatch")).is_broken());
        assert!(!with(&format!("{raft}: rpc error: code = Unavailable")).is_broken());
        assert!(!with("no route").is_broken());
    }
}

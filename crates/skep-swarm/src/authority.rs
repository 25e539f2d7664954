//! Reads and replaces the certificate authority of a swarm.
//!
//! Source: `docker swarm ca` (`cli/command/swarm/ca.go` and `progress/root_rotation.go` of
//! docker/cli), also for the end of a rotation.

use std::{
    ops::ControlFlow,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use secrecy::{ExposeSecret, SecretString};
use serde_json::{Map, Value};
use skep_context::{Polled, deadline_after, poll_for};
use tokio_util::sync::CancellationToken;

use crate::{
    Swarm,
    error::SwarmError,
    node::Node,
    spec::{ExternalCa, SwarmUpdate, trust_root},
};

const LOOK: &str = "read the swarm's CA";
const ROTATE: &str = "rotate the swarm's CA";

/// Poll interval of a rotation, the same as docker's.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How to replace the CA. Without a certificate and key the managers create new ones.
#[derive(Debug, Clone, Default)]
pub struct CaRotation {
    /// The new root certificate, PEM.
    pub ca_cert: Option<String>,
    /// PEM.
    pub ca_key: Option<SecretString>,
    /// Validity of node certificates.
    pub cert_expiry: Option<Duration>,
    pub external_cas: Option<Vec<ExternalCa>>,
}

impl CaRotation {
    /// Edits a swarm's specification (the API's `SwarmSpec`).
    fn apply(&self, spec: &mut Value) {
        let settings = SwarmUpdate {
            cert_expiry: self.cert_expiry,
            external_cas: self.external_cas.clone(),
            ..SwarmUpdate::default()
        };
        settings.apply(spec, self.ca_cert.as_deref());
        if !spec["CAConfig"].is_object() {
            spec["CAConfig"] = Map::new().into();
        }
        let config = &mut spec["CAConfig"];
        let key = self.ca_key.as_ref().map(ExposeSecret::expose_secret);
        for (field, value) in [("SigningCACert", self.ca_cert.as_deref()), ("SigningCAKey", key)] {
            match (value, config.as_object_mut()) {
                (Some(value), _) => config[field] = value.into(),
                (None, Some(config)) => drop(config.remove(field)),
                (None, None) => {}
            }
        }
        if self.ca_cert.is_none() && self.ca_key.is_none() {
            let forced = config["ForceRotate"].as_u64().unwrap_or_default();
            config["ForceRotate"] = (forced + 1).into();
        }
    }
}

/// The progress of a rotation.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Rotation {
    pub certificates: usize,
    pub roots: usize,
    pub nodes: usize,
    /// Names of the nodes without such a certificate.
    pub behind: Vec<String>,
    /// Whether the managers have nothing left to do.
    pub is_done: bool,
}

impl Rotation {
    fn of(swarm: &Value, nodes: &[Node]) -> Self {
        let wanted = &swarm["TLSInfo"];
        let has = |node: &Node, field: &str| node.tls_info[field] == wanted[field];
        let has_certificate =
            |node: &&Node| has(node, "CertIssuerPublicKey") && has(node, "CertIssuerSubject");
        let has_root = |node: &&Node| has(node, "TrustRoot");
        let certificates = nodes.iter().filter(has_certificate).count();
        let roots = nodes.iter().filter(has_root).count();
        let in_progress = swarm["RootRotationInProgress"].as_bool().unwrap_or_default();
        let behind = nodes.iter().filter(|node| !has_certificate(node) || !has_root(node));
        Self {
            certificates,
            // The managers replace the root after all certificates.
            roots: if certificates == nodes.len() && !in_progress { roots } else { 0 },
            nodes: nodes.len(),
            behind: behind.map(|node| node.called().to_owned()).collect(),
            is_done: !in_progress && certificates == nodes.len() && roots == nodes.len(),
        }
    }
}

impl Swarm {
    /// The swarm's root certificate, as PEM; `None` if the engine does not return it.
    ///
    /// # Errors
    /// [`SwarmError::Refused`] if this node is not a manager; [`SwarmError::Engine`].
    pub async fn trust_root(
        &self,
        cancel: &CancellationToken,
    ) -> Result<Option<String>, SwarmError> {
        let swarm = self.swarm_object(LOOK, cancel).await?;
        Ok(trust_root(&swarm).map(|root| root.trim().to_owned()))
    }

    /// Starts replacing the CA. [`Swarm::until_rotated`] waits for the nodes.
    ///
    /// # Errors
    /// [`SwarmError::Setting`] without a request; as [`Swarm::trust_root`].
    pub async fn rotate_ca(
        &self,
        rotation: &CaRotation,
        cancel: &CancellationToken,
    ) -> Result<(), SwarmError> {
        SwarmUpdate { cert_expiry: rotation.cert_expiry, ..SwarmUpdate::default() }.check()?;
        let edited = self.edit_swarm(ROTATE, &[], cancel, |swarm| {
            rotation.apply(&mut swarm["Spec"]);
            Ok(())
        });
        edited.await.map(drop)
    }

    /// Starts the rotation of the CA, and replaces both join tokens. Everything that was trusted
    /// before, except this swarm's nodes, loses access.
    ///
    /// # Errors
    /// As [`Swarm::trust_root`].
    pub async fn renew_secrets(&self, cancel: &CancellationToken) -> Result<(), SwarmError> {
        let tokens = [("rotateManagerToken", "true"), ("rotateWorkerToken", "true")];
        let edited = self.edit_swarm(ROTATE, &tokens, cancel, |swarm| {
            CaRotation::default().apply(&mut swarm["Spec"]);
            Ok(())
        });
        edited.await.map(drop)
    }

    /// Waits until every node has a certificate of the swarm's current CA and trusts no other;
    /// calls `told` with the progress. Also waits for nodes that are off.
    ///
    /// # Errors
    /// [`SwarmError::NotReady`] at the deadline and [`SwarmError::Cancelled`], with the pending
    /// nodes: the managers continue in the background. If the last query has failed, its error follows these nodes.
    /// As [`Swarm::trust_root`].
    pub async fn until_rotated(
        &self,
        deadline: Duration,
        on_look: impl Fn(&Rotation),
        cancel: &CancellationToken,
    ) -> Result<(), SwarmError> {
        // The future stays `Send` for a callback that is not `Sync`.
        let on_look = Mutex::new(on_look);
        // A query that fails, as the last one after a cancellation does, changes nothing about these nodes.
        let behind = Mutex::new(Vec::new());
        let end = deadline_after(deadline);
        let polled = poll_for("new certificates", cancel, POLL_INTERVAL, end, || async {
            let looked = async {
                let swarm = self.swarm_object(LOOK, cancel).await?;
                Ok::<_, SwarmError>(Rotation::of(&swarm, &self.nodes(cancel).await?))
            };
            let rotation = match looked.await {
                Err(error) if error.may_pass() || cancel.is_cancelled() => {
                    let mut waiting = behind.lock().unwrap_or_else(PoisonError::into_inner).clone();
                    if waiting.is_empty() || !cancel.is_cancelled() {
                        waiting.push(error.to_string());
                    }
                    return Ok(ControlFlow::Continue(waiting));
                }
                looked => looked?,
            };
            on_look.lock().unwrap_or_else(PoisonError::into_inner)(&rotation);
            let describe = |node: &String| format!("{node}: still has its old certificate");
            let waiting = Vec::from_iter(rotation.behind.iter().map(describe));
            behind.lock().unwrap_or_else(PoisonError::into_inner).clone_from(&waiting);
            Ok::<_, SwarmError>(match rotation.is_done {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(waiting),
            })
        });
        match polled.await? {
            Polled::Met(()) => Ok(()),
            Polled::Late(waiting) => Err(SwarmError::NotReady { deadline, waiting }),
            Polled::Cancelled(waiting) => Err(SwarmError::Cancelled { waiting }),
        }
    }

    /// Whether a rotation of the root CA is in progress. Its end replaces the join tokens.
    ///
    /// # Errors
    /// As [`Swarm::trust_root`].
    pub async fn is_rotating_ca(&self, cancel: &CancellationToken) -> Result<bool, SwarmError> {
        Ok(self.swarm_object(LOOK, cancel).await?["RootRotationInProgress"] == true)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::node::tests::node;

    #[test]
    fn a_rotation_keeps_what_it_does_not_name_and_its_key_to_itself() {
        let mut spec = json!({"Name": "default", "CAConfig": {"NodeCertExpiry": 9, "New": 1,
            "ForceRotate": 2, "SigningCACert": "old"}});
        CaRotation::default().apply(&mut spec);
        assert_eq!(
            spec,
            json!({"Name": "default", "CAConfig": {"NodeCertExpiry": 9, "New": 1, "ForceRotate": 3}})
        );
        let own = CaRotation {
            ca_cert: Some("CERT".into()),
            ca_key: Some(SecretString::from("KEY")),
            ..CaRotation::default()
        };
        own.apply(&mut spec);
        assert_eq!(spec["CAConfig"]["SigningCAKey"], "KEY");
        assert_eq!(spec["CAConfig"]["ForceRotate"], 3, "a new certificate is change enough");
        assert!(!format!("{own:?}").contains("KEY"));
    }

    #[test]
    fn certificates_come_before_roots_and_roots_before_the_end() {
        let info = |root: &str, issuer: &str| json!({"TrustRoot": root, "CertIssuerPublicKey": issuer, "CertIssuerSubject": "s"});
        let mut nodes =
            vec![node("a", "m1", "ready", Some("leader")), node("b", "w1", "ready", None)];
        let swarm =
            |busy: bool| json!({"TLSInfo": info("new", "new"), "RootRotationInProgress": busy});
        nodes[0].tls_info = info("new", "new");
        nodes[1].tls_info = info("old", "old");
        let begun = Rotation::of(&swarm(true), &nodes);
        assert_eq!((begun.certificates, begun.roots, begun.is_done), (1, 0, false));
        assert_eq!(begun.behind, ["w1"]);
        nodes[1].tls_info = info("old", "new");
        let half = Rotation::of(&swarm(false), &nodes);
        assert_eq!((half.certificates, half.roots, half.is_done), (2, 1, false));
        nodes[1].tls_info = info("new", "new");
        assert!(Rotation::of(&swarm(false), &nodes).is_done);
    }
}

//! The autolock of simulated swarms: a manager that starts needs the unlock key.

use serde_json::{Value, json};

use super::{Cluster, Reply, State, error_reply};

impl Cluster {
    pub(super) fn locks_managers(&self) -> bool {
        self.spec["EncryptionConfig"]["AutoLockManagers"] == true
    }

    pub(super) fn unlock_key(&self) -> String {
        match self.locks_managers() {
            true => format!("SWMKEY-1-{}-{}", self.id, self.key_rotations),
            false => String::new(),
        }
    }
}

impl State {
    /// Answers a request to a locked engine; `None` if the engine is not locked.
    pub(super) fn answer_locked(
        &mut self,
        host: &str,
        words: &[&str],
        body: &Value,
    ) -> Option<Reply> {
        let member = self.hosts.get_mut(host)?.member.as_mut().filter(|member| member.is_locked)?;
        Some(match words {
            ["GET", "info"] => {
                let swarm = json!({ "NodeID": "", "NodeAddr": "", "LocalNodeState": "locked",
                    "ControlAvailable": false, "Error": "", "RemoteManagers": null });
                (200, json!({ "DockerRootDir": "/var/lib/docker", "Swarm": swarm }))
            }
            ["POST", "swarm", "unlock"] => {
                if body["UnlockKey"] != self.swarms[member.swarm].unlock_key() {
                    return Some(error_reply(
                        401,
                        "swarm could not be unlocked: invalid key provided",
                    ));
                }
                member.is_locked = false;
                (200, Value::Null)
            }
            _ => error_reply(
                503,
                "Swarm is encrypted and needs to be unlocked before it can be used. Please use \"docker swarm unlock\" to unlock it.",
            ),
        })
    }
}

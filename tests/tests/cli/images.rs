//! Images of machines whose engines respond.

use std::path::PathBuf;

use serde_json::json;
use skep_guest::Access;
use skep_machine::{Login, MachineId};
use skep_store::{Layout, file::create_private_dir};
use skep_tests::{Lab, stores::store_with_a_cluster};

use crate::swarms::engine_at;

/// The login to a machine of [`store_with_a_cluster`].
pub(crate) fn access(lab: &Lab, machine: &str) -> Access {
    let id = MachineId { cluster: "lab".parse().unwrap(), machine: machine.parse().unwrap() };
    let sockets = lab.runtime().join("skep");
    create_private_dir(&sockets).unwrap();
    Login::new(&Layout::new(lab.store()), &sockets, "0123456789ab", &id).access(None)
}

/// The local end of a machine's engine socket. While an engine responds there, skep needs no login.
pub(crate) fn socket(lab: &Lab, machine: &str) -> PathBuf {
    access(lab, machine).engine
}

#[test]
fn an_image_is_pulled_without_credentials_if_they_cannot_be_read() {
    let lab = store_with_a_cluster();
    lab.file("config.json", r#"{"credsStore": "missing"}"#);
    let engine = engine_at(&socket(&lab, "manager1"), &[("POST /images/create", 200, json!({}))]);
    let run = lab.bare(["image", "pull", "--machine", "manager1", "nginx"]);
    let ran = run.env("DOCKER_CONFIG", lab.files()).succeeds();
    assert_eq!(ran.stdout, "nginx\n");
    ran.says("docker-credential-missing").says("pulling without credentials");
    assert_eq!(engine.take_credentials(), ["e30="]);
}

//! Unusable engines must be reported with a fix, before anything is changed.

use std::os::unix::fs::PermissionsExt as _;

use skep_tests::{Lab, Run, run};

use crate::fake_engine::FakeEngine;

#[test]
fn none_at_all() {
    let lab = Lab::without_machines();
    let ran = lab.skep("up").exits(3).prints_nothing();
    ran.says("nothing was changed").says("the socket does not exist").says("install Docker Engine");
    let looked = lab.skep("doctor").exits(3).says("driver container is unavailable");
    assert!(looked.stdout.contains("the socket does not exist"), "{looked}");
    lab.is_untouched();
}

#[test]
fn a_socket_without_a_listener() {
    let lab = Lab::without_machines();
    let socket = lab.runtime().join("dead.sock");
    drop(std::os::unix::net::UnixListener::bind(&socket).unwrap());
    let host = format!("unix://{}", socket.display());
    lab.skep("up").env("DOCKER_HOST", host).exits(3).says("refused").prints_nothing();
    lab.is_untouched();
}

#[test]
fn one_on_another_host_that_does_not_respond() {
    let lab = Lab::without_machines();
    // No program listens on port 1.
    for host in ["tcp://127.0.0.1:1", "ssh://me@127.0.0.1:1"] {
        lab.skep("up")
            .env("DOCKER_HOST", host)
            .exits(3)
            .prints_nothing()
            .says(host)
            .says("refused");
    }
    lab.skep("up").env("DOCKER_HOST", "bees://hive").exits(3).says("unknown scheme `bees`");
    lab.is_untouched();
}

#[test]
fn one_that_is_too_old() {
    let lab = Lab::without_machines();
    let headers = "Api-Version: 1.30\r\nServer: Docker/17.06.0-ce (linux)\r\n";
    let old = FakeEngine::start(&lab, "200 OK", headers, "OK");
    let ran = lab.skep("up").env("DOCKER_HOST", old.docker_host()).exits(3).prints_nothing();
    ran.says("1.30").says("nothing was changed");
    lab.is_untouched();
}

#[test]
fn something_else_that_speaks_http() {
    let lab = Lab::without_machines();
    let other = FakeEngine::start(&lab, "200 OK", "Server: bees/1.0\r\n", "welcome");
    let ran = lab.skep("up").env("DOCKER_HOST", other.docker_host()).exits(3).prints_nothing();
    ran.says("no API version");
}

#[test]
fn podman_which_has_no_swarm() {
    let lab = Lab::without_machines();
    let headers = "Api-Version: 1.41\r\nLibpod-Api-Version: 5.4.0\r\n";
    let podman = FakeEngine::start(&lab, "200 OK", headers, "OK");
    let ran = lab.skep("up").env("DOCKER_HOST", podman.docker_host()).exits(3);
    ran.says("Podman").prints_nothing();
}

/// root can access all sockets, so the test runs skep as another user.
#[test]
fn one_that_may_not_be_used() {
    let lab = Lab::without_machines();
    let engine = FakeEngine::start(&lab, "200 OK", "Api-Version: 1.41\r\n", "OK");
    let open = |path: &std::path::Path, mode| {
        fs_err::set_permissions(path, std::fs::Permissions::from_mode(mode)).unwrap();
    };
    open(&lab.runtime().join("fake.sock"), 0o600);
    open(lab.runtime(), 0o777);
    open(lab.files(), 0o777);
    let skep = lab.files().join("skep");
    // No other thread may inherit the copy while it is open, or it could not be run.
    Run::program("cp").args([&run::skep(), &skep]).succeeds();
    let root = rustix::process::getuid().is_root();
    let unprivileged = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"];
    let (program, words): (&str, &[&str]) =
        if root { (unprivileged[0], &unprivileged[1..]) } else { ("env", &[]) };
    if !root {
        open(&lab.runtime().join("fake.sock"), 0o000);
    }
    let run = Run::program(program).args(words).args([&skep]).args(["up", "--driver", "container"]);
    let run = lab.select_in(run);
    let ran = run.env("DOCKER_HOST", engine.docker_host()).exits(3).prints_nothing();
    ran.says("permission").says("docker");
}

#[test]
fn one_that_keeps_an_image_which_machines_use() {
    let lab = Lab::without_machines();
    let digest = "ab".repeat(32);
    let unfinished = lab.store().join("os").join(&digest);
    fs_err::create_dir_all(&unfinished).unwrap();
    let headers = "Api-Version: 1.41\r\nServer: Docker/20.10.24 (linux)\r\n";
    let body = r#"{"message": "image is being used by running container 4711"}"#;
    let engine = FakeEngine::start(&lab, "409 Conflict", headers, body);
    let ran = lab.bare(["os", "rm", "abab"]).env("DOCKER_HOST", engine.docker_host()).succeeds();
    assert_eq!(ran.text(), digest);
    ran.says("skep-os:abababababab").says("used by running container 4711");
    assert!(!unfinished.exists());
}

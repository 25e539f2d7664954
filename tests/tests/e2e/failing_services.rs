//! Reports about services that fail have the causes that only their nodes know.

use std::path::Path;

use skep_tests::{Lab, images::archive};

use crate::seen::{inside, until, until_says};

const FAILING: &str = r#"
x-failing: &failing
  image: localhost/ping:latest
  stop_grace_period: 1s
  networks: [private]
services:
  unhealthy:
    <<: *failing
    command: sleep 600
    healthcheck: {test: "echo db unreachable; false", interval: 1s, retries: 1}
    deploy: {restart_policy: {condition: none}}
  hungry:
    <<: *failing
    command: [awk, 'BEGIN { s = "x"; while (1) s = s s }']
    deploy: {restart_policy: {condition: none}, resources: {limits: {memory: 16M}}}
networks:
  private: {driver_opts: {encrypted: "true"}}
"#;

const RELEASES: &str = r#"
x-release: &release
  image: localhost/ping:latest
  stop_grace_period: 1s
  deploy: {endpoint_mode: dnsrr, update_config: {failure_action: rollback, monitor: 2s}}
services:
  api:
    <<: *release
    command: "sh -c 'test $RELEASE = 1 && exec sleep 600'"
    deploy: {endpoint_mode: dnsrr, update_config: {failure_action: rollback, monitor: "${MONITOR:-2s}"}}
  web: {<<: *release, command: "sleep 60$RELEASE"}
"#;

/// A server that exits with 0 when it is stopped, so that Swarm does not replace it.
const SERVER: &str = r#"
services:
  server:
    image: localhost/ping:latest
    command: sh -c 'trap "exit 0" TERM; sleep 86400 & wait'
    restart: on-failure
    deploy: {endpoint_mode: dnsrr, replicas: 2, update_config: {monitor: 1s, parallelism: 2}}
"#;

pub(crate) fn have_their_causes(lab: &Lab) {
    lab.skep("image load").args([archive("ping-latest")]).succeeds();
    inside(lab, "manager1", "docker tag ping:latest localhost/ping:latest").succeeds();
    let deploy = |name: &str, text: &str| {
        let file = lab.file("stack.yml", text);
        lab.skep(&format!("stack deploy --resolve-image never {name} -c")).args([file])
    };
    let failed = deploy("f", FAILING).exits(4);
    let doctor = lab.skep("doctor --driver container").ends();
    let lacks_esp = doctor.stdout.contains("ESP in the kernel");
    assert!(!lacks_esp || failed.stderr.contains("the kernel has no ESP"), "{failed}");
    let lacks_ipvs = !Path::new("/proc/net/ip_vs").exists();
    assert_eq!(failed.stderr.contains("the kernel has no IPVS"), lacks_ipvs, "{failed}");
    for ran in [failed, lab.skep("status").succeeds()] {
        ran.says("its health check printed \"db unreachable\"")
            .says("killed at its memory limit of 16M");
    }
    lab.skep("stack rm f").succeeds();

    deploy("r", RELEASES).env("RELEASE", "1").succeeds();
    deploy("r", RELEASES)
        .args(["--auto-rollback=false"])
        .env("RELEASE", "2")
        // A busy node reports the failure after a short monitor window.
        .env("MONITOR", "30s")
        .exits(4)
        .says("the new version stays deployed for r_web fix:")
        .says("`skep stack rollback --to 1");
    lab.skep("stack rm r").succeeds();

    deploy("e", SERVER).succeeds();
    lab.skep("machine restart manager1").succeeds();
    assert_eq!(lab.skep("stack services e --format {{.Replicas}}").succeeds().text(), "2/2");
    // An update has replaced the tasks. Swarm pauses it if one of them ends during its monitor window.
    until("the end of the update", || {
        (!lab.skep("service inspect e_server").succeeds().stdout.contains("\"updating\""))
            .then_some(())
    });
    let stop = "docker kill --signal TERM $(docker ps --quiet --filter name=e_server.1)";
    inside(lab, "manager1", stop).succeeds();
    until_says(lab, "status", "e_server: 1 out of 2 tasks; the others have ended");
    lab.skep("stack rm e").succeeds();
    lab.skep("image rm --force localhost/ping:latest ping:latest").succeeds();
}

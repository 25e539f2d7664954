//! The records of a failure: the log of `SKEP_LOG`, and the files of a test.

use std::os::unix::fs::PermissionsExt as _;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use skep_tests::Lab;

use crate::{jobs::list_secrets, seen::container};

const SECRET: &str = "correct-horse";

pub(crate) fn they_have_the_work_but_no_secret() {
    let lab = Lab::with_machines("logs");
    let login = BASE64_STANDARD.encode(format!("ann:{SECRET}"));
    let logins = format!(r#"{{"auths": {{"localhost:1": {{"auth": "{login}"}}}}}}"#);
    let skep = |words: &str| {
        lab.skep(words)
            .env("SKEP_LOG", "trace")
            .env("DOCKER_AUTH_CONFIG", &logins)
            .directory(lab.files())
    };
    skep("up --workers 1").succeeds();
    skep("secret create token -").stdin(SECRET).succeeds();
    skep("secret create token -").stdin(SECRET).exits(1);
    let create = "service create -d --name app --with-registry-auth --constraint node.labels.a==b";
    skep(&format!("{create} --secret token --env A={SECRET} localhost:1/app:1 {SECRET}"))
        .succeeds();
    skep("service inspect app").succeeds();
    skep("image pull localhost:1/app:1").exits(1);
    skep(&format!("ssh worker1 echo {SECRET}")).succeeds();
    skep("swarm backup --passphrase-file - swarm.age").stdin(SECRET).succeeds();
    skep("swarm join-token manager").succeeds();
    skep("swarm update --autolock").succeeds();
    let key = skep("swarm unlock-key -q").succeeds().text().to_owned();
    skep("machine restart --force manager1").succeeds();
    skep("swarm unlock").stdin(key.as_str()).succeeds();

    let path = lab.evidence().unwrap().log();
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let log = fs_err::read_to_string(&path).unwrap();
    for (work, result) in [
        ("program ssh ", ": exit status: 0 ("),
        ("ssh reading the swarm's state [manager1]", ": exit status: 0 ("),
        ("request POST /swarm/join", ": 200 OK ("),
        ("request POST /secrets/create", "already exists"),
        ("request POST /swarm/unlock", ": started"),
        ("request POST /containers/create", ": 201 Created ("),
        ("wait for ready nodes", ": met ("),
        ("step waiting for", " s); last: "),
    ] {
        assert!(log.lines().any(|line| line.contains(work) && line.contains(result)), "{work}");
    }
    let typed = [SECRET.to_owned(), BASE64_STANDARD.encode(SECRET), login, key];
    for secret in list_secrets(&lab).into_iter().chain(typed) {
        assert_eq!(log.lines().find(|line| line.contains(&secret)), None);
    }
    a_failure_would_leave_its_files(&lab);
    lab.finish();
}

fn a_failure_would_leave_its_files(lab: &Lab) {
    let evidence = lab.evidence().unwrap();
    let message = evidence.collect();
    let (nodes, tasks) = message.split_once("-- unfinished tasks").unwrap();
    assert!(nodes.contains("worker1") && tasks.contains("no suitable node"), "{message}");
    let file = |name: String| evidence.log().with_file_name(name);
    assert!(file(format!("support-{}.tar.gz", lab.cluster())).is_file());
    let engine = file(format!("{}/docker/current", container(lab, "worker1")));
    assert!(fs_err::read_to_string(engine).unwrap().contains("Starting up"));
}

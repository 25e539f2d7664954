//! `--with-registry-auth`: the docker CLI and skep must send the same credentials from any
//! credential store.

use base64::{Engine as _, engine::general_purpose::URL_SAFE};
use serde_json::{Value, json};
use skep_tests::{
    Lab, Run,
    conformance::{DockerCli, skep},
    replay::{Answer, Answers, Replay},
    run::search_path,
};

/// A docker credential helper.
const HELPER: &str = r#"#!/bin/sh
[ "$1" = get ] || exit 3
read -r registry
case $registry in
    *docker.io*) echo '{"ServerURL": "x", "Username": "bee", "Secret": "honey"}' ;;
    ghcr.io) echo '{"ServerURL": "x", "Username": "<token>", "Secret": "wax"}' ;;
    locked.example) echo "the keychain is locked"; exit 1 ;;
    *) echo "credentials not found in native keychain"; exit 1 ;;
esac
"#;

struct Stage {
    lab: Lab,
    engine: Replay,
}

impl Stage {
    fn new(config: &Value) -> Self {
        let lab = Lab::without_machines();
        let answer = |status, body| Answer { status, body };
        let manager = json!({"Swarm": {"LocalNodeState": "active", "ControlAvailable": true}});
        let answers = [
            ("GET /info".to_owned(), answer(200, manager)),
            ("POST /services/create".to_owned(), answer(201, json!({"ID": "new"}))),
        ];
        let engine = Replay::serve(&lab.runtime().join("e.sock"), Answers(answers.into()));
        skep_process::script::write_script(lab.files().join("docker-credential-hive"), HELPER)
            .unwrap();
        lab.file("config.json", config.to_string());
        Self { lab, engine }
    }

    /// The credentials that a program sends for an image, or its error.
    fn sent(&self, program: Run) -> Result<Value, String> {
        let directory = self.lab.files();
        let path = format!("{}:{}", directory.display(), search_path());
        let ran = program.env("PATH", path).env("DOCKER_CONFIG", directory).ends();
        let encoded = self.engine.take_credentials();
        match encoded.last().filter(|text| !text.is_empty()) {
            Some(text) => Ok(serde_json::from_slice(&URL_SAFE.decode(text).unwrap()).unwrap()),
            None => Err(ran.stderr),
        }
    }

    fn ours(&self, words: &str) -> Result<Value, String> {
        self.sent(skep(words, &self.engine.url(), &self.lab.store(), None))
    }

    fn theirs(&self, words: &str) -> Result<Value, String> {
        let docker = DockerCli { program: "docker".into(), before: Vec::new() };
        self.sent(docker.run(words, &self.engine.url(), self.lab.files()))
    }
}

fn words(image: &str) -> String {
    format!("service create --detach --no-resolve-image --with-registry-auth {image}")
}

#[test]
fn credentials_are_those_that_docker_sends() {
    let plain = json!({"auths": {"https://index.docker.io/v1/": {"auth": "YmVlOmhvbmV5"}}});
    let store = json!({"credsStore": "hive", "auths": {"ghcr.io": {}}});
    let helpers = json!({"credHelpers": {"ghcr.io": "hive"}, "auths": plain["auths"]});
    let (bee, none) = (json!({"username": "bee", "password": "honey"}), json!({}));
    let token = json!({"identitytoken": "wax"});
    let cases = [
        (&plain, "nginx", &bee),
        (&plain, "ghcr.io/a/b", &none),
        (&store, "nginx", &bee),
        (&store, "ghcr.io/a/b", &token),
        (&store, "quay.io/a/b", &none),
        (&helpers, "nginx", &bee),
        (&helpers, "ghcr.io/a/b", &token),
        (&helpers, "quay.io/a/b", &none),
    ];
    for (config, image, expected) in cases {
        let stage = Stage::new(config);
        let mut sent = stage.ours(&words(image)).unwrap();
        let mut theirs = stage.theirs(&words(image)).unwrap();
        // Without credentials, the registry's name does not matter.
        if *expected == none {
            theirs.as_object_mut().unwrap().remove("serveraddress");
        }
        assert_eq!(sent, theirs, "{image} with {config}");
        sent.as_object_mut().unwrap().remove("serveraddress");
        assert_eq!(sent, *expected, "{image} with {config}");
    }
}

#[test]
fn a_helper_that_gives_none_is_an_error_with_its_words() {
    let stage = Stage::new(&json!({"credsStore": "hive"}));
    let error = stage.ours(&words("locked.example/a")).unwrap_err();
    assert!(error.contains("the keychain is locked"), "{error}");
    let stage = Stage::new(&json!({"credsStore": "absent"}));
    let error = stage.ours(&words("nginx")).unwrap_err();
    assert!(error.contains("docker-credential-absent"), "{error}");
}

//! `!reset` and `!override`.

use std::{collections::BTreeMap, path::Path};

use serde_json::json;
use skep_service::stack::{ComposeFile, Variables, config};

use super::{load, load_with};

#[test]
fn tags_remove_and_replace_what_earlier_files_have() {
    let project = load(&[
        "services:
          web: {image: a, ports: ['8080:80'], volumes: [/code], tmpfs: /run, environment: [A=1, B=1], command: x}
          debug: {image: a}",
        "services:
          web: {ports: !override ['80:80'], volumes: !reset [], environment: {A: !reset null}, command: !override []}
          debug: !reset",
        "services: {web: {ports: ['443:443', !reset '1:1']}}",
    ])
    .unwrap();
    let [web] = project.services.as_slice() else { panic!("{:?}", project.services) };
    let container = &web.spec["TaskTemplate"]["ContainerSpec"];
    let ports = web.spec["EndpointSpec"]["Ports"].as_array().unwrap();
    assert_eq!(Vec::from_iter(ports.iter().map(|port| &port["PublishedPort"])), [80, 443]);
    assert_eq!(container["Mounts"], json!([{"Type": "tmpfs", "Target": "/run"}]));
    assert_eq!((&container["Env"], &container["Args"]), (&json!(["B=1"]), &json!(null)));
}

#[test]
fn what_is_removed_is_not_read() {
    let base = "services: {web: {image: a, env_file: missing, privileged: true, ports: ['127.0.0.1:1:1'], user: '${NO:?}'}}";
    let tags =
        "env_file: !reset [], privileged: !reset null, ports: !reset [], user: !override ann";
    for texts in [
        vec![base.to_owned(), format!("services: {{web: {{{tags}}}}}")],
        vec![format!("include: [base.yml]\nservices: {{web: {{{tags}}}}}")],
        vec!["include: [base.yml]".into(), format!("services: {{web: {{{tags}}}}}")],
    ] {
        let texts: Vec<_> = texts.iter().map(String::as_str).collect();
        let project = load_with(&texts, &[("base.yml", base)], &[]).unwrap();
        assert_eq!(
            project.services[0].spec["TaskTemplate"]["ContainerSpec"]["User"], "ann",
            "{texts:?}"
        );
    }
}

#[test]
fn a_tag_reaches_the_bases_of_its_service_only() {
    let project = load(&[
        "services: {a: {image: a, user: ann, dns: 192.0.2.1}, b: {extends: a, user: !reset null}, c: {extends: b}}",
        "services: {b: {dns: !reset []}}",
    ])
    .unwrap();
    let has = |key: &str| {
        Vec::from_iter(
            project
                .services
                .iter()
                .map(|one| one.spec["TaskTemplate"]["ContainerSpec"].get(key).is_some()),
        )
    };
    assert_eq!(
        (has("User"), has("DNSConfig")),
        (vec![true, false, false], vec![true, false, true])
    );
}

#[test]
fn tags_stay_in_a_merged_file_that_still_extends() {
    let text = "services: {a: {image: a, user: !override ann}, b: {extends: a, user: !reset null, dns: !override []}}";
    let files = [ComposeFile { name: "a.yaml".into(), text: text.into() }];
    let (merged, _) =
        config(&files, Path::new("/nowhere"), &BTreeMap::new(), Variables::Kept).unwrap();
    let expected = "services:\n  a:\n    image: a\n    user: ann\n  b:\n    extends: a\n    dns: !override []\n    user: !reset null\n";
    assert_eq!(merged, expected);
}

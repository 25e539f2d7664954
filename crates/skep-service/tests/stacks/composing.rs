//! `extends`, `include`, profiles, and files with variables.

use std::{collections::BTreeMap, fs};

use serde_json::{Value, json};
use skep_service::stack::{Project, StackError, collect_variables};

use super::{load, load_with};

fn find_container<'p>(project: &'p Project, name: &str) -> &'p Value {
    let service = project.services.iter().find(|service| service.name == name).unwrap();
    &service.spec["TaskTemplate"]["ContainerSpec"]
}

fn list_faults(text: &str, files: &[(&str, &str)]) -> String {
    let Err(StackError::Files { faults }) = load_with(&[text], files, &[]) else {
        panic!("accepted: {text}");
    };
    faults.iter().map(|fault| format!("{fault} {:?}\n", fault.fix)).collect()
}

#[test]
fn a_service_overrides_its_bases() {
    let project = load(&["services:
      web: {extends: app, environment: [B=, C=web], dns: [10.0.0.1, 10.0.0.2], command: []}
      app: {extends: {service: base}, image: app, dns: 10.0.0.1, command: serve}
      base: {image: base, environment: {A: base, B: base, C: base}}"])
    .unwrap();
    let web = find_container(&project, "s_web");
    assert_eq!(web["Image"], "app");
    assert_eq!(web["Env"], json!(["A=base", "B=", "C=web"]));
    assert_eq!(web["DNSConfig"]["Nameservers"], json!(["10.0.0.1", "10.0.0.2"]));
    assert_eq!(web["Args"], Value::Null);
    assert_eq!(find_container(&project, "s_app")["Args"], json!(["serve"]));
}

#[test]
fn a_base_in_another_file_keeps_its_directory() {
    let files = [
        (
            "lib/app.yaml",
            "services: {app: {extends: {file: os/base.yaml, service: app}}, unused: {image: '${NO:?}'}}",
        ),
        (
            "lib/os/base.yaml",
            "services: {app: {image: $IMAGE, env_file: vars, environment: [C=base], volumes: [./data:/data]}}",
        ),
        ("lib/os/vars", "A=base-file\nB=base-file"),
        ("vars", "B=own-file\nC=own-file"),
    ];
    let text = "services: {app: {extends: {file: lib/app.yaml, service: app}, env_file: vars}}";
    let project = load_with(&[text], &files, &[("IMAGE", "nginx")]).unwrap();
    let app = find_container(&project, "s_app");
    assert_eq!((project.services.len(), &app["Image"]), (1, &json!("nginx")));
    assert_eq!(app["Env"], json!(["A=base-file", "B=own-file", "C=base"]));
    assert!(app["Mounts"][0]["Source"].as_str().unwrap().ends_with("/lib/os/data"), "{app}");
}

#[test]
fn an_included_project_has_its_own_directory_and_variables() {
    let files = [
        (
            "db/compose.yaml",
            "services: {db: {image: '$NAME:$TAG', secrets: [key]}}\nsecrets: {key: {file: key}}\nnetworks: {back: }",
        ),
        ("db/.env", "NAME=postgres\nTAG=16"),
        ("db/key", "inner"),
        ("again.yaml", "include: [db/compose.yaml]"),
        ("other/key", "other"),
        ("other.env", "NAME=mysql"),
        ("user.yaml", "services: {db: {user: sql}}"),
    ];
    let text = "include: [db/compose.yaml, again.yaml]
services: {web: {image: '${NAME:-web}', secrets: [key]}}
networks: {back: {}}";
    let project = load_with(&[text], &files, &[("TAG", "17")]).unwrap();
    let images: Vec<_> = project.services.iter().map(|service| &*service.image).collect();
    assert_eq!(images, ["postgres:17", "web"]);
    assert!(project.secrets[0].origin.ends_with("/db/key"));

    let text = "include: [{path: [db/compose.yaml, user.yaml], project_directory: other, env_file: other.env}]";
    let project = load_with(&[text], &files, &[("TAG", "8")]).unwrap();
    let db = find_container(&project, "s_db");
    assert_eq!([&db["Image"], &db["User"]], ["mysql:8", "sql"]);
    assert!(project.secrets[0].origin.ends_with("/other/key"));
}

#[test]
fn broken_references_are_reported_at_their_line() {
    let files = [
        ("loop.yaml", "include: [./loop.yaml]"),
        ("db.yaml", "services:\n  db: {image: a, port: 1}"),
        ("other.yaml", "services: {db: {image: b}}"),
        ("self.yaml", "services: {a: {extends: {file: self.yaml, service: a}}}"),
    ];
    for (text, expected) in [
        ("services: {a: {extends: b}, b: {extends: a}}", "a extends b extends a"),
        ("services: {b: {extends: {file: self.yaml, service: a}}}", "b extends a extends a"),
        ("services: {a: {extends: b}}", "a.yaml:1: services.a.extends: service `b` not found"),
        ("services: {a: {extends: {file: db.yaml}}}", "missing `service`"),
        ("include: [loop.yaml]", "loop.yaml:1: include[0]: circular reference"),
        ("include: [no.yaml]", "a.yaml:1: include[0]: file not found"),
        ("include: [{path: []}]", "missing `path`"),
        ("include: db.yaml", "expected a list"),
        ("include: ['oci://localhost/app']", "only local files"),
        ("include: [db.yaml]", "db.yaml:2: services.db.port: unknown key"),
        ("include: [other.yaml, db.yaml]", "db.yaml:2 defines it differently"),
    ] {
        let faults = list_faults(text, &files);
        assert!(faults.contains(expected), "{text}: {faults}");
    }
}

#[test]
fn references_have_limits() {
    let chain: String = (0..40).map(|n| format!("\n  s{n}: {{extends: s{}}}", n + 1)).collect();
    assert!(list_faults(&format!("services:{chain}"), &[]).contains("more than 32 levels"));
    for (levels, expected) in [(30, "exceed the limit of 128 MiB"), (40, "more than 32 levels")] {
        // No two inclusions are the same, because their variables differ.
        let doubling = |n| {
            let next = n + 1;
            let text = format!("include: [f{next}, {{path: f{next}, env_file: e{n}}}]");
            [(format!("f{n}"), text), (format!("e{n}"), format!("V{n}=1"))]
        };
        let last = (format!("f{levels}"), "{}".to_owned());
        let files: Vec<_> = (0..levels).flat_map(doubling).chain([last]).collect();
        let files: Vec<_> = files.iter().map(|(name, text)| (&**name, &**text)).collect();
        assert!(list_faults("include: [f0]", &files).contains(expected), "{levels}");
    }
}

#[test]
fn projects_that_include_each_other_are_read_once() {
    let project = |n| {
        let later = Vec::from_iter((n + 1..20).map(|other| format!("f{other}"))).join(", ");
        (format!("f{n}"), format!("include: [{later}]\nservices: {{s{n}: {{image: a}}}}"))
    };
    let files: Vec<_> = (0..20).map(project).collect();
    let files: Vec<_> = files.iter().map(|(name, text)| (&**name, &**text)).collect();
    assert_eq!(load_with(&["include: [f0]"], &files, &[]).unwrap().services.len(), 20);
}

#[test]
fn profiles_select_services() {
    let text =
        "services: {a: {image: a}, b: {image: b, profiles: [x, y]}, c: {image: c, profiles: [z]}}";
    for (active, expected) in [("", "a"), ("y", "ab"), ("no, z", "ac"), ("*", "abc")] {
        let project = load_with(&[text], &[], &[("COMPOSE_PROFILES", active)]).unwrap();
        assert_eq!(project.services.iter().map(|one| &*one.image).collect::<String>(), expected);
    }
}

#[test]
fn the_environment_precedes_env_files_in_any_encoding() {
    let directory = tempfile::tempdir().unwrap();
    let files = ["first", "second"].map(|name| directory.path().join(name));
    fs::write(&files[0], "A=first\rB=first\rCOMPOSE_PROFILES=no\r").unwrap();
    let wide = "\u{feff}B=\"$A $B$NO\"\r\n".encode_utf16().flat_map(u16::to_le_bytes);
    fs::write(&files[1], wide.collect::<Vec<_>>()).unwrap();
    let environment = BTreeMap::from([("A".into(), "shell".into())]);
    let (variables, warnings) =
        collect_variables(&environment, &files, &["x".into(), "y".into()]).unwrap();
    assert_eq!(
        json!(variables),
        json!({"A": "shell", "B": "shell first", "COMPOSE_PROFILES": "x,y"})
    );
    assert!(warnings[0].contains("second:1: B refers to a variable that is not set"));
}

#[test]
fn messages_show_no_part_of_a_password_with_a_dollar_sign() {
    let directory = tempfile::tempdir().unwrap();
    let files = [directory.path().join("vars")];
    for text in ["KEY=ab$hidden", "KEY=ab${hidden!}"] {
        fs::write(&files[0], text).unwrap();
        let result = format!("{:?}", collect_variables(&BTreeMap::new(), &files, &[]));
        assert!(result.contains("vars") && !result.contains("hidden"), "{result}");
    }
}

#[test]
fn an_unread_env_file_is_suggested_if_it_would_help() {
    let files = [(".env", "TAG=1")];
    let warn = |text| load_with(&[text], &files, &[]).unwrap().warnings.concat();
    assert!(warn("services: {a: {image: a$TAG}}").contains(".env sets TAG"));
    assert!(!warn("services: {a: {image: a$OTHER}}").contains(".env"));
    assert!(list_faults("services: {a: {image: '${TAG:?}'}}", &files).contains(".env sets TAG"));
}

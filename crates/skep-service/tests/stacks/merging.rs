//! Several files as one.

use std::{collections::BTreeMap, path::Path};

use serde_json::json;
use skep_service::stack::{ComposeFile, Project, Variables, config};

use super::load;

fn merged(one: &str, other: &str) -> Project {
    load(&[one, other]).unwrap()
}

#[test]
fn later_files_win_and_mappings_are_merged() {
    let project = merged(
        "services: {web: {image: 'a:1', command: [x, y], tty: true, environment: {A: 1, B: 1}, \
         deploy: {replicas: 3, labels: {a: 1}, restart_policy: {condition: none, delay: 1s}}}}",
        "services: {web: {image: 'a:2', command: z, tty: false, environment: ['B=2', 'C=2'], \
         deploy: {replicas: 0, labels: [b=2], restart_policy: {condition: any}}}, more: {image: m}}",
    );
    let [more, web] = project.services.as_slice() else { panic!("{:?}", project.services) };
    assert_eq!(more.name, "s_more");
    let container = &web.spec["TaskTemplate"]["ContainerSpec"];
    assert_eq!(web.image, "a:2");
    assert_eq!(container["Args"], json!(["z"]));
    assert_eq!(container["Env"], json!(["A=1", "B=2", "C=2"]));
    assert!(container.get("TTY").is_none());
    assert_eq!(web.spec["Mode"], json!({"Replicated": {"Replicas": 0}}));
    assert_eq!(web.spec["Labels"]["a"], "1");
    assert_eq!(web.spec["Labels"]["b"], "2");
    let restart = &web.spec["TaskTemplate"]["RestartPolicy"];
    assert_eq!(*restart, json!({"Condition": "any", "Delay": 1_000_000_000}));
}

#[test]
fn lists_are_joined_or_go_by_what_their_members_are() {
    let project = merged(
        "services: {web: {image: a, dns: [1.1.1.1], ports: ['8080:80', '53:53/udp', '99'], \
         volumes: ['a:/data', 'b:/b'], secrets: [s], \
         networks: [n], healthcheck: {test: [CMD, a]}}}\n\
         networks: {n: {labels: {a: 1}}}\nvolumes: {a: , b: , c: }\nsecrets: {s: {external: true}}",
        "services: {web: {dns: 2.2.2.2, ports: ['8080:81', '53:53'], volumes: ['c:/data:ro'], \
         secrets: [{source: s, target: other}], networks: {n: {aliases: [x]}}, \
         healthcheck: {test: b}}}\nnetworks: {n: {labels: {b: 1}}}",
    );
    let spec = &project.services[0].spec;
    let container = &spec["TaskTemplate"]["ContainerSpec"];
    assert_eq!(container["DNSConfig"]["Nameservers"], json!(["1.1.1.1", "2.2.2.2"]));
    let ports: Vec<_> = spec["EndpointSpec"]["Ports"]
        .as_array()
        .unwrap()
        .iter()
        .map(|port| (port["PublishedPort"].as_u64(), port["TargetPort"].as_u64().unwrap()))
        .collect();
    assert_eq!(ports, [(None, 99), (Some(53), 53), (Some(53), 53), (Some(8080), 81)]);
    let mounts = container["Mounts"].as_array().unwrap();
    assert_eq!(mounts.len(), 2);
    assert_eq!((&mounts[1]["Source"], &mounts[1]["ReadOnly"]), (&json!("s_c"), &json!(true)));
    assert_eq!(container["Secrets"].as_array().unwrap().len(), 1);
    assert_eq!(container["Secrets"][0]["File"]["Name"], "other");
    assert_eq!(container["Healthcheck"]["Test"], json!(["CMD-SHELL", "b"]));
    assert_eq!(spec["TaskTemplate"]["Networks"][0]["Aliases"], json!(["x", "web"]));
}

#[test]
fn what_is_not_a_service_is_replaced_as_a_whole() {
    let project = merged(
        "services: {web: {image: a, networks: [n, m]}}\nconfigs: {c: {content: one}}\n\
         networks: {n: {attachable: true, labels: {a: 1}}, m: {internal: true}}",
        "networks: {n: {labels: {b: 1}}, m: }\nconfigs: {c: {external: true}}",
    );
    let created = |index: usize| project.networks[index].create.clone().unwrap();
    let (m, n) = (created(0), created(1));
    assert_eq!((&n["Labels"]["a"], &n["Labels"]["b"]), (&json!(null), &json!("1")));
    assert_eq!((&n["Attachable"], &m["Internal"]), (&json!(null), &json!(null)));
    assert_eq!(project.configs[0].name, "c");
}

#[test]
fn what_is_empty_replaces_nothing_but_a_label() {
    let project = merged(
        "services: {web: {image: a, command: [x], hostname: h, ports: ['80:80'], \
         environment: {A: 1}, labels: {a: 1}, deploy: {labels: {a: 1}}}}",
        "services: {web: {image: '${UNSET:-}', command: [], hostname: '', ports: [], \
         environment: {A: ''}, labels: {a: ''}, deploy: {labels: {a: ''}}}}",
    );
    let spec = &project.services[0].spec;
    let container = &spec["TaskTemplate"]["ContainerSpec"];
    assert_eq!(
        (&container["Image"], &container["Args"], &container["Hostname"], &container["Env"]),
        (&json!("a"), &json!(["x"]), &json!("h"), &json!(["A=1"]))
    );
    assert_eq!(spec["EndpointSpec"]["Ports"][0]["PublishedPort"], 80);
    assert_eq!((&spec["Labels"]["a"], &container["Labels"]["a"]), (&json!(""), &json!("")));
}

#[test]
fn a_secret_keeps_all_its_targets() {
    let targets = |one: &str, other: &str| {
        let file = |list| format!("services: {{web: {{image: a, configs: {list}}}}}\n");
        let configs = "configs: {c: {external: true}}";
        let project = merged(&format!("{}{configs}", file(one)), &file(other));
        let configs = &project.services[0].spec["TaskTemplate"]["ContainerSpec"]["Configs"];
        let file = |config: &serde_json::Value| {
            format!("{} {}", config["File"]["Name"], config["File"]["Mode"])
        };
        configs.as_array().unwrap().iter().map(file).collect::<Vec<_>>().join(", ")
    };
    let two = "[{source: c, target: /1}, {source: c, target: /2}]";
    let again = "[{source: c, target: /2, mode: 0400}]";
    assert_eq!(targets(two, again), "\"/1\" 292, \"/2\" 256");
    assert_eq!(targets("[c]", again), "\"/2\" 256");
}

#[test]
fn options_of_another_log_driver_go() {
    let logging = |other: &str| {
        let one =
            "services: {web: {image: a, logging: {driver: json-file, options: {max-size: 1m}}}}";
        let other = format!("services: {{web: {{logging: {other}}}}}");
        merged(one, &other).services[0].spec["TaskTemplate"]["LogDriver"].clone()
    };
    assert_eq!(
        logging("{options: {max-file: 2}}"),
        json!({"Name": "json-file", "Options": {"max-size": "1m", "max-file": "2"}})
    );
    assert_eq!(logging("{driver: syslog}"), json!({"Name": "syslog"}));
}

#[test]
fn short_forms_with_variables_are_merged_by_their_text() {
    let file = |name: &str, service: &str| ComposeFile {
        name: name.into(),
        text: format!("services: {{web: {{image: a, {service}}}}}"),
    };
    let files = [
        file("a.yaml", "ports: ['$A:80', '$B:81', '82'], volumes: ['$C:/c', '$D:/d', '/e']"),
        file("b.yaml", "ports: ['$B:81', '$F:83'], volumes: ['$D:/d', '$G:/g']"),
    ];
    let merged = config(&files, Path::new("/nowhere"), &BTreeMap::new(), Variables::Kept);
    let (text, _) = merged.unwrap();
    for short in ["$A:80", "$B:81", "$F:83", "$C:/c", "$D:/d", "$G:/g"] {
        assert_eq!(text.matches(short).count(), 1, "{short}\n{text}");
    }
    assert!(text.contains("target: 82") && text.contains("target: /e"), "{text}");
}

#[test]
fn a_mistake_is_told_in_the_file_it_is_in() {
    let error = load(&["services:\n  web: {image: a}\n", "services:\n  web:\n    tty: 3\n"]);
    let skep_service::stack::StackError::Files { faults } = error.unwrap_err() else { panic!() };
    assert_eq!(faults[0].to_string(), "b.yaml:3: services.web.tty: `3` is not true or false");
}

#[test]
fn only_variables_that_remain_from_the_default_env_file_are_a_leak() {
    use skep_service::stack::{LoadOptions, Rules};
    for (first, later, expected) in [
        (".env", "", Some("DEBUG, TOKEN")),
        ("[{path: ./.env}]", "env_file: .env.prod", Some("TOKEN")),
        ("[.env, .env.prod]", "environment: {TOKEN: other}", None),
        (".env.prod", "env_file: .env", Some("DEBUG, TOKEN")),
        (".env", "env_file: !override [.env.prod]", None),
        ("[{path: missing/.env, required: false}]", "", None),
    ] {
        for rules in [Rules::Stack, Rules::Compose] {
            let files = [
                ("a.yaml", &*format!("services: {{a: {{image: a, env_file: {first}}}}}")),
                ("b.yaml", &*format!("services: {{a: {{{later}}}}}")),
                (".env", "DEBUG=1\nTOKEN=hidden"),
                (".env.prod", "DEBUG=0"),
            ];
            let mut options = LoadOptions::default();
            options.rules = rules;
            let (project, workflow) = super::load_workflow(&files, options).unwrap();
            assert_eq!(project.warnings, [""; 0]);
            let text = String::from_iter(workflow.leaks.into_iter().map(|leak| leak.text));
            let names =
                text.split_once("the hosts get ").and_then(|(_, rest)| rest.split(" from").next());
            assert_eq!(names, expected, "{first}, {later}, {rules:?}");
            assert!(!text.contains("hidden"), "{text}");
        }
    }
}

#[test]
fn only_unset_variables_that_remain_are_a_leak() {
    for (first, later, expected) in [
        ("environment: {A: '${X}'}", "", Some("the variable X is not set")),
        ("environment: ['A=$X']", "environment: {B: b}", Some("the variable X is not set")),
        ("command: run --key=$X", "", Some("the variable X is not set")),
        ("env_file: a.env", "", Some("a.env:2 refers to a variable")),
        ("environment: {A: '${X:-}', B: '$$X', C: }", "", None),
        ("environment: {A: '${X}'}", "environment: {A: a}", None),
        ("environment: {A: '${X}'}, profiles: [tools]", "", None),
    ] {
        let files = [
            (
                "a.yaml",
                &*format!("services:\n  b: {{image: b}}\n  a:\n    {{image: a,\n    {first}}}"),
            ),
            ("b.yaml", &*format!("services: {{a: {{{later}}}}}")),
            ("a.env", "A=1\nB=pass$word"),
        ];
        let mut options = skep_service::stack::LoadOptions::default();
        options.rules = skep_service::stack::Rules::Compose;
        let leaks = super::load_workflow(&files, options).unwrap().1.leaks;
        let texts = Vec::from_iter(leaks.iter().map(|leak| &leak.text));
        assert_eq!(texts.len(), usize::from(expected.is_some()), "{first}, {later}: {texts:?}");
        assert!(texts.iter().zip(expected).all(|(text, words)| text.contains(words)), "{texts:?}");
    }
}

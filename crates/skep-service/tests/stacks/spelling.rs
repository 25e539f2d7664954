//! Keys that the Compose specification does not have.

use std::{collections::BTreeMap, path::Path};

use skep_service::stack::{ComposeFile, LoadOptions, Rules, StackError, Variables, config};

use super::load_workflow;

fn describe(error: StackError) -> String {
    let StackError::Files { faults } = error else { panic!("{error}") };
    faults.iter().map(|fault| format!("{fault} {:?}", fault.fix)).collect()
}

#[test]
fn a_misspelled_key_is_named_with_the_right_one() {
    for (keys, path, right, is_used) in [
        ("entrypoynt: a", "entrypoynt", "entrypoint", true),
        ("secret: [a]", "secret", "secrets", true),
        ("deploy: {resources: {limit: {}}}", "deploy.resources.limit", "limits", true),
        ("ports: [{target: 1, publish: 2}]", "ports[0].publish", "published", true),
        ("depends_on: {b: {Required: false}}", "depends_on.b.Required", "required", false),
        ("build: {contexts: .}", "build.contexts", "context", false),
        ("develop: {watch: [{paths: .}]}", "develop.watch[0].paths", "path", false),
    ] {
        let text =
            format!("services: {{a: {{image: a, x-own: {{any: 1}}, {keys}}}, b: {{image: a}}}}");
        let place = format!("a.yaml:1: services.a.{path}: unknown key");
        let check = |error: String| {
            assert!(error.starts_with(&place) && error.contains(&format!("`{right}`?")), "{error}");
        };
        let files = [ComposeFile { name: "a.yaml".into(), text: text.clone() }];
        for variables in [Variables::Kept, Variables::Replaced] {
            let (_, warnings) =
                config(&files, Path::new("/nowhere"), &BTreeMap::new(), variables).unwrap();
            check(warnings.concat());
        }
        let mut options = LoadOptions::default();
        match load_workflow(&[("a.yaml", &text)], options) {
            Ok((project, _)) => assert!(
                !is_used && project.warnings.iter().any(|one| one.starts_with(&place)),
                "{keys}"
            ),
            Err(error) if is_used => check(describe(error)),
            Err(error) => panic!("{error}"),
        }
        options.rules = Rules::Compose;
        check(describe(load_workflow(&[("a.yaml", &text)], options).unwrap_err()));
    }
}

#[test]
fn a_service_of_an_inactive_profile_is_not_checked() {
    for keys in [
        "unknown_key: {A: b}",
        "env_file: missing.env",
        "label_file: missing.env",
        "ports: [nonsense]",
        "user: '${UNSET:?is needed}'",
        "extends: {file: missing.yaml, service: a}",
        "extends: {file: more/base.yaml, service: base}",
    ] {
        for rules in [Rules::Stack, Rules::Compose] {
            let load = |profiles: &str| {
                let text = format!("services: {{a: {{image: a}}, b: {{image: a, {keys}}}}}");
                let later = format!("services: {{b: {{profiles: [{profiles}]}}}}");
                let base = "services: {base: {env_file: missing.env}}";
                let mut options = LoadOptions::default();
                options.rules = rules;
                load_workflow(
                    &[("a.yaml", &text), ("b.yaml", &later), ("more/base.yaml", base)],
                    options,
                )
            };
            let (project, _) = load("debug").unwrap_or_else(|error| panic!("{keys}: {error}"));
            assert_eq!(project.services.len(), 1, "{keys}");
            assert!(!project.warnings.concat().contains("unknown key"), "{:?}", project.warnings);
            assert!(load("").is_err(), "{keys}");
            assert!(load("'${UNSET:?is needed}'").is_err(), "{keys}");
        }
    }
}

#[test]
fn a_misspelled_or_misplaced_extension_gets_a_warning() {
    const ROUTE: &str = "{host: shop.example, port: 80}";
    for (top, keys, expected) in [
        (
            "",
            "x-skep-http: ROUTE",
            "a.x-skep-http: this key has no effect; did you mean `x-skep-https`?",
        ),
        ("", "x-skpe-https: ROUTE", "did you mean `x-skep-https`?"),
        ("", "x-skep: {https: ROUTE}", "did you mean `x-skep-https`?"),
        (
            "",
            "deploy: {x-skep-https: ROUTE}",
            "a.deploy.x-skep-https: this key has no effect; move it",
        ),
        ("", "ports: [{target: 80, x-skep-tls: ROUTE}]", "`x-skep-https`, directly under"),
        ("x-skep-https: ROUTE", "", "a.yaml:1: x-skep-https: this key has no effect; move it"),
        ("x-base: &base {x-skep-htps: ROUTE}", "<<: *base", "did you mean"),
        ("x-base: &base {x-skep-https: ROUTE}", "<<: *base", ""),
        ("x-skep-https: &route ROUTE", "x-skep-https: *route", ""),
        ("", "x-other-https: ROUTE, environment: {X_SKEP_HTTPS: a}", ""),
    ] {
        for rules in [Rules::Stack, Rules::Compose] {
            let text =
                format!("{top}\nservices: {{a: {{image: a, {keys} }}}}").replace("ROUTE", ROUTE);
            let mut options = LoadOptions::default();
            options.rules = rules;
            let warnings = load_workflow(&[("a.yaml", &text)], options).unwrap().0.warnings;
            assert_eq!(warnings.len(), usize::from(!expected.is_empty()), "{text}: {warnings:?}");
            assert!(warnings.concat().contains(expected), "{text}: {warnings:?}");
        }
    }
}

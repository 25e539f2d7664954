//! `build`, `depends_on` and `develop`.

use std::{collections::BTreeMap, fs};

use skep_service::stack::{
    ComposeFile, Condition, LoadOptions, Project, Rules, StackError, Workflow, local_repository,
};

fn load(
    texts: &[&str],
    builds_all: bool,
    watches: bool,
) -> Result<(Project, Workflow), StackError> {
    let directory = tempfile::tempdir().unwrap();
    fs::create_dir(directory.path().join("app")).unwrap();
    fs::write(directory.path().join("app/Dockerfile"), "FROM scratch").unwrap();
    let files: Vec<_> = texts
        .iter()
        .map(|text| ComposeFile { name: "c.yaml".into(), text: (*text).into() })
        .collect();
    let mut options = LoadOptions::default();
    (options.builds_all, options.watches) = (builds_all, watches);
    Project::load_with_workflow(
        "s",
        &files,
        directory.path(),
        &BTreeMap::from([("KEY".into(), "hush".into())]),
        options,
    )
}

#[test]
fn short_and_long_builds_are_merged() {
    let over = "services: {a: {build: {target: dev, args: [KEY, UNSET, B=1], secrets: [k]}}}\nsecrets: {k: {environment: KEY}}";
    let (project, workflow) = load(&["services: {a: {build: app}}", over], false, false).unwrap();
    let build = &workflow.builds["s_a"];
    assert!(build.context.ends_with("/app") && !format!("{build:?}").contains("hush"));
    assert_eq!(build.options, [("target", "dev".into())]);
    assert_eq!(Vec::from_iter(build.arguments.values()), ["1", "hush"]);
    assert_eq!(build.secrets["k"].expose(), b"hush");
    assert_eq!(project.services[0].image, "localhost:0/s_a");
    assert_eq!(local_repository("My-_Web"), "localhost:0/my-web");
}

#[test]
fn mistakes_only_count_in_what_is_built_or_watched() {
    let text =
        ["services: {a: {image: a, build: gone, develop: {watch: [{action: sync, path: app}]}}}"];
    assert!(load(&text, false, false).unwrap().1.builds.is_empty());
    assert!(format!("{:?}", load(&text, true, false).unwrap_err()).contains("gone not found"));
    assert!(format!("{:?}", load(&text, false, true).unwrap_err()).contains("missing `target`"));
}

#[test]
fn a_rule_has_every_key_of_the_specification() {
    let text = r#"services: {a: {image: a, develop: {watch: [
      {action: sync+exec, path: app, target: ./x/../conf/, x-initialSync: true, exec: {
        command: "reload 'a b'", user: "7", privileged: true, working_dir: /w, environment: {A: 1, UNSET: }}},
      {action: sync, path: app, target: /conf, exec: {command: null}}]}}}"#;
    let rules = &load(&[text], false, true).unwrap().1.watches["s_a"];
    let exec = serde_json::json!({
        "Cmd": ["reload", "a b"], "User": "7", "Privileged": true, "WorkingDir": "/w", "Env": ["A=1"],
    });
    assert_eq!([&rules[0].exec, &rules[1].exec], [&Some(exec), &None]);
    assert!(rules[0].initial_sync && rules[0].target == rules[1].target);
    for (rest, problem) in [
        ("", "missing `exec`"),
        ("exec: {user: a}", "missing `command`"),
        ("exec: {command: a, usr: a}", "`usr`"),
    ] {
        let rule = format!("{{action: sync+exec, path: app, target: /a, {rest}}}");
        let text = format!("services: {{a: {{image: a, develop: {{watch: [{rule}]}}}}}}");
        assert!(format!("{:?}", load(&[&text], false, true).unwrap_err()).contains(problem));
    }
}

#[test]
fn circles_and_unknown_dependencies_are_left_out_with_a_warning() {
    let text = "services:
      a: {image: a, depends_on: [b, gone]}
      b: {image: a, depends_on: {c: {condition: service_completed_successfully}}}
      c: {image: a, depends_on: [a]}";
    let (project, workflow) = load(&[text], false, false).unwrap();
    let edges: Vec<_> =
        workflow.dependencies.values().flatten().map(|(name, one)| (name.as_str(), *one)).collect();
    assert_eq!(edges, [("s_b", Condition::Started), ("s_c", Condition::Completed)]);
    assert!(
        project.warnings[0].contains("gone not found")
            && project.warnings[1].contains("c does not wait for a")
    );
    let restart =
        |place: usize| &project.services[place].spec["TaskTemplate"]["RestartPolicy"]["Condition"];
    assert!(restart(1).is_null() && restart(2) == "none");
}

#[test]
fn an_extended_build_without_a_context_starts_where_its_dockerfile_is() {
    for (rules, dockerfiles, own, is_beside_base, warns) in [
        (Rules::Stack, &["web/Dockerfile"][..], "", true, false),
        (Rules::Stack, &["web/Other"], "build: {dockerfile: Other}", true, false),
        (Rules::Stack, &["Dockerfile"], "", false, false),
        (Rules::Stack, &["Dockerfile", "web/Dockerfile"], "", false, true),
        (Rules::Stack, &["Dockerfile", "web/Dockerfile"], "build: .", false, false),
        (Rules::Compose, &["Dockerfile", "web/Dockerfile"], "", false, false),
    ] {
        let text =
            format!("services: {{web: {{extends: {{file: web/base.yaml, service: app}}, {own}}}}}");
        let mut files =
            vec![("a.yaml", &*text), ("web/base.yaml", "services: {app: {build: {args: [A=b]}}}")];
        files.extend(dockerfiles.iter().map(|name| (*name, "FROM scratch")));
        let mut options = LoadOptions::default();
        options.rules = rules;
        let (project, workflow) = super::load_workflow(&files, options).unwrap();
        let found =
            (workflow.builds["s_web"].context.ends_with("/web"), !project.warnings.is_empty());
        assert_eq!(found, (is_beside_base, warns), "{files:?}: {:?}", project.warnings);
    }
}

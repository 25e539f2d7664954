//! Builds that use the images of other services.

use skep_service::stack::{LoadOptions, StackError, Workflow};

use super::load_workflow;

fn load(services: &str, dockerfile: &str, builds_all: bool) -> Result<Workflow, StackError> {
    let mut options = LoadOptions::default();
    options.builds_all = builds_all;
    let text = format!("services:\n{services}");
    let files =
        [("a.yaml", &*text), ("base/Dockerfile", "FROM shop/base"), ("app/Dockerfile", dockerfile)];
    Ok(load_workflow(&files, options)?.1)
}

fn list_bases<'w>(workflow: &'w Workflow, service: &str) -> Vec<&'w str> {
    workflow.builds[service].bases.iter().map(String::as_str).collect()
}

#[test]
fn a_build_comes_after_the_one_whose_image_it_names() {
    let base = "  base: {build: base, image: shop/base}\n";
    for (build, dockerfile, expected) in [
        ("app", "FROM docker.io/shop/base:latest", &["s_base"][..]),
        ("app", "FROM scratch\nCOPY --from=shop/base /a /a", &["s_base"]),
        ("{context: app, args: [FROM=shop/base]}", "ARG FROM=os\nFROM $FROM", &["s_base"]),
        (
            "{context: app, additional_contexts: [os=docker-image://shop/base]}",
            "FROM os",
            &["s_base"],
        ),
        ("{dockerfile_inline: FROM shop/base}", "", &["s_base"]),
        ("{context: app, additional_contexts: [shop/base=base]}", "FROM shop/base", &[]),
        ("app", "FROM shop/base:2\nRUN echo shop/base", &[]),
    ] {
        let workflow = load(&format!("{base}  app: {{build: {build}}}"), dockerfile, true).unwrap();
        assert_eq!(list_bases(&workflow, "s_app"), expected, "{build}: {dockerfile}");
        assert!(list_bases(&workflow, "s_base").is_empty());
    }
}

#[test]
fn a_context_can_be_the_image_of_a_service() {
    let services = "  base: {build: base, image: shop/base}
  app: {build: {context: app, additional_contexts: {os: 'service:base'}}, platform: linux/arm64}";
    let dockerfile = "FROM os:latest AS first\nCOPY --from=os /os /os\nFROM first";
    for (builds_all, bases) in [(true, &["s_base"][..]), (false, &[])] {
        let workflow = load(services, dockerfile, builds_all).unwrap();
        let build = &workflow.builds["s_app"];
        assert_eq!(list_bases(&workflow, "s_app"), bases);
        assert_eq!((build.options.len(), build.platform.as_deref()), (0, Some("linux/arm64")));
        assert_eq!(
            build.insert_images(dockerfile, |one| format!("{}/{}", one.service, one.image)),
            "FROM s_base/shop/base AS first\nCOPY --from=s_base/shop/base /os /os\nFROM first"
        );
    }
}

#[test]
fn unknown_services_and_circles_are_refused() {
    let service = |name, other| {
        format!(
            "  {name}: {{build: {{context: app, additional_contexts: [os=service:{other}]}}}}\n"
        )
    };
    for (services, expected) in [
        (service("a", "b"), "a.yaml:2: services.a.build.additional_contexts: service b not found"),
        (service("a", "a"), "the build of a needs that of a"),
        (
            service("a", "b") + &service("b", "c") + &service("c", "a"),
            "the build of a needs that of c",
        ),
    ] {
        let error = load(&services, "FROM os", false).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn the_paths_of_a_build_start_at_its_own_file() {
    let inner = "services: {a: {build: {context: ., ssh: [default, key=id], additional_contexts: {lib: lib}}}}";
    for outer in
        ["include: [sub/a.yaml]", "services: {a: {extends: {file: sub/a.yaml, service: a}}}"]
    {
        let files = [("a.yaml", outer), ("sub/a.yaml", inner), ("sub/Dockerfile", "")];
        let (_, workflow) = load_workflow(&files, LoadOptions::default()).unwrap();
        let build = &workflow.builds["s_a"];
        let options = Vec::from_iter(
            build.options.iter().map(|(_, value)| value.replace(&build.context, "SUB")),
        );
        assert_eq!(options, ["default", "key=SUB/id", "lib=SUB/lib"], "{outer}");
    }
}

#[test]
fn a_build_with_a_base_pulls_only_its_other_images() {
    let services = "  base: {build: {context: base, pull: true}, image: shop/base}
  app:
    build:
      context: app
      pull: true
      additional_contexts: [os=service:base, lib=base, cli=docker-image://docker:cli]";
    let dockerfile = "FROM node AS Node\nFROM scratch\nCOPY --from=node / /\nCOPY --from=0 / /
        FROM os\nCOPY --from=1 / /\nCOPY --from=lib / /\nCOPY --from=cli / /\nCOPY --from=shop/base / /
        RUN --mount=from=tools:2,target=/tools true";
    let builds = load(services, dockerfile, true).unwrap().builds;
    let has_option = |name: &str| builds[name].options.iter().any(|(option, _)| *option == "pull");
    assert_eq!(Vec::from_iter(&builds["s_app"].pulls), ["docker:cli", "node:latest", "tools:2"]);
    assert!(!has_option("s_app"));
    assert!(has_option("s_base") && builds["s_base"].pulls.is_empty());
}

#[test]
fn a_build_with_a_base_pulls_only_for_the_stages_that_it_needs() {
    let dockerfile = "FROM golang AS Tools\nFROM os AS app\nCOPY --from=tools / /
        FROM private/debugger AS debug\nCOPY --from=cli / /\nCOPY --from=db / /\nCOPY --from=golang / /
        FROM nginx\nCOPY --from=1 / /";
    for (target, expected) in [
        ("", &["golang:latest", "nginx:latest"][..]),
        ("target: APP,", &["golang:latest"]),
        (
            "target: debug,",
            &["docker:cli", "golang:latest", "postgres:latest", "private/debugger:latest"],
        ),
    ] {
        let services = format!(
            "  base: {{build: base}}\n  db: {{image: postgres}}\n  app: {{build: {{{target} context: app, \
             pull: true, additional_contexts: [os=service:base, db=service:db, cli=docker-image://docker:cli]}}}}"
        );
        let builds = load(&services, dockerfile, false).unwrap().builds;
        assert_eq!(Vec::from_iter(&builds["s_app"].pulls), expected, "{target}");
    }
}

#[test]
fn a_build_with_a_base_pulls_the_image_of_a_service_that_is_not_built() {
    let services = "  base: {build: base}
  db: {image: postgres}
  app: {build: {context: app, pull: true, additional_contexts: [os=service:base, db=service:db]}}";
    let builds = load(services, "FROM os\nCOPY --from=db / /", false).unwrap().builds;
    assert_eq!(Vec::from_iter(&builds["s_app"].pulls), ["postgres:latest"]);
}

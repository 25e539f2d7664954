//! Deploying a stack again, after something else has changed.

use serde_json::{Value, json};
use skep_service::stack::{
    Action, LoadOptions, NAMESPACE_LABEL, Plan, Project, ResolveImage, Rules, StackError,
};
use tokio_util::sync::CancellationToken;

use super::{fake::Fake, load, load_workflow};

fn cancel() -> CancellationToken {
    CancellationToken::new()
}

/// A project's services as an engine lists them. Their IDs are their names.
fn listed(project: &Project) -> Vec<Value> {
    let service = |spec: &Value| {
        let mut spec = spec.clone();
        spec["TaskTemplate"]["ForceUpdate"] = 3.into();
        json!({"ID": spec["Name"], "Version": {"Index": 7}, "Spec": spec})
    };
    project.services.iter().map(|one| service(&one.spec)).collect()
}

fn networks() -> Value {
    json!([{"Id": "net1", "Name": "s_default", "Scope": "swarm", "Driver": "overlay",
        "Labels": {NAMESPACE_LABEL: "s"}}])
}

async fn apply(fake: &Fake, plan: &Plan) {
    fake.stacks.apply(plan, |_| {}, |_| {}, &cancel()).await.unwrap();
}

/// The requests that change something.
fn changing(fake: &Fake) -> Vec<String> {
    fake.asked().into_iter().filter(|request| !request.starts_with("GET")).collect()
}

#[tokio::test]
async fn unchanged_services_get_new_credentials_but_jobs_do_not_run_again() {
    let job = "deploy: {mode: replicated-job}";
    let text =
        format!("services: {{web: {{image: 'r.io/a:1'}}, job: {{image: 'r.io/a:1', {job}}}}}");
    let project = load(&[&text]).unwrap();
    let services = listed(&project);
    let web = services.iter().find(|one| one["ID"] == "s_web").unwrap().clone();
    let mut fake = Fake::start(&[
        ("GET /services", &[(200, json!(services))]),
        ("GET /services/s_web", &[(200, web.clone())]),
        ("GET /networks", &[(200, networks())]),
        ("POST /services/s_web/update", &[(200, json!({"Warnings": null}))]),
    ])
    .await;
    let plan = fake.stacks.plan(&project, ResolveImage::Never, &cancel()).await.unwrap();
    assert!(plan.is_done(), "{plan:#?}");
    apply(&fake, &plan).await;
    assert_eq!(changing(&fake), [""; 0]);

    fake.stacks = fake.stacks.with_registry_auth("r.io", &"c2VjcmV0".into());
    let mut sparing = plan.clone();
    sparing.steps.iter_mut().for_each(skep_service::stack::Step::keep_credentials);
    apply(&fake, &sparing).await;
    assert_eq!(changing(&fake), [""; 0]);
    apply(&fake, &plan).await;
    assert_eq!(changing(&fake), ["POST /services/s_web/update?version=7"]);
    assert_eq!(fake.bodies().last().unwrap().1, web["Spec"]);
}

#[tokio::test]
async fn the_image_of_the_file_is_restored_even_without_its_registry() {
    let project = load(&["services: {web: {image: 'web:1'}}"]).unwrap();
    let planned = async |image: &str, resolve| {
        let mut services = listed(&project);
        services[0]["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"] = image.into();
        let fake = Fake::start(&[
            ("GET /services", &[(200, json!(services))]),
            ("GET /networks", &[(200, networks())]),
            ("GET /distribution/web:1/json", &[(500, json!({"message": "no such host"}))]),
        ])
        .await;
        let plan = fake.stacks.plan(&project, resolve, &cancel()).await.unwrap();
        plan.steps.into_iter().next_back().unwrap().action
    };
    for resolve in [ResolveImage::Always, ResolveImage::Changed, ResolveImage::Never] {
        // `service update --image` has not changed the label.
        let Action::Update(changes) = planned("web:2@sha256:00", resolve).await else { panic!() };
        assert_eq!(changes[0].new, Some("web:1".into()), "{changes:?}");
        assert_eq!(planned("web:1@sha256:00", resolve).await, Action::Keep);
    }
}

#[tokio::test]
async fn an_update_out_of_sequence_is_sent_again() {
    let old = load(&["services: {web: {image: 'web:1'}}"]).unwrap();
    let new = load(&["services: {web: {image: 'web:1', hostname: new}}"]).unwrap();
    let services = listed(&old);
    let mut forced = services[0].clone();
    forced["Version"]["Index"] = 8.into();
    forced["Spec"]["TaskTemplate"]["ForceUpdate"] = 4.into();
    let stale = json!({"message": "rpc error: update out of sequence"});
    let fake = Fake::start(&[
        ("GET /services", &[(200, json!(services))]),
        ("GET /services/s_web", &[(200, services[0].clone()), (200, forced)]),
        ("GET /networks", &[(200, networks())]),
        ("POST /services/s_web/update", &[(500, stale), (200, json!({"Warnings": null}))]),
    ])
    .await;
    let plan = fake.stacks.plan(&new, ResolveImage::Never, &cancel()).await.unwrap();
    apply(&fake, &plan).await;
    let (request, body) = fake.bodies().pop().unwrap();
    assert_eq!(request, "POST /services/s_web/update?version=8&registryAuthFrom=spec");
    assert_eq!(body["TaskTemplate"]["ContainerSpec"]["Hostname"], "new");
    assert_eq!(body["TaskTemplate"]["ForceUpdate"], 4, "a lower counter would replace all tasks");
}

#[tokio::test]
async fn a_renamed_service_takes_over_its_port() {
    for mode in ["ingress", "host"] {
        let ports = format!("ports: [{{target: 80, published: 8080, mode: {mode}}}]");
        let file = |name: &str| format!("services: {{{name}: {{image: a, {ports}}}}}");
        let mut services = listed(&load(&[&file("old")]).unwrap());
        services[0]["Endpoint"] = services[0]["Spec"]["EndpointSpec"].clone();
        let mut fake = Fake::start(&[
            ("GET /services", &[(200, json!(services))]),
            ("GET /networks", &[(200, networks())]),
            ("DELETE /services/s_old", &[(200, Value::Null)]),
            ("POST /services/create", &[(201, json!({"ID": "new"}))]),
        ])
        .await;
        let project = load(&[&file("new")]).unwrap();
        let plan = fake.stacks.plan(&project, ResolveImage::Never, &cancel()).await;
        if mode == "ingress" {
            let StackError::Obstacles { obstacles, .. } = plan.unwrap_err() else { panic!() };
            assert_eq!(obstacles[0].problem, "port 8080/tcp of s_new is published by s_old too");
            let fix = obstacles[0].fix.words().unwrap();
            assert_eq!(fix, "remove s_old with --prune, or publish another port");
        }

        fake.stacks = fake.stacks.with_pruning(true);
        let plan = fake.stacks.plan(&project, ResolveImage::Never, &cancel()).await.unwrap();
        apply(&fake, &plan).await;
        fake.stacks.prune(&plan, |_| {}, &cancel()).await.unwrap();
        assert_eq!(changing(&fake), ["DELETE /services/s_old", "POST /services/create"]);
    }
}

#[tokio::test]
async fn a_removal_continues_after_the_election_of_a_leader() {
    let services = listed(&load(&["services: {web: {image: a}}"]).unwrap());
    let election = || (500, json!({"message": "The swarm does not have a leader."}));
    let fake = Fake::start(&[
        ("GET /services", &[(200, json!(services)), election(), (200, json!([]))]),
        ("GET /tasks", &[election(), (200, json!([]))]),
        ("DELETE /services/s_web", &[election(), (200, Value::Null)]),
    ])
    .await;
    let parts = fake.stacks.parts("s", &cancel()).await.unwrap();
    let wait = Some(std::time::Duration::from_secs(5));
    fake.stacks.remove("s", &parts, wait, |_, _| {}, &cancel()).await.unwrap();
}

#[tokio::test]
async fn a_stack_is_removed_without_waiting_for_nodes_that_are_down() {
    let services = listed(&load(&["services: {web: {image: a}}"]).unwrap());
    let task = json!({"ID": "t1", "ServiceID": "s_web", "NodeID": "n1", "DesiredState": "remove",
        "Status": {"State": "running"}});
    let node = json!({"ID": "n1", "Status": {"State": "down"}});
    let fake = Fake::start(&[
        ("GET /services", &[(200, json!(services)), (200, json!([]))]),
        ("GET /tasks", &[(200, json!([task]))]),
        ("GET /nodes", &[(200, json!([node]))]),
        ("DELETE /services/s_web", &[(200, Value::Null)]),
    ])
    .await;
    let parts = fake.stacks.parts("s", &cancel()).await.unwrap();
    let wait = Some(std::time::Duration::from_secs(5));
    fake.stacks.remove("s", &parts, wait, |_, _| {}, &cancel()).await.unwrap();
}

/// Plans the text `new` for a swarm that runs `old`.
async fn replan(old: &str, new: &str, networks: Value) -> (Fake, Result<Plan, StackError>) {
    let services = listed(&load(&[old]).unwrap());
    let fake = Fake::start(&[
        ("GET /services", &[(200, json!(services))]),
        ("GET /services/s_web", &[(200, services[0].clone())]),
        ("GET /networks", &[(200, networks)]),
        ("POST /services/s_web/update", &[(200, json!({"Warnings": null}))]),
    ])
    .await;
    let plan = fake.stacks.plan(&load(&[new]).unwrap(), ResolveImage::Never, &cancel()).await;
    (fake, plan)
}

#[tokio::test]
async fn a_placement_that_swarm_would_ignore_replaces_the_tasks() {
    let with = |placement| {
        format!("services: {{web: {{image: a, deploy: {{placement: {{{placement}}}}}}}}}")
    };
    for (placement, forced) in [
        ("max_replicas_per_node: 1", 4),
        ("max_replicas_per_node: 2, preferences: [{spread: node.labels.zone}]", 4),
        ("max_replicas_per_node: 3", 3),
        ("max_replicas_per_node: 2, constraints: [node.role == worker]", 3),
    ] {
        let (fake, plan) =
            replan(&with("max_replicas_per_node: 2"), &with(placement), networks()).await;
        apply(&fake, &plan.unwrap()).await;
        assert_eq!(
            fake.bodies().last().unwrap().1["TaskTemplate"]["ForceUpdate"],
            forced,
            "{placement}"
        );
    }
}

#[tokio::test]
async fn changes_of_volumes_and_networks_that_would_have_no_effect_are_refused() {
    let web = "services: {web: {image: a, volumes: ['data:/data']}}";
    let with = |options| format!("{web}\nvolumes: {{data: {{driver_opts: {{o: '{options}'}}}}}}");
    assert!(replan(&with("addr=a"), &with("addr=a"), networks()).await.1.unwrap().is_done());
    let refused = replan(&with("addr=a"), &with("addr=b"), networks()).await.1.unwrap_err();
    assert!(refused.to_string().contains("volume s_data has another driver"), "{refused}");

    let mut encrypted = networks();
    encrypted[0]["Options"] = json!({"encrypted": "true"});
    let refused = replan(&with("addr=a"), &with("addr=a"), encrypted).await.1.unwrap_err();
    assert!(
        refused.to_string().contains("network s_default differs in `driver_opts`"),
        "{refused}"
    );
}

#[tokio::test]
async fn a_service_restarts_with_a_dependency_whose_tasks_are_replaced() {
    let write = |api: &str| {
        format!(
            "services:
              api: {{image: 'a:1', {api}}}
              job: {{image: 'a:1', depends_on: [api]}}
              proxy: {{image: 'a:1', depends_on: {{api: {{restart: true}}}}}}"
        )
    };
    let old = load(&[&write("user: old")]).unwrap();
    for (api, rules, expected) in [
        ("user: new", Rules::Compose, "s_api s_proxy"),
        ("user: new", Rules::Stack, "s_api"),
        ("user: old, scale: 2", Rules::Compose, "s_api"),
        ("user: old", Rules::Compose, ""),
    ] {
        let fake = Fake::start(&[
            ("GET /services", &[(200, json!(listed(&old)))]),
            ("GET /networks", &[(200, networks())]),
        ])
        .await;
        let mut options = LoadOptions::default();
        options.rules = rules;
        let (project, workflow) = load_workflow(&[("a.yaml", &write(api))], options).unwrap();
        let mut plan = fake.stacks.plan(&project, ResolveImage::Never, &cancel()).await.unwrap();
        plan.restart_dependents(&workflow);
        let updated = plan.steps.iter().filter(|step| step.action != Action::Keep);
        assert_eq!(Vec::from_iter(updated.map(|step| &*step.name)).join(" "), expected, "{api}");
        assert_eq!(
            project.warnings.concat().contains("`restart` has no effect"),
            rules == Rules::Stack
        );
    }
}

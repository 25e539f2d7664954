//! What only `docker compose` does with a file. The merged files are compared with its own in an end-to-end test.

use serde_json::{Value, json};
use skep_service::stack::{LoadOptions, Project, Rules, Unsupported};

use super::load_workflow;

fn compose() -> LoadOptions {
    let mut options = LoadOptions::default();
    options.rules = Rules::Compose;
    options
}

fn load(text: &str, options: LoadOptions) -> Result<Project, String> {
    let loaded = load_workflow(&[("a.yaml", text), ("vars", "A='b'")], options);
    loaded.map(|(project, _)| project).map_err(|error| format!("{error:?}"))
}

fn list_aliases(project: &Project, place: usize) -> Value {
    let networks = project.services[place].spec["TaskTemplate"]["Networks"].as_array().unwrap();
    networks
        .iter()
        .map(|one| (one["Target"].as_str().unwrap().to_owned(), one["Aliases"].clone()))
        .collect()
}

#[test]
fn containers_and_links_give_names() {
    let text = "services:
      a: {image: a, container_name: es, hostname: node, networks: [front, back], expose: [1]}
      b: {image: a, links: [a, 'a:index'], networks: [back], hostname: '{{.Node.Hostname}}'}
      c: {image: a, container_name: c}
      d: {image: a, container_name: alone, network_mode: host}
networks: {front: {driver: bridge}, back: }";
    let project = load(text, compose()).unwrap();
    assert_eq!(
        list_aliases(&project, 0),
        json!({"s_back": ["es", "node", "index", "a"], "s_front": ["es", "node", "a"]})
    );
    assert_eq!(list_aliases(&project, 1), json!({"s_back": ["b"]}));
    assert_eq!(list_aliases(&project, 2), json!({"s_default": ["c"]}));
    assert_eq!(list_aliases(&project, 3), json!({"host": null}));
    assert_eq!(project.networks[3].create.as_ref().unwrap()["Driver"], "overlay");
    assert_eq!(project.warnings, [""; 0]);
}

#[test]
fn a_link_never_leads_to_two_services() {
    let text = "services: {a: {image: a}, db: {image: a}, b: {image: a, links: ['a:db']}}";
    assert!(load(text, compose()).unwrap_err().contains("`db` is a name of both db and a"));
}

#[test]
fn the_rules_of_stacks_stay_those_of_docker_stack() {
    let text = "services: {a: {image: a, container_name: es, env_file: vars}}";
    let variables = |project: &Project| {
        project.services[0].spec["TaskTemplate"]["ContainerSpec"]["Env"].clone()
    };
    let project = load(text, LoadOptions::default()).unwrap();
    assert_eq!(list_aliases(&project, 0), json!({"s_default": ["a"]}));
    assert_eq!(variables(&project), json!(["A='b'"]));
    assert!(project.warnings[0].contains("`aliases`"));
    assert_eq!(variables(&load(text, compose()).unwrap()), json!(["A=b"]));
}

#[test]
fn a_port_of_this_host_is_never_opened_to_others() {
    let text =
        "services: {a: {image: a, ports: ['127.0.0.1:5432:5432', '[::1]:5432:5432', '80:80']}}";
    let published = |options| {
        let ports = load(text, options)?.services[0].spec["EndpointSpec"]["Ports"].clone();
        Ok::<Value, String>(
            ports.as_array().unwrap().iter().map(|port| port["PublishedPort"].clone()).collect(),
        )
    };
    let mut private = compose();
    private.has_private_nodes = true;
    assert_eq!(published(private), Ok(json!([80, 5432])));
    assert!(
        load(&text.replace("127.0.0.1", "192.0.2.1"), private).unwrap_err().contains("firewall")
    );
    private.rules = Rules::Stack;
    for mut options in [compose(), private] {
        assert!(published(options).unwrap_err().contains("forward it to this host"));
        options.unsupported = Unsupported::Ignored;
        assert_eq!(published(options), Ok(json!([80])));
    }
}

#[test]
fn the_home_directory_is_that_of_this_host() {
    let files = [("a.yaml", "services: {a: {image: a, volumes: ['~/.aws:/aws']}}")];
    let has_it = |options| {
        load_workflow(&files, options)
            .unwrap()
            .1
            .paths
            .contains(std::path::Path::new("/home/ann/.aws"))
    };
    assert!(has_it(compose()) && !has_it(LoadOptions::default()));
}

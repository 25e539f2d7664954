//! What files say of single containers: where a stack has it, and what is left out if that is asked for.

use std::{collections::BTreeMap, path::Path};

use serde_json::{Value, json};
use skep_service::stack::{ComposeFile, Project, Unsupported, Variables, config_with};

use super::load;

/// The task of the only service of a file.
fn task(service: &str) -> Value {
    let project = load(&[&format!("services: {{web: {{image: a, {service}}}}}")]).unwrap();
    project.services[0].spec["TaskTemplate"].clone()
}

fn ignoring(text: &str) -> (Project, String) {
    let (sources, variables) =
        ([ComposeFile { name: "a.yaml".into(), text: text.into() }], BTreeMap::new());
    let (directory, ignored) = (Path::new("/nowhere"), Unsupported::Ignored);
    let project = Project::load_with("s", &sources, directory, &variables, ignored).unwrap();
    let whole = config_with(&sources, directory, &variables, Variables::Replaced, ignored).unwrap();
    (project, whole.0)
}

#[test]
fn memory_is_mounted() {
    let mounts = |service: &str| task(service)["ContainerSpec"]["Mounts"].clone();
    let one = json!([{"Type": "tmpfs", "Target": "/run"}]);
    assert_eq!(mounts("tmpfs: /run"), one);
    assert_eq!(mounts("tmpfs: ['/run:rw,noexec,nosuid']"), one);
    assert_eq!(
        mounts("tmpfs: ['/tmp', '/run:size=64m,mode=1777,ro'], shm_size: 256m, volumes: [/data]"),
        json!([
            {"Type": "volume", "Target": "/data"},
            {"Type": "tmpfs", "Target": "/tmp"},
            {"Type": "tmpfs", "Target": "/run", "ReadOnly": true,
             "TmpfsOptions": {"SizeBytes": 64 << 20, "Mode": 0o1777}},
            {"Type": "tmpfs", "Target": "/dev/shm", "TmpfsOptions": {"SizeBytes": 256 << 20}},
        ])
    );
    let long = "volumes: [{type: tmpfs, target: /a, tmpfs: {size: 1m, mode: 0o700}}]";
    assert_eq!(mounts(long)[0]["TmpfsOptions"], json!({"SizeBytes": 1 << 20, "Mode": 0o700}));
}

#[test]
fn short_forms_with_variables_stay_as_they_are() {
    let text = "services: {web: {image: a, volumes: ['${DATA:-./data}:/data', '/srv:/srv'], \
                ports: ['${PORT:-80}:80', '90:90']}}";
    let sources = [ComposeFile { name: "a.yaml".into(), text: text.into() }];
    let config = |variables| {
        let refused = Unsupported::Refused;
        config_with(&sources, Path::new("/nowhere"), &BTreeMap::new(), variables, refused)
            .unwrap()
            .0
    };
    let kept = config(Variables::Kept);
    assert!(kept.contains("${DATA:-./data}:/data") && kept.contains("${PORT:-80}:80"), "{kept}");
    // What is written then deploys the same as the file itself.
    assert!(kept.contains("source: /srv") && kept.contains("published: 90"), "{kept}");
    // A relative path begins in another directory each time.
    let load =
        |text: &str| load(&[&text.replace("./data", "/data")]).unwrap().services[0].spec.clone();
    assert_eq!(load(&kept), load(text));
}

#[test]
fn what_a_container_is_run_with_is_a_services_too() {
    let container = |service: &str| task(service)["ContainerSpec"].clone();
    let found = container("group_add: [999, www], dns_opt: ['ndots:1']");
    assert_eq!(found["Groups"], json!(["999", "www"]));
    assert_eq!(found["DNSConfig"], json!({"Options": ["ndots:1"]}));
    let options =
        "['no-new-privileges:true', 'seccomp:unconfined', 'apparmor=unconfined', 'label:disable']";
    let found = container(&format!("security_opt: {options}"))["Privileges"].clone();
    let expected = json!({"CredentialSpec": null, "SELinuxContext": {"Disable": true},
        "NoNewPrivileges": true, "Seccomp": {"Mode": "unconfined"}, "AppArmor": {"Mode": "disabled"}});
    assert_eq!(found, expected);
}

#[test]
fn limits_and_numbers_belong_to_deploy() {
    let found = task("cpus: 0.5, mem_limit: 64m, mem_reservation: 32m, pids_limit: 9");
    let expected = json!({"Limits": {"NanoCPUs": 500_000_000, "MemoryBytes": 64 << 20, "Pids": 9},
        "Reservations": {"MemoryBytes": 32 << 20}});
    assert_eq!(found["Resources"], expected);
    // With Compose the limit counts memory and swap.
    let swap = |limit: &str| task(limit)["Resources"]["SwapBytes"].clone();
    assert_eq!(swap("mem_limit: 64m, memswap_limit: 96m"), 32 << 20);
    assert_eq!(swap("mem_limit: 64m, memswap_limit: -1"), -1);
    assert_eq!(swap("mem_limit: 64m, memswap_limit: 0"), Value::Null);
    assert_eq!(task("mem_swappiness: 10")["Resources"]["MemorySwappiness"], 10);
    let project = load(&["services: {web: {image: a, scale: 3, mem_limit: 9m, \
        deploy: {resources: {limits: {memory: 64m}}}}}"])
    .unwrap();
    let spec = &project.services[0].spec;
    assert_eq!(spec["Mode"]["Replicated"]["Replicas"], 3);
    assert_eq!(spec["TaskTemplate"]["Resources"]["Limits"]["MemoryBytes"], 64 << 20);
    assert_eq!(
        project.warnings,
        ["a.yaml:1: services.web.mem_limit: `deploy.resources.limits.memory` takes precedence"]
    );
}

#[test]
fn the_hosts_network_is_the_nodes() {
    let project = load(&["services: {web: {image: a, network_mode: host}}"]).unwrap();
    assert_eq!(project.networks[0].name, "host");
    assert_eq!(project.networks[0].create, None);
    let networks = &project.services[0].spec["TaskTemplate"]["Networks"];
    assert_eq!(*networks, json!([{"Target": "host"}]));
    assert_eq!(
        task("platform: linux/arm64")["Placement"]["Constraints"],
        json!(["node.platform.os==linux", "node.platform.arch==aarch64"])
    );
    // A network of the stack that has this name is another one.
    let other = "services: {web: {image: a, network_mode: host}}\nnetworks: {host: {name: x}}";
    assert!(load(&[other]).is_err());
}

#[test]
fn what_no_swarm_can_do_is_left_out_if_that_is_asked_for() {
    let (project, whole) = ignoring(include_str!("one_host.yaml"));
    insta::assert_snapshot!("ignored", project.warnings.join("\n"));
    insta::assert_snapshot!("without_what_is_ignored", whole);
    assert_eq!(project.services.len(), 1);
}

#[test]
fn mistakes_are_none_that_can_be_ignored() {
    let wrong = |service: &str| {
        let text = format!("services: {{web: {{image: a, {service}}}}}");
        let sources = [ComposeFile { name: "a.yaml".into(), text }];
        let nothing = BTreeMap::new();
        let ignored = Unsupported::Ignored;
        Project::load_with("s", &sources, Path::new("/nowhere"), &nothing, ignored).is_err()
    };
    for service in ["privileges: true", "extends: {service: b}", "ports: ['localhost:80:80']"] {
        assert!(wrong(service), "{service}");
    }
    assert!(!wrong("privileged: true"));
}

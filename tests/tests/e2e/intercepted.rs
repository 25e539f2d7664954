//! A TLS-inspecting proxy: images cannot be pulled before its root certificate is installed. Also
//! tests a cluster's own registry.

use skep_tests::{
    Lab,
    certificates::Root,
    host::docker,
    hub::{Hub, on_the_host},
};

use crate::seen::{inside, until};

const WHO: [&str; 2] = ["manager1", "worker1"];

pub(crate) fn images_come_from_registries_once_the_root_is_known() {
    let lab = Lab::with_machines("hub");
    lab.up("--workers 1").succeeds();
    let root = Root::new("a proxy that opens TLS");
    let images = [("ping-latest", "alpine:latest"), ("nginx-1.22", "nginx:1.22")];
    let hub = Hub::start(&lab, &root, &WHO, &images);

    let unknown = "certificate signed by unknown authority";
    inside(&lab, "manager1", "docker pull alpine").exits(1).says(unknown);
    lab.skep("image pull alpine").exits(1).says(unknown);
    let file = lab.file("root.crt", root.pem()).display().to_string();
    lab.skep(&format!("cert install {file}")).succeeds();
    lab.skep("cert verify").succeeds();

    // The document's first service, with an image from "Docker Hub".
    lab.skep("service create --replicas 2 --name helloping alpine ping docker.com").succeeds();
    until("it pings", || {
        let log = lab.skep("service logs helloping").succeeds();
        log.stdout.contains("bytes from").then_some(())
    });
    lab.skep("service rm helloping").succeeds();

    a_registry_for_all(&lab);
    what_others_have_is_kept(&lab, hub);
    lab.finish();
}

/// `docker push localhost:PORT/app` on the host, then `image: app` in a service.
fn a_registry_for_all(lab: &Lab) {
    let port = 20_000 + std::process::id() % 10_000;
    let taken = std::net::TcpListener::bind(("127.0.0.1", port as u16)).unwrap();
    let create = format!("registry create --port {port} --machine worker1");
    lab.skep(&create).exits(1).says("Address already in use").says("the next free one is");
    drop(taken);
    lab.skep("registry push alpine").exits(2).says("has no registry");
    lab.skep(&create).succeeds().says(&format!("docker push localhost:{port}/app"));

    let (app, there) = (format!("{}:1", lab.cluster()), format!("localhost:{port}/app:1"));
    on_the_host("ping-latest", &[&app, &there]);
    docker(["push", "--quiet", &there]).succeeds();
    docker(["image", "rm", &there]).succeeds();
    assert_eq!(lab.skep("registry ls -q").succeeds().lines(), ["app:1"]);
    let run = "service create --quiet --mode global --name app app:1 sleep 600";
    lab.skep(run).succeeds();
    for machine in WHO {
        inside(lab, machine, &format!("docker pull --quiet {there}")).succeeds();
    }
    let pushed = lab.skep("registry push").args([&app]).succeeds();
    assert_eq!(pushed.lines(), [app.as_str()]);
    docker(["image", "rm", &app]).succeeds();

    // Removing images that other nodes need is refused.
    lab.skep("registry rm").exits(3).says("services use images of the registry: app");
    let refused = lab.skep("machine rm -y worker1").exits(1);
    refused.says("the cluster's registry is on worker1");
    lab.skep("service rm app").succeeds();

    // Machines that join or start later must reach it, too.
    lab.up("--workers 2").succeeds();
    inside(lab, "worker2", &format!("docker pull --quiet {app}")).succeeds();
    lab.skep("machine restart worker1").succeeds();
    lab.skep("image rm").args([&app]).succeeds();
    until("the registry answers again", || {
        (lab.skep("image pull").args([&app]).ends().code == Some(0)).then_some(())
    });
    lab.skep("registry rm").succeeds();
    lab.skep("registry ls").succeeds();
    assert!(docker(["push", &there]).ends().code != Some(0));
}

/// A mirror keeps images of its upstream registry.
fn what_others_have_is_kept(lab: &Lab, hub: Hub) {
    let port = 20_000 + std::process::id() % 10_000;
    lab.skep(&format!("registry create --port {port} --mirror")).succeeds();
    let plan = lab.skep("registry create --dry-run --mirror=https://hub.example").succeeds();
    assert!(plan.stdout.contains("~ change what the registry on manager1 mirrors"), "{plan}");
    lab.skep("image pull --machine worker1 nginx:1.22").succeeds();
    drop(hub);
    lab.skep("image pull nginx:1.22").succeeds();
    let sizes = lab.skep("image ls --size").succeeds();
    assert_eq!(sizes.lines().len(), 4, "{sizes}");
    lab.skep("image rm nginx:1.22").succeeds();
    lab.skep("image rm nginx:1.22").exits(1).says("no machine has nginx:1.22");
    lab.skep("image prune --all --force").succeeds();
}

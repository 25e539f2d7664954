//! Loading images without a registry, from archives and from the host's engine.

use serde_json::Value;
use skep_tests::{Lab, Run, host, images::archive};

use crate::seen::{inside, until};

/// Image, ID and machines for each line of `skep image ls`.
fn listed(lab: &Lab) -> Vec<(String, String, Vec<String>)> {
    let ran = lab.skep("image ls --format json").succeeds();
    let document: Value = serde_json::from_str(&ran.stdout).unwrap();
    assert_eq!(document["schema"], 1);
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let images = document["images"].as_array().unwrap().iter().map(|image| {
        let machines = image["machines"].as_array().unwrap().iter().map(text).collect();
        (text(&image["image"]), text(&image["id"]), machines)
    });
    images.collect()
}

pub(crate) fn loaded_once_and_run_without_a_registry() {
    let lab = Lab::with_machines("images");
    lab.up("--workers 2").succeeds();
    let (old, new) = (archive("nginx-1.22"), archive("nginx-1.26"));
    let (old, new) = (old.to_str().unwrap(), new.to_str().unwrap());

    what_cannot_be_loaded_touches_nothing(&lab, old);

    // One machine already has the image from another program, and must be skipped.
    let packed = lab.files().join("packed");
    let pack = ["-c", "gzip -1 <\"$1\" >\"$2\"", "sh", old, packed.to_str().unwrap()];
    Run::program("sh").args(pack).succeeds();
    let one = lab.skep("image load --machine worker1").stdin(fs_err::read(packed).unwrap());
    one.succeeds().prints_nothing().says("localhost/nginx:1.22: loaded on worker1");
    let rest = lab.skep("image load").args([old, new]).succeeds();
    rest.says("localhost/nginx:1.22: loaded on manager1, worker2; present on worker1")
        .says("localhost/nginx:1.26: loaded on manager1, worker1, worker2");
    lab.skep("image load")
        .args([old, new])
        .succeeds()
        .says("localhost/nginx:1.26: present on manager1");
    let images = listed(&lab);
    assert_eq!(images.len(), 2, "{images:?}");
    assert!(images.iter().all(|(_, _, machines)| machines.len() == 3), "{images:?}");
    let table = lab.skep("image ls").succeeds();
    assert!(
        table.lines()[1].starts_with("localhost/nginx:1.22 ") && table.lines()[1].ends_with(" all"),
        "{table}"
    );

    // A tag that refers to another image is corrected.
    inside(&lab, "worker2", "docker tag localhost/nginx:1.26 localhost/nginx:1.22").succeeds();
    lab.skep("image load").args([old]).succeeds().says("localhost/nginx:1.22: named on worker2");
    assert_eq!(listed(&lab), images);

    let create = "docker service create --quiet --detach --no-resolve-image --name web --mode global localhost/nginx:1.22";
    inside(&lab, "manager1", create).succeeds();
    let running =
        "docker service ps --filter desired-state=running --format '{{.CurrentState}}' web";
    until("a task on each machine", || {
        let states = inside(&lab, "manager1", running).succeeds();
        (states.stdout.matches("Running").count() == 3).then_some(())
    });
    lab.finish();
}

fn what_cannot_be_loaded_touches_nothing(lab: &Lab, whole: &str) {
    let bytes = fs_err::read(whole).unwrap();
    let cut = lab.file("cut.tar", &bytes[..bytes.len() / 2]);
    let cut = cut.to_str().unwrap();
    // An error in one archive is reported before the other one is loaded.
    lab.skep("image load").args([whole, cut]).exits(2).says("cut.tar is truncated");
    let text = lab.file("bees.tar", "bees ".repeat(1000));
    let text = text.to_str().unwrap();
    lab.skep("image load").args([text]).exits(2).says("is not a tar archive");
    lab.skep("image load nowhere.tar").exits(2).says("nowhere.tar does not exist");
    lab.skep("image load no-such-image:1").exits(2).says("neither an image of the host's engine");
    lab.skep("image load --machine worker9").args([whole]).exits(1).says("has no machine worker9");
    assert!(listed(lab).is_empty());
}

pub(crate) fn from_the_hosts_engine_and_only_where_a_machine_answers() {
    let lab = Lab::with_machines("host-images");
    lab.up("--workers 1").succeeds();
    // The engine has the guest system's image for every store.
    let other = lab.files().join("other-store");
    let seen = lab.skep("os ls").env("SKEP_HOME", &other).succeeds();
    assert!(seen.stdout.contains("another store's"), "{seen}");
    let name = format!("{}:1", lab.cluster());
    let import = |content: &str| {
        let file = lab.file("content", content);
        let script = "tar --create --directory \"$1\" content | docker import - \"$2\"";
        let folder = file.parent().unwrap().to_str().unwrap().to_owned();
        Run::program("sh").args(["-c", script, "sh", &folder, &name]).succeeds();
    };
    import("first");
    lab.skep("image load").args([&name]).succeeds().says("loaded on manager1, worker1");
    // The same name for another image.
    import("second");
    lab.skep("machine stop worker1").succeeds();
    let partly = lab.skep("image load").args([&name]).exits(5);
    partly.says("loaded on manager1").says("images are missing on worker1");
    lab.skep("machine start worker1").succeeds();
    lab.skep("image load").args([&name]).succeeds().says("loaded on worker1; present on manager1");
    let named = listed(&lab).into_iter().filter(|(image, _, _)| *image == name);
    let named: Vec<_> = named.collect();
    let own = host::docker(["image", "inspect", "--format", "{{.Id}}", &name]).succeeds();
    assert_eq!(named.len(), 1, "{named:?}");
    assert_eq!((named[0].1.as_str(), named[0].2.len()), (own.text(), 2));
    lab.finish();
    host::docker(["image", "rm", "--force", &name]).succeeds();
}

/// Machines that are created one by one, and joined, have the images that services use. Removing one names the services
/// that need it first.
pub(crate) fn machines_added_one_by_one_have_them() {
    let lab = Lab::with_machines("more-images");
    lab.up("--workers 0").succeeds();
    let nginx = archive("nginx-1.22");
    let shows = |words: &str, step: &str| {
        let plan = lab.skep(words).args(["--dry-run"]).succeeds();
        assert!(plan.stdout.contains(step), "{plan}");
    };
    let load = format!("image load {}", nginx.display());
    shows(&load, "+ load localhost/nginx:1.22 onto manager1");
    lab.skep(&load).succeeds().says("loaded on manager1");
    shows(&load, "no changes.");
    let create = "docker service create --quiet --detach --no-resolve-image --name";
    inside(&lab, "manager1", &format!("{create} web localhost/nginx:1.22")).succeeds();

    let machines = |lab: &Lab| listed(lab).remove(0).2;
    shows("up --workers 1", "+ copy localhost/nginx:1.22 to worker1");
    shows("machine create --driver container spare", "+ copy localhost/nginx:1.22 to spare");
    lab.skep("machine create --driver container spare").succeeds();
    assert_eq!(machines(&lab), ["manager1", "spare"]);
    inside(&lab, "spare", "docker image rm localhost/nginx:1.22").succeeds();
    shows("swarm join spare", "+ copy localhost/nginx:1.22 to spare");
    assert_eq!(machines(&lab), ["manager1"]);
    lab.skep("swarm join spare").succeeds();
    assert_eq!(machines(&lab), ["manager1", "spare"]);

    let only = "--constraint node.hostname==spare localhost/nginx:1.22";
    inside(&lab, "manager1", &format!("{create} pinned {only}")).succeeds();
    until("its task", || {
        let tasks = lab.skep("service ps pinned").succeeds();
        tasks.stdout.contains("Running").then_some(())
    });
    let kept = lab.skep("machine rm spare").exits(1);
    kept.says("service pinned: no other node can take 1 of its tasks").says("nothing was removed");
    lab.finish();
}

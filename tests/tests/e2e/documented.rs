//! Runs the commands of `docs/tutorial.md` behind a TLS-inspecting proxy, with skep and with
//! docker-machine and the docker CLI.

use std::{fmt::Write as _, path::Path};

use serde_json::json;
use skep_tests::{
    Lab, Run,
    certificates::Root,
    document::{Block, Step, chapters, parse_output, script},
    hub::Hub,
    run,
};

const SKEPS: &str = include_str!("../../../docs/tutorial.md");
const DOCKERS: &str = include_str!("../../fixtures/walkthrough/docker.md");

const FOUR: [&str; 4] = ["manager1", "worker1", "worker2", "worker3"];

pub(crate) fn in_skeps_words_on_containers() {
    follow("container", "skep", SKEPS);
}

pub(crate) fn in_dockers_words_on_containers() {
    follow("container", "docker", DOCKERS);
}

pub(crate) fn in_skeps_words_on_qemu() {
    follow("qemu", "skep", SKEPS);
}

fn follow(driver: &str, words: &str, text: &str) {
    let lab = Lab::with_machines("walk");
    let root = Root::new("A network that opens TLS");
    lab.file("root.crt", root.pem());
    let programs = lab.files().join("bin");
    fs_err::create_dir_all(&programs).unwrap();
    for name in ["skep", "docker-machine"] {
        fs_err::os::unix::fs::symlink(run::skep(), programs.join(name)).unwrap();
    }
    let (last, keep) = (told("SKEP_CHAPTER"), told("SKEP_KEEP").is_some());
    let has_mesh = driver == "qemu" || Path::new("/proc/net/ip_vs").exists();
    let (mut hub, mut report, mut wrong) = (None, Vec::new(), String::new());
    let mut all = chapters(text);
    // Behind the proxy, a reader needs this chapter before the first service.
    if let Some(place) = all.iter().position(|chapter| chapter.title.starts_with("Trust a proxy")) {
        all[1..=place].rotate_right(1);
    }
    for (place, chapter) in all.iter().enumerate() {
        if place + 1 == all.len() {
            // The registry uses the cluster's network, which the next step removes.
            hub = None;
        }
        let is_meant = |block: &&Block| has_mesh || block.kind != "mesh";
        let steps = chapter.blocks.iter().filter(is_meant).flat_map(|block| block.steps.clone());
        let steps: Vec<Step> = steps.collect();
        let (seconds, found) = type_in(&lab, &programs, driver, &steps);
        report.push(
            json!({"chapter": chapter.title, "passed": found.is_empty(), "seconds": seconds}),
        );
        if !found.is_empty() {
            let _ = writeln!(wrong, "== {}\n{found}", chapter.title);
            // Later chapters would fail for the same reason.
            break;
        }
        if last.as_ref().is_some_and(|last| chapter.title.contains(last)) {
            break;
        }
        if place == 0 {
            // The network exists now, and no image was pulled yet.
            let images = [
                ("ping-latest", "alpine:latest"),
                ("nginx-1.22", "nginx:1.22"),
                ("nginx-1.26", "nginx:1.26"),
            ];
            hub = Some(Hub::start(&lab, &root, &FOUR, &images));
        }
    }
    skep_tests::lab::report(
        &format!("walkthrough-{driver}-{words}"),
        &json!({
            "driver": driver, "words": words, "chapters": report,
            "skipped": if has_mesh { None } else { Some("the routing mesh: the host's kernel has no IPVS") },
        }),
    );
    if keep {
        lab.keep();
        std::mem::forget(hub);
        assert!(wrong.is_empty(), "{wrong}");
        return;
    }
    assert!(wrong.is_empty(), "{wrong}");
    drop(hub);
    if last.is_none() {
        lab.is_clean();
    }
}

/// Options of `cargo xtask e2e`.
#[expect(clippy::disallowed_methods, reason = "a test program is configured by its environment")]
fn told(name: &str) -> Option<String> {
    std::env::var(name).ok()
}

/// Types the commands in one session, which the next chapter continues. Returns the duration, and
/// differences from the document.
fn type_in(lab: &Lab, programs: &Path, driver: &str, steps: &[Step]) -> (f64, String) {
    // The document does not mention the driver.
    let typed = format!(
        "cd '{}'; [ ! -f session ] || . ./session\n\
         skep() {{ if [ \"$1\" = up ]; then set -- \"$@\" --driver {driver} --publish 8080; fi; command skep \"$@\"; }}\n\
         {}export -p >session\n",
        lab.files().display(),
        script(steps)
    );
    let path = format!("{}:{}", programs.display(), run::search_path());
    let session =
        Run::program("bash").args(["-c", &typed]).within(run::SCRIPT_TIMEOUT).env("PATH", path);
    let session = session.env("SKEP_CLUSTER", lab.cluster()).env("MACHINE_DRIVER", driver);
    let named = lab.environment();
    let ran = named.into_iter().fold(session, |run, (name, value)| run.env(name, value)).ends();
    let ended = parse_output(&ran.stdout);
    let mut wrong: String =
        steps.iter().zip(&ended).filter_map(|(step, ended)| step.wrong(ended)).collect();
    if let Some(step) = steps.get(ended.len()).filter(|_| wrong.is_empty()) {
        let _ = writeln!(wrong, "it did not end: $ {}\n{ran}", step.command);
    }
    (ended.iter().map(|ended| ended.seconds).sum(), wrong)
}

//! Runs `docs/develop.md` with the example application, and further sessions with a smaller one.

use skep_tests::{Lab, session::Session};

use crate::applications::{BaseImage, copy_example, describe_small_app, edit_example};

const PAGE: &str = include_str!("../../../docs/develop.md");
const PRELUDE: &str = include_str!("../../fixtures/sessions/example.sh");
const NODES: &str = include_str!("../../fixtures/sessions/example-nodes.md");
const WATCH: &str = include_str!("../../fixtures/sessions/example-watch.md");
const WITHOUT_SKEP: &str = include_str!("../../fixtures/sessions/example-compose.md");
const DAILY: &str = include_str!("../../fixtures/sessions/daily-work.md");
const DATA: &str = include_str!("../../fixtures/sessions/data.md");
const STORES: &str = include_str!("../../fixtures/sessions/image-stores.md");
const COMPOSE: &str = include_str!("../../fixtures/sessions/compose.md");
const RULES_PAGE: &str = include_str!("../../../docs/proxy-rules.md");
const HTTPS: &str = include_str!("../../fixtures/sessions/local-https.md");
const JOBS: &str = include_str!("../../fixtures/sessions/jobs.md");
const JOB_FAULTS: &str = include_str!("../../fixtures/sessions/job-faults.md");
const JOB_FUNCTIONS: &str = include_str!("../../fixtures/sessions/jobs.sh");
const MOUNTS: &str = include_str!("../../fixtures/sessions/mounts.md");
const FAULTS: &str = include_str!("../../fixtures/sessions/application-faults.md");

/// A node of `skep.toml`, as a replacement of `sed`.
const CONTAINERD_WORKER: &str =
    r#"[[node]]\nname = "worker2"\nengine.features.containerd-snapshotter = true"#;

pub(crate) fn the_page_is_followed_on_containers() {
    follow_page("container");
}

pub(crate) fn the_page_is_followed_on_qemu() {
    follow_page("qemu");
}

pub(crate) fn the_example_runs_with_compose() {
    let lab = Lab::with_machines("compose");
    let _stand_ins = copy_example(&lab);
    // Compose refuses some builds of buildx, and needs none with the classic builder.
    let prelude = format!(
        "compose() {{ DOCKER_BUILDKIT=0 '{}' --project-name {} \"$@\"; }}",
        crate::compose::program().display(),
        lab.cluster()
    );
    Session::new(&lab, "shop", &prelude).follow(WITHOUT_SKEP);
}

pub(crate) fn daily_work_is_done_on_containers() {
    follow_with_small_app("container", &[DAILY, DATA, STORES, COMPOSE, RULES_PAGE, HTTPS, JOBS]);
}

pub(crate) fn directories_are_mounted_on_qemu() {
    follow_with_small_app("qemu", &[MOUNTS]);
}

pub(crate) fn faults_cost_no_data() {
    follow_with_small_app("container", &[FAULTS, MOUNTS]);
}

pub(crate) fn jobs_run_once_despite_faults() {
    let lab = Lab::with_machines("cron");
    let image = BaseImage::import(&lab, "docker-cli");
    let session = Session::new(&lab, "shop", &format!("export BASE={}\n{JOB_FUNCTIONS}", image.0));
    let file = format!(
        "name = '{}'\ndriver = 'container'\nscheduler.image = '{}'\n\
         node = [{{name = 'manager', role = 'manager', count = 3, labels = {{}}}}]\n\
         stack.shop.compose = ['compose.yaml']",
        lab.cluster(),
        image.0
    );
    fs_err::write(lab.files().join("shop/skep.toml"), file).unwrap();
    session.follow(JOB_FAULTS);
    lab.finish();
}

fn follow_page(driver: &str) {
    let lab = Lab::with_machines("shop");
    let _stand_ins = copy_example(&lab);
    let own = format!("name = '{}'\ndriver = '{driver}'", lab.cluster());
    edit_example(&lab, "skep.toml", "name = \"shop\"", &own);
    if driver == "container" {
        // The port of 127.0.0.1 belongs to the test on virtual machines.
        edit_example(&lab, "skep.toml", "publish =", "# publish =");
    } else {
        // Each emulated machine needs minutes of processor time to unpack the images and to start Python.
        let nodes =
            "node = [{name = 'manager1', role = 'manager'}, {name = 'worker1'}]\n[stack.shop]";
        edit_example(&lab, "skep.toml", "[stack.shop]", nodes);
    }
    let session = Session::new(&lab, "shop", &format!("DRIVER={driver}\n{PRELUDE}"));
    let (work, removal) = PAGE.split_at(PAGE.find("## Stop or remove").unwrap());
    let (start, work) = work.split_at(work.find("## Look inside").unwrap());
    [start, NODES, work, WATCH, removal].iter().for_each(|text| session.follow(text));
    lab.is_clean();
}

fn follow_with_small_app(driver: &str, more: &[&str]) {
    let lab = Lab::with_machines("dev");
    let base = BaseImage::import(&lab, "ping-latest");
    let caddy = BaseImage::import(&lab, "caddy-2");
    // The session runs on both image stores. Virtual machines keep their settings, with which they start from a template.
    let workers = match driver {
        "container" => format!(r"count = 1\n{CONTAINERD_WORKER}"),
        _ => "count = 2".into(),
    };
    // The session mentions neither the driver nor the cluster's name. Its port of 127.0.0.1 belongs to the tutorial's test.
    let adapt = format!(
        "skep() {{ command skep \"$@\" || return; [ \"$2\" != init ] || sed -i \
         's/^name = \"shop\"/name = \"{}\"/; s/^# driver.*/driver = \"{driver}\"/; s/count = 3/{workers}/; \
         s/^publish = ..8080..$//' skep.toml; }}",
        lab.cluster()
    );
    let session = Session::new(
        &lab,
        "shop",
        &format!("BASE={} CADDY={}\n{JOB_FUNCTIONS}{adapt}", base.0, caddy.0),
    );
    session.follow(&describe_small_app(&base));
    more.iter().for_each(|text| session.follow(text));
    lab.finish();
}

//! Runs `docs/develop.md`, and then other sessions with its application.

use skep_tests::{Lab, host, images, session::Session};

pub(crate) const PAGE: &str = include_str!("../../../docs/develop.md");
const DAILY: &str = include_str!("../../fixtures/sessions/daily-work.md");
const DATA: &str = include_str!("../../fixtures/sessions/data.md");
const STORES: &str = include_str!("../../fixtures/sessions/image-stores.md");
const COMPOSE: &str = include_str!("../../fixtures/sessions/compose.md");
const HTTPS: &str = include_str!("../../fixtures/sessions/local-https.md");
const MOUNTS: &str = include_str!("../../fixtures/sessions/mounts.md");
const FAULTS: &str = include_str!("../../fixtures/sessions/application-faults.md");

/// A node of `skep.toml`, as a replacement of `sed`.
const CONTAINERD_WORKER: &str =
    r#"[[node]]\nname = "worker2"\nengine.features.containerd-snapshotter = true"#;

pub(crate) fn the_page_is_followed_on_containers() {
    follow("container", &[DAILY, DATA, STORES, COMPOSE, HTTPS]);
}

pub(crate) fn the_page_is_followed_on_qemu() {
    follow("qemu", &[MOUNTS]);
}

pub(crate) fn faults_cost_no_data() {
    follow("container", &[FAULTS, MOUNTS]);
}

fn follow(driver: &str, more: &[&str]) {
    let lab = Lab::with_machines("dev");
    let base = BaseImage::build(&lab);
    let caddy = BaseImage::import("caddy-2", format!("localhost/{}-caddy:2", lab.cluster()));
    // The page runs on both image stores. Virtual machines keep their settings, with which they start from a template.
    let workers = match driver {
        "container" => format!(r"count = 1\n{CONTAINERD_WORKER}"),
        _ => "count = 2".into(),
    };
    // The page mentions neither the driver nor the cluster's name. Its port of 127.0.0.1 belongs to the tutorial's test.
    let adapt = format!(
        "skep() {{ command skep \"$@\" || return; [ \"$2\" != init ] || sed -i \
         's/^name = \"shop\"/name = \"{}\"/; s/^# driver.*/driver = \"{driver}\"/; s/count = 3/{workers}/; \
         s/^publish = ..8080..$//' skep.toml; }}",
        lab.cluster()
    );
    let session =
        Session::new(&lab, "shop", &format!("BASE={} CADDY={}\n{adapt}", base.0, caddy.0));
    session.follow(&PAGE.replace("FROM busybox", &format!("FROM {}", base.0)));
    more.iter().for_each(|text| session.follow(text));
    lab.finish();
}

/// BusyBox in the host's engine. It is removed with all images that are built on it, which inherit its label.
pub(crate) struct BaseImage(pub(crate) String);

impl BaseImage {
    pub(crate) fn build(lab: &Lab) -> Self {
        Self::import("ping-latest", format!("localhost/{}:1", lab.cluster()))
    }

    /// The same for the files of another archive.
    pub(crate) fn import(archive: &str, name: String) -> Self {
        let import = r#"
            layer=$(tar -xOf "$1" manifest.json | sed -E 's/.*"Layers": ?\["([^"]*)".*/\1/')
            tar -xOf "$1" "$layer" | docker import --change "LABEL skep-test=$0" --change "ENV PATH=/usr/bin:/bin:/usr/sbin" - "$0""#;
        skep_tests::Run::program("sh")
            .args(["-ec", import, &name])
            .args([images::archive(archive)])
            .succeeds();
        Self(name)
    }
}

impl Drop for BaseImage {
    fn drop(&mut self) {
        let filter = format!("label=skep-test={}", self.0);
        host::docker(["image", "prune", "--all", "--force", "--filter", &filter]).ends();
    }
}

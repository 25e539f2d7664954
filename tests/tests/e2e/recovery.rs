//! Swarms in each condition that `skep swarm recover` repairs or `status --check` finds, their backups and their upgrades.

use skep_tests::{
    Lab,
    hosts::{Host, USER},
    images,
    session::Session,
};

use crate::applications::BaseImage;

const FUNCTIONS: &str = include_str!("../../fixtures/sessions/functions.sh");
const BASIC: &str = include_str!("../../fixtures/sessions/recovery.md");
const FAULTS: &str = include_str!("../../fixtures/sessions/recovery-faults.md");

pub(crate) fn the_same_swarm_returns() {
    follow_on_four_nodes("", &[BASIC, include_str!("../../fixtures/sessions/restoration.md")]);
}

pub(crate) fn faults_cost_no_swarm() {
    follow_on_four_nodes("", &[BASIC, FAULTS]);
}

pub(crate) fn databases_keep_their_sums() {
    follow_on_containers("--workers 1", &[include_str!("../../fixtures/sessions/databases.md")]);
}

pub(crate) fn faults_leave_no_writer_paused() {
    follow_on_containers("--workers 0", &[include_str!("../../fixtures/sessions/pause-faults.md")]);
}

pub(crate) fn an_old_worker_is_backed_up_and_upgraded() {
    let (backup, recovery) = BASIC.split_at(BASIC.find("## A lost quorum").unwrap());
    let upgrade = include_str!("../../fixtures/sessions/old-worker.md");
    follow_on_four_nodes("--engine-version worker1=20.10", &[backup, upgrade, recovery]);
}

pub(crate) fn checks_find_each_problem() {
    follow_from_nothing(include_str!("../../fixtures/sessions/checks.md"));
}

pub(crate) fn the_oldest_engine_is_upgraded_to_the_newest() {
    follow_from_nothing(include_str!("../../fixtures/sessions/upgrade.md"));
}

pub(crate) fn a_drill_has_the_engine_of_its_backup() {
    let lab = Lab::with_machines("drill");
    let [cli, restic] = ["docker-cli", "restic-0.18"].map(|name| BaseImage::import(&lab, name));
    let variables = format!("{} DOCKER_CLI={} RESTIC={}", export_newest(&lab), cli.0, restic.0);
    open_session(&lab, &variables).follow(include_str!("../../fixtures/sessions/drill.md"));
    lab.finish();
}

pub(crate) fn an_upgrade_is_rehearsed_on_qemu() {
    follow_from_nothing(include_str!("../../fixtures/sessions/upgrade-qemu.md"));
}

pub(crate) fn hosts_are_upgraded_and_recovered() {
    let lab = Lab::with_machines("upg");
    lab.bare(["machine", "ls"]).succeeds();
    let manager = Host::start(&lab);
    let worker = manager.beside(&lab);
    for (name, Host { address, key, .. }) in [("manager1", &manager), ("worker1", &worker)] {
        let create = format!(
            "machine create {name} -d ssh --install-engine --ssh-host {address} --ssh-user {USER} --ssh-key"
        );
        lab.skep(&create).args([key]).succeeds();
    }
    let session = open_session(&lab, "");
    session.follow(include_str!("../../fixtures/sessions/newer-package.md"));
    session.follow(include_str!("../../fixtures/sessions/upgrade-hosts.md"));
    lab.skep("down --yes").succeeds();
    drop((worker, manager));
    lab.is_clean();
}

fn follow_on_four_nodes(options: &str, sessions: &[&str]) {
    follow_on_containers(&format!("--managers 3 --workers 1 {options}"), sessions);
}

fn follow_on_containers(options: &str, sessions: &[&str]) {
    let lab = Lab::with_machines("rec");
    lab.up(&format!("--driver container {options}")).succeeds();
    let session = open_session(&lab, "");
    sessions.iter().for_each(|text| session.follow(text));
    lab.finish();
}

fn follow_from_nothing(session: &str) {
    let lab = Lab::with_machines("upg");
    open_session(&lab, &export_newest(&lab)).follow(session);
    lab.finish();
}

/// Returns the command that gives a session its cluster and the newest engine.
fn export_newest(lab: &Lab) -> String {
    let versions = lab.skep("os versions -q").succeeds();
    format!("export SKEP_CLUSTER={} NEWEST={}", lab.cluster(), versions.lines()[0])
}

fn open_session<'a>(lab: &'a Lab, variables: &str) -> Session<'a> {
    let [ping, nginx] = ["ping-latest", "nginx-1.26"].map(images::archive);
    let prelude =
        format!("IMAGE='{}' NGINX='{}'\n{variables}\n{FUNCTIONS}", ping.display(), nginx.display());
    Session::new(lab, "backups", &prelude)
}

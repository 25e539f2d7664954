//! Runs `docs/production.md` on three hosts, with two users and an ACME server, and then their faults.

use std::path::PathBuf;

use skep_tests::{
    Lab,
    debian::Image,
    hosts::{self, Host},
    lab::target,
    run,
    session::Session,
    virtual_hosts::VirtualHosts,
};

use crate::{
    applications::{BaseImage, copy_example, describe_small_app},
    guards,
};

const PAGE: &str = include_str!("../../../docs/production.md");
const OVERRIDE: &str = include_str!("../../../docs/examples/shop/compose.prod.yaml");
const SMALL_APP: &str = include_str!("../../fixtures/sessions/small-app-hosts.md");
const PRELUDE: &str = include_str!("../../fixtures/sessions/production.sh");
const BLOG: &str = include_str!("../../fixtures/sessions/blog.sh");
const TEAM: &str = include_str!("../../fixtures/sessions/team.md");
const READER: &str = include_str!("../../fixtures/sessions/team-reader.md");
const PROJECTS: &str = include_str!("../../fixtures/sessions/projects.md");
const HTTPS: &str = include_str!("../../fixtures/sessions/https.md");
const PACKAGE: &str = include_str!("../../fixtures/sessions/newer-package.md");
const UNCHANGED: &str = include_str!("../../fixtures/sessions/team-unchanged.md");
const BROKEN: &str = include_str!("../../fixtures/sessions/example-broken.md");
const ROLLBACKS: &str = include_str!("../../fixtures/sessions/rollbacks.md");
const SECRETS: &str = include_str!("../../fixtures/sessions/secrets.md");
const OUTAGES: &str = include_str!("../../fixtures/sessions/outages.md");
const DEFAULTS: &str = include_str!("../../fixtures/sessions/defaults.md");
const ADMIN: &str = include_str!("../../fixtures/sessions/admin.md");
const FIREWALL: &str = include_str!("../../fixtures/sessions/firewall.md");
const ENCRYPTION: &str = include_str!("../../fixtures/sessions/encryption.md");
const TARGETS: &str = include_str!("../../fixtures/sessions/backups.sh");
const BACKUPS: &str = include_str!("../../fixtures/sessions/backups.md");
const BACKUP_FAULTS: &str = include_str!("../../fixtures/sessions/backup-faults.md");
const BACKUP_RESTORES: &str = include_str!("../../fixtures/sessions/backup-restores.md");
const LOST_HOSTS: &str = include_str!("../../fixtures/sessions/lost-hosts.md");
const SERVERS: &str = include_str!("../../fixtures/sessions/servers.sh");
const LOST_DATABASE: &str = include_str!("../../fixtures/sessions/example-lost.md");
const REPLACEMENTS: &str = include_str!("../../fixtures/sessions/replacements.md");
const BACKUP_VOLUMES: &str = include_str!("../../fixtures/sessions/backup-volumes.md");
const DUMPS: &str = include_str!("../../fixtures/sessions/dumps.md");
const ISOLATED_COPIES: &str = include_str!("../../fixtures/sessions/isolated-copies.md");
const DUMP_COMMANDS: &str = include_str!("../../fixtures/sessions/dump-commands.md");
const RENAMED: &str = include_str!("../../fixtures/sessions/example-renamed.md");
const EDITS: &str = include_str!("../../fixtures/sessions/edits.md");
const TAGS: &str = include_str!("../../fixtures/sessions/tags.md");
const LOGINS: &str = include_str!("../../fixtures/sessions/logins.md");
const DEBIAN_12: &str = include_str!("../../fixtures/sessions/debian-12.md");
const CHANGEOVER: &str = include_str!("../../fixtures/sessions/changeover.md");
const EDITIONS: &str = include_str!("../../fixtures/sessions/editions.md");
const NODE_PROGRAM: &str = include_str!("../../fixtures/sessions/node-program.md");
const DISTANCE: &str = include_str!("../../fixtures/sessions/distance.md");
const ENTRANCES: &str = include_str!("../../fixtures/sessions/entrances.md");
const ENTRANCES_UPKEEP: &str = include_str!("../../fixtures/sessions/entrances-upkeep.md");
const VISITORS: &str = include_str!("../../fixtures/sessions/entrances.sh");
const ENTRANCES_PAGE: &str = include_str!("../../../docs/entrances.md");
const RULES_PAGE: &str = include_str!("../../../docs/proxy-rules.md");
const RECEIVER: &str = include_str!("../../fixtures/sessions/alerts.sh");
const ALERTS: &str = include_str!("../../fixtures/sessions/alerts.md");
const LOAD: &str = include_str!("../../fixtures/sessions/example-load.md");
const REMOVAL: &str = include_str!("../../fixtures/sessions/team-removal.md");

/// The page has tables for S3 and for a public ntfy, which no test can reach.
const ADD_TARGET: &str = "## Add a target\n```console\n$ start_ntfy && use_ntfy http && start_target && use_sftp shop\n```";
const REMOVE_TARGET: &str =
    "## Remove it\n```console\n$ docker rm -f $NETWORK-target $NETWORK-ntfy\n```";

const REGISTRY: Image = Image {
    name: "skep-test-registry:1",
    suite: "trixie",
    packages: "docker-registry",
    offered: "",
    customize: "",
};

pub(crate) fn the_page_is_followed_with_two_stores() {
    assert!(
        PAGE.contains(OVERRIDE),
        "the page shows another compose.prod.yaml than the example has"
    );
    on_three_hosts(|lab, _, as_ann, as_bob| {
        let _stand_ins = copy_example(lab);
        let (alone, together) = PAGE.split_at(PAGE.find("## Add a colleague").unwrap());
        give_web3_containerds_store(lab);
        as_ann.follow(alone);
        as_ann.follow(RENAMED);
        as_ann.follow("## Share\n```console\n$ share && list_identities >../before\n```");
        as_ann.follow(READER);
        let (deployments, backups) = together.split_at(together.find("## Back up").unwrap());
        as_bob.follow(deployments);
        as_ann.follow(UNCHANGED);
        guards::play_all(lab, as_ann);
        as_ann.follow(BROKEN);
        as_ann.follow(LOAD);

        let _tools = import_tools(lab);
        let _receiver = BaseImage::import(lab, "ntfy-2");
        as_bob.follow(ADD_TARGET);
        let (order, loss) = LOST_DATABASE.split_at(LOST_DATABASE.find("## The host").unwrap());
        as_ann.follow(order);
        as_bob.follow(backups);
        as_ann.follow(loss);
        as_bob.follow(REMOVE_TARGET);
    });
}

pub(crate) fn backups_outlast_all_hosts() {
    on_three_hosts(|lab, _, as_ann, _| {
        let _stand_ins = copy_example(lab);
        let _tools = import_tools(lab);
        let _receiver = BaseImage::import(lab, "ntfy-2");
        as_ann.follow(PAGE.split_once("## Add a colleague").unwrap().0);
        as_ann.follow(ADD_TARGET);
        as_ann.follow(&PAGE[PAGE.find("## Back up").unwrap()..]);
        as_ann.follow(LOST_HOSTS);
        as_ann.follow(REMOVE_TARGET);
    });
}

pub(crate) fn hosts_are_replaced() {
    hosts::DEBIAN_12.import();
    on_three_hosts(|lab, _, as_ann, _| {
        let _tools = import_tools(lab);
        as_ann.follow(REPLACEMENTS);
    });
}

pub(crate) fn backups_survive_their_faults() {
    on_three_hosts(|lab, _, as_ann, _| {
        let _tools = import_tools(lab);
        [BACKUPS, BACKUP_FAULTS].iter().for_each(|text| as_ann.follow(text));
    });
}

pub(crate) fn backups_restore_volumes_swarms_and_copies() {
    on_three_hosts(|lab, _, as_ann, _| {
        let _tools = import_tools(lab);
        // The session looks up no names, so it cannot get the packages for its local cluster.
        lab.bare(["os", "build"]).succeeds();
        [BACKUPS, BACKUP_RESTORES].iter().for_each(|text| as_ann.follow(text));
    });
}

pub(crate) fn backups_have_volumes_that_belong_together() {
    on_three_hosts(|lab, _, as_ann, _| {
        let _tools = import_tools(lab);
        as_ann.follow(BACKUP_VOLUMES);
    });
}

pub(crate) fn the_manuals_dumps_have_all_databases_and_roles() {
    let page =
        include_str!("../../../docs/backups.md").split_once("## Back up a database").unwrap().1;
    let services = page.split_once("```yaml\n").unwrap().1.split_once("```").unwrap().0;
    on_three_hosts(|lab, _, as_ann, _| {
        let _tools = import_tools(lab);
        let _databases = ["postgres-17", "mariadb-11"].map(|name| BaseImage::import(lab, name));
        as_ann.follow(&format!("```yaml\n# compose.yaml\n{services}```\n{DUMP_COMMANDS}"));
    });
}

pub(crate) fn no_dump_and_no_failed_restore_costs_data() {
    on_three_hosts(|lab, _, as_ann, _| {
        let _tools = import_tools(lab);
        as_ann.follow(DUMPS);
    });
}

pub(crate) fn a_restored_copy_reaches_nothing_outside() {
    let files = DUMPS.split_once("\n## ").unwrap().0;
    on_three_hosts(|lab, _, as_ann, _| {
        let _tools = import_tools(lab);
        as_ann.follow(&format!("{files}\n{ISOLATED_COPIES}"));
    });
}

pub(crate) fn a_cluster_of_an_earlier_release_changes_over() {
    on_three_hosts(|lab, _, as_ann, _| {
        let _tools = import_tools(lab);
        as_ann.follow(CHANGEOVER);
    });
}

pub(crate) fn the_safe_defaults_lose_no_request_of_a_file_from_init() {
    on_three_hosts(|_, _, as_ann, _| {
        as_ann.follow(EDITIONS.split_once("## A hand-written").unwrap().0);
    });
}

pub(crate) fn the_safe_defaults_lose_no_request_of_a_written_file() {
    let files = EDITIONS.split_once("## A file from").unwrap().0;
    let written = &EDITIONS[EDITIONS.find("## A hand-written").unwrap()..];
    on_three_hosts(|_, _, as_ann, _| as_ann.follow(&format!("{files}{written}")));
}

pub(crate) fn the_node_program_reaches_an_arm_host() {
    REGISTRY.import();
    on_three_hosts(|lab, _, as_ann, _| {
        let _tools = import_tools(lab);
        as_ann.follow(NODE_PROGRAM);
    });
}

/// The program of an earlier release, which `cargo xtask e2e` builds.
pub(crate) fn locate_earlier_release(commit: &str) -> PathBuf {
    target().join(format!("tools/skep-{commit}"))
}

/// The programs of a Rust with the library for ARM64, which `cargo xtask e2e` installs.
pub(crate) fn locate_arm_rust() -> PathBuf {
    target().join("tools/arm-rust/bin")
}

/// The S3 server that `cargo xtask setup` installs.
pub(crate) fn locate_seaweedfs() -> PathBuf {
    target().join("tools/seaweedfs/bin/weed")
}

fn import_tools(lab: &Lab) -> [BaseImage; 2] {
    ["docker-cli", "restic-0.18"].map(|archive| BaseImage::import(lab, archive))
}

/// Ubuntu's engine has that image store. The prelude adds the setting to the cluster file.
fn give_web3_containerds_store(lab: &Lab) {
    lab.file("containerd", "");
}

pub(crate) fn faults_are_refused_or_survived() {
    on_three_hosts(|_, base, as_ann, _| {
        as_ann.follow(describe_small_app(base).split_once("```console").unwrap().0);
        [SMALL_APP, HTTPS, PACKAGE, TEAM, PROJECTS].iter().for_each(|text| as_ann.follow(text));
    });
}

pub(crate) fn rollbacks_restore_whole_stacks() {
    on_three_hosts(|_, base, as_ann, _| {
        as_ann.follow(describe_small_app(base).split_once("```console").unwrap().0);
        [SMALL_APP, ROLLBACKS, SECRETS].iter().for_each(|text| as_ann.follow(text));
    });
}

pub(crate) fn edits_cost_no_data() {
    REGISTRY.import();
    on_three_hosts(|lab, _, as_ann, _| {
        let _scheduler = BaseImage::import(lab, "docker-cli");
        give_web3_containerds_store(lab);
        [EDITS, TAGS].iter().for_each(|text| as_ann.follow(text));
    });
}

pub(crate) fn private_images_outlast_their_login() {
    REGISTRY.import();
    let registry = TAGS.split_once("\n## ").unwrap().0;
    on_three_hosts(|_, _, as_ann, _| as_ann.follow(&format!("{registry}\n{LOGINS}")));
}

pub(crate) fn debian_12_gets_its_engine() {
    on_three_hosts_of(&hosts::DEBIAN_12, |_, base, as_ann, _| {
        as_ann.follow(describe_small_app(base).split_once("```console").unwrap().0);
        [SMALL_APP, DEBIAN_12].iter().for_each(|text| as_ann.follow(text));
    });
}

pub(crate) fn outages_hide_no_fault_and_undo_no_fix() {
    on_three_hosts(|_, _, as_ann, _| as_ann.follow(OUTAGES));
}

pub(crate) fn a_file_without_keys_is_safe() {
    on_three_hosts(|_, _, as_ann, _| as_ann.follow(DEFAULTS));
}

pub(crate) fn changes_of_an_admin_are_repaired() {
    on_three_hosts(|_, _, as_ann, _| as_ann.follow(ADMIN));
}

pub(crate) fn distant_hosts_get_each_layer_once() {
    on_three_hosts(|lab, _, as_ann, _| {
        give_web3_containerds_store(lab);
        as_ann.follow(DISTANCE);
    });
}

pub(crate) fn the_site_outlasts_each_of_three_entrances() {
    hosts::BALANCER.import();
    on_three_hosts(|_, _, as_ann, _| {
        [ENTRANCES_PAGE, RULES_PAGE, ENTRANCES].iter().for_each(|text| as_ann.follow(text));
    });
}

pub(crate) fn entrances_are_upgraded_and_restored() {
    hosts::BALANCER.import();
    on_three_hosts(|lab, _, as_ann, _| {
        let _tools = import_tools(lab);
        [ENTRANCES_PAGE, PACKAGE, ENTRANCES_UPKEEP].iter().for_each(|text| as_ann.follow(text));
    });
}

pub(crate) fn each_trouble_is_one_alert_and_one_all_clear() {
    follow_alerts("## A good deployment", "## The managers lose");
}

pub(crate) fn alerts_outlast_the_quorum_and_the_receiver() {
    follow_alerts("## The managers lose", "## Without the table");
}

/// Follows the chapters from `start` up to `end`, between those that add and remove the alerts.
fn follow_alerts(start: &str, end: &str) {
    let find = |heading| ALERTS.find(heading).unwrap();
    on_three_hosts(|lab, _, as_ann, _| {
        let _stand_ins = copy_example(lab);
        let _receiver = BaseImage::import(lab, "ntfy-2");
        as_ann.follow(&ALERTS[..find("## A good deployment")]);
        as_ann.follow(&ALERTS[find(start)..find(end)]);
        as_ann.follow(&ALERTS[find("## Without the table")..]);
    });
}

pub(crate) fn strangers_reach_only_public_ports() {
    on_three_hosts(|_, _, as_ann, _| as_ann.follow(FIREWALL));
}

pub(crate) fn virtual_hosts_encrypt_their_traffic() {
    let ann = Lab::with_machines("prod");
    ann.skep("ls").succeeds();
    let base = BaseImage::import(&ann, "ping-latest");
    let caddy = BaseImage::import(&ann, "caddy-2");
    let hosts = VirtualHosts::start(&ann, 3);
    let prelude = format!(
        "HOSTS=({}) NETWORK={} LABEL={} BASE={} CADDY={} ANN={}\n{PRELUDE}",
        hosts.addresses.join(" "),
        hosts.network,
        ann.label().unwrap(),
        base.0,
        caddy.0,
        ann.files().display(),
    );
    Session::new(&ann, "shop", &prelude).follow(ENCRYPTION);
    drop(hosts);
    ann.is_clean();
}

/// Calls `play` with Ann's lab, BusyBox, the shells of Ann and Bob, and the hosts. Afterwards, Bob removes the cluster.
fn on_three_hosts(play: impl FnOnce(&Lab, &BaseImage, &Session<'_>, &Session<'_>)) {
    on_three_hosts_of(&hosts::IMAGE, play);
}

fn on_three_hosts_of(
    image: &Image,
    play: impl FnOnce(&Lab, &BaseImage, &Session<'_>, &Session<'_>),
) {
    let ann = Lab::with_machines("prod");
    let bob = ann.namesake();
    // The hosts get the label of a store, which any command creates.
    ann.skep("ls").succeeds();
    let base = BaseImage::import(&ann, "ping-latest");
    let caddy = BaseImage::import(&ann, "caddy-2");
    let web1 = Host::start_from(image, &ann);
    let web2 = web1.beside(&ann);
    let web3 = web2.beside(&ann);
    let hosts = [web1, web2, web3];
    ann.file("addresses", String::from_iter(hosts.iter().flat_map(|host| [&host.address, "\n"])));
    ann.file("host-arguments", hosts[0].list_arguments().join("\0"));
    let prelude = format!(
        "EARLIER={} ARM_RUST={} DEBIAN_12={} REGISTRY={} BALANCER={} WEED={} NETWORK={} LABEL={} BASE={} CADDY={} ANN={} BOB={} BOB_RUNTIME={} PROGRAM={}\nmapfile -t HOSTS <$ANN/addresses\n{PRELUDE}{BLOG}{TARGETS}{SERVERS}{VISITORS}{RECEIVER}",
        locate_earlier_release("").display(),
        locate_arm_rust().display(),
        hosts::DEBIAN_12.name,
        REGISTRY.name,
        hosts::BALANCER.name,
        locate_seaweedfs().display(),
        hosts[0].network,
        ann.label().unwrap(),
        base.0,
        caddy.0,
        ann.files().display(),
        bob.files().display(),
        bob.runtime().display(),
        run::skep().with_file_name("examples/apply_file").display(),
    );
    let as_ann = Session::new(&ann, "shop", &prelude);
    let as_bob = Session::new(&bob, "shop", &prelude);
    as_ann.follow("## Prepare\n```console\n$ prepare\n```");
    play(&ann, &base, &as_ann, &as_bob);
    as_ann.follow(REMOVAL);
    hosts.into_iter().rev().for_each(drop);
    ann.is_clean();
    bob.is_clean();
}

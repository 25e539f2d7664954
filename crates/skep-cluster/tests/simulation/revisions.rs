//! Deployments with revisions, and the invariant that a failed or killed one leaves the last good version or the new one.

use std::{collections::BTreeSet, time::Duration};

use skep_cluster::{
    ClusterError,
    connect::nodes::SwarmAccess,
    deployment::Deployment,
    machines::power::Power,
    revisions::{Outcome, list_revisions},
};
use skep_service::stack::{Condition, Workflow};

use crate::{
    commands::load_named_stack,
    history::{Change, Command},
    images::IMAGE,
    player::kill_after,
    site::Site,
};

/// The version whose web server crashes.
const BROKEN: &str = "false";

impl Site {
    /// Creates a cluster, and deploys these versions.
    async fn launch(managers: usize, versions: &[&str]) -> Self {
        let site = Self::create(managers, false).await;
        for version in versions {
            assert_eq!(site.deploy(version, true).await.is_err(), *version == BROKEN);
        }
        site
    }

    async fn deploy(&self, version: &str, rolls_back: bool) -> Result<(), ClusterError> {
        let mut deployment = describe_version("shop", version, "");
        deployment.options.rolls_back = rolls_back;
        self.run_deployment(&deployment).await
    }

    async fn list_outcomes(&self) -> Vec<Outcome> {
        let access = SwarmAccess::of_cluster(&self.cluster, &self.cancel).await.unwrap();
        let revisions = list_revisions(&access, "shop", self.cluster.home().now(), &self.cancel);
        revisions.await.unwrap().iter().map(|one| one.outcome).collect()
    }

    fn fill_disk(&self, machine: &str) {
        self.player
            .bench
            .world
            .damage(&machine.parse().unwrap(), |guest| guest.has_full_disk = true);
    }
}

/// Each version changes two services, one of them with a volume, and has a third that no other version has. `more` has
/// further services.
fn describe_version(stack: &str, version: &str, more: &str) -> Deployment {
    let text = format!(
        "x-quick: &quick {{image: {IMAGE}, deploy: {{update_config: {{monitor: 100ms}}, restart_policy: {{delay: 100ms}}}}}}
services:
  db: {{<<: *quick, command: [db-{version}], volumes: ['data:/data']}}
  web: {{<<: *quick, command: ['{version}']}}
  only-{version}: {{<<: *quick, command: [only-{version}]}}
  {more}
volumes: {{data: {{}}}}"
    );
    let mut deployment = Deployment::new(load_named_stack(stack, text), Workflow::default());
    deployment.options.prunes = true;
    deployment
}

fn list_commands(version: &str) -> BTreeSet<String> {
    ["", "db-", "only-"].map(|prefix| format!("{prefix}{version}")).into()
}

/// Returns the steps at which a command is killed. The later ones are further apart, because most of them only wait.
fn list_kills() -> impl Iterator<Item = usize> {
    std::iter::successors(Some(10), |at| Some(at + if *at < 36 { 1 } else { at / 2 }))
}

#[tokio::test(start_paused = true)]
async fn a_failed_deployment_is_undone_and_rollbacks_skip_it() {
    let site = Site::launch(1, &["one", "two", BROKEN]).await;
    assert_eq!(site.list_running().await, list_commands("two"));
    site.roll_back(None).await.unwrap();
    assert_eq!(site.list_outcomes().await, [Outcome::Good, Outcome::Good, Outcome::Failed]);

    site.deploy("four", true).await.unwrap();
    for version in ["two", "one"] {
        site.roll_back(None).await.unwrap();
        assert_eq!(site.list_running().await, list_commands(version));
    }
    let error = site.roll_back(None).await.unwrap_err();
    assert!(error.to_string().contains("no earlier revision"), "{error}");
    site.roll_back(Some(4)).await.unwrap();
    assert_eq!(site.list_running().await, list_commands("four"));
}

#[tokio::test(start_paused = true)]
async fn a_failed_deployment_stays_on_request_and_a_rollback_skips_it() {
    let site = Site::launch(1, &[]).await;
    site.deploy("one", false).await.unwrap();
    site.deploy(BROKEN, false).await.unwrap_err();
    assert!(!site.list_running().await.contains("one"));
    site.deploy("three", false).await.unwrap();
    site.roll_back(None).await.unwrap();
    assert_eq!(site.list_running().await, list_commands("one"));
}

#[tokio::test(start_paused = true)]
async fn a_killed_deployment_leaves_the_last_good_version_or_the_new_one() {
    for new in ["two", BROKEN] {
        let mut states = BTreeSet::new();
        for steps in list_kills() {
            let site = Site::launch(1, &["one"]).await;
            if kill_after(steps, site.deploy(new, true)).await.is_some() {
                break;
            }
            let running = site.list_running().await;
            assert!(
                running.is_subset(&(&list_commands("one") | &list_commands(new))),
                "{running:?}"
            );
            let outcomes = site.list_outcomes().await;
            let is_confirmed = outcomes.get(1) == Some(&Outcome::Good);
            assert_eq!(
                is_confirmed,
                running.is_superset(&list_commands(new)),
                "{steps}: {running:?}"
            );
            if outcomes.len() > 1 {
                site.roll_back(None).await.unwrap();
            }
            assert_eq!(site.list_running().await, list_commands("one"), "{steps}: {running:?}");
            states.insert(running);
        }
        assert!(states.len() > 3, "{states:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_killed_rollback_is_completed() {
    for steps in list_kills().step_by(3) {
        let site = Site::launch(1, &["one", "two"]).await;
        if kill_after(steps, site.roll_back(Some(1))).await.is_some() {
            return assert!(steps > 20, "only {steps} steps");
        }
        site.roll_back(Some(1)).await.unwrap();
        assert_eq!(site.list_running().await, list_commands("one"), "{steps}");
    }
}

#[tokio::test(start_paused = true)]
async fn full_disks_prevent_neither_a_deployment_nor_its_rollback() {
    let site = Site::launch(3, &["one"]).await;
    site.fill_disk("manager1");
    site.deploy("two", true).await.unwrap();
    assert_eq!(site.list_outcomes().await, [Outcome::Good; 2]);

    site.fill_disk("manager2");
    site.fill_disk("manager3");
    site.deploy("three", true).await.unwrap();
    site.deploy(BROKEN, true).await.unwrap_err();
    assert_eq!(site.list_running().await, list_commands("three"));
}

#[tokio::test(start_paused = true)]
async fn a_failed_prune_does_not_prevent_the_rollback_of_another_stack() {
    let site = Site::launch(1, &[]).await;
    let describe =
        |blog, shop| [describe_version("blog", blog, ""), describe_version("shop", shop, "")];
    site.apply_file(&describe("a", "one")).await.unwrap();
    site.player.bench.world.fail_request("DELETE /services/");
    let error = site.apply_file(&describe("b", BROKEN)).await.unwrap_err();
    let mut expected = &list_commands("b") | &list_commands("one");
    expected.insert("only-a".into());
    assert_eq!(site.list_running().await, expected);
    assert!(error.to_string().contains("shop_web"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_service_that_was_down_affects_neither_a_rollback_nor_a_fix() {
    let site = Site::launch(1, &[]).await;
    let manager = site.cluster.record().machines[0].node.as_ref().unwrap();
    let mail = &format!(
        "mail: {{<<: *quick, command: [mail], deploy: {{placement: {{constraints: [node.id=={manager}]}}}}}}"
    );
    let deploy =
        async |version| site.run_deployment(&describe_version("shop", version, mail)).await;
    deploy("one").await.unwrap();
    let drain = Command::Docker { machine: 0, change: Change::Drain };
    Box::pin(site.player.run_command(&drain, false, &site.cancel)).await.unwrap();
    assert_eq!(site.list_running().await, list_commands("one"));

    deploy(BROKEN).await.unwrap_err();
    assert_eq!(site.list_running().await, list_commands("one"));
    let error = deploy("three").await.unwrap_err();
    assert!(error.to_string().contains("shop_mail"), "{error}");
    assert!(site.list_running().await.is_superset(&list_commands("three")));
    assert_eq!(site.list_outcomes().await, [Outcome::Good, Outcome::Failed, Outcome::Good]);
}

#[tokio::test(start_paused = true)]
async fn a_slow_stack_does_not_delay_the_rollback_of_another() {
    let site = Site::launch(1, &[]).await;
    site.apply_file(&[describe_version("shop", "one", "")]).await.unwrap();
    let pending = "mail: {<<: *quick, deploy: {placement: {constraints: [node.id==none]}}}";
    let mut stacks = [describe_version("blog", "a", pending), describe_version("shop", BROKEN, "")];
    stacks[1].options.timeout = Some(Duration::from_secs(5));
    tokio::time::timeout(Duration::from_secs(30), site.apply_file(&stacks)).await.unwrap_err();
    assert!(site.list_running().await.is_superset(&list_commands("one")));
}

#[tokio::test(start_paused = true)]
async fn a_rollback_does_not_wait_for_a_dependency_whose_node_is_down() {
    let site = Site::launch(1, &[]).await;
    let mut workflow = Workflow::default();
    workflow
        .dependencies
        .insert("shop_web".into(), [("shop_db".into(), Condition::Healthy)].into());
    for version in ["one", "two"] {
        let deployment =
            Deployment::new(describe_version("shop", version, "").project, workflow.clone());
        site.run_deployment(&deployment).await.unwrap();
    }
    let stop = Command::Power { machine: 1, power: Power::Cut, force: true };
    Box::pin(site.player.run_command(&stop, false, &site.cancel)).await.unwrap();
    assert!(!site.list_running().await.contains("db-two"));
    site.roll_back(Some(1)).await.unwrap();
    assert_eq!(Vec::from_iter(site.list_running().await), ["one", "only-one"]);
}

//! What `up` does to a stack whose files have not changed: it adds no default, and it repeats what has failed.

use std::{collections::BTreeMap, time::Duration};

use skep_cluster::{connect::nodes::SwarmAccess, deployment::Deployment, machines::power::Power};
use skep_service::stack::{ResolveImage, Stacks, Workflow};

use crate::{
    commands::load_named_stack,
    history::{Change, Command},
    images::IMAGE,
    site::Site,
};

fn describe_stack(web: &str, restart: &str) -> Deployment {
    let text = format!(
        "x-quick: &quick {{image: {IMAGE}, restart: '{restart}', deploy: {{update_config: {{monitor: 100ms}}}}}}
services:
  db: {{<<: *quick, command: [db]}}
  web: {{<<: *quick, command: [{web}]}}"
    );
    Deployment::new(load_named_stack("shop", text), Workflow::default())
}

/// Returns the ID of each running task by its service, and whether it has a log limit.
async fn list_tasks(site: &Site) -> BTreeMap<String, (String, bool)> {
    let tasks = site.settle().await.into_iter().map(|task| {
        let spec = &task.service["Spec"];
        let has_limit = spec["TaskTemplate"]["LogDriver"].is_object();
        (spec["Name"].as_str().unwrap().into(), (task.id, has_limit))
    });
    tasks.collect()
}

#[tokio::test(start_paused = true)]
async fn a_running_service_gets_the_defaults_with_its_next_change() {
    let site = Site::create(1, false).await;
    let first = [describe_stack("one", "always")];
    // This is how `docker stack deploy` and earlier releases leave a stack.
    let access = SwarmAccess::of_cluster(&site.cluster, &site.cancel).await.unwrap();
    let stacks = Stacks::new(&access.manager);
    let plan = stacks.plan(&first[0].project, ResolveImage::Never, &site.cancel).await.unwrap();
    stacks.apply(&plan, |_| {}, drop, &site.cancel).await.unwrap();
    let before = list_tasks(&site).await;
    assert!(before.len() == 2 && before.values().all(|(_, has_limit)| !has_limit), "{before:?}");

    site.apply_file(&first).await.unwrap();
    assert_eq!(list_tasks(&site).await, before);

    let second = [describe_stack("two", "always")];
    site.apply_file(&second).await.unwrap();
    let after = list_tasks(&site).await;
    assert!(after["shop_web"].1 && after["shop_db"] == before["shop_db"], "{after:?}");
    site.apply_file(&second).await.unwrap();
    assert_eq!(list_tasks(&site).await, after);
}

#[tokio::test(start_paused = true)]
async fn tasks_that_have_failed_without_a_restart_run_again() {
    let site = Site::create(1, false).await;
    let stacks = [describe_stack("one", "no")];
    site.apply_file(&stacks).await.unwrap();
    for machine in &site.cluster.record().machines {
        site.player.bench.world.crash_tasks(&machine.name);
    }
    assert_eq!(list_tasks(&site).await.len(), 0);
    site.apply_file(&stacks).await.unwrap();
    assert_eq!(list_tasks(&site).await.len(), 2);
}

#[derive(Debug, Clone, Copy)]
enum Cause {
    CrashingRelease,
    RefusedRequest(&'static str),
    DrainedNodes,
    SilentManager,
    LostPower,
}

#[tokio::test(start_paused = true)]
async fn one_up_succeeds_once_the_cause_of_a_failure_is_gone() {
    let causes = [
        Cause::CrashingRelease,
        Cause::RefusedRequest("POST /services/"),
        Cause::DrainedNodes,
        Cause::SilentManager,
        Cause::LostPower,
    ];
    for (cause, rolls_back) in causes.into_iter().flat_map(|one| [(one, true), (one, false)]) {
        let site = Site::create(1, false).await;
        let world = &site.player.bench.world;
        let manager = site.cluster.id(&site.cluster.record().machines[0]);
        let run = async |command| {
            Box::pin(site.player.run_command(&command, false, &site.cancel)).await.unwrap();
        };
        let describe = |web| {
            let mut stack = describe_stack(web, "always");
            stack.options.rolls_back = rolls_back;
            stack.options.timeout = Some(Duration::from_secs(30));
            stack
        };
        site.apply_file(&[describe("one")]).await.unwrap();

        let mut web = "two";
        match cause {
            Cause::CrashingRelease => web = "'false'",
            Cause::RefusedRequest(start) => world.fail_request(start),
            Cause::DrainedNodes => {
                for machine in 0..2 {
                    run(Command::Docker { machine, change: Change::Drain }).await;
                }
            }
            Cause::SilentManager => world.silence(&manager, Duration::from_secs(3600)),
            Cause::LostPower => {
                run(Command::Power { machine: 0, power: Power::Cut, force: true }).await;
            }
        }
        assert!(site.run_deployment(&describe(web)).await.is_err(), "{cause:?}");

        // `up` itself starts machines, and activates their nodes.
        world.silence(&manager, Duration::ZERO);
        let result = site.apply_file(&[describe("two")]).await;
        assert!(result.is_ok(), "{cause:?}, with rollback {rolls_back}: {result:?}");
        assert_eq!(Vec::from_iter(site.list_running().await), ["db", "two"], "{cause:?}");
    }
}

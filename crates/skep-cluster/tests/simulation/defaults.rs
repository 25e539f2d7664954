//! What `up` does to a stack whose files have not changed: it adds no default, and it repeats what has failed.

use std::collections::BTreeMap;

use skep_cluster::{connect::nodes::SwarmAccess, deployment::Deployment};
use skep_service::stack::{ResolveImage, Stacks, Workflow};

use crate::{commands::load_named_stack, images::IMAGE, site::Site};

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

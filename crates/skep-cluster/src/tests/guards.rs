//! The guards of a change, with the fake driver. `tests/tests/e2e/guards.rs` plays them through the front ends.

use std::{future::ready, path::Path, sync::Arc};

use skep_access::{
    ClusterError,
    store::marks::{self, Nothing},
};
use skep_deploy::{
    deployment::Deployment,
    ownership::{Checkout, Source, record_unchanged_stacks},
};
use skep_service::stack::{ComposeFile, Project, Workflow};

use super::{Bench, pair};
use crate::{
    change::{self, Change},
    consent::Consent,
    executor::Executor,
    operation::Operation,
};

fn checkout_of(project: &str) -> Checkout {
    let source = Source { project: Some(project.into()), ..Source::default() };
    Checkout { source, ..Checkout::default() }
}

#[tokio::test]
async fn a_cluster_that_is_protected_during_the_question_stays() {
    let bench = Bench::new();
    bench.up(&pair()).await.unwrap_err();
    let home = bench.home.clone();
    let name = bench.name.clone();
    let consent = Consent::default().asking(move |_| {
        marks::protection(&home, &name).set(Nothing {}).unwrap();
        ready(true)
    });
    let removal = change::down(&bench.home, &bench.name, bench.context());
    let ended = removal.submit(consent).await;
    assert!(matches!(ended, Err(ClusterError::Protected { .. })), "{ended:?}");
    assert_eq!(bench.cluster().record().machines.len(), 2);
}

#[tokio::test]
async fn the_plan_for_the_stack_of_another_project_is_refused_like_its_run() {
    let bench = Bench::new();
    bench.up(&pair()).await.unwrap_err();
    let mut record = bench.cluster().record().clone();
    record.stacks.push("site".into());
    record.save(&bench.home).unwrap();
    record_unchanged_stacks(&bench.cluster(), &checkout_of("shop"), &record.stacks, &bench.cancel)
        .await
        .unwrap();

    let text = "services: {web: {image: localhost/web}}".into();
    let files = [ComposeFile { name: "compose.yaml".into(), text }];
    let project = Project::load("site", &files, Path::new("/"), &Default::default()).unwrap();
    let mut deployment = Box::new(Deployment::new(project, Workflow::default()));
    deployment.options.checkout = Some(Arc::new(checkout_of("blog")));
    let change: Change<'_, ()> = Change::of_phase(
        Executor::new(&bench.home, &bench.name, bench.context()),
        Operation::DeployStack { deployment, changes: Vec::new() },
    );
    let planned = change.plan().await.unwrap_err().to_string();
    assert!(planned.starts_with("stack site belongs to another project, shop,"), "{planned}");
    assert_eq!(change.execute().await.unwrap_err().to_string(), planned);
}

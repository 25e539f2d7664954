use std::{fs, path::Path};

use serde_json::json;
use skep_access::{ClusterRecord, Home, MachineRecord, Settings, store::marks};
use skep_machine::{DriverKind, DriverOptions, ssh::Host};
use skep_process::Program;
use skep_service::{
    Kind,
    stack::{Action, Plan, Step},
};
use tempfile::TempDir;

use super::{
    git::{Position, normalize_url},
    *,
};

/// Runs a script in which `commit NAME` commits a change of `skep.toml`. All commits have the same time.
async fn run_script(directory: &Path, script: &str) {
    let prelude = r#"commit() { echo "$1" >skep.toml; git add -A; git -c user.name=a -c user.email=a@example.com commit -qm "$1"; }"#;
    let shell =
        Program::new("sh").args(["-ec", &format!("{prelude}\n{script}")]).directory(directory);
    let shell =
        shell.env("GIT_CONFIG_GLOBAL", "/dev/null").env("GIT_COMMITTER_DATE", "1700000000 +0000");
    shell.run(&CancellationToken::new()).await.unwrap();
}

/// The repository `shop` at its second commit, and other directories.
async fn create_checkouts() -> TempDir {
    let root = TempDir::new().unwrap();
    let script = r#"
        git init -q shop; cd shop; commit one
        git clone -q . ../older; git clone -q --depth 1 "file://$PWD" ../older-shallow
        git clone -q . ../apart; (cd ../apart; commit other)
        mkdir admin untracked; echo admin >admin/skep.toml; commit two
        git clone -q . ../newer; cd ../newer; commit three; git clone -q --depth 1 "file://$PWD" ../newer-shallow
        cd ..; git init -q blog; mkdir plain; cd blog; commit blog
    "#;
    run_script(root.path(), script).await;
    root
}

/// Reads `DIRECTORY` or `DIRECTORY=PROJECT`.
async fn read_checkout(root: &Path, text: &str) -> Checkout {
    let (directory, project) = text.split_once('=').unzip();
    let source = Source { project: project.map(Into::into), ..Source::default() };
    let path = root.join(directory.unwrap_or(text)).join("skep.toml");
    Checkout::read(path, source, &CancellationToken::new()).await
}

#[test]
fn the_scheduler_stays_while_another_project_uses_it() {
    for (owner, is_kept) in [(Owner::Other, true), (Owner::This, false)] {
        let source = json!({"uses_scheduler": true, "configures_scheduler": true});
        let record = serde_json::from_value(json!({"source": source})).unwrap();
        let stack = OwnedStack {
            name: "shop".into(),
            owner,
            record,
            is_wanted: false,
            is_from_here: false,
        };
        let ownership = Ownership { stacks: vec![stack], has_project_key: true };
        assert_eq!(ownership.list_kept_stacks().contains(SCHEDULER_STACK), is_kept);
        assert_eq!(ownership.keeps_scheduler_settings(), is_kept);
    }
}

#[tokio::test]
async fn the_key_or_else_the_repository_tells_projects_apart() {
    let root = create_checkouts().await;
    for (own, deployed, expected) in [
        ("older", "shop", Owner::This),
        ("older-shallow", "shop", Owner::This),
        ("newer", "older-shallow", Owner::This),
        ("shop=a", "older", Owner::This),
        ("plain=a", "shop=a", Owner::This),
        ("blog", "shop", Owner::Other),
        ("blog", "shop=a", Owner::Other),
        ("older=b", "shop=a", Owner::Other),
        ("shop/admin", "shop", Owner::ProbablyOther),
        ("blog=a", "shop=a", Owner::ProbablyOther),
        ("plain=a", "shop", Owner::ProbablyOther),
        ("plain", "shop=a", Owner::ProbablyOther),
        ("plain", "shop", Owner::Unknown),
        ("shop/untracked", "blog", Owner::Unknown),
        ("newer-shallow", "blog", Owner::Unknown),
    ] {
        let theirs = read_checkout(root.path(), deployed).await.source;
        let checkout = read_checkout(root.path(), own).await;
        let owner = checkout.find_owner(&theirs, &CancellationToken::new()).await;
        assert_eq!(owner, expected, "{own} after {deployed}");
    }
}

#[tokio::test]
async fn a_checkout_is_placed_also_if_it_is_shallow() {
    let root = create_checkouts().await;
    let deployed = read_checkout(root.path(), "shop").await.source.repository;
    for (own, expected) in [
        ("shop", Position::Same),
        ("newer", Position::Ahead),
        ("newer-shallow", Position::Ahead),
        ("older", Position::Behind),
        ("older-shallow", Position::Behind),
        ("apart", Position::Apart),
        ("plain", Position::Unknown),
    ] {
        let checkout = read_checkout(root.path(), own).await;
        let position = checkout.find_position(deployed.as_ref(), &CancellationToken::new()).await;
        assert_eq!(position, expected, "{own}");
    }
}

#[test]
fn each_way_to_a_repository_is_the_same_remote() {
    for url in [
        "git@Example.com:a/b.git",
        "https://token:secret@example.com/a/b/",
        "ssh://git@example.com/a/b",
    ] {
        assert_eq!(normalize_url(url), "example.com/a/b");
    }
}

/// A cluster of one host with the stack `shop`, in a store of `user`.
fn open_cluster(root: &Path, store: &str, user: &str) -> Cluster {
    fs::create_dir_all(root.join(store)).unwrap();
    let home = Home::open(Settings::of_test(&root.join(store)))
        .unwrap()
        .with_user(format!("{user}@{store}"));
    let host = Host {
        address: [192, 0, 2, 1].into(),
        ssh_port: 22,
        engine_port: 2376,
        user: user.into(),
        jump: None,
    };
    let mut record = ClusterRecord::new("prod".parse().unwrap(), DriverKind::Ssh);
    record.machines.push(MachineRecord::new(
        "web1".parse().unwrap(),
        None,
        0,
        DriverOptions::Ssh(Some(host)),
    ));
    record.stacks.push("shop".into());
    record.save(&home).unwrap();
    Cluster::new(&home, record)
}

fn copy_records(from: &Cluster, to: &Cluster) {
    let mark = |one: &Cluster| marks::sources::<serde_json::Value>(one.home(), &one.record().name);
    mark(to).set(mark(from).get().unwrap().unwrap()).unwrap();
}

fn plan_steps(steps: &[(Kind, &str, Action)]) -> Plan {
    let steps = steps.iter().map(|(kind, name, action)| Step::new(*kind, name, action.clone()));
    Plan { stack: "shop".into(), steps: steps.collect(), warnings: Vec::new() }
}

#[tokio::test]
async fn only_what_undoes_a_deployment_is_a_risk() {
    let root = create_checkouts().await;
    let cancel = CancellationToken::new();
    let first = open_cluster(root.path(), "laptop", "ann");
    let creation = plan_steps(&[(Kind::Service, "shop_web", Action::Create)]);
    let removal = plan_steps(&[(Kind::Service, "shop_web", Action::Prune)]);
    let nothing = plan_steps(&[(Kind::Service, "shop_web", Action::Keep)]);
    record_stack(&first, Some(&read_checkout(root.path(), "shop").await), &creation, &cancel)
        .await
        .unwrap();
    for (user, directory, plan, expected) in [
        ("bob", "older", &creation, "and this checkout is behind it"),
        ("ann", "older", &creation, "and this checkout is behind it"),
        ("bob", "apart", &creation, "which this checkout lacks"),
        ("bob", "plain", &removal, "services that these files lack"),
        ("bob", "older", &nothing, ""),
        ("ann", "apart", &creation, ""),
        ("ann", "plain", &removal, ""),
        ("bob", "plain", &creation, ""),
        ("bob", "shop", &removal, ""),
        ("bob", "newer-shallow", &removal, ""),
    ] {
        let cluster = open_cluster(root.path(), &format!("job-of-{user}"), user);
        copy_records(&first, &cluster);
        let checkout = read_checkout(root.path(), directory).await;
        let risks =
            checkout.list_risks(&cluster, "shop", Some(plan), &cancel).await.unwrap().concat();
        let is_right =
            risks.starts_with("stack shop: ann@laptop has deployed") && risks.ends_with(expected);
        assert_eq!(is_right, !expected.is_empty(), "{user} in {directory}: {risks}");
    }
}

#[tokio::test]
async fn records_of_schema_1_are_opened_and_keep_the_stacks_of_others() {
    let root = TempDir::new().unwrap();
    let cancel = CancellationToken::new();
    let cluster = open_cluster(root.path(), "laptop", "bob");
    let ann = json!({"user": "ann@laptop", "store": "1", "login": "ann", "key": null});
    let source = json!({"project": "shop-1", "file": "skep.prod.toml", "repository": null, "machines": ["web1"],
        "protects": true, "uses_proxy": true, "configures_proxy": false});
    let record = json!({"source": source, "deployer": ann, "directory": "0",
        "secrets": {"shop_token": {"version": "shop_token.2", "deployer": ann}}});
    let path = cluster
        .home()
        .layout()
        .cluster(&cluster.record().name)
        .directory()
        .join("stack-skep.sources.json");
    fs::write(path, json!({"schema": 1, "stacks": {"shop": record}}).to_string()).unwrap();

    let blog = read_checkout(root.path(), "plain=blog-1").await;
    let beside = Ownership::find(&cluster, &blog, &["blog".into()], &cancel).await.unwrap();
    assert_eq!(Vec::from_iter(beside.list_kept_stacks()), ["shop", PROXY_STACK]);
    assert!(
        beside.keeps_machine(&"web1".parse().unwrap())
            && !beside.keeps_machine(&"web2".parse().unwrap())
    );
    assert!(
        beside.keeps_protection()
            && !beside.keeps_proxy_settings()
            && beside.find_refusal().is_none()
    );
    let over = Ownership::find(&cluster, &blog, &["shop".into()], &cancel).await.unwrap();
    assert!(
        over.find_refusal().unwrap().text.contains("another project, shop-1, which ann@laptop")
    );

    let shop = read_checkout(root.path(), "plain=shop-1").await;
    let older = plan_steps(&[
        (Kind::Secret, "shop_token", Action::Keep),
        (Kind::Service, "shop_web", Action::Create),
    ]);
    let risks = shop.list_risks(&cluster, "shop", Some(&older), &cancel).await.unwrap();
    assert_eq!(risks, ["secret shop_token is replaced: ann@laptop has deployed another value"]);
}

use skep_machine::DriverOptions;
use skep_model::{Events, Role};
use tokio_util::sync::CancellationToken;

use super::*;
use crate::{Settings, store::marks::Nothing};

/// Every later release must read it.
const OF_SCHEMA_1: &str = r#"{"schema": 1, "release": "0.1.0", "id": "4f1c", "owner": "9be2", "version": 7,
    "record": {"schema": 1, "name": "prod", "driver": "ssh", "subnet": null, "ca_certificates": [], "stacks": ["shop"],
        "machines": [{"name": "web1", "role": "manager", "place": 0, "address": "192.0.2.1",
            "options": {"ssh": {"address": "192.0.2.1", "ssh_port": 22, "engine_port": 2376, "user": "ann"}}}]},
    "files": {"protected.json": "{\"schema\": 1}", "stack-shop.json": "{\"schema\": 1, \"replaced\": []}",
        "machines/web1/known_hosts": "theirs"}}"#;

fn name() -> ClusterName {
    "prod".parse().unwrap()
}

/// Returns the store of a user, with hosts `web1` and so on.
fn open_store(directory: &tempfile::TempDir, user: &str, hosts: u8) -> Cluster {
    let home = Home::open(Settings::of_test(directory.path())).unwrap();
    let mut record = ClusterRecord::new(name(), DriverKind::Ssh);
    for number in 1..=hosts {
        let address = [192, 0, 2, number].into();
        let host = skep_machine::ssh::Host {
            address,
            ssh_port: 22,
            engine_port: 2376,
            user: user.into(),
            jump: None,
        };
        let name = format!("web{number}").parse().unwrap();
        let machine =
            MachineRecord::new(name, Some(Role::Manager), 0, DriverOptions::Ssh(Some(host)));
        record.machines.push(MachineRecord { address: Some(address), ..machine });
    }
    record.save(&home).unwrap();
    Cluster::new(&home, record)
}

async fn update(cluster: &Cluster, states: &[&str]) -> Result<Cluster, ClusterError> {
    let facts = |state: &&str| {
        let mut facts = SharedFacts::default();
        facts.state = state.as_bytes().into();
        facts
    };
    let events = Events::none();
    let cancel = CancellationToken::new();
    let hosts = Vec::from_iter(states.iter().map(facts));
    update_store(cluster, &hosts, Context::new(&events, &cancel)).await?;
    Cluster::open(cluster.home(), &name())
}

#[tokio::test]
async fn a_store_takes_the_newest_state_and_keeps_its_logins() {
    let directory = tempfile::tempdir().unwrap();
    let bob = open_store(&directory, "bob", 2);
    let pin = bob.files(&"web1".parse().unwrap()).known_hosts();
    file::write_private(&pin, b"own").unwrap();
    let older = OF_SCHEMA_1.replace("\"version\": 7", "\"version\": 6").replace("[\"shop\"]", "[]");
    let bob = update(&bob, &[&older, OF_SCHEMA_1, "{damaged"]).await.unwrap();

    let [machine] = &bob.record().machines[..] else { panic!("{bob:?}") };
    assert!(matches!(&machine.options, DriverOptions::Ssh(Some(host)) if host.user == "bob"));
    assert_eq!(bob.record().stacks, ["shop"]);
    assert_eq!(fs_err::read(pin).unwrap(), b"own");
    assert!(marks::protection(bob.home(), &name()).is_set());
    assert!(bob.home().layout().cluster(&name()).directory().join("stack-shop.json").exists());
    assert!(crate::store::owners::has_other_issuer(bob.home(), &name(), &machine.name));
    assert!(SharedState::of_changed(&bob).unwrap().is_none());
}

#[tokio::test]
async fn only_a_new_host_has_a_foreign_login() {
    for (known_hosts, is_foreign) in [(0, true), (1, false)] {
        let directory = tempfile::tempdir().unwrap();
        let bob =
            update(&open_store(&directory, "bob", known_hosts), &[OF_SCHEMA_1]).await.unwrap();
        assert_eq!(marks::foreign_login(&bob.files(&"web1".parse().unwrap())).is_set(), is_foreign);
    }
}

#[tokio::test]
async fn unpublished_marks_stay_until_another_store_publishes() {
    let directory = tempfile::tempdir().unwrap();
    let ann = update(&open_store(&directory, "ann", 1), &[OF_SCHEMA_1]).await.unwrap();
    let mark = marks::protection(ann.home(), &name());
    mark.clear().unwrap();
    update(&ann, &[OF_SCHEMA_1]).await.unwrap();
    assert!(!mark.is_set());
    let next =
        String::from_utf8(SharedState::of_changed(&ann).unwrap().unwrap().to_bytes()).unwrap();
    assert!(next.contains("\"version\": 8") && next.contains("9be2"), "{next}");

    mark.set(Nothing {}).unwrap();
    update(&ann, &[&next]).await.unwrap();
    assert!(!mark.is_set());
    // A new cluster of the same name has a lower version.
    update(&ann, &[&OF_SCHEMA_1.replace("4f1c", "0000")]).await.unwrap();
    assert!(mark.is_set());
}

#[tokio::test]
async fn a_cluster_is_only_forgotten_if_all_hosts_say_so() {
    let directory = tempfile::tempdir().unwrap();
    let ann = open_store(&directory, "ann", 1);
    update(&ann, &[""]).await.expect("it was never shared");
    let ann = update(&ann, &[OF_SCHEMA_1]).await.unwrap();
    update(&ann, &[]).await.expect("no host has answered");
    let mut cleaned = SharedFacts::default();
    cleaned.is_configured = true;
    update_store(&ann, &[cleaned], Context::new(&Events::none(), &CancellationToken::new()))
        .await
        .unwrap();
    update(&ann, &[]).await.expect("only skep's directory was deleted");
    assert!(matches!(update(&ann, &[""]).await, Err(ClusterError::NoCluster { .. })));
}

#[test]
fn the_state_of_a_newer_release_is_refused() {
    for (old, new) in [
        ("{\"schema\": 1, \"release\"", "{\"schema\": 2, \"release\""),
        ("\"place\": 0", "\"place\": 0, \"color\": 1"),
        ("protected.json", "../../certs/ca.pem"),
        ("stack-shop.json", "stack-/../../a.json"),
    ] {
        let error =
            SharedState::parse(&name(), OF_SCHEMA_1.replace(old, new).as_bytes()).unwrap_err();
        assert_eq!(error.to_string(), "a newer skep (0.1.0) has changed cluster prod");
    }
}

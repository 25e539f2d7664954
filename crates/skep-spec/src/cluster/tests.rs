use proptest::prelude::*;

use skep_model::{Advice, Advise as _};

use super::*;

fn fresh() -> ClusterRecord {
    ClusterRecord::new("demo".parse().unwrap(), DriverKind::Virtualbox)
}

fn asking(managers: Option<usize>, workers: Option<usize>) -> ClusterSpec {
    ClusterSpec { nodes: Nodes::Count { managers, workers }, ..Default::default() }
}

fn all(record: &ClusterRecord) -> BTreeSet<MachineName> {
    record.machines.iter().map(|machine| machine.name.clone()).collect()
}

/// Applies a spec to a cluster whose machines all exist.
fn apply(spec: ClusterSpec, record: &mut ClusterRecord) -> Result<(), Conflict> {
    let made = all(record);
    spec.apply_to(record, &made)
}

fn names(record: &ClusterRecord) -> Vec<&str> {
    record.machines.iter().map(|machine| machine.name.as_str()).collect()
}

#[test]
fn nothing_asked_is_the_walkthroughs_four() {
    let mut record = fresh();
    apply(ClusterSpec::default(), &mut record).unwrap();
    assert_eq!(names(&record), ["manager1", "worker1", "worker2", "worker3"]);
}

#[test]
fn asking_again_for_nothing_changes_nothing() {
    let mut record = fresh();
    apply(asking(Some(3), Some(2)), &mut record).unwrap();
    let before = names(&record).into_iter().map(str::to_owned).collect::<Vec<_>>();
    apply(ClusterSpec::default(), &mut record).unwrap();
    assert_eq!(names(&record), before);
}

#[test]
fn an_impossible_spec_is_refused_with_its_reason() {
    let error = |spec: ClusterSpec, record: &mut ClusterRecord| {
        apply(spec, record).unwrap_err().to_string()
    };
    assert!(error(asking(Some(0), None), &mut fresh()).contains("at least one manager"));
    assert!(error(asking(Some(1), Some(100)), &mut fresh()).contains("100 machines"));
    assert!(error(asking(Some(usize::MAX), Some(2)), &mut fresh()).contains("100 machines"));
    let mut record = fresh();
    apply(asking(Some(1), Some(3)), &mut record).unwrap();
    assert!(error(asking(None, Some(2)), &mut record).contains("has 3 workers"));
    let other = ClusterSpec { driver: Some(DriverKind::Container), ..Default::default() };
    assert!(error(other, &mut record).contains("cannot change to container"));
    record.subnet = Some("192.168.99.0/24".parse().unwrap());
    let other =
        ClusterSpec { subnet: Some("192.168.98.0/24".parse().unwrap()), ..Default::default() };
    assert!(error(other, &mut record).contains("192.168.99.0/24"));
}

#[test]
fn machines_that_were_never_made_bind_nothing() {
    let nothing = BTreeSet::new();
    let mut record = fresh();
    let first = ClusterSpec {
        driver: Some(DriverKind::Container),
        nodes: Nodes::Count { managers: Some(3), workers: Some(3) },
        size: Size { memory: Some(5 << 20), ..Size::default() },
        publish: vec!["80".parse().unwrap()],
        ..ClusterSpec::default()
    };
    first.apply_to(&mut record, &nothing).unwrap();
    record.subnet = Some("192.168.99.0/24".parse().unwrap());

    let second = ClusterSpec {
        nodes: Nodes::Count { managers: Some(1), workers: Some(0) },
        subnet: Some("192.168.98.0/24".parse().unwrap()),
        size: Size { memory: Some(512 << 20), ..Size::default() },
        publish: vec!["80:81".parse().unwrap()],
        ..ClusterSpec::default()
    };
    second.apply_to(&mut record, &nothing).unwrap();
    assert_eq!(names(&record), ["manager1"]);
    assert_eq!(record.size, second.size);
    assert_eq!(record.subnet, None, "the other network does not exist yet");
    assert_eq!(record.publish, second.publish);

    let third = ClusterSpec { driver: Some(DriverKind::Qemu), ..ClusterSpec::default() };
    third.apply_to(&mut record, &nothing).unwrap();
    assert_eq!(record.driver, DriverKind::Qemu);
    assert_eq!((record.size, &*record.publish), (Size::default(), [].as_slice()));
    assert_eq!(names(&record), ["manager1"], "what is left out stays as selected");
}

#[test]
fn machines_that_were_made_bind_what_they_have_and_no_more() {
    let mut record = fresh();
    apply(asking(Some(1), Some(3)), &mut record).unwrap();
    let made: BTreeSet<MachineName> =
        ["manager1", "worker2"].map(|name| name.parse().unwrap()).into();
    let error = |spec: ClusterSpec, record: &mut ClusterRecord| {
        let before = record.clone();
        let error = spec.apply_to(record, &made).unwrap_err().to_string();
        assert_eq!(*record, before, "a refused request changes nothing");
        error
    };
    let sized =
        ClusterSpec { size: Size { cpus: Some(1), ..Size::default() }, ..asking(None, None) };
    let said = error(sized, &mut record);
    assert!(said.contains("(manager1, worker2)"), "{said}");
    let said = error(asking(None, Some(0)), &mut record);
    assert!(said.ends_with("has 1 worker"), "{said}");
    asking(None, Some(1)).apply_to(&mut record, &made).unwrap();
    assert_eq!(names(&record), ["manager1", "worker2"]);
    asking(None, Some(2)).apply_to(&mut record, &made).unwrap();
    assert_eq!(names(&record), ["manager1", "worker2", "worker1"]);
}

#[test]
fn no_refusal_advises_to_remove_the_cluster() {
    let mut record = fresh();
    apply(asking(Some(3), Some(3)), &mut record).unwrap();
    record.subnet = Some("192.168.99.0/24".parse().unwrap());
    let requests = [
        asking(Some(2), None),
        asking(None, Some(2)),
        ClusterSpec { driver: Some(DriverKind::Qemu), ..ClusterSpec::default() },
        ClusterSpec { subnet: Some("192.168.9.0/24".parse().unwrap()), ..ClusterSpec::default() },
        ClusterSpec { size: Size { cpus: Some(1), ..Size::default() }, ..ClusterSpec::default() },
    ];
    for request in requests {
        let advice = apply(request, &mut record).unwrap_err().advice();
        let ends_it = matches!(
            advice,
            Some(Advice::RemoveCluster(_) | Advice::GoOnRemoving(_) | Advice::All(_))
        );
        assert!(advice.is_some() && !ends_it, "{advice:?}");
    }
}

#[test]
fn machines_are_counted_by_their_roles_and_not_by_their_names() {
    let mut record = fresh();
    apply(asking(Some(1), Some(2)), &mut record).unwrap();
    record.machines[1].role = Some(Role::Manager);
    apply(asking(Some(2), Some(1)), &mut record).unwrap();
    assert_eq!(names(&record), ["manager1", "worker1", "worker2"]);
    apply(asking(Some(3), Some(2)), &mut record).unwrap();
    assert_eq!(names(&record), ["manager1", "worker1", "worker2", "manager2", "worker3"]);
}

proptest! {
    #[test]
    fn growing_keeps_every_machine_where_it_is(
        first in (1usize..10, 0usize..40),
        more in (0usize..10, 0usize..40),
    ) {
        let mut record = fresh();
        apply(asking(Some(first.0), Some(first.1)), &mut record).unwrap();
        let before = record.machines.clone();
        apply(asking(Some(first.0 + more.0), Some(first.1 + more.1)), &mut record).unwrap();
        prop_assert!(record.machines.starts_with(&before));
        let mut places: Vec<_> = record.machines.iter().map(|machine| machine.place).collect();
        places.sort_unstable();
        places.dedup();
        prop_assert_eq!(places.len(), record.machines.len());
    }
}

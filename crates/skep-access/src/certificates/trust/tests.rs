use proptest::prelude::*;
use skep_machine::DriverKind;

use super::*;
use crate::fake::roots;

fn record() -> ClusterRecord {
    let mut record = ClusterRecord::new("demo".parse().unwrap(), DriverKind::Container);
    for (place, name) in ["m1", "m2"].into_iter().enumerate() {
        record.machines.push(MachineRecord::new(name.parse().unwrap(), None, place, record.driver));
    }
    record
}

fn desired(record: &ClusterRecord, machine: usize) -> Vec<String> {
    let anchors = record.anchors_of(&record.machines[machine]);
    let mut names: Vec<_> = anchors
        .iter()
        .map(|anchor| {
            let place =
                roots().iter().position(|root| *root == anchor.certificate).unwrap_or_default();
            let registry = anchor.registry.as_ref().map(|registry| format!("@{registry}"));
            format!("{}{}", ["A", "B", "C"][place], registry.unwrap_or_default())
        })
        .collect();
    names.sort_unstable();
    names
}

fn name(root: usize, registry: Option<&Registry>) -> AnchorName {
    let fingerprint = roots()[root].fingerprint().to_owned();
    AnchorName { registry: registry.cloned(), fingerprint }
}

#[test]
fn one_machine_may_be_wished_more_or_less_than_all() {
    let mut record = record();
    let m1 = ["m1".parse().unwrap()];
    let registry: Registry = "reg:5000".parse().unwrap();
    record.add_anchors(&roots()[..2], None, MachineSelection::All);
    record.add_anchors(&roots()[2..], None, MachineSelection::These(&m1));
    record.add_anchors(&roots()[..1], Some(&registry), MachineSelection::All);
    assert_eq!(desired(&record, 0), ["A", "A@reg:5000", "B", "C"]);
    assert_eq!(desired(&record, 1), ["A", "A@reg:5000", "B"]);
    // A registry's certificate is removed without the system-wide one.
    record.remove_anchors(&[name(0, Some(&registry)), name(1, None)], MachineSelection::These(&m1));
    assert_eq!(desired(&record, 0), ["A", "C"]);
    assert_eq!(desired(&record, 1), ["A", "A@reg:5000", "B"]);
    // The record keeps all of that.
    let text = serde_json::to_string(&record).unwrap();
    assert_eq!(serde_json::from_str::<ClusterRecord>(&text).unwrap(), record);
    // An installation on all machines replaces those of single ones.
    record.add_anchors(&roots()[1..], None, MachineSelection::All);
    assert_eq!(desired(&record, 0), ["A", "B", "C"]);
    assert!(record.machines[0].certificates.is_empty());
}

proptest! {
    /// The last change of a certificate on a machine counts, in any order of changes.
    #[test]
    fn the_last_word_counts(
        words in prop::collection::vec((any::<bool>(), 0usize..3, 0usize..3, any::<bool>()), 0..20)
    ) {
        let registry: Registry = "reg".parse().unwrap();
        let mut record = record();
        let mut model: [BTreeSet<String>; 2] = Default::default();
        for (add, root, which, for_registry) in words {
            let registry = for_registry.then_some(&registry);
            let label = format!("{}{}", ["A", "B", "C"][root], if for_registry { "@reg" } else { "" });
            let names: Vec<MachineName> =
                [vec!["m1", "m2"], vec!["m1"], vec!["m2"]][which].iter().map(|name| name.parse().unwrap()).collect();
            let meant = if which == 0 { MachineSelection::All } else { MachineSelection::These(&names) };
            if add {
                record.add_anchors(&roots()[root..=root], registry, meant);
            } else {
                record.remove_anchors(&[name(root, registry)], meant);
            }
            for (place, set) in model.iter_mut().enumerate() {
                if which == 0 || which == place + 1 {
                    if add { set.insert(label.clone()); } else { set.remove(&label); }
                }
            }
        }
        for (place, set) in model.iter().enumerate() {
            prop_assert_eq!(desired(&record, place), set.iter().cloned().collect::<Vec<_>>());
        }
    }
}

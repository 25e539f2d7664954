use std::sync::LazyLock;

use proptest::prelude::*;
use skep_machine::DriverKind;

use super::*;

/// Three roots, parsed once.
pub(crate) fn roots() -> &'static [CaCertificate] {
    static ROOTS: LazyLock<[CaCertificate; 3]> =
        LazyLock::new(|| [A, B, C].map(|text| CaCertificate::from_pem(text).unwrap()));
    ROOTS.as_slice()
}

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

const A: &str = "-----BEGIN CERTIFICATE-----\n\
    MIIBADCBs6ADAgECAgEBMAUGAytlcDAQMQ4wDAYDVQQDDAVSb290QTAeFw0yMDAx\n\
    MDEwMDAwMDBaFw00OTEyMzEyMzU5NTlaMBAxDjAMBgNVBAMMBVJvb3RBMCowBQYD\n\
    K2VwAyEA5tbsHA8eYaVR6sfVtfFSjBpzAQpK4/iDoGwoR2XjakajMjAwMA8GA1Ud\n\
    EwEB/wQFMAMBAf8wHQYDVR0OBBYEFCQ1rvZuWVH59DUvwVn+M7Hrk2dPMAUGAytl\n\
    cANBAA4f/A+XtEvgVTuzS0fXs3vLrshEKpNOu0UzrHkls+PAK9i3lEzH/RdKdEmI\n\
    IdVmO13tP/sM4dEuJM2q4/Q5BwM=\n\
    -----END CERTIFICATE-----";

const B: &str = "-----BEGIN CERTIFICATE-----\n\
    MIIBADCBs6ADAgECAgECMAUGAytlcDAQMQ4wDAYDVQQDDAVSb290QjAeFw0yMDAx\n\
    MDEwMDAwMDBaFw00OTEyMzEyMzU5NTlaMBAxDjAMBgNVBAMMBVJvb3RCMCowBQYD\n\
    K2VwAyEAf3b4fWA6ko8RhWWhLIvBzrl70hli23ZN9hphNb1K7TKjMjAwMA8GA1Ud\n\
    EwEB/wQFMAMBAf8wHQYDVR0OBBYEFAEGt6AGk3w4gfxcxqUkSdotSgOKMAUGAytl\n\
    cANBAD/8h8g0lLEiO4bTcEsxc/1LEKFNJ83eMz/zK4mYrnKP9cyybh8gc0Nqr+FH\n\
    Orj+fai7/olNnqjE6S8GUEL23QU=\n\
    -----END CERTIFICATE-----";

const C: &str = "-----BEGIN CERTIFICATE-----\n\
    MIIBADCBs6ADAgECAgEDMAUGAytlcDAQMQ4wDAYDVQQDDAVSb290QzAeFw0yMDAx\n\
    MDEwMDAwMDBaFw00OTEyMzEyMzU5NTlaMBAxDjAMBgNVBAMMBVJvb3RDMCowBQYD\n\
    K2VwAyEAlkmWdNZD8pAQLhNABgmgD3QXyd6ZtVZ2JMV0bwJhzpujMjAwMA8GA1Ud\n\
    EwEB/wQFMAMBAf8wHQYDVR0OBBYEFMCwx1GAtCC+5Q9CRUIF/gs2PhbFMAUGAytl\n\
    cANBAGh7bfoscbW7XaXV6+Q+D985G5CxN/9ZllABt0+fppDuMRhCLARtaV2pUE5c\n\
    D5SHIqwyzuR1QTQOJ2xpCgxiHgk=\n\
    -----END CERTIFICATE-----";

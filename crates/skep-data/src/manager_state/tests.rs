//! With the files of a manager of Docker 26.1, whose swarm was created for this and had autolock.

use proptest::{prelude::*, test_runner::RngSeed};

use super::*;

const ARCHIVE: &[u8] = include_bytes!("fixtures/locked.tar.gz");
const UNLOCK_KEY: &str = include_str!("fixtures/unlock-key.txt");

fn read_recorded() -> ManagerState {
    ManagerState::unpack(ARCHIVE).unwrap()
}

#[test]
fn a_locked_state_moves_only_with_its_key() {
    let mut state = read_recorded();
    let (term, index) = state.position();
    assert!(state.is_locked() && index > 5 && state.node().as_str().len() == 25, "{state:?}");
    assert!(state.set_address("10.0.0.9:2377").is_err());
    for wrong in [String::new(), format!("SWMKEY-1-{}", "A".repeat(43))] {
        assert!(matches!(state.unlock(&wrong.into()), Err(RecoveryError::WrongUnlockKey)));
    }
    state.unlock(&UNLOCK_KEY.into()).unwrap();
    state.set_address("10.0.0.9:2377").unwrap();
    let copy = ManagerState::unpack(&*state.pack().unwrap()).unwrap();
    assert_eq!((copy.is_locked(), copy.position()), (false, (term, index + 1)));
}

#[test]
fn labels_change_in_a_copy() {
    let mut state = read_recorded();
    assert!(state.read_objects().is_err());
    state.unlock(&UNLOCK_KEY.into()).unwrap();
    let read = |state: &ManagerState| {
        let copy = ManagerState::unpack(&*state.pack().unwrap()).unwrap();
        copy.read_objects().unwrap().list_labels().unwrap()
    };
    assert_eq!(Vec::from_iter(read(&state).into_keys()), [state.node()]);
    for own in [&[("a", "1"), ("b", "")][..], &[("b", "2")], &[]] {
        let own = own.iter().map(|&(key, value)| (key.into(), value.into())).collect();
        let labels = NodeLabels::from([(state.node(), own)]);
        state.set_labels(&labels).unwrap();
        assert_eq!(read(&state), labels);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn labels_are_read_as_they_were_written(own in prop::collection::btree_map(".{0,8}", ".{0,60}", 0..4)) {
        let node = NodeId::new("n");
        let mut objects = StoredObjects::default();
        // An action with a node that has only this ID.
        objects.apply(&[0x12, 5, 0x12, 3, 0x0a, 1, b'n']).unwrap();
        let labels = NodeLabels::from([(node, own)]);
        objects.apply(&objects.request_labels(&labels).unwrap()).unwrap();
        prop_assert_eq!(objects.list_labels(), Some(labels));
    }

    #[test]
    fn a_partly_written_log_ends_at_a_complete_frame(cut: prop::sample::Index, zeros in 0..9000usize) {
        let state = read_recorded();
        let whole = &state.files[&state.log];
        let written = &whole[..cut.index(whole.len())];
        let length = LogEnd::default().read_file(&[written, &vec![0; zeros]].concat()).unwrap();
        prop_assert!(length <= written.len() + 16);
        prop_assert_eq!(LogEnd::default().read_file(&whole[..length]).unwrap(), length);
    }

    #[test]
    fn garbage_inside_a_log_is_found(at: prop::sample::Index, garbage: [u8; 32]) {
        let mut state = read_recorded();
        let log = state.files.get_mut(&state.log).unwrap();
        let at = at.index(log.len() / 2);
        log[at..at + 32].copy_from_slice(&garbage);
        prop_assert!(LogEnd::default().read_file(log).is_err());
    }
}

proptest! {
    #[test]
    fn any_log_is_read_or_refused(size in 0..70u64, frames: Vec<u8>) {
        let log = [&size.to_le_bytes()[..], &frames].concat();
        prop_assert!(LogEnd::default().read_file(&log).unwrap_or_default() <= log.len());
    }

    #[test]
    fn any_objects_are_read_or_refused(bytes in prop::collection::vec(0..32u8, 0..64)) {
        let mut objects = StoredObjects::of_snapshot(&bytes).unwrap_or_default();
        let _ = objects.apply(&bytes);
        prop_assert!(objects.list_labels().unwrap_or_default().len() <= bytes.len());
        prop_assert!(read_snapshot_file(&bytes).is_none_or(|(_, data)| data.len() < bytes.len()));
        let requests = list_requests([&bytes[..]].into_iter(), 0).unwrap_or_default();
        prop_assert!(requests.concat().len() <= bytes.len());
    }
}

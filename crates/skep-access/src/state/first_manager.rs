//! Selects the swarm for the machines of a cluster: one that some of them are in, or a new one. A
//! pure decision from the known state of each machine, repeated whenever a machine responds.
//!
//! ```text
//!  a machine that existed before has not responded yet ────────► wait
//!  managers of two swarms ─────────────────────────────────────► refuse
//!  a manager with a quorum ────────────────────────────────────► join through it
//!  managers without a quorum ──────────────────────────────────► wait for their quorum
//!  a locked node, a machine that cannot be queried, or a worker
//!  without managers: one may have the state of a swarm ────────► refuse
//!  otherwise, once the first manager on record has responded ──► initialize a new swarm
//! ```
//!
//! A new swarm beside a working one would cost the user the first, so every doubt is a refusal.

use skep_model::MachineName;

use crate::swarms::SwarmConflict;

/// What is known of a machine while its cluster starts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Seen {
    /// It has not responded yet. If it existed before, it may be a node of a swarm.
    Awaited { existed: bool },
    /// It has responded, and this is its membership.
    Here(Part),
    /// It will not respond. If it existed before, it may still be a node.
    GaveUp { existed: bool },
}

/// The membership of a machine's engine in a swarm.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Part {
    Outside,
    /// A manager of this swarm, which has a quorum.
    Manager {
        swarm: String,
    },
    /// A manager without a quorum.
    NoQuorum,
    /// A node that needs the unlock key.
    Locked,
    /// A worker, or a manager that has not started.
    Node,
}

/// The swarm that machines join, or why none is chosen.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// Not decidable yet.
    Wait,
    /// Join through the machine at this place.
    Join(usize),
    /// Join through the machine at this place, once its swarm has a quorum.
    AwaitQuorum(usize),
    /// Initialize a new swarm on the machine at this place.
    Found(usize),
    Refuse(SwarmConflict),
}

/// Decides from the machines in the record's order, with whether each should be a manager.
/// `replace` allows a new swarm in place of one without managers.
pub fn choose_swarm(machines: &[(MachineName, bool, Seen)], replace: bool) -> Decision {
    let named = |wanted: &dyn Fn(&Seen) -> bool| -> Vec<MachineName> {
        let machines = machines.iter().filter(|(_, _, seen)| wanted(seen));
        machines.map(|(name, _, _)| name.clone()).collect()
    };
    if machines.iter().any(|(_, _, seen)| *seen == Seen::Awaited { existed: true }) {
        return Decision::Wait;
    }
    let managers: Vec<(usize, &String)> = machines
        .iter()
        .enumerate()
        .filter_map(|(place, (_, _, seen))| match seen {
            Seen::Here(Part::Manager { swarm }) => Some((place, swarm)),
            _ => None,
        })
        .collect();
    if let Some((first, swarm)) = managers.first() {
        if managers.iter().all(|(_, other)| other == swarm) {
            // A manager that is recorded as a worker is being demoted.
            let stays = managers.iter().map(|(place, _)| *place).find(|place| machines[*place].1);
            return Decision::Join(stays.unwrap_or(*first));
        }
        let each = managers.iter().map(|(place, id)| (machines[*place].0.clone(), (*id).clone()));
        return Decision::Refuse(SwarmConflict::Several(each.collect()));
    }
    let place =
        |part: Part| machines.iter().position(|(_, _, seen)| *seen == Seen::Here(part.clone()));
    if let Some(place) = place(Part::NoQuorum) {
        return Decision::AwaitQuorum(place);
    }
    let locked = named(&|seen| *seen == Seen::Here(Part::Locked));
    if !locked.is_empty() {
        return Decision::Refuse(SwarmConflict::Locked(locked));
    }
    let unasked = named(&|seen| *seen == Seen::GaveUp { existed: true });
    if !unasked.is_empty() {
        return Decision::Refuse(SwarmConflict::Unasked(unasked));
    }
    let nodes = named(&|seen| *seen == Seen::Here(Part::Node));
    if !nodes.is_empty() && !replace {
        return Decision::Refuse(SwarmConflict::ManagersAway(nodes));
    }
    let mut candidates = machines.iter().enumerate().filter(|(_, (_, manager, seen))| {
        *manager && !matches!(seen, Seen::GaveUp { .. } | Seen::Here(Part::Node))
    });
    match candidates.next() {
        Some((place, (_, _, Seen::Here(Part::Outside)))) => Decision::Found(place),
        // A new manager that comes first in the record is waited for, because users look for that
        // name. Later ones are not.
        Some(_) => Decision::Wait,
        None => Decision::Refuse(SwarmConflict::NoManager),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const FRESH: Seen = Seen::Awaited { existed: false };
    const OUTSIDE: Seen = Seen::Here(Part::Outside);
    const LOST: Seen = Seen::GaveUp { existed: true };

    fn manager(swarm: &str) -> Seen {
        Seen::Here(Part::Manager { swarm: swarm.into() })
    }

    fn machines(seen: &[(bool, Seen)]) -> Vec<(MachineName, bool, Seen)> {
        let named = |(number, (manager, seen)): (usize, &(bool, Seen))| {
            (format!("m{number}").parse().unwrap(), *manager, seen.clone())
        };
        seen.iter().enumerate().map(named).collect()
    }

    fn decided(seen: &[(bool, Seen)]) -> Decision {
        choose_swarm(&machines(seen), false)
    }

    fn names(names: &[&str]) -> Vec<MachineName> {
        names.iter().map(|name| name.parse().unwrap()).collect()
    }

    #[test]
    fn the_first_new_manager_initializes_the_swarm_without_waiting() {
        assert_eq!(decided(&[(true, FRESH), (true, OUTSIDE)]), Decision::Wait);
        let first = [(true, OUTSIDE), (true, FRESH), (false, FRESH)];
        assert_eq!(decided(&first), Decision::Found(0));
        let gave_up = Seen::GaveUp { existed: false };
        assert_eq!(decided(&[(true, gave_up.clone()), (true, OUTSIDE)]), Decision::Found(1));
        let none = [(true, gave_up), (false, OUTSIDE)];
        assert_eq!(decided(&none), Decision::Refuse(SwarmConflict::NoManager));
    }

    #[test]
    fn an_existing_swarm_is_joined_whichever_machine_manages_it() {
        let by_hand = [(false, manager("a")), (true, FRESH), (false, OUTSIDE)];
        assert_eq!(decided(&by_hand), Decision::Join(0));
        let unheard = [(true, LOST), (true, manager("a"))];
        assert_eq!(decided(&unheard), Decision::Join(1));
        let no_quorum = [(true, Seen::Here(Part::NoQuorum)), (true, LOST)];
        assert_eq!(decided(&no_quorum), Decision::AwaitQuorum(0));
    }

    #[test]
    fn two_swarms_are_shown_and_neither_is_joined() {
        let two = [(true, manager("a")), (true, manager("b")), (false, FRESH)];
        let shown = vec![("m0".parse().unwrap(), "a".into()), ("m1".parse().unwrap(), "b".into())];
        assert_eq!(decided(&two), Decision::Refuse(SwarmConflict::Several(shown)));
    }

    #[test]
    fn who_may_have_the_swarm_is_not_passed_over() {
        let locked = [(true, Seen::Here(Part::Locked)), (true, OUTSIDE)];
        assert_eq!(decided(&locked), Decision::Refuse(SwarmConflict::Locked(names(&["m0"]))));
        let silent = [(true, LOST), (true, OUTSIDE)];
        assert_eq!(decided(&silent), Decision::Refuse(SwarmConflict::Unasked(names(&["m0"]))));
        let worker = [(true, OUTSIDE), (false, Seen::Here(Part::Node))];
        assert_eq!(decided(&worker), Decision::Refuse(SwarmConflict::ManagersAway(names(&["m1"]))));
        assert_eq!(choose_swarm(&machines(&worker), true), Decision::Found(0));
    }

    fn any_seen() -> impl Strategy<Value = Seen> {
        prop_oneof![
            any::<bool>().prop_map(|existed| Seen::Awaited { existed }),
            any::<bool>().prop_map(|existed| Seen::GaveUp { existed }),
            "[ab]".prop_map(|swarm| Seen::Here(Part::Manager { swarm })),
            Just(Seen::Here(Part::Outside)),
            Just(Seen::Here(Part::NoQuorum)),
            Just(Seen::Here(Part::Locked)),
            Just(Seen::Here(Part::Node)),
        ]
    }

    proptest! {
        #[test]
        fn no_swarm_is_initialized_while_another_may_exist(
            seen in prop::collection::vec((any::<bool>(), any_seen()), 0..8),
        ) {
            if let Decision::Found(place) = decided(&seen) {
                prop_assert_eq!(&seen[place], &(true, OUTSIDE));
                for (_, other) in &seen {
                    let harmless = [OUTSIDE, FRESH, Seen::GaveUp { existed: false }];
                    prop_assert!(harmless.contains(other), "beside {:?}", other);
                }
            }
        }

        #[test]
        fn the_decision_is_made_once_all_machines_have_reported_or_failed(
            seen in prop::collection::vec((any::<bool>(), any_seen()), 0..8),
        ) {
            prop_assume!(!seen.iter().any(|(_, seen)| matches!(seen, Seen::Awaited { .. })));
            prop_assert_ne!(decided(&seen), Decision::Wait);
        }
    }
}

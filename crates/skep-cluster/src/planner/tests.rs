//! Plans lead from any state to any other, and are empty if nothing differs.

use proptest::prelude::*;
use skep_access::ClusterRecord;
use skep_machine::DriverKind;
use skep_model::{MachineName, Role, Size};
use skep_spec::{
    ClusterSpec, Nodes,
    file::{Availability, Settings},
};

use super::*;
use crate::state::Script;

/// Changes a state as the execution of a step does.
fn done(state: &mut ClusterState, step: &Step, to: &ClusterState) {
    match step.clone() {
        Step::Make { machine, role } => {
            state.machines.insert(machine, Machine { role, ..Machine::fresh() });
        }
        Step::Start { machine } | Step::Revive { machine } => {
            state.machines.get_mut(&machine).unwrap().health = Health::Node;
        }
        Step::Join { machine, role } => {
            let machine = state.machines.get_mut(&machine).unwrap();
            machine.health = Health::Node;
            machine.role = role;
        }
        Step::Renew { machine } => state.machines.get_mut(&machine).unwrap().is_due = false,
        Step::ForgetFormer { machine } => {
            state.machines.get_mut(&machine).unwrap().has_former = false;
        }
        Step::Run { machine, script } => {
            let script = Script { digest: script.clone(), name: script };
            state.machines.get_mut(&machine).unwrap().script = Some(script);
        }
        // The step names the keys that differ, but all are set.
        Step::Configure { machine, .. } => {
            state.machines.get_mut(&machine).unwrap().engine = to.machines[&machine].engine.clone();
        }
        Step::Publish { port } => drop(state.publish.insert(port)),
        Step::Trust { fingerprint, subject } => {
            state.certificates.get_or_insert_default().insert(fingerprint, subject);
        }
        Step::Distrust { fingerprint, .. } => {
            state.certificates.as_mut().unwrap().remove(&fingerprint);
        }
        Step::Promote { machine } => state.machines.get_mut(&machine).unwrap().role = Role::Manager,
        Step::Demote { machine } => state.machines.get_mut(&machine).unwrap().role = Role::Worker,
        Step::Resize { machine, to, .. } => state.machines.get_mut(&machine).unwrap().size = to,
        Step::Availability { machine, to } => {
            state.machines.get_mut(&machine).unwrap().availability = Some(to);
        }
        Step::Labels { machine, set, unset } => {
            let labels = state.machines.get_mut(&machine).unwrap().labels.get_or_insert_default();
            labels.retain(|key, _| !unset.contains(key));
            labels.extend(set);
        }
        Step::Set { name: "autolock", to } => state.settings.autolock = to.parse().ok(),
        Step::Set { name: "task-history", to } => state.settings.task_history = to.parse().ok(),
        Step::MakeRegistry => state.registry = Some(true),
        Step::RemoveRegistry => state.registry = Some(false),
        Step::Remove { machine, .. } => drop(state.machines.remove(&machine)),
        other => panic!("no test makes {other:?}"),
    }
}

fn labels() -> impl Strategy<Value = BTreeMap<String, String>> {
    prop::collection::btree_map("[ab]", "[xy]", 0..3)
}

/// Any state that can be observed.
fn found() -> impl Strategy<Value = ClusterState> {
    let availability =
        prop::sample::select(vec![Availability::Active, Availability::Pause, Availability::Drain]);
    let health = prop::sample::select(vec![
        Health::Off,
        Health::Silent,
        Health::Outside,
        Health::Node,
        Health::Node,
    ]);
    let state = (health, any::<(bool, bool)>(), any::<bool>());
    let inner = (labels(), prop::option::of("[st]"));
    let machine = (state, availability, labels(), 1u32..3, inner).prop_map(
        |((health, (is_due, has_former), manages), availability, labels, cpus, inner)| Machine {
            health,
            is_due,
            has_former,
            engine: Some(inner.0.into_iter().map(|(key, value)| (key, value.into())).collect()),
            script: inner.1.map(|script| Script { digest: script.clone(), name: script }),
            role: if manages { Role::Manager } else { Role::Worker },
            availability: Some(availability),
            labels: Some(labels),
            size: Size { cpus: Some(cpus), ..Size::default() },
        },
    );
    let machines = prop::collection::btree_map("[a-e]", machine, 0..5);
    let certificates = prop::collection::btree_set("[0-3]", 0..3);
    (
        machines,
        certificates,
        prop::collection::btree_set(80u16..83, 0..3),
        any::<(bool, bool, u8)>(),
    )
        .prop_map(|(machines, certificates, ports, (registry, autolock, history))| {
            ClusterState {
                is_given_up: false,
                lacks_leader: false,
                driver: None,
                leftovers: BTreeSet::new(),
                machines: machines
                    .into_iter()
                    .map(|(name, machine)| (name.parse().unwrap(), machine))
                    .collect(),
                publish: ports.iter().map(|port| port.to_string().parse().unwrap()).collect(),
                certificates: Some(
                    certificates.into_iter().map(|one| (one.clone(), one)).collect(),
                ),
                settings: Settings {
                    autolock: Some(autolock),
                    task_history: Some(history.into()),
                    ..Settings::default()
                },
                registry: Some(registry),
            }
        })
}

/// Turns a state into a desired one: all machines are nodes, ports are only added, and completed scripts stay.
fn wanted(mut state: ClusterState, found: &ClusterState) -> ClusterState {
    for (name, machine) in &mut state.machines {
        machine.health = Health::Node;
        machine.is_due = false;
        machine.has_former = false;
        let before = found.machines.get(name).and_then(|there| there.script.clone());
        machine.script = machine.script.take().or(before);
    }
    state.publish.extend(&found.publish);
    state
}

proptest! {
    #[test]
    fn a_plan_leads_from_any_state_to_any_other(from in found(), to in found()) {
        let to = wanted(to, &from);
        let mut state = from.clone();
        for step in plan_steps(&from, &to) {
            done(&mut state, &step, &to);
        }
        // A new machine has its size and its engine's settings from the start.
        for (name, machine) in &to.machines {
            if !from.machines.contains_key(name) {
                let new = state.machines.get_mut(name).unwrap();
                new.size = machine.size;
                new.engine = machine.engine.clone();
            }
        }
        prop_assert_eq!(&state, &to);
        prop_assert_eq!(plan_steps(&to, &to), []);
    }

    #[test]
    fn what_is_not_said_is_left_alone(from in found()) {
        let mut silent = wanted(from.clone(), &from);
        for machine in silent.machines.values_mut() {
            let role = machine.role;
            *machine = Machine { role, availability: None, labels: None, ..Machine::fresh() };
        }
        silent = ClusterState { publish: BTreeSet::new(), certificates: None, registry: None, settings: Settings::default(), ..silent };
        let steps = plan_steps(&from, &silent);
        let repairs = |step: &Step| {
            matches!(
                step,
                Step::Start { .. }
                    | Step::Revive { .. }
                    | Step::Join { .. }
                    | Step::Renew { .. }
                    | Step::ForgetFormer { .. }
            )
        };
        prop_assert!(steps.iter().all(repairs), "{:?}", steps);
    }

    /// In between, a swarm never has fewer managers than before or afterwards, whichever is less.
    #[test]
    fn managers_come_before_others_go(from in found(), to in found()) {
        let to = wanted(to, &from);
        let managers = |state: &ClusterState| {
            let nodes = state.machines.values().filter(|machine| machine.health != Health::Outside);
            nodes.filter(|machine| machine.role == Role::Manager).count()
        };
        let fewest = managers(&from).min(managers(&to));
        let mut state = from.clone();
        for step in plan_steps(&from, &to) {
            done(&mut state, &step, &to);
            prop_assert!(managers(&state) >= fewest);
        }
    }
}

/// Parts of cluster files, and of invalid ones.
const PIECES: [&str; 24] = [
    "\n",
    "[[node]]\n",
    "[machine]\n",
    "[machine.engine]\n",
    "[swarm]\n",
    "[stack.a]\n",
    "name = \"a\"\n",
    "role = \"manager\"\n",
    "count = 3\n",
    "count = -1\n",
    "memory = \"1G\"\n",
    "memory = 99999999999999999999\n",
    "driver = \"ssh\"\n",
    "host = \"a@b:22\"\n",
    "mounts = [\"a:/b\"]\n",
    "labels = { a = \"\" }\n",
    "mtu = 1\n",
    "engine = { debug = true }\n",
    "address-pool = [\"10.0.0.0/8\"]\n",
    "certificate-expiry = \"1d\"\n",
    "= ",
    "\"",
    "\u{0}\u{1b}[31m",
    "é",
];

proptest! {
    /// Any text is rejected with an error, or it is a file that can be written and read without changes, and
    /// for which there is a plan.
    #[test]
    fn no_file_is_too_much_for_the_parser_or_the_planner(
        pieces in prop::collection::vec(prop::sample::select(PIECES.to_vec()), 0..16),
        noise in ".{0,12}",
        place in any::<prop::sample::Index>(),
        whole in any::<bool>(),
    ) {
        let mut text: String = if whole { skep_spec::file::STARTER.into() } else { pieces.concat() };
        let places: Vec<usize> = text.char_indices().map(|(place, _)| place).collect();
        if !places.is_empty() && noise.len() % 3 != 0 {
            text.insert_str(*place.get(&places), &noise);
        }
        match skep_spec::file::File::parse(&text) {
            Err(error) => prop_assert!(!error.to_string().is_empty()),
            Ok(file) => {
                let edited = skep_spec::file::Editor::parse(&text).unwrap().to_string();
                prop_assert_eq!(&skep_spec::file::File::parse(&edited).unwrap(), &file, "{}", edited);
                #[expect(deprecated, reason = "released functions keep working")]
                let written = file.to_text().unwrap();
                prop_assert_eq!(&skep_spec::file::File::parse(&written).unwrap(), &file, "{}", written);
                let nodes = file.nodes().unwrap();
                let count = nodes.len();
                let mut spec = ClusterSpec::default();
spec.nodes =  Nodes::Exactly(nodes);
spec.swarm =  file.swarm;
                let new = "lab".parse().unwrap();
                let nothing = ClusterState::default();
                let record = ClusterRecord::new(new, DriverKind::Container);
                let steps = plan_steps(&nothing, &ClusterState::of_spec(&spec, &record, &nothing));
                let made = steps.iter().filter(|step| matches!(step, Step::Make { .. }));
                prop_assert_eq!(made.count(), count);
            }
        }
    }
}

#[test]
fn steps_say_what_they_cost() {
    let machine: MachineName = "worker1".parse().unwrap();
    let size = |memory: u64| Size { memory: Some(memory << 30), ..Size::default() };
    let every = [
        Step::Make { machine: machine.clone(), role: Role::Worker },
        Step::Trust { fingerprint: "ab".into(), subject: "CN=Bees".into() },
        Step::Resize {
            machine: machine.clone(),
            from: size(1),
            to: size(2),
            driver: Some(DriverKind::Qemu),
        },
        Step::Resize {
            machine: machine.clone(),
            from: Size::default(),
            to: size(2),
            driver: Some(DriverKind::Container),
        },
        Step::Availability { machine: machine.clone(), to: Availability::Drain },
        Step::Labels {
            machine: machine.clone(),
            set: [("zone".to_owned(), "a".to_owned())].into(),
            unset: ["old".to_owned()].into(),
        },
        Step::Revive { machine: machine.clone() },
        Step::Join { machine: machine.clone(), role: Role::Worker },
        Step::Renew { machine: machine.clone() },
        Step::ForgetFormer { machine: machine.clone() },
        Step::Run { machine: machine.clone(), script: "setup.sh".into() },
        Step::Configure {
            machine: machine.clone(),
            keys: ["debug".to_owned(), "mtu".into()].into(),
        },
        Step::Set { name: "task-history", to: "3".into() },
        Step::Stack { stack: "shop".into(), changes: vec!["update service web".into()] },
        Step::Remove { machine, role: Role::Worker },
    ];
    let line = |step: &Step| format!("{step} [{:?}: {}]", step.cost(), step.consequence());
    insta::assert_snapshot!(every.iter().map(line).collect::<Vec<_>>().join("\n"));
}

#[test]
fn a_skipped_host_keeps_only_the_steps_that_a_manager_can_take() {
    let [down, other]: [MachineName; 2] = ["web1", "web2"].map(|name| name.parse().unwrap());
    let load = |machines| Step::Image { image: "app".into(), machines };
    let run = |machine| Step::Run { machine, script: "setup.sh".into() };
    let drain = Step::Availability { machine: down.clone(), to: Availability::Drain };
    let mut steps = vec![
        Step::Start { machine: down.clone() },
        run(down.clone()),
        run(other.clone()),
        drain.clone(),
        load(vec![down.clone()]),
        load(vec![down.clone(), other.clone()]),
    ];
    skip_hosts(&mut steps, &[down]);
    assert_eq!(steps, [run(other.clone()), drain, load(vec![other])]);
}

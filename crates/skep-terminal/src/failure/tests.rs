//! How failures end on the screen.

use skep_guest::GuestError;
use skep_model::Check;

use super::*;

#[test]
fn an_invalid_filter_is_named_with_its_flag() {
    let filters = ["size=9".to_owned()];
    let error = crate::filters::parse(&filters, &crate::filters::OBJECTS).unwrap_err();
    let failure = Failure::from(error);
    assert_eq!(failure.exit, Exit::Usage);
    assert_eq!(
        failure.render(Persona::Skep, false),
        "error: --filter size=9: unknown filter\n  fix: use KEY=VALUE with one of id, label, name\n"
    );
}

#[test]
fn a_failure_says_what_why_and_what_to_do() {
    let failures = vec![MachineFailure {
        machine: "worker1".parse().unwrap(),
        error: ClusterError::Request { reason: "the engine does not answer".into() },
    }];
    let failure =
        Failure::from(ClusterError::Partly { failures, of: 4 }).with_fix("resume with `skep up`");
    assert_eq!(failure.exit, Exit::Partly);
    insta::assert_snapshot!(failure.render(Persona::Skep, false), @r"
    error: worker1 is not ready
      because: worker1: the engine does not answer
      fix: resume with `skep up`
    ");
}

#[test]
fn docker_machine_says_it_without_a_prefix() {
    let chain = Failure { causes: vec!["b".into(), "c".into()], ..Failure::failed("a") };
    let text = chain.with_fix("repair it").render(Persona::DockerMachine, true);
    assert_eq!(text, "a: b: c\nrepair it\n");
    let list = Failure::failed("a").listing(vec!["b", "c\nd"]);
    assert_eq!(list.render(Persona::DockerMachine, true), "a\n  b\n  c\n  d\n");
    let gone = Failure::from(ClusterError::NoSuchMachine { machine: "web1".into() });
    assert_eq!(
        gone.render(Persona::DockerMachine, false),
        "Docker machine \"web1\" does not exist. Use \"docker-machine ls\" to list machines. \
         Use \"docker-machine create\" to add a new one.\n"
    );
}

#[test]
fn a_program_reads_the_same_as_a_person() {
    let failure = Failure::failed("no \"bees\"").with_fix("look\nelsewhere");
    let line = failure.to_json();
    assert_eq!(line.lines().count(), 1);
    let read: serde_json::Value = serde_json::from_str(&line).unwrap();
    assert_eq!(read["exit"], 1);
    assert_eq!(read["message"], "no \"bees\"");
    assert_eq!(read["fix"], "look\nelsewhere");
}

#[test]
fn a_cluster_of_which_nothing_is_ready_has_failed() {
    let failures = vec![MachineFailure {
        machine: "manager1".parse().unwrap(),
        error: ClusterError::Request { reason: "no".into() },
    }];
    assert_eq!(Failure::from(ClusterError::Partly { failures, of: 1 }).exit, Exit::Failed);
}

#[test]
fn a_refused_preflight_names_each_fix() {
    let error = ClusterError::Preflight {
        driver: "container".into(),
        checks: vec![
            Check::pass("disk space", "plenty"),
            Check::fail("Docker Engine", "connection refused", "start it"),
        ],
    };
    let failure = Failure::from(error);
    assert_eq!(failure.exit, Exit::Preflight);
    insta::assert_snapshot!(failure.render(Persona::Skep, false), @r"
    error: checks of driver container failed; nothing was changed
      because: Docker Engine: connection refused
          fix: start it
    ");
}

#[test]
fn what_an_error_lists_is_not_lost_below_another_one() {
    let checks = vec![
        Check::pass("host", "answers"),
        Check::fail("SSH key", "locked: it has a passphrase", "name another one"),
        Check::fail("disk", "is full", ""),
    ];
    let preflight = |checks: &Vec<Check>| ClusterError::Preflight {
        driver: "ssh".into(),
        checks: checks.clone(),
    };
    let failed = |machine: &str, error| MachineFailure { machine: machine.parse().unwrap(), error };
    let silent = || ClusterError::Silent { within: std::time::Duration::from_secs(5) };
    let lost = || GuestError::Lost { machine: "a".into(), what: "a command".into() };
    let failures = vec![
        failed("web1", preflight(&checks)),
        failed("web2", ClusterError::Partly { of: 1, failures: vec![failed("b", silent())] }),
        // Its name is in the text of the first by chance, and in the second as its name.
        failed("a", silent()),
        failed("a", lost().into()),
    ];
    let failure = Failure::from(ClusterError::Partly { failures, of: 9 });
    insta::assert_snapshot!(failure.render(Persona::Skep, false), @r"
    error: 4 machines are not ready: web1, web2, a, a
      because: web1: SSH key: locked: it has a passphrase; name another one; disk: is full
      because: web2: b: no answer within 5 s
      because: a: no answer within 5 s
      because: the connection to a was lost during a command; the result is unknown
      fix: `skep status` shows details, `skep up` repairs it
    ");
}

#[test]
fn no_advice_for_a_manager_that_cannot_be_asked_lets_it_go() {
    let tried = |state: &str, error: &str| {
        let local =
            serde_json::from_value(serde_json::json!({"LocalNodeState": state, "Error": error}));
        let machine: MachineName = "manager1".parse().unwrap();
        let error =
            ClusterError::NotManager { machine: machine.clone(), local: Box::new(local.unwrap()) };
        let tried = vec![MachineFailure { machine, error }];
        let error = ClusterError::NoManager { name: "lab".parse().unwrap(), tried };
        Failure::from(error).render(Persona::Skep, false)
    };
    let expired =
        "Swarm certificates have expired. To replace them, leave the swarm and join again.";
    let texts = [
        tried("locked", ""),
        tried("pending", ""),
        tried("error", "no route"),
        tried("error", expired),
    ];
    for text in &texts {
        assert!(!text.contains("leave") && !text.contains("skep down"), "{text}");
    }
    insta::assert_snapshot!(texts.concat(), @r"
    error: no manager of cluster lab responds
      because: manager1 is locked: it needs the swarm's unlock key
      fix: unlock with `skep swarm unlock --name lab manager1`, then run the command again
    error: no manager of cluster lab responds
      because: manager1 has not found its swarm's managers yet (state pending)
      fix: start the swarm's other managers with `skep machine start`; `skep status --name lab` shows the state of each machine
    error: no manager of cluster lab responds
      because: manager1 failed to take part in its swarm: no route
      fix: start the swarm's other managers with `skep machine start`; `skep status --name lab` shows the state of each machine
    error: no manager of cluster lab responds
      because: manager1 failed to take part in its swarm: the node's certificates have expired
      fix: to keep the swarm, renew the certificates with `skep swarm recover --name lab`; `skep up --name lab --new-swarm` replaces it with an empty one
    ");
}

#[test]
fn an_error_after_changes_is_partial_unless_it_has_its_own_code() {
    let exit = |exit, changed| Failure::partly(Failure::new(exit, "no"), changed).exit;
    for nothing_changed in [Exit::Failed, Exit::Usage, Exit::Preflight] {
        assert_eq!(exit(nothing_changed, 0), nothing_changed);
        assert_eq!(exit(nothing_changed, 1), Exit::Partly);
    }
    assert_eq!(exit(Exit::Interrupted, 1), Exit::Interrupted);
    assert_eq!(exit(Exit::NotConverged, 1), Exit::NotConverged);
}

#[test]
fn cancelled_at_any_depth_is_interrupted() {
    let deep = ClusterError::Partly {
        failures: vec![MachineFailure {
            machine: "worker1".parse().unwrap(),
            error: ClusterError::Machine(MachineError::Cancelled),
        }],
        of: 1,
    };
    assert_eq!(Failure::from(deep).exit, Exit::Interrupted);
}

#[test]
fn advice_is_not_lost_on_the_way_to_the_screen() {
    let machine: MachineName = "worker1".parse().unwrap();
    let gone = || MachineError::NoSuchMachine { machine: machine.clone() };
    let failed = |error: ClusterError| vec![MachineFailure { machine: machine.clone(), error }];
    let refused = || {
        let reason = Reason::new("there is no way", Advice::ListMachines);
        ClusterError::Request { reason }
    };
    let left = skep_machine::Leftover {
        resource: skep_store::Resource::new("network", "demo"),
        source: MachineError::Host {
            action: "look at it".into(),
            reason: Reason::new("its record is gone", Advice::WriteAgain),
        },
    };
    let errors = [
        refused(),
        gone().into(),
        ClusterError::Partly { failures: failed(gone().into()), of: 2 },
        ClusterError::NoManager { name: "demo".parse().unwrap(), tried: failed(refused()) },
        ClusterError::Leftovers { name: "demo".parse().unwrap(), left: vec![left] },
        ClusterError::Guarded {
            reason: Reason::new("it comes back locked", Advice::NoteUnlockKey),
            fix: Advice::First(vec![Advice::Start(vec![machine.clone()])]),
        },
    ];
    let failures = errors.map(Failure::from);
    let texts = |persona| failures.iter().map(move |one| one.render(persona, false));
    insta::assert_snapshot!(texts(Persona::Skep).collect::<String>());
    insta::assert_snapshot!(texts(Persona::DockerMachine).collect::<String>());
    let lines = failures.iter().map(Failure::to_json).collect::<String>();
    insta::assert_snapshot!(lines);
}

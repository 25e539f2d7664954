//! Which machines lack a CA certificate, or do not trust a server.

use skep_cluster::{Cluster, certificates::trust};
use skep_guest::certificate::{Handshake, Verification};
use skep_model::{MachineName, MachineState};
use skep_pki::Server;

use crate::{advice::name_option, failure::Failure, session::Session};

/// Lists stopped machines, which get the change when they start.
pub fn say_off(session: Session<'_>, off: &[(MachineName, MachineState)]) {
    for (machine, state) in off {
        let text = match state {
            MachineState::Absent => "does not exist; will be updated when it is created".to_owned(),
            state => {
                format!("is {}; will be updated when it starts", state.to_string().to_lowercase())
            }
        };
        session.events.warn(machine, text);
    }
}

/// Lists machines that were not queried because they are off, and those with outdated certificates.
pub fn say_behind(session: Session<'_>, cluster: &Cluster, off: &[(MachineName, MachineState)]) {
    for (machine, state) in off {
        let state = state.to_string().to_lowercase();
        session.events.warn(machine, format!("is {state} and was skipped"));
    }
    for behind in trust::outdated_machines(cluster.home(), cluster.record()) {
        let name = &behind.machine;
        if off.contains(&(name.clone(), MachineState::Absent)) {
            continue;
        }
        let takes = if off.iter().any(|(machine, _)| machine == name) {
            format!("update it with `skep machine start {name}`")
        } else {
            format!("update it with `skep up{}`", name_option(&cluster.record().name))
        };
        session.events.warn(name, format!("{behind}; {takes}"));
    }
}

/// Fails unless all machines trust the server.
pub fn explain_verifications(
    server: &Server,
    answers: &[(MachineName, Verification)],
) -> Result<(), Failure> {
    if answers.iter().all(|(_, verification)| verification.passed()) {
        return Ok(());
    }
    let unreachable = |(_, verification): &(MachineName, Verification)| {
        matches!(verification.machine, Handshake::Unreachable { .. })
    };
    if answers.iter().any(unreachable) {
        return Err(Failure::failed(format!("some machines cannot reach {server}"))
            .with_fix("choose a reachable server with --server HOST:PORT"));
    }
    Err(Failure::failed(format!("some machines do not trust {server}")).with_fix(
        "install the root certificate of the server's chain with `skep cert install FILE`",
    ))
}

/// Warns of engines that trust less than their machines.
pub fn warn_of_restarts(session: Session<'_>, answers: &[(MachineName, Verification)]) {
    for (machine, verification) in answers {
        if verification.restart_due {
            let text = "its engine has not loaded the latest root certificates: run `skep cert \
                        install` again, or restart the engine";
            session.events.warn(machine, text);
        }
    }
}

//! Finds the causes of an error: the chain of its sources, and the errors that it lists.

use std::error::Error;

use skep_cluster::{ClusterError, MachineFailure};
use skep_guest::{GuestError, adopt::AdoptError};
use skep_machine::MachineError;
use skep_model::{Check, Reason, Verdict};
use skep_service::stack::{Fault, Obstacle, StackError};

use crate::{advice, persona::Persona};

/// The independent errors that an error lists.
pub(super) enum Listed {
    /// Each has a fix of its own.
    Checks(Vec<Reason>),
    Others(Vec<Reason>),
}

/// Calls `ask` for an error, its causes and the errors that it lists, until one has a result.
pub(super) fn find_in_causes<T>(
    error: &(dyn Error + 'static),
    ask: fn(&(dyn Error + 'static)) -> Option<T>,
) -> Option<T> {
    let of_machines = || {
        let failures = error.downcast_ref().and_then(machine_failures)?;
        failures.iter().find_map(|failure| find_in_causes(&failure.error, ask))
    };
    // A transparent error has the sources of the inner one.
    let shown = || match error.downcast_ref()? {
        ClusterError::Machine(error) => ask(error),
        ClusterError::Guest(error) => ask(error),
        ClusterError::Host(error) => ask(error),
        ClusterError::Stack(error) => ask(error),
        _ => None,
    };
    ask(error).or_else(shown).or_else(|| find_in_causes(error.source()?, ask)).or_else(of_machines)
}

/// The machines that an error lists.
fn machine_failures(error: &ClusterError) -> Option<&[MachineFailure]> {
    match error {
        ClusterError::Partly { failures, .. }
        | ClusterError::NotRemoved { failures, .. }
        | ClusterError::NoSwarm { failures, .. }
        | ClusterError::NoManager { tried: failures, .. } => Some(failures),
        _ => None,
    }
}

/// The errors in a list; `None` for other errors.
pub(super) fn listed_errors(error: &(dyn Error + 'static)) -> Option<Listed> {
    if let Some(error) = error.downcast_ref::<StackError>() {
        return listed_by_stack(error);
    }
    let error: &ClusterError = error.downcast_ref()?;
    if let Some(failures) = machine_failures(error) {
        return Some(Listed::Others(failures.iter().map(machine_line).collect()));
    }
    Some(match error {
        ClusterError::Stack(error) => return listed_by_stack(error),
        ClusterError::Preflight { checks, .. } => {
            let failed = checks.iter().filter(|check| check.verdict == Verdict::Fail);
            Listed::Checks(failed.map(Check::reason).collect())
        }
        ClusterError::Leftovers { left, .. } => {
            Listed::Others(left.iter().map(|left| line_of(left)).collect())
        }
        ClusterError::Certificates(wrong) => {
            Listed::Others(wrong.iter().map(|one| one.to_string().into()).collect())
        }
        _ => return None,
    })
}

fn listed_by_stack(error: &StackError) -> Option<Listed> {
    let fault = |fault: &Fault| Reason::new(fault.to_string(), fault.fix.clone());
    let obstacle = |one: &Obstacle| Reason::new(one.problem.clone(), one.fix.clone());
    Some(match error {
        StackError::Files { faults } => Listed::Checks(faults.iter().map(fault).collect()),
        StackError::Obstacles { obstacles, .. } => {
            Listed::Checks(obstacles.iter().map(obstacle).collect())
        }
        StackError::Left { left, .. } => {
            Listed::Others(left.iter().map(|one| one.clone().into()).collect())
        }
        _ => return None,
    })
}

/// The chain of causes below an error, without those its own text already ends with.
pub(super) fn cause_chain(error: &(dyn Error + 'static)) -> Vec<Reason> {
    let mut said = format!("{error:#}");
    let mut causes = Vec::new();
    let mut next = error.source();
    while let Some(cause) = next {
        let text = format!("{cause:#}");
        if !said.contains(&text) {
            causes.push(with_list(cause));
        }
        said = text;
        next = cause.source();
    }
    causes
}

/// An error without its sources, with listed errors in the same line.
fn with_list(error: &(dyn Error + 'static)) -> Reason {
    let own = advice::reason_of(error);
    let Some(Listed::Checks(mut list) | Listed::Others(mut list)) = listed_errors(error) else {
        return own;
    };
    let all = match list.len() {
        0 => return own,
        1 => list.swap_remove(0),
        // Each error is followed by its own advice.
        _ => {
            let each = list.iter().map(|one| advice::format_reason(one, Persona::Skep));
            each.collect::<Vec<_>>().join("; ").into()
        }
    };
    match error.downcast_ref() {
        // The text of these errors only introduces the list.
        Some(ClusterError::Preflight { .. } | ClusterError::Partly { .. }) => all,
        _ => Reason {
            text: format!("{}: {}", own.text, all.text),
            advice: all.advice.or(own.advice),
        },
    }
}

/// An error with its causes, and the libraries' advice.
pub fn line_of(error: &(dyn Error + 'static)) -> Reason {
    let join = |whole: Reason, next: Reason| Reason {
        text: format!("{}: {}", whole.text, next.text),
        advice: next.advice.or(whole.advice),
    };
    cause_chain(error).into_iter().fold(with_list(error), join)
}

/// A machine's failure in one line, with its causes.
pub fn machine_line(failure: &MachineFailure) -> Reason {
    let line = line_of(&failure.error);
    if names_machine(&failure.error) {
        line
    } else {
        Reason { text: format!("{}: {}", failure.machine, line.text), ..line }
    }
}

/// Whether an error's text already names its machine. Searching the text would not work: a machine
/// may be called `a`.
fn names_machine(error: &ClusterError) -> bool {
    match error {
        ClusterError::NotMade { .. }
        | ClusterError::NotForwarded { .. }
        | ClusterError::NoNewer { .. }
        | ClusterError::NoMachine { .. }
        | ClusterError::NoSuchMachine { .. }
        | ClusterError::MachineExists { .. }
        | ClusterError::NotManager { .. } => true,
        ClusterError::Guest(error) | ClusterError::Host(AdoptError::Guest(error)) => {
            guest_names_machine(error)
        }
        ClusterError::Host(_) => true,
        ClusterError::Machine(error) => match error {
            MachineError::NoSuchMachine { .. }
            | MachineError::Driver { .. }
            | MachineError::Engine { .. }
            | MachineError::Port { .. }
            | MachineError::Localhost { .. }
            | MachineError::KeyLost { .. }
            | MachineError::Adopt(_) => true,
            MachineError::Guest(error) | MachineError::Console { source: error, .. } => {
                guest_names_machine(error)
            }
            _ => false,
        },
        _ => false,
    }
}

fn guest_names_machine(error: &GuestError) -> bool {
    !matches!(
        error,
        GuestError::BadPath { .. }
            | GuestError::BadUser { .. }
            | GuestError::BadJump { .. }
            | GuestError::Key(_)
            | GuestError::Local { .. }
    )
}

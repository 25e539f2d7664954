//! Machines in memory, in place of all SSH connections of a thread: for simulations. Needs the
//! feature `fake`.

use std::{cell::RefCell, pin::Pin, sync::Arc};

use crate::{Access, Command, obstacle::Obstacle};

/// The future status and standard output of a command; `None` if the machine is lost.
pub type Running = Pin<Box<dyn Future<Output = Option<(i32, Vec<u8>)>> + Send>>;

/// The machines of a simulation.
pub trait Machines: Send + Sync {
    /// Why a login to a machine fails now.
    fn obstacle(&self, access: &Access) -> Option<Obstacle>;

    /// Whether the machine's engine responds.
    fn has_engine(&self, access: &Access) -> bool;

    /// Runs a command in a machine.
    fn run(&self, access: &Access, command: &Command) -> Running;

    /// Whether a command prints its output at once, and then runs until its input ends, as the holder of a lock does.
    fn answers_before_input(&self, _command: &Command) -> bool {
        false
    }
}

/// Returns the program and the arguments of a command.
pub fn words_of(command: &Command) -> &[String] {
    command.words()
}

/// Returns the standard input of a command.
pub fn input_of(command: &Command) -> &[u8] {
    command.input()
}

thread_local! {
    static INSTALLED: RefCell<Option<Arc<dyn Machines>>> = const { RefCell::new(None) };
}

/// Restores the thread's connections when it is dropped.
#[derive(Debug)]
pub struct Installed(());

impl Drop for Installed {
    fn drop(&mut self) {
        INSTALLED.set(None);
    }
}

/// Sends all logins of this thread to `machines`.
#[must_use]
pub fn install(machines: Arc<dyn Machines>) -> Installed {
    INSTALLED.set(Some(machines));
    Installed(())
}

pub(crate) fn installed_machines() -> Option<Arc<dyn Machines>> {
    INSTALLED.with_borrow(Clone::clone)
}

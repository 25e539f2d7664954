//! Waits until a started machine accepts a login and its engine responds.

use std::{future::Future, time::Duration};

use skep_context::{Context, backoff};
use skep_guest::{Access, Guest, GuestError, Requirement, wait_until_ready};
use skep_model::MachineState;
use tokio::time::{Instant, sleep};

use crate::{MachineError, MachineId, Provider};

/// The shortest interval between checks whether the machine still runs.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A pause is at least this many times as long as the last check, which may compete with the guest for processors.
const PAUSE_PER_CHECK: u32 = 4;

/// Number of console lines in an error.
const LINES: usize = 12;

/// A wait for a machine, which ends early if the machine stops.
#[derive(Debug, Clone)]
pub struct Readiness<'a> {
    driver: &'a dyn Provider,
    id: MachineId,
    context: Context<'a>,
}

impl<'a> Readiness<'a> {
    /// Prepares a wait. The time limit of `context` applies to each part of it.
    pub fn new(driver: &'a dyn Provider, id: MachineId, context: Context<'a>) -> Self {
        Self { driver, id, context }
    }

    /// Logs in as soon as possible, and waits until the engine responds.
    ///
    /// # Errors
    /// [`MachineError::Ended`], [`MachineError::Console`], [`MachineError::Guest`].
    pub async fn ready(&self, access: &Access) -> Result<Guest, MachineError> {
        let guest = match self.while_it_runs(Guest::wait(access, self.context)).await? {
            Err(error @ GuestError::Unreachable { .. }) => Err(self.with_console(error).await),
            other => Ok(other?),
        }?;
        let needed = [Requirement::engine()];
        self.while_it_runs(wait_until_ready(&guest, &needed, self.context)).await??;
        Ok(guest)
    }

    /// Runs `wait` until it finishes or the machine stops.
    ///
    /// # Errors
    /// [`MachineError::Ended`].
    pub async fn while_it_runs<T>(&self, wait: impl Future<Output = T>) -> Result<T, MachineError> {
        let ended = async {
            let (begin, mut took) = (Instant::now(), Duration::ZERO);
            loop {
                sleep(backoff(POLL_INTERVAL, begin.elapsed()).max(PAUSE_PER_CHECK * took)).await;
                let asked = Instant::now();
                // An error can be temporary, so the next query decides.
                let states = self.driver.states(&self.id.cluster).await;
                took = asked.elapsed();
                let state = states.ok().map(|states| states.get(&self.id.machine).copied());
                match state.map(|state| state.unwrap_or(MachineState::Absent)) {
                    None | Some(MachineState::Running) => {}
                    Some(state) => return state,
                }
            }
        };
        tokio::select! {
            waited = wait => Ok(waited),
            state = ended => Err(MachineError::Ended { state, console: self.console().await }),
        }
    }

    /// Adds the end of the console, which may show why the login is impossible.
    async fn with_console(&self, source: GuestError) -> MachineError {
        let console = self.console().await;
        if console.is_empty() { source.into() } else { MachineError::Console { source, console } }
    }

    /// Returns the last lines of the console, each after a newline; empty without output.
    async fn console(&self) -> String {
        // The console only adds to another error.
        let console = self.driver.console(&self.id).await.unwrap_or_default();
        let tail: Vec<_> = console.trim().lines().rev().take(LINES).collect();
        tail.into_iter().rev().map(|line| format!("\n  {line}")).collect()
    }
}

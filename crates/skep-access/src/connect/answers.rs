//! Parallel operations on several machines of a cluster, and their results.

use futures_util::future::join_all;
use skep_context::Context;
use skep_engine::{Engine, EngineError};
use skep_guest::Guest;
use skep_model::{MachineName, MachineState};

use crate::{Cluster, ClusterError, MachineFailure, MachineRecord};

/// The machines of an operation, by name, or all machines if none is named.
#[derive(Debug, Clone, Copy)]
pub struct Scope<'a> {
    pub cluster: &'a Cluster,
    pub machines: &'a [String],
    /// The events, cancellation and time limit of the operation.
    pub context: Context<'a>,
}

/// The result of an operation on one machine.
#[derive(Debug)]
pub struct Answer<T> {
    pub machine: MachineName,
    pub result: Result<T, ClusterError>,
}

/// The results of an operation on several machines.
#[derive(Debug)]
pub struct Answers<T> {
    /// One answer of each running machine.
    pub answers: Vec<Answer<T>>,
    /// The other machines, with the state that their driver reports.
    pub off: Vec<(MachineName, MachineState)>,
}

impl<'a> Scope<'a> {
    /// Returns the selected machines.
    pub fn meant(&self) -> Result<Vec<&'a MachineRecord>, ClusterError> {
        if self.machines.is_empty() {
            return Ok(self.cluster.record().machines.iter().collect());
        }
        self.cluster.machines(self.machines)
    }

    /// Runs `work` on a machine's guest, as a step.
    pub async fn at<T, F: Future<Output = Result<T, ClusterError>>>(
        &self,
        machine: &MachineRecord,
        step: &str,
        work: impl FnOnce(Guest) -> F,
    ) -> Answer<T> {
        let span = self.context.events.step(&machine.name, step);
        let worked = async { work(self.cluster.guest(machine, self.context.cancel).await?).await };
        Answer { machine: machine.name.clone(), result: span.end_with(worked.await) }
    }

    /// Returns the selected machines that run, and the others, which are not waited for.
    pub async fn running(
        &self,
    ) -> Result<(Vec<&'a MachineRecord>, Vec<(MachineName, MachineState)>), ClusterError> {
        let states = self.cluster.query_states().await?;
        let mut running = Vec::new();
        let mut off = Vec::new();
        for machine in self.meant()? {
            match states.get(&machine.name).copied().unwrap_or(MachineState::Absent) {
                MachineState::Running => running.push(machine),
                // The driver does not know the state of an engine that it only has the URL of.
                _ if !machine.system().has_login() => running.push(machine),
                state => off.push((machine.name.clone(), state)),
            }
        }
        Ok((running, off))
    }

    /// Runs `work` on the guests of all selected machines that run, in parallel.
    pub async fn on_each<T, F: Future<Output = Result<T, ClusterError>>>(
        &self,
        step: &str,
        work: impl Fn(Guest) -> F,
    ) -> Result<Answers<T>, ClusterError> {
        let (running, off) = self.running().await?;
        let each = running.into_iter().map(|machine| self.at(machine, step, &work));
        Ok(Answers { answers: join_all(each).await, off })
    }

    /// Runs `work` with the engines of all selected machines in parallel, as a step of each.
    ///
    /// # Errors
    /// [`ClusterError::NoMachine`]. The errors of single machines are in their answers.
    pub async fn engines<T>(
        &self,
        step: &str,
        work: impl AsyncFn(&Engine) -> Result<T, EngineError>,
    ) -> Result<Vec<Answer<T>>, ClusterError> {
        let work = &work;
        self.on_engines(step, |engine| async move { work(&engine).await }).await
    }

    /// As [`engines`](Self::engines), in a future that is `Send` if that of `work` is.
    pub async fn on_engines<T, F: Future<Output = Result<T, EngineError>>>(
        &self,
        step: &str,
        work: impl Fn(Engine) -> F,
    ) -> Result<Vec<Answer<T>>, ClusterError> {
        let work = &work;
        let each = self.meant()?.into_iter().map(|machine| async move {
            let span = self.context.events.step(&machine.name, step);
            let worked = async {
                let engine = self.cluster.engine(machine, self.context.cancel).await?;
                Ok::<_, ClusterError>(work(engine).await?)
            };
            Answer { machine: machine.name.clone(), result: span.end_with(worked.await) }
        });
        Ok(join_all(each).await)
    }
}

/// Returns the answers, or the errors if any machine failed.
///
/// # Errors
/// [`ClusterError::Partly`].
pub fn all<T>(answers: Vec<Answer<T>>) -> Result<Vec<(MachineName, T)>, ClusterError> {
    let (given, failed) = sort(answers);
    failed.map(|()| given)
}

/// Separates the answers of machines from the errors, which become one [`ClusterError::Partly`].
pub fn sort<T>(answers: Vec<Answer<T>>) -> (Vec<(MachineName, T)>, Result<(), ClusterError>) {
    let of = answers.len();
    let mut failures = Vec::new();
    let mut given = Vec::new();
    for Answer { machine, result } in answers {
        match result {
            Ok(answer) => given.push((machine, answer)),
            Err(error) => failures.push(MachineFailure { machine, error }),
        }
    }
    let failed =
        if failures.is_empty() { Ok(()) } else { Err(ClusterError::Partly { failures, of }) };
    (given, failed)
}

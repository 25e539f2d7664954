//! What the machines of a store have answered during one [observation](crate::connect::observation).

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use futures_util::future::{BoxFuture, Shared};
use skep_engine::Engine;
use skep_guest::{Command, Guest, Output};
use skep_machine::MachineId;
use skep_model::{ClusterName, MachineName, MachineState};
use tokio::{sync::OnceCell, task::JoinSet};

/// The answers of one observation. Dropping them ends its open queries.
#[derive(Default)]
pub(crate) struct SharedAnswers {
    pub(crate) responses: skep_engine::Observation,
    pub(crate) states: Slots<ClusterName, BTreeMap<MachineName, MachineState>>,
    pub(crate) engines: Slots<MachineId, Engine>,
    pub(crate) guests: Slots<MachineId, Guest>,
    scripts: Mutex<Vec<EarlyScript>>,
    early_queries: Mutex<JoinSet<()>>,
}

/// A command that has started on a machine before its reader needs it.
struct EarlyScript {
    machine: MachineId,
    command: Command,
    output: EarlyOutput,
}

/// The output of such a command, or `None` if it has failed.
pub(crate) type EarlyOutput = Shared<BoxFuture<'static, Option<Output>>>;

impl SharedAnswers {
    /// Returns the output of a command that has started early.
    pub(crate) fn find_script(
        &self,
        machine: &MachineId,
        command: &Command,
    ) -> Option<EarlyOutput> {
        let scripts = lock(&self.scripts);
        let own = scripts.iter().find(|one| one.machine == *machine && one.command == *command);
        own.map(|script| script.output.clone())
    }

    pub(crate) fn add_script(&self, machine: MachineId, command: Command, output: EarlyOutput) {
        lock(&self.scripts).push(EarlyScript { machine, command, output });
    }

    /// Runs queries in the background, until they or the observation end.
    pub(crate) fn spawn(&self, queries: impl Future<Output = ()> + Send + 'static) {
        lock(&self.early_queries).spawn(queries);
    }

    /// Discards all answers.
    pub(crate) fn renew(&self) {
        self.responses.renew();
        self.states.clear();
        self.engines.clear();
        self.guests.clear();
        lock(&self.scripts).clear();
    }
}

/// One answer for each key. The first reader asks, and the others wait for it.
pub(crate) struct Slots<K, T>(Mutex<BTreeMap<K, Arc<OnceCell<T>>>>);

impl<K, T> Default for Slots<K, T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Ord, T> Slots<K, T> {
    pub(crate) fn open(&self, key: K) -> Arc<OnceCell<T>> {
        lock(&self.0).entry(key).or_default().clone()
    }

    fn clear(&self) {
        lock(&self.0).clear();
    }
}

/// Returns the answer in a slot, and runs `ask` if there is none yet. An error is not kept.
pub(crate) async fn ask_once<T: Clone, E>(
    slot: Option<Arc<OnceCell<T>>>,
    ask: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    slot.unwrap_or_default().get_or_try_init(|| ask).await.cloned()
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

//! The connections to existing hosts, which stay open while their store is open.
//!
//! A host may be far away, and a new connection through its SSH master costs a round trip.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
};

use skep_engine::Engine;
use tokio::sync::Semaphore;

/// The number of commands that run on a host at once. Each takes a second session to check the connection, and an sshd
/// allows ten by default.
const CONCURRENT_COMMANDS: usize = 3;

/// The connections of hosts, by the paths of their forwarded sockets. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct HostPool(Arc<Mutex<BTreeMap<PathBuf, Connections>>>);

#[derive(Debug)]
struct Connections {
    engine: Option<Engine>,
    turns: Arc<Semaphore>,
}

impl HostPool {
    /// Returns an engine that has responded earlier, and may have stopped since.
    pub(crate) fn find_engine(&self, socket: &Path) -> Option<Engine> {
        self.visit(socket, |host| host.engine.clone())
    }

    pub(crate) fn set_engine(&self, socket: &Path, engine: Option<Engine>) {
        self.visit(socket, |host| host.engine = engine);
    }

    /// Returns the turns for commands on a host.
    pub(crate) fn share_turns(&self, socket: &Path) -> Arc<Semaphore> {
        self.visit(socket, |host| host.turns.clone())
    }

    fn visit<T>(&self, socket: &Path, visit: impl FnOnce(&mut Connections) -> T) -> T {
        let mut hosts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        visit(hosts.entry(socket.into()).or_insert_with(|| Connections {
            engine: None,
            turns: Arc::new(Semaphore::new(CONCURRENT_COMMANDS)),
        }))
    }
}

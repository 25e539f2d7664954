//! Engines in memory, in place of all sockets of a thread: for simulations. Needs the feature
//! `fake`.

use std::{cell::RefCell, io, path::Path, pin::Pin, sync::Arc};

use serde_json::Value;

/// The API version that engines in memory report.
pub(crate) const VERSION: &str = "1.45";

/// A request to an engine in memory.
#[derive(Debug, Clone, PartialEq)]
pub struct Asked {
    /// Method, path and query: `GET /services?status=true`.
    pub request: String,
    /// The body, if it is JSON.
    pub body: Value,
}

/// The future response of an engine: a status and JSON; `null` is an empty body.
pub type Answering = Pin<Box<dyn Future<Output = io::Result<(u16, Value)>> + Send>>;

/// The engines of a simulation.
pub trait Engines: Send + Sync {
    /// Answers a request to the engine behind `socket`. An error is one of the connection.
    fn answer(&self, socket: &Path, asked: Asked) -> Answering;
}

thread_local! {
    static INSTALLED: RefCell<Option<Arc<dyn Engines>>> = const { RefCell::new(None) };
}

/// Restores the thread's sockets when it is dropped.
#[derive(Debug)]
pub struct Installed(());

impl Drop for Installed {
    fn drop(&mut self) {
        INSTALLED.set(None);
    }
}

/// Sends all requests of this thread, to any socket, to `engines`.
#[must_use]
pub fn install(engines: Arc<dyn Engines>) -> Installed {
    INSTALLED.set(Some(engines));
    Installed(())
}

pub(crate) fn installed_engines() -> Option<Arc<dyn Engines>> {
    INSTALLED.with_borrow(Clone::clone)
}

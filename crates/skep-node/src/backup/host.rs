//! The node on which a part of a backup runs: its engine, its containers and the log.

mod docker;

use std::{pin::Pin, rc::Rc};

use anyhow::Result;
use futures_util::{StreamExt as _, future::LocalBoxFuture, stream::LocalBoxStream};
use jiff::Timestamp;
use secrecy::SecretString;
use serde::de::DeserializeOwned;
use serde_json::Value;
use skep_engine::{Engine, EngineError, filters_json, image::Bytes};
use tokio::{io::AsyncWrite, time::Instant};
use tokio_util::sync::CancellationToken;

pub use self::docker::Docker;

/// The limit for the collected output of a process, of which the list of snapshots is the longest.
const MAX_OUTPUT: usize = 256 << 20;

/// The number of bytes that are kept of the end of standard error.
const KEPT_ERRORS: usize = 16 << 10;

/// The requests of an engine whose input or output is a stream. The simulation has another implementation.
pub trait Streams {
    /// Starts a container that the engine removes after its end. Its input ends if this program is killed.
    fn start_container(&self, launch: Launch) -> LocalBoxFuture<'_, Result<Process>>;

    /// Starts a command in a running container, with more variables.
    fn start_command<'a>(
        &'a self,
        container: &'a str,
        command: Vec<String>,
        variables: Vec<String>,
    ) -> LocalBoxFuture<'a, Result<Process>>;

    /// Returns the archive of an image.
    fn export_image<'a>(&'a self, id: &'a str) -> LocalBoxFuture<'a, Result<Chunks>>;

    /// Follows the log of a service from its beginning.
    fn follow_log(&self, service: &str) -> Chunks;

    /// Returns the IDs of the containers whose pause has ended since a time.
    fn list_resumed(&self, since: Timestamp) -> LocalBoxFuture<'_, Result<Vec<String>>>;
}

/// A container that runs as root, without a log, and with the directory of this program.
#[derive(Debug, Default)]
pub struct Launch {
    pub image: String,
    pub command: Vec<String>,
    /// As for `docker run --volume`, which creates a source that is missing.
    pub volumes: Vec<String>,
    /// Paths of the node that must exist, each with its path in the container.
    pub binds: Vec<(String, String)>,
    pub label: &'static str,
    /// A name that ends with `-` gets a random end. Without a name, the engine chooses one.
    pub hostname: Option<String>,
    pub has_network: bool,
}

/// A piece of standard output or of standard error.
#[derive(Debug)]
pub enum Chunk {
    Output(Bytes),
    Errors(Bytes),
}

/// Both outputs of a process, in the order of their arrival.
pub type Chunks = LocalBoxStream<'static, Result<Chunk>>;

/// A running process. Its `exit` code only arrives while its `output` is read.
pub struct Process {
    pub input: Pin<Box<dyn AsyncWrite>>,
    pub output: Chunks,
    pub exit: LocalBoxFuture<'static, Result<i64>>,
}

/// The result of a process.
#[derive(Debug, Default)]
pub(crate) struct Ended {
    pub(crate) code: i64,
    pub(crate) output: Vec<u8>,
    pub(crate) errors: Vec<u8>,
}

impl Ended {
    pub(crate) async fn collect(
        mut output: Chunks,
        exit: impl Future<Output = Result<i64>>,
    ) -> Result<Self> {
        let mut ended = Self::default();
        while let Some(chunk) = output.next().await {
            match chunk? {
                Chunk::Output(bytes) => ended.output.extend_from_slice(&bytes),
                Chunk::Errors(bytes) => ended.add_errors(&bytes),
            }
            anyhow::ensure!(ended.output.len() <= MAX_OUTPUT, "its output is too long");
        }
        Ok(Self { code: exit.await?, ..ended })
    }

    pub(crate) fn add_errors(&mut self, bytes: &[u8]) {
        self.errors.extend_from_slice(bytes);
        self.errors.drain(..self.errors.len().saturating_sub(KEPT_ERRORS));
    }
}

/// All that a backup uses of its node, so that the simulation can replace it.
pub struct Host {
    pub(crate) engine: Engine,
    pub(crate) streams: Rc<dyn Streams>,
    /// The response to `GET /info`.
    pub(crate) info: Value,
    pub(crate) name: String,
    /// The line that `restic.sh` reads first.
    pub(crate) login: SecretString,
    /// A backup is never canceled. It is killed, and must be safe then.
    pub(crate) cancel: CancellationToken,
    clock: (Timestamp, Instant),
    log: Rc<dyn Fn(&str)>,
}

impl Host {
    /// # Errors
    /// If the engine does not answer.
    pub async fn describe(
        engine: Engine,
        streams: Rc<dyn Streams>,
        login: SecretString,
        now: Timestamp,
        log: Rc<dyn Fn(&str)>,
    ) -> Result<Self> {
        let cancel = CancellationToken::new();
        let clock = (now, Instant::now());
        let info: Value = engine.get_json("/info", &[], &cancel).await?;
        let name = info["Name"].as_str().unwrap_or_default().into();
        Ok(Self { engine, streams, info, name, login, cancel, clock, log })
    }

    pub(crate) fn now(&self) -> Timestamp {
        self.clock.0 + self.clock.1.elapsed()
    }

    pub(crate) fn say(&self, text: &str) {
        self.log(&format!("{}: {text}", self.name));
    }

    pub(crate) fn log(&self, line: &str) {
        (self.log)(line);
    }

    pub(crate) async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, EngineError> {
        self.engine.get_json(path, &[], &self.cancel).await
    }

    /// Returns `None` for an object that does not exist.
    pub(crate) async fn find<T: DeserializeOwned>(
        &self,
        path: &str,
    ) -> Result<Option<T>, EngineError> {
        skip_missing(self.get(path).await)
    }

    pub(crate) async fn list<T: DeserializeOwned>(
        &self,
        path: &str,
        filter: (&str, &str),
    ) -> Result<Vec<T>, EngineError> {
        self.engine.get_json(path, &[("filters", &filters_json(&[filter]))], &self.cancel).await
    }

    /// Returns whether the object has existed.
    pub(crate) async fn remove(&self, path: &str) -> Result<bool, EngineError> {
        Ok(skip_missing(self.engine.delete(path, &[], &self.cancel).await)?.is_some())
    }
}

pub(crate) fn skip_missing<T>(result: Result<T, EngineError>) -> Result<Option<T>, EngineError> {
    match result {
        Err(error) if matches!(error.api(), Some((404, _))) => Ok(None),
        other => other.map(Some),
    }
}

//! Commands to a guest, on the serial port that it provides for this host.
//!
//! `guest/sv/control/run` of skep-os is the other side: it writes `hello` when it is ready, and responds to each line
//! with one line.

use std::{
    io,
    path::Path,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use skep_context::scaled;
use skep_model::{Events, MachineName};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::UnixStream,
};

/// How long a guest has to respond. It takes a fraction of a second, a second under emulation, and several seconds on a
/// busy host.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// The same for a guest that boots.
const BOOT_TIMEOUT: Duration = Duration::from_secs(240);

/// The longest response, in bytes.
const LINE: u64 = 1024;

#[derive(Debug, thiserror::Error)]
pub(super) enum ControlError {
    #[error("cannot query its guest: {0}")]
    Io(#[from] io::Error),
    #[error("its guest did not respond within {} s", .0.as_secs())]
    Silent(Duration),
    #[error("its guest responded with `{0}`")]
    Refused(String),
}

/// What a guest reports after it was paused.
#[derive(Debug)]
pub(super) struct Resumed {
    /// When the certificate of its swarm node expired, if it has: `2026-03-18 02:40:00Z`.
    node_ended: Option<String>,
}

impl Resumed {
    pub(super) fn warn(&self, machine: &MachineName, events: &Events) {
        if let Some(when) = &self.node_ended {
            let text = format!(
                "its swarm certificate expired at {when}: other nodes reject it; its data is \
                 unaffected"
            );
            events.warn(machine, text);
        }
    }
}

/// A connection to a guest.
#[derive(Debug)]
pub(super) struct Control {
    stream: BufReader<UnixStream>,
}

impl Control {
    pub(super) async fn connect(socket: &Path) -> io::Result<Self> {
        Ok(Self { stream: BufReader::new(UnixStream::connect(socket).await?) })
    }

    /// Waits until the guest accepts commands, which it reports once.
    pub(super) async fn hello(&mut self) -> Result<(), ControlError> {
        self.answer("hello", scaled(BOOT_TIMEOUT)).await.map(drop)
    }

    /// Waits until the engine responds, and the programs that a swarm node starts first are in memory.
    pub(super) async fn ready(&mut self) -> Result<(), ControlError> {
        self.request("ready", scaled(BOOT_TIMEOUT)).await.map(drop)
    }

    /// Stops the TLS endpoint, which copies of the machine then start on demand.
    pub(super) async fn park(&mut self) -> Result<(), ControlError> {
        self.request("park", scaled(RESPONSE_TIMEOUT)).await.map(drop)
    }

    /// Sets the guest's clock, and applies the seed on its configuration disk.
    pub(super) async fn apply_identity(&mut self) -> Result<Resumed, ControlError> {
        self.request(&format!("become {}", unix_seconds()), scaled(RESPONSE_TIMEOUT)).await
    }

    /// Sets the guest's clock, which was paused with the machine.
    pub(super) async fn set_clock(&mut self) -> Result<Resumed, ControlError> {
        self.request(&format!("clock {}", unix_seconds()), scaled(RESPONSE_TIMEOUT)).await
    }

    async fn request(&mut self, line: &str, deadline: Duration) -> Result<Resumed, ControlError> {
        self.stream.write_all(format!("{line}\n").as_bytes()).await?;
        let more = self.answer("ok", deadline).await?;
        Ok(Resumed { node_ended: more.strip_prefix("ended ").map(str::to_owned) })
    }

    /// Waits for a line that begins with `wanted`, and returns the rest of it.
    async fn answer(&mut self, wanted: &str, deadline: Duration) -> Result<String, ControlError> {
        let mut line = Vec::new();
        let mut bounded = (&mut self.stream).take(LINE);
        let read = tokio::time::timeout(deadline, bounded.read_until(b'\n', &mut line)).await;
        if read.map_err(|_| ControlError::Silent(deadline))?? == 0 {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
        let answer = String::from_utf8_lossy(&line);
        let (first, more) = answer.trim().split_once(' ').unwrap_or((answer.trim(), ""));
        match first == wanted {
            true => Ok(more.to_owned()),
            false => Err(ControlError::Refused(answer.trim().to_owned())),
        }
    }
}

/// Returns the seconds since 1970, rounded, because the guest's shell has no fractions.
#[expect(
    clippy::disallowed_methods,
    reason = "a guest's clock is set to now, not to when a command began"
)]
pub(super) fn unix_seconds() -> u64 {
    let now = SystemTime::now() + Duration::from_millis(500);
    now.duration_since(UNIX_EPOCH).map_or(0, |now| now.as_secs())
}

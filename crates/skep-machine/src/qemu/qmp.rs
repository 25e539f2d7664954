//! The QEMU Machine Protocol: JSON lines on a socket.
//!
//! skep needs fifteen of its commands. A client with types for all of them takes a tenth of skep's compile time.

use std::{io, path::Path, time::Duration};

use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, json};
use skep_context::scaled;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::UnixStream,
};

/// How long QEMU has to respond. Under emulation, with all processors busy, half a second was measured.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// How often to retry a socket whose queue is full.
const RETRY_INTERVAL: Duration = Duration::from_millis(5);

/// The longest line that is read, in bytes. Information about block devices takes some kilobytes.
const LONGEST: u64 = 1 << 20;

#[derive(Debug, thiserror::Error)]
pub(super) enum MonitorError {
    /// No process answers on its socket, or not in its protocol.
    #[error("QEMU does not respond: {0}")]
    Io(#[from] io::Error),
    #[error("QEMU did not respond within {} s", scaled(RESPONSE_TIMEOUT).as_secs())]
    Silent,
    #[error("QEMU refused: {0}")]
    Refused(String),
}

/// A connection to a running QEMU, which serves one client at a time.
#[derive(Debug)]
pub(super) struct Session {
    stream: BufReader<UnixStream>,
}

/// A line from QEMU: a response, an event or the greeting.
#[derive(Debug, Deserialize)]
struct QmpMessage {
    id: Option<String>,
    #[serde(rename = "QMP")]
    greeting: Option<Value>,
    #[serde(rename = "return", default, deserialize_with = "deserialize_present")]
    result: Option<Value>,
    error: Option<ErrorBody>,
}

#[derive(Debug, Deserialize)]
struct ErrorBody {
    desc: String,
}

/// `null` is a result as well.
fn deserialize_present<'de, D: serde::Deserializer<'de>>(
    from: D,
) -> Result<Option<Value>, D::Error> {
    Value::deserialize(from).map(Some)
}

impl Session {
    /// Connects, after QEMU has served earlier clients.
    pub(super) async fn open(socket: &Path) -> Result<Self, MonitorError> {
        let stream = loop {
            match UnixStream::connect(socket).await {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    tokio::time::sleep(RETRY_INTERVAL).await;
                }
                connected => break connected?,
            }
        };
        let mut session = Self { stream: BufReader::new(stream) };
        while session.read().await?.greeting.is_none() {}
        session.execute::<Value>("qmp_capabilities", json!({})).await?;
        Ok(session)
    }

    /// Executes a command and returns its result.
    pub(super) async fn execute<T: DeserializeOwned>(
        &mut self,
        command: &str,
        arguments: Value,
    ) -> Result<T, MonitorError> {
        let request = json!({ "execute": command, "arguments": arguments, "id": command });
        self.stream.write_all(format!("{request}\n").as_bytes()).await?;
        loop {
            let line = self.read().await?;
            if let Some(refusal) = line.error {
                return Err(MonitorError::Refused(refusal.desc));
            }
            // Events have no result. A response to an earlier client has another ID.
            if let Some(result) = line.result.filter(|_| line.id.as_deref() == Some(command)) {
                return serde_json::from_value(result)
                    .map_err(|error| io::Error::from(error).into());
            }
        }
    }

    async fn read(&mut self) -> io::Result<QmpMessage> {
        let mut line = Vec::new();
        (&mut self.stream).take(LONGEST).read_until(b'\n', &mut line).await?;
        match line.last() {
            Some(b'\n') => Ok(serde_json::from_slice(&line)?),
            Some(_) if line.len() as u64 == LONGEST => {
                Err(io::Error::new(io::ErrorKind::InvalidData, "a line is too long"))
            }
            _ => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::UnixListener;

    use super::*;

    /// Executes `query-status` with a QEMU that sends `greeting` and `response`.
    async fn status(greeting: &str, response: &str) -> Result<Value, MonitorError> {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("qmp");
        let listener = UnixListener::bind(&socket).unwrap();
        let serve = async {
            let mut client = BufReader::new(listener.accept().await.unwrap().0);
            client.write_all(greeting.as_bytes()).await.unwrap();
            let ready = "{\"return\": {}, \"id\": \"qmp_capabilities\"}\n";
            for response in [ready, response] {
                let mut request = String::new();
                client.read_line(&mut request).await.unwrap();
                client.write_all(response.as_bytes()).await.unwrap();
            }
        };
        let ask = async { Session::open(&socket).await?.execute("query-status", json!({})).await };
        tokio::join!(ask, serve).0
    }

    const GREETING: &str = "{\"QMP\": {\"version\": {}, \"capabilities\": []}}\n";

    #[tokio::test]
    async fn events_and_responses_to_others_are_skipped() {
        let lines = "{\"event\": \"STOP\", \"timestamp\": {\"seconds\": 1}}\n\
                     {\"return\": 1, \"id\": \"query-migrate\"}\n\
                     {\"return\": {\"status\": \"running\"}, \"id\": \"query-status\"}\n";
        let stale = format!("{{\"return\": {{}}}}\n{GREETING}");
        assert_eq!(status(&stale, lines).await.unwrap(), json!({ "status": "running" }));
        let nothing = "{\"return\": null, \"id\": \"query-status\"}\n";
        assert_eq!(status(GREETING, nothing).await.unwrap(), Value::Null);
    }

    #[tokio::test]
    async fn a_refusal_has_the_reason_of_qemu() {
        let refused = "{\"id\": \"query-status\", \"error\": {\"class\": \"GenericError\", \"desc\": \"no\"}}\n";
        let error = status(GREETING, refused).await.unwrap_err();
        assert_eq!(error.to_string(), "QEMU refused: no");
    }

    #[tokio::test]
    async fn what_is_cut_too_long_or_not_json_is_an_error() {
        let long = "x".repeat(LONGEST as usize + 1);
        for (response, expected) in [
            ("", io::ErrorKind::UnexpectedEof),
            ("{\"return\"", io::ErrorKind::UnexpectedEof),
            ("HTTP/1.1 400\n", io::ErrorKind::InvalidData),
            (&long, io::ErrorKind::InvalidData),
        ] {
            match status(GREETING, response).await {
                Err(MonitorError::Io(error)) => assert_eq!(error.kind(), expected, "{error}"),
                other => panic!("{other:?}"),
            }
        }
    }
}

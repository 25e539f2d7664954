//! Runs commands in a container.

use std::collections::VecDeque;

use http_body_util::{BodyExt as _, Full};
use hyper::{Request, header::CONTENT_TYPE};
use serde_json::Value;
use skep_access::ClusterError;
use skep_engine::Body;
use tokio_util::sync::CancellationToken;

use super::TaskContainer;

/// The number of bytes at the end of a command's output that are kept.
const KEPT: usize = 2000;

/// The number of bytes at the start of its standard output that are kept.
const MAX_STDOUT: usize = 32 << 20;

/// The length of a frame's header. Its first byte is 1 for standard output, and its last four bytes are the length of the
/// content. Source: Docker Engine API, `ContainerAttach`.
const HEADER: usize = 8;

/// A command that has ended.
#[derive(Debug)]
pub(crate) struct Exited {
    pub(crate) code: i64,
    /// The end of its standard output and standard error.
    pub(crate) output: String,
    pub(crate) stdout: Vec<u8>,
}

/// Collects the end of the output in a stream of frames.
#[derive(Default)]
struct OutputTail {
    header: Vec<u8>,
    /// The bytes that the current frame still has.
    left: u32,
    kept: VecDeque<u8>,
    is_stdout: bool,
    stdout: Vec<u8>,
}

impl OutputTail {
    fn push(&mut self, piece: &[u8]) {
        for byte in piece {
            if self.left > 0 {
                self.left -= 1;
                self.kept.push_back(*byte);
                if self.is_stdout && self.stdout.len() < MAX_STDOUT {
                    self.stdout.push(*byte);
                }
                continue;
            }
            self.header.push(*byte);
            if self.header.len() == HEADER {
                self.is_stdout = self.header[0] == 1;
                let length = self.header.drain(..).skip(4);
                self.left = length.fold(0, |sum, byte| sum << 8 | u32::from(byte));
            }
        }
        self.kept.drain(..self.kept.len().saturating_sub(KEPT));
    }

    fn into_exited(self, code: i64) -> Exited {
        let output = String::from_utf8_lossy(&Vec::from(self.kept)).trim().to_owned();
        Exited { code, output, stdout: self.stdout }
    }
}

impl TaskContainer {
    /// Runs a command until it ends, without a deadline. `config` is the body of the API's `ContainerExec`.
    pub(crate) async fn run_command(
        &self,
        mut config: Value,
        cancel: &CancellationToken,
    ) -> Result<Exited, ClusterError> {
        let engine = &self.node.engine.unobserved();
        // The response ends with the command only if a stream is attached.
        config["AttachStdout"] = true.into();
        config["AttachStderr"] = true.into();
        let path = format!("/containers/{}/exec", self.id);
        let created = engine.post_json(&path, &[], &config, cancel).await?;
        let exec = format!("/exec/{}", created["Id"].as_str().unwrap_or_default());
        let output = cancel.run_until_cancelled(self.start_command(&exec)).await;
        let output = output.ok_or(ClusterError::Cancelled)?;
        let found: Value = engine.get_json(&format!("{exec}/json"), &[], cancel).await?;
        let node = &self.node.name;
        match (found["ExitCode"].as_i64(), output) {
            (Some(code), Some(output)) => Ok(output.into_exited(code)),
            _ => Err(ClusterError::refusal(format!("a command on {node} was interrupted"), "")),
        }
    }

    /// Returns `None` if the engine refuses, or the connection breaks.
    async fn start_command(&self, exec: &str) -> Option<OutputTail> {
        let request = Request::post(format!("{exec}/start"))
            .header(CONTENT_TYPE, "application/json")
            .body(Body::Left(Full::from("{}")));
        // The caller reports the interruption, after it has asked the engine about the command.
        let response = self.node.engine.pass_on(request.ok()?).await.ok()?;
        let mut body = response.status().is_success().then(|| response.into_body())?;
        let mut tail = OutputTail::default();
        while let Some(frame) = body.frame().await {
            frame.ok()?.data_ref().into_iter().for_each(|piece| tail.push(piece));
        }
        Some(tail)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_the_output_is_kept_however_the_frames_are_split() {
        let frame = |text: &[u8]| {
            [&[1, 0, 0, 0], &u32::try_from(text.len()).unwrap().to_be_bytes(), text].concat()
        };
        let stream = [frame(&[b'x'; KEPT]), frame(b""), frame(b"failed")].concat();
        for size in [1, 5, stream.len()] {
            let mut tail = OutputTail::default();
            stream.chunks(size).for_each(|piece| tail.push(piece));
            let Exited { output, stdout, .. } = tail.into_exited(0);
            assert_eq!(stdout.len(), KEPT + 6);
            assert_eq!(output, format!("{}failed", "x".repeat(KEPT - 6)));
        }
    }
}

//! A scripted QEMU monitor and a guest system for tests.

use std::{
    path::Path,
    sync::{Arc, Mutex},
    time::SystemTime,
};

use serde_json::{Value, json};
use skep_os::VmImage;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    net::{UnixListener, UnixStream},
};

/// Returns a guest system whose files would be in `directory`.
pub(super) fn guest_system(directory: &Path, digest: &str) -> VmImage {
    VmImage {
        kernel: directory.join("kernel"),
        initramfs: directory.join("initramfs"),
        base: directory.join("base"),
        digest: digest.into(),
        size: 0,
        release: "Debian trixie".into(),
        architecture: "amd64".into(),
        kernel_release: "6.12.107+deb13-cloud-amd64".into(),
        engine: None,
        built: SystemTime::UNIX_EPOCH,
    }
}

/// A monitor that records its commands. It serves one client at a time, as QEMU does, and stops with the test's
/// runtime.
#[derive(Debug)]
pub(super) struct FakeMonitor(Arc<Mutex<Vec<String>>>);

impl FakeMonitor {
    /// Listens at `socket`. `answer` gets a command, and how often it was received before, and returns its result or
    /// the reason for a refusal.
    pub(super) fn serve(
        socket: &Path,
        answer: impl Fn(&str, usize) -> Result<Value, &'static str> + Send + Sync + 'static,
    ) -> Self {
        let listener = UnixListener::bind(socket).unwrap();
        let commands: Arc<Mutex<Vec<String>>> = Arc::default();
        let received = commands.clone();
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                // The client hangs up when it is done.
                let _ = serve_client(client, |command| {
                    let mut received = received.lock().unwrap();
                    let earlier = received.iter().filter(|other| *other == command).count();
                    received.push(command.to_owned());
                    answer(command, earlier)
                })
                .await;
            }
        });
        Self(commands)
    }

    /// Returns the received commands, without the start of each connection.
    pub(super) fn commands(&self) -> Vec<String> {
        self.0.lock().unwrap().clone()
    }
}

async fn serve_client(
    client: UnixStream,
    answer: impl Fn(&str) -> Result<Value, &'static str>,
) -> std::io::Result<()> {
    let mut client = BufReader::new(client);
    client.write_all(b"{\"QMP\": {}}\n").await?;
    let mut line = String::new();
    while client.read_line(&mut line).await? > 0 {
        let request: Value = serde_json::from_str(&line)?;
        line.clear();
        let command = request["execute"].as_str().unwrap();
        let answered = if command == "qmp_capabilities" { Ok(json!({})) } else { answer(command) };
        let response = match answered {
            Ok(result) => json!({ "return": result, "id": command }),
            Err(reason) => json!({ "error": { "desc": reason }, "id": command }),
        };
        client.write_all(format!("{response}\n").as_bytes()).await?;
    }
    Ok(())
}

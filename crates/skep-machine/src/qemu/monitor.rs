//! Commands to a running QEMU.
//!
//! A monitor serves one client at a time, and others wait. So each connection here sends one command and has a
//! deadline, and skep's commands do not block each other.

use std::{io, ops::ControlFlow, path::Path, time::Duration};

use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, json};
use skep_context::{Polled, break_if, deadline_after, poll_for, scaled};
use tokio_util::sync::CancellationToken;

pub(super) use super::qmp::MonitorError;
use super::qmp::{RESPONSE_TIMEOUT, Session};

/// How long writing or loading a machine's state can take.
const MIGRATION_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The name of the block device with a machine's data.
pub(super) const DATA: &str = "data";
/// The name of the network that leads out of a machine.
pub(super) const OUTER: &str = "outer";

/// The state of QEMU and its machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum RunState {
    Running,
    Paused,
    Suspended,
    Shutdown,
    Inmigrate,
    Postmigrate,
    InternalError,
    IoError,
    GuestPanicked,
    Watchdog,
    #[serde(other)]
    Other,
}

async fn query_monitor<T: DeserializeOwned>(
    socket: &Path,
    command: &str,
    arguments: Value,
) -> Result<T, MonitorError> {
    query_within(scaled(RESPONSE_TIMEOUT), socket, command, arguments).await
}

/// Executes a command without a useful result.
async fn send_command(socket: &Path, command: &str, arguments: Value) -> Result<(), MonitorError> {
    query_monitor::<Value>(socket, command, arguments).await.map(drop)
}

async fn query_within<T: DeserializeOwned>(
    deadline: Duration,
    socket: &Path,
    command: &str,
    arguments: Value,
) -> Result<T, MonitorError> {
    let asked = async { Session::open(socket).await?.execute(command, arguments).await };
    tokio::time::timeout(deadline, asked).await.unwrap_or(Err(MonitorError::Silent))
}

pub(super) async fn status(socket: &Path) -> Result<RunState, MonitorError> {
    #[derive(Deserialize)]
    struct Info {
        status: RunState,
    }
    query_monitor::<Info>(socket, "query-status", json!({})).await.map(|info| info.status)
}

pub(super) async fn press_power_button(socket: &Path) -> Result<(), MonitorError> {
    send_command(socket, "system_powerdown", json!({})).await
}

/// Resumes a paused machine.
pub(super) async fn resume(socket: &Path) -> Result<(), MonitorError> {
    send_command(socket, "cont", json!({})).await
}

/// Pauses a running machine.
pub(super) async fn pause(socket: &Path) -> Result<(), MonitorError> {
    send_command(socket, "stop", json!({})).await
}

/// How a machine's memory is saved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Memory {
    /// In its own file, which other machines map.
    Mapped,
    /// With the state of its devices.
    Written,
}

/// Returns the versioned type of a running machine: `pc-q35-10.0`.
pub(super) async fn machine_type(socket: &Path) -> Result<String, MonitorError> {
    let property = json!({ "path": "/machine", "property": "type" });
    let name: String = query_monitor(socket, "qom-get", property).await?;
    Ok(name.strip_suffix("-machine").unwrap_or(&name).to_owned())
}

/// Whether a running QEMU can write and read files itself, as 8.2 and later can.
async fn has_files(socket: &Path) -> Result<bool, MonitorError> {
    #[derive(Deserialize)]
    struct Program {
        qemu: Version,
    }
    #[derive(Deserialize)]
    struct Version {
        major: u64,
        minor: u64,
    }
    let Version { major, minor } =
        query_monitor::<Program>(socket, "query-version", json!({})).await?.qemu;
    Ok((major, minor) >= (8, 2))
}

/// Writes the state of a paused machine to a file.
pub(super) async fn save(socket: &Path, file: &Path, memory: Memory) -> Result<(), MonitorError> {
    prepare_migration(socket, memory).await?;
    // Otherwise QEMU writes only 128 MB per second, to spare a network that it does not use here.
    send_command(socket, "migrate-set-parameters", json!({ "max-bandwidth": 1_u64 << 40 })).await?;
    let has_files = has_files(socket).await?;
    let uri = if has_files {
        file_uri(file)
    } else {
        // QEMU may report success before the shell command is done, so the file is renamed last.
        let _ = fs_err::remove_file(file);
        let (file, part) = (quote_path(file), quote_path(&file.with_extension("piped")));
        format!("exec:umask 077; cat >{part} && mv {part} {file}")
    };
    send_command(socket, "migrate", json!({ "uri": uri })).await?;
    wait_for_migration(socket).await?;
    let uncancelled = CancellationToken::new();
    let there = async || Ok::<_, MonitorError>(break_if(has_files || file.exists()));
    match poll_for(
        "the file of the saved memory",
        &uncancelled,
        POLL_INTERVAL,
        deadline_after(scaled(MIGRATION_TIMEOUT)),
        there,
    )
    .await?
    {
        Polled::Met(()) => Ok(()),
        _ => Err(MonitorError::Refused(format!("{} was not written", file.display()))),
    }
}

/// Cancels saving a machine, whether or not it has begun, and resumes the machine.
pub(super) async fn cancel_save(socket: &Path) -> Result<(), MonitorError> {
    let end = deadline_after(scaled(MIGRATION_TIMEOUT));
    // QEMU does not respond while it writes the last part of the memory. The machine must resume even if there is
    // nothing to cancel afterwards.
    let _ =
        query_within::<Value>(scaled(MIGRATION_TIMEOUT), socket, "migrate_cancel", json!({})).await;
    let uncancelled = CancellationToken::new();
    let polled = poll_for("a resumed machine", &uncancelled, POLL_INTERVAL, end, || async {
        match resume(socket).await {
            // QEMU refuses until it has stopped saving.
            Err(error @ (MonitorError::Silent | MonitorError::Refused(_))) => {
                Ok(ControlFlow::Continue(error))
            }
            other => other.map(ControlFlow::Break),
        }
    });
    polled.await?.met()
}

/// Loads a saved state into a machine that waits for it, and is paused afterwards.
pub(super) async fn load(socket: &Path, file: &Path, memory: Memory) -> Result<(), MonitorError> {
    prepare_migration(socket, memory).await?;
    let uri = match has_files(socket).await? {
        true => file_uri(file),
        false => format!("exec:cat {}", quote_path(file)),
    };
    send_command(socket, "migrate-incoming", json!({ "uri": uri })).await?;
    wait_for_migration(socket).await
}

fn file_uri(file: &Path) -> String {
    format!("file:{}", file.display())
}

/// Quotes a path for a shell.
fn quote_path(path: &Path) -> String {
    format!("'{}'", path.display().to_string().replace('\'', r"'\''"))
}

async fn prepare_migration(socket: &Path, memory: Memory) -> Result<(), MonitorError> {
    let mapped = json!({ "capability": "x-ignore-shared", "state": memory == Memory::Mapped });
    send_command(socket, "migrate-set-capabilities", json!({ "capabilities": [mapped] })).await
}

/// Waits until everything was written or loaded. Polls often, because this takes milliseconds, and the machine is
/// paused meanwhile.
async fn wait_for_migration(socket: &Path) -> Result<(), MonitorError> {
    #[derive(Deserialize)]
    #[serde(rename_all = "kebab-case")]
    struct Migration {
        status: Option<String>,
        error_desc: Option<String>,
    }
    let uncancelled = CancellationToken::new();
    let polled = poll_for(
        "the end of the migration",
        &uncancelled,
        POLL_INTERVAL,
        deadline_after(scaled(MIGRATION_TIMEOUT)),
        async || {
            // QEMU does not respond while it loads, for seconds on a busy host. If a query timed out, the next
            // client would receive its response.
            let info: Migration =
                query_within(scaled(MIGRATION_TIMEOUT), socket, "query-migrate", json!({})).await?;
            Ok(match info.status.as_deref() {
                // QEMU pauses the machine a moment after loading it.
                Some("completed") => break_if(status(socket).await? != RunState::Inmigrate),
                Some("failed" | "cancelled") => {
                    let why = info.error_desc.unwrap_or_else(|| "no reason given".into());
                    return Err(MonitorError::Refused(why));
                }
                _ => ControlFlow::Continue(()),
            })
        },
    );
    match polled.await? {
        Polled::Met(()) => Ok(()),
        _ => Err(MonitorError::Silent),
    }
}

/// Waits until a QEMU that was just started responds.
pub(super) async fn until_there(
    socket: &Path,
    cancel: &CancellationToken,
) -> Result<(), MonitorError> {
    let there = poll_for(
        "QEMU's monitor",
        cancel,
        POLL_INTERVAL,
        deadline_after(scaled(RESPONSE_TIMEOUT)),
        async || Ok::<_, MonitorError>(break_if(status(socket).await.is_ok())),
    );
    match there.await? {
        Polled::Met(()) => Ok(()),
        _ => Err(MonitorError::Silent),
    }
}

/// Ends QEMU without shutting down the guest.
pub(super) async fn quit(socket: &Path) -> Result<(), MonitorError> {
    match send_command(socket, "quit", json!({})).await {
        // QEMU may exit before its response arrives.
        Err(MonitorError::Io(error)) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(()),
        other => other,
    }
}

/// Whether the guest has written to its disk since QEMU was started. Only the guest's device counts writes, not the
/// file below it.
pub(super) async fn has_written(socket: &Path) -> Result<bool, MonitorError> {
    #[derive(Deserialize)]
    #[serde(rename_all = "kebab-case")]
    struct Device {
        node_name: Option<String>,
        stats: Stats,
    }
    #[derive(Deserialize)]
    struct Stats {
        wr_operations: u64,
    }
    let all: Vec<Device> = query_monitor(socket, "query-blockstats", json!({})).await?;
    let data = all.iter().find(|device| device.node_name.as_deref() == Some(DATA));
    Ok(data.is_none_or(|found| found.stats.wr_operations > 0))
}

/// Returns the threads of this host that execute a machine's instructions, one per processor.
pub(super) async fn vcpu_threads(socket: &Path) -> Result<Vec<i64>, MonitorError> {
    #[derive(Deserialize)]
    #[serde(rename_all = "kebab-case")]
    struct Processor {
        thread_id: i64,
    }
    let all: Vec<Processor> = query_monitor(socket, "query-cpus-fast", json!({})).await?;
    Ok(all.iter().map(|processor| processor.thread_id).collect())
}

/// Returns the output of a command of QEMU's human monitor. `hostfwd_add` only prints errors.
pub(super) async fn run_hmp(socket: &Path, command: String) -> Result<String, MonitorError> {
    query_monitor(socket, "human-monitor-command", json!({ "command-line": command })).await
}

#[cfg(test)]
mod tests {
    use rustix::net::{AddressFamily, SocketAddrUnix, SocketType, bind, listen, socket};
    use tokio::net::UnixStream;

    use super::{super::fake::FakeMonitor, *};

    #[test]
    fn a_path_is_one_word() {
        assert_eq!(quote_path(Path::new("/a b/it's $HOME")), r"'/a b/it'\''s $HOME'");
    }

    #[tokio::test]
    async fn a_machine_resumes_once_qemu_has_stopped_saving() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("qmp");
        let monitor = FakeMonitor::serve(&path, |command, earlier| match (command, earlier) {
            ("migrate_cancel", _) | ("cont", 0..2) => Err("Migration is not finalized yet"),
            _ => Ok(json!({})),
        });
        cancel_save(&path).await.unwrap();
        assert_eq!(monitor.commands(), ["migrate_cancel", "cont", "cont", "cont"]);
    }

    #[tokio::test]
    async fn a_monitor_where_others_wait_already_is_waited_for() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("qmp");
        let listener = socket(AddressFamily::UNIX, SocketType::STREAM, None).unwrap();
        bind(&listener, &SocketAddrUnix::new(&path).unwrap()).unwrap();
        listen(&listener, 0).unwrap();
        let _waits = UnixStream::connect(&path).await.unwrap();
        let full = UnixStream::connect(&path).await.unwrap_err();
        assert_eq!(full.kind(), io::ErrorKind::WouldBlock);

        let listener = std::os::unix::net::UnixListener::from(listener);
        listener.set_nonblocking(true).unwrap();
        let listener = tokio::net::UnixListener::from_std(listener).unwrap();
        let hang_up = async {
            loop {
                drop(listener.accept().await);
            }
        };
        let asked = tokio::select! { asked = status(&path) => asked, () = hang_up => Ok(RunState::Running) };
        let error = asked.unwrap_err();
        assert!(
            matches!(&error, MonitorError::Io(error) if error.kind() != io::ErrorKind::WouldBlock),
            "{error}"
        );
    }
}

//! What the users of one cluster share on its hosts: a file with its state, and a lock.
//!
//! The lock belongs to an SSH session. It ends with its holder, or 90 s after the last sign of it.

use std::{pin::pin, time::Duration};

use tokio::{
    io::{
        AsyncBufRead, AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader,
        duplex,
    },
    sync::oneshot,
    task::JoinHandle,
};
use tokio_util::sync::CancellationToken;

use super::Owner;
use crate::{Command, Guest, GuestError, busy::STALL_TIMEOUT};

const RENEWAL_INTERVAL: Duration = Duration::from_secs(5);

/// The maximum size of a host's answer to a request for its lock, in bytes.
const LARGEST_ANSWER: u64 = 64 << 20;

/// Longer than any command.
const HOLD_TIMEOUT: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// Takes the lock in the directory `$1` for the holder `$2`, and keeps it while a line arrives every `$3` seconds. Prints
/// `locked` or `busy`, and the last holder. With the lock, it then runs the script `$4` with the argument `$5`, and ends that
/// output with a zero byte.
const LOCK: &str = r#"
umask 077
exec 9>>"$1/skep-cluster.lock"
status=0
flock -n 9 || status=$?
[ $status -le 1 ] || exit $status
last=$(cat "$1/skep-cluster.holder" 2>/dev/null || :)
if [ $status = 1 ]; then printf 'busy %s\n' "$last"; exit 0; fi
printf '%s since %s\n' "$2" "$(date -u '+%Y-%m-%d %H:%M:%S UTC')" >"$1/skep-cluster.holder"
printf 'locked %s\n' "$last"
sh -euc "$4" sh "$5" </dev/null
printf '\0'
while [ -n "$(timeout "$3" head -n 1)" ]; do :; done
"#;

/// Prints the groups of the user `$1`, the host's owner and the state, separated by zero bytes. The word `skep:configured`
/// follows the groups if the host has settings that a release removes.
const READ: &str = r#"
id -nG "$1"
if grep -qs ' # skep$' /etc/hosts || grep -qs '"/etc/skep/tls/' /etc/docker/daemon.json ||
    [ -e /etc/systemd/system/docker.service.d/90-skep.conf ]; then echo skep:configured; fi
for file in /etc/skep/owner.json /etc/skep/cluster.json; do
    printf '\0'
    [ ! -f "$file" ] || cat "$file"
done
"#;

/// The number of parts that [`READ`] prints.
const READ_PARTS: usize = 3;

/// Replaces the state by `$1` bytes, unless the host was released. The state can have passwords of proxies.
const WRITE: &str = r#"
umask 077
[ -f /etc/skep/owner.json ] || exit 0
cat >/etc/skep/cluster.json.new
if [ "$(wc -c </etc/skep/cluster.json.new)" -ne "$1" ]; then echo "only a part arrived" >&2; exit 1; fi
mv -f /etc/skep/cluster.json.new /etc/skep/cluster.json
"#;

/// What a host knows of its cluster.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct SharedFacts {
    /// `None` for a host that is not a machine.
    pub owner: Option<Owner>,
    /// The bytes of [`write_state`]; empty before the first call.
    pub state: Vec<u8>,
    /// Whether the login user has access to the engine.
    pub is_member: bool,
    /// Whether it has settings of skep outside of `/etc/skep`. Without an owner, that directory was deleted by hand.
    pub is_configured: bool,
}

/// Reads what a host knows of its cluster.
///
/// # Errors
/// As [`Guest::run`].
pub async fn read_state(
    guest: &Guest,
    cancel: &CancellationToken,
) -> Result<SharedFacts, GuestError> {
    let user = &guest.access().user;
    let read = Command::script("reading the cluster's state", READ).arg(user).as_root();
    Ok(parse_facts(&guest.run(&read, cancel).await?.stdout, user))
}

/// Reads the output of [`READ`].
fn parse_facts(output: &[u8], user: &str) -> SharedFacts {
    let mut parts = output.splitn(READ_PARTS, |byte| *byte == 0);
    let groups = String::from_utf8_lossy(parts.next().unwrap_or_default());
    SharedFacts {
        is_member: user == "root" || groups.split_whitespace().any(|group| group == "docker"),
        is_configured: groups.split_whitespace().any(|word| word == "skep:configured"),
        owner: parts.next().and_then(|text| serde_json::from_slice(text).ok()),
        state: parts.next().unwrap_or_default().to_vec(),
    }
}

/// Replaces the state on a host. The caller holds the lock.
///
/// # Errors
/// As [`Guest::run`].
pub async fn write_state(
    guest: &Guest,
    state: &[u8],
    cancel: &CancellationToken,
) -> Result<(), GuestError> {
    let write = Command::script("writing the cluster's state", WRITE).arg(state.len().to_string());
    guest.run(&write.stdin(state).as_root(), cancel).await.map(drop)
}

/// The lock of one host, until it is dropped.
#[derive(Debug)]
pub struct HostLock(JoinHandle<Result<(), GuestError>>);

impl HostLock {
    /// Returns whether its session is still open.
    pub fn is_held(&self) -> bool {
        !self.0.is_finished()
    }
}

impl Drop for HostLock {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// The result of [`try_lock`].
#[derive(Debug)]
#[non_exhaustive]
pub struct LockAttempt {
    /// `None` if another command holds it.
    pub lock: Option<HostLock>,
    /// That command, or the one before: `HOLDER since TIME`. Empty after a reboot.
    pub last_holder: String,
    /// What the host knew of its cluster when it granted the lock.
    pub facts: Option<SharedFacts>,
}

/// Takes the lock of a host, without waiting. `holder` is one line.
///
/// # Errors
/// As [`Guest::run`].
pub async fn try_lock(guest: &Guest, holder: &str) -> Result<LockAttempt, GuestError> {
    let lease = STALL_TIMEOUT.as_secs().to_string();
    let user = &guest.access().user;
    let command = Command::script("locking the cluster", LOCK)
        .args(["/run", holder, &lease, READ, user])
        .exact_deadline(HOLD_TIMEOUT)
        .as_root();
    let lost = GuestError::Lost { machine: guest.machine().into(), what: command.what().into() };
    let (answer, answered) = oneshot::channel();
    let mut session = HostLock(tokio::spawn(hold_lock(guest.clone(), command, answer)));
    match answered.await {
        Ok(LockAnswer { last_holder, facts }) => Ok(LockAttempt {
            lock: facts.is_some().then_some(session),
            last_holder,
            facts: facts.map(|output| parse_facts(&output, user)),
        }),
        Err(_closed) => match (&mut session.0).await {
            Ok(Err(error)) => Err(error),
            _ => Err(lost),
        },
    }
}

/// What [`LOCK`] prints.
#[derive(Debug, PartialEq)]
struct LockAnswer {
    last_holder: String,
    /// The output of [`READ`]; `None` if the lock is busy.
    facts: Option<Vec<u8>>,
}

/// Returns `None` if the output ends early.
async fn read_answer(output: &mut (impl AsyncBufRead + Unpin)) -> Option<LockAnswer> {
    let mut line = String::new();
    // The caller takes the error from the session.
    output.read_line(&mut line).await.ok()?;
    let (word, last_holder) = line.strip_suffix('\n')?.split_once(' ')?;
    let last_holder = last_holder.to_owned();
    match word {
        "busy" => return Some(LockAnswer { last_holder, facts: None }),
        "locked" => {}
        _ => return None,
    }
    let mut facts = Vec::new();
    for _ in 0..READ_PARTS {
        // An error ends the output early.
        let length = output.read_until(0, &mut facts).await.ok()?;
        if length == 0 || facts.last() != Some(&0) {
            return None;
        }
    }
    facts.pop();
    Some(LockAnswer { last_holder, facts: Some(facts) })
}

/// Runs [`LOCK`] until it ends, and passes on its answer.
async fn hold_lock(
    guest: Guest,
    command: Command,
    answer: oneshot::Sender<LockAnswer>,
) -> Result<(), GuestError> {
    let (mut renewals, input) = duplex(64);
    let (output, said) = duplex(64 << 10);
    let talk = async move {
        let mut said = BufReader::new(said.take(LARGEST_ANSWER));
        let Some(first) = read_answer(&mut said).await else { return };
        // The caller may have been cancelled.
        let _ = answer.send(first);
        // Only a damaged state has more zero bytes, so the next event is the script's end.
        let mut rest = tokio::io::sink();
        let mut end = pin!(tokio::io::copy(&mut said, &mut rest));
        while tokio::time::timeout(RENEWAL_INTERVAL, &mut end).await.is_err() {
            if renewals.write_all(b"alive\n").await.is_err() {
                return;
            }
        }
    };
    let uncancelled = CancellationToken::new();
    tokio::join!(guest.run_piped(&command, input, output, &uncancelled), talk).0
}

#[cfg(test)]
mod tests {
    use skep_process::Program;

    use super::*;

    /// The first holder stays silent with its input open, as after a laptop was closed.
    #[tokio::test]
    async fn a_holder_is_named_and_loses_the_lock_with_its_lease() {
        let directory = tempfile::tempdir().unwrap();
        let script = r#"
            cd "$2"; mkfifo in out; exec 3<>in
            sh -euc "$1" sh . 'ann\n' 3 : ann <in >out &
            exec 4<out; head -n 1 <&4
            sh -euc "$1" sh . bob 3 : bob </dev/null
            wait
            sh -euc "$1" sh . bob 3 : bob </dev/null"#;
        let sh = Program::new("sh").args(["-euc", script, "sh", LOCK]).arg(directory.path());
        let text = sh.run(&CancellationToken::new()).await.unwrap().text();
        let text = text.replace('\0', "");
        let lines = text.lines().map(|line| line.split(" since 2").next().unwrap());
        assert_eq!(Vec::from_iter(lines), ["locked ", r"busy ann\n", r"locked ann\n"]);
    }

    #[tokio::test]
    async fn a_lock_only_counts_with_the_whole_state() {
        let read = async |mut output: &[u8]| read_answer(&mut output).await;
        let whole = b"locked ann\ndocker\n\0{}\0state\0";
        let facts = Some(b"docker\n\0{}\0state".to_vec());
        assert_eq!(read(whole).await, Some(LockAnswer { last_holder: "ann".into(), facts }));
        for length in 0..whole.len() {
            assert_eq!(read(&whole[..length]).await, None, "{length}");
        }
        assert_eq!(read(b"busy bob\n").await.unwrap().facts, None);
    }

    #[tokio::test]
    async fn a_missing_flock_is_not_another_holder() {
        let directory = tempfile::tempdir().unwrap();
        let script = format!("PATH=$1{LOCK}");
        let sh = Program::new("sh").args(["-euc", &script, "sh"]).arg(directory.path());
        let error = sh.args(["ann", "3"]).run(&CancellationToken::new()).await.unwrap_err();
        assert!(error.to_string().contains("flock"), "{error}");
    }
}

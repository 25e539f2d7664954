//! Tests of running programs.

use super::*;

fn sh(script: &str) -> Program {
    Program::new("sh").arg("-c").arg(script)
}

#[tokio::test]
async fn output_and_input_pass_through() {
    let cancel = CancellationToken::new();
    let program = sh("cat; echo two >&2").stdin("one\n");
    let mut lines = Vec::new();
    let output = program.run_with(&cancel, |line| lines.push(line.to_owned())).await.unwrap();
    assert_eq!(output.text(), "one");
    assert_eq!(output.stderr, b"two\n");
    lines.sort();
    assert_eq!(lines, ["one", "two"]);
}

#[tokio::test]
async fn variables_are_set_and_removed() {
    let name = sh("echo $SKEP_ONE ${CARGO_PKG_NAME-none}").env("SKEP_ONE", "one");
    let said =
        async |program: Program| program.run(&CancellationToken::new()).await.unwrap().text();
    assert_eq!(said(name.clone()).await, "one skep-process");
    assert_eq!(said(name.env_remove("CARGO_PKG_NAME")).await, "one none");
}

#[tokio::test]
async fn errors_have_the_command_and_mask_secrets() {
    let error = sh("echo the token is hunter2 >&2; exit 3")
        .secret("hunter2")
        .run(&CancellationToken::new())
        .await
        .unwrap_err()
        .to_string();
    assert!(error.contains("exit status: 3"), "{error}");
    assert!(error.contains("the token is •••"), "{error}");
    assert!(!error.contains("hunter2"), "{error}");
}

#[tokio::test]
async fn missing_programs_are_named() {
    let error = Program::new("no-such-program").run(&CancellationToken::new()).await.unwrap_err();
    assert!(
        matches!(error, ProcessError::NotFound { ref program } if program == "no-such-program")
    );
}

#[tokio::test]
async fn the_deadline_kills_the_whole_group() {
    let directory = tempfile::tempdir().unwrap();
    let fifo = directory.path().join("held");
    // `cat` keeps the pipe open, so reading ends only when `cat` was killed.
    let script = format!("mkfifo {0}; (exec 3<>{0}; exec cat {0}) & wait", fifo.display());
    let error = sh(&script)
        .deadline(Duration::from_millis(300))
        .run(&CancellationToken::new())
        .await
        .unwrap_err();
    assert!(matches!(error, ProcessError::Deadline { .. }), "{error}");
    // Without a reader, opening the pipe for writing fails with ENXIO.
    let gone = async {
        loop {
            let flags = rustix::fs::OFlags::WRONLY | rustix::fs::OFlags::NONBLOCK;
            if rustix::fs::open(&fifo, flags, rustix::fs::Mode::empty()).is_err() {
                break;
            }
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), gone).await.expect("the group is killed");
}

#[tokio::test]
async fn cancelling_kills_the_program() {
    let cancel = CancellationToken::new();
    cancel.cancel();
    let error = sh("cat").run(&cancel).await.unwrap_err();
    assert!(matches!(error, ProcessError::Cancelled { .. }), "{error}");
}

#[tokio::test]
async fn a_tied_program_has_its_arguments_and_status() {
    let cancel = CancellationToken::new();
    let program = sh("cat; echo \"$0\"; exit 3").arg("a b").tie_to_parent();
    let (status, output) = program.run_any(&cancel).await.unwrap();
    assert_eq!((status.code(), &*output.text()), (Some(3), "a b"));
}

#[tokio::test]
async fn a_tied_program_is_killed_when_its_parent_is_gone() {
    let mut child =
        GroupGuard(Program::new("tail").args(["-f", "/dev/null"]).tie_to_parent().spawn().unwrap());
    // The system closes the pipes of a killed parent.
    drop(child.0.child.stdin.take());
    let status = tokio::time::timeout(Duration::from_secs(60), child.0.child.wait()).await;
    assert_eq!(std::os::unix::process::ExitStatusExt::signal(&status.unwrap().unwrap()), Some(9));
}

#[tokio::test]
async fn a_lock_lasts_as_long_as_the_children_that_keep_its_file_open() {
    let home = tempfile::tempdir().unwrap();
    let path = home.path().join("lock");
    std::fs::write(&path, "no input\n").unwrap();
    let open = || File::open(&path).unwrap();
    let locked = open();
    locked.lock().unwrap();
    let daemon = sh("cat; tail -f /dev/null >/dev/null 2>&1 & echo $!").keep_open(locked);
    let output = daemon.run(&CancellationToken::new()).await.unwrap();
    let child = rustix::process::Pid::from_raw(output.text().parse().unwrap()).unwrap();
    let while_running = open().try_lock();
    rustix::process::kill_process(child, rustix::process::Signal::KILL).unwrap();
    assert!(matches!(while_running, Err(std::fs::TryLockError::WouldBlock)), "{while_running:?}");
    open().lock().unwrap();
}

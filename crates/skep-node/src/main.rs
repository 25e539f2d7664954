//! The program on the nodes. Only skep starts it, so its arguments are fixed lists.

#![expect(clippy::print_stdout, clippy::print_stderr, reason = "this is the program")]
#![expect(clippy::disallowed_methods, reason = "the program reads its environment and the clock")]

use std::{
    io::{self, Write as _},
    os::unix::fs::MetadataExt as _,
    path::Path,
    process::ExitCode,
    rc::Rc,
    time::Duration,
};

use anyhow::{Context as _, Result, bail};
use futures_util::FutureExt as _;
use jiff::Timestamp;
use skep_engine::{Engine, engine::REQUEST_DEADLINE};
use skep_node::{
    ENGINE_SOCKET, REVISION, TASK_PROGRAM,
    alerts::{
        settings::{RECEIVERS_PATH, Settings},
        task::{Task, read_own_report},
    },
    backup::{
        self,
        host::{Docker, Host},
        job, node, pause, state,
    },
    health::Check,
    schedule::scheduler::{self, Outcome},
};
use tokio::{
    signal::unix::{SignalKind, signal},
    time::{Instant, sleep_until, timeout_at},
};
use tokio_util::sync::CancellationToken;

/// The limit for the size of a Swarm secret.
const MAX_LOGIN: u64 = 1 << 20;

/// This file is in restic's container, which the engine removes when restic has ended.
const STATE_COPY: &str = "/tmp/swarm.tar";

/// The time that Swarm needs to replace a scheduler. It kills a task 10 s after it has asked it to stop.
const HANDOVER_MARGIN: Duration = Duration::from_secs(7);

fn main() -> ExitCode {
    let words = Vec::from_iter(std::env::args().skip(1));
    run(&Vec::from_iter(words.iter().map(String::as_str))).unwrap_or_else(|error| {
        eprintln!("{error:#}");
        ExitCode::FAILURE
    })
}

fn run(words: &[&str]) -> Result<ExitCode> {
    match *words {
        ["revision"] => println!("{REVISION}"),
        // The first words are in stored services: see `format_command` in skep-service.
        ["SHELL=sh", .., host, port, path, accepted] => {
            let check = Check { host, port: port.parse()?, path, needs_success: accepted == "2xx" };
            if let Err(finding) = check.run() {
                println!("{}", finding.text);
                return Ok(ExitCode::from(finding.kind as u8));
            }
        }
        ["pack-state", directory] => {
            state::pack_state(Path::new(directory), Path::new(STATE_COPY), io::stdout().lock())?;
        }
        _ => {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            let ended = runtime.block_on(Box::pin(run_with_engine(words)));
            // A read of standard input cannot be canceled.
            runtime.shutdown_background();
            ended?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn run_with_engine(words: &[&str]) -> Result<()> {
    let cancel = &CancellationToken::new();
    let engine = Engine::wait(Path::new(ENGINE_SOCKET), REQUEST_DEADLINE, cancel).await?;
    match *words {
        ["scheduler"] => run_scheduler(&engine).await,
        ["watcher"] => run_watcher(&engine).await,
        ["alert-test"] => describe_watcher()?.send_test().await,
        ["alert-report"] => {
            let report = read_own_report().await.context("the watcher does not answer")?;
            println!("{}", String::from_utf8_lossy(&report));
            Ok(())
        }
        ["tick", time] => tick(&engine, Timestamp::from_second(time.parse()?)?).await,
        ["backup"] => {
            let settings = job::Settings::read(|name| std::env::var(name).ok())?;
            job::run_job(&describe_host(engine).await?, &settings).await
        }
        ["backup-node"] => {
            let order = serde_json::from_str(&std::env::var(node::ORDER_VARIABLE)?)?;
            let records = node::save_node(&describe_host(engine).await?, &order).await;
            print!("{}", node::format_answer(&records));
            Ok(())
        }
        ["pause", seconds, ref containers @ ..] => {
            let limit = Duration::from_secs(seconds.parse()?);
            let mut stop = signal(SignalKind::terminate())?;
            let stop = stop.recv().map(drop);
            pause::watch(&engine, containers, limit, tokio::io::stdin(), tokio::io::stdout(), stop)
                .await
        }
        _ => bail!("unknown arguments; this program is only for skep's own use"),
    }
}

async fn describe_host(engine: Engine) -> Result<Host> {
    let login = skep_read::text(backup::LOGIN_PATH, MAX_LOGIN).context("cannot read the login")?;
    let streams = Rc::new(Docker::new(&engine)?);
    let log = Rc::new(|line: &str| eprintln!("{line}"));
    Host::describe(engine, streams, login.into(), Timestamp::now(), log).await
}

/// Returns a function that says whether the node has got another program. One that an admin has deleted keeps running.
fn watch_program() -> impl Fn() -> bool {
    let identify_program = || std::fs::metadata(TASK_PROGRAM).ok().map(|file| file.ino());
    let own = identify_program();
    move || identify_program().is_some_and(|present| Some(present) != own)
}

fn describe_watcher() -> Result<Task> {
    let read_variable = |name: &str| std::env::var(name).ok();
    let receivers = skep_read::text(RECEIVERS_PATH, MAX_LOGIN).context("cannot read the URLs")?;
    Ok(Task {
        node: read_variable("NODE").context("the variable NODE is missing")?,
        settings: Settings::read(read_variable).context("a variable is missing or invalid")?,
        // The parser's error could quote a URL.
        receivers: serde_json::from_str(&receivers).ok().context("the URLs are invalid")?,
    })
}

async fn run_watcher(engine: &Engine) -> Result<()> {
    let mut stop = signal(SignalKind::terminate())?;
    let task = describe_watcher()?;
    // Unlike `println`, this survives a log that cannot be written.
    let log = |line: &str| drop(writeln!(io::stdout(), "{line}"));
    tokio::select! {
        ended = Box::pin(task.watch(engine, Timestamp::now, watch_program(), log)) => ended,
        _ = stop.recv() => Ok(()),
    }
}

/// Ends between two ticks, so that no claimed run is lost. After an update of the program, Swarm starts the new one.
async fn run_scheduler(engine: &Engine) -> Result<()> {
    let mut stop = signal(SignalKind::terminate())?;
    let is_replaced = watch_program();
    while !is_replaced() {
        let now = Timestamp::now();
        if let Err(error) = tick(engine, now).await {
            eprintln!("{error:#}");
        }
        let wait = scheduler::measure_wait(now, Timestamp::now());
        let next = Instant::now() + wait;
        if timeout_at(next, stop.recv()).await.is_ok() {
            // The successor may be the scheduler of an earlier release, which does not tick when it starts.
            if next < Instant::now() + HANDOVER_MARGIN {
                sleep_until(next).await;
                return tick(engine, Timestamp::now()).await;
            }
            break;
        }
    }
    Ok(())
}

async fn tick(engine: &Engine, now: Timestamp) -> Result<()> {
    let name = skep_read::text("/proc/sys/kernel/hostname", 256)?;
    let attempts = scheduler::start_due_jobs(engine, name.trim(), now).await;
    for attempt in attempts.context("cannot list the jobs")? {
        match attempt.outcome {
            Outcome::Taken => {}
            Outcome::Started | Outcome::Skipped => println!("{attempt}"),
            _ => eprintln!("{attempt}"),
        }
    }
    Ok(())
}

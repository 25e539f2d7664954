//! An open dashboard: CPU use while idle, and the delay until a change is shown.

use std::{
    cell::RefCell,
    fs,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use skep_process::Program;
use tokio_util::sync::CancellationToken;

use super::{
    Bench, COMMAND_TIMEOUT,
    figures::{Figure, Unit, median},
};
use crate::images;

/// Number of tasks.
const TASKS: &str = "100";

const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Time until the dashboard has loaded the swarm's state.
const STARTUP_DELAY: Duration = Duration::from_secs(3);

/// Duration of the idle measurement.
const IDLE_PERIOD: Duration = Duration::from_secs(30);

/// Time limit for a change to appear.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);

/// Number of changes.
const CHANGES: usize = 10;

impl Bench<'_> {
    pub(super) async fn view(&self) -> Result<Vec<Figure>> {
        println!("\na dashboard of {TASKS} tasks");
        let archives = images::perform(self.work).await?;
        let ping = archives.iter().find(|archive| archive.ends_with("ping-latest.tar"));
        let ping = ping.context("image not found")?.display().to_string();
        self.up(3).await?;
        self.skep(&["image", "load", &ping]).await?;
        let create = ["service", "create", "--quiet", "--no-resolve-image", "--name", "many"];
        let service = ["--replicas", TASKS, "ping:latest", "sleep", "1d"];
        self.skep(&[&create[..], &service].concat()).await?;

        let (cancel, lines) = (CancellationToken::new(), RefCell::new(Vec::new()));
        let dashboard = Program::new("sh")
            .args(["-c", "echo $$; exec \"$0\" dashboard --open-metrics"])
            .arg(&self.binary)
            .deadline(COMMAND_TIMEOUT);
        let dashboard = self.with_store(dashboard);
        let served = dashboard.run_with(&cancel, |line| lines.borrow_mut().push(line.to_owned()));
        let looked = async {
            let said = async || {
                while lines.borrow().len() < 2 {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
                (lines.borrow()[0].clone(), lines.borrow()[1].clone())
            };
            let (process, address) = said().await;
            let looked = self.look(&process, &address).await;
            cancel.cancel();
            looked
        };
        let (_, figures) = tokio::join!(served, looked);
        self.skep(&["down"]).await?;
        figures
    }

    /// Reads the page's event stream.
    async fn look(&self, process: &str, address: &str) -> Result<Vec<Figure>> {
        let cookies = self.work.target().join("bench/cookies").display().to_string();
        let enter = ["--silent", "--output", "/dev/null", "--cookie-jar", &cookies, address];
        self.work.ask(Program::new("curl").args(enter)).await?;
        let (own, _) = address.split_once("/?").context("the address has no token")?;
        let page = format!("{own}/api/live");
        let watch = ["--silent", "--no-buffer", "--cookie", &cookies, &page];
        let (cancel, shown) = (CancellationToken::new(), RefCell::new(Vec::new()));
        let watch = Program::new("curl").args(watch).deadline(COMMAND_TIMEOUT);
        let watched = watch.run_with(&cancel, |line| {
            if line.starts_with("data:") {
                shown.borrow_mut().push(Instant::now());
            }
        });
        let measured = async {
            tokio::time::sleep(STARTUP_DELAY).await;
            let before = cpu_seconds(process)?;
            tokio::time::sleep(IDLE_PERIOD).await;
            let idle = (cpu_seconds(process)? - before) / IDLE_PERIOD.as_secs_f64() * 100.0;
            let mut times = Vec::new();
            for change in 0..CHANGES {
                let already = shown.borrow().len();
                let label = format!("seen={change}");
                self.skep(&["node", "update", "--label-add", &label, "worker1"]).await?;
                let changed = Instant::now();
                while shown.borrow().len() == already && changed.elapsed() < CHANGE_TIMEOUT {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
                // The change may appear before the command has ended.
                let seen = shown.borrow().get(already).copied().unwrap_or_else(Instant::now);
                times.push(seen.saturating_duration_since(changed).as_secs_f64() * 1000.0);
            }
            cancel.cancel();
            Ok::<_, anyhow::Error>((idle, times))
        };
        let (_, measured) = tokio::join!(watched, measured);
        let (idle, times) = measured?;
        let name = format!("skep dashboard, {TASKS} tasks and nothing happens: processor");
        let soon = "skep dashboard: a change is shown after".to_owned();
        Ok(vec![
            Figure::new(name, Unit::Percent, idle, 1.0),
            Figure::new(soon, Unit::Milliseconds, median(&times), 300.0),
        ])
    }
}

/// CPU seconds of a process (proc_pid_stat(5), `utime` and `stime` in hundredths).
fn cpu_seconds(process: &str) -> Result<f64> {
    let stat = fs::read_to_string(format!("/proc/{process}/stat")).context("process has ended")?;
    let fields = stat.rsplit_once(") ").context("unexpected format")?.1;
    let ticks = fields.split(' ').skip(11).take(2).map(str::parse::<f64>);
    Ok(ticks.sum::<Result<f64, _>>()? / 100.0)
}

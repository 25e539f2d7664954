//! `cargo xtask bench`: measures skep, and guards against regressions.
//!
//! Each limit is the worst figure of several runs on two cores, with room for their noise. Ratios of
//! times from the same run depend little on the machine's speed. Benchmarks are separate from tests,
//! which must not depend on load.

mod backups;
mod certificates;
mod data;
mod develop;
mod distance;
mod docker_machine;
mod figures;
mod images;
mod maintenance;
mod mesh;
mod monitoring;
mod plan;
mod production;
mod scale;
mod services;
mod view;
mod virtual_machines;
mod virtualbox;

use std::{
    fs,
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail};
use clap::ValueEnum;
use skep_process::Program;

use self::figures::{Figure, Unit, median};
use crate::{
    run::{Work, find_program, human},
    skep::{self, Profile},
};

/// Options of the benchmark.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Number of clusters to create
    #[arg(long, default_value_t = 3)]
    runs: usize,
    /// Driver of the machines
    #[arg(long, value_enum, default_value_t = Driver::All)]
    driver: Driver,
    /// Benchmark to run
    #[arg(long, value_enum, default_value_t = Subject::All)]
    only: Subject,
    /// Fail if a figure exceeds its limit
    #[arg(long)]
    check: bool,
}

/// Drivers to measure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Driver {
    /// All available drivers
    All,
    /// Containers
    Container,
    /// Emulated virtual machines
    Qemu,
}

/// Available benchmarks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Subject {
    /// All benchmarks
    All,
    /// Creating and changing machines
    Machines,
    /// A cluster with a cluster file
    Plan,
    /// From changed code to running code, and volumes
    Develop,
    /// Directories in a plan, and the adoption of anonymous volumes
    Data,
    /// A second store, and updates through the proxy
    Production,
    /// Hosts that are far away, behind a slow uplink
    Distance,
    /// Backup, restore and recovery
    Recovery,
    /// Off-site backups with restic
    Backups,
    /// Backups and restores of a database, with its files and its dump
    Dumps,
    /// The replacement of a lost machine
    Replacement,
    /// The costs of alerts and of the request log, and the time of `skep top`
    Monitoring,
    /// Requests that an upgrade loses
    Upgrade,
    /// Large logs, stacks and clusters
    Scale,
    /// An open dashboard
    View,
    /// Lists of services and tasks; needs no machines
    Services,
    /// `docker-machine ls`; needs no machines
    DockerMachine,
    /// A fake VirtualBox with containers as machines
    Virtualbox,
}

/// The cluster's name. The benchmark has its own store.
const CLUSTER: &str = "bench";

/// Number of runs for commands that take milliseconds.
const REPEATS: usize = 21;

/// Number of commands in each run for the shortest ones.
const BATCH: usize = 10;

const COMMAND_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// Runs benchmarks, prints a table, and writes `target/bench.json`.
pub(crate) async fn perform(work: &Work, options: &Options) -> Result<()> {
    let bench = Bench {
        work,
        binary: skep::build(work, Profile::Shipped).await?,
        home: work.target().join("bench/home"),
    };
    fs::create_dir_all(&bench.home).context("cannot create the store")?;
    let mut figures = Vec::new();
    let all = options.only == Subject::All;
    if all || options.only == Subject::Services {
        figures.extend(bench.services().await?);
    }
    if all || options.only == Subject::DockerMachine {
        figures.extend(bench.docker_machine().await?);
    }
    let runs = options.runs.max(1);
    let measured = match options.only {
        Subject::All => Some(bench.all_machines(options.driver, runs).await),
        Subject::Machines => Some(bench.measure(options.driver, runs).await),
        Subject::Plan => Some(bench.plan(runs).await),
        Subject::Develop => Some(bench.develop(runs).await),
        Subject::Data => Some(bench.measure_data(runs).await),
        Subject::Production => Some(bench.measure_production(runs).await),
        Subject::Distance => Some(bench.measure_distance(runs).await),
        Subject::Recovery => Some(bench.measure_recovery(runs).await),
        Subject::Backups => Some(bench.measure_backups(runs).await),
        Subject::Dumps => Some(bench.measure_dumps(runs).await),
        Subject::Replacement => Some(bench.measure_replacement(runs).await),
        Subject::Monitoring => Some(bench.measure_monitoring(runs).await),
        Subject::Upgrade => Some(bench.measure_upgrade().await),
        Subject::Scale => Some(bench.scale().await),
        Subject::View => Some(bench.view().await),
        Subject::Virtualbox => Some(bench.virtualbox(runs).await),
        Subject::Services | Subject::DockerMachine => None,
    };
    if let Some(measured) = measured {
        // Always clean up. The first error is the one to report.
        let removed = bench.remove_all().await;
        figures.extend(measured?);
        removed?;
    }
    println!("\n{}", figures::format_table(&figures));
    let file = work.target().join("bench.json");
    fs::write(&file, figures::to_json(&figures)?).context("cannot write the figures")?;
    println!("\nwritten to {}", file.display());
    if options.check && figures.iter().any(|figure| !figure.kept()) {
        bail!("a figure exceeds its limit");
    }
    Ok(())
}

struct Bench<'a> {
    work: &'a Work,
    binary: PathBuf,
    home: PathBuf,
}

impl Bench<'_> {
    async fn measure(&self, driver: Driver, runs: usize) -> Result<Vec<Figure>> {
        self.remove_all().await?;
        let mut figures = Vec::new();
        let engine = self.work.ask(Program::new("docker").arg("version")).await;
        match engine.map(|(status, _)| status.success()) {
            _ if driver == Driver::Qemu => {}
            Ok(true) => figures.extend(self.containers(runs).await?),
            _ if driver == Driver::Container => {
                bail!("no Docker Engine found; run cargo xtask setup")
            }
            _ => println!("\nno Docker Engine found: skipping containers"),
        }
        let qemu = crate::setup::has_qemu();
        match driver {
            Driver::Container => {}
            Driver::All if !qemu => println!("\nQEMU not found: skipping virtual machines"),
            Driver::All | Driver::Qemu => {
                self.remove_all().await?;
                figures.extend(self.virtual_machines(runs).await?);
            }
        }
        Ok(figures)
    }

    /// Benchmarks that create machines. The fake VirtualBox needs an engine.
    async fn all_machines(&self, driver: Driver, runs: usize) -> Result<Vec<Figure>> {
        let mut figures = self.measure(driver, runs).await?;
        if driver != Driver::Qemu && find_program("docker").is_some() {
            self.remove_all().await?;
            figures.extend(self.develop(runs).await?);
            figures.extend(self.measure_data(runs).await?);
            self.remove_all().await?;
            figures.extend(self.measure_production(runs).await?);
            figures.extend(self.measure_distance(runs).await?);
            figures.extend(self.measure_recovery(runs).await?);
            figures.extend(self.measure_backups(runs).await?);
            figures.extend(self.measure_dumps(runs).await?);
            figures.extend(self.measure_replacement(runs).await?);
            self.remove_all().await?;
            figures.extend(self.measure_monitoring(1).await?);
            self.remove_all().await?;
            figures.extend(self.measure_upgrade().await?);
            figures.extend(self.scale().await?);
            figures.extend(self.virtualbox(runs).await?);
        }
        Ok(figures)
    }

    async fn containers(&self, runs: usize) -> Result<Vec<Figure>> {
        println!("\ncontainers; first, what is built once");
        self.up(3).await?;
        let image = self.image().await?;
        self.skep(&["down"]).await?;
        let flags = self.flags(&image).await?;

        let (mut reference, mut four, mut ten) = (Vec::new(), Vec::new(), Vec::new());
        for run in 1..=runs {
            let script = self.reference(&image, &flags).await?;
            self.script(&["down"]).await?;
            let ours = self.up(3).await?;
            self.skep(&["down"]).await?;
            let many = self.up(9).await?;
            self.skep(&["down"]).await?;
            println!(
                "run {run}: the script {}, skep up {}, ten machines {}",
                human(script),
                human(ours),
                human(many)
            );
            reference.push(script);
            four.push(ours);
            ten.push(many);
        }
        self.up(3).await?;
        let mut figures = vec![
            Figure::ratio("four machines: skep up / the script", &four, &reference, 1.1),
            Figure::ratio("skep up: ten machines / four", &ten, &four, 5.0),
        ];
        figures.extend(self.certificates(runs).await?);
        figures.extend(self.images(runs).await?);
        // Not directly after `up`, when new nodes keep the processors busy with their networks.
        figures.extend(self.small().await?);
        self.skep(&["down"]).await?;
        figures.extend(self.certificates_with_services().await?);
        figures.extend(self.plan(runs).await?);
        figures.extend(self.view().await?);
        Ok(figures)
    }

    /// Measures commands on a running cluster.
    async fn small(&self) -> Result<Vec<Figure>> {
        let mut figures = Vec::new();
        for (name, args, limit) in
            [("skep --help", &["--help"][..], 8.0), ("skep machine ls", &["machine", "ls"], 30.0)]
        {
            let (times, resident) = self.repeated(args).await?;
            figures.push(Figure::new(
                format!("{name}: time"),
                Unit::Milliseconds,
                median(&times),
                limit,
            ));
            figures.push(Figure::new(format!("{name}: memory"), Unit::Megabytes, resident, 20.0));
        }
        self.skep(&["node", "ls"]).await?;
        let (times, _) = self.repeated(&["node", "ls"]).await?;
        let name = "skep node ls, the second in a row: time".to_owned();
        figures.push(Figure::new(name, Unit::Milliseconds, median(&times), 60.0));
        Ok(figures)
    }

    /// Runs a command repeatedly. Returns milliseconds per run, and peak memory in megabytes.
    async fn repeated(&self, args: &[&str]) -> Result<(Vec<f64>, f64)> {
        // Starting a process from here takes milliseconds, too, so a shell starts several.
        let script = r#""$@" >/dev/null;"#.repeat(BATCH);
        let mut times = Vec::new();
        for _ in 0..REPEATS {
            let shell =
                Program::new("sh").args(["-ec", &script, "sh"]).arg(&self.binary).args(args);
            let time = self.timed(self.with_store(shell)).await?;
            times.push(time.as_secs_f64() * 1000.0 / BATCH as f64);
        }
        Ok((times, self.peak_memory(args).await?))
    }

    /// Runs a command without its output, and returns its peak memory in megabytes.
    async fn peak_memory(&self, args: &[&str]) -> Result<f64> {
        // Peak memory includes the process before `exec`, so a small program starts it.
        let time = find_program("time").context("`time` not found; run cargo xtask setup")?;
        let file = self.work.target().join("bench/resident");
        let program = Program::new("sh")
            .args(["-c", r#"exec "$@" >/dev/null"#, "sh"])
            .arg(time)
            .args(["--format", "%M", "--output"])
            .arg(&file)
            .arg(&self.binary)
            .args(args);
        self.timed(self.with_store(program)).await?;
        let kilobytes = fs::read_to_string(&file).context("no output from `time`")?;
        let kilobytes = kilobytes.trim().parse::<f64>().context("invalid output from `time`")?;
        Ok(kilobytes / 1024.0)
    }

    async fn up(&self, workers: usize) -> Result<Duration> {
        let workers = workers.to_string();
        self.skep(&["up", "--driver", "container", "--managers", "1", "--workers", &workers]).await
    }

    /// Runs skep and returns the duration.
    async fn skep(&self, args: &[&str]) -> Result<Duration> {
        let program = self.with_store(Program::new(&self.binary).args(args));
        self.timed(program).await
    }

    /// As [`Bench::skep`], with arguments that spaces separate.
    async fn words(&self, line: &str) -> Result<Duration> {
        self.skep(&line.split(' ').collect::<Vec<_>>()).await
    }

    fn with_store(&self, program: Program) -> Program {
        program.env("SKEP_HOME", &self.home).env("SKEP_CLUSTER", CLUSTER)
    }

    async fn reference(&self, image: &str, flags: &[&str]) -> Result<Duration> {
        self.script(&[&["up", image], flags].concat()).await
    }

    async fn script(&self, args: &[&str]) -> Result<Duration> {
        let script = self.work.root.join("xtask/src/bench/reference.sh");
        self.timed(Program::new("sh").arg(script).args(args)).await
    }

    /// Returns the call of a function in a script that runs its steps in `directory`.
    fn script_step(&self, script: &str, directory: PathBuf, args: &[&str]) -> Program {
        let script = self.work.root.join("xtask/src/bench").join(script);
        let shell = Program::new("sh").arg(script).arg(directory).args(args);
        self.with_store(shell).env("SKEP", &self.binary)
    }

    async fn timed(&self, program: Program) -> Result<Duration> {
        let started = Instant::now();
        program.deadline(self.work.deadline(COMMAND_TIMEOUT)).run(&self.work.cancel).await?;
        Ok(started.elapsed())
    }

    /// The image of the running cluster's machines.
    async fn image(&self) -> Result<String> {
        let filter = format!("label=skep.cluster={CLUSTER}");
        let list = ["ps", "--filter", &filter, "--format", "{{.Image}}"];
        let (_, output) = self.work.ask(Program::new("docker").args(list)).await?;
        let image = output.text().lines().next().map(str::to_owned);
        image.context("no container found for the cluster")
    }

    /// Privileges of a container that runs an engine: full ones, or those that this host allows.
    async fn flags(&self, image: &str) -> Result<Vec<&'static str>> {
        let args = ["run", "--rm", "--privileged", "--entrypoint", "true", image];
        let (status, _) = self.work.ask(Program::new("docker").args(args)).await?;
        if status.success() {
            return Ok(vec!["--privileged", "--cgroupns=private"]);
        }
        Ok(vec![
            "--cap-add=ALL",
            "--cap-drop=SYS_RESOURCE",
            "--security-opt=seccomp=unconfined",
            "--security-opt=apparmor=unconfined",
            "--security-opt=systempaths=unconfined",
            "--device-cgroup-rule=a *:* rwm",
            "--cgroupns=private",
        ])
    }

    async fn remove_all(&self) -> Result<()> {
        self.recipe(&["down"]).await?;
        if find_program("docker").is_some() {
            self.script(&["down"]).await?;
        }
        // The cluster and snapshots may not exist.
        for words in ["down", "snapshot rm bench", "snapshot rm before-restore"] {
            let program = Program::new(&self.binary).args(words.split(' '));
            self.work.ask(self.with_store(program)).await?;
        }
        Ok(())
    }
}

//! The driver `qemu`, emulated, against a minimal [recipe](reference-qemu.sh).

use std::{
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use anyhow::{Context as _, Result, bail};
use skep_process::Program;

use super::{
    Bench, CLUSTER, COMMAND_TIMEOUT,
    figures::{Figure, Unit},
    mesh::PORT,
};
use crate::run::human;

/// The steps of `skep up` that end when a machine accepts logins and its engine responds.
const READY: [&str; 2] = ["waiting until ready", "connecting to the engine"];

/// Always emulated, as the recipe is.
const ONE: [&str; 9] =
    ["up", "--driver", "qemu", "--accel", "tcg", "--managers", "1", "--progress", "json"];

/// Name of the clone.
const COPY: &str = "bench-copy";

/// The start mode of new machines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Start {
    /// A normal boot, as in the recipe.
    Cold,
    /// From the memory of a booted machine.
    Warm,
}

impl Bench<'_> {
    pub(super) async fn virtual_machines(&self, runs: usize) -> Result<Vec<Figure>> {
        println!("\nvirtual machines; first, what is built once");
        self.build_recipe().await?;
        self.qemu_up(3, Start::Warm).await?;
        self.skep(&["down"]).await?;
        let folder = self.folder().display().to_string();

        let (mut their_one, mut our_one) = (Vec::new(), Vec::new());
        let (mut their_four, mut our_four) = (Vec::new(), Vec::new());
        let (mut warm_one, mut warm_four, mut warm_eight) = (Vec::new(), Vec::new(), Vec::new());
        let (mut suspended, mut resumed) = (Vec::new(), Vec::new());
        let (mut saved, mut restored, mut cloned) = (Vec::new(), Vec::new(), Vec::new());
        let mut small = Vec::new();
        for run in 1..=runs {
            let reference_one = self.recipe(&["one", &folder]).await?;
            self.recipe(&["down"]).await?;
            let (one, _) = self.qemu_up(0, Start::Cold).await?;
            self.skep(&["down"]).await?;
            let reference_four = self.recipe(&["up", &folder]).await?;
            self.recipe(&["down"]).await?;
            let (_, four) = self.qemu_up(3, Start::Cold).await?;
            self.skep(&["down"]).await?;
            let (one_warm, _) = self.qemu_up(0, Start::Warm).await?;
            self.skep(&["down"]).await?;
            let (_, four_warm) = self.qemu_up(3, Start::Warm).await?;
            let memory = memory_of_a_copy(&format!("{CLUSTER}/worker"))?;
            self.serve().await?;
            suspended.push(self.skep(&["suspend"]).await?);
            let (resume, resume_ended) = self.until_answered(CLUSTER, &["resume"]).await?;
            saved.push(self.skep(&["snapshot", "save", "bench"]).await?);
            let restore = ["snapshot", "restore", "bench", "--yes"];
            let (restore, restore_ended) = self.until_answered(CLUSTER, &restore).await?;
            let clone = ["clone", COPY, "--from", "bench"];
            let (clone, clone_ended) = self.until_answered(COPY, &clone).await?;
            if run == runs {
                small = self.of_a_running_cluster()?;
                small.push(memory);
            }
            self.skep(&["down", "--name", COPY]).await?;
            self.skep(&["snapshot", "rm", "bench", "before-restore"]).await?;
            self.skep(&["down"]).await?;
            let (_, eight_warm) = self.qemu_up(7, Start::Warm).await?;
            self.skep(&["down"]).await?;
            println!(
                "run {run}: warm: one machine's engine {}, a swarm of four {}, of eight {}; \
                 suspended in {}, saved in {}; until all answered through the mesh, and until the \
                 command ended: resume {} and {}, restore {} and {}, clone {} and {}",
                human(one_warm),
                human(four_warm),
                human(eight_warm),
                human(suspended[run - 1]),
                human(saved[run - 1]),
                human(resume),
                human(resume_ended),
                human(restore),
                human(restore_ended),
                human(clone),
                human(clone_ended),
            );
            resumed.push(resume);
            restored.push(restore);
            cloned.push(clone);
            warm_one.push(one_warm);
            warm_four.push(four_warm);
            warm_eight.push(eight_warm);
            println!(
                "run {run}: one machine's engine: the recipe {}, skep {}; \
                 a swarm of four: the recipe {}, skep {}",
                human(reference_one),
                human(one),
                human(reference_four),
                human(four)
            );
            their_one.push(reference_one);
            our_one.push(one);
            their_four.push(reference_four);
            our_four.push(four);
        }
        let mut figures = vec![
            Figure::ratio("one virtual machine: engine / the recipe", &our_one, &their_one, 1.3),
            Figure::ratio(
                "four virtual machines: skep up / the recipe",
                &our_four,
                &their_four,
                1.1,
            ),
            Figure::ratio("one virtual machine, warm: engine / cold", &warm_one, &our_one, 0.25),
            Figure::ratio("four virtual machines, warm / cold", &warm_four, &our_four, 0.24),
            Figure::ratio("eight virtual machines / four, warm", &warm_eight, &warm_four, 4.5),
            Figure::ratio(
                "four virtual machines answer after resume / cold",
                &resumed,
                &our_four,
                0.1,
            ),
            Figure::ratio("four virtual machines: suspend / cold", &suspended, &our_four, 0.3),
            Figure::ratio("four virtual machines: snapshot save / cold", &saved, &our_four, 0.1),
            Figure::ratio(
                "four virtual machines answer after restore / cold",
                &restored,
                &our_four,
                0.14,
            ),
            Figure::ratio(
                "four virtual machines answer after clone / cold",
                &cloned,
                &our_four,
                0.18,
            ),
        ];
        figures.extend(small);
        Ok(figures)
    }

    /// Disk sizes and remaining processes of a running cluster of four.
    fn of_a_running_cluster(&self) -> Result<Vec<Figure>> {
        let mut figures = Vec::new();
        let os = self.home.join("os");
        let base = newest_file(&os, "base.squashfs")?.context("no base disk is in the store")?;
        figures.push(measure_size("the base disk", &base, 400.0)?);
        let machines = self.home.join("clusters").join(CLUSTER).join("machines");
        let mut disks = Vec::new();
        collect_files(&machines, "data.img", &mut disks)?;
        let largest = disks.iter().max_by_key(|(_, data)| data.blocks());
        let (disk, _) = largest.context("no machine has a disk")?;
        figures.push(measure_size("the largest disk of a machine that has joined", disk, 60.0)?);
        if let Some(iso) = newest_file(&os, ".iso")? {
            figures.push(measure_size("the ISO", &iso, 300.0)?);
        }
        let left = count_processes(&self.binary)?;
        figures.push(Figure::new("processes of skep left".into(), Unit::Count, left as f64, 0.0));
        Ok(figures)
    }

    /// Runs `skep up`. Returns the time until all machines were ready, and until the command
    /// ended.
    async fn qemu_up(&self, workers: usize, start: Start) -> Result<(Duration, Duration)> {
        let (workers, port) = (workers.to_string(), PORT.to_string());
        let more = ["--workers", &workers, "--publish", &port];
        let mut program = Program::new(&self.binary).args(ONE).args(more);
        if start == Start::Cold {
            program = program.arg("--cold");
        }
        let program = self.with_store(program).deadline(self.work.deadline(COMMAND_TIMEOUT));
        let started = std::time::Instant::now();
        let output = program.run(&self.work.cancel).await?;
        let ended = started.elapsed();
        let ready = time_to_ready(&String::from_utf8_lossy(&output.stderr));
        Ok((ready.context("skep has not said when its machines were ready")?, ended))
    }

    /// Builds the recipe's base, unless it exists for this guest system.
    async fn build_recipe(&self) -> Result<()> {
        let built = self.with_store(Program::new(&self.binary).args(["os", "build"]));
        let built =
            built.deadline(self.work.deadline(COMMAND_TIMEOUT)).run(&self.work.cancel).await?;
        let digest = built.text();
        let rootfs = self.home.join("os").join(digest.trim()).join("rootfs.tar");
        if !rootfs.is_file() {
            bail!("skep os build has printed `{digest}`, but {} is not there", rootfs.display());
        }
        let folder = self.folder();
        let stamp = folder.join("digest");
        if fs::read_to_string(&stamp).is_ok_and(|built| built == digest) {
            return Ok(());
        }
        let rootfs = rootfs.display().to_string();
        self.recipe(&["build", &folder.display().to_string(), &rootfs]).await?;
        fs::write(&stamp, digest).context("cannot write down what the recipe was built from")
    }

    fn folder(&self) -> PathBuf {
        self.work.target().join("bench/reference-qemu")
    }

    /// Runs the recipe, by default in its own folder.
    pub(super) async fn recipe(&self, args: &[&str]) -> Result<Duration> {
        let script = self.work.root.join("xtask/src/bench/reference-qemu.sh");
        let mut program = Program::new("sh").arg(script).args(args);
        if args.len() == 1 {
            program = program.arg(self.folder());
        }
        self.timed(program).await
    }
}

/// When the last machine was ready, in what `skep up --progress json` prints: lines of
/// `{"t": milliseconds, "event": "started", "id": 3, "step": …}` and `{…, "event": "ended", "id": 3}`.
fn time_to_ready(lines: &str) -> Option<Duration> {
    let events = lines.lines().filter_map(|line| serde_json::from_str(line).ok());
    let events = events.collect::<Vec<serde_json::Value>>();
    let is_start = |event: &&serde_json::Value| {
        event["event"] == "started" && READY.iter().any(|step| event["step"] == *step)
    };
    let ids = events.iter().filter(is_start).map(|event| &event["id"]).collect::<Vec<_>>();
    let ends =
        events.iter().filter(|event| event["event"] == "ended" && ids.contains(&&event["id"]));
    ends.filter_map(|event| event["t"].as_u64()).max().map(Duration::from_millis)
}

/// A file's size on disk, which is less than its length if it is sparse.
fn measure_size(name: &str, file: &Path, limit: f64) -> Result<Figure> {
    let data = fs::metadata(file).with_context(|| format!("cannot look at {}", file.display()))?;
    let megabytes = data.blocks() as f64 * 512.0 / f64::from(1 << 20);
    Ok(Figure::new(name.into(), Unit::Megabytes, megabytes, limit))
}

/// The newest file below a folder with this suffix.
fn newest_file(folder: &Path, end: &str) -> Result<Option<PathBuf>> {
    let mut found = Vec::new();
    collect_files(folder, end, &mut found)?;
    let written = |data: &fs::Metadata| data.modified().unwrap_or(SystemTime::UNIX_EPOCH);
    let newest = found.into_iter().max_by_key(|(_, data)| written(data));
    Ok(newest.map(|(path, _)| path))
}

fn collect_files(folder: &Path, end: &str, found: &mut Vec<(PathBuf, fs::Metadata)>) -> Result<()> {
    let reading = || format!("cannot read {}", folder.display());
    for entry in fs::read_dir(folder).with_context(reading)? {
        let entry = entry.with_context(reading)?;
        let data = entry.metadata().with_context(reading)?;
        if data.is_dir() {
            collect_files(&entry.path(), end, found)?;
        } else if data.is_file() && entry.file_name().to_string_lossy().ends_with(end) {
            found.push((entry.path(), data));
        }
    }
    Ok(())
}

/// Memory of a machine, with shared pages counted proportionally, without the code that QEMU has translated.
fn memory_of_a_copy(cluster: &str) -> Result<Figure> {
    let processes = fs::read_dir("/proc").context("cannot read /proc")?.filter_map(Result::ok);
    let name = format!("guest={cluster}");
    let of_copy = |path: &PathBuf| {
        fs::read(path.join("cmdline"))
            .is_ok_and(|line| String::from_utf8_lossy(&line).contains(&name))
    };
    let machines = processes.map(|entry| entry.path()).filter(of_copy);
    let sizes = machines.filter_map(|path| {
        let (mut is_code, mut kilobytes) = (false, 0.0);
        for line in fs::read_to_string(path.join("smaps")).ok()?.lines() {
            match line.split_whitespace().take(2).collect::<Vec<_>>()[..] {
                ["Pss:", size] if !is_code => kilobytes += size.parse::<f64>().ok()?,
                // Only the translator's buffer is both writable and executable.
                [range, access] if !range.ends_with(':') => is_code = access.starts_with("rwx"),
                _ => {}
            }
        }
        Some(kilobytes)
    });
    let largest = sizes.fold(0.0, f64::max) / 1024.0;
    Ok(Figure::new(
        "memory of a new worker, without translated code".into(),
        Unit::Megabytes,
        largest,
        250.0,
    ))
}

/// Number of processes that run a program.
fn count_processes(program: &Path) -> Result<usize> {
    let program = fs::canonicalize(program).context("skep has no path")?;
    let processes = fs::read_dir("/proc").context("cannot read /proc")?.filter_map(Result::ok);
    // Processes of other users cannot be read, and are not ours.
    let runs = |path: PathBuf| fs::read_link(path.join("exe")).is_ok_and(|exe| exe == program);
    Ok(processes.filter(|entry| runs(entry.path())).count())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_machine_that_was_ready_counts() {
        let lines = "a warning\n\
            {\"schema\":1,\"t\":10,\"event\":\"started\",\"id\":3,\"subject\":\"manager1\",\"step\":\"waiting until ready\"}\n\
            {\"schema\":1,\"t\":11,\"event\":\"started\",\"id\":4,\"subject\":\"worker1\",\"step\":\"waiting until ready\"}\n\
            {\"schema\":1,\"t\":12,\"event\":\"started\",\"id\":5,\"subject\":\"\",\"step\":\"founding the swarm\"}\n\
            {\"schema\":1,\"t\":2500,\"event\":\"ended\",\"id\":4,\"outcome\":\"done\"}\n\
            {\"schema\":1,\"t\":2400,\"event\":\"ended\",\"id\":3,\"outcome\":\"done\"}\n\
            {\"schema\":1,\"t\":9000,\"event\":\"ended\",\"id\":5,\"outcome\":\"done\"}\n";
        assert_eq!(time_to_ready(lines), Some(Duration::from_millis(2500)));
        assert_eq!(time_to_ready(""), None);
    }

    #[test]
    fn this_test_runs_and_nothing_else_does() {
        assert!(count_processes(&std::env::current_exe().unwrap()).unwrap() >= 1);
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("base.squashfs");
        fs::write(&file, "bees").unwrap();
        assert_eq!(count_processes(&file).unwrap(), 0);
        assert_eq!(newest_file(folder.path(), ".squashfs").unwrap(), Some(file));
        assert_eq!(newest_file(folder.path(), ".iso").unwrap(), None);
    }
}

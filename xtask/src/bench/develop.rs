//! From changed code to running code, and moving a volume.

use std::{fs, path::PathBuf, time::Duration};

use anyhow::{Context as _, Result};
use skep_process::Program;

use super::{
    Bench,
    figures::{Figure, Unit},
};
use crate::images;

impl Bench<'_> {
    /// Measures the steps of `develop.sh` on four containers.
    pub(super) async fn develop(&self, runs: usize) -> Result<Vec<Figure>> {
        fs::create_dir_all(self.application()).context("cannot create the application")?;
        let figures = self.measure_application(runs).await;
        self.run_step(&["remove_application"]).await?;
        fs::remove_dir_all(self.application()).context("cannot remove the application")?;
        figures
    }

    async fn measure_application(&self, runs: usize) -> Result<Vec<Figure>> {
        let repeat = async |step: &str| {
            let mut times = Vec::new();
            for _ in 0..runs {
                self.run_step(&["await_updates"]).await?;
                times.push(self.run_step(&[step]).await?);
            }
            println!("{step}: {times:.2?}");
            Ok::<_, anyhow::Error>(times)
        };
        let base = images::nginx_archive(self.work).await?.display().to_string();
        self.run_step(&["create_application", &base, "100"]).await?;
        let (small, by_hand) = (repeat("change").await?, repeat("change_by_hand").await?);
        self.run_step(&["skep", "up"]).await?;
        let (unchanged, build) = (repeat("change_nothing").await?, repeat("build").await?);
        self.run_step(&["start_watch"]).await?;
        let sync = repeat("sync_file").await?;
        self.run_step(&["stop_watch"]).await?;

        let rebuild = self.compare_with_compose(runs).await?;

        self.run_step(&["create_application", &base, "1000"]).await?;
        let large = repeat("change").await?;

        self.run_step(&["create_volume"]).await?;
        let (copy, pipe) = (repeat("copy_volume").await?, repeat("copy_volume_by_hand").await?);
        let memory = self.peak_memory(&["volume", "copy", "worker1:data", "worker3:data"]).await?;

        let shortest = |times: &[Duration]| times.iter().copied().min().unwrap_or_default();
        let overhead = shortest(&unchanged).saturating_sub(shortest(&build));
        let figures = [
            Figure::ratio("a changed line, 100 MB: skep up / by hand", &small, &by_hand, 1.0),
            Figure::ratio("a changed line: 1 GB / 100 MB", &large, &small, 5.0),
            Figure::time("nothing changed: skep up, less docker build", overhead, 1000.0),
            Figure::time("skep up --watch: a file in all tasks", shortest(&sync), 1000.0),
            Figure::ratio("a volume of 1 GB: skep volume copy / tar and ssh", &copy, &pipe, 3.0),
            Figure::new("skep volume copy: memory".into(), Unit::Megabytes, memory, 60.0),
        ];
        Ok(figures.into_iter().chain(rebuild).collect())
    }

    /// Measures the time from a changed file until its rebuilt service answers, with both programs watching.
    async fn compare_with_compose(&self, runs: usize) -> Result<Option<Figure>> {
        let (status, _) =
            self.work.ask(Program::new("docker").args(["compose", "version"])).await?;
        if !status.success() {
            println!("docker compose not found: skipping the comparison with it");
            return Ok(None);
        }
        let measure = async |program: &str| {
            self.run_step(&[&format!("watch_site_with_{program}")]).await?;
            // The first change also opens connections and fills caches.
            self.run_step(&["change_site"]).await?;
            let mut times = Vec::new();
            for _ in 0..runs {
                self.run_step(&[&format!("await_site_of_{program}")]).await?;
                times.push(self.run_step(&["change_site"]).await?);
            }
            println!("change_site with {program}: {times:.2?}");
            self.run_step(&["stop_watch"]).await?;
            Ok::<_, anyhow::Error>(times)
        };
        self.run_step(&["create_site"]).await?;
        let ours = measure("skep").await?;
        let theirs = measure("compose").await?;
        self.run_step(&["remove_compose_site"]).await?;
        Ok(Some(Figure::ratio("a rebuild under --watch: skep / Compose", &ours, &theirs, 2.0)))
    }

    fn application(&self) -> PathBuf {
        self.work.target().join("bench/application")
    }

    async fn run_step(&self, args: &[&str]) -> Result<Duration> {
        self.timed(self.script_step("develop.sh", self.application(), args)).await
    }
}

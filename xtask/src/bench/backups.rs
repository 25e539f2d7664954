//! Off-site backups, and the replacement of a machine from one: the steps of `backups.sh`, `dumps.sh` and
//! `replacement.sh`.

use std::time::Duration;

use anyhow::{Result, ensure};
use skep_process::Program;

use super::{
    Bench,
    figures::{Figure, Unit, median},
};
use crate::images;

const TIMEOUT: Duration = Duration::from_secs(30 * 60);

impl Bench<'_> {
    /// Runs a script, and returns a function that reads the median of the lines that begin with a name.
    pub(super) async fn run_script_with_tools(
        &self,
        name: &str,
        runs: usize,
    ) -> Result<impl Fn(&str) -> Result<f64>> {
        let work = self.work;
        images::tool_archives(work).await?;
        let script = Program::new("sh")
            .arg(work.root.join(format!("xtask/src/bench/{name}.sh")))
            .arg(work.target().join("bench").join(name))
            .arg(work.target().join("images"))
            .arg(runs.to_string())
            .env("SKEP", &self.binary)
            .env("SKEP_HOME", &self.home);
        let output = script.deadline(work.deadline(TIMEOUT)).run(&work.cancel).await?.text();
        Ok(move |name: &str| {
            let lines =
                output.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
            let values: Vec<f64> = lines.filter_map(|value| value.parse().ok()).collect();
            println!("{name}: {values:?}");
            ensure!(!values.is_empty(), "the script has not measured {name}");
            Ok(median(&values))
        })
    }

    pub(super) async fn measure_replacement(&self, runs: usize) -> Result<Vec<Figure>> {
        let read = self.run_script_with_tools("replacement", runs).await?;
        let ratio = read("replace")? / read("restore")?;
        Ok(vec![Figure::new("skep node replace / whole restore".into(), Unit::Ratio, ratio, 1.0)])
    }

    pub(super) async fn measure_dumps(&self, runs: usize) -> Result<Vec<Figure>> {
        images::postgres_archive(self.work).await?;
        let read = self.run_script_with_tools("dumps", runs).await?;
        let mut figures = Vec::new();
        for (name, text, limits) in [
            ("backup", "skep backup now", [6.0, 2.5]),
            ("files", "skep backup restore --volume", [1.6, 1.6]),
            ("dump", "skep backup restore --dump", [3.0, 2.0]),
        ] {
            for (rows, limit) in [1000, 2_000_000].into_iter().zip(limits) {
                let ratio =
                    read(&format!("{name}-{rows}"))? / read(&format!("hand-{name}-{rows}"))?;
                let text = format!("{text}, {rows} rows / by hand");
                figures.push(Figure::new(text, Unit::Ratio, ratio, limit));
            }
        }
        Ok(figures)
    }

    pub(super) async fn measure_backups(&self, runs: usize) -> Result<Vec<Figure>> {
        let read = self.run_script_with_tools("backups", runs).await?;
        let growth = read("memory-1000")? - read("memory-100")?;
        let growth_by_hand = read("hand-memory-1000")? - read("hand-memory-100")?;
        let figures = [
            ("sent", Unit::Megabytes, read("sent")? / 1024.0, 30.0),
            ("pause", Unit::Milliseconds, read("pause")?, 3000.0),
            ("pause for one busy file", Unit::Milliseconds, read("file-pause")?, 12_000.0),
            ("time / restic by hand", Unit::Ratio, read("time")? / read("hand-time")?, 9.0),
            (
                "growth of memory, 100 MB to 1 GB",
                Unit::Megabytes,
                growth / 1024.0,
                growth_by_hand / 1024.0,
            ),
        ];
        let figures = figures.map(|(name, unit, value, limit)| {
            Figure::new(format!("skep backup now: {name}"), unit, value, limit)
        });
        let check =
            Figure::new("one health check".into(), Unit::Milliseconds, read("check")?, 15.0);
        let scheduler = Figure::new(
            "peak memory of a scheduler".into(),
            Unit::Megabytes,
            read("scheduler")? / 1024.0,
            15.0,
        );
        Ok(figures.into_iter().chain([check, scheduler]).collect())
    }
}

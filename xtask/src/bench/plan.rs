//! A cluster with a cluster file: the time to find that nothing changed, and the share of creation
//! time that is spent waiting unnecessarily.

use std::{fs, path::Path};

use anyhow::{Context as _, Result};
use serde::Deserialize;
use skep_process::Program;

use super::{
    Bench, CLUSTER, COMMAND_TIMEOUT, REPEATS,
    figures::{Figure, Unit, median},
};
use crate::images;

const COMPOSE: &str =
    "services:\n  web:\n    image: localhost/nginx:1.26\n    deploy: { replicas: 10 }\n";

impl Bench<'_> {
    /// Creates ten machines and a service from a file, then plans again.
    pub(super) async fn plan(&self, runs: usize) -> Result<Vec<Figure>> {
        let nginx = images::nginx_archive(self.work).await?;
        let nginx = nginx.display();
        let directory = self.work.target().join("bench/file");
        fs::create_dir_all(&directory).context("cannot create a directory")?;
        fs::write(directory.join("compose.yaml"), COMPOSE).context("cannot write a file")?;
        let text = format!(
            "name = \"{CLUSTER}\"\ndriver = \"container\"\nimages = [\"{nginx}\"]\n\
             [[node]]\nname = \"manager\"\ncount = 3\nrole = \"manager\"\n\
             [[node]]\nname = \"worker\"\ncount = 7\n[stack.bench]\ncompose = [\"compose.yaml\"]\n"
        );
        fs::write(directory.join("skep.toml"), text).context("cannot write a file")?;

        let mut ratios = Vec::new();
        for run in 1..=runs {
            let steps = self.steps(&directory).await?;
            let (whole, path) = (total_duration(&steps), critical_path(&steps));
            let length: u64 = path.iter().map(|step| step.took()).sum();
            println!("run {run}: {whole} ms; the critical path takes {length} ms:");
            for step in path.iter().filter(|step| step.took() > whole / 50) {
                println!("  {:>6} ms  {} {}", step.took(), step.subject, step.step);
            }
            ratios.push(whole as f64 / length as f64);
            if run < runs {
                self.skep(&["down"]).await?;
            }
        }
        let name = "up from a file / its critical path".to_owned();
        let mut figures = vec![Figure::new(name, Unit::Ratio, median(&ratios), 1.15)];
        for (words, limit) in [("plan", 1000.0), ("up", 1500.0)] {
            let mut times = Vec::new();
            for _ in 0..REPEATS {
                let program = self.with_store(Program::new(&self.binary).arg(words));
                let time = self.timed(program.directory(&directory)).await?;
                times.push(time.as_secs_f64() * 1000.0);
            }
            let name = format!("skep {words}, ten machines and nothing to do: time");
            figures.push(Figure::new(name, Unit::Milliseconds, median(&times), limit));
        }
        self.skep(&["down"]).await?;
        Ok(figures)
    }

    /// Applies a directory's cluster file, and returns the steps.
    async fn steps(&self, directory: &Path) -> Result<Vec<Step>> {
        let up = Program::new(&self.binary).args(["--progress", "json", "up"]);
        let up =
            self.with_store(up).directory(directory).deadline(self.work.deadline(COMMAND_TIMEOUT));
        let output = up.run(&self.work.cancel).await?;
        let text = String::from_utf8_lossy(&output.stderr);
        let lines = text.lines().map(serde_json::from_str).collect::<Result<Vec<Line>, _>>();
        Ok(completed_steps(&lines.context("skep has written an event that is none")?))
    }
}

/// The relevant fields of an event of `--progress json`.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Line {
    event: String,
    id: u64,
    /// Milliseconds since the command started.
    t: u64,
    subject: String,
    step: String,
}

/// A step, in milliseconds since the command started.
#[derive(Debug, Clone, PartialEq)]
struct Step {
    subject: String,
    step: String,
    from: u64,
    to: u64,
}

impl Step {
    fn took(&self) -> u64 {
        self.to - self.from
    }
}

fn completed_steps(lines: &[Line]) -> Vec<Step> {
    let starts = lines.iter().filter(|line| line.event == "started");
    let step = |start: &Line| {
        let end = lines.iter().find(|line| line.event == "ended" && line.id == start.id)?;
        let (subject, step) = (start.subject.clone(), start.step.clone());
        Some(Step { subject, step, from: start.t, to: end.t })
    };
    starts.filter_map(step).collect()
}

/// Total duration of the steps.
fn total_duration(steps: &[Step]) -> u64 {
    steps.iter().map(|step| step.to).max().unwrap_or_default()
}

/// The critical path: from the last step to end, back to the step that ended last before each one
/// started.
fn critical_path(steps: &[Step]) -> Vec<&Step> {
    let mut path = Vec::new();
    let mut before = u64::MAX;
    while let Some(last) =
        steps.iter().filter(|step| step.to <= before && step.took() > 0).max_by_key(|step| step.to)
    {
        before = last.from;
        path.push(last);
    }
    path.reverse();
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_critical_path_goes_back_from_the_last_end() {
        let step = |name: &str, from: u64, to: u64| Step {
            subject: name.into(),
            step: String::new(),
            from,
            to,
        };
        let steps = [
            step("a", 0, 10),
            step("b", 0, 30),
            step("c", 12, 20),
            step("d", 35, 50),
            step("e", 35, 40),
        ];
        let names: Vec<_> =
            critical_path(&steps).iter().map(|step| step.subject.as_str()).collect();
        assert_eq!((names, total_duration(&steps)), (vec!["b", "d"], 50));
    }
}

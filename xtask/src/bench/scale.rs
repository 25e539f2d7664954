//! Costs that must not grow faster than the work: large logs, stacks and clusters.

use std::{fs, time::Duration};

use anyhow::{Context as _, Result};
use skep_process::Program;

use super::{
    Bench, CLUSTER, REPEATS,
    figures::{Figure, Unit},
};
use crate::{images, run::human};

const IMAGE: &str = "localhost/nginx:1.26";

/// The services of the stack, and how many of them have a task.
const SERVICES: usize = 1000;
const RUNNING: usize = 10;

impl Bench<'_> {
    pub(super) async fn scale(&self) -> Result<Vec<Figure>> {
        println!("\nlarge logs, stacks and clusters");
        let four = self.plans(3).await?;
        self.load(&images::nginx_archive(self.work).await?, &[]).await?;
        let mut figures = self.large_log().await?;
        figures.push(self.large_stack().await?);
        self.skep(&["down"]).await?;
        let forty = self.plans(39).await?;
        self.skep(&["down"]).await?;
        figures.push(Figure::ratio("skep plan: 40 machines / four", &forty, &four, 18.0));
        Ok(figures)
    }

    /// Creates a cluster from a file, and returns the times of empty plans.
    async fn plans(&self, workers: usize) -> Result<Vec<Duration>> {
        let text = format!(
            "name = \"{CLUSTER}\"\ndriver = \"container\"\n[[node]]\nname = \"manager1\"\n\
             role = \"manager\"\n[[node]]\nname = \"worker\"\ncount = {workers}\n"
        );
        let file = self.file("scale.toml", &text)?;
        self.skep(&["up", "--file", &file]).await?;
        let mut times = Vec::new();
        for _ in 0..REPEATS {
            times.push(self.skep(&["plan", "--file", &file]).await?);
        }
        times.sort();
        println!("a plan for {} machines: {}", workers + 1, human(times[REPEATS / 2]));
        Ok(times)
    }

    /// Reads 100 MB of logs from four tasks.
    async fn large_log(&self) -> Result<Vec<Figure>> {
        let create =
            "service create --name log --mode global-job --no-resolve-image --no-healthcheck";
        let write = format!("yes {} | head -n 25000", "x".repeat(999));
        self.skep(&create.split(' ').chain([IMAGE, "sh", "-c", &write]).collect::<Vec<_>>())
            .await?;
        let first = Program::new("sh").args(["-c", r#""$0" service logs log | grep -q xxx"#]);
        let first = self.timed(self.with_store(first.arg(&self.binary))).await?;
        let memory = self.peak_memory(&["service", "logs", "log"]).await?;
        Ok(vec![
            Figure::time("service logs, 100 MB: first line", first, 300.0),
            Figure::new("service logs, 100 MB: memory".into(), Unit::Megabytes, memory, 40.0),
        ])
    }

    async fn large_stack(&self) -> Result<Figure> {
        let service = |number: usize| {
            // Without virtual IPs, because the stack's network has fewer addresses than services.
            let deploy = format!("replicas: {}, endpoint_mode: dnsrr", u8::from(number < RUNNING));
            format!("  s{number}: {{ image: '{IMAGE}', deploy: {{ {deploy} }} }}\n")
        };
        let services: String = (0..SERVICES).map(service).collect();
        let file = self.file("scale.yaml", &format!("services:\n{services}"))?;
        let deploy = ["stack", "deploy", "--compose-file", &file, "large"];
        println!("{SERVICES} new services: {}", human(self.skep(&deploy).await?));
        let name = format!("stack deploy, {SERVICES} unchanged services");
        Ok(Figure::time(&name, self.skep(&deploy).await?, 5000.0))
    }

    /// Writes an input file, and returns its path.
    fn file(&self, name: &str, text: &str) -> Result<String> {
        let path = self.work.target().join("bench").join(name);
        fs::write(&path, text).with_context(|| format!("cannot write {name}"))?;
        Ok(path.display().to_string())
    }
}

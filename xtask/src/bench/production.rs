//! A second store, and changes behind the proxy, on three existing hosts: the steps of `production.sh`,
//! `releases.sh` and `entrances.sh`.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use skep_process::Program;

use super::{
    Bench,
    figures::{Figure, Unit, median},
};
use crate::images;

/// For the build of the program that starts the hosts, and for the script.
const TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// The changes that run under load, each with the start of its line in the scripts' output.
const PROBED: [(&str, &str); 9] = [
    ("update ", "rolling update"),
    ("routes ", "eight changed routes"),
    ("crash ", "a release that crashes"),
    ("loopback ", "a release on 127.0.0.1"),
    ("port ", "a release on another port"),
    ("status ", "a release that answers 500"),
    ("route ", "a release whose route has the wrong port"),
    ("volume-crash ", "a release with a volume that crashes"),
    ("volume-port ", "a release with a volume on another port"),
];

impl Bench<'_> {
    /// Runs a script of the benchmarks beside three hosts, and returns its output. Its arguments are the directory of the
    /// images, the number of runs, and the program that puts a host far away.
    pub(super) async fn run_beside_hosts(&self, script: &str, runs: usize) -> Result<String> {
        let work = self.work;
        images::perform(work).await?;
        images::caddy_archive(work).await?;
        let build = work.cargo(["build", "--locked", "--workspace"]);
        let build = build.args(["--example", "with_hosts", "--example", "distant"]);
        work.told(build, TIMEOUT, |line| println!("   {line}")).await?;
        let examples = work.target().join("debug/examples");
        let script = Program::new(examples.join("with_hosts"))
            .arg("sh")
            .arg(work.root.join("xtask/src/bench").join(script))
            .arg(work.target().join("images"))
            .arg(runs.to_string())
            .arg(examples.join("distant"))
            .env("SKEP_BIN", &self.binary);
        Ok(script.deadline(work.deadline(TIMEOUT)).run(&work.cancel).await?.text())
    }

    pub(super) async fn measure_production(&self, runs: usize) -> Result<Vec<Figure>> {
        let output = self.run_beside_hosts("production.sh", runs).await?;
        let values = |name| output.lines().filter_map(move |line| line.strip_prefix(name));
        let [first, empty] = ["first ", "empty "].map(|name| {
            Vec::from_iter(
                values(name).filter_map(|value| value.parse().ok()).map(Duration::from_millis),
            )
        });
        println!("up to date: first store {first:.2?}, empty store {empty:.2?}");
        let mut figures = vec![Figure::ratio(
            "skep up on three hosts: empty store / first store",
            &empty,
            &first,
            2.0,
        )];
        let [open, closed, good, crash, loads] =
            ["open ", "closed ", "good ", "undo-crash ", "loads "].map(|name| {
                median(&Vec::from_iter(values(name).filter_map(|value| value.parse().ok())))
            });
        println!("a good release: {good} ms");
        println!("a plan: {open} ms, and {closed} ms with the firewall");
        figures.extend([
            Figure::new(
                "skep plan on three hosts: firewall / none".into(),
                Unit::Ratio,
                closed / open,
                1.2,
            ),
            Figure::new(
                "a crashing release: reported and undone".into(),
                Unit::Milliseconds,
                crash,
                20_000.0,
            ),
            Figure::new("a rollback: images sent".into(), Unit::Count, loads, 0.0),
        ]);
        for (name, change) in PROBED {
            figures.push(count_losses(&output, name, change, 0.0)?);
        }
        figures.extend(self.measure_entrances(runs).await?);
        Ok(figures)
    }

    async fn measure_entrances(&self, runs: usize) -> Result<[Figure; 3]> {
        let output = self.run_beside_hosts("entrances.sh", runs).await?;
        let [single, reused, plain] = ["single ", "reused ", "plain "].map(|name| {
            median(&Vec::from_iter(
                output.lines().filter_map(|line| line.strip_prefix(name)?.parse().ok()),
            ))
        });
        println!(
            "requests a second: {single:.0} without reuse, {reused:.0} with reuse, {plain:.0} with plain Caddy"
        );
        Ok([
            Figure::new(
                "requests a second: plain Caddy / reuse-connections".into(),
                Unit::Ratio,
                plain / reused,
                1.0 / 0.95,
            ),
            count_losses(&output, "image ", "a new image of three entrances", 0.0)?,
            // Each of the five clients has at most one request on the host.
            count_losses(&output, "host ", "the loss of one of three entrances", 5.0)?,
        ])
    }
}

/// Returns the figure for the line of a script's `output` that starts with `name`.
fn count_losses(output: &str, name: &str, change: &str, limit: f64) -> Result<Figure> {
    let line = output.lines().find_map(|line| line.strip_prefix(name));
    let probe: Value = serde_json::from_str(line.context("the probe has no result")?)?;
    let [sent, lost] = ["sent", "lost"].map(|key| probe[key].as_f64().unwrap_or(f64::NAN));
    println!("{change}: {lost} of {sent} requests lost");
    ensure!(sent > 0.0, "the probe has sent nothing");
    Ok(Figure::new(format!("{change} through the proxy: requests lost"), Unit::Count, lost, limit))
}

//! What it costs to watch a cluster: the steps of `top.sh` and `alerts.sh`.

use anyhow::Result;

use super::{
    Bench,
    figures::{Figure, Unit, median},
};

impl Bench<'_> {
    pub(super) async fn measure_monitoring(&self, runs: usize) -> Result<Vec<Figure>> {
        let output = self.run_beside_hosts("top.sh", runs).await?;
        let [nearby, distant, logged, silent] = ["top 0 ", "top 100 ", "log true ", "log false "]
            .map(|name| {
                let values = Vec::from_iter(
                    output.lines().filter_map(|line| line.strip_prefix(name)?.parse().ok()),
                );
                println!("{name}{values:?}");
                median(&values)
            });
        println!("skep top: {nearby} ms nearby, {distant} ms at 100 ms");
        println!(
            "processor time of the proxy for a request: {logged} µs with the log, {silent} µs without"
        );
        let read = self.run_script_with_tools("alerts", runs).await?;
        // The script measures two minutes, of which 1 % is 1,200 ms.
        let watching = read("with")? - read("without")?;
        let figures = [
            ("skep top at 100 ms", Unit::Milliseconds, distant, 2000.0),
            ("time of the proxy for a request: log / none", Unit::Ratio, logged / silent, 1.1),
            (
                "alerts, 300 tasks: processor time in two minutes",
                Unit::Milliseconds,
                watching,
                1200.0,
            ),
            (
                "alerts, 300 tasks: peak memory of a watcher",
                Unit::Megabytes,
                read("memory")? / 1024.0,
                20.0,
            ),
        ];
        Ok(figures
            .map(|(name, unit, value, limit)| Figure::new(name.into(), unit, value, limit))
            .into())
    }
}

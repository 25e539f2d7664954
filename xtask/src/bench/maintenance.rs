//! Backup, restore, recovery and upgrade of three managers and two workers: the steps of `maintenance.sh`.

use std::{path::PathBuf, time::Duration};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use skep_process::Program;

use super::{
    Bench,
    figures::{Figure, Unit},
};
use crate::images;

/// Five emulated machines restart one by one.
const UPGRADE_TIMEOUT: Duration = Duration::from_secs(30 * 60);

impl Bench<'_> {
    pub(super) async fn measure_recovery(&self, runs: usize) -> Result<Vec<Figure>> {
        let run = async |args: &[&str]| self.timed(self.maintenance_step(args)).await;
        let image = images::nginx_archive(self.work).await?.display().to_string();
        let mut figures = Vec::new();
        run(&["create_swarm", "container", &image]).await?;
        for (name, before, limit) in [
            ("backup", "await_swarm", 1.0),
            ("restore", "take_backups", 1.0),
            ("recover", "lose_quorum", 1.3),
        ] {
            let (mut ours, mut by_hand) = (Vec::new(), Vec::new());
            for _ in 0..runs {
                for (times, step) in
                    [(&mut ours, name.to_owned()), (&mut by_hand, format!("{name}_by_hand"))]
                {
                    run(&[before]).await?;
                    times.push(run(&[&step]).await?);
                }
            }
            println!("{name}: {ours:.2?}, by hand {by_hand:.2?}");
            figures.push(Figure::ratio(
                &format!("skep swarm {name} / by hand"),
                &ours,
                &by_hand,
                limit,
            ));
        }
        let (file, mut memory) =
            (self.maintenance_files().join("volumes.tar").display().to_string(), Vec::new());
        for megabytes in ["10", "1000"] {
            run(&["fill_volume", megabytes]).await?;
            memory.push(
                self.peak_memory(&["swarm", "backup", "--volumes", "--no-encryption", &file])
                    .await?,
            );
        }
        figures.push(Figure::new(
            "skep swarm backup: memory with 1 GB / 10 MB".into(),
            Unit::Ratio,
            memory[1] / memory[0],
            1.2,
        ));
        run(&["remove_swarm"]).await.map(|_| figures)
    }

    /// Uses the driver that `auto` selects, which has a routing mesh.
    pub(super) async fn measure_upgrade(&self) -> Result<Vec<Figure>> {
        let image = images::nginx_archive(self.work).await?.display().to_string();
        self.timed(self.maintenance_step(&[
            "create_swarm",
            "auto",
            &image,
            "--publish",
            "8080:80",
        ]))
        .await?;
        let upgrade = self.maintenance_step(&["upgrade"]).deadline(UPGRADE_TIMEOUT);
        let summary: Value = serde_json::from_str(&upgrade.run(&self.work.cancel).await?.text())?;
        let nodes = summary["nodes"].as_array().context("the summary has no nodes")?;
        let [sent, lost] = ["sent", "lost"].map(|key| {
            nodes.iter().filter_map(|node| node["requests"]["web"][key].as_f64()).sum::<f64>()
        });
        println!("upgrade: {lost} of {sent} requests lost");
        ensure!(sent > 0.0, "the service did not answer");
        self.timed(self.maintenance_step(&["remove_swarm"])).await?;
        Ok(vec![Figure::new(
            "skep upgrade: requests lost at nodes that are up".into(),
            Unit::Count,
            lost,
            0.0,
        )])
    }

    fn maintenance_files(&self) -> PathBuf {
        self.work.target().join("bench/maintenance")
    }

    fn maintenance_step(&self, args: &[&str]) -> Program {
        self.script_step("maintenance.sh", self.maintenance_files(), args)
    }
}

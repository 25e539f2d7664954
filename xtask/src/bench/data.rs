//! What keeping data costs: the search for a directory in a plan, and the adoption of an anonymous volume.

use std::time::Duration;

use anyhow::Result;

use super::{Bench, REPEATS, figures::Figure};
use crate::images;

impl Bench<'_> {
    /// Measures the steps of `data.sh` on four containers.
    pub(super) async fn measure_data(&self, runs: usize) -> Result<Vec<Figure>> {
        let image = images::nginx_archive(self.work).await?.display().to_string();
        self.run_data_step(&["create_cluster", &image]).await?;
        let stateless = self.time_plans().await?;
        self.run_data_step(&["mount_directory"]).await?;
        let with_directory = self.time_plans().await?;
        let name = "skep plan: a directory of 100,000 files / no data";
        let mut figures = vec![Figure::ratio(name, &with_directory, &stateless, 4.5)];
        for (megabytes, limit) in [("1", 2.5), ("1000", 2.0)] {
            let ours = self.time_adoptions("adopt", megabytes, runs).await?;
            let by_hand = self.time_adoptions("adopt_by_hand", megabytes, runs).await?;
            let name = format!("an anonymous volume of {megabytes} MB: adoption / a copy by hand");
            figures.push(Figure::ratio(&name, &ours, &by_hand, limit));
        }
        Ok(figures)
    }

    async fn time_plans(&self) -> Result<Vec<Duration>> {
        let mut times = Vec::new();
        for _ in 0..REPEATS {
            times.push(self.run_data_step(&["skep", "plan"]).await?);
        }
        println!("plan: {times:.2?}");
        Ok(times)
    }

    async fn time_adoptions(
        &self,
        step: &str,
        megabytes: &str,
        runs: usize,
    ) -> Result<Vec<Duration>> {
        let mut times = Vec::new();
        for _ in 0..runs {
            self.run_data_step(&["create_task", megabytes]).await?;
            times.push(self.run_data_step(&[step]).await?);
            self.run_data_step(&["remove_task"]).await?;
        }
        println!("{step}, {megabytes} MB: {times:.2?}");
        Ok(times)
    }

    async fn run_data_step(&self, args: &[&str]) -> Result<Duration> {
        self.timed(self.script_step("data.sh", self.work.target().join("bench/data"), args)).await
    }
}

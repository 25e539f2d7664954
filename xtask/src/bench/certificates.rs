//! CA certificates on one machine, on four, and on a swarm with services.

use anyhow::Result;

use super::{Bench, figures::Figure};
use crate::images;

impl Bench<'_> {
    /// Measures a running cluster of four machines without tasks.
    pub(super) async fn certificates(&self, runs: usize) -> Result<Vec<Figure>> {
        // Any root works that the machines do not trust yet, such as the store's own.
        let file = self.home.join("certs/ca.pem").display().to_string();
        let (mut one, mut four) = (Vec::new(), Vec::new());
        for _ in 0..runs {
            one.push(self.skep(&["cert", "install", "--machine", "worker1", &file]).await?);
            self.skep(&["cert", "rm", &file]).await?;
            four.push(self.skep(&["cert", "install", &file]).await?);
            self.skep(&["cert", "rm", &file]).await?;
        }
        Ok(vec![Figure::ratio("cert install: on four machines / on one", &four, &one, 2.0)])
    }

    /// Measures a new swarm of three managers and two workers, with a service on all of them.
    pub(super) async fn certificates_with_services(&self) -> Result<Figure> {
        self.words("up --driver container --managers 3 --workers 2").await?;
        self.load(&images::nginx(self.work).await?, &[]).await?;
        self.words("service create --no-resolve-image --no-healthcheck --init --replicas 10 localhost/nginx:1.26 sleep 9999").await?;
        let file = self.home.join("certs/ca.pem").display().to_string();
        let time = self.skep(&["cert", "install", &file]).await?;
        self.skep(&["down"]).await?;
        Ok(Figure::time("cert install: five nodes with services", time, 20_000.0))
    }
}

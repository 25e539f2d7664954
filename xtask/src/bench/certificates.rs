//! CA certificates on one machine, on four, and on a swarm with services.

use anyhow::Result;
use skep_process::Program;

use super::{
    Bench,
    figures::{Figure, Unit},
    mesh::PORT,
};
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
        Ok(vec![Figure::ratio("cert install: on four machines / on one", &four, &one, 3.5)])
    }

    /// Measures a new swarm of three managers and two workers, with a service on all of them.
    pub(super) async fn certificates_with_services(&self) -> Result<[Figure; 2]> {
        self.words("up --driver container --managers 3 --workers 2").await?;
        self.load(&images::nginx_archive(self.work).await?, &[]).await?;
        // Without the routing mesh, which containers lack on hosts without IPVS.
        self.words(&format!(
            "service create --no-resolve-image --no-healthcheck --mode global --publish \
             mode=host,target=80,published={PORT} localhost/nginx:1.26"
        ))
        .await?;
        let ip = "machine ip manager1 manager2 manager3 worker1 worker2".split(' ');
        let (_, output) =
            self.work.ask(self.with_store(Program::new(&self.binary).args(ip))).await?;
        let addresses = output.text().lines().map(str::parse).collect::<Result<Vec<_>, _>>()?;
        let file = self.home.join("certs/ca.pem").display().to_string();
        let (time, outages) = self.outages(&addresses, &["cert", "install", &file]).await?;
        self.skep(&["down"]).await?;
        let name = "cert install, five nodes with a service";
        Ok([
            Figure::time(&format!("{name}: time"), time, 70_000.0),
            Figure::new(format!("{name}: outages"), Unit::Count, outages.into(), 0.0),
        ])
    }
}

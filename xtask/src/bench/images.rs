//! Loading images onto all machines, and requests to a service.

use std::path::Path;

use anyhow::{Context as _, Result};

use super::{
    Bench,
    figures::{Figure, Unit, median},
};
use crate::images;

/// Size of the test image.
const MEGABYTES: usize = 100;

/// Number of requests.
const REQUESTS: u32 = 10_000;

/// The service's published port.
const PORT: u16 = 8080;

impl Bench<'_> {
    /// Measures loading an image onto four machines, and 1000 requests.
    pub(super) async fn images(&self, runs: usize) -> Result<Vec<Figure>> {
        let archive = self.work.target().join("bench/filler.tar");
        let (mut one, mut four) = (Vec::new(), Vec::new());
        for _ in 0..runs {
            // A new image each time, because existing ones are skipped.
            images::write_random_image(&archive, MEGABYTES)?;
            one.push(self.load(&archive, &["--machine", "worker1"]).await?);
            images::write_random_image(&archive, MEGABYTES)?;
            four.push(self.load(&archive, &[]).await?);
        }
        std::fs::remove_file(&archive).context("cannot remove the image")?;
        let name = format!("an image of {MEGABYTES} MB: to four machines / to one");
        let mut figures = vec![Figure::ratio(&name, &four, &one, 5.0)];

        self.load(&images::nginx_archive(self.work).await?, &["--machine", "manager1"]).await?;
        let create = format!(
            "docker service create --quiet --no-resolve-image --name bench --constraint \
             node.role==manager --publish mode=host,target=80,published={PORT} localhost/nginx:1.26"
        );
        self.skep(&["machine", "ssh", "manager1", &create]).await?;
        let requests = REQUESTS.to_string();
        let probe = ["service", "probe", "bench", "--requests", &requests, "--concurrency", "8"];
        let mut times = Vec::new();
        for _ in 0..runs {
            let time = self.skep(&probe).await?.as_secs_f64();
            times.push(time * 1000.0 / f64::from(REQUESTS / 1000));
        }
        let name = "skep service probe: a thousand requests to nginx".to_owned();
        figures.push(Figure::new(name, Unit::Milliseconds, median(&times), 500.0));
        Ok(figures)
    }

    pub(super) async fn load(&self, archive: &Path, more: &[&str]) -> Result<std::time::Duration> {
        let archive = archive.display().to_string();
        self.skep(&[&["image", "load", &archive], more].concat()).await
    }
}

//! Commands and uploads with hosts that are far away: the steps of `distance.sh`.

use anyhow::Result;

use super::{
    Bench,
    figures::{Figure, Unit, median},
};

/// The round trips of the hosts, in milliseconds. The first one is that of nearby hosts.
const DISTANCES: [u32; 3] = [0, 30, 100];

/// The commands, each with the start of its lines in the script's output, and the limit of its round trips.
const COMMANDS: [(&str, &str, Option<f64>); 5] = [
    ("plan", "skep plan", Some(12.0)),
    ("unchanged", "skep up, unchanged", Some(20.0)),
    ("empty", "skep up, unchanged, empty store", None),
    ("changed", "skep up, one changed line", Some(75.0)),
    ("docker", "docker stack deploy, unchanged", None),
];

impl Bench<'_> {
    pub(super) async fn measure_distance(&self, runs: usize) -> Result<Vec<Figure>> {
        let output = self.run_beside_hosts("distance.sh", runs).await?;
        let read = |name: &str| {
            let values =
                output.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
            median(&Vec::from_iter(values.filter_map(|value| value.parse().ok())))
        };
        let mut figures = Vec::new();
        for services in [1, 30] {
            for (name, command, limit) in COMMANDS {
                let times =
                    DISTANCES.map(|distance| read(&format!("{name} {services} {distance}")));
                println!("{command}, {services} services, at {DISTANCES:?} ms: {times:?} ms");
                let [nearby, _, distant] = times;
                let round_trips = (distant - nearby) / f64::from(DISTANCES[2]);
                let name = format!("{command}, {services} services: round trips");
                figures
                    .extend(limit.map(|limit| Figure::new(name, Unit::Count, round_trips, limit)));
            }
        }
        let [gzip, sent, piped] =
            ["gzip", "upload-bytes", "pipe-bytes"].map(|name| read(name) / 1e6);
        let [upload, pipe] = ["upload-time", "pipe-time"].map(read);
        let [small, large] = ["memory 100", "memory 1000"].map(|name| read(name) / 1024.0);
        println!(
            "a new layer of 40 MB, {gzip:.1} MB with gzip: {sent:.1} MB for each host in {upload} ms"
        );
        println!("docker save | gzip | ssh: {piped:.1} MB for each host in {pipe} ms");
        println!("memory: {small:.0} MB for a layer of 100 MB, {large:.0} MB for one of 1 GB");
        let ratios = [
            ("a new layer: bytes for each host / gzip", sent / gzip, 1.15),
            ("a new layer: time / docker save | gzip | ssh", upload / pipe, 1.1),
            ("memory of an upload: 1 GB / 100 MB", large / small, 1.2),
        ];
        let ratios =
            ratios.map(|(name, ratio, limit)| Figure::new(name.into(), Unit::Ratio, ratio, limit));
        figures.extend(ratios);
        Ok(figures)
    }
}

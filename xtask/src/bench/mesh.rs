//! Measures when the machines of a cluster answer requests to a service.

use std::{fs, net::Ipv4Addr, time::Duration};

use anyhow::{Context as _, Result, bail};
use serde::Deserialize;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::{Instant, sleep, timeout},
};

use super::{Bench, COMMAND_TIMEOUT};
use crate::images;

/// Published port of the benchmark's service.
pub(super) const PORT: u16 = 18080;
/// The last part of each machine's address on this host: its position among the nodes, from 100.
const MACHINES: std::ops::Range<u8> = 100..104;

/// Time limit for one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// Interval between requests: before the first response, and after it.
const POLL: [Duration; 2] = [Duration::from_millis(20), Duration::from_millis(200)];

/// The relevant part of a cluster's `qemu.json`.
#[derive(Debug, Deserialize)]
struct Network {
    /// The network in which this host reaches the machines: `127.191.38.0/24`.
    host: String,
}

impl Bench<'_> {
    /// Starts a service on the running cluster of four machines, two of them without a task.
    pub(super) async fn serve(&self) -> Result<()> {
        self.load(&images::nginx_archive(self.work).await?, &[]).await?;
        let port = format!("{PORT}:80");
        let service = ["--name", "bench", "--replicas", "2", "--publish", &port];
        let create = [&["service", "create"], &service[..], &["localhost/nginx:1.26"]].concat();
        self.skep(&create).await.map(drop)
    }

    /// Runs a command. Returns its duration, and how often none of the machines has answered meanwhile.
    pub(super) async fn outages(
        &self,
        machines: &[Ipv4Addr],
        args: &[&str],
    ) -> Result<(Duration, u32)> {
        let mut outages = 0;
        let requests = async {
            loop {
                let each = machines
                    .iter()
                    .map(|address| timeout(REQUEST_TIMEOUT, is_responding(*address)));
                let answers = each.collect::<tokio::task::JoinSet<_>>().join_all().await;
                outages += u32::from(!answers.contains(&Ok(true)));
                sleep(POLL[1]).await;
            }
        };
        let took = tokio::select! { took = self.skep(args) => took?, never = requests => never };
        Ok((took, outages))
    }

    /// Runs a command that makes the four machines answer. Returns the time until each machine
    /// answered permanently, and until the command ended.
    pub(super) async fn until_answered(
        &self,
        cluster: &str,
        args: &[&str],
    ) -> Result<(Duration, Duration)> {
        let started = Instant::now();
        let (ended, end) = tokio::sync::watch::channel(false);
        let command = async {
            let took = self.skep(args).await;
            ended.send_replace(true);
            took
        };
        let machines = async {
            let mut all = tokio::task::JoinSet::new();
            for machine in MACHINES {
                let file = self.home.join("clusters").join(cluster).join("qemu.json");
                let address = move || {
                    let network: Network = serde_json::from_slice(&fs::read(&file).ok()?).ok()?;
                    let net = network.host.split('/').next()?.parse::<Ipv4Addr>().ok()?;
                    let [a, b, c, _] = net.octets();
                    Some(Ipv4Addr::new(a, b, c, machine))
                };
                let end = end.clone();
                all.spawn(async move { answers_since(address, &end).await });
            }
            let since = all.join_all().await.into_iter().collect::<Result<Vec<_>>>()?;
            since.into_iter().max().context("there is no machine")
        };
        let (took, since) = tokio::try_join!(command, machines)?;
        Ok((since.duration_since(started), took))
    }
}

/// The time since which a machine has answered all requests, up to the command's end.
async fn answers_since(
    address: impl Fn() -> Option<Ipv4Addr>,
    end: &tokio::sync::watch::Receiver<bool>,
) -> Result<Instant> {
    let started = Instant::now();
    let mut since = None;
    loop {
        let answered = match address() {
            Some(address) => {
                timeout(REQUEST_TIMEOUT, is_responding(address)).await.unwrap_or(false)
            }
            None => false,
        };
        since = answered.then(|| since.unwrap_or_else(Instant::now));
        match since {
            Some(since) if *end.borrow() => return Ok(since),
            None if started.elapsed() > COMMAND_TIMEOUT => bail!("a machine does not answer"),
            _ => sleep(POLL[usize::from(answered)]).await,
        }
    }
}

/// Whether nginx responds.
async fn is_responding(address: Ipv4Addr) -> bool {
    let asked = async {
        let mut stream = TcpStream::connect((address, PORT)).await?;
        stream.write_all(b"GET / HTTP/1.0\r\n\r\n").await?;
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).await?;
        Ok::<_, std::io::Error>(answer)
    };
    asked.await.is_ok_and(|answer| answer.starts_with(b"HTTP/1.1 200 "))
}

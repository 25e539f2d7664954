//! Checks the sites and their certificates from inside the node's proxy, so that no DNS record or firewall matters.

use std::{collections::BTreeMap, io, time::Duration};

use anyhow::{Context as _, Result};
use futures_util::{StreamExt as _, future::ready};
use jiff::{SignedDuration, Timestamp};
use skep_api::{Container, NAMESPACE_LABEL};
use skep_engine::{Engine, filters_json};
use tokio::time::timeout;
use tokio_util::{io::StreamReader, sync::CancellationToken};

use super::tls;
use crate::{
    PROXY_SERVICE, PROXY_STACK,
    alerts::finding::{Finding, Kind, Served},
    backup::host::{Chunk, Docker, Ended, Streams as _},
    judge::site::{Answer, CHECK_ADDRESS, Site, UPSTREAM_HEADER, format_upstream},
};

/// It is longer than the proxy's own limits for a request.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(15);

/// A good certificate is read this often, and a bad one in each round.
const CERTIFICATE_INTERVAL: SignedDuration = SignedDuration::from_hours(1);

/// Each certificate takes a command in the proxy's container, so a round reads one good one, and up to this many bad ones.
const BAD_CERTIFICATES_PER_ROUND: usize = 4;

/// Requests all sites at once, because starting a command costs the node more than the requests. Each site has a number, two
/// headers and a URL.
const REQUEST_SITES: &str = r#"
while [ $# -gt 0 ]; do
    echo "$1 $(wget -q -O - -U skep-alerts --header "$2" --header "$3" "$4" 2>&1)" &
    shift 4
done
wait
"#;

/// The entrance on this node, if it has one.
pub(super) struct Entrance<'a> {
    engine: &'a Engine,
    streams: Docker,
    node: &'a str,
    /// The last known findings of the sites.
    failing: Vec<Finding>,
    /// The time of the last look at each host name, and its result if it had one.
    certificates: BTreeMap<String, (Timestamp, Option<Finding>)>,
}

impl<'a> Entrance<'a> {
    pub(super) fn new(engine: &'a Engine, node: &'a str) -> Result<Self> {
        Ok(Self {
            engine,
            streams: Docker::new(engine)?,
            node,
            failing: Vec::new(),
            certificates: BTreeMap::new(),
        })
    }

    /// Returns the findings. Where a check cannot be made, the last result stays.
    pub(super) async fn check(&mut self, sites: &[Site], now: Timestamp) -> Vec<Finding> {
        self.certificates.retain(|name, _| sites.iter().any(|site| site.names.contains(name)));
        match self.find_container(sites).await {
            Ok(Some(container)) => {
                if let Ok(Ok(output)) =
                    timeout(COMMAND_TIMEOUT, self.request_sites(&container, sites)).await
                {
                    self.failing = judge_answers(&output, sites, &self.failing);
                }
                self.check_certificates(&container, sites, now).await;
            }
            // The managers tell whether the proxy lacks its task.
            Ok(None) => {
                self.failing.clear();
                self.certificates.clear();
            }
            Err(_) => {}
        }
        self.failing
            .iter()
            .chain(self.certificates.values().flat_map(|(_, finding)| finding))
            .cloned()
            .collect()
    }

    async fn find_container(&self, sites: &[Site]) -> Result<Option<String>> {
        if sites.is_empty() {
            return Ok(None);
        }
        let filters = filters_json(&[("label", &format!("{NAMESPACE_LABEL}={PROXY_STACK}"))]);
        let engine = self.engine.with_deadline(COMMAND_TIMEOUT);
        let running: Vec<Container> = engine
            .get_json("/containers/json", &[("filters", &filters)], &CancellationToken::new())
            .await?;
        let own = running
            .into_iter()
            .find(|one| one.service().is_some_and(|name| name.starts_with(PROXY_SERVICE)));
        Ok(own.map(|container| container.id))
    }

    async fn request_sites(&self, container: &str, sites: &[Site]) -> Result<String> {
        let mut command = Vec::from(["sh", "-c", REQUEST_SITES, "sh"].map(String::from));
        for (number, Site { service, port, host, path, .. }) in sites.iter().enumerate() {
            let upstream = format!("{UPSTREAM_HEADER}: {}", format_upstream(service, *port));
            command.extend([
                number.to_string(),
                format!("Host: {host}"),
                upstream,
                format!("http://{CHECK_ADDRESS}{path}"),
            ]);
        }
        let process =
            self.streams.start_command(container, command, vec!["http_proxy=".into()]).await?;
        let ended = Ended::collect(process.output, ready(Ok(0))).await?;
        Ok(String::from_utf8_lossy(&ended.output).into_owned())
    }

    async fn check_certificates(&mut self, container: &str, sites: &[Site], now: Timestamp) {
        let last = |name: &String| self.certificates.get(name);
        let is_due = |name: &&String| {
            last(name).is_none_or(|(time, finding)| {
                finding.is_some() || now.duration_since(*time).abs() >= CERTIFICATE_INTERVAL
            })
        };
        let mut due = Vec::from_iter(sites.iter().flat_map(|site| &site.names).filter(is_due));
        due.sort_by_key(|name| (last(name).map(|(time, _)| *time), *name));
        due.dedup();
        let (bad, other): (Vec<_>, Vec<_>) = due
            .into_iter()
            .partition(|name| last(name).is_some_and(|(_, finding)| finding.is_some()));
        for name in bad.into_iter().take(BAD_CERTIFICATES_PER_ROUND).chain(other.first().copied()) {
            let read = timeout(COMMAND_TIMEOUT, self.read_certificate(container, name)).await;
            let (time, finding) = self.certificates.entry(name.clone()).or_default();
            if let Ok(Ok(served)) = read {
                *time = now;
                *finding = Finding::of_certificate(name, self.node, served, now);
            } else {
                // It stays due, behind the other names. A new proxy does not listen yet.
                *time = now - CERTIFICATE_INTERVAL;
            }
        }
    }

    /// Shakes hands through `nc`, which shows the certificate that visitors get, wherever it is from.
    async fn read_certificate(&self, container: &str, name: &str) -> Result<Option<Served>> {
        tls::check_processor()?;
        let command = ["nc", "-w", "10", "127.0.0.1", "443"].map(String::from).into();
        let process = self.streams.start_with_input(container, command).await?;
        let output = process.output.filter_map(|chunk| {
            ready(match chunk {
                Ok(Chunk::Output(bytes)) => Some(Ok(bytes)),
                Ok(Chunk::Errors(_)) => None,
                Err(error) => Some(Err(io::Error::other(error))),
            })
        });
        let connection = tokio::io::join(StreamReader::new(output), process.input);
        tls::read_certificate(connection, name).await.context("cannot read the certificate")
    }
}

/// Reads the output of [`REQUEST_SITES`]. A site without a readable answer keeps its `earlier` finding.
fn judge_answers(output: &str, sites: &[Site], earlier: &[Finding]) -> Vec<Finding> {
    let judge = |(number, site): (usize, &Site)| {
        let line = output.lines().find_map(|line| line.strip_prefix(&format!("{number} ")));
        match line.and_then(Answer::parse) {
            Some(answer) => Finding::of_answer(site, answer),
            None => earlier
                .iter()
                .find(|one| one.kind == Kind::Site && one.name == site.service)
                .cloned(),
        }
    };
    sites.iter().enumerate().filter_map(judge).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_site_that_could_not_be_requested_keeps_its_finding() {
        let site = |name: &str| Site {
            service: name.into(),
            port: 80,
            host: "a.example".into(),
            path: "/up?token=x".into(),
            names: Vec::new(),
        };
        let sites = ["web", "api", "admin"].map(site);
        let earlier = judge_answers(
            "2 error dial tcp: refused\n0 status 500\n1 error timeout\n",
            &sites,
            &[],
        );
        let later = judge_answers("0 status 404\n1 sh: cannot fork\n", &sites, &earlier);
        assert_eq!(earlier[0].text, "https://a.example/up answers 500 from web");
        assert_eq!(later, earlier[1..]);
        assert_eq!(later.len(), 2);
    }
}

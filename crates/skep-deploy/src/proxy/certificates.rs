//! The certificates that the proxy has, and why it lacks others.

use std::{collections::BTreeMap, time::SystemTime};

use futures_util::future::try_join_all;
use serde_json::Value;
use skep_access::{ClusterError, connect::nodes::SwarmAccess};
use skep_service::logs::{LogItem, LogQuery};
use tokio_util::sync::CancellationToken;

use super::{caddy::Caddy, config::Config, entrances::Entrances};

const DIRECTORY: &str = "/data/caddy/certificates";

const LOCAL_ROOT: &str = "/data/caddy/pki/authorities/local/root.crt";

/// The number of lines at the end of the proxy's log in which failed orders are found.
const LOG_LINES: u64 = 2000;

/// The certificate of a host name.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct HostCertificate {
    pub host: String,
    /// The node of the entrance.
    pub node: String,
    /// `None` without a certificate.
    pub until: Option<SystemTime>,
    /// Whether it is from the proxy's own CA, whose certificates last for hours.
    pub is_local: bool,
    /// The reason, if the last order has failed.
    pub failure: Option<String>,
}

/// An order that has failed.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct FailedOrder {
    /// Tells it from an earlier one.
    time: String,
    pub(super) reason: String,
}

/// Returns the certificate of each name at each entrance that runs.
///
/// # Errors
/// [`ClusterError::Service`], also without a proxy; [`ClusterError::Guarded`] if no entrance is reached.
pub async fn list_certificates(
    access: &SwarmAccess,
    cancel: &CancellationToken,
) -> Result<Vec<HostCertificate>, ClusterError> {
    let mut running = Entrances::require(access, cancel).await?.running;
    running.sort_by_key(|caddy| caddy.entrance);
    let each = running.iter().map(|caddy| list_of_entrance(access, caddy, cancel));
    Ok(try_join_all(Vec::from_iter(each)).await?.concat())
}

async fn list_of_entrance(
    access: &SwarmAccess,
    caddy: &Caddy,
    cancel: &CancellationToken,
) -> Result<Vec<HostCertificate>, ClusterError> {
    let Some(config) = &caddy.config else { return Ok(Vec::new()) };
    let (expiries, mut failures) = tokio::try_join!(
        caddy.read_expiries(config, cancel),
        list_failures(access, caddy, cancel)
    )?;
    let each = expiries.into_iter().map(|(host, until)| {
        let is_ordered = config.find_own_certificate(&host).is_none();
        HostCertificate {
            node: caddy.node().into(),
            until,
            is_local: is_ordered && config.acme_server().is_none(),
            failure: failures.remove(&host).filter(|_| is_ordered).map(|order| order.reason),
            host,
        }
    });
    Ok(each.collect())
}

/// Returns the certificate of the proxy's own CA, as PEM; nothing if the proxy does not run.
///
/// # Errors
/// As [`list_certificates`].
pub async fn read_local_root(
    access: &SwarmAccess,
    cancel: &CancellationToken,
) -> Result<Vec<u8>, ClusterError> {
    let entrances = Entrances::require(access, cancel).await?;
    let Some(caddy) = entrances.running.first() else { return Ok(Vec::new()) };
    caddy.container.read_file(LOCAL_ROOT, cancel).await
}

impl Caddy {
    /// Returns the end of the certificate of each name in `config`. Those of an earlier issuer do not count.
    pub(super) async fn read_expiries(
        &self,
        config: &Config,
        cancel: &CancellationToken,
    ) -> Result<BTreeMap<String, Option<SystemTime>>, ClusterError> {
        let issuer = config.acme_server().map_or_else(|| "local".into(), name_issuer);
        let issuer = &issuer;
        let each = config.list_routes().list_names().into_iter().map(|host| async move {
            let pem = match config.find_own_certificate(&host) {
                Some(own) => own.into(),
                None => {
                    let path = format!("{DIRECTORY}/{issuer}/{host}/{host}.crt");
                    self.container.read_file(&path, cancel).await?
                }
            };
            Ok((host, skep_pki::valid_until(&String::from_utf8_lossy(&pem))))
        });
        try_join_all(Vec::from_iter(each)).await.map(BTreeMap::from_iter)
    }
}

/// Returns the directory for the certificates of an ACME server. Source: CertMagic, `issuerKey` and `KeyBuilder.Safe`.
fn name_issuer(url: &str) -> String {
    let rest = url.trim_start_matches("https://").split(['?', '#']).next().unwrap_or(url);
    let name = rest
        .trim_end_matches(['/', '-'])
        .to_ascii_lowercase()
        .replace(['/', ':'], "-")
        .replace('+', "_plus_");
    name.replace(|one: char| !one.is_ascii_alphanumeric() && !"_@.-".contains(one), "")
}

/// Returns the names whose last order has failed.
pub(super) async fn list_failures(
    access: &SwarmAccess,
    caddy: &Caddy,
    cancel: &CancellationToken,
) -> Result<BTreeMap<String, FailedOrder>, ClusterError> {
    let services = access.services();
    let source = services.log_source(&caddy.entrance.service(), cancel).await?;
    let log =
        services.log(&source, &LogQuery { since: None, tail: Some(LOG_LINES) }, cancel).await?;
    Ok(parse_failures(log.iter().filter_map(|item| match item {
        LogItem::Entry(entry) => Some(&entry.text[..]),
        _ => None,
    })))
}

fn parse_failures<'l>(lines: impl Iterator<Item = &'l [u8]>) -> BTreeMap<String, FailedOrder> {
    let mut failures = BTreeMap::new();
    for line in lines.filter_map(|line| serde_json::from_slice::<Value>(line).ok()) {
        let (Some("tls.obtain" | "tls.renew"), Some(host)) =
            (line["logger"].as_str(), line["identifier"].as_str())
        else {
            continue;
        };
        match line["error"].as_str() {
            // A new configuration cancels the orders of the previous one.
            Some(reason) if line["level"] == "error" && !reason.ends_with("context canceled") => {
                let order = FailedOrder { time: line["ts"].to_string(), reason: reason.into() };
                failures.insert(host.to_owned(), order);
            }
            None if line["msg"].as_str().is_some_and(|text| text.ends_with("successfully")) => {
                failures.remove(host);
            }
            _ => {}
        }
    }
    failures
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_belongs_to_its_issuer() {
        let public = "https://acme-v02.api.letsencrypt.org/directory";
        assert_eq!(name_issuer(public), "acme-v02.api.letsencrypt.org-directory");
        assert_eq!(name_issuer("https://CA.example:14000/acme/dir/"), "ca.example-14000-acme-dir");
    }

    #[test]
    fn a_later_success_ends_a_failure() {
        let log = r#"{"level":"error","ts":1.5,"logger":"tls.obtain","identifier":"a","error":"refused"}
            {"level":"error","ts":2,"logger":"tls.renew","identifier":"b","error":"too many"}
            {"level":"error","ts":3,"logger":"tls.obtain","identifier":"c","error":"Get: context canceled"}
            not JSON
            {"level":"info","ts":4,"logger":"tls.obtain","msg":"certificate obtained successfully","identifier":"a"}"#;
        let failures = parse_failures(log.lines().map(str::as_bytes));
        assert_eq!(Vec::from_iter(failures.keys()), ["b"]);
        assert_eq!(failures["b"].reason, "too many");
    }
}

//! Waits for the certificates that the entrances order.

use std::{collections::BTreeMap, ops::ControlFlow, time::SystemTime};

use futures_util::future::join_all;
use skep_access::{ClusterError, connect::nodes::SwarmAccess};
use skep_context::{Context, Polled, poll_for};
use tokio_util::sync::CancellationToken;

use super::{
    LETS_ENCRYPT,
    addresses::check_hosts,
    caddy::{Caddy, POLL_INTERVAL},
    certificates::{FailedOrder, list_failures},
    config::Config,
    rate_limit::count_orders,
};

/// The certificates that one entrance must order.
pub(super) struct Orders<'c> {
    pub(super) caddy: &'c Caddy,
    /// The names without a valid certificate.
    pub(super) lacking: Vec<String>,
    /// The orders that had failed before this update.
    earlier: BTreeMap<String, FailedOrder>,
}

impl<'c> Orders<'c> {
    pub(super) fn none(caddy: &'c Caddy) -> Self {
        Self { caddy, lacking: Vec::new(), earlier: BTreeMap::new() }
    }

    /// Returns what `config` needs. Call it before the entrance loads that.
    pub(super) async fn list(
        access: &SwarmAccess,
        caddy: &'c Caddy,
        config: &Config,
        now: SystemTime,
        cancel: &CancellationToken,
    ) -> Result<Self, ClusterError> {
        let mut orders =
            Self { lacking: caddy.list_lacking(config, now, cancel).await?, ..Self::none(caddy) };
        if !orders.lacking.is_empty() {
            orders.earlier = list_failures(access, caddy, cancel).await?;
        }
        Ok(orders)
    }

    /// Returns whether an order has failed before. Caddy itself waits for minutes or hours before it repeats that.
    pub(super) fn needs_reload(&self) -> bool {
        self.lacking.iter().any(|host| self.earlier.contains_key(host))
    }

    /// Waits until each name has a certificate, or an order that has failed since the earlier ones. Only the names without
    /// one stay in `lacking`. The error calls the entrance `subject`.
    async fn wait(
        &mut self,
        access: &SwarmAccess,
        config: &Config,
        subject: &str,
        now: SystemTime,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let cancel = context.cancel;
        let polled = poll_for(
            "the certificates of the proxy",
            cancel,
            POLL_INTERVAL,
            context.deadline(),
            async || {
                let lacking = self.caddy.list_lacking(config, now, cancel).await?;
                if lacking.is_empty() {
                    return Ok(ControlFlow::Break((lacking, Vec::new())));
                }
                let mut failures = list_failures(access, self.caddy, cancel).await?;
                failures.retain(|host, order| {
                    lacking.contains(host) && self.earlier.get(host) != Some(order)
                });
                let reasons = Vec::from_iter(failures.into_values().map(|order| order.reason));
                Ok::<_, ClusterError>(match reasons.len() == lacking.len() {
                    true => ControlFlow::Break((lacking, reasons)),
                    false => ControlFlow::Continue((lacking, reasons)),
                })
            },
        );
        let (Polled::Met((lacking, reasons)) | Polled::Late((lacking, reasons))) = polled.await?
        else {
            return Err(ClusterError::Cancelled);
        };
        if let Some(cluster) =
            access.cluster.as_ref().filter(|_| config.acme_server() == Some(LETS_ENCRYPT))
        {
            count_orders(
                cluster.home(),
                self.lacking.iter().filter(|name| !lacking.contains(name)),
                now,
            );
        }
        self.lacking = lacking;
        if self.lacking.is_empty() {
            return Ok(());
        }
        let problem = format!(
            "{subject} has no certificate for {}, and keeps trying",
            self.lacking.join(", ")
        );
        Err(ClusterError::Proxy { problem, reasons })
    }
}

impl Caddy {
    /// Returns the names for which a certificate must be ordered.
    pub(super) async fn list_lacking(
        &self,
        config: &Config,
        now: SystemTime,
        cancel: &CancellationToken,
    ) -> Result<Vec<String>, ClusterError> {
        let mut expiries = self.read_expiries(config, cancel).await?;
        expiries.retain(|host, until| {
            *until < Some(now) && config.find_own_certificate(host).is_none()
        });
        Ok(expiries.into_keys().collect())
    }
}

/// Waits for the orders of all entrances, and returns the first failure.
pub(super) async fn await_orders(
    access: &SwarmAccess,
    all: &mut [Orders<'_>],
    config: &Config,
    now: SystemTime,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let mut nodes = Vec::from_iter(all.iter().map(|one| one.caddy.node().to_owned()));
    nodes.sort_by(|one, other| skep_model::natural(one, other));
    if let Some(cluster) = &access.cluster {
        let mut names = Vec::from_iter(all.iter().flat_map(|one| &one.lacking));
        names.sort();
        names.dedup();
        let warnings = check_hosts(&names, &nodes, cluster.record()).await;
        warnings.into_iter().for_each(|text| context.events.warn("", text));
    }
    let is_alone = nodes.len() == 1;
    let each = all.iter_mut().filter(|one| !one.lacking.is_empty()).map(|orders| async move {
        let node = orders.caddy.node();
        let subject = if is_alone { "the proxy".into() } else { format!("the entrance on {node}") };
        let step = context
            .events
            .step(node, format!("ordering a certificate for {}", orders.lacking.join(", ")));
        step.end_with(orders.wait(access, config, &subject, now, context).await)
    });
    join_all(Vec::from_iter(each)).await.into_iter().collect()
}

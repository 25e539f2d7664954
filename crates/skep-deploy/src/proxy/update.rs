//! Gives the proxy the routes of the swarm's services.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    sync::Arc,
    time::SystemTime,
};

use ipnet::IpNet;
use skep_access::{ClusterError, connect::nodes::SwarmAccess};
use skep_context::{Context, Polled, poll_for};
use skep_service::{
    api::{Service, UpdateState},
    routes::{PROXY_SERVICE, Route},
};

use super::{
    Proxy,
    caddy::{Caddy, POLL_INTERVAL},
    certificates::{FailedOrder, list_failures},
    config::Config,
    entrance::check_hosts,
    gate::delay_connections,
    table::{RouteTable, Translations},
};

/// An update of the proxy's configuration. By default, it gets the routes that the services have, and keeps its settings.
#[derive(Debug, Clone, Default)]
pub struct RouteUpdate {
    /// The settings of the cluster file.
    pub(crate) proxy: Option<Arc<Proxy>>,
    /// Routes that services are about to get.
    pub(crate) coming: Vec<Route>,
    /// Whether tasks may run that need the previous routes.
    pub(crate) keeps_previous: bool,
    /// The services of a failed deployment. Their new paths take no requests from the services that have them now.
    pub(crate) failed: BTreeSet<String>,
    /// The services that are about to be removed.
    pub(crate) leaving: BTreeSet<String>,
    pub(crate) awaits_certificates: bool,
    /// Whether it changes no route, and only lets a new proxy, or that of an earlier release, take skep's requests.
    pub(crate) only_enables_checks: bool,
}

impl RouteUpdate {
    /// Returns the update that precedes a change of services: the proxy tries the `coming` routes beside the present ones.
    pub fn before_change(coming: Vec<Route>) -> Self {
        Self { coming, keeps_previous: true, ..Self::default() }
    }

    /// Returns the update for a proxy that has moved to another node. A proxy that has lost its volume needs `settings`.
    #[doc(hidden)]
    pub fn after_move(settings: Option<Proxy>) -> Self {
        Self { proxy: settings.map(Arc::new), ..Self::default() }
    }

    /// Loads the configuration if it differs. Does nothing in a swarm without a proxy.
    ///
    /// # Errors
    /// [`ClusterError::Proxy`] if the proxy rejects it, or gets no certificate; [`ClusterError::SeveralNotConverged`] if it
    /// does not run.
    pub async fn run(
        &self,
        access: &SwarmAccess,
        now: SystemTime,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let cancel = context.cancel;
        let client = access.services();
        let (services, caddy) = tokio::join!(client.list(cancel), Caddy::find(access, cancel));
        let services = services?;
        let Some(service) = services.iter().find(|one| one.spec.name == PROXY_SERVICE) else {
            return Ok(());
        };
        let caddy = match caddy? {
            Some(caddy) => caddy,
            None => wait_for_proxy(access, service, context).await?,
        };
        let trusted = match &self.proxy {
            Some(proxy) => caddy.exclude_bridge(&proxy.trusted_proxies, cancel).await?,
            None => Vec::new(),
        };
        let Some(config) = self.plan_config(caddy.config.as_ref(), &services, &trusted) else {
            return Ok(());
        };
        let mut lacking = Vec::new();
        let mut earlier = BTreeMap::new();
        if self.awaits_certificates {
            lacking = list_lacking(&caddy, &config, now, context).await?;
        }
        if !lacking.is_empty() {
            earlier = list_failures(access, cancel).await?;
        }
        // Caddy itself waits for minutes or hours before it repeats an order.
        let repeats_orders = lacking.iter().any(|host| earlier.contains_key(host));
        if repeats_orders || caddy.config.as_ref().is_none_or(|running| !running.is_same(&config)) {
            let ca = self.proxy.as_ref().and_then(|proxy| proxy.acme.as_ref()?.ca.as_deref());
            let action = match self.only_enables_checks {
                true => "preparing the proxy",
                false => "updating the routes of the proxy",
            };
            let step = context.events.step(&caddy.container.node.name, action);
            let load = Box::pin(caddy.load(&config, ca, context));
            let has_visitors =
                caddy.config.as_ref().is_some_and(|one| !one.list_routes().upstreams.is_empty());
            step.end_with(match has_visitors {
                true => delay_connections(access, &caddy.container, load, context).await,
                false => load.await,
            })?;
        }
        if lacking.is_empty() {
            return Ok(());
        }
        let node = &caddy.container.node.name;
        if let Some(cluster) = &access.cluster {
            let warnings = check_hosts(&Vec::from_iter(&lacking), node, cluster.record()).await;
            warnings.into_iter().for_each(|text| context.events.warn("", text));
        }
        let step =
            context.events.step(node, format!("ordering a certificate for {}", lacking.join(", ")));
        step.end_with(
            Box::pin(wait_for_certificates(access, &caddy, &config, &earlier, now, context)).await,
        )
    }

    /// Returns `None` if neither a file nor the proxy has settings.
    fn plan_config(
        &self,
        running: Option<&Config>,
        services: &[Service],
        trusted: &[IpNet],
    ) -> Option<Config> {
        if self.only_enables_checks {
            let config = running.cloned().or_else(|| self.proxy.as_deref().map(Config::of_proxy));
            return config.map(Config::with_check_server);
        }
        let services = services.iter().filter(|one| !self.leaving.contains(&one.spec.name));
        let previous = running.filter(|_| self.keeps_previous);
        let mut upstreams = previous.map(Config::list_routes).unwrap_or_default().upstreams;
        upstreams.retain(|_, targets| {
            targets.retain(|(name, _)| {
                services.clone().any(|one| one.spec.name == *name && may_run_previous(one))
            });
            !targets.is_empty()
        });
        let mut routes = Vec::from_iter(services.filter_map(Route::of_service));
        let mut table = RouteTable { upstreams, ..RouteTable::default() };
        table.add(&routes);
        table.add(&self.coming);
        if let Some(old) = running.map(Config::list_routes) {
            let names = old.list_names();
            table.upstreams.retain(|new, targets| {
                let takes_requests = !new.path.is_empty()
                    && names.contains(&new.host)
                    && !old.upstreams.contains_key(new);
                !takes_requests || targets.iter().any(|(name, _)| !self.failed.contains(name))
            });
        }
        let Some(proxy) = &self.proxy else {
            return Some(running?.clone().with_routes(&table, &Translations::new()));
        };
        routes.retain(|route| proxy.routes.iter().all(|own| own.service != route.service));
        Some(
            Config::of_proxy(proxy)
                .with_safeguards(proxy, running)
                .keeping_certificates(running, &routes)
                .trusting(trusted, proxy)
                .with_routes(&table, &Translations::new()),
        )
    }
}

/// Returns whether tasks of another version may run. An update has no state until it has begun.
fn may_run_previous(service: &Service) -> bool {
    let state = service.update_status.as_ref().map(|update| &update.state);
    !matches!(state, Some(UpdateState::Completed | UpdateState::RollbackCompleted))
}

async fn wait_for_proxy(
    access: &SwarmAccess,
    service: &Service,
    context: Context<'_>,
) -> Result<Caddy, ClusterError> {
    let broken = access.services().converge_all(std::slice::from_ref(&service.id), context).await?;
    if !broken.is_empty() {
        return Err(ClusterError::SeveralNotConverged(broken));
    }
    let stopped = || ClusterError::Proxy {
        problem: "the proxy has no running task".into(),
        reasons: Vec::new(),
    };
    Caddy::find(access, context.cancel).await?.ok_or_else(stopped)
}

/// Returns the names for which a certificate must be ordered.
async fn list_lacking(
    caddy: &Caddy,
    config: &Config,
    now: SystemTime,
    context: Context<'_>,
) -> Result<Vec<String>, ClusterError> {
    let mut expiries = caddy.read_expiries(config, context.cancel).await?;
    expiries
        .retain(|host, until| *until < Some(now) && config.find_own_certificate(host).is_none());
    Ok(expiries.into_keys().collect())
}

/// Waits until each name has a certificate, or an order that has failed since the `earlier` ones.
async fn wait_for_certificates(
    access: &SwarmAccess,
    caddy: &Caddy,
    config: &Config,
    earlier: &BTreeMap<String, FailedOrder>,
    now: SystemTime,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let polled = poll_for(
        "the certificates of the proxy",
        context.cancel,
        POLL_INTERVAL,
        context.deadline(),
        async || {
            let lacking = list_lacking(caddy, config, now, context).await?;
            if lacking.is_empty() {
                return Ok(ControlFlow::Break((lacking, Vec::new())));
            }
            let mut failures = list_failures(access, context.cancel).await?;
            failures
                .retain(|host, order| lacking.contains(host) && earlier.get(host) != Some(order));
            let reasons = Vec::from_iter(failures.into_values().map(|order| order.reason));
            let have_failed = reasons.len() == lacking.len();
            Ok::<_, ClusterError>(if have_failed {
                ControlFlow::Break((lacking, reasons))
            } else {
                ControlFlow::Continue((lacking, reasons))
            })
        },
    );
    match polled.await? {
        Polled::Met((lacking, _)) if lacking.is_empty() => Ok(()),
        Polled::Met((lacking, reasons)) | Polled::Late((lacking, reasons)) => {
            let problem = format!(
                "the proxy has no certificate for {}, and keeps trying",
                lacking.join(", ")
            );
            Err(ClusterError::Proxy { problem, reasons })
        }
        Polled::Cancelled(_) => Err(ClusterError::Cancelled),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn create_service(port: &str, state: &str) -> Service {
        let labels = json!({"skep.https.hosts": "a.example", "skep.https.port": port});
        let service = json!({"ID": "1", "Spec": {"Name": "web", "Labels": labels}, "UpdateStatus": {"State": state}});
        serde_json::from_value(service).unwrap()
    }

    #[test]
    fn a_failed_deployment_keeps_another_port_only_while_tasks_may_need_it() {
        let first = RouteUpdate { proxy: Some(Arc::default()), ..RouteUpdate::default() };
        let running = first.plan_config(None, &[create_service("81", "completed")], &[]);
        let list_ports = |services: &[Service]| {
            let failed = RouteUpdate { keeps_previous: true, ..RouteUpdate::default() };
            let upstreams = failed
                .plan_config(running.as_ref(), services, &[])
                .unwrap()
                .list_routes()
                .upstreams;
            Vec::from_iter(upstreams.into_values().flatten().map(|(_, port)| port))
        };
        assert_eq!(list_ports(&[create_service("80", "paused")]), [80, 81]);
        assert_eq!(list_ports(&[create_service("80", "rollback_completed")]), [80]);
        assert!(list_ports(&[]).is_empty());
    }

    #[test]
    fn the_proxy_of_an_earlier_release_gets_the_check_server_and_no_route() {
        let earlier = Config::of_proxy(&Proxy::default());
        let update = RouteUpdate { only_enables_checks: true, ..RouteUpdate::default() };
        let config =
            update.plan_config(Some(&earlier), &[create_service("80", "updating")], &[]).unwrap();
        assert!(config.can_check() && !earlier.can_check());
        assert_eq!(config.list_routes(), earlier.list_routes());
    }

    #[test]
    fn a_failed_deployment_takes_no_path_from_a_running_service() {
        let mut services = [create_service("80", "completed"), create_service("81", "updating")];
        services[1].spec.labels.insert("skep.https.path".into(), "/api".into());
        let first = RouteUpdate { proxy: Some(Arc::default()), ..RouteUpdate::default() };
        let running = first.plan_config(None, &services[..1], &[]);
        for (failed, is_withheld) in [("web", true), ("worker", false)] {
            let update = RouteUpdate { failed: [failed.into()].into(), ..RouteUpdate::default() };
            assert_eq!(
                update.plan_config(running.as_ref(), &services, &[]) == running,
                is_withheld
            );
        }
    }
}

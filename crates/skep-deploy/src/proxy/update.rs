//! Gives the proxy the routes of the swarm's services.

use std::{collections::BTreeSet, sync::Arc, time::SystemTime};

use ipnet::IpNet;
use skep_access::{ClusterError, connect::nodes::SwarmAccess};
use skep_context::Context;
use skep_service::{
    api::{Service, UpdateState},
    routes::Route,
};
use tokio_util::sync::CancellationToken;

use super::{
    Proxy,
    caddy::NeededFile,
    config::{Config, Role, name_ca},
    entrances::{AbsentEntrance, Entrances},
    loader::Loader,
    release::find_demanding_key,
    table::{RouteTable, Translations},
};

/// An update of the proxy's configuration. By default, it gets the routes that the services have, and keeps its settings.
#[derive(Debug, Clone, Default)]
pub struct RouteUpdate {
    /// The settings of the cluster file.
    pub(crate) proxy: Option<Arc<Proxy>>,
    /// Routes that services are about to get.
    pub(crate) coming: Vec<Route>,
    /// Routes that the proxy only gets later, and whose rules it must accept now.
    pub(crate) announced: Vec<Route>,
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

    /// Loads the configuration into one entrance after another, where it differs. Does nothing in a swarm without a proxy.
    ///
    /// # Errors
    /// [`ClusterError::Proxy`] if the proxy rejects it, or gets no certificate; [`ClusterError::SeveralNotConverged`] if it
    /// does not run; [`ClusterError::Guarded`] for invalid rules.
    pub async fn run(
        &self,
        access: &SwarmAccess,
        now: SystemTime,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let cancel = context.cancel;
        let entrances = Box::pin(await_entrances(access, context)).await?;
        let Some(config) = Box::pin(self.prepare_config(&entrances, cancel)).await? else {
            return Ok(());
        };
        let ca = self.find_ca(&entrances, &config, cancel).await?;
        let mut staying = entrances.list_all();
        staying.retain(|one| !self.leaving.contains(&one.service()));
        let loader = Loader { access, entrances: &entrances, staying, config, ca, context };
        if self.only_enables_checks || entrances.running.len() > 1 {
            Box::pin(loader.prepare(self.only_enables_checks)).await?;
        }
        match self.only_enables_checks {
            true => Ok(()),
            false => Box::pin(loader.update(self.awaits_certificates, now)).await,
        }
    }

    /// Returns the configuration that all entrances share, with checked rules. It is `None` without a proxy or its settings.
    async fn prepare_config(
        &self,
        entrances: &Entrances,
        cancel: &CancellationToken,
    ) -> Result<Option<Config>, ClusterError> {
        let Some(first) = entrances.running.first() else { return Ok(None) };
        let running = entrances.find_config();
        if self.only_enables_checks {
            return Ok(running.cloned().or_else(|| self.proxy.as_deref().map(Config::of_proxy)));
        }
        let services =
            entrances.services.iter().filter(|one| !self.leaving.contains(&one.spec.name));
        let services = Vec::from_iter(services.cloned());
        let mut routes = Vec::from_iter(services.iter().filter_map(Route::of_service));
        routes.extend(self.coming.iter().chain(&self.announced).cloned());
        let translations = first.translate_rules(&routes, cancel).await?;
        let trusted = self.proxy.as_ref().map_or(&[][..], |proxy| &proxy.trusted_proxies);
        let trusted = entrances.exclude_bridges(trusted, cancel).await?;
        let config = self.plan_config(running, &services, &trusted, &translations);
        if let Some(key) = find_demanding_key(self.proxy.as_deref(), &[])
            && config.as_ref().zip(running).is_none_or(|(new, old)| {
                !new.clone()
                    .with_role(&Role::among(first.entrance, &entrances.list_all()))
                    .has_settings_of(old)
            })
        {
            first.check_release(key, cancel).await?;
        }
        Ok(config)
    }

    /// Returns the CA that a configuration needs: the file's, or else the copy of an entrance.
    async fn find_ca(
        &self,
        entrances: &Entrances,
        config: &Config,
        cancel: &CancellationToken,
    ) -> Result<Option<NeededFile>, ClusterError> {
        let Some(path) = config.locate_ca() else { return Ok(None) };
        let of_file = self.proxy.as_ref().and_then(|proxy| proxy.acme.as_ref()?.ca.as_deref());
        if let Some(pem) = of_file.filter(|pem| name_ca(pem) == path) {
            return Ok(Some((path.into(), pem.into())));
        }
        let holder = entrances.running.iter().find(|caddy| caddy.config.is_some());
        match holder.filter(|_| entrances.list_all().len() > 1) {
            Some(caddy) => Ok(Some((path.into(), caddy.container.read_file(path, cancel).await?))),
            None => Ok(None),
        }
    }

    /// Returns `None` if neither a file nor the proxy has settings.
    fn plan_config(
        &self,
        running: Option<&Config>,
        services: &[Service],
        trusted: &[IpNet],
        translations: &Translations,
    ) -> Option<Config> {
        let mut routes = Vec::from_iter(services.iter().filter_map(Route::of_service));
        let mut table = RouteTable::default();
        table.add(&routes);
        table.add(&self.coming);
        if let Some(old) = running.map(Config::list_routes) {
            table.keep_upstreams(&old, |name| {
                self.keeps_previous
                    && services.iter().any(|one| one.spec.name == name && may_run_previous(one))
            });
            let names = old.list_names();
            table.upstreams.retain(|new, targets| {
                let takes_requests = !new.path.is_empty()
                    && names.contains(&new.host)
                    && !old.upstreams.contains_key(new);
                !takes_requests || targets.iter().any(|(name, _)| !self.failed.contains(name))
            });
        }
        let Some(proxy) = &self.proxy else {
            return Some(running?.clone().with_routes(&table, translations));
        };
        routes.retain(|route| proxy.routes.iter().all(|own| own.service != route.service));
        let settings = Config::plan_settings(proxy, trusted, running, &routes, services);
        Some(settings.with_routes(&table, translations))
    }
}

/// Returns whether tasks of another version may run. An update has no state until it has begun.
fn may_run_previous(service: &Service) -> bool {
    let state = service.update_status.as_ref().map(|update| &update.state);
    !matches!(state, Some(UpdateState::Completed | UpdateState::RollbackCompleted))
}

/// Returns the entrances, after those that are starting run. One that does not start only fails if no other runs.
async fn await_entrances(
    access: &SwarmAccess,
    context: Context<'_>,
) -> Result<Entrances, ClusterError> {
    let found = Entrances::find(access, context.cancel).await?;
    let is_awaited = |one: &&AbsentEntrance| one.error.is_none() && !one.is_off();
    let mut awaited = Vec::from_iter(found.absent.iter().filter(is_awaited));
    if awaited.is_empty() && found.running.is_empty() {
        awaited.extend(&found.absent);
    }
    if awaited.is_empty() {
        return Ok(found);
    }
    let ids = Vec::from_iter(awaited.iter().map(|one| one.service.id.clone()));
    let broken = access.services().converge_all(&ids, context).await?;
    let found = Entrances::find(access, context.cancel).await?;
    match found.running[..] {
        [] if broken.is_empty() => Err(ClusterError::Proxy {
            problem: "the proxy has no running task".into(),
            reasons: Vec::new(),
        }),
        [] => Err(ClusterError::SeveralNotConverged(broken)),
        _ => Ok(found),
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
        let running = first.plan_config(
            None,
            &[create_service("81", "completed")],
            &[],
            &Translations::new(),
        );
        let list_ports = |services: &[Service]| {
            let failed = RouteUpdate { keeps_previous: true, ..RouteUpdate::default() };
            let upstreams = failed
                .plan_config(running.as_ref(), services, &[], &Translations::new())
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
        let config = earlier.clone().with_check_server();
        assert!(config.can_check() && !earlier.can_check());
        assert_eq!(config.list_routes(), earlier.list_routes());
    }

    #[test]
    fn a_failed_deployment_takes_no_path_from_a_running_service() {
        let mut services = [create_service("80", "completed"), create_service("81", "updating")];
        services[1].spec.labels.insert("skep.https.path".into(), "/api".into());
        let first = RouteUpdate { proxy: Some(Arc::default()), ..RouteUpdate::default() };
        let running = first.plan_config(None, &services[..1], &[], &Translations::new());
        for (failed, is_withheld) in [("web", true), ("worker", false)] {
            let update = RouteUpdate { failed: [failed.into()].into(), ..RouteUpdate::default() };
            assert_eq!(
                update.plan_config(running.as_ref(), &services, &[], &Translations::new())
                    == running,
                is_withheld
            );
        }
    }
}

//! The [proxy](crate::proxy) as one more stack of a cluster file.

use std::{collections::BTreeMap, path::Path, sync::Arc};

use serde_json::{Value, json};
use skep_access::ClusterError;
use skep_service::{
    api::raw_spec,
    routes::{Entrance, PROXY_PORTS, PROXY_STACK, Route, is_entrance},
    stack::{ComposeFile, Condition, Project, Workflow, update_unattended},
};
use tokio_util::sync::CancellationToken;

use super::{Current, Deployment, Preparations, defaults::Defaults, openings::list_bypasses};
use crate::proxy::{
    Proxy, REUSES_PORTS, VOLUME,
    addresses::check_free_ports,
    assignment::{Assignment, assign_entrances},
    catch_up, list_spare_entrances, release, services,
};

/// Data that a dead host does not acknowledge ends its connection after 25 s instead of 15 minutes. Source: Linux,
/// `ip-sysctl`.
const LIMITS_RETRANSMISSIONS: (&str, &str) = ("net.ipv4.tcp_retries2", "6");

impl Proxy {
    /// Puts the proxy's stack before `deployments`, and gives it their routes.
    ///
    /// # Errors
    /// [`ClusterError::Guarded`] if two services have one host name, or one needs a port or the name of the proxy, or the
    /// image is too old for the settings;
    /// [`ClusterError::Stack`] for an invalid image name.
    pub fn add_to(mut self, deployments: &mut Vec<Deployment>) -> Result<(), ClusterError> {
        check_stacks(deployments)?;
        self.routes =
            deployments.iter().flat_map(|one| services::list_routes(&one.project)).collect();
        services::check_unique(&self.routes, &[])?;
        if let Some(key) = release::find_demanding_key(Some(&self), &self.routes) {
            release::check_tag(&self.image, key)?;
        }
        let project = self.to_project(&assign_entrances(&self.nodes, &[], None))?;
        let own = Deployment::new(project, Workflow::default());
        deployments.insert(0, own);
        let proxy = Arc::new(self);
        deployments.iter_mut().for_each(|one| one.options.proxy = Some(proxy.clone()));
        Ok(())
    }

    fn to_project(&self, entrances: &Assignment) -> Result<Project, ClusterError> {
        // The routing mesh would hide the address of the client.
        let ports =
            PROXY_PORTS.map(|port| json!({"target": port, "published": port, "mode": "host"}));
        let caddy = json!({
            "image": self.image.replace('$', "$$"),
            "entrypoint": catch_up::ENTRYPOINT,
            "user": "0",
            "environment": {"XDG_CONFIG_HOME": VOLUME, "XDG_DATA_HOME": VOLUME},
            "ports": ports,
            // The engine asks other servers for a service without tasks.
            "dns_opt": ["timeout:1"],
            "deploy": {"endpoint_mode": "dnsrr"},
        });
        let mut compose = json!({});
        for suffix in entrances.keys().map(|one| one.suffix()) {
            let service = &mut compose["services"][format!("caddy{suffix}")];
            *service = caddy.clone();
            service["volumes"] = json!([format!("data{suffix}:{VOLUME}")]);
            compose["volumes"][format!("data{suffix}")] = json!({});
        }
        let text = compose.to_string();
        let files = [ComposeFile { name: "the proxy".into(), text }];
        Ok(Project::load(PROXY_STACK, &files, Path::new("/"), &BTreeMap::new())?)
    }
}

impl Deployment {
    /// Returns the proxy's stack with the services that this swarm needs. It is `None` for other stacks.
    pub(super) fn fit_entrances(
        &self,
        current: &Current<'_>,
    ) -> Result<Option<Self>, ClusterError> {
        let Some(proxy) = self.as_proxy() else { return Ok(None) };
        let entrances = assign_entrances(&proxy.nodes, &current.services, Some(current.access));
        let mut fitted = Self { project: proxy.to_project(&entrances)?, entrances, ..self.clone() };
        // The running entrances are replaced one after another, so that a broken image stops only the first.
        let names = fitted.entrances.keys().map(|one| one.service());
        let running = Vec::from_iter(names.filter(|name| current.find_service(name).is_some()));
        for (index, name) in running.iter().enumerate().skip(1) {
            let earlier = running[..index].iter().map(|one| (one.clone(), Condition::Healthy));
            fitted.workflow.dependencies.insert(name.clone(), earlier.collect());
        }
        Ok(Some(fitted))
    }

    /// Adds the settings of the proxy's entrances that depend on the swarm.
    pub(super) fn configure_entrances(
        &self,
        project: &mut Project,
        current: &Current<'_>,
        defaults: &mut Defaults<'_>,
    ) {
        let spare = list_spare_entrances(&current.services, &current.access.nodes);
        for caddy in project.services.iter_mut().filter(|one| is_entrance(&one.name)) {
            catch_up::keep_secret(&mut caddy.spec, current.find_service(&caddy.name));
            if spare.contains(&caddy.name) {
                update_unattended(&mut caddy.spec);
            }
            for (key, value) in [REUSES_PORTS, LIMITS_RETRANSMISSIONS] {
                let has_it =
                    |spec: &Value| spec["TaskTemplate"]["ContainerSpec"]["Sysctls"][key] == value;
                if self.gets_defaults() && defaults.is_due(&caddy.name, has_it) {
                    caddy.spec["TaskTemplate"]["ContainerSpec"]["Sysctls"][key] = value.into();
                }
            }
        }
    }

    /// Refuses a new entrance whose ports are in use.
    pub(super) async fn check_new_entrances(
        &self,
        current: &Current<'_>,
        needs: &Preparations,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let is_new = |one: &&Entrance| current.find_service(&one.service()).is_none();
        for entrance in self.entrances.keys().filter(is_new) {
            let pin = needs.pins.iter().find(|pin| pin.volumes.contains(&entrance.volume()));
            let node = pin.and_then(|pin| Some(pin.node.as_ref()?.id.as_str()));
            check_free_ports(current.access, &current.services, node, cancel).await?;
        }
        Ok(())
    }

    /// Attaches the services with host names to the proxy. Returns warnings of a missing proxy, and of missing rules.
    pub(super) fn plan_routes(
        &self,
        project: &mut Project,
        current: &Current<'_>,
        needs: &mut Preparations,
    ) -> Result<Vec<String>, ClusterError> {
        let routes = services::list_routes(project);
        let own = current.services.iter().filter(|one| self.is_own(one));
        let own = Vec::from_iter(own.filter_map(Route::of_service));
        if !own.is_empty() || !routes.is_empty() || project.stack == PROXY_STACK {
            needs.routes = Some(current.services.iter().filter_map(Route::of_service).collect());
        }
        // A host name may move between the stacks of a file.
        let cluster = current.access.cluster.as_ref().filter(|_| self.outlook.is_owned);
        let mut replaced =
            cluster.map(|cluster| cluster.record().stacks.clone()).unwrap_or_default();
        replaced.retain(|stack| !self.options.kept_stacks.contains(stack));
        replaced.push(project.stack.clone());
        let gets_proxy = self.options.proxy.is_some();
        let mut warnings = Vec::from_iter(services::attach_services(
            project,
            &current.services,
            &replaced,
            gets_proxy,
        )?);
        let of_file = self.options.proxy.iter().flat_map(|proxy| &proxy.routes);
        let mut others = services::list_other_routes(&current.services, &replaced);
        others.extend(of_file.filter(|route| !routes.contains(route)).cloned());
        warnings.extend(services::check_rules(&routes, &others));
        let present = needs.routes.as_deref().unwrap_or_default();
        if self.restoration.as_ref().is_none_or(|one| !one.is_automatic) {
            needs.confirmations.extend(list_bypasses(&routes, &others, present));
        }
        Ok(warnings)
    }
}

/// Refuses the stacks of a file that cannot run beside the proxy.
fn check_stacks(deployments: &[Deployment]) -> Result<(), ClusterError> {
    if deployments.iter().any(|one| one.project.stack == PROXY_STACK) {
        return Err(ClusterError::refusal(
            format!("the stack of the proxy is called {PROXY_STACK}"),
            "rename yours",
        ));
    }
    deployments.iter().flat_map(|one| &one.project.services).try_for_each(|service| {
        services::check_ports(
            &service.name,
            &raw_spec::read_endpoint(&service.spec).ports,
            "remove it from `ports`; `x-skep-https` gives the service a host name",
        )
    })
}

//! The [proxy](crate::proxy) as one more stack of a cluster file.

use std::{collections::BTreeMap, path::Path, sync::Arc};

use serde_json::json;
use skep_access::ClusterError;
use skep_service::{
    api::raw_spec,
    routes::{PROXY_PORTS, PROXY_SERVICE, PROXY_STACK},
    stack::{ComposeFile, Project, Workflow},
};

use super::{Current, Deployment};
use crate::proxy::{Proxy, VOLUME, services};

impl Proxy {
    /// Puts the proxy's stack before `deployments`, and gives it their routes.
    ///
    /// # Errors
    /// [`ClusterError::Guarded`] if two services have one host name, or one needs a port or the name of the proxy;
    /// [`ClusterError::Stack`] for an invalid image name.
    pub fn add_to(mut self, deployments: &mut Vec<Deployment>) -> Result<(), ClusterError> {
        check_stacks(deployments)?;
        self.routes =
            deployments.iter().flat_map(|one| services::list_routes(&one.project)).collect();
        services::check_unique(&self.routes, &[])?;
        let mut own = Deployment::new(self.to_project()?, Workflow::default());
        own.pins_volumes = true;
        deployments.insert(0, own);
        let proxy = Arc::new(self);
        deployments.iter_mut().for_each(|one| one.options.proxy = Some(proxy.clone()));
        Ok(())
    }

    fn to_project(&self) -> Result<Project, ClusterError> {
        // The routing mesh would hide the address of the client.
        let ports =
            PROXY_PORTS.map(|port| json!({"target": port, "published": port, "mode": "host"}));
        let caddy = json!({
            "image": self.image.replace('$', "$$"),
            "entrypoint": ["caddy", "run", "--resume"],
            "user": "0",
            "environment": {"XDG_CONFIG_HOME": VOLUME, "XDG_DATA_HOME": VOLUME},
            "volumes": [format!("data:{}", VOLUME)],
            "ports": ports,
            // The engine asks other servers for a service without tasks.
            "dns_opt": ["timeout:1"],
            "deploy": {"endpoint_mode": "dnsrr"},
        });
        let text = json!({"services": {"caddy": caddy}, "volumes": {"data": {}}}).to_string();
        let files = [ComposeFile { name: "the proxy".into(), text }];
        Ok(Project::load(PROXY_STACK, &files, Path::new("/"), &BTreeMap::new())?)
    }
}

impl Deployment {
    /// Returns whether the stack has safeguards, and adds the proxy's own. The proxy keeps its safeguards, because the
    /// projects that share it would otherwise restart it in turn.
    pub(super) fn plan_safeguards(&self, project: &mut Project, current: &Current<'_>) -> bool {
        let (Some(proxy), [caddy]) = (self.as_proxy(), &mut project.services[..]) else {
            return self.options.has_safeguards;
        };
        // Each request has a connection of its own, whose port could otherwise stay in use for a minute.
        let sysctls = json!({"net.ipv4.tcp_tw_reuse": "1"});
        let running =
            current.find_service(PROXY_SERVICE).map(|one| &one.spec.task_template.container_spec);
        let has_safeguards = proxy.has_safeguards
            || running.and_then(|one| one.rest.get("Sysctls")) == Some(&sysctls);
        if has_safeguards {
            caddy.spec["TaskTemplate"]["ContainerSpec"]["Sysctls"] = sysctls;
        }
        has_safeguards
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

//! What a cluster file would change in the proxy.

use std::time::SystemTime;

use skep_access::{ClusterError, ClusterRecord, connect::nodes::SwarmAccess};
use skep_machine::DriverKind;
use skep_service::routes::PROXY_SERVICE;
use tokio_util::sync::CancellationToken;

use super::{
    Proxy,
    caddy::Caddy,
    config::{Config, Upstreams, add_upstreams},
    entrance::{check_hosts, probe_ports},
    services::list_other_routes,
};

/// The changes of the proxy's configuration.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct ProxyPreview {
    /// `route https://shop.example to shop_web:80`
    pub changes: Vec<String>,
    /// Names that do not lead to the proxy, and ports that seem to be in use.
    pub warnings: Vec<String>,
}

impl Proxy {
    /// Compares the running proxy with the file. `record` is the desired one, and its stacks and `stacks` are replaced by
    /// the file's. Changes nothing.
    ///
    /// # Errors
    /// [`ClusterError::Service`], [`ClusterError::Engine`].
    pub async fn preview(
        &self,
        record: &ClusterRecord,
        stacks: &[String],
        access: Option<&SwarmAccess>,
        now: SystemTime,
        cancel: &CancellationToken,
    ) -> Result<ProxyPreview, ClusterError> {
        let mut upstreams = Upstreams::new();
        add_upstreams(&mut upstreams, &self.routes);
        let mut caddy = None;
        let mut others = Vec::new();
        if let Some(access) = access {
            let services = access.services().list(cancel).await?;
            others = list_other_routes(&services, &[stacks, &record.stacks].concat());
            add_upstreams(&mut upstreams, &others);
            if services.iter().any(|one| one.spec.name == PROXY_SERVICE) {
                caddy = match Caddy::find(access, cancel).await {
                    Ok(Some(caddy)) => Some(caddy),
                    // Earlier steps may bring it back.
                    Ok(None) | Err(ClusterError::Guarded { .. }) => {
                        return Ok(ProxyPreview {
                            changes: vec!["check its routes once it runs".into()],
                            warnings: Vec::new(),
                        });
                    }
                    Err(error) => return Err(error),
                };
            }
        }
        let running = caddy.as_ref().and_then(|caddy| caddy.config.as_ref());
        let wanted = Config::of_proxy(self)
            .keeping_certificates(running, &others)
            .with_upstreams(&upstreams);
        let mut changes = list_changes(running, &wanted);
        let mut warnings = Vec::new();
        let mut lacking = Vec::from_iter(upstreams.into_keys());
        let entrance = match &caddy {
            Some(caddy) => {
                let expiries = caddy.read_expiries(&wanted, cancel).await?;
                lacking.retain(|host| expiries.get(host).copied().flatten() < Some(now));
                caddy.container.node.name.clone()
            }
            None => {
                let machine = self.choose_entrance(record).await;
                if let Some(machine) =
                    machine.filter(|_| access.is_none() && record.driver == DriverKind::Ssh)
                {
                    warnings = probe_ports(machine).await;
                }
                machine.map_or_else(String::new, |machine| machine.name.to_string())
            }
        };
        let issuer = wanted.acme_server().unwrap_or("the proxy's own CA");
        lacking.retain(|host| wanted.find_own_certificate(host).is_none());
        changes.extend(
            lacking.iter().map(|host| format!("order a certificate for {host} from {issuer}")),
        );
        warnings.extend(check_hosts(&Vec::from_iter(self.list_hosts()), &entrance, record).await);
        Ok(ProxyPreview { changes, warnings })
    }
}

fn list_changes(running: Option<&Config>, wanted: &Config) -> Vec<String> {
    let old = running.map(Config::list_upstreams).unwrap_or_default();
    let new = wanted.list_upstreams();
    let routed = new.iter().filter(|(host, services)| old.get(*host) != Some(services)).map(
        |(host, services)| {
            let services =
                Vec::from_iter(services.iter().map(|(service, port)| format!("{service}:{port}")));
            format!("route https://{host} to {}", services.join(", "))
        },
    );
    let dropped = old
        .keys()
        .filter(|host| !new.contains_key(*host))
        .map(|host| format!("stop serving https://{host}"));
    let has_other_settings =
        running.is_some_and(|running| !running.clone().with_upstreams(&new).is_same(wanted));
    let settings = has_other_settings.then(|| "change the settings of the proxy".to_owned());
    routed.chain(dropped).chain(settings).collect()
}

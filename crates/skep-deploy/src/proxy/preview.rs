//! What a cluster file would change in the proxy.

use std::time::SystemTime;

use skep_access::{ClusterError, ClusterRecord, connect::nodes::SwarmAccess};
use skep_service::routes::PROXY_SERVICE;
use tokio_util::sync::CancellationToken;

use super::{
    Proxy,
    caddy::Caddy,
    config::Config,
    entrance::{check_hosts, probe_ports},
    services::list_other_routes,
    table::{RouteTable, Translations},
};

/// The changes of the proxy's configuration.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct ProxyPreview {
    /// `route https://shop.example to shop_web:80`
    pub changes: Vec<String>,
    /// Names that do not lead to the proxy, and ports that seem to be in use.
    pub warnings: Vec<String>,
    /// Whether the only change is that another release of skep has written the configuration.
    #[doc(hidden)]
    pub is_upkeep: bool,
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
        let mut table = RouteTable::default();
        table.add(&self.routes);
        let mut caddy = None;
        let mut others = Vec::new();
        if let Some(access) = access {
            let services = access.services().list(cancel).await?;
            others = list_other_routes(&services, &[stacks, &record.stacks].concat());
            table.add(&others);
            if services.iter().any(|one| one.spec.name == PROXY_SERVICE) {
                caddy = match Caddy::find(access, cancel).await {
                    Ok(Some(caddy)) => Some(caddy),
                    // Earlier steps may bring it back.
                    Ok(None) | Err(ClusterError::Guarded { .. }) => {
                        return Ok(ProxyPreview {
                            changes: vec!["check its routes once it runs".into()],
                            ..ProxyPreview::default()
                        });
                    }
                    Err(error) => return Err(error),
                };
            }
        }
        let running = caddy.as_ref().and_then(|caddy| caddy.config.as_ref());
        let trusted = match &caddy {
            Some(caddy) => caddy.exclude_bridge(&self.trusted_proxies, cancel).await?,
            None => Vec::new(),
        };
        let wanted = Config::of_proxy(self)
            .with_safeguards(self, running)
            .keeping_certificates(running, &others)
            .trusting(&trusted, self)
            .with_routes(&table, &Translations::new());
        let mut changes = list_changes(running, &wanted);
        let mut warnings = Vec::new();
        let mut lacking = Vec::from_iter(table.list_names());
        let entrance = match &caddy {
            Some(caddy) => {
                let expiries = caddy.read_expiries(&wanted, cancel).await?;
                lacking.retain(|host| expiries.get(host).copied().flatten() < Some(now));
                caddy.container.node.name.clone()
            }
            None => {
                let machine = self.choose_entrance(record).await;
                if let Some(machine) =
                    machine.filter(|_| access.is_none() && record.driver.adopts_hosts())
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
        warnings.extend(check_hosts(&self.list_hosts(), &entrance, record).await);
        let is_upkeep = changes.len() == 1
            && running.is_some_and(|running| is_of_other_release(running, &wanted));
        Ok(ProxyPreview { changes, warnings, is_upkeep })
    }
}

/// Returns whether two configurations differ, although their routes and the user's settings are the same.
fn is_of_other_release(running: &Config, wanted: &Config) -> bool {
    wanted.list_routes() == running.list_routes()
        && wanted.has_settings_of(running)
        && !wanted.is_same(running)
}

fn list_changes(running: Option<&Config>, wanted: &Config) -> Vec<String> {
    let old = running.map(Config::list_routes).unwrap_or_default();
    // This also finds routes that another release has written differently.
    let has_other_settings = running.is_some_and(|running| {
        !wanted.clone().with_routes(&old, &Translations::new()).is_same(running)
    });
    let settings = has_other_settings.then(|| "change the settings of the proxy".to_owned());
    wanted.list_routes().list_changes(&old).into_iter().chain(settings).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proxy::table::tests::create_table;

    #[test]
    fn the_handlers_of_another_release_are_replaced() {
        let wanted =
            Config::of_proxy(&Proxy::default()).with_plain_routes(&create_table(&["web a"]));
        assert!(list_changes(Some(&wanted), &wanted).is_empty());
        let earlier = String::from_utf8(wanted.to_bytes()).unwrap().replace("retry_match", "other");
        let earlier =
            earlier.replace(r#""module":"internal""#, r#""module":"internal","test_ca":"""#);
        let earlier = Config::parse(earlier.as_bytes());
        assert_eq!(list_changes(earlier.as_ref(), &wanted), ["change the settings of the proxy"]);
        let earlier = earlier.unwrap();
        assert!(is_of_other_release(&earlier, &wanted));
        assert!(!is_of_other_release(
            &earlier,
            &wanted.trusting(&["10.0.0.0/8".parse().unwrap()], &Proxy::default())
        ));
    }
}

//! What a cluster file would change in the proxy.

use std::{collections::BTreeMap, time::SystemTime};

use futures_util::future::{join_all, try_join_all};
use skep_access::{ClusterError, ClusterRecord, Home, connect::nodes::SwarmAccess};
use skep_service::routes::{Entrance, Route};
use tokio_util::sync::CancellationToken;

use super::{
    LETS_ENCRYPT, Proxy,
    addresses::{check_hosts, probe_ports},
    assignment::assign_entrances,
    caddy::Caddy,
    config::{Config, Role},
    entrances::Entrances,
    rate_limit::check_orders,
    release::find_demanding_key,
    services::{check_rules, list_other_routes},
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
    /// The number of certificates that Let's Encrypt must issue for each name.
    limited_orders: BTreeMap<String, usize>,
}

impl ProxyPreview {
    /// Adds a warning for each name that needs more certificates than Let's Encrypt still issues this week.
    #[doc(hidden)]
    #[must_use]
    pub fn with_rate_limit(mut self, home: &Home) -> Self {
        self.warnings.extend(check_orders(home, &self.limited_orders, home.now()));
        self
    }
}

impl Proxy {
    /// Compares the running proxy with the file. `record` is the desired one, and its stacks and `stacks` are replaced by
    /// the file's. Changes nothing.
    ///
    /// # Errors
    /// [`ClusterError::Service`], [`ClusterError::Engine`]; [`ClusterError::Guarded`] for invalid rules, an entrance that is
    /// not a node, or a Caddy that is too old.
    pub async fn preview(
        &self,
        record: &ClusterRecord,
        stacks: &[String],
        access: Option<&SwarmAccess>,
        now: SystemTime,
        cancel: &CancellationToken,
    ) -> Result<ProxyPreview, ClusterError> {
        self.check_nodes(record)?;
        let mut entrances = Entrances::default();
        if let Some(access) = access {
            entrances = match Entrances::find(access, cancel).await {
                Ok(found) if found.absent.is_empty() || !found.running.is_empty() => found,
                // Earlier steps may bring it back.
                Ok(_) | Err(ClusterError::Guarded { .. }) => {
                    return Ok(ProxyPreview {
                        changes: vec!["check its routes once it runs".into()],
                        ..ProxyPreview::default()
                    });
                }
                Err(error) => return Err(error),
            };
        }
        let others = list_other_routes(&entrances.services, &[stacks, &record.stacks].concat());
        let wanted = Box::pin(self.plan_config(&entrances, &others, cancel)).await?;
        let assigned = assign_entrances(&self.nodes, &entrances.services, access);
        let staying = Vec::from_iter(assigned.keys().copied());
        let mut preview = self.compare_configs(&entrances, &staying, &wanted, cancel).await?;

        let mut nodes = self.nodes.clone();
        if nodes.is_empty() {
            let running = entrances.running.iter().find(|caddy| staying.contains(&caddy.entrance));
            nodes.push(match running {
                Some(caddy) => caddy.node().into(),
                None => self
                    .choose_entrance(record)
                    .await
                    .map(|one| one.name.to_string())
                    .unwrap_or_default(),
            });
        }
        if access.is_none() && record.driver.adopts_hosts() {
            let each = nodes.iter().filter_map(|name| record.machine(name)).map(probe_ports);
            preview.warnings = join_all(Vec::from_iter(each)).await.concat();
        }
        let orders = count_lacking(&entrances, &staying, &wanted, now, cancel).await?;
        let issuer = wanted.acme_server().unwrap_or("the proxy's own CA");
        preview.changes.extend(orders.iter().map(|(host, count)| match count {
            1 => format!("order a certificate for {host} from {issuer}"),
            _ => format!("order {count} certificates for {host} from {issuer}"),
        }));
        preview.is_upkeep &= orders.is_empty();
        preview.limited_orders = orders.into_iter().filter(|_| issuer == LETS_ENCRYPT).collect();
        preview.warnings.extend(check_hosts(&self.list_hosts(), &nodes, record).await);
        preview.warnings.extend(check_rules(&self.routes, &others));
        Ok(preview)
    }

    fn check_nodes(&self, record: &ClusterRecord) -> Result<(), ClusterError> {
        let known = record.machines.iter().filter(|one| one.role.is_some());
        let known = Vec::from_iter(known.map(|one| one.name.as_str()));
        let Some(name) = self.nodes.iter().find(|name| !known.contains(&name.as_str())) else {
            return Ok(());
        };
        let text = format!("`nodes` of [proxy] has `{}`, which is not a node", name.escape_debug());
        Err(ClusterError::refusal(text, format!("list some of these: {}", known.join(", "))))
    }

    /// Returns the configuration for the file's routes and the `others`.
    async fn plan_config(
        &self,
        entrances: &Entrances,
        others: &[Route],
        cancel: &CancellationToken,
    ) -> Result<Config, ClusterError> {
        let routes = [&self.routes, others].concat();
        let mut table = RouteTable::default();
        table.add(&routes);
        let running = entrances.find_config();
        // A Caddy that is about to be replaced must not judge the rules. The deployment asks its successor.
        let translations =
            match entrances.running.first().filter(|caddy| caddy.has_image(&self.image)) {
                Some(caddy) => caddy.translate_rules(&routes, cancel).await?,
                None => running.map_or_else(Translations::new, Config::list_translations),
            };
        let trusted = entrances.exclude_bridges(&self.trusted_proxies, cancel).await?;
        let settings = Config::plan_settings(self, &trusted, running, others, &entrances.services);
        Ok(settings.with_routes(&table, &translations))
    }

    /// Returns the changes of the first entrance, and names the others if only they differ.
    async fn compare_configs(
        &self,
        entrances: &Entrances,
        staying: &[Entrance],
        wanted: &Config,
        cancel: &CancellationToken,
    ) -> Result<ProxyPreview, ClusterError> {
        let choose = |entrance| wanted.clone().with_role(&Role::among(entrance, staying));
        let Some(first) = entrances.running.first() else {
            return Ok(ProxyPreview {
                changes: list_changes(None, wanted),
                ..ProxyPreview::default()
            });
        };
        let own = choose(first.entrance);
        let mut changes = list_changes(first.config.as_ref(), &own);
        if let Some(key) = find_demanding_key(Some(self), &[])
            && !changes.is_empty()
            && first.has_image(&self.image)
        {
            first.check_release(key, cancel).await?;
        }
        let is_upkeep = !changes.is_empty()
            && first.config.as_ref().is_some_and(|running| {
                let logs_requests = self.logs_requests.unwrap_or(running.logs_requests());
                has_same_choices(running, &own.clone().with_request_log(logs_requests))
            });
        if changes.is_empty() {
            let behind =
                entrances.running[1..].iter().filter(|one| !one.runs(&choose(one.entrance)));
            let off = entrances
                .absent
                .iter()
                .filter(|one| one.is_off() && !one.has_archive_of(&choose(one.entrance)));
            let behind = behind.map(|one| (one.entrance, one.node()));
            let all = behind.chain(off.map(|one| (one.entrance, one.name_node())));
            let all = all.filter(|(entrance, _)| staying.contains(entrance));
            changes.extend(
                all.map(|(_, node)| {
                    format!("give the entrance on {node} the routes of the others")
                }),
            );
        }
        Ok(ProxyPreview { changes, is_upkeep, ..ProxyPreview::default() })
    }
}

/// Returns the number of certificates that the `staying` entrances must order for each name. An absent one is unknown.
async fn count_lacking(
    entrances: &Entrances,
    staying: &[Entrance],
    wanted: &Config,
    now: SystemTime,
    cancel: &CancellationToken,
) -> Result<BTreeMap<String, usize>, ClusterError> {
    let running = entrances.running.iter().filter(|caddy| staying.contains(&caddy.entrance));
    let each = running.map(|caddy: &Caddy| caddy.list_lacking(wanted, now, cancel));
    let mut lacking = try_join_all(Vec::from_iter(each)).await?.concat();
    let existing = entrances.list_all();
    for _ in staying.iter().filter(|one| !existing.contains(one)) {
        let names = wanted.list_routes().list_names().into_iter();
        lacking.extend(names.filter(|name| wanted.find_own_certificate(name).is_none()));
    }
    let mut counts = BTreeMap::new();
    lacking.into_iter().for_each(|name| *counts.entry(name).or_default() += 1);
    Ok(counts)
}

/// Returns whether two configurations have the same routes, and the same settings of the user.
fn has_same_choices(running: &Config, wanted: &Config) -> bool {
    wanted.list_routes() == running.list_routes() && wanted.has_settings_of(running)
}

fn list_changes(running: Option<&Config>, wanted: &Config) -> Vec<String> {
    let old = running.map(Config::list_routes).unwrap_or_default();
    let mut changes = wanted.list_routes().list_changes(&old);
    let Some(running) = running else { return changes };
    match (running.logs_requests(), wanted.logs_requests()) {
        (false, true) => changes.push("log requests".into()),
        (true, false) => changes.push("stop logging requests, and delete their log".into()),
        _ => {}
    }
    // This also finds routes that another release has written differently.
    let settings = wanted.clone().with_request_log(running.logs_requests());
    if !settings.with_routes(&old, &running.list_translations()).is_same(running) {
        changes.push("change the settings of the proxy".into());
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proxy::table::tests::create_table;

    #[test]
    fn the_handlers_of_another_release_are_replaced() {
        let wanted = Config::of_proxy(&Proxy::default())
            .with_request_log(true)
            .with_plain_routes(&create_table(&["web a"]));
        assert!(list_changes(Some(&wanted), &wanted).is_empty());
        let earlier = String::from_utf8(wanted.to_bytes()).unwrap().replace("retry_match", "other");
        let earlier =
            earlier.replace(r#""module":"internal""#, r#""module":"internal","test_ca":"""#);
        let earlier = Config::parse(earlier.as_bytes());
        assert_eq!(list_changes(earlier.as_ref(), &wanted), ["change the settings of the proxy"]);
        let earlier = earlier.unwrap();
        assert!(has_same_choices(&earlier, &wanted));
        assert!(!has_same_choices(
            &earlier,
            &wanted.trusting(&["10.0.0.0/8".parse().unwrap()], &Proxy::default())
        ));
    }
}

//! Loads one configuration into all entrances. `docs/internals/proxy.md` lists the steps.

use std::time::SystemTime;

use skep_access::{ClusterError, connect::nodes::SwarmAccess, error::with_causes};
use skep_context::Context;
use skep_service::routes::Entrance;

use super::{
    caddy::{Caddy, NeededFile},
    config::{Config, Role},
    entrances::{AbsentEntrance, Entrances},
    gate::delay_connections,
    orders::{Orders, await_orders},
    table::{RouteTable, Translations},
};

pub(super) struct Loader<'a> {
    pub(super) access: &'a SwarmAccess,
    /// At least one of them runs.
    pub(super) entrances: &'a Entrances,
    /// The entrances that are not about to be removed.
    pub(super) staying: Vec<Entrance>,
    pub(super) config: Config,
    /// The CA of the ACME server.
    pub(super) ca: Option<NeededFile>,
    pub(super) context: Context<'a>,
}

impl Loader<'_> {
    /// Lets each new entrance forward challenges, before any entrance orders a certificate. With `enables_checks`, also
    /// gives the proxy of an earlier release the server for skep's requests.
    pub(super) async fn prepare(&self, enables_checks: bool) -> Result<(), ClusterError> {
        for caddy in &self.entrances.running {
            let prepared = match &caddy.config {
                None => self
                    .configure_running(caddy)
                    .with_routes(&RouteTable::default(), &Translations::new()),
                Some(own) if enables_checks && !own.can_check() => own.clone().with_check_server(),
                Some(_) => continue,
            };
            self.load(caddy, &prepared, "preparing the proxy").await?;
        }
        Ok(())
    }

    /// Gives all entrances the configuration. A new entrance always waits for its certificates, but a failed order is only an
    /// error with `awaits_certificates`.
    pub(super) async fn update(
        &self,
        awaits_certificates: bool,
        now: SystemTime,
    ) -> Result<(), ClusterError> {
        let Self { access, entrances, config, context, .. } = self;
        let is_new = entrances.running.iter().any(|one| !one.runs(&self.configure_running(one)));
        let absent = entrances.absent.iter().filter(|one| self.staying.contains(&one.entrance));
        let behind = absent.filter(|one| {
            is_new || one.is_off() && !one.has_archive_of(&self.configure(one.entrance))
        });
        let behind = Vec::from_iter(behind);
        // Without logins, every other node is out of reach, and all of their entrances would restart at once.
        if let Some(unreached) =
            behind.iter().find(|one| access.cluster.is_none() && one.error.is_some())
        {
            let text = format!(
                "cannot update the entrance on {}: {}",
                unreached.name_node(),
                unreached.describe()
            );
            return Err(ClusterError::refusal(text, "run the command without --engine"));
        }

        let mut orders = Vec::new();
        for caddy in &entrances.running {
            let mut due = Orders::none(caddy);
            if self.staying.contains(&caddy.entrance)
                && (awaits_certificates || self.is_joining(caddy))
            {
                due = Orders::list(access, caddy, config, now, context.cancel).await?;
            }
            let own = self.configure_running(caddy);
            if !caddy.runs(&own) || due.needs_reload() {
                self.load(caddy, &own, "updating the routes of the proxy").await?;
            }
            orders.push(due);
        }
        self.warn_of_removed_rules();
        for absent in behind {
            self.catch_up(absent).await?;
        }
        let ordered = match Box::pin(await_orders(access, &mut orders, config, now, *context)).await
        {
            Err(error) if error.is_cancelled() => return Err(error),
            Err(error) if !awaits_certificates => {
                context.events.warn("", with_causes(&error));
                Ok(())
            }
            ordered => ordered,
        };
        self.open_new_entrances(&orders, now).await?;
        ordered
    }

    /// Ends the 503 of each new entrance that has all certificates of the first one.
    async fn open_new_entrances(
        &self,
        orders: &[Orders<'_>],
        now: SystemTime,
    ) -> Result<(), ClusterError> {
        for Orders { caddy, lacking, .. } in orders.iter().filter(|one| self.is_joining(one.caddy))
        {
            let of_first = self.entrances.running[0]
                .list_lacking(&self.config, now, self.context.cancel)
                .await?;
            if lacking.iter().all(|name| of_first.contains(name)) {
                self.load(
                    caddy,
                    &self.configure(caddy.entrance),
                    "opening the entrance to load balancers",
                )
                .await?;
            }
        }
        Ok(())
    }

    /// The labels may have changed without a plan that shows it, for example by a rollback of Swarm or of the docker CLI.
    fn warn_of_removed_rules(&self) {
        let old = self.entrances.find_config().map(Config::list_routes).unwrap_or_default();
        let new = self.config.list_routes();
        for address in old
            .rules
            .keys()
            .filter(|one| new.upstreams.contains_key(one) && !new.rules.contains_key(one))
        {
            self.context.events.warn("", format!("{address} no longer has any rules"));
        }
    }

    fn is_joining(&self, caddy: &Caddy) -> bool {
        let has_visitors =
            self.entrances.running.iter().any(Caddy::has_routes) && self.config.has_routes();
        let was_joining = caddy.config.as_ref().is_some_and(|own| own.read_role().is_joining);
        has_visitors && (was_joining || !caddy.has_routes())
    }

    /// Returns the configuration of an entrance that is open to visitors.
    fn configure(&self, entrance: Entrance) -> Config {
        self.config.clone().with_role(&Role::among(entrance, &self.staying))
    }

    fn configure_running(&self, caddy: &Caddy) -> Config {
        let role = Role {
            is_joining: self.is_joining(caddy),
            ..Role::among(caddy.entrance, &self.staying)
        };
        self.config.clone().with_role(&role)
    }

    async fn load(&self, caddy: &Caddy, config: &Config, action: &str) -> Result<(), ClusterError> {
        let step = self.context.events.step(caddy.node(), action);
        let load = Box::pin(caddy.load(config, self.ca.as_ref(), self.context));
        step.end_with(match caddy.has_routes() {
            true => delay_connections(self.access, &caddy.container, load, self.context).await,
            false => load.await,
        })
    }

    async fn catch_up(&self, absent: &AbsentEntrance) -> Result<(), ClusterError> {
        let Self { access, ca, context, .. } = self;
        let node = absent.name_node();
        let reason = absent.describe();
        context.events.warn(
            "",
            format!(
                "the entrance on {node} gets its routes when it starts again, because {reason}"
            ),
        );
        let step = context.events.step(node, "saving the routes for its return");
        let config = self.configure(absent.entrance);
        step.end_with(Box::pin(absent.catch_up(access, &config, ca.as_ref(), context.cancel)).await)
    }
}

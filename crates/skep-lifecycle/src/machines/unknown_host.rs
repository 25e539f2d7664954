//! Logins to the host that a file now has for a machine. That host may be a new server, or the old one at another address,
//! so neither the store nor the team's file need have its key.

use std::{ops::ControlFlow, time::Duration};

use skep_access::{Cluster, ClusterError, Home};
use skep_context::{Context, Polled, deadline_after, poll_for, scaled};
use skep_engine::Engine;
use skep_guest::{
    Guest, KnownHosts,
    adopt::{self, HostFacts},
};
use skep_machine::ssh::Host;
use skep_model::{ClusterName, Events};
use tempfile::TempDir;

use super::{
    NewMachine,
    adopt::check_no_other_cluster,
    host_keys::{HostKeys, add_alias, list_names, look_up},
    key_file::replace_keys,
    ssh_routes::stage_directory,
    visit::prepare_visit,
};

const ENGINE_TIMEOUT: Duration = Duration::from_secs(10);
const START_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A host that has accepted a login.
#[derive(Debug)]
pub struct VisitedHost {
    pub host: NewMachine,
    pub login: Host,
    /// They count as seen for the first time unless the store, the team's file or the user's own file has them.
    pub keys: HostKeys,
    /// Whether the store has pinned this key for the machine.
    pub has_same_key: bool,
    /// Whether the team's file has this key for the host.
    pub is_listed: bool,
    /// Whether the team's file has only other keys for the host.
    pub contradicts_file: bool,
    pub facts: HostFacts,
    pub guest: Guest,
    /// The names and the lines for the team's file.
    entry: (Vec<String>, String),
    _staged: TempDir,
}

impl VisitedHost {
    /// Logs in to a host with the key that it shows. Changes nothing, and sends the host no secret.
    ///
    /// # Errors
    /// [`ClusterError::Guest`] or [`ClusterError::Host`] if the login fails; [`ClusterError::Guarded`] for a revoked key.
    pub async fn visit(
        home: &Home,
        name: &ClusterName,
        host: &NewMachine,
        context: Context<'_>,
    ) -> Result<Self, ClusterError> {
        let cancel = context.cancel;
        let staged = stage_directory(home)?;
        let access = prepare_visit(home, name, host, staged.path())?;
        let Some(login) = host.login().cloned() else {
            return Err(ClusterError::request(format!("{} is not an existing host", host.name)));
        };
        let silent = Events::none();
        let impatient = Context::new(&silent, cancel).within(Duration::ZERO);
        let shown = Box::pin(adopt::pin(&access, impatient)).await?;
        let team = home.known_hosts().map(KnownHosts::read).transpose()?.unwrap_or_default();
        let own = home.user_ssh.read_known_hosts();
        let key = KnownHosts::parse(team.mark_revoked(&own.mark_revoked(&shown))).list_keys().pop();
        let Some(key) = key else {
            let text = format!("{} has the revoked key {}", host.name, adopt::describe_pin(&shown));
            return Err(ClusterError::refusal(text, "give the host new keys"));
        };
        let has_key = |lines: &str| KnownHosts::parse(lines).list_keys().contains(&key);
        let listed = look_up(&team, &access, cancel).await;
        let stored = home.layout().cluster(name).machine(&host.name).known_hosts();
        let has_same_key =
            KnownHosts::read(&stored).is_ok_and(|pin| pin.list_keys().contains(&key));
        let is_listed = has_key(&listed);
        let names = list_names(&access);
        let is_first_sight =
            !has_same_key && !is_listed && !has_key(&own.pin_keys(&names, &access));
        let contradicts_file = !is_listed && !listed.is_empty();
        let lines = if is_listed { listed } else { shown };
        skep_store::kept::write(&access.known_hosts, lines.as_bytes())?;
        let guest = match Guest::visit(&access, &lines, cancel).await {
            Ok(guest) => guest,
            Err(error) => return Err(adopt::explain(&access, &lines, error, cancel).await.into()),
        };
        Ok(Self {
            facts: adopt::collect_facts(&guest, cancel).await?,
            entry: (names, add_alias(lines.clone(), &access)),
            keys: HostKeys { machine: host.name.clone(), lines, is_first_sight },
            host: host.clone(),
            login,
            has_same_key,
            is_listed,
            contradicts_file,
            guest,
            _staged: staged,
        })
    }

    /// Makes its key the only one that the team's file has for the host.
    ///
    /// # Errors
    /// [`ClusterError::Local`].
    pub fn share_keys(&self, home: &Home) -> Result<(), ClusterError> {
        let (names, lines) = &self.entry;
        let file = home.known_hosts().filter(|_| !self.is_listed);
        file.map_or(Ok(()), |file| replace_keys(file, names, lines))
    }

    /// Returns whether it is the node that a cluster knows under its name.
    pub fn is_node_of(&self, cluster: &Cluster) -> bool {
        let recorded = cluster.record().machine(self.host.name.as_str());
        let nodes = recorded.and_then(|one| one.node.as_ref()).zip(self.facts.swarm.as_ref());
        nodes.is_some_and(|(recorded, own)| recorded.as_str() == own.node)
    }

    /// Refuses a host that is in use as another machine or node, or that cannot get an engine.
    ///
    /// # Errors
    /// [`ClusterError::Host`], [`ClusterError::Guarded`].
    pub fn check_vacant(&self, cluster: &Cluster) -> Result<(), ClusterError> {
        let Self { host: NewMachine { name, .. }, login: Host { address, .. }, facts, .. } = self;
        let record = cluster.record();
        check_no_other_cluster(&record.name, name, facts)?;
        let owner = facts.owner.as_ref().filter(|owner| owner.cluster == record.name.as_str());
        let other = owner.and_then(|owner| record.machine(&owner.machine));
        if let Some(other) = other.map(|other| &other.name).filter(|other| *other != name) {
            let text = format!("the host at {address} is machine {other} already");
            let fix = format!("choose a new server for {name}, or use --with {other}");
            return Err(ClusterError::refusal(text, fix));
        }
        if facts.swarm.is_some() {
            let text = format!("the host at {address} is a node of a swarm");
            let fix = "choose another server, or run `sudo docker swarm leave --force` on this one";
            return Err(ClusterError::refusal(text, fix));
        }
        Ok(adopt::check_installable(&self.guest, facts)?)
    }

    /// Installs an engine unless the host has one, starts it unless it runs, and connects to it.
    ///
    /// # Errors
    /// [`ClusterError::Host`]; as [`connect_engine`](Self::connect_engine).
    pub async fn start_engine(&self, context: Context<'_>) -> Result<Engine, ClusterError> {
        let cancel = context.cancel;
        if self.facts.engine.is_none() {
            adopt::check_installable(&self.guest, &self.facts)?;
            adopt::install(&self.guest, &self.facts, context).await?;
        }
        // Only systemd starts an engine with its installation.
        if !self.facts.is_running {
            let step = context.events.step(&self.host.name, "starting the engine");
            step.end_with(adopt::restart_for_settings(&self.guest, &self.facts, cancel).await)?;
        }
        let connect = async || {
            let connected = self.connect_engine(context).await;
            Ok::<_, ClusterError>(connected.map_or_else(ControlFlow::Continue, ControlFlow::Break))
        };
        let deadline = deadline_after(scaled(START_TIMEOUT));
        match poll_for("the engine", cancel, POLL_INTERVAL, deadline, connect).await? {
            Polled::Met(engine) => Ok(engine),
            Polled::Late(error) => Err(error),
            Polled::Cancelled(_) => Err(ClusterError::Cancelled),
        }
    }

    /// Connects to its engine through `sudo`, because the user need not be in the engine's group yet.
    ///
    /// # Errors
    /// [`ClusterError::Engine`], [`ClusterError::Guest`].
    pub async fn connect_engine(&self, context: Context<'_>) -> Result<Engine, ClusterError> {
        let tunnel = self.guest.open_engine_tunnel()?;
        let engine =
            Engine::connect_tunnel(tunnel.socket(), scaled(ENGINE_TIMEOUT), context.cancel);
        Ok(Box::pin(engine).await?.keeping(tunnel))
    }
}

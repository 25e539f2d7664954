//! Adoption of machines that do not read skep's seed: existing hosts, and boot2docker. They are
//! configured over SSH instead.

use std::{path::Path, time::Duration};

use serde_json::{Map, Value};
use skep_access::{
    Cluster, ClusterError, ClusterRecord, EngineOptions, MachineRecord,
    certificates::{machine as ca_certificates, tls},
    engine_options::{self, ENV, OptionError, OptionProblem},
    store::{
        marks::{self, Issuer},
        network::{NetworkSettings, closed_engine_port},
        owners,
    },
};
use skep_context::{Context, scaled};
use skep_engine::Engine;
use skep_guest::{
    Guest,
    adopt::{self, AdoptError, HostFacts, Owner, Settings, Tls},
    restart::await_started_engine,
};
use skep_machine::{System, first_sight};
use skep_model::{Advice, ClusterName, MachineName, Reason};
use skep_pki::{Authority, needs_renewal};
use skep_swarm::Swarm;
use tokio_util::sync::CancellationToken;

use crate::network::firewall::remove_rules;

/// The end of the name under which an old host stays in its cluster while its data moves.
pub(super) const REPLACED_SUFFIX: &str = "-replaced";

/// Timeout for releasing a host, which restarts its engine.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(90);

/// What the user allows skep to do to a host.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Allowed {
    /// Install an engine on a host without one.
    pub install_engine: bool,
    /// Take over a host that is in another swarm, or that another store manages.
    pub take_over: bool,
    /// Renew the engine's certificate, even if it is not due.
    pub renew: bool,
}

/// Adopts a host over SSH: pins its host key at first sight, inspects it, installs an engine if
/// that is allowed and needed, writes the engine's certificates and settings, installs CA
/// certificates, and returns the engine once it responds. Steps that are already done change
/// nothing, so this also serves `provision`.
///
/// A new host that cannot be fully configured is released.
///
/// # Errors
/// [`ClusterError::Host`] for a host that cannot be adopted; [`ClusterError::Option`] for invalid
/// engine options; [`ClusterError::Guest`].
pub(crate) async fn adopt_host(
    cluster: &Cluster,
    machine: &MachineRecord,
    authority: &Authority,
    allowed: Allowed,
    context: Context<'_>,
) -> Result<Engine, ClusterError> {
    let Context { events, cancel, .. } = context;
    let settings = engine_settings(&machine.engine)?;
    let access = cluster.access(machine)?;
    first_sight::pin(&access, machine.system(), context).await?;
    let guest = first_sight::log_in(&access, context).await?;
    let step = events.step(&machine.name, "inspecting the host");
    let found = async {
        let found = adopt::collect_facts(&guest, cancel).await?;
        check_adoptable(cluster, machine, &found, allowed, cancel).await?;
        if found.engine.is_none() && !allowed.install_engine {
            let machine = machine.name.to_string();
            let system = found.name.clone();
            return Err(AdoptError::NoEngine { machine, system }.into());
        }
        adopt::check_installable(&guest, &found)?;
        step.progress(&found.name);
        Ok::<_, ClusterError>(found)
    };
    let found = found.await;
    let found = step.end_with(found)?;

    // A node that has only lost skep's files is not new.
    let new = found.owner.is_none() && !is_own_node(machine, &found);
    let adoption = Adoption { cluster, machine, authority, allowed, context };
    let taken = Box::pin(adoption.take(guest, found, settings)).await;
    // A host that was adopted earlier keeps its settings: the next `provision` resumes from there.
    if taken.is_err() && new {
        // Also after Ctrl-C: a host must not remain partly configured.
        let cancel = CancellationToken::new();
        let step = events.step(&machine.name, "releasing the host");
        match tokio::time::timeout(
            scaled(RELEASE_TIMEOUT),
            Box::pin(release_host(cluster, machine, &cancel)),
        )
        .await
        {
            Ok(released) => drop(step.end_with(released)),
            Err(_elapsed) => {
                step.failed(format!("it took more than {} s", scaled(RELEASE_TIMEOUT).as_secs()));
            }
        }
    }
    taken
}

/// Releases a host. A failure is only a warning.
pub(crate) async fn give_back(cluster: &Cluster, machine: &MachineRecord, context: Context<'_>) {
    let Context { events, cancel, .. } = context;
    let released = Box::pin(release_host(cluster, machine, cancel));
    if !matches!(tokio::time::timeout(scaled(RELEASE_TIMEOUT), released).await, Ok(Ok(()))) {
        let text = "the host did not respond and keeps its certificates";
        events.warn(&machine.name, text);
    }
}

/// Releases a host: removes what [`adopt_host`] has written, and keeps the engine. If the host has
/// another owner by now, only skep's login key is removed.
pub(crate) async fn release_host(
    cluster: &Cluster,
    machine: &MachineRecord,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let guest = cluster.guest(machine, cancel).await?;
    let found = adopt::collect_facts(&guest, cancel).await?;
    let mut ours = owner_of(cluster, machine);
    // A host that was set aside for its successor still has its former name.
    if found.owner.as_ref().is_some_and(|one| ours.machine == one.machine.clone() + REPLACED_SUFFIX)
    {
        ours.machine.truncate(ours.machine.len() - REPLACED_SUFFIX.len());
    }
    if found.owner.as_ref() == Some(&ours) {
        // The firewall protects a node for as long as it is in a swarm.
        if found.swarm.is_none() {
            remove_rules(&guest, cancel).await?;
            if marks::isolation(cluster.home(), &cluster.record().name).is_set() {
                crate::network::isolation::remove_rules(&guest, cancel).await?;
            }
        }
        adopt::release(&guest, &found, cancel).await?;
    }
    // Last, because skep logs in with this key. A key that the user has provided remains.
    match cluster.login(machine).own_public_key() {
        Some(own) if machine.system() == System::Found => {
            Ok(adopt::introduce::revoke_key(&guest, &own, cancel).await?)
        }
        _ => Ok(()),
    }
}

/// The adoption of a host that has been checked.
#[derive(Debug, Clone, Copy)]
struct Adoption<'a> {
    cluster: &'a Cluster,
    machine: &'a MachineRecord,
    authority: &'a Authority,
    allowed: Allowed,
    context: Context<'a>,
}

impl Adoption<'_> {
    async fn take(
        &self,
        guest: Guest,
        found: HostFacts,
        (env, daemon): (Vec<String>, Map<String, Value>),
    ) -> Result<Engine, ClusterError> {
        let Context { events, cancel, .. } = self.context;
        let name = &self.machine.name;
        let found = if found.engine.is_some() {
            found
        } else {
            adopt::install(&guest, &found, self.context).await?;
            adopt::collect_facts(&guest, cancel).await?
        };
        let has_port = self.choose_port(&found)?;
        let step = events.step(name, "writing the engine's settings");
        let settings = Settings {
            owner: owner_of(self.cluster, self.machine),
            port: if has_port { self.cluster.reach(self.machine)?.engine } else { 0 },
            tls: if has_port { self.tls(&found)? } else { None },
            env,
            options: daemon,
        };
        let written = async {
            // The settings before the name, because they contain the owner.
            let changed = adopt::apply(&guest, &found, &settings, cancel).await?;
            Ok::<_, ClusterError>(adopt::rename(&guest, &found, cancel).await? || changed)
        };
        let written = written.await;
        let mut due = step.end_with(written)? || !found.is_running;
        if settings.tls.is_some() && self.has_other_issuer() {
            let store = self.cluster.home().id().into();
            marks::issuer(&self.cluster.files(name)).set(Issuer { store })?;
        }
        due |= ca_certificates::install(self.cluster, self.machine, &guest, self.context).await?;
        if due {
            let step = events.step(name, "restarting the engine");
            let restarted = adopt::restart_for_settings(&guest, &found, cancel).await;
            step.end_with(restarted)?;
        }
        let guest = self.let_user_in(guest, &found).await?;
        await_started_engine(&guest, self.context).await?;
        self.cluster.engine(self.machine, cancel).await
    }

    /// Returns whether the engine gets a TLS port. Only an engine without one follows its cluster here, because nodes must
    /// not restart all at once.
    fn choose_port(&self, found: &HostFacts) -> Result<bool, ClusterError> {
        let home = self.cluster.home();
        let mark = closed_engine_port(&self.cluster.files(&self.machine.name));
        let of_cluster = NetworkSettings::load(home, &self.cluster.record().name)?.keys.engine_port;
        // The scripts of docker-machine need the port of a machine that is created individually.
        let is_new_node = home.adopts_nodes && self.machine.node.is_none();
        let has_port = home.engine_port.or(of_cluster).unwrap_or(!is_new_node);
        if found.ca.is_none() && !has_port {
            mark.set(marks::Nothing {})?;
        }
        Ok(!mark.is_set())
    }

    /// Returns new TLS files, if the current ones are due for renewal or from an unknown authority.
    fn tls(&self, found: &HostFacts) -> Result<Option<Tls>, ClusterError> {
        let names = tls::server_names(self.cluster, self.machine)?;
        let now = self.cluster.home().settings().now;
        let ours = self.authority.certificate_pem();
        let believes_us = found.ca.as_ref().is_some_and(|ca| ca.trim() == ours.trim());
        let held = found.certificate.as_deref().unwrap_or_default();
        // A new certificate would lock out the docker CLI of the colleague who has issued this one.
        let is_of_colleague = found.owner.is_some() && self.has_other_issuer();
        if (believes_us || is_of_colleague)
            && !self.allowed.renew
            && !needs_renewal(held, &names, now)
        {
            return Ok(None);
        }
        let issued = self.authority.issue_server(&names, now)?;
        let certificate = issued.certificate_pem;
        let key = issued.key_pem;
        Ok(Some(Tls { ca: ours.to_owned(), certificate, key }))
    }

    /// Adds the user to the engine's group, which may use its socket. A login keeps the groups it
    /// began with, so this logs in again.
    async fn let_user_in(&self, guest: Guest, found: &HostFacts) -> Result<Guest, ClusterError> {
        let cancel = self.context.cancel;
        if found.is_member || guest.access().user == "root" {
            return Ok(guest);
        }
        adopt::add_to_group(&guest, found, cancel).await?;
        let access = guest.access().clone();
        drop(guest);
        Guest::close_master(&access, cancel).await?;
        Ok(first_sight::log_in(&access, self.context).await?)
    }

    fn has_other_issuer(&self) -> bool {
        owners::has_other_issuer(
            self.cluster.home(),
            &self.cluster.record().name,
            &self.machine.name,
        )
    }
}

/// Authorizes the machine's key on a host, with the user's own `ssh`: with a key of its agent, or
/// the private key in the file `key`.
pub(crate) async fn authorize_key(
    cluster: &Cluster,
    machine: &MachineRecord,
    key: Option<&Path>,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let access = cluster.access(machine)?;
    let public = cluster.login(machine).public_key()?;
    first_sight::pin(&access, machine.system(), context).await?;
    let step = context.events.step(&machine.name, "authorizing skep's key through your SSH agent");
    let given = adopt::introduce::authorize_key(&access, key, &public, context.cancel).await;
    // A host may keep its `authorized_keys` read-only. Logins with an alias then continue with the user's own keys.
    let given = given.or_else(|error| access.route().map(drop).ok_or(error));
    Ok(step.end_with(given)?)
}

/// Replaces the advice to take a host over, for commands without `--force`.
pub fn without_force(error: ClusterError) -> ClusterError {
    match error {
        ClusterError::Host(AdoptError::Taken { machine, mut reason }) => {
            reason.advice = match reason.advice.as_deref() {
                Some(Advice::TakeOver(Some(name))) => {
                    Some(Box::new(Advice::RemoveMachine(name.clone())))
                }
                Some(Advice::TakeOver(None)) | None => None,
                Some(other) => Some(Box::new(other.clone())),
            };
            ClusterError::Host(AdoptError::Taken { machine, reason })
        }
        error => error,
    }
}

/// Refuses a node of another cluster. The advice must not be to release the host, which may serve a site.
pub(super) fn check_no_other_cluster(
    cluster: &ClusterName,
    machine: &MachineName,
    found: &HostFacts,
) -> Result<(), AdoptError> {
    let owner = found.owner.as_ref().filter(|owner| owner.cluster != cluster.as_str());
    let Some(Owner { cluster: other, .. }) = owner.filter(|_| found.swarm.is_some()) else {
        return Ok(());
    };
    let text = format!("is a node of cluster {other}, and a host can only be in one cluster");
    let fix = format!(
        "to run a second copy there, add a second table [stack.NAME] to the file of cluster {other} \
         (projects.md#run-a-staging-copy); otherwise use another host"
    );
    Err(AdoptError::Taken { machine: machine.to_string(), reason: Reason::new(text, fix.into()) })
}

/// Refuses a host that is another machine of this or another store, or a node of another swarm, and
/// one whose engine settings exclude swarm mode.
async fn check_adoptable(
    cluster: &Cluster,
    machine: &MachineRecord,
    found: &HostFacts,
    allowed: Allowed,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let ours = owner_of(cluster, machine);
    let is_own = found.owner.as_ref().map_or(is_own_node(machine, found), |owner| *owner == ours);
    if allowed.take_over || is_own {
        return Ok(());
    }
    check_no_other_cluster(&cluster.record().name, &machine.name, found)?;
    let taken = |text: String, recorded| {
        let reason = Reason::new(text, Advice::TakeOver(recorded));
        ClusterError::Host(AdoptError::Taken { machine: machine.name.to_string(), reason })
    };
    if let Some(other) = &found.owner {
        let is_shared_with_us = other.store == ours.store && other.cluster == ours.cluster;
        if other.store != cluster.home().id() && !is_shared_with_us {
            let text = format!(
                "is machine {} of cluster {} in another store: remove it there",
                other.machine, other.cluster
            );
            return Err(taken(text, None));
        }
        if is_recorded(cluster, other) {
            let text = format!("is already machine {} of cluster {}", other.machine, other.cluster);
            return Err(taken(text, other.machine.parse().ok()));
        }
    }
    if let Some(setting) = found.swarm_conflict() {
        let text = format!(
            "has {setting}, which swarm mode does not support: remove \
             it and restart the engine"
        );
        return Err(taken(text, None));
    }
    let Some(member) = &found.swarm else { return Ok(()) };
    // The host itself is not queried: it may be a manager of the other swarm.
    let mut record = cluster.record().clone();
    record.machines.retain(|one| one.name != machine.name && one.node.is_some());
    let members = Cluster::new(cluster.home(), record);
    let managers = async {
        let (engine, _) = members.manager(cancel).await?;
        let mut nodes = Swarm::new(&engine).nodes(cancel).await?;
        if nodes.iter().any(|node| node.id.as_str() == member.node) {
            return Ok(None);
        }
        nodes.retain(|node| node.manager.is_some());
        Ok::<_, ClusterError>(Some(nodes.into_iter().map(|node| node.hostname).collect()))
    };
    let own: Vec<String> = match managers.await {
        Ok(None) => return Ok(()),
        Ok(Some(own)) => own,
        Err(error) if error.is_cancelled() => return Err(ClusterError::Cancelled),
        // The cluster has no swarm, or no manager responds.
        Err(_) => Vec::new(),
    };
    let theirs = match found.managers.is_empty() {
        true => member.swarm.clone(),
        false => format!("managed by {}", found.managers.join(", ")),
    };
    let own = match own.is_empty() {
        true => String::new(),
        false => {
            format!(", not of cluster {} (managed by {})", cluster.record().name, own.join(", "))
        }
    };
    let text = format!(
        "is a node of another swarm ({theirs}){own}: run `docker swarm leave` on the host first"
    );
    Err(taken(text, None))
}

fn is_own_node(machine: &MachineRecord, found: &HostFacts) -> bool {
    found
        .swarm
        .as_ref()
        .zip(machine.node.as_ref())
        .is_some_and(|(member, own)| member.node == own.as_str())
}

/// Whether this store has the machine that a host claims to be. If not, its creation or removal was
/// interrupted, and the host is free.
fn is_recorded(cluster: &Cluster, owner: &Owner) -> bool {
    let Ok(name) = owner.cluster.parse() else { return false };
    let record = ClusterRecord::load(cluster.home(), &name);
    // An unreadable record may contain the machine.
    record.map_or(true, |record| {
        record.is_some_and(|record| record.machine(&owner.machine).is_some())
    })
}

fn owner_of(cluster: &Cluster, machine: &MachineRecord) -> Owner {
    Owner {
        store: owners::find_owner(cluster.home(), &cluster.record().name),
        cluster: cluster.record().name.to_string(),
        machine: machine.name.to_string(),
    }
}

/// Returns the engine's environment variables and its options. Unlike skep's own guest, a host
/// takes any variable, and gets proxies as variables, because its engine may be too old for them as
/// options.
pub(super) fn engine_settings(
    options: &EngineOptions,
) -> Result<(Vec<String>, Map<String, Value>), OptionError> {
    for variable in &options.env {
        let plain = |c: char| c.is_ascii_alphanumeric() || c == '_';
        let name = variable.split_once('=').map_or("", |(name, _)| name);
        let begins = !name.starts_with(|c: char| c.is_ascii_digit());
        let fits = !name.is_empty() && begins && name.chars().all(plain);
        if !fits || variable.contains(char::is_control) {
            let problem = OptionProblem::Form("KEY=VALUE, on one line".into());
            return Err(OptionError { option: ENV, value: format!("{name}…"), problem });
        }
    }
    let mut others = EngineOptions { env: Vec::new(), ..options.clone() };
    let mut env = options.env.clone();
    let of_settings = others.settings.remove("proxies");
    let mut daemon = engine_options::daemon_json(&others)?;
    let proxies = [daemon.remove("proxies"), of_settings];
    for (name, value) in proxies.iter().flatten().filter_map(Value::as_object).flatten() {
        let name = name.to_ascii_uppercase().replace('-', "_");
        env.extend(value.as_str().map(|value| format!("{name}={value}")));
    }
    Ok((env, daemon))
}

#[cfg(test)]
mod tests;

//! The keys of existing hosts, from a `known_hosts` file that a team keeps with its cluster file.

use std::{path::Path, time::Duration};

use futures_util::future::try_join_all;
use skep_access::{Cluster, ClusterError, Home};
use skep_context::Context;
use skep_guest::{Access, Guest, KnownHosts, Route, SshConfig, adopt};
use skep_machine::DriverKind;
use skep_model::{Advice, Check, ClusterName, Events, Hint, MachineName};
use tokio_util::sync::CancellationToken;

use super::{
    NewMachine,
    ssh_routes::{prepare_access, stage_directory},
};

/// The keys of a host.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct HostKeys {
    pub machine: MachineName,
    /// For a `known_hosts` file.
    pub lines: String,
    /// Whether only the host itself has named them.
    pub is_first_sight: bool,
}

impl HostKeys {
    /// Returns the fingerprint of the key that logins use: `ED25519 SHA256:…`.
    pub fn fingerprint(&self) -> String {
        adopt::describe_pin(&self.lines)
    }
}

/// Returns the names under which a file can list a host: its address, its `HostName` and its alias.
pub(super) fn list_names(access: &Access) -> Vec<String> {
    let mut names = vec![access.host.to_string()];
    if let Some(route) = access.route() {
        names.extend(route.hostname);
        names.push(route.alias);
    }
    names.iter().map(|name| KnownHosts::name_host(name, access.port)).collect()
}

/// Returns a host's lines in a team's file.
pub(super) async fn look_up(
    file: &KnownHosts,
    access: &Access,
    cancel: &CancellationToken,
) -> String {
    let lines = file.pin_keys(&list_names(access), access);
    if !lines.is_empty() {
        return lines;
    }
    let config = SshConfig::of_host(access, cancel).await;
    file.pin_keys(&Vec::from_iter(config.value("hostkeyalias").map(str::to_owned)), access)
}

fn refuse_key(what: &str, found: String, fix: impl Into<Advice>) -> ClusterError {
    let checks = vec![Check::fail(what, found, fix)];
    ClusterError::Preflight { driver: DriverKind::Ssh.to_string(), checks }
}

/// Refuses a host for which a team's file has only a certificate authority.
fn refuse_authority(known: &KnownHosts, file: &Path, access: &Access) -> Result<(), ClusterError> {
    if !known.has_authority(&list_names(access)) {
        return Ok(());
    }
    let found = format!(
        "{} has only a @cert-authority for {}, which skep does not support",
        file.display(),
        access.machine
    );
    let fix = format!(
        "add a line with `{}` and the content of the host's /etc/ssh/ssh_host_ed25519_key.pub",
        list_names(access)[0]
    );
    Err(refuse_key("known-hosts", found, fix))
}

/// Returns a host's lines in the file of [`Home::known_hosts`], if there is one.
///
/// # Errors
/// [`ClusterError::Preflight`] if the file lacks the host; [`ClusterError::Guarded`] if its keys are revoked.
pub(super) async fn require_keys(
    home: &Home,
    access: &Access,
    cancel: &CancellationToken,
) -> Result<Option<String>, ClusterError> {
    let Some(file) = home.known_hosts() else { return Ok(None) };
    let known = KnownHosts::read(file)?;
    let lines = look_up(&known, access, cancel).await;
    if lines.is_empty() {
        refuse_authority(&known, file, access)?;
        if known.has_revoked_key(&list_names(access)) {
            let text = format!("{} has only revoked keys for {}", file.display(), access.machine);
            return Err(ClusterError::refusal(text, "give the host new keys, and pin them"));
        }
        let found = format!("{} has no key of {}", file.display(), access.host);
        return Err(refuse_key("host key", found, Hint::PinHostKeys));
    }
    let lines = home.user_ssh.read_known_hosts().mark_revoked(&lines);
    if KnownHosts::parse(&lines).list_keys().is_empty() {
        let text = format!("~/.ssh/known_hosts revokes the keys of {}", access.machine);
        return Err(ClusterError::refusal(text, "give the host new keys, and pin them"));
    }
    Ok(Some(lines))
}

/// Returns the keys that the `stored` pin or the user's own `known_hosts` files have of a host, or else the key that it shows
/// now. Keys that these files or `team` revoke do not count.
pub(super) async fn find_keys(
    machine: &MachineName,
    access: &Access,
    stored: &KnownHosts,
    own_file: Option<&Path>,
    team: &KnownHosts,
    context: Context<'_>,
) -> Result<HostKeys, ClusterError> {
    let keys = |lines, is_first_sight| HostKeys { machine: machine.clone(), lines, is_first_sight };
    let config = SshConfig::of_host(access, context.cancel).await;
    let configured =
        config.values("userknownhostsfile").chain(config.values("globalknownhostsfile"));
    let files =
        Vec::from_iter(configured.flat_map(str::split_whitespace).map(Path::new).chain(own_file));
    // `ssh` also skips the files that it cannot read.
    let own = KnownHosts::from_iter(files.iter().filter_map(|file| KnownHosts::read(file).ok()));
    let address = [KnownHosts::name_host(&access.host.to_string(), access.port)];
    let drop_revoked = |lines: &str| {
        KnownHosts::parse(team.mark_revoked(&own.mark_revoked(lines))).pin_keys(&address, access)
    };
    let hostname = access.route().and_then(|route| route.hostname);
    let hostname = hostname.map(|name| KnownHosts::name_host(&name, access.port));
    let own_names = match config.value("hostkeyalias") {
        Some(name) => vec![name.to_owned()],
        None => hostname.into_iter().chain(address.clone()).collect(),
    };
    for lines in [stored.pin_keys(&address, access), own.pin_keys(&own_names, access)] {
        let lines = drop_revoked(&lines);
        if !lines.is_empty() {
            return Ok(keys(lines, false));
        }
    }
    let shown = match Guest::find_visit(access).await.filter(|lines| drop_revoked(lines) == *lines)
    {
        Some(lines) => lines,
        None => Box::pin(adopt::pin(access, context.within(Duration::ZERO))).await?,
    };
    if drop_revoked(&shown).is_empty() {
        let found = format!("{machine} has the revoked key {}", adopt::describe_pin(&shown));
        return Err(refuse_key("known-hosts", found, "give the host new keys, and pin them"));
    }
    Ok(keys(shown, true))
}

/// Adds the alias to the lines of a host whose `HostName` is not its address, so that later commands find the address
/// without a login.
pub(super) fn add_alias(lines: String, access: &Access) -> String {
    let Some(Route { alias, hostname: Some(name), .. }) = access.route() else { return lines };
    if name == access.host.to_string() {
        return lines;
    }
    let addition = format!(",{} ", KnownHosts::name_host(&alias, access.port));
    lines.split_inclusive('\n').map(|line| line.replacen(' ', &addition, 1)).collect()
}

/// Returns the keys of the hosts that `file` lacks, to add them. `own_file` is the user's `~/.ssh/known_hosts`.
///
/// # Errors
/// [`ClusterError::Guest`] for a host that does not respond; [`ClusterError::Host`].
pub async fn list_missing_keys(
    home: &Home,
    name: &ClusterName,
    hosts: &[NewMachine],
    file: &Path,
    own_file: Option<&Path>,
    context: Context<'_>,
) -> Result<Vec<HostKeys>, ClusterError> {
    let known = &KnownHosts::read(file)?;
    let each = hosts.iter().map(|machine| async move {
        let staged = stage_directory(home)?;
        let access = prepare_access(home, name, machine, staged.path())?;
        if !look_up(known, &access, context.cancel).await.is_empty() {
            return Ok(None);
        }
        let pin = home.layout().cluster(name).machine(&machine.name).known_hosts();
        let mut stored = KnownHosts::read(&pin).unwrap_or_default();
        // The user has deleted the lines of a reinstalled host, and must not get them back from the store.
        if file.exists() && Box::pin(shows_other_key(&access, &stored, context)).await {
            context.events.warn(&machine.name, "its host key has changed since skep last used it");
            stored = KnownHosts::default();
            // An open connection has the old key too.
            Guest::forget(&access, context.cancel).await?;
        }
        let keys = find_keys(&machine.name, &access, &stored, own_file, known, context).await?;
        if keys.is_first_sight {
            refuse_authority(known, file, &access)?;
        }
        Ok::<_, ClusterError>(Some(HostKeys { lines: add_alias(keys.lines, &access), ..keys }))
    });
    Ok(try_join_all(each).await?.into_iter().flatten().collect())
}

/// Returns whether the store has keys for a host's address, and the host responds with another one of the same type.
async fn shows_other_key(access: &Access, stored: &KnownHosts, context: Context<'_>) -> bool {
    let stored = KnownHosts::parse(stored.pin_keys(&list_names(access), access)).list_keys();
    if stored.is_empty() {
        return false;
    }
    let silent = Events::none();
    let impatient = Context::new(&silent, context.cancel).within(Duration::ZERO);
    let Ok(line) = adopt::pin(access, impatient).await else { return false };
    KnownHosts::parse(line).list_keys().iter().any(|shown| {
        let is_of_type = |key: &String| key.split(' ').next() == shown.split(' ').next();
        !stored.contains(shown) && stored.iter().any(is_of_type)
    })
}

/// Replaces the keys that the store has pinned by those in `file`, so that a reinstalled host needs one commit, and a key
/// that was removed from the file stops being trusted. Hosts that the file lacks keep their keys, unless it revokes
/// them.
///
/// # Errors
/// [`ClusterError::Store`], [`ClusterError::Host`].
pub async fn update_pins(
    cluster: &Cluster,
    file: &Path,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    refresh_pins(cluster, Some(file), None, cancel).await.map(drop)
}

/// As [`update_pins`], and applies the revocations of the user's own file. Returns the hosts without a valid key.
///
/// # Errors
/// As [`update_pins`].
#[doc(hidden)]
pub async fn refresh_pins(
    cluster: &Cluster,
    file: Option<&Path>,
    own_file: Option<&Path>,
    cancel: &CancellationToken,
) -> Result<Vec<MachineName>, ClusterError> {
    let mut revoked = Vec::new();
    if !cluster.record().driver.adopts_hosts() {
        return Ok(revoked);
    }
    let team = file.map(KnownHosts::read).transpose()?;
    let own = own_file.and_then(|file| KnownHosts::read(file).ok()).unwrap_or_default();
    for machine in &cluster.record().machines {
        let path = cluster.files(&machine.name).known_hosts();
        // The login restores a damaged pin.
        let pinned = skep_read::text(&path, skep_read::limit::KEY)
            .ok()
            .filter(|text| skep_guest::is_known_hosts(text))
            .unwrap_or_default();
        let mut lines = pinned.clone();
        if let Some(team) = &team {
            let listed = look_up(team, &cluster.access(machine)?, cancel).await;
            lines = if listed.is_empty() { team.mark_revoked(&pinned) } else { listed };
        }
        // A revoked key stays in the pin, because a host without a pin is trusted at first sight.
        let lines = own.mark_revoked(&lines);
        if !lines.is_empty() && KnownHosts::parse(&lines).list_keys().is_empty() {
            revoked.push(machine.name.clone());
        }
        if lines != pinned {
            if pinned.is_empty() || pinned.lines().any(|old| !lines.lines().any(|new| new == old)) {
                // An open connection does not check the key again.
                Guest::close_master(&cluster.login(machine).access(None), cancel).await?;
            }
            skep_store::kept::write(&path, lines.as_bytes())?;
        }
    }
    Ok(revoked)
}

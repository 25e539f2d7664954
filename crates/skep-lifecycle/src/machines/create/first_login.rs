//! The first login to a new machine.

use std::path::PathBuf;

use secrecy::SecretString;
use skep_access::{ClusterError, Home};
use skep_context::Context;
use skep_guest::{Access, Guest, GuestError, Obstacle, adopt::introduce::try_login};
use skep_machine::DriverKind;
use skep_model::{Advice, Check, Setting};
use tokio_util::sync::CancellationToken;

use crate::machines::{
    NewMachine,
    host_keys::require_keys,
    ssh_routes::{prepare_access, stage_directory},
    visit::{explain_other_key, visit_host},
};

/// The first login to a machine, which does not have skep's key yet.
pub(super) enum FirstLogin {
    /// None is needed: the key is in the machine's seed.
    Seed,
    /// With a private key, which is copied to the store.
    Key(SecretString),
    /// With the user's `ssh`, which uses the keys of its agent or the one in this file.
    Agent(Option<PathBuf>),
}

/// The result of [`check_login`].
#[derive(Default)]
pub(super) struct CheckedLogin {
    /// Whether the host has accepted a login, which replaces the checks that each need a connection.
    pub(super) is_logged_in: bool,
    /// The lines that pin its keys, unless they are trusted at first sight or come from skep.
    pub(super) host_keys: Option<String>,
}

/// Finds the keys of an existing host, and logs in to a host of a cluster file.
pub(super) async fn check_login(
    home: &Home,
    machine: &NewMachine,
    context: Context<'_>,
) -> Result<CheckedLogin, ClusterError> {
    if machine.login().is_none() {
        return Ok(CheckedLogin::default());
    }
    let name = machine.cluster.as_ref().unwrap_or(&machine.default_cluster);
    let staged = stage_directory(home)?;
    let access = prepare_access(home, name, machine, staged.path())?;
    let host_keys = require_keys(home, &access, context.cancel).await?;
    let has_alias = access.route().is_some();
    let is_known = has_alias || host_keys.is_some() || Guest::find_visit(&access).await.is_some();
    let unchecked = CheckedLogin { is_logged_in: false, host_keys };
    let lacks_key = machine.key.as_ref().is_some_and(|key| !key.exists());
    if machine.cluster.is_none() || !is_known || lacks_key {
        return Ok(unchecked);
    }
    match visit_host(home, name, machine, staged.path(), None, context).await {
        Ok((keys, _)) => Ok(CheckedLogin { is_logged_in: true, host_keys: Some(keys.lines) }),
        Err(ClusterError::Guest(GuestError::Unreachable { obstacle, .. })) if has_alias => {
            let fix = format!(
                "{}; `ssh -o BatchMode=yes {} true` must succeed",
                obstacle.hint(),
                access.ssh_url()
            );
            let checks = vec![Check::fail(
                format!("SSH on {}", access.address()),
                obstacle.to_string(),
                fix,
            )];
            Err(ClusterError::Preflight { driver: DriverKind::Ssh.to_string(), checks })
        }
        Err(error @ (ClusterError::Preflight { .. } | ClusterError::Cancelled)) => Err(error),
        // The other checks do not take the host's route.
        Err(error) if has_alias => Err(explain_other_key(error, home.known_hosts())),
        Err(_) => Ok(unchecked),
    }
}

/// Determines how the first login works, before anything changes.
pub(super) async fn first_login(
    machine: &NewMachine,
    is_logged_in: bool,
    cancel: &CancellationToken,
) -> Result<FirstLogin, ClusterError> {
    let refuse = |found: String, fix: String| ClusterError::Preflight {
        driver: DriverKind::Ssh.to_string(),
        checks: vec![Check::fail("SSH key", found, Advice::set(fix, [Setting::SshKey]))],
    };
    const NAME: &str = "set a private key that the host accepts with {}, or as `key` in the file";
    let (why, fix) = match &machine.key {
        None => {
            let why =
                "no key is given or found in ~/.ssh, and the host accepts no key of your SSH agent";
            (why.to_owned(), format!("add a key to the agent with `ssh-add`, or {NAME}"))
        }
        Some(path) => {
            let text = skep_read::text(path, skep_read::limit::KEY).map_err(|error| {
                let why = match error.kind() {
                    std::io::ErrorKind::NotFound => "file not found".into(),
                    _ => error.to_string(),
                };
                refuse(format!("{}: {why}", path.display()), NAME.into())
            })?;
            let Err(why) = skep_guest::check_private_key(&text) else {
                return Ok(FirstLogin::Key(SecretString::from(text)));
            };
            let is_locked = skep_guest::keys::has_passphrase(&text);
            let path = path.display();
            let why = format!("{path}: {why}, and the host accepts no key of your SSH agent");
            let add = format!("add it to the agent with `ssh-add {path}`, or {NAME}");
            (why, if is_locked { add } else { NAME.to_owned() })
        }
    };
    let Some(host) = machine.login() else {
        return match machine.key {
            None => Ok(FirstLogin::Seed),
            Some(_) => Err(refuse(why, fix)),
        };
    };
    if is_logged_in {
        return Ok(FirstLogin::Agent(machine.key.clone()));
    }
    let way = Access {
        machine: machine.name.to_string(),
        host: host.address.into(),
        port: host.ssh_port,
        user: host.user.clone(),
        known_hosts: "/dev/null".into(),
        jump: host.jump.clone(),
        key: PathBuf::new(),
        control: PathBuf::new(),
        engine: PathBuf::new(),
    };
    match try_login(&way, machine.key.as_deref(), cancel).await {
        Err(GuestError::Cancelled { .. }) => Err(ClusterError::Cancelled),
        Err(GuestError::Unreachable {
            obstacle: Obstacle::KeyRejected | Obstacle::KeyUnusable(_) | Obstacle::Ssh(_),
            ..
        }) => Err(refuse(why, fix)),
        // The driver reports why a host does not respond.
        Ok(()) | Err(_) => Ok(FirstLogin::Agent(machine.key.clone())),
    }
}

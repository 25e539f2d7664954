//! The first login to a new machine.

use std::path::PathBuf;

use secrecy::SecretString;
use skep_access::ClusterError;
use skep_guest::{Access, GuestError, Obstacle, adopt::introduce::try_login};
use skep_machine::{DriverKind, DriverOptions};
use skep_model::{Advice, Check, Setting};
use tokio_util::sync::CancellationToken;

use crate::machines::NewMachine;

/// The first login to a machine, which does not have skep's key yet.
pub(super) enum FirstLogin {
    /// None is needed: the key is in the machine's seed.
    Seed,
    /// With a private key, which is copied to the store.
    Key(SecretString),
    /// With the user's `ssh`, which uses the keys of its agent or the one in this file.
    Agent(Option<PathBuf>),
}

/// Determines how the first login works, before anything changes.
pub(super) async fn first_login(
    machine: &NewMachine,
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
            let is_locked = why.contains("passphrase");
            let path = path.display();
            let why = format!("{path}: {why}, and the host accepts no key of your SSH agent");
            let add = format!("add it to the agent with `ssh-add {path}`, or {NAME}");
            (why, if is_locked { add } else { NAME.to_owned() })
        }
    };
    let Some(DriverOptions::Ssh(Some(host))) = &machine.driver else {
        return match machine.key {
            None => Ok(FirstLogin::Seed),
            Some(_) => Err(refuse(why, fix)),
        };
    };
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

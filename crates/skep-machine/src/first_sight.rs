//! Logins to machines whose host key no seed has set: it is trusted at first sight, and pinned.

use std::time::Duration;

use skep_context::Context;
use skep_guest::{Access, Guest, GuestError, adopt};
use skep_model::Events;
use tokio_util::sync::CancellationToken;

use crate::{MachineError, System};

/// Logs in to a machine whose host key skep did not create, if it responds now. Trusts the key of a
/// machine without a pinned one, such as an imported machine, at first sight.
///
/// # Errors
/// [`MachineError::Adopt`] with both keys if the machine has another key than the pinned one;
/// [`MachineError::Guest`].
pub async fn connect(
    access: &Access,
    system: System,
    cancel: &CancellationToken,
) -> Result<Guest, MachineError> {
    let events = Events::none();
    pin(access, system, Context::new(&events, cancel).within(Duration::ZERO)).await?;
    match Guest::connect(access, cancel).await {
        Ok(guest) => Ok(guest),
        Err(error) => Err(explain_login_error(access, error, cancel).await),
    }
}

/// Returns whether a machine's host key is pinned. Without a pin, an open connection may lead to an earlier host.
#[doc(hidden)]
pub fn is_pinned(access: &Access) -> bool {
    skep_read::text(&access.known_hosts, skep_read::limit::KEY)
        .is_ok_and(|text| adopt::is_pin(&text))
}

/// Pins the host key of a machine, unless one is pinned.
///
/// # Errors
/// [`MachineError::Adopt`], [`MachineError::Guest`], [`MachineError::Store`].
pub async fn pin(
    access: &Access,
    system: System,
    context: Context<'_>,
) -> Result<(), MachineError> {
    let pinned = skep_read::text(&access.known_hosts, skep_read::limit::KEY).unwrap_or_default();
    let lines = if adopt::is_pin(&pinned) {
        let here = skep_guest::known_hosts_line(access.host, access.port, "");
        let is_here = |line: &str| line.starts_with(here.trim_end_matches('\n'));
        // A host at a new address may be another one, so the user must confirm it. boot2docker keeps
        // its key, but gets its address from a DHCP server.
        if system != System::Boot2docker || pinned.lines().any(is_here) {
            return Ok(());
        }
        // The same key at another address.
        let keys = pinned.lines().filter_map(|line| line.split_once(' '));
        keys.map(|(_, key)| skep_guest::known_hosts_line(access.host, access.port, key)).collect()
    } else {
        // An earlier machine of this name may have left its connection, which leads to its host.
        Guest::close_master(access, context.cancel).await?;
        adopt::pin(access, context).await?
    };
    Ok(skep_store::kept::write(&access.known_hosts, lines.as_bytes())?)
}

/// Logs in to a machine whose host key is pinned, as soon as possible.
///
/// # Errors
/// As [`connect`].
pub async fn log_in(access: &Access, context: Context<'_>) -> Result<Guest, MachineError> {
    // A wait probes the port first, which a firewall may count. A local port may accept connections while its machine boots.
    if !access.host.is_loopback() && access.route().is_none() {
        // The wait resumes this login, or reports why it fails.
        let _ =
            tokio::time::timeout(context.timeout, Box::pin(Guest::connect(access, context.cancel)))
                .await;
    }
    match Guest::wait(access, context).await {
        Ok(guest) => Ok(guest),
        Err(error) => Err(explain_login_error(access, error, context.cancel).await),
    }
}

async fn explain_login_error(
    access: &Access,
    error: GuestError,
    cancel: &CancellationToken,
) -> MachineError {
    let pinned = skep_read::text(&access.known_hosts, skep_read::limit::KEY).unwrap_or_default();
    adopt::explain(access, &pinned, error, cancel).await.into()
}

//! Connections to hosts that are not machines yet.
//!
//! Plans and checks log in to a new host several times, and its firewall may limit new connections. They share one
//! master, the visit, which the machine takes over. Until then the visit has a socket of its own, so that another machine
//! of the same name never reaches this host.

use std::time::Duration;

use skep_context::scaled;
use tokio_util::sync::CancellationToken;

use crate::{Access, Guest, GuestError, login::Login, master};

/// Another process holds the lock during its login.
const LOCK_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the first line of a visit's pin, a comment that identifies the login.
fn describe_login(login: &Login) -> String {
    format!("# {}@{} {:?} {:?}\n", login.user, login.address(), login.jump, login.route)
}

fn read_pin(login: &Login) -> Option<String> {
    let text = skep_read::text(&login.for_visit().known_hosts, skep_read::limit::KEY).ok()?;
    text.strip_prefix(&describe_login(login)).map(str::to_owned)
}

impl Guest {
    /// Logs in to a host whose keys the lines `pin` list, or resumes an earlier visit with the same login and keys.
    ///
    /// # Errors
    /// As [`Guest::connect`].
    #[doc(hidden)]
    pub async fn visit(
        access: &Access,
        pin: &str,
        cancel: &CancellationToken,
    ) -> Result<Self, GuestError> {
        let login = &Login::from(access);
        let visit = login.for_visit();
        let lock = master::acquire_lock(login, scaled(LOCK_TIMEOUT), cancel).await?;
        if read_pin(login).as_deref() != Some(pin) {
            master::stop(&visit, cancel).await?;
            if access.control.is_symlink() {
                master::remove_if_present(&access.control)?;
            }
            visit.store_route()?;
            fs_err::write(&visit.known_hosts, describe_login(login) + pin)
                .map_err(GuestError::local("write", &visit.known_hosts))?;
        }
        drop(lock);
        Box::pin(Self::connect(&visit, cancel)).await
    }

    /// Returns the pin of an open visit to the host.
    #[doc(hidden)]
    pub async fn find_visit(access: &Access) -> Option<String> {
        let login = &Login::from(access);
        master::query_pid(&login.for_visit().control).await?;
        read_pin(login)
    }

    /// Replaces the machine's master by the visit to its host, if one is open. The caller pins the keys of that visit.
    ///
    /// # Errors
    /// As [`Guest::close_master`].
    #[doc(hidden)]
    pub async fn take_over_visit(
        access: &Access,
        cancel: &CancellationToken,
    ) -> Result<(), GuestError> {
        let login = &Login::from(access);
        let visit = login.for_visit();
        let is_open = Self::find_visit(access).await.is_some();
        if is_open && access.control.is_symlink() {
            return Ok(());
        }
        master::stop(login, cancel).await?;
        if is_open {
            // Without these two files, the next command only has to log in again.
            let _ = std::os::unix::fs::symlink(&visit.control, &access.control);
            let _ = fs_err::rename(visit.own_keys_mark(), login.own_keys_mark());
        }
        Ok(())
    }
}

//! Connections to hosts that are not machines yet.
//!
//! Plans and checks log in to a new host several times, and its firewall may limit new connections. They share one
//! master, the visit, which the machine takes over. Until then the visit has a socket of its own, so that another machine
//! of the same name never reaches this host.

use std::time::Duration;

use skep_context::scaled;
use tokio_util::sync::CancellationToken;

use crate::{Access, Guest, GuestError, master};

/// Another process holds the lock during its login.
const LOCK_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the first line of a visit's pin, a comment that identifies the login.
fn describe_login(access: &Access) -> String {
    format!("# {}@{} {:?} {:?}\n", access.user, access.address(), access.jump, access.route())
}

fn read_pin(access: &Access) -> Option<String> {
    let text = skep_read::text(access.for_visit().known_hosts, skep_read::limit::KEY).ok()?;
    text.strip_prefix(&describe_login(access)).map(str::to_owned)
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
        let visit = access.for_visit();
        let lock = master::acquire_lock(access, scaled(LOCK_TIMEOUT), cancel).await?;
        if read_pin(access).as_deref() != Some(pin) {
            master::stop(&visit, cancel).await?;
            if access.control.is_symlink() {
                master::remove_if_present(&access.control)?;
            }
            access.copy_route(&visit)?;
            fs_err::write(&visit.known_hosts, describe_login(access) + pin)
                .map_err(GuestError::local("write", &visit.known_hosts))?;
        }
        drop(lock);
        Box::pin(Self::connect(&visit, cancel)).await
    }

    /// Returns the pin of an open visit to the host.
    #[doc(hidden)]
    pub async fn find_visit(access: &Access) -> Option<String> {
        master::query_pid(&access.for_visit().control).await?;
        read_pin(access)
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
        let visit = access.for_visit();
        let is_open = Self::find_visit(access).await.is_some();
        if is_open && access.control.is_symlink() {
            return Ok(());
        }
        master::stop(access, cancel).await?;
        if is_open {
            // Without these two files, the next command only has to log in again.
            let _ = std::os::unix::fs::symlink(&visit.control, &access.control);
            let _ = fs_err::rename(visit.own_keys_mark(), access.own_keys_mark());
        }
        Ok(())
    }
}

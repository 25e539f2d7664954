//! The lower priority of copies.
//!
//! Where Linux schedules sessions as groups ("autogroup" in sched(7)), a nice value only counts within a session, and
//! each QEMU has its own. So the session gets that value, too.

use std::{io::ErrorKind, time::Duration};

use rustix::process::{Pid, getsid};
use skep_context::{break_if, deadline_after, poll_for};
use tokio_util::sync::CancellationToken;

use crate::host::HostRoot;

/// The nice value of copies. A busy copy gets a third of the processor time of a busy original.
pub(super) const OF_COPIES: &str = "5";

/// The kernel accepts one change per 100 ms from all users without privileges, and rejects others with `EAGAIN`.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
const RETRY_TIMEOUT: Duration = Duration::from_secs(5);

/// Lowers the priority of a process's session, unless skep is in it. Does nothing if the kernel has no such groups.
pub(super) async fn lower_session(host: &HostRoot, process: Pid, cancel: &CancellationToken) {
    if getsid(Some(process)) == getsid(None) {
        return;
    }
    let group = host.path(&format!("/proc/{}/autogroup", process.as_raw_nonzero()));
    let lower = || {
        let written = fs_err::write(&group, OF_COPIES);
        let is_early = written.is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
        std::future::ready(Ok::<_, ()>(break_if(!is_early)))
    };
    let _ =
        poll_for("a lower priority", cancel, RETRY_INTERVAL, deadline_after(RETRY_TIMEOUT), lower)
            .await;
}

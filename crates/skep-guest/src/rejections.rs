//! The recent logins of this process that existing hosts have rejected.
//!
//! A command needs each host several times, and both sshd's `PerSourcePenalties` and fail2ban block a client after a few
//! failures. So a rejected login is not repeated for a while.

use std::{
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::{sync::OnceCell, time::Instant};

use crate::{Obstacle, login::Login};

const RETRY_DELAY: Duration = Duration::from_secs(30);

#[derive(Clone)]
pub(crate) struct Rejection {
    control: PathBuf,
    /// A new pin deserves a new login.
    pin: Option<String>,
    time: Instant,
    pub(crate) obstacle: Obstacle,
    /// The key that the host shows instead of the pinned one, once it was read.
    pub(crate) shown_key: Arc<OnceCell<String>>,
}

fn list_recent() -> MutexGuard<'static, Vec<Rejection>> {
    static REJECTIONS: Mutex<Vec<Rejection>> = Mutex::new(Vec::new());
    let mut rejections = REJECTIONS.lock().unwrap_or_else(PoisonError::into_inner);
    rejections.retain(|one| one.time.elapsed() < RETRY_DELAY);
    rejections
}

fn read_pin(login: &Login) -> Option<String> {
    skep_read::text(&login.known_hosts, skep_read::limit::KEY).ok()
}

/// Remembers an obstacle that the host counts as a failure.
pub(crate) fn note(login: &Login, obstacle: &Obstacle) {
    if login.route.is_some()
        && (obstacle.is_about_identity() || *obstacle == Obstacle::HostKeyDiffers)
    {
        list_recent().push(Rejection {
            control: login.control.clone(),
            pin: read_pin(login),
            time: Instant::now(),
            obstacle: obstacle.clone(),
            shown_key: Arc::default(),
        });
    }
}

pub(crate) fn find(login: &Login) -> Option<Rejection> {
    list_recent()
        .iter()
        .find(|one| one.control == login.control && one.pin == read_pin(login))
        .cloned()
}

pub(crate) fn forget(login: &Login) {
    list_recent().retain(|one| one.control != login.control);
}

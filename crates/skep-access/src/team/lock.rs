//! The lock of a shared cluster: that of each host that responds. Two commands exclude each other if both reach one host.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    path::PathBuf,
    sync::{Arc, Mutex, PoisonError, Weak},
    time::Duration,
};

use futures_util::future::join_all;
use skep_context::{Context, Polled, deadline_after, poll_for, scaled};
use skep_guest::{
    Guest, GuestError,
    adopt::{
        self,
        team::{HostLock, LockAttempt, SharedFacts, try_lock, write_state},
    },
};
use skep_model::{ClusterName, MachineName};
use skep_store::Lock;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::{
    HOST_TIMEOUT, open_shared,
    state::{SharedState, lock_cache, mark_unpublished, update_store},
};
use crate::{
    Cluster, ClusterError, Home, MachineRecord,
    store::{locks::wait_for_lock, owners::synced},
};

const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The locks of this process, by the directories of their clusters. The parts of a command take the same lock again.
static HELD: Mutex<BTreeMap<PathBuf, Weak<Held>>> = Mutex::new(BTreeMap::new());

/// The lock of a shared cluster, until the last value for it is dropped.
#[derive(Debug)]
#[must_use]
pub struct SharedLock {
    _held: Arc<Held>,
    has_other_machines: bool,
}

impl SharedLock {
    /// Returns whether the machines differ from those that the store had before the lock was taken.
    pub fn has_other_machines(&self) -> bool {
        self.has_other_machines
    }
}

#[derive(Debug)]
struct Held {
    /// Also orders the publications of parallel operations.
    hosts: tokio::sync::Mutex<Vec<HostLock>>,
    /// Each attempt to reach them would take seconds.
    silent: Mutex<BTreeSet<MachineName>>,
    _cache: Lock,
}

impl Held {
    fn list_silent(&self) -> BTreeSet<MachineName> {
        self.silent.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// Lets the holder of a cluster's lock publish to a host that has replaced a silent one.
pub fn admit_host(home: &Home, name: &ClusterName, machine: &MachineName) {
    if let Some(held) = find_held(home, name) {
        held.silent.lock().unwrap_or_else(PoisonError::into_inner).remove(machine);
    }
}

fn find_held(home: &Home, name: &ClusterName) -> Option<Arc<Held>> {
    let all = HELD.lock().unwrap_or_else(PoisonError::into_inner);
    all.get(home.layout().cluster(name).directory())?.upgrade()
}

/// The command line is left out, because it can have secrets.
fn describe_holder(home: &Home) -> String {
    format!("{} (process {})", home.user(), std::process::id()).replace(char::is_control, " ")
}

/// Waits for the lock of a shared cluster within the context's time limit, refreshes the store, and publishes what earlier
/// commands have not. Returns `None` for other clusters, and if no host responds.
///
/// # Errors
/// [`ClusterError::Guarded`] with the holder, or if all hosts refuse the lock; as [`refresh_store`](super::refresh_store) and [`publish_state`].
pub async fn lock_hosts(
    home: &Home,
    name: &ClusterName,
    context: Context<'_>,
) -> Result<Option<SharedLock>, ClusterError> {
    if let Some(held) = find_held(home, name) {
        return Ok(Some(SharedLock { _held: held, has_other_machines: false }));
    }
    let Some(cluster) = open_shared(home, name) else { return Ok(None) };
    Box::pin(lock_and_refresh(&cluster, true, context)).await
}

/// With `admits`, it adds the user to the engine's group on the hosts where that is due.
async fn lock_and_refresh(
    cluster: &Cluster,
    admits: bool,
    context: Context<'_>,
) -> Result<Option<SharedLock>, ClusterError> {
    let home = cluster.home();
    let name = &cluster.record().name;
    let holder = &describe_holder(home);
    let lock = |guest| async move { try_host(&guest, holder).await };
    let (attempts, silent) = ask_hosts(cluster, &BTreeSet::new(), context.cancel, lock).await;
    if context.cancel.is_cancelled() {
        return Err(ClusterError::Cancelled);
    }
    let granted = match wait_for_hosts(attempts, name, holder, context).await {
        Err(ClusterError::Guest(error)) => return refuse_or_warn(cluster, &error, context),
        locked => locked?,
    };
    let mut hosts = Vec::new();
    let mut answers = Vec::new();
    let mut excluded = Vec::new();
    for (guest, LockAttempt { lock, facts, .. }) in granted {
        let is_due = admits && facts.as_ref().is_some_and(|facts| is_excluded(facts, name));
        excluded.extend(is_due.then_some(guest));
        hosts.extend(lock);
        answers.extend(facts);
    }
    // A command of this store may have changed or removed the cluster meanwhile.
    let Some(current) = open_shared(home, name).filter(|_| !hosts.is_empty()) else {
        return Ok(None);
    };
    let cache = wait_for_lock(|| lock_cache(home, name), context).await?;
    if !excluded.is_empty() {
        drop((hosts, cache));
        // After a failure, the engine is still reached through `sudo`.
        join_all(excluded.iter().map(|guest| admit_user(guest, context))).await;
        return Box::pin(lock_and_refresh(cluster, false, context)).await;
    }
    update_store(&current, &answers, context).await?;
    if answers.iter().any(|facts| is_machine_of(facts, name) && facts.state.is_empty()) {
        mark_unpublished(home, name)?;
    }
    let Some(refreshed) = open_shared(home, name) else { return Ok(None) };
    let held = Arc::new(Held { hosts: hosts.into(), silent: silent.into(), _cache: cache });
    HELD.lock()
        .unwrap_or_else(PoisonError::into_inner)
        .insert(home.layout().cluster(name).directory().into(), Arc::downgrade(&held));
    publish_state(home, name).await?;
    let has_other_machines = refreshed.record().machines != cluster.record().machines;
    Ok(Some(SharedLock { _held: held, has_other_machines }))
}

fn is_excluded(facts: &SharedFacts, cluster: &ClusterName) -> bool {
    !facts.is_member && is_machine_of(facts, cluster)
}

fn is_machine_of(facts: &SharedFacts, cluster: &ClusterName) -> bool {
    facts.owner.as_ref().is_some_and(|owner| owner.cluster == cluster.as_str())
}

/// Adds the user to the engine's group. A login keeps the groups that it began with, so it is closed, and with it the lock.
async fn admit_user(guest: &Guest, context: Context<'_>) -> Result<(), ClusterError> {
    let cancel = context.cancel;
    adopt::add_to_group(guest, &adopt::collect_facts(guest, cancel).await?, cancel).await?;
    let text = format!("skep has added {} to the group docker", guest.access().user);
    context.events.warn(guest.machine(), text);
    Ok(Guest::close_master(guest.access(), cancel).await?)
}

/// Decides about a command for which no host has granted the lock. Hosts that have stopped responding must not prevent their
/// own removal, and a cluster that was never shared has only this store's locks to respect.
fn refuse_or_warn(
    cluster: &Cluster,
    error: &GuestError,
    context: Context<'_>,
) -> Result<Option<SharedLock>, ClusterError> {
    let name = &cluster.record().name;
    if matches!(error, GuestError::Failed { .. }) && synced(cluster.home(), name).is_set() {
        let text = format!("no host grants the lock of cluster {name}: {error}");
        return Err(ClusterError::refusal(
            text,
            "your login needs `sudo` without a password, and `flock`",
        ));
    }
    context.events.warn("", format!("continuing without the lock of cluster {name}: {error}"));
    Ok(None)
}

/// The results of a command on hosts, in the same order for every store.
type HostResults<T> = Vec<(Guest, Result<T, GuestError>)>;

/// Omits the hosts that have failed, unless all have. Then it prefers the error of one that has responded.
fn keep_successes<T>(results: HostResults<T>) -> Result<Vec<(Guest, T)>, GuestError> {
    if results.iter().any(|(_, result)| result.is_ok()) {
        let successes = results.into_iter().filter_map(|(guest, one)| Some((guest, one.ok()?)));
        return Ok(successes.collect());
    }
    let errors = results.into_iter().filter_map(|(_, result)| result.err());
    errors
        .min_by_key(|error| !matches!(error, GuestError::Failed { .. }))
        .map_or(Ok(Vec::new()), Err)
}

/// Runs a command on all hosts at once. Also returns the names of the hosts that accept no login.
async fn ask_hosts<T, F: Future<Output = Result<T, GuestError>>>(
    cluster: &Cluster,
    skipped: &BTreeSet<MachineName>,
    cancel: &CancellationToken,
    ask: impl Fn(Guest) -> F,
) -> (HostResults<T>, BTreeSet<MachineName>) {
    let mut machines: Vec<&MachineRecord> = cluster.record().machines.iter().collect();
    machines.retain(|machine| !skipped.contains(&machine.name));
    machines.sort_by_key(|machine| &machine.name);
    let patience = Some(scaled(HOST_TIMEOUT));
    let each = machines.iter().map(|machine| cluster.ask_guest(machine, patience, cancel, &ask));
    let mut results = Vec::new();
    let mut silent = BTreeSet::new();
    for (machine, login) in machines.iter().zip(join_all(Vec::from_iter(each)).await) {
        match login {
            Ok(result) => results.push(result),
            Err(_) => drop(silent.insert(machine.name.clone())),
        }
    }
    (results, silent)
}

async fn try_host(guest: &Guest, holder: &str) -> Result<LockAttempt, GuestError> {
    let deadline = scaled(HOST_TIMEOUT);
    timeout(deadline, try_lock(guest, holder)).await.unwrap_or_else(|_elapsed| {
        let machine = guest.machine().into();
        let what = "locking the cluster".into();
        Err(GuestError::Deadline { machine, what, deadline, stderr: String::new() })
    })
}

/// Tries the first host before the others, so that one of two commands that compete gets all.
async fn try_in_order(
    guests: &[Guest],
    holder: &str,
) -> Result<Vec<(Guest, LockAttempt)>, GuestError> {
    let attempt = async |guest: &Guest| (guest.clone(), try_host(guest, holder).await);
    let Some((first, others)) = guests.split_first() else { return Ok(Vec::new()) };
    let mut attempts = vec![attempt(first).await];
    if attempts.iter().flat_map(|(_, result)| result).all(|one| one.lock.is_some()) {
        attempts.extend(join_all(Vec::from_iter(others.iter().map(attempt))).await);
    }
    keep_successes(attempts)
}

/// Returns the `first` attempts if no host was busy. Otherwise it releases their locks, and waits for all.
async fn wait_for_hosts(
    first: HostResults<LockAttempt>,
    name: &ClusterName,
    holder: &str,
    context: Context<'_>,
) -> Result<Vec<(Guest, LockAttempt)>, ClusterError> {
    let guests = &Vec::from_iter(first.iter().map(|(guest, _)| guest.clone()));
    let first = keep_successes(first)?;
    if first.iter().all(|(_, attempt)| attempt.lock.is_some()) {
        return Ok(first);
    }
    drop(first);
    let wait_until = |deadline| {
        poll_for("the lock of the hosts", context.cancel, RETRY_INTERVAL, deadline, async || {
            let attempts = try_in_order(guests, holder).await?;
            Ok::<_, ClusterError>(match attempts.iter().find(|(_, one)| one.lock.is_none()) {
                Some((_, busy)) => ControlFlow::Continue(busy.last_holder.clone()),
                None => ControlFlow::Break(attempts),
            })
        })
    };
    // A host needs a moment to notice that the previous command has ended.
    let mut polled = wait_until(deadline_after(RETRY_INTERVAL * 2)).await?;
    if let Polled::Late(other) = &polled {
        context.events.warn("", format!("waiting for cluster {name}, which is locked by {other}"));
        polled = wait_until(context.deadline()).await?;
    }
    match polled {
        Polled::Met(hosts) => Ok(hosts),
        Polled::Late(other) => Err(ClusterError::refusal(
            format!("cluster {name} is still locked by {other}; nothing was changed"),
            "run the command again once that one has ended, or allow it more time",
        )),
        Polled::Cancelled(_) => Err(ClusterError::Cancelled),
    }
}

/// Takes the lock again if all its sessions have ended, as after a reboot or a lost connection.
async fn renew_sessions(
    cluster: &Cluster,
    held: &Held,
    hosts: &mut Vec<HostLock>,
) -> Result<(), ClusterError> {
    if hosts.iter().any(HostLock::is_held) {
        return Ok(());
    }
    let log_in = |_| std::future::ready(Ok(()));
    let (logins, _) =
        ask_hosts(cluster, &held.list_silent(), &CancellationToken::new(), log_in).await;
    let guests = Vec::from_iter(logins.into_iter().map(|(guest, _)| guest));
    let holder = describe_holder(cluster.home());
    let attempts = match try_in_order(&guests, &holder).await {
        Err(error @ GuestError::Failed { .. }) => return Err(error.into()),
        // The hosts may be restarting. The next operation tries again.
        attempts => attempts.unwrap_or_default(),
    };
    let mut holders = attempts.iter().map(|(_, attempt)| &attempt.last_holder);
    if let Some(other) = holders.find(|last| !last.is_empty() && !last.starts_with(&holder)) {
        let text = format!(
            "this command has lost the lock of cluster {} to {other}",
            cluster.record().name
        );
        return Err(ClusterError::request(format!("{text}: run it again")));
    }
    *hosts = attempts.into_iter().filter_map(|(_, attempt)| attempt.lock).collect();
    Ok(())
}

/// Checks that no other command has had the lock that this process holds, if it holds one.
///
/// # Errors
/// [`ClusterError::Request`] with that command; [`ClusterError::Guest`] if the lock has ended, and all hosts refuse it.
pub async fn check_lock(home: &Home, name: &ClusterName) -> Result<(), ClusterError> {
    let Some(held) = find_held(home, name) else { return Ok(()) };
    let Some(cluster) = open_shared(home, name) else { return Ok(()) };
    Box::pin(renew_sessions(&cluster, &held, &mut *held.hosts.lock().await)).await
}

/// Writes the store's changes to the hosts, if this process holds the lock. It cannot be cancelled, because the next
/// command must know what an interrupted one has begun.
///
/// # Errors
/// As [`check_lock`]; [`ClusterError::Guest`] if every host refuses; [`ClusterError::Store`].
pub async fn publish_state(home: &Home, name: &ClusterName) -> Result<(), ClusterError> {
    let Some(held) = find_held(home, name) else { return Ok(()) };
    let mut hosts = held.hosts.lock().await;
    let Some(cluster) = open_shared(home, name) else { return Ok(()) };
    let Some(state) = SharedState::of_changed(&cluster)? else { return Ok(()) };
    Box::pin(renew_sessions(&cluster, &held, &mut hosts)).await?;
    let uncancelled = &CancellationToken::new();
    let bytes = &state.to_bytes();
    let write = |guest| async move { write_state(&guest, bytes, uncancelled).await };
    let (writes, _) = Box::pin(ask_hosts(&cluster, &held.list_silent(), uncancelled, write)).await;
    // Without a host, the next command of this store publishes it.
    match writes.into_iter().map(|(_, result)| result).reduce(Result::or) {
        Some(Ok(())) => Ok(state.mark_synced(home)?),
        Some(Err(error)) => Err(error.into()),
        None => Ok(()),
    }
}

//! Installs, lists and removes CA certificates on a machine.
//!
//! Each operation checks the state and only does what is missing, so repeating it is safe and
//! resumes an interrupted run.

use std::time::Duration;

use skep_context::Context;
use skep_model::Events;
use skep_pki::{Anchor, AnchorName, CaCertificate, Registry};
use tokio_util::sync::CancellationToken;

use crate::{
    Command, Guest, GuestError,
    file::{Member, build_archive},
    restart::{RESTART_TIMEOUT, await_started_engine, run_restart},
};

use super::script::{self, State};

/// Changes to a machine's certificates.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Changed {
    /// The certificates that were missing or damaged.
    pub new: Vec<AnchorName>,
    /// The removed certificates.
    pub gone: Vec<AnchorName>,
    /// Whether the system's root bundle had duplicate, truncated or missing certificates and was
    /// rebuilt.
    pub repaired: bool,
    /// Whether the engine still uses the previous roots.
    pub restart_due: bool,
}

/// A certificate that skep installed in a machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listed {
    /// The registry that it applies to; `None` for the system's roots.
    pub registry: Option<Registry>,
    /// The file's name: `skep-0123456789abcdef.crt`.
    pub file: String,
    /// The certificate, if the file is intact.
    pub certificate: Option<CaCertificate>,
    /// Whether newly started programs trust it. A running engine may not: see
    /// [`Changed::restart_due`].
    pub trusted: bool,
}

/// Installs the certificates `wanted` and removes `unwanted`. Others are kept. The caller restarts
/// the engine if needed.
///
/// # Errors
/// As [`Guest::run`].
pub async fn bring_up_to_date(
    guest: &Guest,
    wanted: &[Anchor],
    unwanted: &[AnchorName],
    cancel: &CancellationToken,
) -> Result<Changed, GuestError> {
    let state = read_state(guest, cancel).await?;
    let new: Vec<&Anchor> = wanted
        .iter()
        .filter(|anchor| {
            !state.of(anchor.registry.as_ref()).any(|file| file.content == anchor.certificate.pem())
        })
        .collect();
    let mut places: Vec<Option<&Registry>> = Vec::new();
    for anchor in &new {
        if !places.contains(&anchor.registry.as_ref()) {
            places.push(anchor.registry.as_ref());
        }
    }
    for place in places {
        let own = new.iter().filter(|anchor| anchor.registry.as_ref() == place);
        let own: Vec<_> = own.map(|anchor| &anchor.certificate).collect();
        let names: Vec<_> = own.iter().map(|certificate| certificate.file_name()).collect();
        let directory = place.map_or(script::SYSTEM.into(), script::registry_directory);
        let place = Command::exclusive("copying CA certificates", script::PLACE)
            .args([directory, own.len().to_string()])
            .stdin(build_archive(own.iter().zip(&names).map(|(certificate, name)| Member {
                name,
                mode: 0o644,
                bytes: certificate.pem().as_bytes(),
            })));
        guest.run(&place, cancel).await?;
    }
    let mut gone = Vec::new();
    let mut aside = Vec::new();
    let mut removed = Vec::new();
    for name in unwanted {
        let named = |file: &&script::File| file.is_named(&name.fingerprint);
        let Some(file) = state.of(name.registry.as_ref()).find(named) else { continue };
        let paths = if name.registry.is_some() { &mut removed } else { &mut aside };
        paths.push(file.path.clone());
        gone.push(name.clone());
    }
    remove_certificates(guest, &aside, &removed, cancel).await?;
    let fresh = !aside.is_empty() || state.update || state.damaged;
    let updated = new.iter().any(|anchor| anchor.registry.is_none()) || fresh || state.is_stale();
    if updated {
        update_trust_store(guest, fresh, cancel).await?;
    }
    let restart_due =
        if updated { read_state(guest, cancel).await?.restart } else { state.restart };
    let new = new.into_iter().map(Anchor::name).collect();
    Ok(Changed { new, gone, repaired: state.damaged, restart_due })
}

/// The certificates that skep installed in a machine, the system's first.
///
/// # Errors
/// As [`Guest::run`].
pub async fn list(guest: &Guest, cancel: &CancellationToken) -> Result<Vec<Listed>, GuestError> {
    let state = read_state(guest, cancel).await?;
    let listed = state.files.iter().map(|file| Listed {
        registry: file.registry.clone(),
        file: file.path.rsplit('/').next().unwrap_or_default().to_owned(),
        certificate: file.certificate(),
        trusted: file.trusted,
    });
    Ok(listed.collect())
}

/// Removes all certificates that skep installed, including those for registries. Returns whether
/// the system's roots have changed. The caller restarts the engine.
pub(crate) async fn remove_all(
    guest: &Guest,
    cancel: &CancellationToken,
) -> Result<bool, GuestError> {
    let state = read_state(guest, cancel).await?;
    let of = |system: bool| -> Vec<String> {
        let files = state.files.iter().filter(|file| file.registry.is_none() == system);
        files.map(|file| file.path.clone()).collect()
    };
    let system = of(true);
    remove_certificates(guest, &system, &of(false), cancel).await?;
    let changed = !system.is_empty() || state.update;
    if changed {
        update_trust_store(guest, true, cancel).await?;
    }
    Ok(changed)
}

/// Whether the engine was started before the last change of the machine's roots, and still uses the
/// previous ones.
///
/// # Errors
/// As [`Guest::run`].
pub async fn restart_due(guest: &Guest, cancel: &CancellationToken) -> Result<bool, GuestError> {
    let ask = Command::script("checking when the engine started", script::ENGINE_AGE).as_root();
    let output = guest.run(&ask, cancel).await?;
    Ok(State::parse(&String::from_utf8_lossy(&output.stdout)).restart)
}

/// Returns the certificate at `path`, and [`restart_due`]. For skep's own guest, where any user may read both: one
/// command without `sudo` takes a fraction of the time.
///
/// # Errors
/// As [`Guest::run`].
pub async fn of_engine(
    guest: &Guest,
    path: &str,
    cancel: &CancellationToken,
) -> Result<(String, bool), GuestError> {
    let script = format!("{}exec cat -- \"$1\"", script::ENGINE_AGE);
    let ask = Command::script("checking the engine's certificates", script).arg(path);
    let text = guest.run(&ask, cancel).await?.text();
    Ok(match text.strip_prefix("@ restart") {
        Some(certificate) => (certificate.trim_start().to_owned(), true),
        None => (text, false),
    })
}

/// Restarts the machine's engine and waits for it.
///
/// # Errors
/// As [`Guest::run`]; [`GuestError::NotReady`], [`GuestError::EngineRefuses`].
pub async fn restart_engine(guest: &Guest, cancel: &CancellationToken) -> Result<(), GuestError> {
    restart_engine_within(guest, Duration::MAX, cancel).await
}

/// As [`restart_engine`], but waits for the engine at most for `timeout`.
///
/// # Errors
/// As [`restart_engine`].
#[doc(hidden)]
pub async fn restart_engine_within(
    guest: &Guest,
    timeout: Duration,
    cancel: &CancellationToken,
) -> Result<(), GuestError> {
    run_restart(guest, Command::exclusive("restarting the engine", script::RESTART), cancel)
        .await?;
    // The caller already reports a step.
    let events = Events::none();
    let timeout = timeout.min(skep_context::scaled(RESTART_TIMEOUT));
    await_started_engine(guest, Context::new(&events, cancel).within(timeout)).await
}

/// Moves system roots to a separate directory, and deletes those of registries.
async fn remove_certificates(
    guest: &Guest,
    system: &[String],
    registries: &[String],
    cancel: &CancellationToken,
) -> Result<(), GuestError> {
    for (script, paths) in [(script::SET_ASIDE, system), (script::REMOVE, registries)] {
        if !paths.is_empty() {
            let remove = Command::exclusive("removing CA certificates", script);
            guest.run(&remove.args(paths.iter().cloned()), cancel).await?;
        }
    }
    Ok(())
}

async fn read_state(guest: &Guest, cancel: &CancellationToken) -> Result<State, GuestError> {
    let look = Command::script("checking the CA certificates", script::STATE).as_root();
    let output = guest.run(&look, cancel).await?;
    Ok(State::parse(&String::from_utf8_lossy(&output.stdout)))
}

async fn update_trust_store(
    guest: &Guest,
    removed: bool,
    cancel: &CancellationToken,
) -> Result<(), GuestError> {
    let update = Command::exclusive("updating the system's root certificates", script::UPDATE);
    // The engine trusts removed certificates until its restart.
    let update = if removed { update.arg("--fresh") } else { update };
    guest.run(&update, cancel).await.map(drop)
}

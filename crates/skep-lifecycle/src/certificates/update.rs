//! Installs, lists, removes and verifies CA certificates on running machines.

use futures_util::future::join_all;
use skep_access::{
    ClusterError, ClusterRecord,
    certificates::{
        machine::sync_certificates,
        trust::{self, MachineSelection, TrustRecord},
    },
    connect::answers::{Answer, Answers, Scope},
    store::locks,
};
use skep_context::scaled;
use skep_guest::certificate::{self, Changed, Listed, Verification};
use skep_pki::{Anchor, AnchorName, CaCertificate, Registry, Server};
use skep_store::StoreError;

use crate::restarts;

/// Changes the desired certificates, and updates the running machines. The caller holds the cluster's lock.
async fn update_machines<T>(
    scope: Scope<'_>,
    step: &str,
    besides: &[AnchorName],
    restart: Option<Drain>,
    change: impl FnOnce(&mut ClusterRecord, MachineSelection<'_>),
    summary: impl Fn(Changed) -> T,
) -> Result<Answers<T>, ClusterError> {
    let home = scope.cluster.home();
    let name = &scope.cluster.record().name;
    let (running, off) = scope.running().await?;
    // If another command stopped or removed a machine meanwhile, the engines of the others would not be restarted.
    // A machine that is already locked is updated when it is started, or by `up`.
    let mut held = Vec::new();
    let mut free = Vec::new();
    let mut busy = Vec::new();
    for machine in running {
        match locks::lock_machine(home, name, &machine.name) {
            Ok(lock) => {
                held.push(lock);
                free.push(machine);
            }
            Err(error @ StoreError::Locked { .. }) => {
                busy.push(Answer { machine: machine.name.clone(), result: Err(error.into()) });
            }
            Err(error) => return Err(error.into()),
        }
    }
    let record = ClusterRecord::load(home, name)?;
    let mut record = record.ok_or_else(|| ClusterError::NoCluster { name: name.clone() })?;
    trust::note_before(home, &record)?;
    let names: Vec<_> = scope.meant()?.into_iter().map(|machine| machine.name.clone()).collect();
    let which = if scope.machines.is_empty() {
        MachineSelection::All
    } else {
        MachineSelection::These(&names)
    };
    change(&mut record, which);
    record.save(home)?;

    let Scope { cluster, context, .. } = scope;
    let each = free.iter().map(|machine| {
        scope.at(machine, step, move |guest| async move {
            sync_certificates(cluster, machine, &guest, besides, context.cancel).await
        })
    });
    let mut changed = join_all(each).await;
    if let Some(Drain(drain)) = restart {
        let due = changed
            .iter()
            .filter(|answer| answer.result.as_ref().is_ok_and(|changed| changed.restart_due));
        let due: Vec<_> = due.map(|answer| answer.machine.clone()).collect();
        let context = scope.context.within(scaled(DRAIN_TIMEOUT));
        for answer in restarts::engines(scope.cluster, &due, drain, context).await? {
            let own = changed.iter_mut().find(|other| other.machine == answer.machine);
            match (own, answer.result) {
                (Some(own), Err(error)) => own.result = Err(error),
                (Some(Answer { result: Ok(changed), .. }), Ok(())) => {
                    changed.restart_due = false;
                }
                _ => {}
            }
        }
    }
    let summarize = |answer: Answer<Changed>| Answer {
        machine: answer.machine,
        result: answer.result.map(&summary),
    };
    let answers = changed.into_iter().map(summarize).chain(busy).collect();
    drop(held);
    Ok(Answers { answers, off })
}

/// The time limit for moving a node's tasks to other nodes.
const DRAIN_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(300);

/// Whether tasks are moved to other nodes before an engine is restarted.
#[derive(Debug, Clone, Copy)]
struct Drain(bool);

/// The result of an installation on one machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Installed {
    /// The number of certificates that were missing or damaged.
    pub new: usize,
    /// Whether the system's root bundle had duplicate, truncated or missing certificates and was
    /// rebuilt.
    pub repaired: bool,
}

/// Installs CA certificates. The caller holds the cluster's lock.
pub async fn install_on_machines(
    scope: Scope<'_>,
    certificates: &[CaCertificate],
    registry: Option<&Registry>,
    drain: bool,
) -> Result<Answers<Installed>, ClusterError> {
    let restart = registry.is_none().then_some(Drain(drain));
    let change = |record: &mut ClusterRecord, which: MachineSelection<'_>| {
        record.add_anchors(certificates, registry, which);
    };
    let summary = |changed: Changed| {
        let names = Anchor::all_for(certificates, registry).into_iter().map(|one| one.name());
        let new = names.filter(|name| changed.new.contains(name)).count();
        Installed { new, repaired: changed.repaired }
    };
    update_machines(scope, "installing CA certificates", &[], restart, change, summary).await
}

/// Lists the certificates that were installed on each running machine.
///
/// # Errors
/// [`ClusterError::NoMachine`]. The errors of single machines are in their answers.
pub async fn list(scope: Scope<'_>) -> Result<Answers<Vec<Listed>>, ClusterError> {
    let cancel = scope.context.cancel;
    let work = async |guest| Ok(certificate::list(&guest, cancel).await?);
    scope.on_each("listing CA certificates", work).await
}

/// The result of a removal.
#[derive(Debug)]
pub struct Removal {
    pub named: Vec<AnchorName>,
    /// The number of removed certificates on each running machine, and the machines that are off.
    pub machines: Answers<usize>,
}

/// Removes CA certificates. The caller holds the cluster's lock.
pub async fn remove_from_machines(
    scope: Scope<'_>,
    selectors: &[String],
    registry: Option<&Registry>,
    drain: bool,
) -> Result<Removal, ClusterError> {
    let (found, unknown) = find(scope, selectors, registry).await?;
    let named: Vec<_> = found.into_iter().map(|(name, _)| name).collect();
    if named.is_empty() {
        // No machine is known to have it, but one that did not respond may.
        let answers = unknown;
        let off = Vec::new();
        return Ok(Removal { named, machines: Answers { answers, off } });
    }
    let restart = registry.is_none().then_some(Drain(drain));
    let change = |record: &mut ClusterRecord, which: MachineSelection<'_>| {
        record.remove_anchors(&named, which);
    };
    let summary =
        |changed: Changed| changed.gone.iter().filter(|name| named.contains(name)).count();
    let machines =
        update_machines(scope, "removing CA certificates", &named, restart, change, summary)
            .await?;
    Ok(Removal { named, machines })
}

/// Returns the certificates that [`remove_from_machines`] would remove, and the machines that did not respond. Of some certificates,
/// only the name is known.
///
/// # Errors
/// [`ClusterError::AmbiguousCertificate`] if a selector matches several; as [`list`].
pub async fn find(
    scope: Scope<'_>,
    selectors: &[String],
    registry: Option<&Registry>,
) -> Result<(Vec<(AnchorName, Option<CaCertificate>)>, Vec<Answer<usize>>), ClusterError> {
    let (known, unknown) = known_certificates(&scope, registry).await?;
    let mut found: Vec<(AnchorName, Option<CaCertificate>)> = Vec::new();
    for selector in selectors {
        // A whole fingerprint is accepted even if it is unknown: after an interrupted removal, only the restart of an
        // engine may be missing.
        let is_whole = |text: &str| text.len() == 64 && text.chars().all(|c| c.is_ascii_hexdigit());
        let meant = meant_by(&scope, &known, selector)?;
        let meant = meant.or_else(|| is_whole(selector).then(|| selector.to_ascii_lowercase()));
        if let Some(fingerprint) = meant {
            let certificate = known.iter().find(|(known, _)| *known == fingerprint);
            let certificate = certificate.and_then(|(_, certificate)| certificate.clone());
            let name = AnchorName { registry: registry.cloned(), fingerprint };
            if !found.iter().any(|(other, _)| *other == name) {
                found.push((name, certificate));
            }
        }
    }
    Ok((found, unknown))
}

/// The fingerprint of a certificate that machines have or should have, and the certificate if it is known.
type KnownCertificate = (String, Option<CaCertificate>);

/// Returns the certificates that the selected machines have or should have, system-wide or for one registry, and the
/// machines that did not respond.
async fn known_certificates(
    scope: &Scope<'_>,
    registry: Option<&Registry>,
) -> Result<(Vec<KnownCertificate>, Vec<Answer<usize>>), ClusterError> {
    let home = scope.cluster.home();
    let record = scope.cluster.record();
    let mut known: Vec<KnownCertificate> = Vec::new();
    for machine in scope.meant()? {
        let desired = record.anchors_of(machine).into_iter();
        let desired = desired.filter(|anchor| anchor.registry.as_ref() == registry);
        known.extend(
            desired.map(|anchor| {
                (anchor.certificate.fingerprint().to_owned(), Some(anchor.certificate))
            }),
        );
        let given = TrustRecord::load(home, record, &machine.name).unwrap_or_default();
        let names = given.may_have.into_iter();
        let names = names.filter(|name| name.registry.as_ref() == registry);
        known.extend(names.map(|name| (name.fingerprint, None)));
    }
    let mut unknown = Vec::new();
    for Answer { machine, result } in list(*scope).await?.answers {
        match result {
            Err(error) => unknown.push(Answer { machine, result: Err(error) }),
            Ok(listed) => {
                let own = listed.into_iter().filter(|one| one.registry.as_ref() == registry);
                known.extend(
                    own.filter_map(|one| one.certificate).map(|certificate| {
                        (certificate.fingerprint().to_owned(), Some(certificate))
                    }),
                );
            }
        }
    }
    // `dedup_by` keeps the first entry of a fingerprint, so those with a certificate come first.
    known.sort_by(|one, other| (&one.0, one.1.is_none()).cmp(&(&other.0, other.1.is_none())));
    known.dedup_by(|one, other| one.0 == other.0);
    Ok((known, unknown))
}

/// Returns the fingerprint that a selector matches.
fn meant_by(
    scope: &Scope<'_>,
    known: &[KnownCertificate],
    selector: &str,
) -> Result<Option<String>, ClusterError> {
    let digits = selector.replace(':', "").to_ascii_lowercase();
    let meant: Vec<&KnownCertificate> = known
        .iter()
        .filter(|(fingerprint, certificate)| {
            !digits.is_empty() && fingerprint.starts_with(&digits)
                || certificate.as_ref().is_some_and(|one| one.is_meant_by(selector))
        })
        .collect();
    match meant.as_slice() {
        [] => Ok(None),
        [(fingerprint, _)] => Ok(Some(fingerprint.clone())),
        several => {
            let line = |(fingerprint, certificate): &&KnownCertificate| {
                certificate.as_ref().map_or_else(|| fingerprint.clone(), ToString::to_string)
            };
            Err(ClusterError::AmbiguousCertificate {
                cluster: scope.cluster.record().name.clone(),
                selector: selector.to_owned(),
                matching: several.iter().map(line).collect(),
            })
        }
    }
}

/// Checks from inside each machine that a server's certificate chain ends in one of `roots`.
///
/// # Errors
/// [`ClusterError::NoMachine`]. The errors of single machines are in their answers.
pub async fn verify(
    scope: Scope<'_>,
    server: &Server,
    roots: &[CaCertificate],
    registry: Option<&Registry>,
) -> Result<Answers<Verification>, ClusterError> {
    let cancel = scope.context.cancel;
    let work = |guest| async move {
        Ok(certificate::verify(&guest, server, roots, registry, cancel).await?)
    };
    scope.on_each("connecting", work).await
}

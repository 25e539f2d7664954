//! The driver that `auto` selects.
//!
//! Containers start in a second, but share the host's kernel, and a swarm's routing mesh and
//! virtual addresses need IPVS in it. So `auto` selects containers if the kernel has IPVS, and
//! virtual machines otherwise: QEMU, then VirtualBox. Without both, it selects containers despite
//! that limitation.

use futures_util::future::join_all;
use skep_context::Context;
use skep_machine::{
    DriverKind, DriverOptions, Request,
    container::{ESP, IPVS},
};
use skep_model::{Check, Events, Reason, Verdict};
use tokio_util::sync::CancellationToken;

use crate::{ClusterError, Home};

/// The preferred drivers that create machines, in order. VirtualBox is the fallback.
pub const DRIVERS: [DriverKind; 2] = [DriverKind::Container, DriverKind::Qemu];

/// The checks of all drivers, and the one that `auto` selects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Choice {
    pub driver: Option<DriverKind>,
    pub reason: &'static str,
    pub checks: Vec<(DriverKind, Vec<Check>)>,
}

/// Runs the checks of all drivers in parallel, and selects one. The options of the request are for
/// one driver; the others use their defaults.
pub async fn choose(home: &Home, request: &Request, cancel: &CancellationToken) -> Choice {
    let kinds = [DriverKind::Container, DriverKind::Qemu, DriverKind::Virtualbox];
    pick_driver(check_drivers(home, &kinds, request, cancel).await)
}

async fn check_drivers(
    home: &Home,
    kinds: &[DriverKind],
    request: &Request,
    cancel: &CancellationToken,
) -> Vec<(DriverKind, Vec<Check>)> {
    let looks = kinds.iter().copied().map(|kind| async move {
        let usual = || DriverOptions::from(kind);
        let asked = Some(&request.options).filter(|asked| asked.kind() == kind).cloned();
        let request = Request { options: asked.unwrap_or_else(usual), ..request.clone() };
        let driver = home.provider(request.options.clone());
        (kind, driver.preflight(&request, Context::new(&Events::none(), cancel)).await)
    });
    join_all(looks.collect::<Vec<_>>()).await
}

/// As [`choose`], as a step, and reports the selected driver with the reason.
pub async fn choose_as_step(
    home: &Home,
    request: &Request,
    context: Context<'_>,
) -> Result<(DriverKind, Vec<Check>), ClusterError> {
    let step = context.events.step("", "choosing a driver");
    // A check only runs if it can change the choice: QEMU's may download a kernel, and VirtualBox's starts its service.
    let mut checks = Vec::new();
    for kind in [DriverKind::Container, DriverKind::Qemu, DriverKind::Virtualbox] {
        checks.extend(check_drivers(home, &[kind], request, context.cancel).await);
        if has_ipvs_containers(&checks) || is_usable(&checks, DriverKind::Qemu) {
            break;
        }
    }
    let choice = pick_driver(checks);
    let reason = choice.reason;
    let (kind, checks) = step.end_with(choice.taken())?;
    context.events.step("", format!("driver {kind}: {reason}")).done();
    Ok((kind, checks))
}

/// Returns the checks of a driver if none has failed.
///
/// # Errors
/// [`ClusterError::Preflight`] if one has failed; [`ClusterError::Cancelled`].
pub fn require_passed(
    driver: DriverKind,
    checks: Vec<Check>,
    cancel: &CancellationToken,
) -> Result<Vec<Check>, ClusterError> {
    if cancel.is_cancelled() {
        return Err(ClusterError::Cancelled);
    }
    if checks.iter().any(|check| check.verdict == Verdict::Fail) {
        return Err(ClusterError::Preflight { driver: driver.to_string(), checks });
    }
    Ok(checks)
}

/// Returns the warnings among a driver's checks.
pub fn check_warnings(checks: &[Check]) -> impl Iterator<Item = Reason> {
    // A deployment warns of ESP if it needs it.
    checks
        .iter()
        .filter(|check| check.verdict == Verdict::Warn && check.what != ESP)
        .map(Check::reason)
}

/// Emits a driver's warnings.
pub fn emit_warnings(checks: &[Check], events: &Events) {
    check_warnings(checks).for_each(|reason| events.warn("", reason));
}

impl Choice {
    /// Returns the selected driver with its checks.
    ///
    /// # Errors
    /// [`ClusterError::Preflight`] with the checks of all drivers if none can be used.
    pub(crate) fn taken(self) -> Result<(DriverKind, Vec<Check>), ClusterError> {
        let Self { driver, mut checks, .. } = self;
        let place = driver.and_then(|driver| checks.iter().position(|(kind, _)| *kind == driver));
        if let Some(place) = place {
            return Ok(checks.swap_remove(place));
        }
        let named = |(kind, checks): (DriverKind, Vec<Check>)| {
            let with_driver =
                move |check: Check| Check { what: format!("{kind}: {}", check.what), ..check };
            checks.into_iter().map(with_driver)
        };
        Err(ClusterError::Preflight {
            driver: "container, qemu and virtualbox".into(),
            checks: checks.into_iter().flat_map(named).collect(),
        })
    }
}

fn checks_of(checks: &[(DriverKind, Vec<Check>)], kind: DriverKind) -> &[Check] {
    let found = checks.iter().find(|(other, _)| *other == kind);
    found.map(|(_, checks)| checks.as_slice()).unwrap_or_default()
}

fn is_usable(checks: &[(DriverKind, Vec<Check>)], kind: DriverKind) -> bool {
    let checks = checks_of(checks, kind);
    !checks.is_empty() && checks.iter().all(|check| check.verdict != Verdict::Fail)
}

fn has_ipvs_containers(checks: &[(DriverKind, Vec<Check>)]) -> bool {
    let is_ipvs = |check: &Check| check.what == IPVS && check.verdict == Verdict::Pass;
    is_usable(checks, DriverKind::Container)
        && checks_of(checks, DriverKind::Container).iter().any(is_ipvs)
}

fn pick_driver(checks: Vec<(DriverKind, Vec<Check>)>) -> Choice {
    let hypervisors = [DriverKind::Qemu, DriverKind::Virtualbox];
    let hypervisor = hypervisors.into_iter().find(|kind| is_usable(&checks, *kind));
    let (driver, reason) = match (is_usable(&checks, DriverKind::Container), hypervisor) {
        _ if has_ipvs_containers(&checks) => {
            (Some(DriverKind::Container), "the Docker Engine responds and its kernel has IPVS")
        }
        (true, Some(_)) => (
            hypervisor,
            "the host's kernel has no IPVS, which the routing mesh needs; virtual machines have it",
        ),
        (true, None) => (
            Some(DriverKind::Container),
            "QEMU and VirtualBox are unavailable; without IPVS in the kernel, published ports do \
             not work on every node",
        ),
        (false, Some(_)) => (hypervisor, "containers are unavailable, virtual machines work"),
        (false, None) => (None, "no driver is available on this host"),
    };
    Choice { driver, reason, checks }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choice(container: Check, qemu: Check) -> Choice {
        pick_driver(vec![(DriverKind::Container, vec![container]), (DriverKind::Qemu, vec![qemu])])
    }

    fn fine() -> Check {
        Check::pass("QEMU", "10.0")
    }

    fn broken(what: &str) -> Check {
        Check::fail(what, "nothing", "install it")
    }

    #[test]
    fn containers_where_the_kernel_has_ipvs() {
        let taken = choice(Check::pass(IPVS, "present"), fine());
        assert_eq!(taken.driver, Some(DriverKind::Container));
    }

    #[test]
    fn virtual_machines_where_it_has_not() {
        let taken = choice(Check::warn(IPVS, "none", "another kernel"), fine());
        assert_eq!(taken.driver, Some(DriverKind::Qemu));
        assert!(taken.reason.contains("no IPVS"), "{}", taken.reason);
        let taken = choice(broken("Docker Engine"), fine());
        assert_eq!(taken.driver, Some(DriverKind::Qemu));
    }

    #[test]
    fn virtualbox_comes_after_qemu_and_before_containers_without_ipvs() {
        use DriverKind::{Container, Qemu, Virtualbox};
        let no_ipvs = || Check::warn(IPVS, "none", "another kernel");
        for (container, qemu, expected) in [
            (Check::pass(IPVS, "present"), broken("QEMU"), Container),
            (no_ipvs(), fine(), Qemu),
            (no_ipvs(), broken("QEMU"), Virtualbox),
            (broken("Docker Engine"), broken("QEMU"), Virtualbox),
        ] {
            let checks =
                vec![(Container, vec![container]), (Qemu, vec![qemu]), (Virtualbox, vec![fine()])];
            assert_eq!(pick_driver(checks).driver, Some(expected));
        }
    }

    #[test]
    fn containers_all_the_same_where_nothing_else_works() {
        let taken = choice(Check::warn(IPVS, "none", "another kernel"), broken("QEMU"));
        assert_eq!(taken.driver, Some(DriverKind::Container));
        assert!(taken.reason.contains("published ports"), "{}", taken.reason);
        let (kind, checks) = taken.taken().unwrap();
        assert_eq!((kind, checks.len()), (DriverKind::Container, 1));
    }

    #[test]
    fn nothing_that_works_is_said_with_everybodys_reasons() {
        let taken = choice(broken("Docker Engine"), broken("QEMU"));
        assert_eq!(taken.driver, None);
        let Err(ClusterError::Preflight { driver, checks }) = taken.taken() else {
            panic!("no driver works, and one was taken");
        };
        assert_eq!(driver, "container, qemu and virtualbox");
        let whats: Vec<_> = checks.iter().map(|check| check.what.as_str()).collect();
        assert_eq!(whats, ["container: Docker Engine", "qemu: QEMU"]);
    }
}

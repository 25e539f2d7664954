//! The driver that `auto` selects.
//!
//! Containers start in a second, but share the host's kernel, and a swarm's routing mesh and
//! virtual addresses need IPVS in it. So `auto` selects containers if the kernel has IPVS, and
//! virtual machines otherwise. Without QEMU, it selects containers despite that limitation.

use futures_util::future::join_all;
use skep_context::Context;
use skep_machine::{
    DriverKind, DriverOptions, Request,
    container::{ESP, IPVS},
};
use skep_model::{Check, Events, Reason, Verdict};
use tokio_util::sync::CancellationToken;

use crate::{ClusterError, Home};

/// The drivers that create machines, in order of preference.
pub(crate) const DRIVERS: [DriverKind; 2] = [DriverKind::Container, DriverKind::Qemu];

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
    let looks = DRIVERS.map(|kind| async move {
        let usual = || DriverOptions::from(kind);
        let asked = Some(&request.options).filter(|asked| asked.kind() == kind).cloned();
        let request = Request { options: asked.unwrap_or_else(usual), ..request.clone() };
        let driver = home.provider(request.options.clone());
        (kind, driver.preflight(&request, Context::new(&Events::none(), cancel)).await)
    });
    decide(join_all(looks).await)
}

/// Runs [`choose`] as a step, and reports the selected driver with the reason.
pub(crate) async fn choose_as_step(
    home: &Home,
    request: &Request,
    context: Context<'_>,
) -> Result<(DriverKind, Vec<Check>), ClusterError> {
    let step = context.events.step("", "choosing a driver");
    let choice = choose(home, request, context.cancel).await;
    let reason = choice.reason;
    let (kind, checks) = step.end_with(choice.taken())?;
    context.events.step("", format!("driver {kind}: {reason}")).done();
    Ok((kind, checks))
}

/// Returns the checks of a driver if none has failed.
///
/// # Errors
/// [`ClusterError::Preflight`] if one has failed; [`ClusterError::Cancelled`].
pub(crate) fn passed(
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
pub(crate) fn warnings(checks: &[Check]) -> impl Iterator<Item = Reason> {
    // A deployment warns of ESP if it needs it.
    checks
        .iter()
        .filter(|check| check.verdict == Verdict::Warn && check.what != ESP)
        .map(Check::reason)
}

/// Emits a driver's warnings.
pub(crate) fn warn(checks: &[Check], events: &Events) {
    warnings(checks).for_each(|reason| events.warn("", reason));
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
        let names = DRIVERS.map(|kind| kind.to_string()).join(" and ");
        Err(ClusterError::Preflight {
            driver: names,
            checks: checks.into_iter().flat_map(named).collect(),
        })
    }
}

fn decide(checks: Vec<(DriverKind, Vec<Check>)>) -> Choice {
    let of = |kind| {
        let found = checks.iter().find(|(other, _)| *other == kind);
        found.map(|(_, checks)| checks.as_slice()).unwrap_or_default()
    };
    let works = |kind| {
        let checks = of(kind);
        !checks.is_empty() && checks.iter().all(|check| check.verdict != Verdict::Fail)
    };
    let ipvs = of(DriverKind::Container)
        .iter()
        .any(|check| check.what == IPVS && check.verdict == Verdict::Pass);
    let (container, qemu) = (works(DriverKind::Container), works(DriverKind::Qemu));
    let (driver, reason) = match (container, ipvs, qemu) {
        (true, true, _) => {
            (Some(DriverKind::Container), "the Docker Engine responds and its kernel has IPVS")
        }
        (true, false, true) => (
            Some(DriverKind::Qemu),
            "the host's kernel has no IPVS, which the routing mesh needs; virtual machines have it",
        ),
        (true, false, false) => (
            Some(DriverKind::Container),
            "QEMU is unavailable; without IPVS in the kernel, published ports do not work on every \
             node",
        ),
        (false, _, true) => {
            (Some(DriverKind::Qemu), "containers are unavailable, virtual machines work")
        }
        (false, _, false) => (None, "no driver is available on this host"),
    };
    Choice { driver, reason, checks }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choice(container: Check, qemu: Check) -> Choice {
        decide(vec![(DriverKind::Container, vec![container]), (DriverKind::Qemu, vec![qemu])])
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
        assert_eq!(driver, "container and qemu");
        let whats: Vec<_> = checks.iter().map(|check| check.what.as_str()).collect();
        assert_eq!(whats, ["container: Docker Engine", "qemu: QEMU"]);
    }
}

//! Changes of the CA certificates that machines trust.

use skep_guest::certificate::Listed;
use skep_model::MachineName;
use skep_pki::{Anchor, AnchorName, CaCertificate, Registry};

use super::Change;
use crate::{
    certificates::{self, Installed, Removal},
    connect::answers::{Answers, Scope, all},
    planner::{ActionPlan, RESTARTS_ENGINES},
};

/// Installs CA certificates: see [`certificates::install`].
pub fn install_certificates<'a>(
    scope: Scope<'a>,
    roots: &'a [CaCertificate],
    registry: Option<&'a Registry>,
    drain: bool,
) -> Change<'a, Answers<Installed>> {
    let plan = move || async move {
        let (record, machines) = (scope.cluster.record(), scope.meant()?);
        let listed = all(certificates::list(scope).await?.answers)?;
        let step = |anchor: Anchor| {
            let is_anchor = |found: &Listed| {
                found.registry == anchor.registry
                    && found.certificate.as_ref() == Some(&anchor.certificate)
            };
            let installed = |name: &MachineName| listed.iter().find(|(own, _)| own == name);
            let lacking = machines.iter().filter(|machine| match installed(&machine.name) {
                Some((_, installed)) => !installed.iter().any(is_anchor),
                // A machine that is off gets the recorded ones when it starts.
                None => !record.anchors_of(machine).contains(&anchor),
            });
            let lacking: Vec<_> = lacking.map(|machine| machine.name.as_str()).collect();
            let step =
                format!("+ trust {} on {}", anchor.certificate.subject(), lacking.join(", "));
            (!lacking.is_empty()).then(|| (step, consequence(registry)))
        };
        let anchors = Anchor::all_for(roots, registry);
        Ok(ActionPlan::of(&record.name, anchors.into_iter().filter_map(step)))
    };
    Change::new(plan, certificates::install(scope, roots, registry, drain))
}

/// Removes CA certificates: see [`certificates::remove`].
pub fn remove_certificates<'a>(
    scope: Scope<'a>,
    selectors: &'a [String],
    registry: Option<&'a Registry>,
    drain: bool,
) -> Change<'a, Removal> {
    let plan = move || async move {
        let (found, silent) = certificates::find(scope, selectors, registry).await?;
        if found.is_empty() {
            // They may have the certificate.
            all(silent)?;
        }
        let step = |(name, certificate): (AnchorName, Option<CaCertificate>)| {
            let subject = certificate.as_ref().map_or(&*name.fingerprint, CaCertificate::subject);
            (format!("- stop trusting {subject}"), consequence(registry))
        };
        Ok(ActionPlan::of(&scope.cluster.record().name, found.into_iter().map(step)))
    };
    Change::new(plan, certificates::remove(scope, selectors, registry, drain))
}

/// Engines read the certificates of one registry at each request.
fn consequence(registry: Option<&Registry>) -> &'static str {
    if registry.is_some() { "" } else { RESTARTS_ENGINES }
}

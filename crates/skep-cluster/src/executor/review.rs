//! The guards that concern the user: ownership, `protect`, warnings and questions. The guard of the quorum is in
//! `clearance.rs`.

use std::collections::BTreeSet;

use skep_access::ClusterError;
use skep_deploy::{
    deployment::Deployment,
    rollout::{Rollout, StackChange},
};
use skep_model::Reason;
use skep_spec::{ClusterSpec, is_protected};

use super::{Executor, lock, routes::list_rule_warnings};
use crate::{
    consent::{Consent, Question},
    operation::{Operation, Phase},
    planner::Preview,
};

/// What the guards need to know of a plan.
#[derive(Debug, Default)]
pub(crate) struct Review {
    pub(super) operations: Vec<Operation>,
    /// Why it would replace the stack of another project.
    pub(crate) refusal: Option<Reason>,
    /// Whether it deletes a machine, a stack, a service or data.
    deletes: bool,
    /// Whether its own file says `protect`, which the cluster may not know yet.
    protects: bool,
    /// Whether it needs a confirmation even without risks.
    loses: bool,
    risks: Vec<String>,
    confirms_risks: bool,
    warnings: Vec<String>,
    preview: Option<Preview>,
}

impl Review {
    pub(crate) fn of_phases(phases: &[Phase]) -> Self {
        let operations = Vec::from_iter(phases.iter().flat_map(|phase| phase.operations.clone()));
        let deletes = operations.iter().any(|operation| operation.describe().deletes);
        Self { operations, deletes, loses: deletes, ..Self::default() }
    }

    pub(crate) fn of_preview(spec: &ClusterSpec, preview: &Preview) -> Self {
        let loses = preview.plan.loses();
        Self {
            operations: preview.operations.clone(),
            refusal: preview.refusal.clone(),
            deletes: loses || preview.removes_services(),
            protects: spec.protects == Some(true),
            loses,
            risks: preview.risks.clone(),
            confirms_risks: spec.checkout.as_ref().is_some_and(|one| one.confirms_risks),
            warnings: preview.doubts.clone(),
            preview: Some(preview.clone()),
        }
    }

    pub(super) fn of_rollout(deployment: &Deployment, rollout: &Rollout) -> Self {
        let checkout = deployment.options.checkout.as_deref();
        Self {
            deletes: deployment.options.prunes
                && rollout.describe_changes().iter().any(StackChange::removes_service),
            protects: rollout.is_protected(),
            risks: rollout.needs().risks.clone(),
            confirms_risks: checkout.is_some_and(|one| one.confirms_risks),
            ..Self::default()
        }
    }

    pub(crate) fn operations(&self) -> &[Operation] {
        &self.operations
    }

    pub(crate) fn check_ownership(&self) -> Result<(), ClusterError> {
        let Some(Reason { text, advice }) = self.refusal.clone() else { return Ok(()) };
        Err(ClusterError::refusal(text, advice.map_or_else(|| "".into(), |advice| *advice)))
    }
}

/// What the parts of one change share.
#[derive(Debug)]
pub(super) struct Reviewed {
    consent: Consent,
    /// The risks that the user knows.
    risks: BTreeSet<String>,
    /// The warnings about data, once they are known.
    data: Option<Vec<String>>,
}

impl Default for Reviewed {
    /// The parts of a change, and the functions without a [`Consent`], count as named and confirmed.
    fn default() -> Self {
        Self { consent: Consent::given(), risks: BTreeSet::new(), data: None }
    }
}

impl Executor<'_> {
    pub(crate) fn set_consent(&self, consent: Consent) {
        lock(&self.reviewed).consent = consent;
    }

    pub(crate) fn consent(&self) -> Consent {
        lock(&self.reviewed).consent.clone()
    }

    pub(super) fn may_be_protected(&self) -> bool {
        !self.consent().is_named
    }

    /// Refuses to replace the stack of another project, and to delete in a protected cluster that the user has not named.
    pub(crate) fn check_ownership_and_protection(
        &self,
        review: &Review,
    ) -> Result<(), ClusterError> {
        review.check_ownership()?;
        if review.deletes && self.refuses_deletions(review.protects) {
            return Err(ClusterError::protected(self.place()?.1));
        }
        Ok(())
    }

    /// `protects` is the value of `protect` in the change's own file, which the cluster may not know yet.
    pub(super) fn refuses_deletions(&self, protects: bool) -> bool {
        self.may_be_protected()
            && self.place.as_ref().is_some_and(|(home, name)| protects || is_protected(home, name))
    }

    /// Warns of what a plan does to data, to rules and to other projects, once for each change. Returns these warnings.
    pub(crate) async fn warn(&self, review: &Review) -> Vec<String> {
        let known = lock(&self.reviewed).data.clone();
        let data = match known {
            Some(data) => data,
            None => Box::pin(self.list_data_warnings(&review.operations)).await,
        };
        lock(&self.reviewed).data = Some(data.clone());
        let warnings =
            [review.warnings.clone(), data, list_rule_warnings(&review.operations)].concat();
        let events = self.warn_once();
        warnings.iter().for_each(|text| events.warn("", text.as_str()));
        warnings
    }

    /// Returns what the user must be asked. Risks that need no answer become warnings.
    pub(crate) fn prepare_question(
        &self,
        review: &Review,
        warnings: Vec<String>,
    ) -> Option<Question> {
        let mut risks = review.risks.clone();
        risks.retain(|risk| lock(&self.reviewed).risks.insert(risk.clone()));
        let is_required = review.loses || review.confirms_risks && !risks.is_empty();
        let is_confirmed = self.consent().is_confirmed;
        if is_confirmed || !is_required {
            let events = self.warn_once();
            risks.iter().for_each(|risk| events.warn("", risk.as_str()));
        }
        let is_due = is_required || !warnings.is_empty();
        (is_due && !is_confirmed).then(|| Question {
            is_required,
            risks,
            warnings,
            preview: review.preview.clone(),
            host_keys: Vec::new(),
        })
    }

    pub(crate) async fn ask(&self, question: Question) -> Result<(), ClusterError> {
        let warnings = [question.risks.clone(), question.warnings.clone()].concat();
        match self.consent().ask(question).await {
            true => Ok(()),
            false if self.context.cancel.is_cancelled() => Err(ClusterError::Cancelled),
            false => Err(ClusterError::unconfirmed(warnings)),
        }
    }

    /// Applies the guards to what a running change has found.
    pub(super) async fn pass_guards(&self, review: &Review) -> Result<(), ClusterError> {
        self.check_ownership_and_protection(review)?;
        match self.prepare_question(review, Vec::new()) {
            Some(question) => self.ask(question).await,
            None => Ok(()),
        }
    }
}

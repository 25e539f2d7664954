//! The guards that concern the user: ownership, `protect`, warnings and questions. The guard of the quorum is in
//! `clearance.rs`.

use std::collections::{BTreeMap, BTreeSet};

use skep_access::ClusterError;
use skep_deploy::{
    deployment::{Deployment, Preparations},
    rollout::{Rollout, StackChange},
};
use skep_model::Reason;
use skep_spec::{ClusterSpec, is_protected};

use super::{Executor, data_review::DataReview, lock};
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
    /// The data that services would start without.
    losses: Vec<String>,
    /// The risks that have a subject, such as a service, by that subject.
    confirmations: BTreeMap<String, String>,
    warnings: Vec<String>,
    preview: Option<Preview>,
}

impl Review {
    pub(crate) fn of_phases(phases: &[Phase]) -> Self {
        let operations = Vec::from_iter(phases.iter().flat_map(|phase| phase.operations.clone()));
        let deletes = operations.iter().any(|operation| operation.describe().deletes);
        let mut review = Self { deletes, loses: deletes, ..Self::default() };
        for operation in &operations {
            if let Operation::ChangeService(change) = operation {
                review.add_needs(&change.data.needs);
                review.warnings.extend(change.data.warnings.clone());
            }
        }
        Self { operations, ..review }
    }

    fn add_needs(&mut self, needs: &Preparations) {
        self.risks.extend(needs.list_risks());
        self.losses.extend(needs.losses.clone());
        self.confirmations.extend(needs.confirmations.clone());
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
            losses: preview.losses.clone(),
            confirmations: preview.confirmations.clone(),
            warnings: preview.doubts.clone(),
            preview: Some(preview.clone()),
        }
    }

    pub(super) fn of_rollout(deployment: &Deployment, rollout: &Rollout) -> Self {
        let mut review = Self {
            deletes: deployment.options.prunes
                && rollout.describe_changes().iter().any(StackChange::removes_service),
            protects: rollout.is_protected(),
            ..Self::default()
        };
        review.add_needs(rollout.needs());
        review
    }

    pub(crate) fn operations(&self) -> &[Operation] {
        &self.operations
    }

    pub(crate) fn check_ownership(&self) -> Result<(), ClusterError> {
        self.refusal.clone().map(ClusterError::refusal_for).map_or(Ok(()), Err)
    }
}

/// What the parts of one change share.
#[derive(Debug)]
pub(super) struct Reviewed {
    consent: Consent,
    /// The risks that the user knows.
    risks: BTreeSet<String>,
    /// The subjects that the user has been asked to confirm.
    confirmations: BTreeSet<String>,
    /// What drains and removals do to data, once that is known.
    pub(super) data: Option<DataReview>,
}

impl Default for Reviewed {
    /// The parts of a change, and the functions without a [`Consent`], count as named and confirmed.
    fn default() -> Self {
        Self {
            consent: Consent::given(),
            risks: BTreeSet::new(),
            confirmations: BTreeSet::new(),
            data: None,
        }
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

    /// Refuses to replace the stack of another project, to delete in a protected cluster that the user has not named, and
    /// to lose data unless the user accepts that.
    pub(crate) fn check_consent(&self, review: &Review) -> Result<(), ClusterError> {
        review.check_ownership()?;
        if review.deletes && self.refuses_deletions(review.protects) {
            return Err(ClusterError::protected(self.place()?.1));
        }
        self.consent().check_losses(&review.losses)
    }

    /// Returns the data that services would start without, including that of drained nodes.
    pub(crate) async fn list_losses(&self, review: &Review) -> Vec<String> {
        [review.losses.clone(), self.review_data(&review.operations).await.losses].concat()
    }

    /// `protects` is the value of `protect` in the change's own file, which the cluster may not know yet.
    pub(super) fn refuses_deletions(&self, protects: bool) -> bool {
        self.may_be_protected()
            && self.place.as_ref().is_some_and(|(home, name)| protects || is_protected(home, name))
    }

    /// Warns of what a plan does to data and to other projects, once for each change. Returns these warnings.
    pub(crate) async fn warn(&self, review: &Review) -> Vec<String> {
        let DataReview { warnings, losses, .. } = self.review_data(&review.operations).await;
        let data = [warnings, losses].concat();
        let warnings = [review.warnings.clone(), data].concat();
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
        // The text of a confirmation can differ between the plan and the deployment.
        for (subject, text) in &review.confirmations {
            if !lock(&self.reviewed).confirmations.insert(subject.clone()) {
                risks.retain(|risk| risk != text);
            }
        }
        // The user has accepted the losses with a flag.
        let has_risks = risks.iter().any(|risk| !review.losses.contains(risk));
        let is_required = review.loses || has_risks;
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
        self.check_consent(review)?;
        match self.prepare_question(review, Vec::new()) {
            Some(question) => self.ask(question).await,
            None => Ok(()),
        }
    }
}

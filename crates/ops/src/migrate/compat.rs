//! Adapts the released items that take or return an [`EnsembleSample`].

#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

use zooid_config::ConfigSources;
use zooid_health::{EnsembleSample, Finding, Survey};
use zooid_probe::Prober;

use super::{
    AclScanOptions, AclScanReport, SettingIssue, SettingsComparison, Step, Target, comparison,
    health, inspection, plan,
};

/// The state of an ensemble, its data and its configuration.
#[derive(Debug, Clone, Default)]
pub struct Inspection {
    /// What the members report.
    pub ensemble: EnsembleSample,
    /// The ACLs in use, if they were surveyed.
    pub acls: Option<AclScanReport>,
    /// Whether `/zooid/closed` exists, or why that is unknown. `None` if it was not checked.
    pub has_closed_node: Option<Result<bool, String>>,
    /// The issues in a member's configuration, or `None` if no file was given.
    pub settings: Option<Vec<SettingIssue>>,
}

impl Inspection {
    /// Queries all members. Opens and closes one session on each.
    ///
    /// # Errors
    /// No member is serving.
    pub async fn of(prober: &mut Prober) -> anyhow::Result<Inspection> {
        let survey = inspection::Inspection::of(prober).await?.ensemble;
        Ok(Inspection {
            ensemble: survey.sample().clone(),
            ..Inspection::default()
        })
    }

    /// Reads ACLs and checks for `/zooid/closed`, through the least loaded member.
    pub async fn survey_data(
        &mut self,
        prober: &Prober,
        limits: &AclScanOptions,
        on_progress: impl FnMut(&AclScanReport),
    ) {
        let mut new = self.convert();
        new.survey_data(prober, limits, on_progress).await;
        (self.acls, self.has_closed_node) = (new.acls, new.has_closed_node);
    }

    pub(super) fn convert(&self) -> inspection::Inspection {
        inspection::Inspection {
            has_policy: false,
            ensemble: Survey::new(self.ensemble.clone()),
            acls: self.acls.clone(),
            has_closed_node: self.has_closed_node.clone(),
            settings: self.settings.clone(),
            links: vec![super::links::not_checked()],
        }
    }
}

impl SettingsComparison {
    /// Compares each serving Java member with `sources`. A difference in one of the `accepted` keys is only a note.
    pub async fn of(
        prober: &Prober,
        ensemble: &EnsembleSample,
        sources: Option<&ConfigSources>,
        accepted: &[String],
    ) -> SettingsComparison {
        let survey = &Survey::new(ensemble.clone());
        comparison::compare_settings(prober, survey, sources, accepted).await
    }
}

/// Returns all findings for a migration, most severe first.
pub fn assess(inspection: &Inspection, to: Target) -> Vec<Finding> {
    super::assess::assess(&inspection.convert(), to)
}

/// Returns the risks and blockers that waiting does not resolve, most severe first.
///
/// Health blockers are left out: they pass on their own or with the next step, and
/// [`follow`](super::follow()) waits for them.
pub fn obstacles(inspection: &Inspection, to: Target) -> Vec<Finding> {
    super::assess::obstacles(&inspection.convert(), to)
}

/// Returns a blocker for each Zooid member that cannot replicate the largest write that a Java member accepts.
pub async fn check_max_buffer(prober: &Prober, ensemble: &EnsembleSample) -> Vec<Finding> {
    comparison::check_max_buffer(prober, &Survey::new(ensemble.clone())).await
}

/// Opens a session on each member, waits until all have reached the leader's zxid, and compares them.
pub async fn check_health(prober: &mut Prober) -> (EnsembleSample, Vec<Finding>) {
    let (survey, findings) = health::check_health(prober).await;
    (survey.sample().clone(), findings)
}

/// Fails if no member is serving, because nothing is known about the ensemble then.
pub fn require_serving_member(ensemble: &EnsembleSample) -> anyhow::Result<()> {
    health::require_serving_member(&Survey::new(ensemble.clone()))
}

/// Returns the remaining steps: observers, then followers by increasing connection count, then the
/// leader. `first` holds the server IDs of followers to move ahead of the others.
pub fn steps<'e>(observed: &'e EnsembleSample, to: Target, first: &[i64]) -> Vec<Step<'e>> {
    plan::steps(observed, to, first)
}

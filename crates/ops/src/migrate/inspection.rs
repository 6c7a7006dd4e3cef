//! Collects the facts that a migration depends on.

use zooid_health::{Finding, Survey};
use zooid_probe::{ProbeDepth, Prober, resample};

use super::acls::{AclScanOptions, AclScanReport, survey};
use super::health::require_serving_member;
use super::settings::SettingIssue;

/// The state of an ensemble, its data and its configuration.
#[derive(Debug, Clone)]
pub struct Inspection {
    /// What the members report.
    pub ensemble: Survey,
    /// The ACLs in use, if they were surveyed.
    pub acls: Option<AclScanReport>,
    /// Whether `/zooid/closed` exists, or why that is unknown. `None` if it was not checked.
    pub has_closed_node: Option<Result<bool, String>>,
    /// Whether the tree has a policy, which Java keeps but ignores.
    pub has_policy: bool,
    /// The issues in a member's configuration, or `None` if no file was given.
    pub settings: Option<Vec<SettingIssue>>,
    /// What a return to Java would do to the links into this ensemble.
    pub links: Vec<Finding>,
}

impl Inspection {
    /// Queries all members. Opens and closes one session on each.
    ///
    /// # Errors
    /// No member is serving.
    pub async fn of(prober: &mut Prober) -> anyhow::Result<Inspection> {
        prober.identify().await;
        let ensemble = resample(prober, ProbeDepth::All).await;
        require_serving_member(&ensemble)?;
        Ok(Inspection {
            ensemble,
            acls: None,
            has_closed_node: None,
            has_policy: false,
            settings: None,
            links: Vec::new(),
        })
    }

    /// Checks the links into this ensemble for a return to Java, if a member still runs Zooid.
    pub async fn survey_links(&mut self, prober: &Prober, auth: &[(String, Vec<u8>)]) {
        let zooid = self.ensemble.serving().filter(|(_, it)| it.kind.is_zooid());
        if let Some((member, _)) = zooid.min_by_key(|(_, it)| it.is_leader()) {
            self.links = super::links::to_java(&member.address, auth, prober.security()).await;
        }
    }

    /// Reads ACLs and checks for `/zooid/closed`, through the least loaded member.
    pub async fn survey_data(
        &mut self,
        prober: &Prober,
        limits: &AclScanOptions,
        mut on_progress: impl FnMut(&AclScanReport),
    ) {
        let serving = self.ensemble.serving();
        let Some((member, _)) =
            serving.min_by_key(|(_, report)| (report.is_leader(), report.connections))
        else {
            return;
        };
        let (acls, has_closed_node, has_policy) =
            survey(&member.address, limits, prober.security(), &mut on_progress).await;
        self.acls = (limits.max_nodes > 0).then_some(acls);
        self.has_closed_node = Some(has_closed_node);
        self.has_policy = has_policy;
    }
}

//! Asks every member for its view of the policy, and commits an update that all of them must understand.

use anyhow::{Context as _, anyhow, bail, ensure};
use zooid_runtime::{DescribePolicy, FinishReload, PolicyUpdate, PolicyView, UpdatePolicy};

use crate::administrator::{Administrator, CallError, MemberEndpoint};

/// The members' answers.
pub(crate) struct PolicyViews {
    views: Vec<(MemberEndpoint, PolicyView)>,
    failures: Vec<(MemberEndpoint, CallError)>,
}

/// The result of an update.
pub struct UpdateOutcome {
    /// The number of members that have confirmed it.
    pub members: usize,
    /// The others, each with the reason. They get the update when they catch up.
    pub skipped: Vec<String>,
}

impl PolicyViews {
    /// `user` is the one whose salt the views should have.
    pub(crate) async fn collect(
        admin: &Administrator,
        user: Option<&str>,
    ) -> anyhow::Result<PolicyViews> {
        let user = user.map(str::to_owned);
        let (mut views, mut failures) = (Vec::new(), Vec::new());
        for (member, reply) in admin.call_all(&DescribePolicy { user }).await? {
            match reply {
                Ok(view) => views.push((member, view)),
                Err(error) => failures.push((member, error)),
            }
        }
        Ok(PolicyViews { views, failures })
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &PolicyView> {
        self.views.iter().map(|(_, view)| view)
    }

    /// The member with the newest policy, preferably a serving one.
    pub(crate) fn newest(&self) -> anyhow::Result<&(MemberEndpoint, PolicyView)> {
        let views = self.views.iter();
        let newest = views.max_by_key(|(_, view)| (view.is_serving, view.version));
        newest.with_context(|| {
            let reasons = self.skipped().join("\n  ");
            format!("no member accepted the request:\n  {reasons}")
        })
    }

    /// The members that gave a view.
    pub(crate) fn members(&self) -> Vec<MemberEndpoint> {
        self.views.iter().map(|it| it.0.clone()).collect()
    }

    /// The version of a member's policy, if it can submit a change.
    pub(crate) fn serving_version(&self, member: &MemberEndpoint) -> Option<i64> {
        let (_, view) = self.views.iter().find(|it| it.0 == *member)?;
        view.is_serving.then_some(view.version)
    }

    /// The serving member with the newest policy.
    pub(crate) fn submitter(&self) -> anyhow::Result<&MemberEndpoint> {
        let (member, view) = self.newest()?;
        ensure!(
            view.is_serving,
            "nothing was changed: the ensemble has no quorum; see `zooid status`"
        );
        Ok(member)
    }

    /// The members that gave no view, each with the reason.
    pub(crate) fn skipped(&self) -> Vec<String> {
        let failures = self.failures.iter();
        failures
            .map(|(member, why)| format!("{member}: {why}"))
            .collect()
    }

    /// Refuses to start using `feature` unless every member is known to support it. Once it `is_in_use`, a member
    /// that is down blocks no change.
    pub(crate) fn require_support(&self, feature: &str, is_in_use: bool) -> anyhow::Result<()> {
        let failures = self.failures.iter();
        let blocking =
            failures.filter(|it| !is_in_use || !matches!(it.1, CallError::Unreachable(_)));
        let reasons =
            String::from_iter(blocking.map(|(member, why)| format!("\n  {member}: {why}")));
        ensure!(
            reasons.is_empty(),
            "nothing was changed: every member must be known to support {feature}{reasons}"
        );
        Ok(())
    }

    /// Commits an update, and waits until the members have it.
    pub(crate) async fn commit(
        &self,
        admin: &Administrator,
        update: PolicyUpdate,
    ) -> anyhow::Result<UpdateOutcome> {
        self.commit_through(admin, self.submitter()?, update).await
    }

    /// Like [`PolicyViews::commit`], through a chosen serving member.
    pub(crate) async fn commit_through(
        &self,
        admin: &Administrator,
        submitter: &MemberEndpoint,
        update: PolicyUpdate,
    ) -> anyhow::Result<UpdateOutcome> {
        let request = UpdatePolicy {
            update,
            saved_version: self.all().map(|it| it.saved_version).fold(0, i64::max),
        };
        let version = match admin.call(submitter, &request).await {
            Ok(version) => version,
            Err(CallError::Refused(why)) => return Err(anyhow!(why)),
            Err(error) => bail!(
                "{submitter}: {error}\nAll members have the change or none: run the command again"
            ),
        };
        let (serving, idle): (Vec<_>, Vec<_>) = self.views.iter().partition(|it| it.1.is_serving);
        let serving = Vec::from_iter(serving.into_iter().map(|it| it.0.clone()));
        let mut outcome = UpdateOutcome {
            members: 0,
            skipped: self.skipped(),
        };
        (outcome.skipped).extend(idle.iter().map(|it| format!("{}: it is not serving", it.0)));
        let edits = None;
        for (member, result) in admin
            .call_each(&serving, &FinishReload { version, edits })
            .await
        {
            match result {
                Ok(()) => outcome.members += 1,
                Err(error) => outcome.skipped.push(format!("{member}: {error}")),
            }
        }
        Ok(outcome)
    }
}

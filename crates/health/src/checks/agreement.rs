//! Compares the memberships, settings and certificates that the members report.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use zooid_proto::members::{Membership, Role};
use zooid_proto::releases::{OUTDATED_RELEASES, UPGRADE_ADVICE};

use crate::ensemble::{MemberSample, member_name};
use crate::finding::{Finding, Level};
use crate::survey::Survey;

/// The settings in `conf` that must be equal on all members.
const SHARED_SETTINGS: [&str; 3] = ["tickTime", "initLimit", "syncLimit"];

/// Selects the memberships in force, the largest first, from views that are paired with whether their server has a
/// leader. They differ while the `server.N` lines are being edited, because that changes no version.
pub fn current_memberships<'a>(
    views: impl IntoIterator<Item = (bool, &'a Membership)>,
) -> Vec<&'a Membership> {
    let mut views = Vec::from_iter(views);
    let rank = |(has_leader, view): &(bool, &Membership)| (*has_leader, view.version);
    let newest = views.iter().map(rank).max();
    views.retain(|view| Some(rank(view)) == newest);
    views.sort_by_cached_key(|(_, view)| {
        let has_addresses = view.members.values().all(|one| !one.addresses.is_empty());
        Reverse((view.members.len(), voters(view), has_addresses))
    });
    views.into_iter().map(|(_, view)| view).collect()
}

pub(crate) fn voters(membership: &Membership) -> Vec<i64> {
    let members = membership.members.values();
    let voters = members.filter(|one| one.role == Role::Participant);
    voters.map(|one| one.id).collect()
}

pub(crate) fn join(items: impl IntoIterator<Item = impl ToString>) -> String {
    Vec::from_iter(items.into_iter().map(|item| item.to_string())).join(", ")
}

impl Survey {
    /// Returns the running servers that are not members, each as `removed`, or as `unlisted` if no member has seen
    /// its removal.
    pub fn outsiders(&self) -> BTreeMap<i64, &'static str> {
        let Some(membership) = &self.membership else {
            return BTreeMap::new();
        };
        let mut current =
            current_memberships(self.views().map(|(one, view)| (one.report.is_ok(), view)));
        current.push(membership);
        let reports = || self.reports().map(|(_, report)| report);
        let running = reports().flat_map(|report| report.learners.iter().chain(&report.id));
        let outside =
            running.filter(|id| current.iter().all(|view| !view.members.contains_key(id)));
        let states = outside.map(|id| match reports().any(|one| one.removed.contains(id)) {
            true => (*id, "removed"),
            false => (*id, "unlisted"),
        });
        states.collect()
    }
}

pub(crate) fn outsiders(survey: &Survey) -> impl Iterator<Item = Finding> {
    survey.outsiders().into_iter().map(|(id, state)| {
        let name = survey
            .member(id)
            .map_or(member_name(Some(id), None), |one| one.name());
        let (text, advice) = match state {
            "removed" => (
                "was removed from the membership, but is still running",
                "stop it: it has no vote, but may still serve clients",
            ),
            _ => (
                "is running, but is not in the membership",
                "wait if `zooid member list` shows it as joining. Otherwise add it with `zooid member add`, or stop it. The members \
                 ignore a zoo.cfg with an earlier membership",
            ),
        };
        Finding::new(Level::Note, name, text, advice)
    })
}

/// Warns if the members count votes differently. Addresses and observers may differ.
pub(crate) fn memberships(survey: &Survey) -> Option<Finding> {
    let newest = survey.views().map(|(_, view)| view.version).max()?;
    // A member without a leader adopts a newer version when it joins.
    let views = survey
        .views()
        .filter(|(one, view)| one.report.is_ok() || view.version == newest);
    let rules = views.map(|(member, view)| {
        let voters = voters(view).into_iter().map(|id| {
            let group = view.groups.iter().find(|(_, ids)| ids.contains(&id));
            group.map_or(id.to_string(), |(group, _)| {
                format!("{id} (group {group}, weight {})", view.weight(id))
            })
        });
        (member, format!("[{}]", join(voters)))
    });
    Some(Finding::new(
        Level::Risk,
        "membership",
        format!(
            "the members disagree on the voters: {}",
            differences(rules)?
        ),
        "give all members the same server.N lines. Restart one at a time, and ask `zooid status --may-stop ID` first",
    ))
}

/// Returns a finding of `level` for each setting that differs between members.
pub(crate) fn settings(survey: &Survey, level: Level) -> Vec<Finding> {
    let reported = survey.reports().flat_map(|(_, one)| one.settings.keys());
    let keys = BTreeSet::from_iter(reported.map(String::as_str).chain(SHARED_SETTINGS));
    let findings = keys.into_iter().filter_map(|key| {
        let values = survey.members.iter().filter_map(|member| {
            let own = member.own.as_ref().map(|report| &report.settings);
            let settings = own.or_else(|| member.report.as_ref().ok()?.conf.get())?;
            Some((&member.sample, settings.get(key)?.clone()))
        });
        let text = format!("differs between members: {}", differences(values)?);
        Some(Finding::new(
            level,
            key,
            text,
            "use the same value in every zoo.cfg",
        ))
    });
    findings.collect()
}

/// Warns of certificates that fail at the next connection between members. Open connections hide such a fault.
pub(crate) fn certificates(survey: &Survey) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (member, report) in survey.reports() {
        let rejected = report.has_rejected_certificate.then(|| {
            "refused its changed TLS files and still uses the previous ones, so it may not rejoin after a restart".to_owned()
        });
        let distrusted = (report.distrusted.iter())
            .map(|(id, why)| format!("does not trust the certificate of server.{id}: {why}"));
        let advice =
            "correct the files before you restart any member; `zooid tls check` tests them";
        let texts = rejected.into_iter().chain(distrusted);
        findings
            .extend(texts.map(|text| Finding::new(Level::Blocker, member.name(), text, advice)));
    }
    findings
}

/// Lists which members have each value, unless all have the same.
pub(crate) fn differences<'a>(
    values: impl Iterator<Item = (&'a MemberSample, String)>,
) -> Option<String> {
    let mut holders = BTreeMap::<String, Vec<String>>::new();
    for (member, value) in values {
        let name = member
            .id
            .map_or(member.address.clone(), |id| member_name(Some(id), None));
        holders.entry(value).or_default().push(name);
    }
    let parts = holders
        .iter()
        .map(|(value, names)| format!("{value} on {}", join(names)));
    (holders.len() > 1).then(|| Vec::from_iter(parts).join("; "))
}

/// Reports the members that run a release beside which this one is not supported.
pub(crate) fn outdated_members(survey: &Survey) -> Vec<Finding> {
    let outdated = survey.serving().filter_map(|(member, report)| {
        let version = report
            .kind
            .zooid_version()
            .filter(|it| OUTDATED_RELEASES.contains(it))?;
        Some(Finding::new(
            Level::Risk,
            member.name(),
            format!("runs Zooid {version}, which this release does not support"),
            UPGRADE_ADVICE,
        ))
    });
    outdated.collect()
}

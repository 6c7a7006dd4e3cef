//! Chooses the next writer from the members' reports: the lowest server ID among those that have the unarchived log.
//!
//! The choice needs no consensus. Two members that write for a while store the same transactions, and the
//! [inventory](super::inventory) fills a gap that a wrong choice leaves.

use super::round::Context;
use crate::admin::cluster;
use crate::state::Server;
use std::collections::BTreeMap;
use zooid_backup::Timeline;
use zooid_config::{BackupWriterChoice, Role};
use zooid_health::internal::{BackupReport, EnsembleView, backup_of};
use zooid_health::{ProbeFailure, ServerImplementation};

/// The waits below are multiples of [`catch_up_ms`](super::writer_lease::catch_up_ms). This one is for a better candidate. It ends
/// only if that member uses a copy of the location.
const CANDIDATE_WAITS: i64 = 12;
/// For a member that does not report, but may have the log. Release 0.1.1 takes over within this time.
const UNKNOWN_WAITS: i64 = 4;

/// The other members that may have a backup location. A member that cannot be asked has no report.
#[derive(Default)]
pub(super) struct Peers {
    own_id: i64,
    reports: BTreeMap<i64, Option<BackupReport>>,
}

impl Peers {
    /// Collects the reports, and records their writer IDs in `context`.
    pub(super) async fn ask(context: &Context) -> Peers {
        let server = &context.server;
        let Some(own_id) = server.config().ensemble.as_ref().map(|own| own.sid) else {
            return Peers::default();
        };
        let survey = cluster::survey(server, |_| true).await;
        let members = cluster::membership(server).members;
        let mut reports = BTreeMap::from_iter(members.into_keys().map(|id| (id, None)));
        let is_in_contact = |id| {
            (server.member())
                .is_some_and(|it| it.membership.lock().contacts.get(&id) == Some(&None))
        };
        for member in survey.members() {
            let is_absent = match &member.report {
                Ok(it) if it.kind == ServerImplementation::Java => true,
                Ok(it) => it.has_metrics() && it.metric("backup_writes").is_none(),
                // A firewall refuses too, and so does a client port that was only assumed.
                Err(ProbeFailure::Refused(_)) => !member.id.is_some_and(is_in_contact),
                Err(_) => false,
            };
            reports.retain(|id, _| !is_absent || member.id != Some(*id));
        }
        for (member, own) in survey.reports() {
            reports.extend(member.id.zip(backup_of(own).cloned().map(Some)));
        }
        reports.remove(&own_id);
        let writer_ids = reports.values().flatten().filter_map(|it| it.writer_id);
        context.peer_writer_ids.lock().extend(writer_ids);
        Peers { own_id, reports }
    }

    /// Whether another member has identified a timeline as this ensemble's.
    pub(super) fn vouch_for(&self, timeline: &Timeline) -> bool {
        let name = Some(timeline.to_string());
        self.reports
            .values()
            .flatten()
            .any(|it| it.timeline == name)
    }

    /// The timelines that other members write without an error.
    pub(super) fn active_timelines(&self) -> impl Iterator<Item = Timeline> {
        let writers = (self.reports.values().flatten()).filter(|it| it.writes && it.is_ready);
        writers.filter_map(|it| it.timeline.as_ref()?.parse().ok())
    }

    /// Whether a member serves the empty tree of a new ensemble.
    pub(super) fn have_no_transaction(&self) -> bool {
        self.reports
            .values()
            .flatten()
            .any(|it| it.is_ready && it.is_empty)
    }

    /// Whether the writer that a checkpoint names is known to have stopped.
    pub(super) fn has_stopped(&self, writer: &str) -> bool {
        writer
            .parse()
            .is_ok_and(|id: i64| match self.reports.get(&id) {
                Some(report) => report.as_ref().is_some_and(|it| !it.writes),
                None => true,
            })
    }

    /// How long this member leaves it to others to continue `timeline`, or to start one. Without `has_log`, writing
    /// may leave a gap.
    pub(super) fn waits(&self, timeline: Option<&Timeline>, has_log: bool) -> i64 {
        let name = timeline.map(Timeline::to_string);
        let (mut unknown, mut unknown_before) = (false, 0);
        for (&id, report) in &self.reports {
            let is_before = id < self.own_id;
            match report {
                // A member with another timeline has another location, such as a local directory.
                Some(it) if !it.may_write || it.timeline.is_some() && it.timeline != name => {}
                Some(it) if it.writes && it.timeline.is_none() => return CANDIDATE_WAITS,
                Some(it) if it.is_ready && it.timeline == name => {
                    let is_better = match timeline.is_some() && it.has_log != has_log {
                        true => it.has_log,
                        false => is_before,
                    };
                    if it.writes || is_better {
                        return CANDIDATE_WAITS;
                    }
                }
                _ => (unknown, unknown_before) = (true, unknown_before + i64::from(is_before)),
            }
        }
        // Members that cannot ask each other must not each start a timeline.
        let stagger = if timeline.is_none() {
            unknown_before
        } else {
            0
        };
        stagger
            + if unknown && !has_log {
                UNKNOWN_WAITS
            } else {
                0
            }
    }
}

/// Returns the server that `backup.member` names, as long as it is a member.
pub(super) fn named(server: &Server) -> Option<i64> {
    match server.config().backup.as_ref()?.archiver {
        BackupWriterChoice::Member(id) => {
            let members = cluster::membership(server).members;
            members.contains_key(&id).then_some(id)
        }
        BackupWriterChoice::Any => None,
    }
}

/// Whether this server may be the writer under the current membership.
pub(super) fn may_write(server: &Server) -> bool {
    let Some(own) = &server.config().ensemble else {
        return true;
    };
    let members = cluster::membership(server).members;
    let logs = |it: &zooid_config::Member| own.observer_logs || it.role != Role::Observer;
    members.get(&own.sid).is_some_and(logs) && named(server).is_none_or(|id| id == own.sid)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ready(timeline: Option<&Timeline>, has_log: bool) -> BackupReport {
        BackupReport {
            timeline: timeline.map(Timeline::to_string),
            may_write: true,
            is_ready: true,
            has_log,
            ..BackupReport::default()
        }
    }

    #[test]
    fn members_that_can_ask_each_other_choose_one_with_the_log() {
        let timeline = Timeline::begin(1);
        for logs in 0..32 {
            let has_log = |id: i64| logs >> id & 1 == 1;
            let chosen = (0..5).filter(|&own_id| {
                let others = (0..5).filter(|id| *id != own_id);
                let reports = others
                    .map(|id| (id, Some(ready(Some(&timeline), has_log(id)))))
                    .collect();
                Peers { own_id, reports }.waits(Some(&timeline), has_log(own_id)) == 0
            });
            assert_eq!(
                Vec::from_iter(chosen),
                [(0..5).find(|id| has_log(*id)).unwrap_or(0)]
            );
        }
    }

    #[test]
    fn a_member_waits_for_an_unknown_one_but_not_for_another_location() {
        let (own, other) = (Timeline::begin(1), Timeline::begin(2));
        let waits = |report, timeline, has_log| {
            let reports = [(1, report)].into();
            Peers { own_id: 2, reports }.waits(timeline, has_log)
        };
        assert_eq!(waits(None, Some(&own), true), 0);
        assert_eq!(waits(None, Some(&own), false), UNKNOWN_WAITS);
        assert_eq!(waits(None, None, true), 1);
        assert_eq!(waits(Some(ready(None, false)), None, true), CANDIDATE_WAITS);
        for timeline in [None, Some(&own)] {
            assert_eq!(waits(Some(ready(Some(&other), true)), timeline, false), 0);
        }
    }
}

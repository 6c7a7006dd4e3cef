//! Acts on the members' data reports: begins and ends recoveries, and decides whether to vote.

mod status;

use std::collections::BTreeSet;

use tracing::{error, info, warn};
use zooid_proto::provenance::{Position, Provenance, RecoveryCause};

use super::{Peer, State};
use crate::boot::{DataOrigin, PeerSettings};
use crate::core::NextRole;
use crate::election::connection_manager::MAX_REDIAL_DELAY_MS;
use crate::io::Effect;
use crate::io::{Proposal, Sid};
use crate::membership::reconfig::header;
use crate::mutations::RepairSafeguard;
use crate::repair::{
    DataReport, DataStatus, DigestTrace, DigestVerdict, Eligibility, VotingEvidence,
};
use crate::storage::store::changes_nodes;

/// The minimum time between two reviews that no event has requested.
const REVIEW_INTERVAL_MS: u64 = 250;

/// The minimum time between two reports that differ only in their positions.
const REPORT_INTERVAL_MS: u64 = 1000;

/// The minimum time between two repairs of a diverged tree while the others serve. A cause that
/// persists would otherwise keep the leader sending snapshots.
const DIVERGENCE_REPAIR_INTERVAL_MS: u64 = 60_000;

/// The state of the rules in this module.
#[derive(Debug, Default)]
pub(super) struct DataMonitor {
    started_at: u64,
    pub(super) next_review: u64,
    next_report: u64,
    /// The last values passed to the driver and to the other members.
    stored: Provenance,
    sent: DataReport,
    /// See [`DataOrigin::max_acknowledged`].
    max_acknowledged: Option<Position>,
    has_served: bool,
    /// Whether a review has seen the current role serve.
    is_service_recorded: bool,
    /// Set once a blank member has waited long enough for the other voters.
    may_found: bool,
    /// See `PeerSettings::awaits_all_voters`.
    awaits_all_voters: bool,
    has_yielded_to_data: bool,
    next_divergence_repair: u64,
    /// The connected servers whose history conflicts with this one.
    conflicting: BTreeSet<Sid>,
    status: DataStatus,
    /// The last zxid of a leader that this member has helped to elect although writes may be lost.
    lost_after: Option<i64>,
}

impl DataMonitor {
    pub(super) fn new(params: &PeerSettings, origin: &DataOrigin, now: u64) -> DataMonitor {
        DataMonitor {
            started_at: now,
            awaits_all_voters: params.awaits_all_voters,
            stored: origin.provenance.clone().unwrap_or_default(),
            max_acknowledged: origin.max_acknowledged,
            ..DataMonitor::default()
        }
    }
}

impl Peer {
    /// Passes on how the tree has compared with the transactions' digests. Call it before each
    /// [`Input::Tick`](crate::Input::Tick), and whenever [`DigestTrace::has_mismatch`] changes.
    pub fn set_digests(&mut self, digests: &DigestTrace) {
        let known = &mut self.core.repair.digests;
        if known != digests {
            let has_changed = known.has_mismatch() != digests.has_mismatch();
            known.clone_from(digests);
            if has_changed {
                self.core.elections.reports.needs_review = true;
                self.run_transitions();
            }
        }
    }

    /// Passes on an early transaction that has changed a node of the tree. Call it after the peer is
    /// created, and before the input that completes a truncation or installation.
    pub fn set_first_write(&mut self, zxid: Option<i64>) {
        self.core.store.set_tree_write(zxid);
        self.core.elections.reports.needs_review = true;
    }

    /// Applies all rules to the current evidence. Each is idempotent.
    pub(super) fn review_data(&mut self) {
        self.core.elections.reports.needs_review = false;
        self.data.next_review = self.core.now + REVIEW_INTERVAL_MS;
        if !self.core.repair.is_enabled || matches!(self.state, State::Stopped) {
            return;
        }
        self.record_commit();
        self.review_headroom();
        if self.is_serving() {
            self.record_service();
        } else if matches!(self.state, State::Leading(_)) {
            // A quorum has compared its history with this one, which its learners now receive.
            self.core.store.provenance.standalone_after = None;
        }
        let mut own = self.core.data_report(self.is_serving());
        self.core.elections.reports.set_own(own.clone());
        let verdict = self.digest_verdict(&own);
        if let Some(cause) = self.find_fault(&own, verdict) {
            self.begin_recovery(cause);
            own = self.core.data_report(false);
            self.core.elections.reports.set_own(own.clone());
        }
        if own.is_serving && own.digests.has_mismatch() != self.data.sent.digests.has_mismatch() {
            let core = &mut self.core;
            core.elections.update_connections(core.now, &mut core.out);
        }
        self.update_eligibility(&own);
        self.check_role(&own);
        self.update_data_status(verdict, own.is_serving);
        self.publish(own);
    }

    /// When a member that abstains must reconsider, even if nothing else happens.
    pub(super) fn review_timeout(&self) -> Option<u64> {
        (self.core.repair.eligibility.abstains()).then_some(self.data.next_review)
    }

    /// Records what the ending role has learned since the last review.
    pub(super) fn record_role_end(&mut self) {
        self.record_commit();
        // UPTODATE can arrive together with the packet that ends the role. After a review, a
        // recovery would be a new one, which must not be ended here.
        let is_unreviewed = self.core.repair.is_enabled && !self.data.is_service_recorded;
        if is_unreviewed && matches!(&self.state, State::Learning(it) if it.is_up_to_date()) {
            self.record_service();
        }
        self.data.is_service_recorded = false;
    }

    /// Records how much of the log is known to be committed.
    fn record_commit(&mut self) {
        let is_serving = self.is_serving();
        let (store, repair) = (&mut self.core.store, &mut self.core.repair);
        if is_serving && repair.is_enabled {
            repair.commit = Some(Position::new(store.current_epoch(), store.applied()));
        }
        if let Some(commit) = repair.commit {
            let zxid = commit.zxid.min(store.logged());
            store.provenance.committed = Position::new(commit.epoch, zxid);
        }
    }

    /// Records what follows from having an established leader's history.
    fn record_service(&mut self) {
        let (core, data) = (&mut self.core, &mut self.data);
        let (sid, epoch, end) = (
            core.params.sid,
            core.store.current_epoch(),
            core.store.end(),
        );
        let provenance = &mut core.store.provenance;
        if let Some(cause) = provenance.recovery.take() {
            info!(sid, cause = cause.name(), "recovery is complete");
            data.status.repairs += u64::from(cause != RecoveryCause::Empty || end > 0);
            if cause == RecoveryCause::Diverged {
                data.next_divergence_repair = core.now + DIVERGENCE_REPAIR_INTERVAL_MS;
            }
        }
        if let Some(zxid) = core.repair.risked_after.take() {
            error!(
                sid,
                zxid = format_args!("0x{zxid:x}"),
                "writes after this zxid may have been lost: a quorum of members had lost data, so the \
                 ensemble continues with the most complete copy"
            );
            data.lost_after = Some(zxid);
        }
        (data.has_served, data.max_acknowledged) = (true, None);
        data.is_service_recorded = true;
        core.repair.has_refused_leader = false;
        provenance.standalone_after = None;
        let voters = core.committed.voters();
        let mut recorded = voters.clone();
        if voters.iter().eq([&sid]) {
            // A sole voter has the only copy until it has a learner, which an edit can make a voter.
            recorded.extend(provenance.voters.iter().flatten());
            if let State::Leading(leader) = &self.state {
                let learners = leader.learners().filter(|(_, it)| it.is_identified());
                recorded.extend(learners.map(|(_, it)| it.sid));
            }
        }
        // On the sole voter's host, a learner's directory would pass for the only copy.
        provenance.voters = Some(recorded).filter(|it| it.len() > 1 || it.contains(&sid));
        (provenance.witnessed).retain(|&other, _| other != sid && voters.contains(&other));

        let reports = &core.elections.reports;
        for (sid, report) in reports.reporting() {
            let theirs = &report.provenance;
            if !report.is_serving || report.position.epoch != epoch || reports.is_conflicting(sid) {
                continue;
            }
            if matches!(&self.state, State::Learning(learner) if learner.leader() == sid) {
                provenance.timeline.adopt(&theirs.timeline);
            }
            // An observer's position may exist only in memory.
            let has_log = theirs.voters.as_ref().is_some_and(|it| it.contains(&sid));
            if has_log && voters.contains(&sid) && !report.tolerates_loss {
                provenance.witnessed.insert(sid, theirs.committed);
            }
        }
    }

    /// The reports of the connected voters whose history does not conflict with this one.
    fn related_voters(&self) -> impl Iterator<Item = (Sid, &DataReport)> {
        let (config, reports) = (&self.core.committed, &self.core.elections.reports);
        let connected = reports.connected();
        connected.filter(|&(sid, _)| config.may_lead(sid) && !reports.is_conflicting(sid))
    }

    fn digest_verdict(&self, own: &DataReport) -> DigestVerdict {
        let serving = self.related_voters().filter(|(_, it)| it.is_serving);
        let all = serving.chain([(self.core.params.sid, own)]);
        let traces: Vec<_> = all.map(|(sid, report)| (sid, &report.digests)).collect();
        match traces.iter().any(|(_, trace)| trace.has_mismatch()) {
            true => own.digests.verdict(&traces, &self.core.committed),
            false => DigestVerdict::Undisputed,
        }
    }

    /// Returns the reason to begin a recovery, if the other members show one.
    fn find_fault(&self, own: &DataReport, verdict: DigestVerdict) -> Option<RecoveryCause> {
        let (core, sid) = (&self.core, self.core.params.sid);
        if let DigestVerdict::Outvoted(zxid) = verdict
            && core.recovery() != Some(RecoveryCause::Diverged)
            && RepairSafeguard::DivergedMemberRecovers.applies()
        {
            error!(
                sid,
                zxid = format_args!("0x{zxid:x}"),
                "this member's tree differs from that of a quorum"
            );
            return Some(RecoveryCause::Diverged);
        }
        if let State::Learning(learner) = &self.state
            && let Some(leader) = core.elections.reports.last_of(learner.leader())
            && leader.supersedes(own)
            && !own.is_empty()
        {
            warn!(
                sid,
                "the quorum's history has abandoned this member's last transactions"
            );
            return Some(RecoveryCause::Diverged);
        }
        if self.is_unused_and_outvoted(own) {
            return Some(RecoveryCause::Diverged);
        }
        let connected = core.elections.reports.connected();
        let voters = connected.filter(|&(sid, _)| core.committed.may_lead(sid));
        voters
            .filter_map(|(_, other)| own.required_recovery(sid, other))
            // A witness can be ahead of a member that has served since its start.
            .find(|&cause| cause != RecoveryCause::Outdated || !self.data.has_served)
    }

    /// Whether this history has committed no write, and never will: a quorum has left it for another.
    fn is_unused_and_outvoted(&self, own: &DataReport) -> bool {
        if own.is_serving || own.is_recovering() || own.has_committed_write() || own.has_fork() {
            return false;
        }
        let (elections, reports) = (&self.core.elections, &self.core.elections.reports);
        let has_left = |sid| {
            let has_given_way = |it: &DataReport| match it.provenance.recovery {
                Some(RecoveryCause::Diverged) => it.first_write.is_none(),
                Some(RecoveryCause::Empty) => it.is_empty() && it.accepted_epoch > 0,
                _ => false,
            };
            reports.is_conflicting(sid) || reports.last_of(sid).is_some_and(has_given_way)
        };
        let mut others = reports.reporting();
        others.any(|(sid, it)| {
            reports.is_conflicting(sid) && (it.is_serving || it.has_committed_write())
        }) && elections.is_quorum(has_left)
            && RepairSafeguard::EmptyEnsembleYields.applies()
    }

    fn begin_recovery(&mut self, cause: RecoveryCause) {
        let core = &mut self.core;
        // A blank learner has claimed nothing yet, and its ACKEPOCH follows the new rules.
        let continues = core.is_blank() && matches!(self.state, State::Learning(_));
        // A member of an unused history may have been wiped before it joined that one.
        let has_whole_log = cause == RecoveryCause::Diverged
            && core.recovery().is_none()
            && core.data_report(false).has_committed_write();
        self.data.max_acknowledged = has_whole_log.then(|| core.data_position());
        core.store.provenance.recovery = Some(cause);
        if !continues {
            self.restart_election("this member must recover its data");
        }
    }

    fn update_eligibility(&mut self, own: &DataReport) {
        let sid = self.core.params.sid;
        let has_new_role = self.core.params.reconfig
            && (self.core.elections).update_proposed_voter(sid, &mut self.core.own_hosts);
        let core = &self.core;
        let (config, reports) = (&core.committed, &core.elections.reports);
        let eligibility = if core.is_observer() && !core.elections.is_voter() {
            Eligibility::Unrestricted
        } else if core.is_blank() && !self.data.may_found {
            self.founding_eligibility()
        } else {
            // A blank report predates its sender's knowledge of this history. Only the next one tells
            // whether that member is wiped too, or has received the history since.
            let is_pending = |sid| reports.last_of(sid).is_some_and(DataReport::is_blank);
            let present = reports.present().filter(|&(sid, _)| !is_pending(sid));
            // An interrupted synchronisation may have acknowledged more.
            let logged = Position::new(core.store.current_epoch(), core.store.end());
            let evidence = VotingEvidence {
                sid,
                reports: present.chain([(sid, own)]).collect(),
                max_acknowledged: self.data.max_acknowledged.map(|max| max.max(logged)),
                is_versioned: config.version() > 0,
                is_uninitialised: core.store.has_lost_data(),
            };
            evidence.eligibility(|sids| config.decides(sids, None))
        };
        self.data.may_found |= !eligibility.abstains();

        let connected = reports.connected().map(|(sid, _)| sid);
        let conflicting: BTreeSet<Sid> =
            connected.filter(|&it| reports.is_conflicting(it)).collect();
        let changed = conflicting.symmetric_difference(&self.data.conflicting);
        let has_changed = has_new_role
            || changed.copied().any(|sid| config.is_voter(sid))
            || eligibility.abstains() != core.repair.eligibility.abstains();
        (self.core.repair.eligibility, self.data.conflicting) = (eligibility, conflicting);
        let is_looking = matches!(self.state, State::Looking);
        if has_changed && (is_looking || !RepairSafeguard::ReportsKeepRoles.applies()) {
            self.restart_election("the other members have reported their data");
        }
    }

    /// A blank member waits a tick for the other voters, because one of them may have data. A server
    /// binds its ports before it loads that data, so one that accepts connections gets `initLimit`.
    fn founding_eligibility(&self) -> Eligibility {
        let core = &self.core;
        let waited_ms = core.now - self.data.started_at;
        let mut voters = core.committed.voters().clone();
        if self.data.awaits_all_voters {
            // The configuration of an emptied member may predate the growth of its ensemble.
            voters.extend(
                core.elections
                    .reports
                    .reporting()
                    .flat_map(|(_, it)| &it.electorate),
            );
        }
        let absent = voters.iter().copied().filter(|&sid| {
            sid != core.params.sid && !core.elections.reports.connected().any(|it| it.0 == sid)
        });
        let is_awaited = |&sid: &Sid| {
            let is_down = core.elections.is_down(sid);
            let ticks = if is_down { 1 } else { core.params.init_limit };
            self.data.awaits_all_voters || waited_ms < core.ticks(ticks)
        };
        let awaited: Vec<Sid> = absent.filter(is_awaited).collect();
        // Voters that a reconfiguration has added are in no list here, but they keep dialling this server.
        let awaits_others =
            core.params.reconfig && waited_ms < MAX_REDIAL_DELAY_MS + REVIEW_INTERVAL_MS;
        match (awaits_others || !awaited.is_empty()) && RepairSafeguard::FoundingWaits.applies() {
            true => Eligibility::Waiting(awaited),
            false => Eligibility::Unrestricted,
        }
    }

    /// Ends or delays a role that the reports rule out.
    fn check_role(&mut self, own: &DataReport) {
        match &self.state {
            State::Learning(learner) if self.data.conflicting.contains(&learner.leader()) => {
                self.restart_election("the leader has another history");
            }
            State::Leading(_) if own.is_serving && own.first_write.is_none() => {
                let has_data = |(_, it): (Sid, &DataReport)| {
                    !it.is_recovering() && own.missing_write(it).is_some()
                };
                if self.related_voters().any(has_data)
                    && !std::mem::replace(&mut self.data.has_yielded_to_data, true)
                {
                    warn!("stepping down: a voter has data, and this ensemble has none");
                    self.restart_election("a voter has data");
                }
            }
            State::Draining(_) if self.core.recovery() == Some(RecoveryCause::Diverged) => {
                let (now, due) = (self.core.now, self.data.next_divergence_repair);
                let others_serve = self.related_voters().any(|(_, it)| it.is_serving);
                self.not_before = match others_serve {
                    true => self.not_before.max(due),
                    false => self.not_before.min(now + REVIEW_INTERVAL_MS),
                };
            }
            _ => {}
        }
    }

    fn restart_election(&mut self, why: &str) {
        if !matches!(self.state, State::Draining(NextRole::Look | NextRole::Stop)) {
            self.core.leave(NextRole::Look, why);
        }
    }

    /// Passes changes to the driver, which stores them, and to the other members.
    fn publish(&mut self, own: DataReport) {
        let (core, data) = (&mut self.core, &mut self.data);
        let (new, old) = (&core.store.provenance, &data.stored);
        if new != old {
            let is_urgent = new.recovery != old.recovery
                || new.voters != old.voters
                || new.standalone_after != old.standalone_after;
            data.stored.clone_from(new);
            core.out.push(Effect::ProvenanceChanged {
                provenance: Box::new(new.clone()),
                is_urgent,
            });
        }
        let summary = |it: &DataReport| {
            let origin = (it.provenance.recovery, it.provenance.standalone_after);
            (
                it.is_serving,
                origin,
                it.digests.has_mismatch(),
                it.headroom,
                it.electorate.clone(),
            )
        };
        // A member with a mismatch keeps serving until the others have reported that zxid.
        let is_awaited = (core.elections.reports.reporting()).any(|(_, it)| {
            own.digests.reaches(&it.digests) && !data.sent.digests.reaches(&it.digests)
        });
        let is_due = core.now >= data.next_report || summary(&own) != summary(&data.sent);
        if own != data.sent && (is_due || is_awaited) {
            core.elections.broadcast_report(core.now, &mut core.out);
            (data.sent, data.next_report) = (own, core.now + REPORT_INTERVAL_MS);
        }
    }
}

/// When the detour began, if `recent` has all of it and it has changed no node.
pub(super) fn unused_detour(provenance: &Provenance, recent: &[Proposal]) -> Option<i64> {
    let first = provenance.standalone_after? + 1;
    let detour = &recent[recent.iter().position(|txn| txn.zxid == first)?..];
    let time_ms = header(&detour[0])?.time_ms;
    (!detour.iter().any(changes_nodes)).then_some(time_ms)
}

//! What the roles ask before they vouch for this member's data or replace it.

use zooid_proto::provenance::{Position, Provenance, RecoveryCause};
use zooid_proto::zxid::{counter, epoch, make};

use super::{NextRole, PeerContext};
use crate::io::Sid;
use crate::master::handlers::MAX_EPOCH;
use crate::mutations::RepairSafeguard;
use crate::repair::{DataReport, DigestTrace, Eligibility};

impl PeerContext {
    pub(crate) fn recovery(&self) -> Option<RecoveryCause> {
        self.store.provenance.recovery
    }

    /// Whether this member has never accepted an epoch, as far as its disk shows.
    pub(crate) fn is_blank(&self) -> bool {
        self.store.end() <= 0 && self.store.accepted_epoch() == 0 && self.recovery().is_none()
    }

    /// Requests that the timeline is published if `zxid` begins an epoch. Until then, readers of the log
    /// would have to judge that boundary by its digests.
    #[inline]
    pub(crate) fn review_if_first(&mut self, zxid: i64) {
        self.elections.reports.needs_review |= counter(zxid) == 1;
    }

    pub(crate) fn is_unused_restore(&self) -> bool {
        self.restored_zxid.is_some() && self.store.current_epoch() == self.startup_epoch
    }

    /// The epoch and zxid that this member's data can vouch for.
    pub(crate) fn data_position(&self) -> Position {
        match self.recovery() {
            Some(RecoveryCause::Diverged) => Position::default(),
            Some(_) if self.store.end() <= 0 => Position::default(),
            _ => Position::new(self.store.current_epoch(), self.store.end()),
        }
    }

    /// Whether this member enters an election without a position. Uninitialised data proves nothing,
    /// but the other voters' reports can.
    pub(crate) fn abstains(&self) -> bool {
        match &self.repair.eligibility {
            Eligibility::Unrestricted => self.store.position() == -1,
            other => other.abstains(),
        }
    }

    /// Whether no DIFF can repair the tree. After serving an empty ensemble, it may be at that
    /// epoch's initial zxid, which is above the transactions that it lacks.
    pub(crate) fn needs_new_tree(&self) -> bool {
        match self.recovery() {
            Some(RecoveryCause::Empty) if self.store.current_epoch() > 0 => true,
            Some(_) if self.store.has_lost_data() => !self.abstains(),
            cause => cause == Some(RecoveryCause::Diverged) || self.repair.is_tree_ahead,
        }
    }

    /// Ends the role, and returns `true`, if the tree may already be beyond the transaction `zxid`,
    /// which a standalone server has then written. The next attempt requests a snapshot.
    #[inline]
    pub(crate) fn refuses_earlier_transaction(&mut self, zxid: i64) -> bool {
        let is_ahead = epoch(zxid) < self.store.provenance.committed.epoch
            && RepairSafeguard::EmptyTreeReplaced.applies();
        if is_ahead {
            self.repair.is_tree_ahead = true;
            self.leave(
                NextRole::Look,
                "the leader's history predates this member's epoch",
            );
        }
        is_ahead
    }

    /// Whether this member's data allows it to take the role for which it was elected.
    pub(crate) fn may_lead(&mut self) -> bool {
        self.recovery() != Some(RecoveryCause::Diverged)
            && self.repair.support(self.data_position())
    }

    /// Records that the driver has discarded all data, because it could not truncate it.
    pub(crate) fn on_data_discarded(&mut self) {
        if self.repair.is_enabled {
            self.store.clear_data_lost();
            self.store.provenance = Provenance::default();
            self.store.provenance.recovery = Some(RecoveryCause::Damaged);
            self.repair.commit = None;
            self.elections.reports.needs_review = true;
        }
    }

    pub(crate) fn data_report(&self, is_serving: bool) -> DataReport {
        let mut provenance = self.store.provenance.clone();
        if self.is_unused_restore() {
            // Separate restores of one point differ only after it, and must not conflict.
            let fork = provenance.timeline.forks().last();
            let stored = std::mem::take(&mut provenance);
            if let Some((last_zxid, _)) = fork {
                if RepairSafeguard::RestoreOriginReported.applies() {
                    provenance.timeline = stored.timeline;
                }
                provenance.timeline.truncate(last_zxid - 1);
                provenance.fork(last_zxid, self.startup_epoch);
            }
            provenance.voters.get_or_insert_default();
            provenance.recovery = stored.recovery;
        }
        // An ensemble has begun, so the other voters must not found one. This is not stored, and ends with its cause.
        if self.repair.has_hidden_data && self.store.current_epoch() == 0 {
            (provenance.witnessed.entry(self.params.sid)).or_insert(Position::new(1, make(1, 0)));
        }
        let adds_voters =
            self.params.reconfig && !self.last_seen().voters().is_subset(self.committed.voters());
        DataReport {
            unused_detour: provenance.standalone_after.and(self.repair.unused_detour),
            provenance,
            position: self.data_position(),
            accepted_epoch: self.store.accepted_epoch(),
            is_serving,
            tolerates_loss: self.repair.tolerates_loss,
            digests: self.repair.digests.clone(),
            headroom: self.headroom,
            electorate: (self.elections.voters().iter().copied())
                .filter(|&sid| self.committed.may_lead(sid) || self.last_seen().may_lead(sid))
                .chain(
                    self.elections
                        .is_proposed_voter()
                        .then_some(self.params.sid),
                )
                .collect(),
            first_write: self.store.first_write(),
            proposal: (adds_voters && !is_serving).then(|| self.last_seen().text()),
        }
    }

    /// Whether the history of `learner` conflicts with this server's. The learner has checked that
    /// against a report that may precede this server's latest transactions.
    pub(crate) fn conflicts_with(&self, learner: Sid) -> bool {
        let reports = &self.elections.reports;
        let own = self.data_report(reports.own().is_some_and(|own| own.is_serving));
        (reports.reporting()).any(|(sid, report)| sid == learner && own.conflicts_with(report))
    }

    /// Whether this voter has data, and has had no chance to compare it with that of `leader`. Another
    /// voter can pass on a vote, and an empty one conflicts with neither history.
    pub(crate) fn awaits_report_of(&self, leader: Sid) -> bool {
        self.repair.is_enabled
            && !self.is_observer()
            && self.data_position().zxid > 0
            && !self.elections.reports.has_heard_from(leader)
            && RepairSafeguard::LeaderHeardFirst.applies()
    }

    /// The lowest epoch of `leader` that this member may accept. A recovering voter may have
    /// promised, and forgotten, any epoch that another voter of that history has accepted.
    pub(crate) fn promised_epoch(&self, leader: Sid) -> i64 {
        let (own, reports) = (self.store.accepted_epoch(), &self.elections.reports);
        if self.recovery().is_none()
            || self.is_observer()
            || !RepairSafeguard::PromisesInherited.applies()
        {
            return own;
        }
        let history = reports.last_of(leader);
        let voters = reports.connected().filter(|&(sid, report)| {
            self.committed.is_voter(sid) && !history.is_some_and(|it| it.conflicts_with(report))
        });
        let epochs = voters.map(|(_, report)| report.accepted_epoch);
        epochs.filter(|&it| it < MAX_EPOCH - 1).fold(own, i64::max)
    }

    /// Ends the role, and returns `true`, if a TRUNC or SNAP at `zxid` from the leader of `epoch`
    /// would discard a transaction that this member knows to be committed.
    pub(crate) fn refuses_to_rewind(&mut self, zxid: i64, leader: Sid, epoch: i64) -> bool {
        let (own, theirs) = (
            self.data_report(false),
            self.elections.reports.last_of(leader),
        );
        let committed = own.provenance.committed;
        let is_tolerated = own.tolerates_loss || theirs.is_some_and(|it| it.tolerates_loss);
        if zxid >= committed.zxid
            || counter(committed.zxid) == 0
            || own.is_empty()
            || is_tolerated && zxid > 0
            || !RepairSafeguard::CommittedKept.applies()
        {
            return false;
        }
        // Java synchronises up to what it has applied, which can trail its commits for a moment.
        self.repair.has_refused_leader = theirs.is_some() || epoch > committed.epoch;
        self.repair.must_withdraw = theirs.is_none() && epoch > committed.epoch;
        let why = format!(
            "server {leader} has the history only up to 0x{zxid:x}, but 0x{:x} is committed",
            committed.zxid
        );
        self.leave(NextRole::Look, why);
        true
    }

    /// Updates the provenance after a TRUNC or SNAP has changed the data.
    pub(crate) fn on_data_replaced(&mut self, leader: Sid) {
        // The leader has continued neither a separate restore nor a history that was given up.
        if self.is_unused_restore() || self.recovery() == Some(RecoveryCause::Diverged) {
            self.store.provenance.timeline = Default::default();
            self.store.provenance.committed = Position::default();
        }
        let end = self.store.end();
        let provenance = &mut self.store.provenance;
        if let Some(report) = self.elections.reports.last_of(leader) {
            provenance.timeline.adopt(&report.provenance.timeline);
        }
        provenance.timeline.truncate(end);
        provenance.standalone_after = None;
        let committed = provenance.committed.zxid;
        if committed > end || provenance.timeline.has_abandoned(committed) {
            provenance.committed = Position::default();
        }
        self.repair.commit = None;
        self.repair.is_tree_ahead = false;
        self.repair.digests = DigestTrace::default();
        self.elections.reports.needs_review = true;
    }
}

//! What a member tells the others about its data, and when two such reports conflict.

use std::collections::BTreeSet;

use zooid_proto::provenance::{Position, Provenance, RecoveryCause};
use zooid_proto::zxid::{counter, make};
use zooid_proto::{JuteError, Reader, Writer};

use super::digests::DigestTrace;
use crate::io::Sid;
use crate::mutations::RepairSafeguard;
use crate::storage::headroom::HeadroomReport;

/// Starts a report, either as a frame of its own or at the end of a notification.
const MAGIC: [u8; 4] = *b"ZDR1";

/// The state of one member's data.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DataReport {
    /// What the sender has recorded.
    pub provenance: Provenance,
    /// What it would vote with.
    pub position: Position,
    /// Its `acceptedEpoch`.
    pub accepted_epoch: i64,
    /// Whether it is an established leader, or up to date with one.
    pub is_serving: bool,
    /// Whether its settings allow committed transactions to be lost.
    pub(crate) tolerates_loss: bool,
    pub(crate) digests: DigestTrace,
    pub(crate) headroom: HeadroomReport,
    /// The voters of its committed and its proposed membership, and itself if another's proposal adds it.
    pub electorate: BTreeSet<Sid>,
    /// An early transaction that has changed a node. A history without one is *unused*.
    pub first_write: Option<i64>,
    /// A proposed membership that adds voters, while the sender has no leader.
    pub proposal: Option<String>,
    /// When its detour began (Unix ms), if that is known to have only opened and closed sessions.
    pub(crate) unused_detour: Option<i64>,
}

/// The `first_write` of a history that may have changed a node at any point.
pub(crate) const UNKNOWN_WRITE: i64 = i64::MAX;

impl DataReport {
    pub(crate) fn is_empty(&self) -> bool {
        self.position.zxid <= 0
    }

    pub(crate) fn is_recovering(&self) -> bool {
        self.provenance.recovery.is_some()
    }

    /// Whether the member has never accepted an epoch, and knows of no other member's history.
    pub(crate) fn is_blank(&self) -> bool {
        self.is_empty() && self.accepted_epoch == 0 && !self.is_recovering()
    }

    /// The highest zxid that the member knows to be committed, whether or not it still has it.
    pub(crate) fn recorded_commit(&self) -> i64 {
        let known = &self.provenance;
        // A diverged member has given its history up.
        if self.tolerates_loss || known.recovery == Some(RecoveryCause::Diverged) {
            return 0;
        }
        let witnessed = known.witnessed.values().map(|it| it.zxid);
        witnessed.fold(known.committed.zxid, i64::max)
    }

    /// Whether the data lacks the commit `zxid`, and no operator has given it up with a fork.
    pub(crate) fn lacks(&self, zxid: i64) -> bool {
        let timeline = &self.provenance.timeline;
        // An epoch's initial zxid is no transaction.
        let is_entered = counter(zxid) == 0 && zxid <= make(self.position.epoch, 0);
        (self.position.zxid < zxid || timeline.has_abandoned(zxid))
            && !(self.is_chosen() || is_entered || timeline.is_superseded(zxid))
    }

    /// The recovery that the report of another voter requires of this member, `sid`, if any.
    pub fn required_recovery(&self, sid: Sid, other: &DataReport) -> Option<RecoveryCause> {
        if self.is_recovering() {
            None
        } else if self.is_blank() {
            let has_history = other.position > Position::default()
                || other.is_recovering()
                || other.recorded_commit() > 0;
            (has_history && RepairSafeguard::EmptyMemberRecovers.applies())
                .then_some(RecoveryCause::Empty)
        } else if self.gives_way_to(other) {
            Some(match self.is_empty() {
                true => RecoveryCause::Empty,
                false => RecoveryCause::Diverged,
            })
        } else {
            let is_outdated = self.is_outdated_for(sid, other) && !self.conflicts_with(other);
            (is_outdated && RepairSafeguard::WitnessedPosition.applies())
                .then_some(RecoveryCause::Outdated)
        }
    }

    /// A transaction that `other` has committed, and that this history is too unused to contain.
    pub(crate) fn missing_write(&self, other: &DataReport) -> Option<i64> {
        let committed = other.provenance.committed.zxid;
        // Only a standalone server writes in epoch 0, and it commits whatever it logs.
        let known = committed.max(other.recorded_commit()).max(make(1, 0));
        match self.first_write {
            _ if !RepairSafeguard::EmptyEnsembleYields.applies() => None,
            _ if self.is_empty() && counter(committed) != 0 => Some(committed),
            Some(_) => None,
            // The previous release counts the commit of the initial policy as a write, which an unused history can contain too.
            None => (other.first_write).filter(|&zxid| zxid <= known && !self.shares(other, zxid)),
        }
    }

    /// Whether this history is known to contain the transaction `zxid` of `other`.
    fn shares(&self, other: &DataReport, zxid: i64) -> bool {
        let timeline = &self.provenance.timeline;
        self.position.zxid >= zxid
            && timeline.shares_epoch(&other.provenance.timeline, zxid)
            && !timeline.has_abandoned(zxid)
            && !self.conflicts_with(other)
    }

    /// Whether this history is unused, and stands in the way of another one. Only sessions are lost
    /// with it. A fork is an operator's choice, even without a node.
    pub(crate) fn gives_way_to(&self, other: &DataReport) -> bool {
        let is_past = |zxid| {
            self.position.zxid >= zxid
                || self.position.epoch > other.position.epoch && !other.is_empty()
                || self.has_entered_epoch_without(other.provenance.committed)
                || self.conflicts_with(other)
        };
        // Of two detours from one zxid, a used one prevails, or else the earlier.
        let has_better_twin = self.unused_detour > other.unused_detour
            && self.provenance.standalone_after == other.provenance.standalone_after
            && !other.is_recovering()
            && self.conflicts_only_in_detour(other);
        has_better_twin
            || (self.is_empty() || !self.has_fork())
                && self.missing_write(other).is_some_and(is_past)
    }

    fn conflicts_only_in_detour(&self, other: &DataReport) -> bool {
        let mut before = self.provenance.timeline.clone();
        before.truncate(self.provenance.standalone_after.unwrap_or(i64::MAX));
        self.conflicts_with(other) && !before.conflicts_with(&other.provenance.timeline)
    }

    /// Whether the data comes from a restore or recovery, and no quorum has served it yet.
    pub(crate) fn is_chosen(&self) -> bool {
        self.has_fork() && self.provenance.is_unreplicated() && !self.is_recovering()
    }

    pub(crate) fn has_fork(&self) -> bool {
        self.provenance.timeline.forks().next().is_some()
    }

    /// Whether a change of a node may be committed, as far as this member knows.
    pub(crate) fn has_committed_write(&self) -> bool {
        let committed = self.provenance.committed;
        // Under Java, it has recorded nothing.
        let is_unrecorded = committed.epoch < self.position.epoch;
        (self.first_write)
            .is_some_and(|zxid| zxid <= committed.zxid || zxid == UNKNOWN_WRITE || is_unrecorded)
    }

    /// Whether `witness` has seen this report's member, `sid`, at a later position that it should have kept.
    pub(crate) fn is_outdated_for(&self, sid: Sid, witness: &DataReport) -> bool {
        let witnessed = witness.provenance.witnessed.get(&sid);
        witnessed.is_some_and(|&seen| self.position < seen) && !self.tolerates_loss
    }

    /// Whether the reports prove that neither history continues the other. They need not be from the
    /// same moment.
    pub fn conflicts_with(&self, other: &DataReport) -> bool {
        if self.is_empty() || other.is_empty() {
            return false;
        }
        let (ours, theirs) = (&self.provenance.timeline, &other.provenance.timeline);
        if ours.conflicts_with(theirs) && RepairSafeguard::FingerprintsCompared.applies() {
            return true;
        }
        let either = |test: fn(&Self, &Self) -> bool| test(self, other) || test(other, self);
        !either(Self::supersedes)
            && (either(Self::lacks_commits_of) && RepairSafeguard::CommitsCompared.applies()
                || either(Self::has_detour_from) && RepairSafeguard::DetourCompared.applies())
    }

    /// Whether a quorum serves a restore or recovery that has abandoned the commits of `other`.
    pub fn supersedes(&self, other: &DataReport) -> bool {
        let timeline = &self.provenance.timeline;
        self.is_serving
            && timeline.is_superseded(other.provenance.committed.zxid)
            && !timeline.conflicts_with(&other.provenance.timeline)
    }

    fn lacks_commits_of(&self, other: &DataReport) -> bool {
        let (timeline, theirs) = (&self.provenance.timeline, &other.provenance);
        if self.tolerates_loss || other.tolerates_loss {
            return timeline.begins_after(theirs.committed.zxid)
                || timeline.is_superseded(theirs.committed.zxid);
        }
        timeline.has_abandoned(theirs.committed.zxid)
            || timeline.has_abandoned_part_of(&theirs.timeline)
            || self.has_entered_epoch_without(theirs.committed)
    }

    /// Every epoch begins with all transactions that earlier epochs have committed.
    fn has_entered_epoch_without(&self, committed: Position) -> bool {
        counter(committed.zxid) != 0
            && self.position.epoch > committed.epoch
            && self.position.zxid < committed.zxid
    }

    /// Whether this member as a standalone server has assigned zxids that a leader has passed.
    fn has_detour_from(&self, other: &DataReport) -> bool {
        let start = self.provenance.standalone_after;
        // An epoch that this member had entered too is no conflict, because it has no transaction. A
        // serving member may pass the start before its next report.
        let has_passed = |zxid| {
            zxid < other.position.zxid
                || self.position.epoch < other.position.epoch
                || other.is_serving
        };
        start.is_some_and(|zxid| zxid < self.position.zxid && has_passed(zxid))
            && other.provenance.standalone_after != start
            && !other.provenance.is_unreplicated()
    }

    /// Appends the report to an election frame, and updates the frame's length.
    pub(crate) fn append_to(&self, frame: &mut Vec<u8>) {
        let to = &mut Writer::for_network(frame);
        to.raw(&MAGIC);
        self.provenance.encode(to);
        self.position.encode(to);
        to.i64(self.accepted_epoch);
        to.bool(self.is_serving);
        to.bool(self.tolerates_loss);
        self.digests.encode(to);
        self.headroom.encode(to);
        to.count(Some(self.electorate.len()));
        self.electorate.iter().for_each(|&sid| to.i64(sid));
        to.i64(self.first_write.unwrap_or(0));
        to.buf(self.proposal.as_deref().map(str::as_bytes));
        to.i64(self.unused_detour.unwrap_or(0));
        to.i64(self.headroom.own.measured_tree_bytes.cast_signed());
        // Reserved.
        to.raw(&[0; 16]);
        let length = frame.len() as u32 - 4;
        frame[..4].copy_from_slice(&length.to_be_bytes());
    }

    /// Decodes bytes for which [`is_report`] holds. Further bytes are left to later releases.
    pub(crate) fn decode(bytes: &[u8]) -> Result<DataReport, JuteError> {
        let from = &mut Reader::new(bytes);
        from.take(MAGIC.len())?;
        let mut report = DataReport {
            provenance: Provenance::decode(from)?,
            position: Position::decode(from)?,
            accepted_epoch: from.i64()?,
            is_serving: from.bool()?,
            tolerates_loss: from.bool()?,
            digests: DigestTrace::decode(from)?,
            headroom: HeadroomReport::decode(from)?,
            electorate: (0..from.count()?.unwrap_or(0))
                .map(|_| from.i64())
                .collect::<Result<_, _>>()?,
            first_write: Some(from.i64()?).filter(|&zxid| zxid > 0),
            proposal: from.buf()?.map(|it| String::from_utf8_lossy(&it).into()),
            unused_detour: Some(from.i64()?).filter(|&ms| ms != 0),
        };
        report.headroom.own.measured_tree_bytes = from.i64()?.cast_unsigned();
        Ok(report)
    }
}

pub(crate) fn is_report(bytes: &[u8]) -> bool {
    bytes.starts_with(&MAGIC)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unused_history_does_not_give_way_to_its_own_copy() {
        let history = |first_txn: &[u8], first_write| {
            let mut report = DataReport {
                position: Position::new(1, make(1, 3)),
                first_write,
                ..DataReport::default()
            };
            report.provenance.committed = report.position;
            (report.provenance.timeline).observe(0, make(1, 1), first_txn);
            report
        };
        let (unused, write) = (history(b"one", None), Some(make(1, 2)));
        assert!(!unused.gives_way_to(&history(b"one", write)));
        assert!(unused.gives_way_to(&history(b"other", write)));
    }

    #[test]
    fn trailers_1_to_3_follow_the_base_report() {
        let trailer =
            b"\0\0\0\x02\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x07\0\0\0\x01\0\0\0\x02\0\0\0\x01m\0\0\0\0\0\0\0\x09";
        let second = b"\0\0\0\0\0\0\x01\0";
        let third = &[0; 16];
        let mut report = DataReport {
            electorate: [1, 7].into(),
            first_write: Some(0x1_0000_0002),
            proposal: Some("m".into()),
            unused_detour: Some(9),
            ..DataReport::default()
        };
        report.headroom.own.measured_tree_bytes = 256;
        let mut frame = vec![0; 4];
        report.append_to(&mut frame);
        let released = frame[4..]
            .strip_suffix(third)
            .unwrap()
            .strip_suffix(second)
            .unwrap()
            .strip_suffix(trailer)
            .unwrap();
        let later = [released, trailer, second, third, b"more"].concat();
        assert_eq!(DataReport::decode(&later).unwrap(), report);
        assert!(DataReport::decode(released).is_err());
    }
}

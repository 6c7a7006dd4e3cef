//! What a member tells the others about its data, and when two such reports conflict.

use zooid_proto::provenance::{Position, Provenance};
use zooid_proto::zxid::{counter, make};
use zooid_proto::{JuteError, Reader, Writer};

use super::digests::DigestTrace;
use crate::headroom::HeadroomReport;
use crate::io::Sid;
use crate::mutations::RepairSafeguard;

/// Starts a report, either as a frame of its own or at the end of a notification.
const MAGIC: [u8; 4] = *b"ZDR1";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct DataReport {
    pub(crate) provenance: Provenance,
    /// What the sender would vote with.
    pub(crate) position: Position,
    pub(crate) accepted_epoch: i64,
    /// Whether the sender is an established leader, or up to date with one.
    pub(crate) is_serving: bool,
    /// Whether the sender's settings allow committed transactions to be lost.
    pub(crate) tolerates_loss: bool,
    pub(crate) digests: DigestTrace,
    pub(crate) headroom: HeadroomReport,
}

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

    /// Whether `witness` has seen this report's member, `sid`, at a later position that it should have kept.
    pub(crate) fn is_outdated_for(&self, sid: Sid, witness: &DataReport) -> bool {
        let witnessed = witness.provenance.witnessed.get(&sid);
        witnessed.is_some_and(|&seen| self.position < seen) && !self.tolerates_loss
    }

    /// Whether the reports prove that neither history continues the other. They need not be from the
    /// same moment.
    pub(crate) fn conflicts_with(&self, other: &DataReport) -> bool {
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
    pub(crate) fn supersedes(&self, other: &DataReport) -> bool {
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
    pub(crate) fn has_entered_epoch_without(&self, committed: Position) -> bool {
        counter(committed.zxid) != 0
            && self.position.epoch > committed.epoch
            && self.position.zxid < committed.zxid
    }

    /// Whether this member as a standalone server has assigned zxids that a leader has passed.
    fn has_detour_from(&self, other: &DataReport) -> bool {
        let start = self.provenance.standalone_after;
        // A later epoch has begun without these writes, even if it has no transaction yet. A serving
        // member may pass that zxid before its next report.
        let reached = match RepairSafeguard::IdleEpochCompared.applies() {
            true => other.position.zxid.max(make(other.position.epoch, 0)),
            false => other.position.zxid,
        };
        let has_passed = |zxid| zxid < reached || other.is_serving;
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
        let length = frame.len() as u32 - 4;
        frame[..4].copy_from_slice(&length.to_be_bytes());
    }

    /// Decodes bytes for which [`is_report`] holds. Further bytes are left to later releases.
    pub(crate) fn decode(bytes: &[u8]) -> Result<DataReport, JuteError> {
        let from = &mut Reader::new(bytes);
        from.take(MAGIC.len())?;
        Ok(DataReport {
            provenance: Provenance::decode(from)?,
            position: Position::decode(from)?,
            accepted_epoch: from.i64()?,
            is_serving: from.bool()?,
            tolerates_loss: from.bool()?,
            digests: DigestTrace::decode(from)?,
            headroom: HeadroomReport::decode(from)?,
        })
    }
}

pub(crate) fn is_report(bytes: &[u8]) -> bool {
    bytes.starts_with(&MAGIC)
}

//! Describes a member, and decides whether a position in a backup belongs to its history.

use std::collections::BTreeSet;

use zooid_proto::zxid::{counter, make};

use crate::lineage::{HistoryPosition, TxnFingerprint, is_renewal};
use crate::names::{EpochHistory, Timeline};

/// The settings of one process.
#[derive(Debug, Clone, Copy)]
pub struct ArchiverOptions {
    pub interval_ms: i64,
    pub snapshot_interval_ms: i64,
    /// A positive random number that identifies the checkpoints of this process. A clone has the same member names.
    pub writer_id: i64,
}

/// A member or standalone server at one moment.
#[derive(Debug, Clone, Default)]
pub struct BackupMember {
    /// Its name in a checkpoint.
    pub name: String,
    pub is_standalone: bool,
    /// Whether `backup.member` and its role allow it to write.
    pub may_write: bool,
    /// Whether no other server may write: it is standalone, or `backup.member` names it.
    pub is_only_writer: bool,
    /// How many of the members that may write have a lower ID.
    pub rank: i64,
    /// The names of the other members to which it is connected.
    pub connected: BTreeSet<String>,
    pub committed: i64,
    /// The first zxid of the current epoch. Until the next transaction, only the leader reports it as committed.
    pub epoch_start: i64,
    /// The last transaction up to `committed`, if that is known.
    pub last_transaction: Option<i64>,
    /// The first transaction in the log.
    pub first_logged: Option<i64>,
    pub history: EpochHistory,
    /// The timeline from which its data was restored.
    pub restored_from: Option<Timeline>,
    /// How often a snapshot has replaced its tree.
    pub state_replacements: u64,
}

/// How a position in a backup relates to a member's history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Relation {
    /// The member's history contains it, and can continue its timeline.
    Own,
    /// It is another ensemble's, was abandoned, or precedes a fork. The member must not continue its timeline.
    Foreign,
    /// The member has no evidence either way. Another member may have.
    Unknown,
    /// It is beyond the member's last commit: the member lags, or the histories differ.
    Ahead,
}

impl Relation {
    /// Whether nothing speaks against the position being in the member's history.
    pub(super) fn may_be_own(self) -> bool {
        matches!(self, Relation::Own | Relation::Unknown)
    }

    /// Returns what this relation means for a member that has all commits of its ensemble. It does not lag, so a position
    /// that is still ahead is another ensemble's.
    pub(super) fn after_catching_up(self) -> Relation {
        match self {
            Relation::Ahead => Relation::Foreign,
            relation => relation,
        }
    }
}

impl BackupMember {
    /// Returns the transaction with which a new timeline begins: the member's last one, unless a fork has followed it.
    pub(super) fn first_transaction_of(&self, timeline: &Timeline) -> Option<i64> {
        let last = self.last_transaction?;
        // The transaction is the member's own, so only the checks for forks and abandoned zxids can reject it.
        let is_logged = Some(true);
        let relation = self.relation(timeline, last, &self.history, is_logged);
        (relation == Relation::Own).then_some(last)
    }

    /// Returns the fingerprint to look up in the local log. Returns `None` if the position has none, or lies beyond the last commit.
    /// There the log proves nothing, because the next leader may truncate it.
    pub(super) fn comparable_fingerprint(
        &self,
        position: HistoryPosition,
    ) -> Option<TxnFingerprint> {
        if position.zxid > self.committed {
            return None;
        }
        position.fingerprint
    }

    /// Whether the log has the transactions after `zxid`: there are none, or it begins no later than the next one.
    pub(super) fn has_log_after(&self, zxid: i64) -> bool {
        zxid >= self.committed
            || self
                .first_logged
                .is_some_and(|first| first <= self.history.successor(zxid))
    }

    /// Compares a zxid of a timeline with this history. `theirs` is the timeline's epoch history. `is_logged` says whether the
    /// local log has the same transaction at that zxid. It is `None` if there was nothing to compare: the position has no
    /// fingerprint, or the committed local log lacks that zxid.
    pub(super) fn relation(
        &self,
        timeline: &Timeline,
        zxid: i64,
        theirs: &EpochHistory,
        is_logged: Option<bool>,
    ) -> Relation {
        // Restored or recovered data never continues its source timeline, whose ensemble may still be running.
        let is_source_of_restore = self.restored_from.as_ref() == Some(timeline);
        let precedes_recorded_fork = self.history.forks().any(|(_, epoch)| zxid < make(epoch, 0));
        let has_forked =
            is_source_of_restore || precedes_recorded_fork || is_renewal(zxid, self.committed);
        if has_forked || self.history.has_abandoned(zxid) {
            return Relation::Foreign;
        }
        // A follower in an idle epoch has not committed the epoch start, but a leader's checkpoint with it is not ahead.
        if zxid > self.committed.max(self.epoch_start) {
            return Relation::Ahead;
        }
        // `zxid` is not ahead, yet it is a transaction after the member's last one, so the member has entered a later epoch
        // without it. `has_abandoned` misses that while the epoch is idle, because only a first transaction is recorded.
        let is_transaction = counter(zxid) > 0;
        let is_skipped = is_transaction && self.last_transaction.is_some_and(|last| last < zxid);
        // The local log is the best evidence. Without it, evidence against the position outweighs evidence for it.
        match is_logged {
            Some(true) => Relation::Own,
            Some(false) => Relation::Foreign,
            // The newest epoch that both know began with different transactions.
            None if self.history.conflicts_with(theirs) => Relation::Foreign,
            None if is_skipped => Relation::Foreign,
            None if self.has_epoch_of(zxid, theirs) => Relation::Own,
            None => Relation::Unknown,
        }
    }

    /// Whether the epoch histories show that a position outside the log is in this history: its epoch began with the same
    /// transaction in both, or it is an epoch start that follows the same fork with no transaction in between.
    fn has_epoch_of(&self, zxid: i64, theirs: &EpochHistory) -> bool {
        // A standalone server holds no elections, so its clones stay in its epoch. A shared epoch is then accepted only if a gap
        // will follow `zxid`, so that no restore replays this server's log on top of a clone's.
        let is_epoch_conclusive = !self.is_standalone || !self.has_log_after(zxid);
        (is_epoch_conclusive && self.history.shares_epoch(theirs, zxid))
            || self.history.shares_fork(theirs, zxid)
    }
}

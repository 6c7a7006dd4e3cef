//! What a server records about the origin and completeness of its data.

use std::collections::{BTreeMap, BTreeSet};

use crate::timeline::Timeline;
use crate::zxid;
use crate::{JuteError, Reader, Writer};

/// A zxid with the epoch in which a server held it. Positions are ordered as votes are.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Position {
    /// `currentEpoch`.
    pub epoch: i64,
    /// The last transaction.
    pub zxid: i64,
}

impl Position {
    /// Creates a position.
    pub fn new(epoch: i64, zxid: i64) -> Position {
        Position { epoch, zxid }
    }

    /// Appends both numbers.
    pub fn encode(&self, to: &mut Writer<'_>) {
        to.i64(self.epoch);
        to.i64(self.zxid);
    }

    /// Reads the result of [`Position::encode`].
    pub fn decode(from: &mut Reader<'_>) -> Result<Position, JuteError> {
        Ok(Position::new(from.i64()?, from.i64()?))
    }
}

/// Why a member cannot show that its data is complete and correct.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum RecoveryCause {
    /// It has no data, but the ensemble has a history.
    Empty = 1,
    /// Its files were missing or corrupt.
    Damaged = 2,
    /// Another member has seen it at a later position.
    Outdated = 3,
    /// Its tree differs from that of a quorum.
    Diverged = 4,
    /// It has been in a quorum under Java, and has no log. Nothing shows how much is missing.
    MissingLog = 5,
}

impl RecoveryCause {
    /// The name in logs, metrics and status reports.
    pub fn name(self) -> &'static str {
        match self {
            RecoveryCause::Empty => "empty",
            RecoveryCause::Damaged => "damaged",
            RecoveryCause::Outdated => "outdated",
            RecoveryCause::Diverged => "diverged",
            RecoveryCause::MissingLog => "missing_log",
        }
    }

    fn from_code(code: i32) -> Option<RecoveryCause> {
        match code {
            0 => None,
            1 => Some(RecoveryCause::Empty),
            3 => Some(RecoveryCause::Outdated),
            4 => Some(RecoveryCause::Diverged),
            5 => Some(RecoveryCause::MissingLog),
            // A cause from a later release still means that the data is incomplete.
            _ => Some(RecoveryCause::Damaged),
        }
    }
}

/// The facts that a server stores beside its data and reports to other members.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Provenance {
    /// The identity of the history.
    pub timeline: Timeline,
    /// A transaction that is known to be committed, and the last epoch in which the server served.
    pub committed: Position,
    /// The voters of that epoch, if they are known. Data that was never replicated has none.
    pub voters: Option<BTreeSet<i64>>,
    /// The zxid after which a standalone server has continued a member's data.
    pub standalone_after: Option<i64>,
    /// Set until the member has an established leader's history.
    pub recovery: Option<RecoveryCause>,
    /// The durable position that each other voter has reported.
    pub witnessed: BTreeMap<i64, Position>,
}

impl Provenance {
    /// Whether the data is known to have had no voters since it was created, restored or recovered.
    pub fn is_unreplicated(&self) -> bool {
        self.voters.as_ref().is_some_and(BTreeSet::is_empty)
    }

    /// Whether the server has served in `epoch` or later, and knows of no committed transaction.
    pub fn has_served_empty(&self, epoch: i64) -> bool {
        self.committed.zxid == 0 && self.committed.epoch >= epoch.max(1)
    }

    /// Records that a standalone server continues the data after `last_zxid`.
    pub fn serve_alone(&mut self, last_zxid: i64) {
        self.timeline.truncate(last_zxid);
        self.committed.epoch = self.committed.epoch.max(zxid::epoch(last_zxid));
        if self.standalone_after.is_none() && !self.voters.get_or_insert_default().is_empty() {
            self.standalone_after = Some(last_zxid);
        }
    }

    /// Records that an operator continues the history after `last_zxid` in `epoch`.
    pub fn fork(&mut self, last_zxid: i64, epoch: i64) {
        let mut timeline = std::mem::take(&mut self.timeline);
        timeline.truncate(last_zxid);
        timeline.record_fork(last_zxid, epoch);
        *self = Provenance {
            timeline,
            committed: Position::new(epoch, last_zxid),
            voters: Some(BTreeSet::new()),
            ..Provenance::default()
        };
    }

    /// Appends the encoding that members store and exchange.
    pub fn encode(&self, to: &mut Writer<'_>) {
        self.timeline.encode(to);
        self.committed.encode(to);
        to.count(self.voters.as_ref().map(BTreeSet::len));
        self.voters.iter().flatten().for_each(|&sid| to.i64(sid));
        to.i64(self.standalone_after.unwrap_or(-1));
        to.i32(self.recovery.map_or(0, |cause| cause as i32));
        to.count(Some(self.witnessed.len()));
        for (&sid, position) in &self.witnessed {
            to.i64(sid);
            position.encode(to);
        }
    }

    /// Reads the result of [`Provenance::encode`].
    pub fn decode(from: &mut Reader<'_>) -> Result<Provenance, JuteError> {
        Ok(Provenance {
            timeline: Timeline::decode(from)?,
            committed: Position::decode(from)?,
            voters: (from.count()?)
                .map(|count| (0..count).map(|_| from.i64()).collect())
                .transpose()?,
            standalone_after: Some(from.i64()?).filter(|&zxid| zxid >= 0),
            recovery: RecoveryCause::from_code(from.i32()?),
            witnessed: (0..from.count()?.unwrap_or(0))
                .map(|_| Ok((from.i64()?, Position::decode(from)?)))
                .collect::<Result<_, JuteError>>()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_causes_keep_their_stored_numbers() {
        for (code, name) in [
            (1, "empty"),
            (2, "damaged"),
            (3, "outdated"),
            (4, "diverged"),
            (5, "missing_log"),
        ] {
            let cause = RecoveryCause::from_code(code).unwrap();
            assert_eq!((cause as i32, cause.name()), (code, name));
        }
        assert_eq!(RecoveryCause::from_code(6), Some(RecoveryCause::Damaged));
    }
}

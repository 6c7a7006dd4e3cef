//! Compares the members' trees at equal zxids.
//!
//! Each transaction carries its leader's digest. A member records the difference between that and its
//! own, which rarely changes, so a few ranges describe its digest after every transaction.

use std::collections::BTreeSet;

use zooid_proto::{JuteError, Reader, Writer};

use crate::io::Sid;
use crate::membership::quorum::QuorumVerifier;

/// The ranges kept: the earliest since the last match, which all members see, and the newest.
const MAX_RANGES: usize = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct DigestRange {
    first: i64,
    last: i64,
    difference: i64,
}

/// How a member's digests have differed from those in the transactions that it applied.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DigestTrace {
    ranges: Vec<DigestRange>,
}

/// How a member's tree compares with those of the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DigestVerdict {
    Undisputed,
    Disputed,
    /// A quorum had the same, other tree at this zxid.
    Outvoted(i64),
}

impl DigestTrace {
    /// Records the tree's digest after the transaction `zxid`, which carried `expected`.
    #[inline]
    pub fn record(&mut self, zxid: i64, expected: i64, found: i64) {
        let difference = found.wrapping_sub(expected);
        match self.ranges.last_mut() {
            Some(range) if range.difference == difference => range.last = zxid,
            _ => self.begin_range(zxid, difference),
        }
    }

    #[cold]
    fn begin_range(&mut self, zxid: i64, difference: i64) {
        let kept = if difference == 0 { 0 } else { MAX_RANGES - 1 };
        self.ranges.truncate(kept);
        self.ranges.push(DigestRange {
            first: zxid,
            last: zxid,
            difference,
        });
    }

    /// Whether the last digest differed from the transaction's.
    #[inline]
    pub fn has_mismatch(&self) -> bool {
        (self.ranges.last()).is_some_and(|range| range.difference != 0)
    }

    /// Whether this trace extends to the first mismatch of `other`.
    pub(crate) fn reaches(&self, other: &DigestTrace) -> bool {
        let mismatch = other.ranges.iter().find(|range| range.difference != 0);
        self.ranges.last().map(|range| range.last) >= mismatch.map(|range| range.first)
    }

    fn difference_at(&self, zxid: i64) -> Option<i64> {
        let mut ranges = self.ranges.iter();
        let range = ranges.find(|range| (range.first..=range.last).contains(&zxid));
        range.map(|range| range.difference)
    }

    /// Decides at the newest zxid at which a quorum of `traces`, which include this one, agrees.
    pub(crate) fn verdict(
        &self,
        traces: &[(Sid, &DigestTrace)],
        config: &QuorumVerifier,
    ) -> DigestVerdict {
        let ranges = traces.iter().flat_map(|(_, trace)| &trace.ranges);
        let zxids: BTreeSet<i64> = ranges.map(|range| range.last).collect();
        let mut is_disputed = false;
        for &zxid in zxids.iter().rev() {
            let Some(own) = self.difference_at(zxid) else {
                continue;
            };
            let known = || traces.iter().filter_map(|(_, it)| it.difference_at(zxid));
            let majority = known().find(|&difference| {
                let agrees = |it: &&(Sid, &DigestTrace)| {
                    config.is_voter(it.0) && it.1.difference_at(zxid) == Some(difference)
                };
                let sids: BTreeSet<Sid> = traces.iter().filter(agrees).map(|it| it.0).collect();
                config.decides(&sids, None)
            });
            match majority {
                Some(majority) if majority != own => return DigestVerdict::Outvoted(zxid),
                Some(_) => break,
                None => is_disputed |= known().any(|difference| difference != 0),
            }
        }
        match is_disputed {
            true => DigestVerdict::Disputed,
            false => DigestVerdict::Undisputed,
        }
    }

    pub(super) fn encode(&self, to: &mut Writer<'_>) {
        to.count(Some(self.ranges.len()));
        for range in &self.ranges {
            to.i64(range.first);
            to.i64(range.last);
            to.i64(range.difference);
        }
    }

    pub(super) fn decode(from: &mut Reader<'_>) -> Result<DigestTrace, JuteError> {
        let mut ranges = Vec::new();
        for _ in 0..from.count()?.unwrap_or(0) {
            ranges.truncate(MAX_RANGES - 1);
            ranges.push(DigestRange {
                first: from.i64()?,
                last: from.i64()?,
                difference: from.i64()?,
            });
        }
        Ok(DigestTrace { ranges })
    }
}

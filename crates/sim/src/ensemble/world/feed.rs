//! Compares each server's commit feed with the committed history.
//!
//! - H1: a reader receives every committed transaction in order, or a gap that covers it.
//! - H2: a reader receives no gap where the log is complete.
//!
//! One reader is slow and starts in the past, so the purges and repairs of the run overtake it. They
//! rarely remove just the end of an epoch, so other readers meet that on a copy of the files.

use std::sync::Arc;

use zooid_node::ConnWaker;
use zooid_node::feed::{CommitFeedReader, Event};
use zooid_proto::txn::{LogEntry, Txn};
use zooid_proto::zxid::counter;
use zooid_store::FileSystem;
use zooid_store::tail::{LogRangeItem, LogRangeReader};
use zooid_zab::Proposal;

use super::{Simulation, serving};
use crate::dice::{SimRng, hash};
use crate::ensemble::history::HistoryId;
use crate::ensemble::volume::Volume;

const FEED: u64 = 0xFEED;

/// The most events that a reader takes in one turn, which bounds the cost of a run.
const MAX_EVENTS_PER_TURN: u64 = 128;

/// A reader of one server's feed.
pub(super) struct FeedChecker {
    reader: CommitFeedReader,
    /// The history up to the reader's position.
    received: HistoryId,
    /// The feed's count of state replacements when the reader started.
    replacements: u64,
}

/// The simulator polls its readers.
pub(super) struct NoopWaker;

impl ConnWaker for NoopWaker {
    fn wake(&self) {}
}

impl Simulation {
    /// Gives the readers of a server's feed a turn.
    pub(super) fn read_feed(&mut self, s: usize) {
        let dice = &mut SimRng::new(hash(self.plan.seed, self.now_us, s as u64), FEED);
        let result = match dice.once_in(6) {
            true => self.read_across_removed_logs(s, dice),
            false => self.read_slowly(s, dice),
        };
        if let Err(error) = result {
            self.fail(format!("server {}: {error}", s + 1));
        }
    }

    /// Continues the slow reader, or starts one at a snapshot or after a recent transaction.
    fn read_slowly(&mut self, s: usize, dice: &mut SimRng) -> Result<(), String> {
        let volume = self.servers[s].disk.volume.clone();
        let process = self.process(s);
        let (served, replacements) = (process.served, process.shared.feed.snapshots());
        // As in the change stream, a replaced state ends a reader. So does the loss of its history.
        let current = process.feed.take().filter(|feed| {
            feed.replacements == replacements && self.histories.contains(served, feed.received)
        });
        let current = current.or_else(|| {
            let snapshots = volume.dirs.snapshots(&volume.files).unwrap_or_default();
            let mut starts: Vec<i64> = snapshots.iter().map(|file| file.zxid).collect();
            starts.push(self.zxid_before(served, dice.below(MAX_EVENTS_PER_TURN)));
            self.start_reader(s, &volume, dice.of(&starts))
        });
        let Some(mut feed) = current else {
            return Ok(());
        };
        let max_events = dice.of(&[1, 16, MAX_EVENTS_PER_TURN]);
        if self.check_events(s, &volume, &mut feed, max_events)? && !dice.once_in(4) {
            self.process(s).feed = Some(feed);
        }
        Ok(())
    }

    /// Reads up to a log that begins an epoch. Its predecessor is lost, or purged during the read.
    fn read_across_removed_logs(&mut self, s: usize, dice: &mut SimRng) -> Result<(), String> {
        // The feed buffers nothing without a reader, so the next one must read the log.
        self.process(s).feed = None;
        let volume = &self.servers[s].disk.volume;
        let logs = volume.dirs.logs(&volume.files).unwrap_or_default();
        let mut starts: Vec<usize> = (1..logs.len()).collect();
        starts.retain(|&at| counter(logs[at].zxid) == 1);
        if starts.is_empty() {
            return Ok(());
        }
        let (mut copy, older) = (volume.image(), &logs[..dice.of(&starts)]);
        let (last, served) = (&older[older.len() - 1], self.process(s).served);
        let after = self.zxid_before(self.histories.upto(served, last.zxid), 2);
        let Some(mut feed) = self.start_reader(s, &copy, after) else {
            return Ok(());
        };
        let is_lost = dice.once_in(2);
        copy.is_damaged |= is_lost;
        if !is_lost && !self.check_events(s, &copy, &mut feed, 1)? {
            return Ok(());
        }
        for log in older.iter().filter(|log| !is_lost || *log == last) {
            copy.files.remove(&log.path).expect("the disk is good");
        }
        self.count_coverage("a feed that lacks the end of an epoch");
        self.check_events(s, &copy, &mut feed, 4).map(drop)
    }

    /// The zxid that precedes the last `count` transactions of a history.
    fn zxid_before(&self, chain: HistoryId, count: u64) -> i64 {
        let length = self.histories.length(chain).saturating_sub(count);
        self.histories.last(self.histories.prefix(chain, length))
    }

    fn start_reader(&self, s: usize, volume: &Volume, after: i64) -> Option<FeedChecker> {
        let process = (self.servers[s].process.as_ref()).filter(|it| serving(it.role))?;
        let (files, dirs) = (Arc::new(volume.files.clone()), volume.dirs.clone());
        let (shared, wake) = (&process.shared, Box::new(NoopWaker));
        Some(FeedChecker {
            reader: CommitFeedReader::new(shared, files, dirs, Some(after), false, wake),
            received: self.histories.upto(process.served, after),
            replacements: shared.feed.snapshots(),
        })
    }

    /// Checks the next events, up to a gap. Returns whether the reader can continue.
    fn check_events(
        &mut self,
        s: usize,
        volume: &Volume,
        feed: &mut FeedChecker,
        max_events: u64,
    ) -> Result<bool, String> {
        let served = self.process(s).served;
        let committed = self.histories.txns_after(served, feed.received);
        let mut committed = committed.iter();
        for _ in 0..max_events {
            match feed.reader.next_event() {
                Ok(None) => break,
                Ok(Some(Event::LogClosed { .. })) => {}
                Ok(Some(Event::Transaction(append))) => {
                    let txn = Proposal {
                        zxid: append.zxid,
                        bytes: append.payload,
                    };
                    let expected = committed.next();
                    if expected == Some(&txn) {
                        feed.received = self.histories.extend(feed.received, &txn);
                    } else if volume.is_damaged && self.is_gap_undetectable(s, &txn) {
                        return Ok(false);
                    } else {
                        return Err(format!(
                            "H1: the feed delivered zxid {:x} after {}, but the next commit is {:x?}",
                            txn.zxid,
                            self.histories.tail(feed.received, 2),
                            expected.map(|txn| txn.zxid)
                        ));
                    }
                }
                Ok(Some(Event::Gap { after, upto })) => {
                    self.count_coverage("a gap in the feed");
                    // A rejected write has no digest, so a gap shows only at the next other transaction.
                    let rest = committed.as_slice();
                    let proof = rest.iter().position(|txn| !is_rejected_write(txn));
                    let next = &rest[..proof.map_or(rest.len(), |at| at + 1)];
                    if !next.is_empty()
                        && is_logged(volume, after)
                        && next.iter().all(|txn| is_logged(volume, txn.zxid))
                        && !self.looks_like_gap(s, next)
                    {
                        return Err(format!(
                            "H2: the feed reported a gap after zxid {after:x}, but the log continues"
                        ));
                    }
                    feed.received = self.histories.upto(served, upto);
                    break;
                }
                Err(_) if volume.is_damaged => return Ok(false),
                Err(error) => {
                    return Err(format!("H2: the feed cannot read intact files: {error}"));
                }
            }
        }
        Ok(true)
    }

    /// Whether `txns` begin an unrecorded epoch, and end with a diverged leader's digest. The files are then
    /// like those of a log that lacks a write.
    fn looks_like_gap(&mut self, s: usize, txns: &[Proposal]) -> bool {
        let (served, last) = (self.process(s).served, &txns[txns.len() - 1]);
        let history = self.histories.upto(served, last.zxid);
        self.histories.is_misstated(history) && self.is_gap_undetectable(s, &txns[0])
    }

    /// Whether `txn` begins an epoch whose preceding transaction the server has not recorded. A fault
    /// that removes a log without leaving a snapshot in its place may then go unnoticed.
    fn is_gap_undetectable(&mut self, s: usize, txn: &Proposal) -> bool {
        let provenance = self.process(s).shared.provenance.latest();
        let timeline = provenance.unwrap_or_default().timeline;
        let previous = timeline.predecessor(txn.zxid, &txn.bytes);
        counter(txn.zxid) == 1 && previous.is_none_or(|zxid| counter(zxid) == 0)
    }
}

fn is_rejected_write(txn: &Proposal) -> bool {
    LogEntry::decode(&txn.bytes).is_ok_and(|entry| matches!(entry.txn, Txn::Error { .. }))
}

fn is_logged(volume: &Volume, zxid: i64) -> bool {
    LogRangeReader::open(&volume.files, &volume.dirs, zxid - 1, zxid).is_ok_and(|mut log| {
        let found = log.next_found(&volume.files);
        matches!(found, Ok(Some(LogRangeItem::Transaction { .. })))
    })
}

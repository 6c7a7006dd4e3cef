//! Merges partitions back into whole transactions in source order.
//!
//! Each partition holds its changes in order, with checkpoints that say up to which zxid it is complete. Changes
//! up to the lowest of the latest checkpoints can be released.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use zooid_link::Change;
use zooid_link::map::is_within;
use zooid_model::id::HexId;

use crate::message::{ChangeMessage, Message, Position};
use crate::topic::OffsetRange;

/// The memory that a change takes without its path and data.
const CHANGE_OVERHEAD_BYTES: usize = 400;
/// A batch takes no further transaction after this size, so that it usually fits into one multi.
const MAX_BATCH_BYTES: usize = 256 << 10;

/// The reason why the messages do not continue from the cursor, so that a full sync is needed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Discontinuity {
    #[error("some messages were removed by compaction, or by retention")]
    Gap,
    #[error("a new tree was written")]
    Tree,
}

/// The read state of one partition.
#[derive(Debug, Default)]
pub(crate) struct Partition {
    pub(crate) topic: String,
    pub(crate) partition: i32,
    /// The next offset.
    pub(crate) next: i64,
    /// A full sync has read up to this offset, so gaps before it are expected.
    pub(crate) known_until: i64,
    /// The producer's index of the next message, if known; see [`Checkpoint::index`](crate::message::Checkpoint::index).
    pub(crate) next_index: Option<u64>,
    /// The first offset that was skipped since the last checkpoint.
    pub(crate) gap: Option<i64>,
    /// The ID of the tree that its changes follow.
    pub(crate) tree: i64,
    /// The zxid of its last checkpoint.
    pub(crate) checkpoint_zxid: i64,
    /// The subtrees that an earlier topic also holds. Their changes are taken from there.
    pub(crate) excluded_subtrees: Vec<String>,
    /// The last released change. It is per partition, because two topics can use one position for different
    /// changes.
    pub(crate) last: Position,
    pub(crate) queue: VecDeque<(i64, ChangeMessage)>,
}

/// The cursor of a Kafka link, as stored in its state.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Cursor {
    pub(crate) at: HexId,
    pub(crate) topics: BTreeMap<String, TopicCursor>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct TopicCursor {
    pub(crate) tree: i64,
    /// The next offset of each partition.
    pub(crate) next: Vec<i64>,
}

/// Whole transactions with the same origins.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Batch {
    pub(crate) changes: Vec<Change>,
    pub(crate) origins: Vec<String>,
}

#[derive(Debug)]
pub(crate) struct PartitionMerger {
    parts: Vec<Partition>,
    /// The last released transaction.
    last: i64,
    /// The size of all queues.
    buffered: usize,
}

impl PartitionMerger {
    /// Starts after the transaction `last_zxid`.
    pub(crate) fn new(mut parts: Vec<Partition>, last_zxid: i64) -> PartitionMerger {
        for part in &mut parts {
            part.last = Position {
                zxid: last_zxid,
                index: u32::MAX,
            };
        }
        PartitionMerger {
            parts,
            last: last_zxid,
            buffered: 0,
        }
    }

    /// Returns the unread ranges of a topic.
    pub(crate) fn ranges(&self, topic: &str) -> Vec<OffsetRange> {
        let parts = self.parts.iter().filter(|part| part.topic == topic);
        let ranges = parts.map(|part| OffsetRange {
            partition: part.partition,
            from: part.next,
            to: i64::MAX,
        });
        ranges.collect()
    }

    pub(crate) fn push(
        &mut self,
        topic: &str,
        partition: i32,
        offset: i64,
        message: Option<Message>,
    ) -> Result<(), Discontinuity> {
        let found = |part: &&mut Partition| part.partition == partition && part.topic == topic;
        let Some(part) = self.parts.iter_mut().find(found) else {
            return Ok(());
        };
        if offset != part.next && offset > part.known_until {
            // Transaction markers take offsets too. The next checkpoint shows whether messages were
            // lost, and no later change is released before it.
            part.next_index.ok_or(Discontinuity::Gap)?;
            part.gap.get_or_insert(part.next);
        }
        if let Some(Message::Checkpoint(mark)) = &message
            && part.gap.take().is_some()
            && mark.index != part.next_index
        {
            return Err(Discontinuity::Gap);
        }
        if offset >= part.known_until {
            part.next_index = next_index(part.next_index, message.as_ref());
        }
        part.next = offset + 1;
        match message {
            Some(Message::Checkpoint(mark)) if mark.tree != part.tree => {
                return Err(Discontinuity::Tree);
            }
            Some(Message::Checkpoint(mark)) => {
                part.checkpoint_zxid = part.checkpoint_zxid.max(mark.zxid)
            }
            Some(Message::Change(message)) if message.is_state => return Err(Discontinuity::Tree),
            Some(Message::Change(message)) if !is_in(&message, &part.excluded_subtrees) => {
                self.buffered += size(&message);
                part.queue.push_back((offset, message));
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns the zxid up to which all partitions are complete.
    pub(crate) fn last_zxid(&self) -> i64 {
        self.parts
            .iter()
            .map(|part| part.checkpoint_zxid)
            .min()
            .unwrap_or(0)
    }

    /// Returns the partitions of a topic to pause so that about `limit` bytes are buffered. `paused` are those
    /// paused now. The partitions that lag most are never paused.
    pub(crate) fn pauses(&self, topic: &str, paused: &[i32], limit: usize) -> Vec<i32> {
        if self.buffered < limit / 2 {
            return Vec::new();
        }
        let (last_zxid, is_full) = (self.last_zxid(), self.buffered > limit);
        let parts = self.parts.iter().filter(|part| {
            let is_ahead = part.topic == topic && part.checkpoint_zxid > last_zxid;
            is_ahead && (is_full || paused.contains(&part.partition))
        });
        parts.map(|part| part.partition).collect()
    }

    /// Releases whole transactions with about `limit` changes, or `None` if none is complete.
    pub(crate) fn take(&mut self, limit: usize) -> Option<Batch> {
        let last_zxid = self.last_zxid();
        let (mut batch, mut bytes): (Option<Batch>, usize) = (None, 0);
        loop {
            let fronts = self.parts.iter().enumerate().filter_map(|(at, part)| {
                let (_, message) = part.queue.front()?;
                Some((message.position, at))
            });
            let Some((position, at)) = fronts
                .min()
                .filter(|(position, _)| position.zxid <= last_zxid)
            else {
                return batch;
            };
            let is_new = position.zxid != self.last;
            if let (Some(batch), Some((_, message))) = (&batch, self.parts[at].queue.front())
                && is_new
                && (batch.changes.len() >= limit
                    || bytes >= MAX_BATCH_BYTES
                    || batch.origins != message.origins)
            {
                break;
            }
            let part = &mut self.parts[at];
            let Some((_, message)) = part.queue.pop_front() else {
                return batch;
            };
            self.buffered -= size(&message);
            // Two instances may have written the same change.
            if position <= part.last {
                continue;
            }
            part.last = position;
            self.last = self.last.max(position.zxid);
            bytes += size(&message);
            let batch = batch.get_or_insert_with(|| Batch {
                changes: Vec::with_capacity(limit),
                origins: message.origins.clone(),
            });
            batch.changes.push(message.change);
        }
        batch
    }

    /// Returns the [`Cursor`] after the released changes.
    pub(crate) fn cursor(&self) -> Value {
        let mut offsets = BTreeMap::<String, TopicCursor>::new();
        for part in &self.parts {
            let next = part.queue.front().map_or(part.next, |(offset, _)| *offset);
            let topic = offsets.entry(part.topic.clone()).or_default();
            topic.tree = part.tree;
            topic.next.push(part.gap.map_or(next, |gap| gap.min(next)));
        }
        let fronts = self.parts.iter().filter_map(|part| part.queue.front());
        let is_done =
            fronts.map(|(_, message)| message.position.zxid).min() > Some(self.last_zxid());
        let at = if is_done || self.buffered == 0 {
            self.last_zxid()
        } else {
            self.last
        };
        let cursor = Cursor {
            at: HexId(at),
            topics: offsets,
        };
        serde_json::to_value(cursor).expect("all map keys are strings")
    }
}

/// Returns the producer's index of the message that follows `message`, whose own index is `index`.
pub(crate) fn next_index(index: Option<u64>, message: Option<&Message>) -> Option<u64> {
    match message {
        Some(Message::Checkpoint(mark)) => mark.index?.checked_add(1),
        _ => index?.checked_add(1),
    }
}

/// Returns whether a change is within one of `roots`.
pub(crate) fn is_in(message: &ChangeMessage, roots: &[String]) -> bool {
    roots
        .iter()
        .any(|root| is_within(&message.change.path, root))
}

fn size(message: &ChangeMessage) -> usize {
    let data = message.change.data.as_ref().map_or(0, Vec::len);
    CHANGE_OVERHEAD_BYTES + message.change.path.len() + data
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::Checkpoint;
    use serde_json::json;
    use zooid_link::Kind;

    fn merge(partitions: i32) -> PartitionMerger {
        let part = |partition| Partition {
            topic: "t".to_owned(),
            partition,
            tree: 1,
            ..Partition::default()
        };
        PartitionMerger::new((0..partitions).map(part).collect(), 0)
    }

    fn change(zxid: i64, index: u32) -> Message {
        let change = Change {
            zxid,
            time: 0,
            session: 0,
            kind: Kind::Delete,
            path: format!("/{zxid}.{index}"),
            mode: None,
            acl: None,
            data: None,
        };
        let position = Position { zxid, index };
        Message::Change(ChangeMessage {
            parent_counter: 0,
            position,
            is_state: false,
            origins: Vec::new(),
            change,
        })
    }

    fn mark(place: i64) -> Message {
        Message::Checkpoint(Checkpoint {
            zxid: place,
            tree: 1,
            ..Checkpoint::default()
        })
    }

    fn fill(merge: &mut PartitionMerger, partition: i32, messages: Vec<Message>) {
        for message in messages {
            let next = merge.parts[usize::try_from(partition).expect("it is small")].next;
            merge
                .push("t", partition, next, Some(message))
                .expect("nothing is missing");
        }
    }

    fn paths(batch: Option<Batch>) -> Vec<String> {
        let changes = batch.into_iter().flat_map(|batch| batch.changes);
        changes.map(|change| change.path).collect()
    }

    #[test]
    fn changes_come_in_the_order_of_the_source() {
        let mut merge = merge(2);
        fill(
            &mut merge,
            0,
            vec![change(1, 1), change(3, 2), change(4, 1), mark(3)],
        );
        assert_eq!(merge.take(9), None);
        fill(&mut merge, 1, vec![change(2, 1), change(3, 1), mark(2)]);
        assert_eq!(paths(merge.take(9)), ["/1.1", "/2.1"]);
        // Transaction 3 is complete only when both checkpoints cover it.
        assert_eq!(merge.take(9), None);
        assert_eq!(
            merge.cursor(),
            json!({"at": "0x2", "topics": {"t": {"tree": 1, "next": [1, 1]}}})
        );
        fill(&mut merge, 1, vec![mark(3)]);
        assert_eq!(paths(merge.take(1)), ["/3.1", "/3.2"]);
        // A change that precedes a checkpoint in its partition can follow that checkpoint's zxid.
        assert_eq!(
            merge.cursor(),
            json!({"at": "0x3", "topics": {"t": {"tree": 1, "next": [2, 4]}}})
        );
    }

    #[test]
    fn duplicates_are_released_once() {
        let mut merge = merge(1);
        fill(
            &mut merge,
            0,
            vec![
                change(1, 1),
                change(2, 1),
                change(1, 1),
                change(2, 1),
                change(3, 1),
                mark(3),
            ],
        );
        let mut all = Vec::new();
        while let Some(batch) = merge.take(1) {
            all.extend(paths(Some(batch)));
        }
        assert_eq!(all, ["/1.1", "/2.1", "/3.1"]);
        assert_eq!(merge.buffered, 0);
    }

    #[test]
    fn topics_share_a_transaction() {
        let part = |topic: &str, others: &[&str]| Partition {
            topic: topic.to_owned(),
            tree: 1,
            excluded_subtrees: others.iter().map(|&root| root.to_owned()).collect(),
            ..Partition::default()
        };
        let message = |path: &str| match change(5, 1) {
            Message::Change(mut message) => {
                path.clone_into(&mut message.change.path);
                Message::Change(message)
            }
            mark @ Message::Checkpoint(_) => mark,
        };
        let mut merge = PartitionMerger::new(vec![part("app", &[]), part("jobs", &["/app"])], 0);
        // Each topic sees a part of the transaction, and both parts can have the same index.
        for (topic, offset, message) in [
            ("app", 0, message("/app/e")),
            ("app", 1, mark(5)),
            ("jobs", 0, message("/jobs/e")),
            ("jobs", 1, message("/app/e")),
            ("jobs", 2, mark(5)),
        ] {
            let pushed = merge.push(topic, 0, offset, Some(message));
            assert_eq!(pushed, Ok(()));
        }
        assert_eq!(paths(merge.take(9)), ["/app/e", "/jobs/e"]);
        assert_eq!((merge.take(9), merge.buffered), (None, 0));
    }

    #[test]
    fn the_slowest_partition_is_never_paused() {
        let mut merge = merge(3);
        fill(&mut merge, 0, vec![change(1, 1), change(9, 1), mark(9)]);
        fill(&mut merge, 1, vec![change(2, 1), mark(2)]);
        let limit = 2 * CHANGE_OVERHEAD_BYTES;
        assert_eq!(merge.pauses("t", &[], limit), [0, 1]);
        // Partition 2 is now far ahead, and partition 1 lags most.
        fill(&mut merge, 2, vec![change(8, 1), mark(8)]);
        assert_eq!(merge.pauses("t", &[0, 1], limit), [0, 2]);
        assert_eq!(merge.pauses("t", &[0], 5 * CHANGE_OVERHEAD_BYTES), [0]);
        assert!(
            merge
                .pauses("t", &[0, 2], 100 * CHANGE_OVERHEAD_BYTES)
                .is_empty()
        );
    }

    #[test]
    fn large_changes_do_not_share_a_batch() {
        let mut merge = merge(1);
        for zxid in [1, 2] {
            if let Message::Change(mut message) = change(zxid, 1) {
                message.change.data = Some(vec![0; MAX_BATCH_BYTES]);
                fill(&mut merge, 0, vec![Message::Change(message)]);
            }
        }
        fill(&mut merge, 0, vec![mark(2)]);
        assert!(merge.buffered > 2 * MAX_BATCH_BYTES);
        assert_eq!(paths(merge.take(9)), ["/1.1"]);
        assert_eq!(paths(merge.take(9)), ["/2.1"]);
    }

    #[test]
    fn skipped_offsets_are_a_gap_only_if_messages_are_missing() {
        let mark = |place, index| {
            Some(Message::Checkpoint(Checkpoint {
                zxid: place,
                tree: 1,
                index: Some(index),
                ..Checkpoint::default()
            }))
        };
        let mut merge = merge(1);
        assert_eq!(merge.push("t", 0, 0, mark(0, 100)), Ok(()));
        // Offset 1 is a transaction marker.
        assert_eq!(merge.push("t", 0, 2, Some(change(1, 1))), Ok(()));
        assert_eq!(merge.take(9), None);
        assert_eq!(
            merge.cursor()["topics"]["t"]["next"],
            json!([1]),
            "a restart checks the gap again"
        );
        assert_eq!(merge.push("t", 0, 4, mark(1, 102)), Ok(()));
        assert_eq!(paths(merge.take(9)), ["/1.1"]);
        // Offset 5 was a change.
        assert_eq!(merge.push("t", 0, 6, Some(change(3, 1))), Ok(()));
        assert_eq!(merge.push("t", 0, 7, mark(3, 105)), Err(Discontinuity::Gap));
    }

    #[test]
    fn a_gap_and_a_new_tree_are_noticed() {
        let mut merge = merge(1);
        merge.parts[0].known_until = 5;
        assert_eq!(merge.push("t", 0, 4, Some(change(1, 1))), Ok(()));
        assert_eq!(
            merge.push("t", 0, 7, Some(change(2, 1))),
            Err(Discontinuity::Gap)
        );
        let other = Message::Checkpoint(Checkpoint {
            zxid: 3,
            tree: 2,
            ..Checkpoint::default()
        });
        assert_eq!(merge.push("t", 0, 5, Some(other)), Err(Discontinuity::Tree));
    }
}

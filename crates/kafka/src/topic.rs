//! Creates topics, and reads their metadata and messages.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use anyhow::{Context as _, bail};

use crate::client::{Kafka, RETRY_INTERVAL, TopicSettings};
use crate::message::{Checkpoint, Message, Position};
use crate::reader::{Polled, Reader};

/// A node holds up to 1 MiB, and its message adds headers and a key.
const MAX_MESSAGE_BYTES: &str = "2097152";
/// The number of messages that the first read of a partition's tail covers.
const TAIL_WINDOW: i64 = 2_000;

/// The settings of a new topic, unless `--topic-config` overrides them. Kafka compacts only closed
/// segments, which by default hold 1 GiB or 7 days, and every full sync reads them all.
const DEFAULT_CONFIG: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("max.message.bytes", MAX_MESSAGE_BYTES),
    ("segment.bytes", "67108864"),
    ("segment.ms", "21600000"),
];
/// The interval at which a producer checks that its topic still exists.
const EXISTENCE_INTERVAL: Duration = Duration::from_secs(5);

/// The properties of an existing topic that its producer must respect.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct TopicProperties {
    /// The number of partitions in use.
    pub(crate) partitions: i32,
    pub(crate) max_message_bytes: usize,
    /// Whether the topic is known to accept timestamps of any age.
    pub(crate) accepts_old_timestamps: bool,
}

/// A half-open range of offsets in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct OffsetRange {
    pub(crate) partition: i32,
    pub(crate) from: i64,
    pub(crate) to: i64,
}

/// The tail of a partition.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct PartitionTail {
    pub(crate) checkpoint: Option<Checkpoint>,
    /// The changes after the last checkpoint's zxid.
    pub(crate) after_checkpoint: VecDeque<Position>,
    /// Set if the partition ends within a tree.
    pub(crate) is_in_tree: bool,
    /// Set if stale changes follow newer ones, which only a new tree can repair.
    pub(crate) is_stale: bool,
}

impl PartitionTail {
    /// Returns the position of the last change.
    pub(crate) fn last(&self) -> Position {
        let marked = Position {
            zxid: self.checkpoint.as_ref().map_or(0, |mark| mark.zxid),
            index: u32::MAX,
        };
        self.after_checkpoint
            .back()
            .map_or(marked, |last| marked.max(*last))
    }
}

/// Creates the topic if it is missing, and returns its layout.
pub(crate) async fn prepare(
    kafka: &Kafka,
    topic: &str,
    settings: &TopicSettings,
) -> anyhow::Result<TopicProperties> {
    let partitions = match kafka.partitions(topic).await? {
        Some(partitions) => partitions,
        None => {
            let mut settings = settings.clone();
            let defaults = DEFAULT_CONFIG.map(|(key, value)| (key.to_owned(), value.to_owned()));
            settings.config.splice(..0, defaults);
            // A topic whose deletion is in progress has no partitions but still blocks the name, so this retries both.
            let partitions = loop {
                kafka.create_topic(topic, settings.clone()).await?;
                match kafka.partitions(topic).await? {
                    Some(partitions) => break partitions,
                    None => tokio::time::sleep(RETRY_INTERVAL).await,
                }
            };
            tracing::info!(topic, "created the topic");
            partitions
        }
    };
    let config = kafka.topic_config(topic).await?;
    // `kafka-acls --producer --consumer` does not grant DescribeConfigs.
    if config.is_empty() {
        tracing::warn!(
            topic,
            "no DescribeConfigs permission; make sure that the topic has cleanup.policy=compact"
        );
    }
    let setting = |name: &str| config.get(name).cloned().unwrap_or_default();
    if let Some(why) = retention_problem(setting) {
        tracing::warn!(
            "{topic} can lose nodes because of {why}: set cleanup.policy=compact (kafka-configs.sh --alter \
             --entity-type topics --entity-name {topic} --add-config cleanup.policy=compact)"
        );
    }
    let limit = setting("max.message.bytes").parse().unwrap_or(usize::MAX);
    let ranges = ranges(kafka, topic, partitions).await?;
    let tails = tails(kafka, topic, &ranges).await?;
    Ok(TopicProperties {
        partitions: used(&tails),
        max_message_bytes: limit,
        accepts_old_timestamps: accepts_old_timestamps(setting),
    })
}

/// Kafka 3.6 introduced the first setting, and 4.0 removed the second.
fn accepts_old_timestamps(setting: impl Fn(&str) -> String) -> bool {
    let limits = [
        "message.timestamp.before.max.ms",
        "message.timestamp.difference.max.ms",
    ];
    let limits = limits.map(|name| setting(name).parse::<i64>().ok());
    limits.into_iter().flatten().min() == Some(i64::MAX)
}

/// Completes once the topic has been deleted.
pub(crate) async fn deleted(kafka: &Kafka, topic: &str) -> anyhow::Result<()> {
    // A broker that has just started may briefly not know the topic.
    let mut misses = 0;
    while misses < 2 {
        tokio::time::sleep(EXISTENCE_INTERVAL).await;
        misses = match kafka.partitions(topic).await? {
            Some(_) => 0,
            None => misses + 1,
        };
    }
    Ok(())
}

/// Returns the number of partitions in use. Those added later stay empty, so that no path changes partition.
fn used(tails: &[PartitionTail]) -> i32 {
    let all = i32::try_from(tails.len()).unwrap_or(i32::MAX);
    let mark = tails.iter().find_map(|end| end.checkpoint.as_ref());
    mark.map_or(all, |mark| mark.partitions.min(all)).max(1)
}

/// Returns the settings by which a topic would lose existing nodes.
fn retention_problem(setting: impl Fn(&str) -> String) -> Option<String> {
    let policy = setting("cleanup.policy");
    if !policy.split(',').any(|word| word.trim() == "delete") {
        return None;
    }
    let limit = |name: &str| {
        let value = setting(name);
        (!value.is_empty() && value != "-1").then(|| format!("{name}={value}"))
    };
    let limits: Vec<String> = ["retention.ms", "retention.bytes"]
        .into_iter()
        .filter_map(limit)
        .collect();
    (!limits.is_empty()).then(|| format!("cleanup.policy={policy} and {}", limits.join(", ")))
}

/// Returns the current offsets of each partition.
pub(crate) async fn ranges(
    kafka: &Kafka,
    topic: &str,
    partitions: i32,
) -> anyhow::Result<Vec<OffsetRange>> {
    let offsets = kafka.offsets(topic, partitions).await?;
    Ok(offsets
        .into_iter()
        .zip(0..)
        .map(|((from, to), partition)| OffsetRange {
            partition,
            from,
            to,
        })
        .collect())
}

/// Returns a reader that starts at the beginning of each range.
pub(crate) fn reader(kafka: &Kafka, topic: &str, ranges: &[OffsetRange]) -> anyhow::Result<Reader> {
    let offsets = ranges.iter().map(|range| (range.partition, range.from));
    Reader::new(kafka, topic, offsets)
}

/// Passes each message in `ranges` to `each`, after its partition and offset.
pub(crate) async fn read(
    kafka: &Kafka,
    topic: &str,
    ranges: &[OffsetRange],
    mut each: impl FnMut(i32, i64, Message) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let ranges: Vec<OffsetRange> = ranges
        .iter()
        .filter(|range| range.from < range.to)
        .copied()
        .collect();
    if ranges.is_empty() {
        return Ok(());
    }
    let mut left: HashMap<i32, i64> = ranges
        .iter()
        .map(|range| (range.partition, range.to))
        .collect();
    let mut reader = reader(kafka, topic, &ranges)?;
    while !left.is_empty() {
        let messages = match reader.poll(Vec::new()).await? {
            Polled::Messages(messages) => messages,
            Polled::Idle(positions) => {
                // The last offsets of a range may be transaction markers, or retention may have removed all of them.
                let partitions = left.keys().max().map_or(0, |last| last + 1);
                for now in self::ranges(kafka, topic, partitions).await? {
                    let next = positions
                        .get(&now.partition)
                        .map_or(now.from, |at| now.from.max(*at));
                    left.retain(|partition, end| *partition != now.partition || next < *end);
                }
                continue;
            }
        };
        for fetched in messages {
            let Some(end) = left.get(&fetched.partition).copied() else {
                continue;
            };
            if fetched.offset < end
                && let Some(message) = fetched.message
            {
                each(fetched.partition, fetched.offset, message)?;
            }
            if fetched.offset + 1 >= end {
                left.remove(&fetched.partition);
            }
        }
    }
    Ok(())
}

/// Reads the tail of each partition.
pub(crate) async fn tails(
    kafka: &Kafka,
    topic: &str,
    ranges: &[OffsetRange],
) -> anyhow::Result<Vec<PartitionTail>> {
    let mut tails: Vec<PartitionTail> = ranges.iter().map(|_| PartitionTail::default()).collect();
    let mut open = ranges.to_vec();
    let mut window = TAIL_WINDOW;
    while !open.is_empty() {
        let parts = open.iter().map(|range| OffsetRange {
            from: range.from.max(range.to - window),
            ..*range
        });
        let parts: Vec<OffsetRange> = parts.collect();
        let mut found: HashMap<i32, Vec<TailMessage>> = HashMap::new();
        read(kafka, topic, &parts, |partition, _, message| {
            found.entry(partition).or_default().push(match message {
                Message::Checkpoint(mark) => TailMessage::Checkpoint(Box::new(mark)),
                Message::Change(message) if message.is_state => TailMessage::State,
                Message::Change(message) => TailMessage::Change(message.position),
            });
            Ok(())
        })
        .await?;
        let mut next = Vec::new();
        for (range, part) in open.iter().zip(&parts) {
            let entries = found.remove(&range.partition).unwrap_or_default();
            let place = ranges
                .iter()
                .position(|known| known.partition == range.partition);
            match end(entries, part.from <= range.from) {
                Some(end) => tails[place.context("a partition is unknown")?] = end,
                None => next.push(*range),
            }
        }
        open = next;
        window = window.saturating_mul(8);
    }
    Ok(tails)
}

#[derive(Debug, Clone)]
enum TailMessage {
    Checkpoint(Box<Checkpoint>),
    State,
    Change(Position),
}

/// Derives the tail from the last messages. Returns `None` if more of them are needed.
fn end(entries: Vec<TailMessage>, is_all: bool) -> Option<PartitionTail> {
    let last = entries
        .iter()
        .rposition(|entries| matches!(entries, TailMessage::Checkpoint(_)));
    let checkpoint = match last.map(|at| &entries[at]) {
        Some(TailMessage::Checkpoint(mark)) => Some(Checkpoint::clone(mark)),
        _ if is_all => None,
        _ => return None,
    };
    let state = entries
        .iter()
        .rposition(|entries| matches!(entries, TailMessage::State));
    let place = checkpoint.as_ref().map_or(0, |mark| mark.zxid);
    let changes = entries[state.map_or(0, |at| at + 1)..].iter();
    let changes = changes.filter_map(|entries| match entries {
        TailMessage::Change(position) => Some(*position),
        _ => None,
    });
    let begins_before = changes
        .clone()
        .next()
        .is_some_and(|first| first.zxid <= place);
    let is_enough = is_all || state.is_some() || begins_before;
    if checkpoint.as_ref().is_some_and(|mark| mark.ahead) && !is_enough {
        return None;
    }
    Some(PartitionTail {
        is_in_tree: state > last,
        is_stale: is_stale(&entries),
        after_checkpoint: changes.filter(|position| position.zxid > place).collect(),
        checkpoint,
    })
}

/// Returns whether a change follows a checkpoint that already covers it, within the last tree.
fn is_stale(entries: &[TailMessage]) -> bool {
    let (mut tree, mut last_zxid, mut is_stale) = (None, 0, false);
    for entries in entries {
        match entries {
            TailMessage::Checkpoint(mark) if tree != Some(mark.tree) => {
                (tree, last_zxid, is_stale) = (Some(mark.tree), mark.zxid, false);
            }
            TailMessage::Checkpoint(mark) => last_zxid = last_zxid.max(mark.zxid),
            TailMessage::Change(position) => is_stale |= position.zxid <= last_zxid,
            TailMessage::State => {}
        }
    }
    is_stale
}

/// Returns the partition of a path, as Kafka's default partitioner chooses it.
pub(crate) fn partition(path: &str, partitions: i32) -> i32 {
    let hash = murmur2(path.as_bytes()) & 0x7fff_ffff;
    hash.cast_signed() % partitions.max(1)
}

/// The 32-bit MurmurHash2, with the seed of Kafka's clients.
fn murmur2(data: &[u8]) -> u32 {
    const SEED: u32 = 0x9747_b28c;
    const MULTIPLIER: u32 = 0x5bd1_e995;
    let (words, rest) = data.as_chunks::<4>();
    let mut hash = SEED ^ data.len() as u32;
    for word in words {
        let word = u32::from_le_bytes(*word).wrapping_mul(MULTIPLIER);
        hash = hash.wrapping_mul(MULTIPLIER) ^ (word ^ (word >> 24)).wrapping_mul(MULTIPLIER);
    }
    if !rest.is_empty() {
        let mut word = [0; 4];
        word[..rest.len()].copy_from_slice(rest);
        hash = (hash ^ u32::from_le_bytes(word)).wrapping_mul(MULTIPLIER);
    }
    hash = (hash ^ (hash >> 13)).wrapping_mul(MULTIPLIER);
    hash ^ (hash >> 15)
}

/// Rejects an oversized message here, because Kafka's error would not name the node.
pub(crate) fn check_size(path: &str, size: usize, topic: &str, limit: usize) -> anyhow::Result<()> {
    if size > limit {
        bail!(
            "{path} needs a message of {size} bytes, but the limit of {topic} is {limit}: raise max.message.bytes \
             (kafka-configs.sh --alter --entity-type topics --entity-name {topic} --add-config max.message.bytes={})",
            size.next_power_of_two()
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mark(place: i64, ahead: bool) -> TailMessage {
        TailMessage::Checkpoint(Box::new(Checkpoint {
            zxid: place,
            tree: 1,
            prefixes: vec!["/".to_owned()],
            ahead,
            ..Checkpoint::default()
        }))
    }

    fn change(zxid: i64) -> TailMessage {
        TailMessage::Change(Position { zxid, index: 1 })
    }

    fn beyond(entries: Vec<TailMessage>, is_all: bool) -> Option<Vec<i64>> {
        let end = end(entries, is_all)?;
        Some(
            end.after_checkpoint
                .iter()
                .map(|position| position.zxid)
                .collect(),
        )
    }

    #[test]
    fn changes_ahead_of_the_last_checkpoint_are_found() {
        // Changes sent before 5 was acknowledged precede the checkpoint of 5.
        let entries = vec![change(5), change(6), change(7), mark(5, true), change(8)];
        assert_eq!(beyond(entries.clone(), false), Some(vec![6, 7, 8]));
        assert_eq!(beyond(entries[2..].to_vec(), false), None);
        assert_eq!(
            beyond(vec![mark(5, false), change(8)], false),
            Some(vec![8])
        );
        assert_eq!(beyond(vec![change(8)], false), None);
        assert_eq!(beyond(vec![change(8)], true), Some(vec![8]));
    }

    #[test]
    fn a_tree_without_a_checkpoint_is_incomplete() {
        let is_in_tree = |entries| end(entries, true).expect("it is all").is_in_tree;
        assert!(is_in_tree(vec![TailMessage::State]));
        assert!(is_in_tree(vec![mark(5, false), TailMessage::State]));
        assert!(!is_in_tree(vec![TailMessage::State, mark(5, false)]));
        assert!(!is_in_tree(Vec::new()));
        // Changes before a tree do not matter.
        assert_eq!(
            beyond(
                vec![change(9), TailMessage::State, mark(5, false), change(6)],
                true
            ),
            Some(vec![6])
        );
    }

    #[test]
    fn stale_changes_are_detected() {
        let is_stale = |entries| end(entries, true).expect("it is all").is_stale;
        assert!(!is_stale(vec![change(6), mark(5, true), change(7)]));
        // A producer that was cut off has written 4 late.
        let late = vec![mark(5, false), change(4), mark(6, false)];
        assert!(is_stale(late.clone()));
        let mut tree = late;
        tree.push(TailMessage::State);
        tree.push(TailMessage::Checkpoint(Box::new(Checkpoint {
            zxid: 6,
            tree: 2,
            ..Checkpoint::default()
        })));
        assert!(!is_stale(tree));
    }

    #[test]
    fn partitions_that_were_added_stay_empty() {
        let end = |partitions| PartitionTail {
            checkpoint: Some(Checkpoint {
                partitions,
                ..Checkpoint::default()
            }),
            ..PartitionTail::default()
        };
        assert_eq!(used(&[end(2), end(2), PartitionTail::default()]), 2);
        assert_eq!(
            used(&[PartitionTail::default(), PartitionTail::default()]),
            2
        );
    }

    #[test]
    fn retention_that_loses_nodes_is_detected() {
        let retention_problem = |policy: &str, ms: &str| {
            retention_problem(|name| match name {
                "cleanup.policy" => policy.to_owned(),
                "retention.ms" => ms.to_owned(),
                _ => "-1".to_owned(),
            })
        };
        assert_eq!(retention_problem("compact", "604800000"), None);
        assert_eq!(retention_problem("delete", "-1"), None);
        let why = retention_problem("delete", "604800000").expect("it does");
        assert!(why.contains("retention.ms=604800000"), "{why}");
        assert!(retention_problem("compact,delete", "1").is_some());
    }

    #[test]
    fn old_timestamps_are_used_only_where_they_are_known_to_be_accepted() {
        let accepts = |before: &str, difference: &str| {
            accepts_old_timestamps(|name| {
                if name.contains("before") {
                    before
                } else {
                    difference
                }
                .to_owned()
            })
        };
        let unlimited = i64::MAX.to_string();
        assert!(accepts(&unlimited, "") && accepts("", &unlimited));
        assert!(!accepts("1000", &unlimited) && !accepts(&unlimited, "1000") && !accepts("", ""));
    }

    #[test]
    fn paths_are_where_other_clients_would_put_them() {
        // From the tests of Kafka's own clients (Utils.murmur2): 21 is -973932308, "foobar" is -790332482.
        assert_eq!(
            partition("21", 1000),
            (-973_932_308_i32 & 0x7fff_ffff) % 1000
        );
        assert_eq!(partition("foobar", 7), (-790_332_482_i32 & 0x7fff_ffff) % 7);
        for (key, hash) in [
            ("abc", 479_470_107),
            ("a-little-bit-long-string", -985_981_536),
            ("a-little-bit-longer-string", -1_486_304_829),
        ] {
            assert_eq!(murmur2(key.as_bytes()).cast_signed(), hash, "{key}");
        }
    }
}

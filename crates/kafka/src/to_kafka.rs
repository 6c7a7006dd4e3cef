//! Writes an ensemble to a topic: first the tree, then each change once and in order.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher as _, RandomState};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use serde::Deserialize;
use tokio::time::{Instant, sleep, sleep_until};
use zooid_link::change::DecodedChange;
use zooid_link::coverage::{ScanCompletenessCheck, SourceCoverage};
use zooid_link::location::{SourceGuard, SourceMatch};
use zooid_link::map::{is_reserved, is_within};
use zooid_link::metrics::{Lag, Metrics};
use zooid_link::mirror::RULE_CHECK_INTERVAL;
use zooid_link::stream::without_api_advice;
use zooid_link::supervisor::Shutdown;
use zooid_link::{
    Change, Event, Kind, Rules, SourceEndpoints, SourceNodeClient, SourceRules, Stream,
    StreamEndReason, StreamOptions, StreamUpdate, now_ms,
};
use zooid_model::id::{HexId, parse_id};
use zooid_proto::reserved::{LINKS, POLICY, is_policy};

use crate::client::{Kafka, TopicSettings};
use crate::message::{self, Checkpoint, Message, PARENT_COUNTER, Position, Record};
use crate::node_cache::NodeCache;
use crate::parent_counters::{ParentCounters, numbered_parent};
use crate::sender::{SendError, Sender};
use crate::topic::{self, OffsetRange, PartitionTail, TopicProperties};

/// A consumer releases a change only at the next checkpoint, so this adds to the replication lag.
const BUSY_CHECKPOINT_INTERVAL: Duration = Duration::from_millis(20);
const IDLE_CHECKPOINT_INTERVAL: Duration = Duration::from_secs(1);
/// A topic without new messages for this long has no active producer.
const TAKEOVER_TIMEOUT: Duration = Duration::from_millis(2500);
/// A random extra delay, so that one standby takes over before the others.
const TAKEOVER_JITTER_MS: u64 = 1000;
/// A member sends a heartbeat every 5 seconds.
const HEARTBEAT_TIMEOUT_MS: i64 = 6_000;
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The number of sessions of other links whose origins are remembered.
const MAX_SESSIONS: usize = 32;

/// The link from a source to one topic.
#[derive(Clone)]
pub(crate) struct KafkaExporter {
    pub(crate) kafka: Kafka,
    pub(crate) members: Arc<SourceEndpoints>,
    pub(crate) nodes: Arc<SourceNodeClient>,
    /// The ID of the source.
    pub(crate) ensemble: Bytes,
    pub(crate) guard: SourceGuard,
    pub(crate) topic: String,
    pub(crate) prefixes: Vec<String>,
    pub(crate) settings: TopicSettings,
    /// Read again before each attempt.
    pub(crate) layout: TopicProperties,
    pub(crate) metrics: Metrics,
}

/// The current state of nodes that were looked up in the source.
type FetchedNodes = HashMap<String, Option<Change>>;

/// The reason why an attempt has ended.
enum ExportEndReason {
    /// A shutdown was requested.
    Stopped,
    /// The tree must be written again: the source no longer has the next changes, or the topic holds stale ones.
    Resync(String),
    /// A failure that may be transient.
    Retry(String),
}

impl From<SendError> for ExportEndReason {
    fn from(error: SendError) -> ExportEndReason {
        match error {
            // One of the two producers was presumed dead, and may have written stale changes.
            SendError::Other(_) => ExportEndReason::Resync(error.to_string()),
            _ => ExportEndReason::Retry(error.to_string()),
        }
    }
}

/// The starting point of an attempt.
#[derive(Debug, PartialEq, Eq)]
enum ExportStart {
    /// After the zxid `place`.
    After { place: i64, tree: i64 },
    /// With the whole tree, for this reason.
    Tree(&'static str),
}

impl KafkaExporter {
    /// Writes to the topic until `stop` fires, and retries after transient failures.
    pub(crate) async fn run(mut self, stop: Shutdown) -> anyhow::Result<()> {
        // The tree that must be written again.
        let mut outdated = None;
        // After this instance has closed its producer cleanly, nothing else writes to the topic.
        let mut is_alone = false;
        loop {
            self.layout = tokio::select! {
                layout = topic::prepare(&self.kafka, &self.topic, &self.settings) => layout?,
                () = stop.requested() => return Ok(()),
            };
            let TopicProperties {
                partitions,
                max_message_bytes,
                ..
            } = self.layout;
            let mut sender = Sender::new(&self.kafka, &self.topic, partitions, max_message_bytes)?;
            let outcome = tokio::select! {
                outcome = self.attempt(&mut sender, &mut outdated, is_alone, &stop) => outcome?,
                // The producer would keep retrying without reporting it.
                deleted = topic::deleted(&self.kafka, &self.topic) => {
                    deleted?;
                    sender.abandon();
                    ExportEndReason::Retry("the topic was deleted, and is created again".to_owned())
                }
            };
            self.metrics.lock().set_active(false);
            is_alone = sender.close().await;
            let topic = &self.topic;
            match outcome {
                ExportEndReason::Stopped => return Ok(()),
                ExportEndReason::Resync(reason) => {
                    tracing::warn!(topic, reason, "cannot resume from the checkpoint")
                }
                ExportEndReason::Retry(reason) => {
                    tracing::warn!(topic, reason, "replication interrupted, retrying");
                    self.metrics.lock().is_retrying = true;
                    self.metrics.lock().reconnects += 1;
                    sleep(RETRY_INTERVAL).await;
                }
            }
        }
    }

    async fn attempt(
        &self,
        sender: &mut Sender,
        outdated: &mut Option<i64>,
        is_alone: bool,
        stop: &Shutdown,
    ) -> anyhow::Result<ExportEndReason> {
        let begun = tokio::select! {
            begun = self.begin(sender, *outdated, is_alone) => begun?,
            () = stop.requested() => return Ok(ExportEndReason::Stopped),
        };
        let (mut export, stream) = match begun {
            Ok(begun) => begun,
            Err(error) => return Ok(error.into()),
        };
        self.metrics.lock().set_active(true);
        let outcome = export.run(stream, stop).await?;
        if matches!(outcome, ExportEndReason::Resync(_)) {
            *outdated = export.tree;
        }
        Ok(outcome)
    }

    /// Reads the tail of the topic, and opens the stream from there.
    async fn begin<'a>(
        &'a self,
        sender: &'a mut Sender,
        outdated: Option<i64>,
        is_alone: bool,
    ) -> anyhow::Result<Result<(ExportAttempt<'a>, Stream), SendError>> {
        let ranges = self.ranges(is_alone).await?;
        let mut tails = topic::tails(&self.kafka, &self.topic, &ranges).await?;
        let ensemble = self.ensemble();
        let mut marks = tails.iter().filter_map(|end| end.checkpoint.as_ref());
        if let Some(mark) = marks.find(|mark| mark.ensemble != ensemble) {
            anyhow::bail!(
                "the topic {} holds the ensemble {}, but the source is {ensemble}. Nothing was written. If the source has lost \
                 its data, restore it; to replicate the new ensemble, use another topic",
                self.topic,
                mark.ensemble
            );
        }
        let mut has_moved = false;
        let marks = tails.iter().filter_map(|end| end.checkpoint.as_ref());
        for recorded in marks.filter_map(|mark| mark.source.as_ref()) {
            let source = self.guard.check(recorded);
            let source = source.with_context(|| format!("cannot write to {}", self.topic))?;
            has_moved |= source == SourceMatch::Moved;
        }
        let mut start = match start(&tails, &self.prefixes) {
            // The checkpoint that records the new source also voids the tree, so a restart cannot resume.
            _ if has_moved => ExportStart::Tree("the source has moved"),
            ExportStart::After { tree, .. } if outdated == Some(tree) => {
                ExportStart::Tree("the source cannot continue from the checkpoint")
            }
            start => start,
        };
        // Any late message of an earlier producer precedes this checkpoint, or is detected by its offset.
        match self.open(sender, &ranges, &mut tails, &start).await? {
            Ok(false) => {}
            Ok(true) => start = ExportStart::Tree(STALE),
            Err(error) => return Ok(Err(error)),
        }
        let marks = tails.iter().filter_map(|end| end.checkpoint.as_ref());
        let reached = marks.clone().map(|mark| mark.zxid).max().unwrap_or(0);
        let newest = marks.clone().max_by_key(|mark| mark.zxid);
        let abandoned = marks.filter_map(|mark| mark.abandoned).max();
        let mut export = ExportAttempt {
            abandoned,
            rules: newest.map(|mark| mark.rules.clone()).unwrap_or_default(),
            rules_due: Instant::now(),
            counters: ParentCounters::default(),
            link: self,
            sender,
            cache: NodeCache::default(),
            audit: ScanCompletenessCheck::default(),
            coverage: SourceCoverage::new(self.prefixes.clone(), &[]),
            tails,
            tree: None,
            stale: HashSet::new(),
            links: Vec::new(),
            last: Position::default(),
            until: 0,
            acked: 0,
            last_checkpoint_zxid: 0,
            time: 0,
            last_contact_ms: now_ms(),
        };
        let from = match start {
            ExportStart::After { place, tree } => {
                tracing::info!(topic = self.topic, zxid = %HexId(place), "resuming from the checkpoint");
                (export.tree, export.acked, export.last_checkpoint_zxid) =
                    (Some(tree), place, place);
                export.links = links(&export.tails);
                format!("{place:#x}")
            }
            ExportStart::Tree(why) => {
                tracing::info!(topic = self.topic, reason = why, "writing the whole tree");
                self.metrics.lock().full_syncs += 1;
                export.tails.fill_with(PartitionTail::default);
                // The checkpoints keep their zxid until the source has answered, so that a restart asks again.
                export.acked = reached;
                let mut inspection = pin!(async {
                    let is_abandoned = self.members.has_abandoned(reached).await?;
                    anyhow::Ok((is_abandoned, self.paths(&ranges).await?))
                });
                let (is_abandoned, paths) = loop {
                    tokio::select! {
                        inspected = &mut inspection => break inspected?,
                        // Checkpoints keep the standbys from taking over meanwhile.
                        () = sleep(IDLE_CHECKPOINT_INTERVAL) => if let Err(error) = export.write_checkpoints(false).await? {
                            return Ok(Err(error));
                        },
                    }
                };
                export.abandoned = abandoned.max(is_abandoned.then_some(HexId(reached)));
                (export.stale, export.acked, export.last_checkpoint_zxid) = (paths, 0, 0);
                "state".to_owned()
            }
        };
        let mut prefixes = self.prefixes.clone();
        if !prefixes.iter().any(|prefix| is_within(LINKS, prefix)) {
            prefixes.extend([LINKS, POLICY].map(str::to_owned));
        }
        let wants = StreamOptions {
            from,
            prefixes,
            data: "full".to_owned(),
            before: false,
            patience: Duration::MAX,
        };
        let stream = Stream::new(&self.members, wants)?.expect_ensemble(&ensemble);
        Ok(Ok((export, stream)))
    }

    fn ensemble(&self) -> String {
        String::from_utf8_lossy(&self.ensemble).into_owned()
    }

    /// Waits until no other instance writes to the topic, and returns its offsets.
    async fn ranges(&self, is_alone: bool) -> anyhow::Result<Vec<OffsetRange>> {
        let mut ranges = topic::ranges(&self.kafka, &self.topic, self.layout.partitions).await?;
        if is_alone || ranges.iter().all(|range| range.to == 0) {
            return Ok(ranges);
        }
        let tails = topic::tails(&self.kafka, &self.topic, &ranges).await?;
        if tails
            .iter()
            .all(|end| end.checkpoint.as_ref().is_some_and(|mark| mark.end))
        {
            return Ok(ranges);
        }
        let mut is_logged = false;
        loop {
            let jitter = RandomState::new().hash_one(()) % TAKEOVER_JITTER_MS;
            sleep(TAKEOVER_TIMEOUT + Duration::from_millis(jitter)).await;
            let now = topic::ranges(&self.kafka, &self.topic, self.layout.partitions).await?;
            if now == ranges {
                return Ok(ranges);
            }
            self.metrics.lock().is_retrying = false;
            if !std::mem::replace(&mut is_logged, true) {
                tracing::info!(
                    topic = self.topic,
                    "another instance is active, waiting as a standby"
                );
            }
            ranges = now;
        }
    }

    /// Writes a first checkpoint to each partition, and reads what has arrived since the tail was read. Returns
    /// whether any of that is stale.
    async fn open(
        &self,
        sender: &mut Sender,
        ranges: &[OffsetRange],
        tails: &mut [PartitionTail],
        start: &ExportStart,
    ) -> anyhow::Result<Result<bool, SendError>> {
        let mut late = Vec::new();
        for (end, range) in tails.iter().zip(ranges) {
            let before = end.checkpoint.as_ref();
            let mark = Checkpoint {
                ensemble: self.ensemble(),
                zxid: before.map_or(0, |mark| mark.zxid),
                // Consumers wait while the tree ID is 0.
                tree: match start {
                    ExportStart::After { tree, .. } => *tree,
                    ExportStart::Tree(_) => 0,
                },
                prefixes: self.prefixes.clone(),
                partitions: self.layout.partitions,
                ahead: !end.after_checkpoint.is_empty(),
                time: before.map_or(0, |mark| mark.time),
                end: false,
                links: before.map_or_else(Vec::new, |mark| mark.links.clone()),
                index: None,
                unreadable: before.map_or(0, |mark| mark.unreadable),
                source: Some(self.guard.location().clone()),
                abandoned: before.and_then(|mark| mark.abandoned),
                rules: before.map(|mark| mark.rules.clone()).unwrap_or_default(),
                has_counters: true,
            };
            match sender.first(mark.record()?, range.partition).await {
                Ok(offset) => late.push(OffsetRange {
                    partition: range.partition,
                    from: range.to,
                    to: offset,
                }),
                Err(error) => return Ok(Err(error)),
            }
        }
        let mut is_stale = false;
        topic::read(&self.kafka, &self.topic, &late, |partition, _, message| {
            if let Message::Change(message) = message
                && let Some(end) = tails.get_mut(usize::try_from(partition)?)
            {
                is_stale |= message.position <= end.last();
                end.after_checkpoint.push_back(message.position);
            }
            Ok(())
        })
        .await?;
        if matches!(start, ExportStart::After { .. }) {
            for (end, range) in tails.iter().zip(ranges) {
                sender.has(range.partition, end.last().zxid);
            }
        }
        Ok(Ok(is_stale))
    }

    /// Returns the paths in the topic. Those missing from the new tree get a tombstone.
    async fn paths(&self, ranges: &[OffsetRange]) -> anyhow::Result<HashSet<String>> {
        let mut paths = HashSet::new();
        topic::read(&self.kafka, &self.topic, ranges, |_, _, message| {
            if let Message::Change(message) = message {
                match message.change.kind {
                    Kind::Delete => _ = paths.remove(&message.change.path),
                    _ => _ = paths.insert(message.change.path),
                }
            }
            Ok(())
        })
        .await?;
        Ok(paths)
    }
}

const STALE: &str = "stale changes follow newer ones";

/// Chooses the starting point from the tails of the partitions.
fn start(tails: &[PartitionTail], prefixes: &[String]) -> ExportStart {
    let marks: Option<Vec<&Checkpoint>> = tails.iter().map(|end| end.checkpoint.as_ref()).collect();
    let Some(marks) = marks.filter(|marks| !marks.is_empty()) else {
        return ExportStart::Tree("the topic has no tree");
    };
    let tree = marks[0].tree;
    if tree == 0
        || marks.iter().any(|mark| mark.tree != tree)
        || tails.iter().any(|end| end.is_in_tree)
    {
        return ExportStart::Tree("the last tree is incomplete");
    }
    if tails.iter().any(|end| end.is_stale) {
        return ExportStart::Tree(STALE);
    }
    if marks.iter().any(|mark| mark.prefixes != prefixes) {
        return ExportStart::Tree("--map has changed");
    }
    if marks.iter().any(|mark| !mark.has_counters) {
        return ExportStart::Tree("the topic has no sequence counters");
    }
    // Their names are not stored, and this start may have other credentials.
    if marks.iter().any(|mark| mark.unreadable > 0) {
        return ExportStart::Tree("some nodes were unreadable");
    }
    let place = marks.iter().map(|mark| mark.zxid).min().unwrap_or(0);
    ExportStart::After { place, tree }
}

/// Returns the origins of other links' sessions at the starting point.
fn links(tails: &[PartitionTail]) -> Vec<(i64, String)> {
    let marks = tails.iter().filter_map(|end| end.checkpoint.as_ref());
    let first = marks.min_by_key(|mark| mark.zxid);
    first.map_or_else(Vec::new, |mark| mark.links.clone())
}

/// The state of one attempt.
struct ExportAttempt<'a> {
    link: &'a KafkaExporter,
    sender: &'a mut Sender,
    cache: NodeCache,
    audit: ScanCompletenessCheck,
    coverage: SourceCoverage,
    /// The tails at the start. Their changes are not sent again.
    tails: Vec<PartitionTail>,
    /// The ID of the topic's tree, or `None` until it is complete.
    tree: Option<i64>,
    /// See [`Checkpoint::abandoned`].
    abandoned: Option<HexId>,
    /// See [`Checkpoint::rules`], and when they are read again.
    rules: Rules,
    rules_due: Instant,
    counters: ParentCounters,
    /// The paths in the topic that the scan has not yet found.
    stale: HashSet<String>,
    /// The sessions of links that write to the source, with their origins.
    links: Vec<(i64, String)>,
    last: Position,
    /// The tree may already reflect changes up to this zxid, so no checkpoint may name an earlier one.
    until: i64,
    /// The zxid up to which Kafka has acknowledged everything, and that of the last checkpoint.
    acked: i64,
    last_checkpoint_zxid: i64,
    /// The time of the last acknowledged change and of the last message from the source, in Unix ms.
    time: i64,
    last_contact_ms: i64,
}

impl ExportAttempt<'_> {
    async fn run(
        &mut self,
        mut stream: Stream,
        stop: &Shutdown,
    ) -> anyhow::Result<ExportEndReason> {
        let (mut last_mark, started) = (Instant::now(), now_ms());
        loop {
            let lives = self.last_contact_ms.min(self.sender.last_ack_ms());
            self.link.metrics.lock().last_contact_ms = lives;
            let is_behind = self.acked != self.last_checkpoint_zxid;
            let next = last_mark
                + if is_behind {
                    BUSY_CHECKPOINT_INTERVAL
                } else {
                    IDLE_CHECKPOINT_INTERVAL
                };
            tokio::select! {
                biased;
                () = stop.requested() => {
                    return Ok(match self.end().await? {
                        Ok(()) => ExportEndReason::Stopped,
                        Err(error) => error.into(),
                    });
                }
                () = sleep_until(next) => {
                    if let Err(error) = self.write_checkpoints(false).await? {
                        return Ok(error.into());
                    }
                    last_mark = Instant::now();
                }
                acked = self.sender.acked() => match acked {
                    Ok((place, time)) => {
                        // A resumed stream first repeats its cursor, which proves nothing.
                        if place > self.acked || self.last_contact_ms - started > HEARTBEAT_TIMEOUT_MS {
                            self.link.metrics.lock().is_retrying = false;
                        }
                        (self.acked, self.time) = (place, time);
                    }
                    Err(error) => return Ok(error.into()),
                },
                heard = stream.next() => match heard {
                    Ok(StreamUpdate::Events(events)) => {
                        self.last_contact_ms = now_ms();
                        if let Err(error) = self.take(events, stream.member()).await? {
                            return Ok(error.into());
                        }
                        if self.coverage.needs_full_sync() {
                            return Ok(ExportEndReason::Resync("an unreadable node has become readable".to_owned()));
                        }
                    }
                    Ok(StreamUpdate::Away(reason)) => tracing::warn!(reason, "source member unavailable, trying the others"),
                    Ok(StreamUpdate::Again) => return Ok(ExportEndReason::Retry("the scan was interrupted".to_owned())),
                    Err(StreamEndReason::TooOld(why)) => return Ok(ExportEndReason::Resync(without_api_advice(&why))),
                    Err(ended) => return Err(ended.into()),
                },
            }
        }
    }

    /// Sends the changes in `events`.
    async fn take(
        &mut self,
        events: Vec<Event>,
        member: usize,
    ) -> anyhow::Result<Result<(), SendError>> {
        let mut changes = Vec::with_capacity(events.len());
        let mut place = None;
        for event in events {
            let id = event.id.as_deref();
            if event.kind.is_empty()
                && let Some((change, counter)) = self.decode(&event.data)?
            {
                let inside = id
                    .and_then(|id| id.split_once('.'))
                    .map(|(_, index)| index.parse());
                self.last = Position {
                    index: match inside {
                        Some(index) => index.context("an event has an invalid cursor")?,
                        None if self.last.zxid == change.zxid => self.last.index + 1,
                        None => 1,
                    },
                    zxid: change.zxid,
                };
                changes.push((self.last, change, counter));
            }
            if let Some(id) = id.filter(|id| !id.contains('.')) {
                let zxid = parse_id(id).context("an event has an invalid cursor")?;
                place = Some(zxid);
                if self.tree.is_none() {
                    // This heartbeat ends the scan.
                    let heartbeat: Heartbeat = serde_json::from_str(&event.data)?;
                    self.until = heartbeat.zxid.0;
                    if let Err(error) = self.send(std::mem::take(&mut changes), member).await? {
                        return Ok(Err(error));
                    }
                    if let Err(error) = self.end_tree(member, zxid).await? {
                        return Ok(Err(error));
                    }
                }
            }
        }
        let time = changes
            .last()
            .map_or(self.last_contact_ms, |(_, change, _)| change.time);
        if self.rules_due <= Instant::now() {
            let Some(rules) = self.link.nodes.rules_at(member).await else {
                return Ok(Err(SendError::Unreachable(POLICY.to_owned())));
            };
            self.set_rules(rules);
        }
        let sent = self.send(changes, member).await?;
        if let Some(place) = place.filter(|place| *place >= self.until) {
            self.sender.record_cursor(place, time);
        }
        Ok(sent)
    }

    /// The next checkpoint has them, so a consumer gets them before the changes that follow.
    fn set_rules(&mut self, source: SourceRules) {
        self.rules_due = Instant::now() + RULE_CHECK_INTERVAL;
        match source {
            Ok(all) => {
                let prefixes = self.link.prefixes.iter();
                self.rules = Rules(
                    prefixes
                        .flat_map(|prefix| all.mapped(prefix, prefix).0)
                        .collect(),
                );
            }
            Err(reason) => {
                let unknown = message::unknown_rules();
                if std::mem::replace(&mut self.rules, unknown) != self.rules {
                    tracing::warn!(
                        reason,
                        "the topic does not carry the source's subtree ACLs; log in as an administrator"
                    );
                }
            }
        }
    }

    /// Returns a change with its parent's counter, or `None` for a node that the link may not read.
    fn decode(&mut self, text: &str) -> anyhow::Result<Option<(Change, Option<u32>)>> {
        let decoded = DecodedChange::parse(text)?;
        self.coverage.observe(&decoded);
        if is_policy(decoded.path()) {
            self.rules_due = Instant::now();
        }
        let DecodedChange::Visible(change, metadata) = decoded else {
            return Ok(None);
        };
        let counter = self.counters.observe(&change, &metadata);
        if change.kind == Kind::State {
            self.audit.observe(&change.path, &metadata);
        }
        Ok(Some((change, counter)))
    }

    async fn send(
        &mut self,
        changes: Vec<(Position, Change, Option<u32>)>,
        member: usize,
    ) -> anyhow::Result<Result<(), SendError>> {
        let mut fresh = Vec::with_capacity(changes.len());
        let mut headers = Vec::with_capacity(changes.len());
        for (position, change, mut counter) in changes {
            if is_within(&change.path, LINKS) {
                self.track_origins(&change);
                continue;
            }
            let mut prefixes = self.link.prefixes.iter();
            let is_wanted = prefixes.any(|prefix| is_within(&change.path, prefix));
            if !is_wanted || is_reserved(&change.path) {
                continue;
            }
            let at = topic::partition(&change.path, self.link.layout.partitions);
            let end = &self.tails[usize::try_from(at)?];
            let is_state = change.kind == Kind::State;
            // A partition is ordered, so a missing earlier change was skipped or compacted away.
            if !is_state && position <= end.last() {
                self.cache.take(&change);
                continue;
            }
            let mut links = self.links.iter();
            let link = links.find(|(session, _)| *session == change.session && !is_state);
            let origins = link.map(|(_, origins)| Bytes::from(origins.clone()));
            // This message replaces the node's earlier one, so it must not lose the counter.
            if let Some(parent) = numbered_parent(&change.path).filter(|_| counter.is_none()) {
                counter = self.parent_counter(parent, member).await?;
                if counter.is_none() {
                    return Ok(Err(SendError::Unreachable(parent.to_owned())));
                }
            }
            headers.push((origins, counter));
            fresh.push((position, change));
        }
        let asked = match self.look_up(&fresh, member).await? {
            Ok(asked) => asked,
            Err(error) => return Ok(Err(error)),
        };
        for ((position, mut change), (before, counter)) in fresh.into_iter().zip(headers) {
            if change.kind == Kind::Acl {
                match asked.get(&change.path) {
                    Some(Some(node)) => change.data.clone_from(&node.data),
                    // The node has been deleted since, so its last ACL does not matter.
                    _ => continue,
                }
            }
            if !self.cache.take(&change)
                && let Some(Some(node)) = asked.get(&change.path)
            {
                self.cache.take(node);
                self.cache.take(&change);
            }
            let attributes = self.cache.get(&change.path);
            let at = topic::partition(&change.path, self.link.layout.partitions);
            let is_state = change.kind == Kind::State;
            if is_state {
                self.stale.remove(&change.path);
            }
            let origins = (self.link.ensemble.clone(), before);
            let index = if is_state { 0 } else { position.index };
            let mut record = message::record(change, index, attributes, &origins);
            (record.headers).extend(counter.map(|next| (PARENT_COUNTER, next.to_string().into())));
            if let Err(error) = self
                .put(record, at, if is_state { 0 } else { position.zxid })
                .await?
            {
                return Ok(Err(error));
            }
        }
        Ok(Ok(()))
    }

    /// Returns `None` if the member fails.
    async fn parent_counter(&mut self, parent: &str, member: usize) -> anyhow::Result<Option<u32>> {
        if let Some(known) = self.counters.get(parent) {
            return Ok(Some(known));
        }
        let found = self.link.nodes.counter_at(member, parent).await?;
        Ok(found.inspect(|next| self.counters.insert(parent, *next)))
    }

    async fn put(
        &mut self,
        mut record: Record,
        at: i32,
        zxid: i64,
    ) -> anyhow::Result<Result<(), SendError>> {
        let size = record.batch_size();
        let path = str::from_utf8(&record.key).unwrap_or_default();
        topic::check_size(
            path,
            size,
            &self.link.topic,
            self.link.layout.max_message_bytes,
        )?;
        self.link.metrics.lock().applied += 1;
        // Kafka would reject a timestamp outside the topic's limits on every retry. Without one, the
        // producer uses the current time. The header `time` always has that of the change.
        let accepts_old = self.link.layout.accepts_old_timestamps;
        record.timestamp = record
            .timestamp
            .filter(|_| accepts_old)
            .map(|time| time.min(self.last_contact_ms));
        Ok(self.sender.send(record, at, zxid).await)
    }

    /// Looks up the attributes that neither the changes nor the cache have. It asks the member that sent the
    /// changes, because others may lag.
    async fn look_up(
        &self,
        changes: &[(Position, Change)],
        member: usize,
    ) -> anyhow::Result<Result<FetchedNodes, SendError>> {
        let mut made = HashSet::new();
        let mut wanted = Vec::new();
        for (_, change) in changes {
            let path = change.path.as_str();
            let needs = match change.kind {
                Kind::Acl => true,
                Kind::Set => !self.cache.has(path) && !made.contains(path),
                _ => false,
            };
            if needs {
                wanted.push(change.path.clone());
            }
            // Later changes to this node find it in the cache.
            made.insert(path);
        }
        let mut found = HashMap::new();
        // The requests are sequential, because a member has few slots for scans.
        while let Some(path) = wanted.first() {
            let Some(some) = self.link.nodes.get_many_at(member, &wanted).await? else {
                return Ok(Err(SendError::Unreachable(path.clone())));
            };
            self.link.metrics.lock().lookups += some.len() as u64;
            wanted.retain(|path| !some.contains_key(path));
            found.extend(some);
        }
        Ok(Ok(found))
    }

    /// Records the origins that another link writes to its state before its changes.
    fn track_origins(&mut self, change: &Change) {
        if change.kind != Kind::Set {
            return;
        }
        let data = change.data.as_deref().unwrap_or_default();
        let state: serde_json::Value = serde_json::from_slice(data).unwrap_or_default();
        let origins = state["origins"].as_array().into_iter().flatten();
        let origins: Vec<&str> = origins.filter_map(|origin| origin.as_str()).collect();
        self.links.retain(|(session, _)| *session != change.session);
        if self.links.len() >= MAX_SESSIONS {
            self.links.remove(0);
        }
        self.links.push((change.session, origins.join(",")));
    }

    /// Audits the scan, and writes tombstones for the nodes that are known to be absent.
    async fn end_tree(
        &mut self,
        member: usize,
        scan_zxid: i64,
    ) -> anyhow::Result<Result<(), SendError>> {
        let (audit, roots) = (std::mem::take(&mut self.audit), self.link.prefixes.clone());
        match audit
            .finish(&self.link.nodes, member, roots, scan_zxid)
            .await?
        {
            Some(coverage) => self.coverage = coverage,
            None => {
                return Ok(Err(SendError::Unreachable(
                    "its unreadable nodes".to_owned(),
                )));
            }
        }
        self.stale.retain(|path| !self.coverage.hides(path));
        let mut stale: Vec<String> = std::mem::take(&mut self.stale).into_iter().collect();
        // Children before their parents.
        stale.sort_unstable_by(|one, other| other.cmp(one));
        for path in stale {
            let at = topic::partition(&path, self.link.layout.partitions);
            let record = message::encode_tombstone(&path, &self.link.ensemble);
            if let Err(error) = self.put(record, at, 0).await? {
                return Ok(Err(error));
            }
        }
        self.tree = Some(now_ms());
        tracing::info!(topic = self.link.topic, "sent the whole tree");
        Ok(Ok(()))
    }

    /// Writes a checkpoint to each partition. During a scan, it only shows that this producer is active.
    async fn write_checkpoints(&mut self, is_end: bool) -> anyhow::Result<Result<(), SendError>> {
        // There is no cursor until the tree is acknowledged.
        if self.tree.is_some() && self.acked == 0 {
            return Ok(Ok(()));
        }
        let time = match self.acked != self.last_checkpoint_zxid {
            true => self.time,
            // A source that sends heartbeats has no pending changes.
            false if now_ms() - self.last_contact_ms < HEARTBEAT_TIMEOUT_MS => now_ms(),
            false => self.last_contact_ms,
        };
        for at in 0..self.link.layout.partitions {
            let mark = Checkpoint {
                ensemble: self.link.ensemble(),
                zxid: self.acked,
                tree: self.tree.unwrap_or(0),
                prefixes: self.link.prefixes.clone(),
                partitions: self.link.layout.partitions,
                ahead: self.tree.is_some() && self.sender.last(at) > self.acked,
                time,
                end: is_end,
                links: self.links.clone(),
                index: Some(self.sender.next_index(at)),
                unreadable: self.coverage.unreadable().len() as u64,
                source: Some(self.link.guard.location().clone()),
                abandoned: self.abandoned,
                rules: self.rules.clone(),
                has_counters: true,
            };
            let record = mark.record()?;
            if let Err(error) = self.sender.send(record, at, 0).await {
                return Ok(Err(error));
            }
        }
        self.last_checkpoint_zxid = self.acked;
        if self.tree.is_some() {
            // Checkpoints are not delivered either while Kafka is unreachable.
            let mut values = self.link.metrics.lock();
            values.lag = Lag::CompleteAt(time.min(self.sender.last_ack_ms()));
            (values.zxid, values.problems) = (self.acked, self.coverage.problems());
        }
        Ok(Ok(()))
    }

    /// Flushes, and writes a final checkpoint that lets a standby take over at once.
    async fn end(&mut self) -> anyhow::Result<Result<(), SendError>> {
        match self.sender.all_acked().await {
            Ok(place) => (self.acked, self.time) = place.unwrap_or((self.acked, self.time)),
            Err(error) => return Ok(Err(error)),
        }
        if self.tree.is_none() {
            return Ok(Ok(()));
        }
        if let Err(error) = self.write_checkpoints(true).await? {
            return Ok(Err(error));
        }
        Ok(self.sender.all_acked().await.map(drop))
    }
}

/// The payload of a heartbeat.
#[derive(Deserialize)]
struct Heartbeat {
    /// The last transaction of the member.
    zxid: HexId,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn end(place: i64, tree: i64, beyond: &[i64]) -> PartitionTail {
        let at = |zxid: &i64| Position {
            zxid: *zxid,
            index: 1,
        };
        PartitionTail {
            checkpoint: Some(Checkpoint {
                zxid: place,
                tree,
                prefixes: vec!["/a".to_owned()],
                partitions: 2,
                has_counters: true,
                ..Checkpoint::default()
            }),
            after_checkpoint: beyond.iter().map(at).collect(),
            ..PartitionTail::default()
        }
    }

    #[test]
    fn it_resumes_from_the_lowest_checkpoint() {
        let prefixes = ["/a".to_owned()];
        let both = [end(7, 1, &[]), end(5, 1, &[6])];
        assert_eq!(
            start(&both, &prefixes),
            ExportStart::After { place: 5, tree: 1 }
        );
        let other = ["/b".to_owned()];
        assert!(matches!(start(&both, &other), ExportStart::Tree(_)));
        for tails in [
            vec![end(7, 1, &[]), PartitionTail::default()],
            vec![end(7, 1, &[]), end(7, 2, &[])],
            vec![end(7, 0, &[]), end(7, 0, &[])],
            vec![PartitionTail {
                is_in_tree: true,
                ..end(7, 1, &[])
            }],
            vec![PartitionTail {
                is_stale: true,
                ..end(7, 1, &[])
            }],
        ] {
            assert!(
                matches!(start(&tails, &prefixes), ExportStart::Tree(_)),
                "{tails:?}"
            );
        }
    }

    #[test]
    fn changes_in_the_tail_are_not_sent_again() {
        // Compaction has removed 8.
        let last = end(5, 1, &[6, 9]).last();
        let is_new = |zxid: &i64| {
            Position {
                zxid: *zxid,
                index: 1,
            } > last
        };
        let sent: Vec<i64> = [4, 5, 6, 8, 9, 10].into_iter().filter(is_new).collect();
        assert_eq!(sent, [10]);
    }
}

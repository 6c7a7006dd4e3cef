//! Applies topics to a target: first the tree that they hold, then each change in source order.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use serde::Deserialize as _;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, interval_at, sleep};
use zooid_link::coverage::SourceCoverage;
use zooid_link::map::is_within;
use zooid_link::metrics::{Lag, Metrics};
use zooid_link::mirror::{RULE_CHECK_INTERVAL, SourceContents};
use zooid_link::supervisor::{CHECKPOINT_INTERVAL, Shutdown, Supervisor};
use zooid_link::{Change, Kind, PathMap, Rules, SourceCounters, SourceRules, Target, now_ms};
use zooid_model::id::HexId;
use zooid_model::link::Problems;
use zooid_proto::path::parent;

use crate::client::Kafka;
use crate::merge::{Cursor, Discontinuity, Partition, PartitionMerger, is_in, next_index};
use crate::message::{ChangeMessage, Checkpoint, Message, unknown_rules};
use crate::reader::{Fetched, Polled, Reader};
use crate::topic::{self, OffsetRange, PartitionTail};
use crate::topic_tree::TopicTree;

/// The interval at which a topic without a complete tree is polled.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A batch ends at the first transaction boundary after this many changes.
const MAX_BATCH_CHANGES: usize = 400;
/// Partitions that are ahead of the others pause once this many bytes wait to be merged.
const MAX_BUFFERED_BYTES: usize = 64 << 20;
const MAX_QUEUED_FETCHES: usize = 2;

/// A topic, and messages from it.
type FetchedMessages = (Arc<str>, Vec<Fetched>);

/// Runs the link until `shutdown` fires or it is ended. The topics determine the source's ID, and the
/// subtrees if `map` is empty.
pub(crate) async fn run(
    kafka: Kafka,
    topics: &[String],
    map: &[String],
    mut supervisor: Supervisor,
    shutdown: &Shutdown,
) -> anyhow::Result<()> {
    let mut link = KafkaImporter {
        kafka,
        topics,
        ensemble: None,
        metrics: supervisor.metrics.clone(),
    };
    let states = tokio::select! {
        states = link.topic_states() => states?,
        () = shutdown.requested() => return Ok(()),
    };
    let options = &mut supervisor.options;
    options.from.clone_from(&states[0].checkpoint.ensemble);
    options.map = match map {
        [] => PathMap::new(&prefixes(&states))?,
        map => PathMap::new(map)?,
    };
    check_roots(&options.map, &states)?;
    link.ensemble = Some(options.from.clone());
    let replicate = async |target: &mut Target, stop: &Shutdown| link.replicate(target, stop).await;
    supervisor.run(shutdown, replicate).await.map(drop)
}

struct KafkaImporter<'a> {
    kafka: Kafka,
    topics: &'a [String],
    /// The ID of the source, once it is known.
    ensemble: Option<String>,
    metrics: Metrics,
}

/// A topic that holds a complete tree.
struct TopicState {
    topic: String,
    ranges: Vec<OffsetRange>,
    /// The lowest of the partitions' last checkpoints.
    checkpoint: Checkpoint,
}

/// The subtree ACLs in the newest checkpoint of each topic, with its zxid.
struct TopicRules(HashMap<String, (i64, Rules)>);

impl TopicRules {
    fn of(states: &[TopicState]) -> TopicRules {
        let entry = |it: &TopicState| {
            (
                it.topic.clone(),
                (it.checkpoint.zxid, it.checkpoint.rules.clone()),
            )
        };
        TopicRules(states.iter().map(entry).collect())
    }

    /// Returns whether the rules have changed. The checkpoints of a partition that lags are older.
    fn update(&mut self, topic: &str, mark: &Checkpoint) -> bool {
        let Some((zxid, rules)) = self.0.get_mut(topic).filter(|it| it.0 <= mark.zxid) else {
            return false;
        };
        *zxid = mark.zxid;
        let is_new = *rules != mark.rules;
        if is_new {
            rules.clone_from(&mark.rules);
        }
        is_new
    }

    /// The last zxid that all topics have reached.
    fn zxid(&self) -> i64 {
        self.0.values().map(|it| it.0).min().unwrap_or(0)
    }

    fn merged(&self) -> SourceRules {
        if self.0.values().any(|it| it.1 == unknown_rules()) {
            return Err("see the log of `zooid link to-kafka`".to_owned());
        }
        Ok(Rules(
            self.0.values().flat_map(|it| it.1.0.clone()).collect(),
        ))
    }
}

impl KafkaImporter<'_> {
    /// Waits until every topic holds a complete tree, and checks that all are from the link's source.
    async fn topic_states(&self) -> anyhow::Result<Vec<TopicState>> {
        self.metrics.lock().is_syncing = true;
        let mut states: Vec<TopicState> = Vec::new();
        for topic in self.topics {
            let mut is_logged = false;
            let state = loop {
                match self.inspect(topic).await? {
                    Ok(state) => break state,
                    Err(reason) if !std::mem::replace(&mut is_logged, true) => {
                        tracing::info!(topic, reason, "waiting for `zooid link to-kafka`");
                    }
                    Err(_) => {}
                }
                sleep(POLL_INTERVAL).await;
            };
            let first = states.first().map(|first| &first.checkpoint.ensemble);
            let found = &state.checkpoint.ensemble;
            if let Some(expected) = self.ensemble.as_ref().or(first)
                && found != expected
            {
                bail!(
                    "the topic {topic} holds the ensemble {found}, but this link's source is {expected}. Nothing of it \
                     was replicated. If the source has lost its data, restore it or run `zooid link promote`"
                );
            }
            states.push(state);
        }
        Ok(states)
    }

    async fn inspect(&self, topic: &str) -> anyhow::Result<Result<TopicState, &'static str>> {
        const INCOMPLETE: &str = "the topic has no complete tree";
        let Some(partitions) = self.kafka.partitions(topic).await? else {
            return Ok(Err("the topic does not exist"));
        };
        let mut ranges = topic::ranges(&self.kafka, topic, partitions).await?;
        let tails = topic::tails(&self.kafka, topic, &ranges).await?;
        let marks = tails.iter().filter_map(|tail| tail.checkpoint.clone());
        let Some(checkpoint) = marks.min_by_key(|mark| mark.zxid) else {
            return Ok(Err(INCOMPLETE));
        };
        // Partitions that were added later stay empty.
        let used = usize::try_from(checkpoint.partitions)?;
        ranges.truncate(used);
        let is_complete = |tail: &PartitionTail| {
            !tail.is_in_tree
                && tail
                    .checkpoint
                    .as_ref()
                    .is_some_and(|it| it.tree == checkpoint.tree)
        };
        if checkpoint.tree == 0 || !tails.iter().take(used).all(is_complete) {
            return Ok(Err(INCOMPLETE));
        }
        let topic = topic.to_owned();
        Ok(Ok(TopicState {
            topic,
            ranges,
            checkpoint,
        }))
    }

    async fn replicate(&self, target: &mut Target, stop: &Shutdown) -> anyhow::Result<()> {
        let mut cursor = target
            .cursor()
            .and_then(|place| Cursor::deserialize(place).ok());
        loop {
            // A standby may have waited for days, so the topics are inspected again.
            let states = tokio::select! {
                states = self.topic_states() => states?,
                () = stop.requested() => return Ok(()),
            };
            let mut rules = TopicRules::of(&states);
            let merge = match cursor.take().and_then(|cursor| resume(&cursor, &states)) {
                Some(merge) => {
                    target.protect(&rules.merged(), false).await?;
                    if target.keeps_conflicts() {
                        tokio::select! {
                            found = self.find_conflicts(&states, merge.last_zxid(), target) => found?,
                            () = stop.requested() => return Ok(()),
                        }
                    }
                    tracing::info!(zxid = %HexId(merge.last_zxid()), "resuming from the checkpoint");
                    merge
                }
                None => self.full_sync(&states, target).await?,
            };
            let discontinuity = self
                .follow(merge, &states, &mut rules, target, stop)
                .await?;
            target.flush().await?;
            match discontinuity {
                Some(reason) => tracing::info!(%reason, "starting a full sync"),
                None => return Ok(()),
            }
        }
    }

    /// Compares the target with the topics, to find the nodes that other clients have changed there.
    async fn find_conflicts(
        &self,
        states: &[TopicState],
        applied: i64,
        target: &mut Target,
    ) -> anyhow::Result<()> {
        tracing::info!("comparing the topics with the target, to find earlier conflicts");
        let mut contents = SourceContents::default();
        let add = |change: Change, is_replicated| {
            target.add_content(&mut contents, change.hashed(), is_replicated)
        };
        self.read_changes(states, applied, add).await?;
        let mut nodes = target.find_conflicts(contents).await?;
        if !nodes.is_empty() {
            let observe = |change: Change, is_replicated: bool| {
                let Change {
                    path,
                    kind,
                    data,
                    acl,
                    ..
                } = change.hashed();
                if !is_replicated {
                    nodes.observe_change(&path, kind);
                }
                if let Some(acl) = acl {
                    nodes.observe_acl(&path, acl, is_replicated);
                }
                match (kind, data, is_replicated) {
                    (Kind::Delete, _, true) => nodes.observe_deleted(&path),
                    (Kind::Delete, ..) | (_, None, _) => {}
                    (_, Some(hash), true) => nodes.observe_replicated(&path, &hash),
                    (_, Some(hash), false) => nodes.observe_later(&path, &hash),
                }
            };
            self.read_changes(states, applied, observe).await?;
            nodes.complete();
        }
        target.keep_differing(nodes).await
    }

    /// Passes each message of the topics to `visit`, with whether the target has had its data by the zxid `applied`.
    async fn read_changes(
        &self,
        states: &[TopicState],
        applied: i64,
        mut visit: impl FnMut(Change, bool),
    ) -> anyhow::Result<()> {
        for (index, state) in states.iter().enumerate() {
            let others = prefixes(&states[..index]);
            let add = |_, _, message| {
                if let Message::Change(message) = message
                    && !is_in(&message, &others)
                {
                    // The data of an ACL change was read later, and can be that of a change which the topic does not have yet.
                    let is_replicated =
                        message.position.zxid <= applied && message.change.kind != Kind::Acl;
                    visit(message.change, is_replicated);
                }
                Ok(())
            };
            topic::read(&self.kafka, &state.topic, &state.ranges, add).await?;
        }
        Ok(())
    }

    /// Makes the target equal to the tree in the topics.
    async fn full_sync(
        &self,
        states: &[TopicState],
        target: &mut Target,
    ) -> anyhow::Result<PartitionMerger> {
        check_roots(target.map(), states)?;
        let zxid = states
            .iter()
            .map(|state| state.checkpoint.zxid)
            .min()
            .unwrap_or(0);
        let (mut tree, mut partitions) = (TopicTree::new(zxid), Vec::new());
        let mut staged = target.begin_full_sync().await?;
        for (index, state) in states.iter().enumerate() {
            let others = prefixes(&states[..index]);
            let mut indices: HashMap<i32, Option<u64>> = HashMap::new();
            topic::read(
                &self.kafka,
                &state.topic,
                &state.ranges,
                |partition, offset, message| {
                    let index = indices.entry(partition).or_default();
                    *index = next_index(*index, Some(&message));
                    if let Message::Change(message) = message
                        && !is_in(&message, &others)
                    {
                        if let Some(parent) = parent(&message.change.path) {
                            staged.counters.record(parent, message.parent_counter);
                        }
                        tree.take(partition, offset, message);
                    }
                    Ok(())
                },
            )
            .await?;
            for range in &state.ranges {
                let later = tree.later.remove(&range.partition).unwrap_or_default();
                let first = later
                    .first()
                    .map(|(offset, message)| (*offset, message.position.zxid - 1));
                let (next, checkpoint_zxid) = first.unwrap_or((range.to, zxid));
                partitions.push(Partition {
                    topic: state.topic.clone(),
                    partition: range.partition,
                    next,
                    known_until: range.to,
                    next_index: indices.remove(&range.partition).flatten(),
                    tree: state.checkpoint.tree,
                    checkpoint_zxid,
                    excluded_subtrees: others.clone(),
                    ..Partition::default()
                });
                tree.rest
                    .extend(later.into_iter().map(|(_, message)| message));
            }
        }
        let until = tree.complete();
        let roots = prefixes(states);
        let nodes = tree.nodes(|path| roots.iter().any(|root| root == path));
        let mut coverage = SourceCoverage::new(target.map().source_roots(), &[]);
        for root in target.map().source_roots() {
            if !nodes.iter().any(|node| node.path == root) {
                coverage.add_missing(&root);
            }
        }
        for node in nodes {
            target.stage(&mut staged, node)?;
        }
        let unreadable = states.iter().map(|state| state.checkpoint.unreadable).sum();
        staged.rules = Some(TopicRules::of(states).merged());
        staged.has_unknown_gaps = unreadable > 0;
        // Each topic is rewritten separately after a restore of the source.
        staged.may_be_older = states.iter().any(|TopicState { checkpoint, .. }| {
            let abandoned = checkpoint.abandoned.map_or(0, |zxid| zxid.0);
            (1..=abandoned).contains(&target.applied_zxid())
                || target.may_be_newer_than(checkpoint.zxid)
        });
        target.set_problems(Problems {
            unreadable,
            ..coverage.problems()
        });
        let merge = PartitionMerger::new(partitions, zxid);
        target
            .finish_full_sync(staged, merge.cursor(), until)
            .await?;
        tracing::info!(zxid = %HexId(zxid), "full sync complete, replicating changes");
        Ok(merge)
    }

    /// Applies new messages. Returns the reason why a full sync is needed, or `None` after a shutdown.
    async fn follow(
        &self,
        mut merge: PartitionMerger,
        states: &[TopicState],
        rules: &mut TopicRules,
        target: &mut Target,
        stop: &Shutdown,
    ) -> anyhow::Result<Option<Discontinuity>> {
        self.metrics.lock().is_syncing = false;
        let (sender, mut fetches) = mpsc::channel(MAX_QUEUED_FETCHES);
        // Dropping the set aborts the readers.
        let (mut readers, mut pauses) = (JoinSet::new(), Vec::new());
        for topic in self.topics {
            let reader = topic::reader(&self.kafka, topic, &merge.ranges(topic))?;
            let (pause, paused) = watch::channel(Vec::new());
            readers.spawn(read(reader, paused, topic.as_str().into(), sender.clone()));
            pauses.push((topic, pause));
        }
        let mut coverage = SourceCoverage::new(
            target.map().source_roots(),
            &target.problems().missing_subtrees,
        );
        let unreadable = states
            .iter()
            .map(|state| (state.topic.as_str().into(), state.checkpoint.unreadable));
        let mut unreadable: HashMap<Arc<str>, u64> = unreadable.collect();
        let (mut counters, mut parent_counters) = (SourceCounters::default(), HashMap::new());
        let mut rule_checks =
            interval_at(Instant::now() + RULE_CHECK_INTERVAL, RULE_CHECK_INTERVAL);
        rule_checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut ticks = interval(CHECKPOINT_INTERVAL);
        let started = now_ms();
        let mut last_checkpoint = started;
        loop {
            // The target's responses show in the time of the acknowledged state.
            self.metrics.lock().last_contact_ms =
                last_checkpoint.min(target.state().heard.max(started));
            tokio::select! {
                biased;
                () = stop.requested() => {
                    target.raise_counters(counters).await?;
                    return Ok(None);
                }
                () = target.ready() => target.process_responses().await?,
                _ = ticks.tick() => {
                    target.raise_counters(std::mem::take(&mut counters)).await?;
                    let unreadable = unreadable.values().sum();
                    target.set_problems(Problems { unreadable, ..coverage.problems() });
                    target.apply(Vec::new(), &[], merge.cursor()).await?;
                }
                // An installation can have failed, and a removal waits until the link has caught up.
                _ = rule_checks.tick() => {
                    let is_current = merge.last_zxid() >= rules.zxid();
                    target.protect(&rules.merged(), is_current).await?;
                }
                Some(result) = readers.join_next() => result??,
                Some((topic, messages)) = fetches.recv() => {
                    let (mut complete_at, mut has_new_rules) = (None, false);
                    for Fetched { partition, offset, message } in messages {
                        if let Some(Message::Checkpoint(mark)) = &message {
                            (complete_at, last_checkpoint) = (Some(mark.time), now_ms());
                            target.set_source_head(&HexId(mark.zxid).to_string());
                            target.set_source_contact(mark.time);
                            unreadable.insert(topic.clone(), mark.unreadable);
                            has_new_rules |= rules.update(&topic, mark);
                        } else if let Some(Message::Change(ChangeMessage { parent_counter: next @ 1.., change, .. })) = &message
                            && change.kind == Kind::Create
                        {
                            parent_counters.insert((change.zxid, change.path.clone()), *next);
                        }
                        if let Err(discontinuity) = merge.push(&topic, partition, offset, message) {
                            return Ok(Some(discontinuity));
                        }
                    }
                    if has_new_rules {
                        target.protect(&rules.merged(), false).await?;
                    }
                    while let Some(batch) = merge.take(MAX_BATCH_CHANGES) {
                        batch.changes.iter().for_each(|change| coverage.observe_change(change));
                        // Changes that came from the target are not sent back.
                        if !batch.origins.iter().any(|origin| origin == target.id()) {
                            record_counters(&mut counters, &batch.changes, &parent_counters);
                            target.expect_counters(&counters);
                            target.apply(batch.changes, &batch.origins, merge.cursor()).await?;
                        }
                    }
                    parent_counters.retain(|(zxid, _), _| *zxid > merge.last_zxid());
                    if let Some(time) = complete_at.filter(|time| *time != 0) {
                        self.metrics.lock().lag = Lag::CompleteAt(time);
                    }
                    apply_backpressure(&merge, &pauses);
                    continue;
                }
            }
            let mut values = self.metrics.lock();
            values.set_state(target.state(), target.problems());
            values.reconnects = target.reconnects();
        }
    }
}

/// `parent_counters` has the header of each create that has one, by its zxid and path.
fn record_counters(
    counters: &mut SourceCounters,
    changes: &[Change],
    parent_counters: &HashMap<(i64, String), u32>,
) {
    for change in changes {
        let next = match change.kind == Kind::Create && !parent_counters.is_empty() {
            true => parent_counters.get(&(change.zxid, change.path.clone())),
            false => None,
        };
        counters.observe(change, next.copied().unwrap_or(0));
    }
}

/// Fetches and decodes messages while earlier ones are being applied.
async fn read(
    mut reader: Reader,
    paused: watch::Receiver<Vec<i32>>,
    topic: Arc<str>,
    sender: mpsc::Sender<FetchedMessages>,
) -> anyhow::Result<()> {
    loop {
        let paused = paused.borrow().clone();
        if let Polled::Messages(messages) = reader.poll(paused).await?
            && sender.send((topic.clone(), messages)).await.is_err()
        {
            return Ok(());
        }
    }
}

/// Pauses the partitions that are ahead while too much is buffered, and resumes them afterwards.
fn apply_backpressure(merge: &PartitionMerger, pauses: &[(&String, watch::Sender<Vec<i32>>)]) {
    for (topic, pause) in pauses {
        pause.send_modify(|paused| *paused = merge.pauses(topic, paused, MAX_BUFFERED_BYTES));
    }
}

/// Returns `None` if the topics no longer continue from the cursor.
fn resume(cursor: &Cursor, states: &[TopicState]) -> Option<PartitionMerger> {
    let mut partitions = Vec::new();
    for (index, state) in states.iter().enumerate() {
        let stored = cursor.topics.get(&state.topic)?;
        if stored.next.len() != state.ranges.len() || stored.tree != state.checkpoint.tree {
            return None;
        }
        for (range, &next) in state.ranges.iter().zip(&stored.next) {
            if !(range.from..=range.to).contains(&next) {
                return None;
            }
            partitions.push(Partition {
                topic: state.topic.clone(),
                partition: range.partition,
                next,
                tree: state.checkpoint.tree,
                checkpoint_zxid: cursor.at.0,
                excluded_subtrees: prefixes(&states[..index]),
                ..Partition::default()
            });
        }
    }
    Some(PartitionMerger::new(partitions, cursor.at.0))
}

/// Returns the subtrees that the topics hold.
fn prefixes(states: &[TopicState]) -> Vec<String> {
    let all = states.iter().flat_map(|state| &state.checkpoint.prefixes);
    all.cloned().collect()
}

/// Rejects a subtree that the topics hold only in part: a full sync would delete the rest.
fn check_roots(map: &PathMap, states: &[TopicState]) -> anyhow::Result<()> {
    let prefixes = prefixes(states);
    for root in map.source_roots() {
        if !prefixes.iter().any(|prefix| is_within(&root, prefix)) {
            bail!(
                "the topics do not hold all of {root}, only {}: pass these or subtrees of them to --map",
                prefixes.join(", ")
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_subtrees_that_the_topics_hold_can_be_mapped() {
        let states = ["/app", "/jobs"].map(|prefix| TopicState {
            topic: prefix[1..].to_owned(),
            ranges: Vec::new(),
            checkpoint: Checkpoint {
                prefixes: vec![prefix.to_owned()],
                ..Checkpoint::default()
            },
        });
        let check = |root: &str| check_roots(&PathMap::new(&[root.to_owned()]).unwrap(), &states);
        assert!(check("/app").is_ok() && check("/jobs/a").is_ok());
        let error = check("/").unwrap_err();
        assert!(error.to_string().contains("/app, /jobs"), "{error}");
        assert!(check("/apple").is_err());
    }
}

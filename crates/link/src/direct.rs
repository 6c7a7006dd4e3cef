//! Replicates the change stream of a source directly to a target.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use serde_json::Value;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};
use zooid_model::link::{cursor_covers, cursor_text, cursor_zxid};
use zooid_proto::reserved::LINKS;

use crate::change::Change;
use crate::clock::{now_ms, unix_ms};
use crate::location::{SourceGuard, SourceMatch};
use crate::metrics::{Lag, Metrics};
use crate::mirror::{RULE_CHECK_INTERVAL, SourceContents, SourceTree, Target};
use crate::nodes::SourceNodeClient;
use crate::past_values::read_past_values;
use crate::session::renew_target_session;
use crate::source::{ChangeBatch, Source, SourceItem};
use crate::stream::{SourceEndpoints, StreamEndReason, without_api_advice};
use crate::subtree_acls::SourceRules;
use crate::supervisor::{CHECKPOINT_INTERVAL, LinkExitReason, Shutdown, Supervisor};

/// The interval at which metrics are updated and sequence counters are raised.
const TICK_INTERVAL: Duration = Duration::from_secs(1);
/// The time that a member whose tree is older than the checkpoint gets to catch up.
const MEMBER_CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);

/// Runs a link from `members` until `shutdown` fires or the link is ended. The ID of the source is
/// read from the source, and replaces the one in the supervisor's options.
///
/// # Errors
/// A failure that a retry cannot fix.
pub async fn run(
    members: &SourceEndpoints,
    mut supervisor: Supervisor,
    shutdown: &Shutdown,
) -> anyhow::Result<LinkExitReason> {
    tracing::info!(
        servers = members.servers.join(","),
        "connecting to the source"
    );
    {
        let mut values = supervisor.metrics.lock();
        (values.lag, values.is_retrying) = (Lag::Measured(0), true);
    }
    let nodes = Arc::new(SourceNodeClient::new(members)?);
    let identify = async {
        let id = nodes.id().await?;
        let guard = SourceGuard::discover(members, &nodes, &supervisor.previous_source);
        anyhow::Ok((id, guard.await?))
    };
    let (id, guard) = tokio::select! {
        () = shutdown.requested() => return Ok(LinkExitReason::Shutdown),
        identified = identify => identified?,
    };
    supervisor.options.from = id;
    let link = DirectLink {
        name: &supervisor.options.name,
        members,
        nodes,
        guard,
        source_id: &supervisor.options.from,
        metrics: &supervisor.metrics,
    };
    let replicate = async |target: &mut Target, stop: &Shutdown| link.replicate(target, stop).await;
    supervisor.run(shutdown, replicate).await
}

struct DirectLink<'a> {
    name: &'a str,
    members: &'a SourceEndpoints,
    nodes: Arc<SourceNodeClient>,
    guard: SourceGuard,
    source_id: &'a str,
    metrics: &'a Metrics,
}

impl DirectLink<'_> {
    async fn replicate(&self, target: &mut Target, stop: &Shutdown) -> anyhow::Result<()> {
        target.enable_source_lookups(self.nodes.clone());
        let mut cursor = target.cursor().cloned();
        // A link that is new, or was reset by a switch back, accepts any source.
        let source = match target.state().copies {
            0 => SourceMatch::Same,
            _ => self.guard.check_stored(target.client(), self.name).await?,
        };
        match source {
            SourceMatch::Same => self.guard.store(target.client(), self.name).await?,
            // The new location is stored only after the full sync, so that a restart cannot skip it.
            SourceMatch::Moved => cursor = None,
        }
        // The names of unreadable nodes are not stored, and this start may have other credentials.
        cursor.take_if(|_| target.problems().unreadable > 0);
        if let Some(cursor) = cursor.as_ref().filter(|_| target.keeps_conflicts()) {
            tokio::select! {
                found = self.find_conflicts(target, cursor) => found?,
                () = stop.requested() => return Ok(()),
            }
        }
        let mut may_lag = true;
        loop {
            match self
                .follow(target, cursor.take(), &mut may_lag, stop)
                .await?
            {
                Some(reason) => tracing::warn!(reason, "cannot resume from the checkpoint"),
                None => return Ok(()),
            }
        }
    }

    /// Compares both trees, to find the nodes that other clients have changed in the target.
    async fn find_conflicts(&self, target: &mut Target, cursor: &Value) -> anyhow::Result<()> {
        tracing::info!("comparing both trees, to find earlier conflicts");
        let source = Source::hashed(self.members, target.map(), None, Duration::MAX)?;
        let (mut source, mut contents) = (
            source.expect_ensemble(self.source_id),
            SourceContents::default(),
        );
        let (start, until) = loop {
            match source.next_item().await.context("cannot read the source")? {
                SourceItem::ScanNodes(nodes) => {
                    self.metrics.lock().last_contact_ms = now_ms();
                    for node in nodes {
                        let is_replicated = cursor_covers(cursor, node.zxid);
                        target.add_content(&mut contents, node, is_replicated);
                    }
                }
                SourceItem::ScanRestart => contents = SourceContents::default(),
                SourceItem::ScanEnd { cursor, until } => break (cursor_zxid(&cursor), until),
                SourceItem::Unreachable(reason) => {
                    tracing::warn!(reason, "source member unavailable, trying the others")
                }
                SourceItem::Batches(_) => unreachable!("a scan precedes the changes"),
            }
        };
        drop(source);
        // The older values of a lagging member or a restored source would pass for conflicts.
        if target.may_be_newer_than(start)
            || self.members.has_abandoned(target.applied_zxid()).await?
        {
            contents.forget_data();
        }
        let mut nodes = target.find_conflicts(contents).await?;
        let (source, period) = ((self.members, self.source_id), (cursor_text(cursor), until));
        if let Err(error) =
            read_past_values(source, target.map().source_roots(), period, &mut nodes).await
        {
            let reason = error.downcast::<StreamEndReason>()?;
            tracing::info!(%reason, "the source does not show its earlier values");
        }
        target.keep_differing(nodes).await
    }

    /// Reads the source's subtree ACLs, if they may have changed.
    async fn changed_rules(&self, source: &mut Source) -> Option<SourceRules> {
        if !source.take_policy_change() {
            return None;
        }
        let members = self.members.servers.len();
        Some(self.nodes.await_rules(source.member(), members).await)
    }

    /// Replicates from `cursor`, or from a full sync without one. Returns the reason why a full sync
    /// is needed, or `None` after a shutdown. While `may_lag` is set, a scan that is older than the
    /// checkpoint is attributed to a lagging member rather than to a rollback, and is repeated.
    async fn follow(
        &self,
        target: &mut Target,
        cursor: Option<Value>,
        may_lag: &mut bool,
        stop: &Shutdown,
    ) -> anyhow::Result<Option<String>> {
        let (map, id) = (target.map(), target.id());
        let source = Source::new(self.members, map, cursor.as_ref(), id, Duration::MAX)?;
        let mut source = source.expect_ensemble(self.source_id);
        let mut tree = SourceTree::default();
        if let Some(cursor) = &cursor {
            tracing::info!(cursor = cursor_text(cursor), "resuming from the checkpoint");
            source.assume_missing(&target.problems().missing_subtrees);
        } else {
            tracing::info!(map = map.words().join(" "), "starting a full sync");
            tree = target.begin_full_sync().await?;
        }
        let mut is_scanning = cursor.is_none();
        let mut ticks = interval(TICK_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // The first checkpoint is due at once, to clear the failure of an earlier instance.
        let mut checkpoint_due = Instant::now();
        // A cursor that has advanced without changes. It waits for the next periodic checkpoint.
        let mut idle_cursor = None;
        let mut rules_due = Instant::now() + RULE_CHECK_INTERVAL;
        let mut lag = LagTracker::default();
        loop {
            tokio::select! {
                item = source.next_item() => match item {
                    Ok(SourceItem::ScanNodes(nodes)) => {
                        for node in nodes {
                            target.stage(&mut tree, node)?;
                        }
                    }
                    Ok(SourceItem::ScanRestart) => tree = target.begin_full_sync().await?,
                    Ok(SourceItem::ScanEnd { cursor, until }) => {
                        if until < target.applied_zxid() && std::mem::take(may_lag) {
                            sleep(MEMBER_CATCH_UP_TIMEOUT).await;
                            return Ok(Some("the source member is behind the checkpoint".to_owned()));
                        }
                        if !source.audit_scan(&self.nodes).await? {
                            return Ok(Some("the source member failed after its scan".to_owned()));
                        }
                        tree.rules = tokio::select! {
                            rules = self.changed_rules(&mut source) => rules,
                            () = stop.requested() => return Ok(None),
                        };
                        let tree = std::mem::take(&mut tree);
                        self.full_sync(target, &mut source, tree, cursor, until).await?;
                        (is_scanning, *may_lag) = (false, true);
                    }
                    Ok(SourceItem::Batches(batches)) => {
                        let rules = tokio::select! {
                            biased;
                            rules = self.changed_rules(&mut source) => rules,
                            () = stop.requested() => return target.flush().await.map(|()| None),
                        };
                        if let Some(rules) = rules {
                            target.protect(&rules, false).await?;
                        }
                        apply(target, &source, batches, &mut idle_cursor, &mut lag).await?;
                        if source.coverage().needs_full_sync() {
                            return Ok(Some("an unreadable node has become readable or was deleted".to_owned()));
                        }
                    }
                    Ok(SourceItem::Unreachable(reason)) => {
                        tracing::warn!(reason, "source member unavailable, trying the others");
                    }
                    Err(error) => match error.downcast_ref() {
                        Some(StreamEndReason::TooOld(reason)) => {
                            // The stream has already waited for members that lag.
                            *may_lag = false;
                            return Ok(Some(without_api_advice(reason)));
                        }
                        _ => return Err(error).context("cannot read the source"),
                    },
                },
                () = target.ready() => {}
                now = ticks.tick() => {
                    // During a scan, the counters belong to nodes that are not written yet.
                    if !is_scanning {
                        target.raise_counters(source.take_counters()).await?;
                    }
                    if now + TICK_INTERVAL > checkpoint_due && target.cursor().is_some() {
                        checkpoint_due = now + CHECKPOINT_INTERVAL;
                        let cursor = idle_cursor.take().unwrap_or_else(|| target.last_cursor().clone());
                        target.apply(Vec::new(), &[], cursor).await?;
                    }
                    // The stream does not show the policy to every user, and an installation can have failed.
                    if now >= rules_due && !is_scanning && source.last_contact().elapsed() < RULE_CHECK_INTERVAL {
                        rules_due = now + RULE_CHECK_INTERVAL;
                        if let Some(rules) = self.nodes.rules_at(source.member()).await {
                            target.protect(&rules, target.state().lag().transactions == 0).await?;
                        }
                    }
                    let mut values = self.metrics.lock();
                    values.set_state(target.state(), target.problems());
                    values.reconnects = target.reconnects();
                    values.lag = Lag::Measured(lag.take(now_ms()));
                    values.last_contact_ms = values.last_contact_ms.max(unix_ms(source.last_contact()));
                }
                () = stop.requested() => {
                    if !is_scanning {
                        target.raise_counters(source.take_counters()).await?;
                    }
                    target.flush().await?;
                    return Ok(None);
                }
            }
            target.process_responses().await?;
            lag.acknowledge(target.state().applied, now_ms());
        }
    }

    async fn full_sync(
        &self,
        target: &mut Target,
        source: &mut Source,
        mut tree: SourceTree,
        cursor: Value,
        until: i64,
    ) -> anyhow::Result<()> {
        (tree.counters, tree.coverage) = (source.take_counters(), source.coverage().clone());
        tree.may_be_older = target.may_be_newer_than(until)
            || self.members.has_abandoned(target.applied_zxid()).await?;
        target.set_problems(tree.coverage.problems());
        target.set_source_head(source.head());
        target.set_source_contact(unix_ms(source.last_contact()));
        let (client, id) = (target.client().clone(), target.id().to_owned());
        let mut sync = pin!(target.finish_full_sync(tree, cursor, until));
        loop {
            if let Ok(result) = timeout(CHECKPOINT_INTERVAL, &mut sync).await {
                result?;
                let client = renew_target_session(&client, &id).await?;
                self.guard.store(&client, self.name).await?;
                tracing::info!("full sync complete, replicating changes");
                return Ok(());
            }
            // The source is not read during a long sync, so health depends on the target alone.
            let ping = async { client.renew_session().await?.exists(LINKS).await };
            if ping.await.is_ok() {
                self.metrics.lock().last_contact_ms = now_ms();
            }
        }
    }
}

async fn apply(
    target: &mut Target,
    source: &Source,
    batches: Vec<ChangeBatch>,
    idle_cursor: &mut Option<Value>,
    lag: &mut LagTracker,
) -> anyhow::Result<()> {
    target.set_source_head(source.head());
    target.set_source_contact(unix_ms(source.last_contact()));
    target.expect_counters(source.counters());
    // A change of status is written at once.
    let has_new_status =
        target.set_problems(source.coverage().problems()) || target.state().cut_off_ms().is_some();
    for batch in batches {
        if batch.changes.is_empty() && !batch.is_urgent && !has_new_status {
            *idle_cursor = Some(batch.cursor);
            continue;
        }
        *idle_cursor = None;
        lag.send(target.state().applied, &batch.changes);
        let origins = &batch.origins;
        target.apply(batch.changes, origins, batch.cursor).await?;
    }
    Ok(())
}

/// Measures the delay between a change in the source and its acknowledgement by the target.
#[derive(Default)]
struct LagTracker {
    /// For each batch in flight: the count of applied changes after it, and the time of its first change.
    in_flight: VecDeque<(u64, i64)>,
    /// The longest delay since the last call of [`LagTracker::take`].
    max_ms: i64,
}

impl LagTracker {
    fn send(&mut self, applied: u64, changes: &[Change]) {
        if let Some(first) = changes.first() {
            let before = self.in_flight.back().map_or(applied, |(count, _)| *count);
            let count = before + changes.len() as u64;
            self.in_flight.push_back((count, first.time));
        }
    }

    fn acknowledge(&mut self, applied: u64, now: i64) {
        while let Some(&(count, time)) = self.in_flight.front()
            && count <= applied
        {
            self.max_ms = self.max_ms.max(now - time);
            self.in_flight.pop_front();
        }
    }

    fn take(&mut self, now: i64) -> i64 {
        let oldest = self.in_flight.front().map_or(0, |(_, time)| now - time);
        std::mem::take(&mut self.max_ms).max(oldest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changes_in_flight_cause_lag() {
        let mut lag = LagTracker::default();
        assert_eq!(lag.take(60_000), 0);
        let change = Change::read(r#"{"kind":"delete","path":"/a","time":60000}"#).unwrap();
        lag.send(7, &[change.clone(), change]);
        lag.acknowledge(7, 60_200);
        assert_eq!((lag.take(60_200), lag.take(60_300)), (200, 300));
        lag.acknowledge(9, 60_400);
        assert_eq!((lag.take(60_500), lag.take(60_600)), (400, 0));
    }
}

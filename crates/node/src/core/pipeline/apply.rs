//! Applies transactions to the tree and delivers the resulting watch events and replies.

use super::event_run::EventRun;
use super::replies::ReplyTarget;
use super::{LogAppend, Pipeline};
use crate::access::acl;
use crate::access::audit::{AuditEntry, Operation, Outcome};
use crate::clients::handle::ConnHandle;
use crate::clients::handle::events::EventStreams;
use crate::metrics::cost::Cost;
use crate::metrics::stats::EventCounters;
use crate::protocol::reply;
use crate::state::service::ServingMode;
use crate::state::shared::DigestLog;
use parking_lot::MutexGuard;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use zooid_proto::records::perms;
use zooid_proto::txn::{LogEntry, Txn};
use zooid_tree::watch::Fanout;
use zooid_tree::{AclId, Change, ChangeKind, ChangeListener, Tree, TriggeredEvent, Watches};

/// The events that one transaction copies to mailboxes, in bytes. Those of its later changes are
/// shared, which has a higher fixed cost.
const MAX_COPIED_BYTES: usize = 64 << 10;

/// The size of an event without its path.
const EVENT_HEADER_BYTES: usize = 32;

/// A connection copies shared events up to this size, which is cheaper than a cursor.
const MAX_INLINED_BYTES: usize = 1 << 10;

impl Pipeline {
    /// Applies a transaction, which `entry` is decoded from. `is_audited` says whether the ephemeral
    /// nodes that it deletes belong in the audit log. Returns the cost of the work.
    pub(crate) fn apply(
        &mut self,
        tree: &mut Tree,
        append: &LogAppend,
        entry: &LogEntry<'_>,
        reply: ReplyTarget,
        is_audited: bool,
    ) -> Cost {
        let ends_session = matches!(entry.txn, Txn::CloseSession { .. });
        // A client's close can follow the expiry, and then closes nothing.
        if ends_session && tree.sessions().contains_key(&entry.header.client_id) {
            self.report_close(&entry.header, &reply);
        }
        let audits_end = ends_session && is_audited && self.shared.auditor.get().is_some();
        let mut watches = TriggeredWatches {
            watches: self.shared.watches.lock(),
            events: &self.shared.stats.events,
            fired: &mut self.fired,
            copied_bytes: 0,
            fanout: None,
            ended: audits_end.then(Vec::new),
        };
        let nodes_before = tree.len();
        let size_before = tree.approximate_data_size();
        let applied = tree.apply(&entry.header, &entry.txn, &mut watches);
        let (ended, fanout) = (watches.ended.take(), watches.fanout.take());
        // Lock order is tree, then watches. The watch lock is not held while events are delivered.
        drop(watches);
        if let Some(paths) = ended {
            self.audit_ephemeral_deletes(entry.header.client_id, paths);
        }
        self.check_digest(tree, entry);
        self.shared.update_access_rules(tree, &entry.txn);
        self.settings.refresh(&self.shared.live_config);
        let growth = tree.approximate_data_size() - size_before;
        if growth != 0 && self.shared.stats.hottest.shown() > 0 {
            let client = match &reply {
                ReplyTarget::Write { request, .. } => Some(request.handle.peer.ip()),
                _ => None,
            };
            (self.shared.rankings).record_growth(client, &entry.txn, growth, self.wall_ms);
        }
        let service = self.shared.service();
        // An ensemble member records this latency itself, by role.
        if service == ServingMode::Standalone && self.wall_ms >= entry.header.time_ms {
            let ms = self.wall_ms - entry.header.time_ms;
            self.applied_ms.add(&self.shared.ensemble.applied_ms, ms);
        }
        if let Some(weight) = self.sampler.next(self.wall_ms) {
            let namespaces = &self.shared.stats.namespaces;
            namespaces.applied(&entry.txn, applied.err, weight);
        }
        let mut events = self.fired.len();
        // Events go out before the reply, and before any client can read the change.
        if events > 0 {
            self.deliver(tree, append.zxid);
        }
        if let Some(fanout) = fanout {
            events += fanout.events.iter().map(|it| it.watchers).sum::<usize>();
            self.end_run();
            self.deliver_shared(tree, append.zxid, *fanout);
        }
        // Still under the tree's write lock, so a feed reader cannot register between the change
        // and its publication.
        self.shared.feed.applied(append);
        if let Some(applied) = &mut self.applied {
            applied.push(append.clone());
        }
        let fan_out = Cost::EVENT.times(events);
        if events > 0
            && let ReplyTarget::Write { request, .. } = &reply
        {
            request.handle.meter.charge_fan_out(fan_out);
        }
        let may_reach_watcher = match &reply {
            ReplyTarget::Write { request, .. } => self.run.watchers.contains(&request.handle.id),
            // A connection has no watches before its handshake is answered.
            ReplyTarget::NoClient | ReplyTarget::Open { .. } => false,
        };
        // An error transaction can be a session's move, which also closes a connection.
        if may_reach_watcher || ends_session || matches!(entry.txn, Txn::Error { .. }) {
            self.end_run();
        }
        self.reply(reply, append, entry, &applied);
        if ends_session {
            // After the reply: a client that closed its own session already has `CloseMode::Flush` set.
            self.end_session(entry.header.client_id);
        }
        let nodes = match ends_session {
            true => nodes_before - tree.len(),
            false => applied.multi.len(),
        };
        Cost::of_request(append.payload.len()) + Cost::NODE.times(nodes) + fan_out
    }

    #[cold]
    fn audit_ephemeral_deletes(&self, session: i64, paths: Vec<Box<str>>) {
        for path in paths {
            let Some(auditor) = self.shared.auditor.get() else {
                return;
            };
            auditor.note(&AuditEntry {
                session: Some(session),
                path: Some(&path),
                ..AuditEntry::for_server(Operation::EndOfSession, Outcome::Success)
            });
        }
    }

    /// Compares the digest computed before logging with the tree's digest after applying. A
    /// mismatch means that the in-memory tree has diverged from the log.
    fn check_digest(&mut self, tree: &Tree, entry: &LogEntry<'_>) {
        let zxid = entry.header.zxid;
        if !self.settings.digest {
            return;
        }
        if DigestLog::is_sampled(zxid) {
            self.shared.digest_log.lock().record(zxid, tree.digest());
        }
        let Some(expected) = entry.digest.map(|digest| digest.tree_digest) else {
            return;
        };
        self.digests.record(zxid, expected, tree.digest());
        if expected != tree.digest() {
            let before = self
                .shared
                .digest_mismatches
                .fetch_add(1, Ordering::Relaxed);
            if before == 0 {
                tracing::error!(
                    zxid = format_args!("0x{zxid:x}"),
                    expected,
                    found = tree.digest(),
                    "digest mismatch: the data tree differs from the digest recorded in the transaction"
                );
            }
        }
    }

    /// Posts the fired watch events to the watchers that have READ permission on the node.
    #[inline(never)]
    fn deliver(&mut self, tree: &Tree, zxid: i64) {
        let subtree_acls = self.subtree_acls.refresh(&self.shared.subtree_acls);
        let suits_run = EventRun::suits(&self.fired, tree, &self.settings, subtree_acls);
        if !suits_run || !self.run.has_watchers_of(&self.fired) {
            self.end_run();
        }
        if suits_run {
            return self.run.push(&mut self.fired, zxid);
        }
        let handles = self.shared.handles.read();
        let settings = &*self.settings;
        // All watchers of a node receive the same frame, so it is encoded once and copied.
        let mut frame = Vec::new();
        let mut told: Option<(i32, Arc<str>)> = None;
        let mut open: Option<AclId> = None;
        for fired in self.fired.drain(..) {
            let Some(handle) = handles.get(&fired.conn) else {
                continue;
            };
            // Permission is checked when the event fires, because the ACL may have changed since
            // the watch was set. Only a result that holds without any identity is cached across
            // watchers.
            if open != Some(fired.acl) {
                let list = tree.acl(fired.acl);
                if acl::allows(settings, list, perms::READ, &[]) {
                    open = Some(fired.acl);
                } else if !acl::allows(settings, list, perms::READ, &handle.identities()) {
                    continue;
                }
            }
            if let Some(acls) = self.subtree_acls.get()
                && !acls.permits(settings, &fired.path, perms::READ, &handle.identities())
            {
                continue;
            }
            let is_told = told.as_ref().is_some_and(|(event_type, path)| {
                *event_type == fired.event_type && Arc::ptr_eq(path, &fired.path)
            });
            if !is_told {
                frame.clear();
                reply::notification(&mut frame, zxid, fired.event_type, &fired.path);
                told = Some((fired.event_type, fired.path));
            }
            let wake = post_frames(handle, 1, &frame, &self.shared.stats.events);
            self.woken.extend(wake.then(|| handle.clone()));
        }
    }

    /// Posts the events of the current [`EventRun`].
    pub(crate) fn end_run(&mut self) {
        let events = std::mem::take(&mut self.run.events);
        if events == 0 {
            return;
        }
        let handles = self.shared.handles.read();
        for handle in self
            .run
            .watchers
            .drain(..)
            .filter_map(|id| handles.get(&id))
        {
            let wake = post_frames(handle, events, &self.run.frames, &self.shared.stats.events);
            self.woken.extend(wake.then(|| handle.clone()));
        }
        self.run.frames.clear();
    }

    /// Like [`Pipeline::deliver`], without a copy of each event for each watcher.
    #[cold]
    fn deliver_shared(&mut self, tree: &Tree, zxid: i64, fanout: Fanout) {
        let (settings, counters) = (&*self.settings, &self.shared.stats.events);
        for event in &fanout.events {
            counters.fired[event.event_type as usize - 1].add(event.watchers as i64);
        }
        let budget = &self.shared.output_budget;
        let access = (
            settings,
            self.subtree_acls.refresh(&self.shared.subtree_acls),
        );
        let streams =
            EventStreams::encode(fanout.events, fanout.streams, zxid, tree, access, budget);
        let (handles, mut frames) = (self.shared.handles.read(), Vec::new());
        for (conn, subscribed) in &fanout.subscriptions {
            let Some(handle) = handles.get(conn) else {
                continue;
            };
            let mut cursor = streams.cursor(subscribed, handle.identities());
            let wake = if cursor.bytes > MAX_INLINED_BYTES {
                handle.post_events(cursor)
            } else {
                frames.clear();
                let events = cursor.write(settings, usize::MAX, &mut frames);
                events > 0 && post_frames(handle, events, &frames, counters)
            };
            self.woken.extend(wake.then(|| handle.clone()));
        }
    }
}

/// Copies encoded events to a mailbox. Returns whether its connection must be woken.
#[inline]
fn post_frames(handle: &ConnHandle, events: u64, frames: &[u8], counters: &EventCounters) -> bool {
    counters
        .watch_bytes
        .fetch_add(frames.len() as u64, Ordering::Relaxed);
    handle.post(|mailbox| {
        mailbox.events += events;
        mailbox.event_bytes += frames.len();
        mailbox.frames.extend_from_slice(frames);
    })
}

/// Collects the events of a transaction while it is applied.
struct TriggeredWatches<'c> {
    watches: MutexGuard<'c, Watches>,
    events: &'c EventCounters,
    fired: &'c mut Vec<TriggeredEvent>,
    /// The size of `fired` as frames. Each change counts as one more, because it also visits the watches
    /// that it does not fire.
    copied_bytes: usize,
    /// The events that follow `fired`.
    fanout: Option<Box<Fanout>>,
    /// The ephemeral nodes deleted with a session, collected only for the audit log.
    ended: Option<Vec<Box<str>>>,
}

impl ChangeListener for TriggeredWatches<'_> {
    fn change(&mut self, change: Change<'_>) {
        if let (Some(ended), ChangeKind::Deleted) = (&mut self.ended, change.kind) {
            ended.push(change.path.as_ref().into());
        }
        let frame_bytes = EVENT_HEADER_BYTES + change.path.len();
        if self.copied_bytes > MAX_COPIED_BYTES
            || frame_bytes > MAX_INLINED_BYTES
            || self.fanout.is_some()
        {
            return self
                .watches
                .trigger_into(&change, self.fanout.get_or_insert_default());
        }
        let before = self.fired.len();
        self.watches.trigger(&change, self.fired);
        self.copied_bytes += (1 + self.fired.len() - before) * frame_bytes;
        if self.fired.len() > before {
            count_fired(self.events, &self.fired[before..]);
        }
    }
}

/// Records how many watches each event of a change fired (`WatchManager.triggerWatch`).
fn count_fired(events: &EventCounters, fired: &[TriggeredEvent]) {
    // Event types 1 to 4: created, deleted, data changed, children changed.
    for (summary, event_type) in events.fired.iter().zip(1..) {
        let count = fired
            .iter()
            .filter(|one| one.event_type == event_type)
            .count();
        if count > 0 {
            summary.add(count as i64);
        }
    }
}

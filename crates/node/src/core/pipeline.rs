//! The part of the core that every role shares: the ordered queue of transactions and replies, and
//! their delivery to the tree and to connections.

mod apply;
mod audit_requests;
mod connections;
mod event_run;
mod local_sessions;
mod queued_reads;
mod replies;
mod resume;
mod session_ends;
mod slow_writes;

pub(super) use local_sessions::{SessionUpgradeCheck, refusal};
pub(super) use replies::{PendingReply, ReplyTarget};

use super::LogAppend;
use crate::access::subtree_acls::{
    CachedSubtreeAcls, RequestDenials, SubtreeCheck, denied_operation,
};
use crate::clients::handle::ConnHandle;
use crate::clients::sessions::Session;
use crate::conn::{Conn, PendingHandshake, SessionRequest};
use crate::metrics::hottest::Sampler;
use crate::metrics::operations::TrafficAccumulator;
use crate::metrics::stages::Stage;
use crate::metrics::summary::SampleRun;
use crate::state::live_config::CachedSettings;
use crate::state::shared::ServerState;
use crate::time::ClockReading;
use crate::writes::alarms::Alarms;
use queued_reads::QueuedReads;
use resume::ReconnectBarrier;
use slow_writes::SlowWriteLimiter;
use std::collections::VecDeque;
use std::sync::Arc;
use zooid_proto::txn::TxnHeader;
use zooid_proto::{ErrorCode, Jute, OpCode, Reader};
use zooid_tree::{Tree, TriggeredEvent};
use zooid_zab::DigestTrace;

/// A smaller batch has too few cache misses to overlap.
const MIN_PREFETCHED: usize = 8;

pub(super) struct Pipeline {
    pub shared: Arc<ServerState>,
    /// Refreshed with the clock, and after each transaction, which can change the policy.
    pub settings: CachedSettings,
    /// Transactions and replies in flight. They complete strictly in this order, which keeps each
    /// session's replies in request order.
    pub queue: VecDeque<QueuedOperation>,
    /// The last transaction that may be applied. In an ensemble this is the commit point, which can be
    /// ahead of this server's own log.
    pub durable_zxid: i64,
    pub woken: Vec<Arc<ConnHandle>>,
    /// Transactions applied since the last `take_applied`, committed or not. It is `None`, and
    /// nothing is recorded, until the first call.
    pub applied: Option<Vec<LogAppend>>,
    /// How the tree has compared with the digests of the applied transactions.
    pub digests: DigestTrace,
    pub alarms: Alarms,
    /// The number of traced writes in flight.
    pub measured: usize,
    /// When the current batch of transactions became ready to apply, µs.
    ready_us: u64,
    fired: Vec<TriggeredEvent>,
    run: event_run::EventRun,
    pub wall_ms: i64,
    sampler: Sampler,
    /// Replies not yet added to the per-operation statistics.
    replies: TrafficAccumulator,
    applied_ms: SampleRun,
    slow: SlowWriteLimiter,
    queued_reads: QueuedReads,
    subtree_acls: CachedSubtreeAcls,
    /// On a learner, the sessions whose expiry the current batch has applied.
    expired: Vec<Arc<Session>>,
}

/// An entry of the core's queue.
pub(super) enum QueuedOperation {
    Apply(LogAppend, ReplyTarget),
    Answer(UnloggedReply),
    /// On a leader, an answer that waits for a quorum to confirm its role. The commit of a later
    /// transaction is such a confirmation, so it never delays one.
    Confirm(UnloggedReply),
}

/// A reply that needs no transaction, and only waits for the replies before it.
pub(super) enum UnloggedReply {
    Refusal(PendingReply, ErrorCode),
    /// The reply to closing a local session.
    CloseLocal(PendingReply),
    /// The answer to `sync`, or the end of a read barrier.
    Sync(PendingReply),
    /// The answer to a handshake whose session has ended.
    SessionEnded(PendingHandshake),
    /// A read between two writes of its connection.
    Read(PendingReply),
    /// The point from which a resumed session may read.
    Barrier(ReconnectBarrier),
}

impl Pipeline {
    pub(super) fn new(shared: Arc<ServerState>, now: ClockReading) -> Pipeline {
        Pipeline {
            sampler: shared.stats.sampler(0),
            queued_reads: QueuedReads::new(shared.stats.sampler(0), now),
            alarms: Alarms::new(shared.clone()),
            settings: CachedSettings::load(&shared.live_config),
            shared,
            queue: VecDeque::new(),
            durable_zxid: 0,
            woken: Vec::new(),
            applied: None,
            digests: DigestTrace::default(),
            measured: 0,
            ready_us: 0,
            fired: Vec::new(),
            subtree_acls: CachedSubtreeAcls::default(),
            run: event_run::EventRun::default(),
            wall_ms: 0,
            expired: Vec::new(),
            replies: TrafficAccumulator::default(),
            applied_ms: SampleRun::default(),
            slow: SlowWriteLimiter::default(),
        }
    }

    /// Returns the error with which the subtree ACLs refuse a write of this member's client. The caller must hold no lock.
    #[inline]
    pub(super) fn check_subtree_acls(
        &mut self,
        request: &mut PendingReply,
        now: ClockReading,
    ) -> Option<ErrorCode> {
        let shared = &self.shared;
        let acls = self.subtree_acls.refresh(&shared.subtree_acls)?;
        let denials = RequestDenials::default();
        let check = SubtreeCheck {
            acls,
            settings: &self.settings,
            readable_region: &request.handle.readable_region,
            ids: &request.ids,
            denials: &denials,
        };
        let denied = denied_operation(&check, &shared.tree, request.op, &request.body);
        denials.count(request.op, &request.ids, now);
        match denied {
            Ok(position) => {
                request.refused_operation = u32::try_from(position?).unwrap_or(0);
                Some(ErrorCode::NoAuth)
            }
            Err(code) => Some(code),
        }
    }

    pub(super) fn set_clock(&mut self, now: ClockReading) {
        self.settings.refresh(&self.shared.live_config);
        self.wall_ms = now.wall_ms;
        self.slow.set_clock(now);
        self.queued_reads.set_clock(now);
    }

    pub(super) fn begin_batch(&mut self) {
        if self.measured > 0 {
            self.ready_us = self.shared.stats.stages.now_us();
        }
    }

    /// Loads the nodes of the transactions that are ready into the CPU's cache.
    pub(super) fn prefetch(&self, tree: &Tree) {
        if self.queue.len() < MIN_PREFETCHED {
            return;
        }

        let ready = self.queue.iter().map_while(|item| match item {
            QueuedOperation::Apply(append, _) if append.zxid <= self.durable_zxid => Some(append),
            _ => None,
        });
        // A transaction on one node begins with its path. For any other, this is a useless hint.
        tree.prefetch(ready.map(|append| {
            let body = append
                .payload
                .get(TxnHeader::MIN_BYTES..)
                .unwrap_or_default();
            Reader::new(body).raw().ok().flatten().unwrap_or_default()
        }));
    }

    /// Records the metrics and logs the warnings of a batch. The caller must hold no lock.
    pub(super) fn end_batch(&mut self) {
        self.applied_ms.flush(&self.shared.ensemble.applied_ms);
        self.replies.end(&self.shared.stats.operations, 0);
        self.slow.flush();
        self.queued_reads.flush_warnings(&self.shared);
        if !self.expired.is_empty() {
            self.log_expired_clients();
        }
    }

    /// Admits a request to the pipeline. Drops it instead if its session has ended, is closing, or has
    /// moved to another connection.
    #[inline]
    pub(super) fn admit(
        &mut self,
        submitted: SessionRequest,
        now: ClockReading,
    ) -> Option<PendingReply> {
        let request = &*submitted.request;
        if request.handle.is_fenced() || !self.is_current(&request.session) {
            self.disconnect(request.handle.clone());
            return None;
        }
        let closes = request.op == OpCode::CloseSession;
        if closes && !self.shared.sessions.begin_close(&request.session) {
            // The session expired first. That transaction closes the session's own connection, but not an
            // operator's.
            if request.xid == Conn::OPERATOR_XID {
                self.disconnect(request.handle.clone());
            }
            return None;
        }
        request.session.begin_write();
        if request.is_measured {
            self.end_queue_stage(&request.handle);
        }
        Some(PendingReply::new(submitted, now.mono_ms))
    }

    /// Ends the queue stage of a traced write.
    fn end_queue_stage(&mut self, handle: &ConnHandle) {
        self.measured += 1;
        let stages = &self.shared.stats.stages;
        (handle.trace).ended(stages, Some(Stage::Queue), stages.now_us());
    }

    /// Enqueues a reply that needs no transaction, so that it follows all earlier replies.
    pub(super) fn answer_in_order(&mut self, answer: UnloggedReply) {
        self.queue.push_back(QueuedOperation::Answer(answer));
    }

    /// Counts a write that was rejected for exceeding a quota.
    pub(super) fn count_quota(&self, code: ErrorCode, op: OpCode, body: &[u8]) {
        // A rejected multi is not attributed to a namespace.
        if code == ErrorCode::QuotaExceeded
            && op != OpCode::Multi
            && let Ok(Some(path)) = Reader::of_request(body).str()
        {
            self.shared.stats.namespaces.exceeded(&path);
        }
    }

    /// Registers a session that was opened anywhere in the ensemble.
    pub(super) fn learn_session(&self, id: i64, timeout_ms: i32) {
        if self.shared.sessions.get(id).is_none() {
            // On a learner only local sessions expire, so the time does not matter.
            let sessions = &self.shared.sessions;
            sessions.restore(id, timeout_ms, ClockReading::default());
        }
    }
}

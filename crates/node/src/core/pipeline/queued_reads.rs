//! Answers the reads that connections queue between their writes (`conn/queued_reads`).
//!
//! Such a read is an entry of the core's queue, after the session's earlier requests and before its
//! later ones. It is evaluated when it reaches the head, so it sees the former and none of the
//! latter. Its watch is registered under the same lock, and therefore fires for the next change.

use super::Pipeline;
use super::replies::PendingReply;
use crate::access::subtree_acls::RequestDenials;
use crate::clients::account::ExceededLimit;
use crate::clients::handle::ConnHandle;
use crate::conn::{SampledRead, SlowRead, SlowReadCause, first_path, log_refused_watch};
use crate::metrics::hottest::Sampler;
use crate::read::{ReadContext, ReplyMemory};
use crate::state::shared::ServerState;
use crate::time::ClockReading;
use std::cell::Cell;
use std::sync::Arc;
use zooid_tree::Tree;

/// The largest reply buffer that is kept for the next read, in bytes.
const MAX_RETAINED_BYTES: usize = 64 << 10;

/// The state that the core keeps for queued reads.
pub(super) struct QueuedReads {
    reply: Vec<u8>,
    sampler: Sampler,
    /// The core's latest clock reading.
    now: ClockReading,
    /// The pending warnings. Logging may block, so it is deferred until the tree is unlocked.
    slow: Option<(Arc<ConnHandle>, SlowRead)>,
    refused_watch: Option<(Arc<ConnHandle>, ExceededLimit)>,
}

impl QueuedReads {
    pub(super) fn new(sampler: Sampler, now: ClockReading) -> QueuedReads {
        QueuedReads {
            reply: Vec::new(),
            sampler,
            now,
            slow: None,
            refused_watch: None,
        }
    }

    pub(super) fn set_clock(&mut self, now: ClockReading) {
        self.now = now;
    }

    /// Logs the pending warnings. The caller must hold no lock.
    #[inline]
    pub(super) fn flush_warnings(&mut self, shared: &ServerState) {
        if let Some((handle, read)) = self.slow.take() {
            read.log(shared, &handle, self.now.mono_ms);
        }
        if let Some((handle, reached)) = self.refused_watch.take() {
            log_refused_watch(shared, &handle, reached, self.now);
        }
    }

    /// Updates the statistics that a connection keeps for the reads that it answers itself.
    fn record(
        &mut self,
        shared: &ServerState,
        request: &PendingReply,
        reply: &[u8],
        threshold_ms: i64,
    ) {
        let ms = (self.now.mono_ms - request.received_ms).max(0);
        if let Some(weight) = self.sampler.next(self.now.mono_ms) {
            let now_us = shared.stats.stages.now_us();
            let read = SampledRead {
                op: request.op,
                code: request.op.code(),
                body: &request.body,
                reply,
                started_us: now_us.saturating_sub(ms as u64 * 1000),
            };
            read.record(shared, &request.handle, weight, self.now);
        }
        if threshold_ms > 0 && ms > threshold_ms && self.slow.is_none() {
            let read = SlowRead {
                op: Some(request.op),
                path: first_path(request.op, &request.body).map(Into::into),
                ms,
                reply_bytes: reply.len(),
                cause: SlowReadCause::EarlierWrites,
            };
            self.slow = Some((request.handle.clone(), read));
        }
    }
}

impl Pipeline {
    /// Evaluates a read on the current tree and posts its reply.
    pub(super) fn answer_queued_read(&mut self, tree: &Tree, request: PendingReply) {
        let (shared, handle) = (&*self.shared, &request.handle);
        self.subtree_acls.refresh(&shared.subtree_acls);
        let reading = ReadContext {
            subtree_acls: &self.subtree_acls,
            denials: RequestDenials::default(),
            settings: &self.settings,
            tree,
            watches: &shared.watches,
            handle,
            ids: &request.ids,
            session: request.session.id,
            exceeded_limit: Cell::new(None),
            extra_cost: Cell::default(),
            added_watches: None,
            memory: ReplyMemory::new(handle.account().limits(), false),
        };
        let mut reply = std::mem::take(&mut self.queued_reads.reply);
        reading.answer(request.op, request.xid, &request.body, &mut reply);
        (reading.denials).count(request.op, &request.ids, self.queued_reads.now);
        if let Some(reached) = reading.exceeded_limit.take() {
            self.queued_reads.refused_watch = Some((handle.clone(), reached));
        }
        // A closing connection unregisters itself and then removes its watches. If it is still
        // registered here, it will remove the new watch too. Otherwise it may have missed it.
        let is_closed = !shared.handles.read().contains_key(&handle.id);
        if is_closed {
            // If more than a slice remains, the connection is still removing them.
            shared.remove_watch_slice(handle.id);
        }
        self.queued_reads
            .record(shared, &request, &reply, self.settings.slow_request_ms);
        let (op, zxid) = (request.op.code(), tree.last_processed_zxid());
        self.post(request, op, zxid, None, |out, _| {
            out.extend_from_slice(&reply)
        });
        if reply.capacity() <= MAX_RETAINED_BYTES {
            reply.clear();
            self.queued_reads.reply = reply;
        }
    }
}

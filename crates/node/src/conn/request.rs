//! Dispatches the requests of an open session: writes go to the core, and reads are answered from
//! the tree.

use super::dialect::ExtensionReply;
use super::queued_reads::BlockedRead;
use super::sampled::SampledRead;
use super::{
    CloseReason, Conn, FrameResult, MAX_SMALL_REPLY_BYTES, ReceiveContext, RequestKind, State,
    Submission, WriteRequest, count,
};
use crate::access::auth::meets_requirement;
use crate::access::subtree_acls::RequestDenials;
use crate::clients::account::ExceededLimit;
use crate::clients::admission::RequestSize;
use crate::clients::handle::close_cause::{BLOCKED, CloseCause, MALFORMED_REQUEST};
use crate::clients::handle::{CompletedRequest, ConnHandle};
use crate::clients::keeper::Dialect;
use crate::metrics::cost::Cost;
use crate::protocol::refusal::Refusal;
use crate::protocol::reply;
use crate::read::{AddedWatches, ReadContext, ReplyMemory};
use crate::state::service::ServingMode;
use crate::state::shared::ServerState;
use crate::time::ClockReading;
use std::cell::Cell;
use std::sync::atomic::Ordering;
use zooid_proto::client::{RequestHeader, xid};
use zooid_proto::{ErrorCode, Jute, OpClass, OpCode, Reader};

/// The bytes that precede a request's body: length, xid and opcode.
const REQUEST_HEADER_BYTES: usize = 12;

/// The weight of the bytes in flight when a multi is admitted. A reply to a multi is up to 3.5 times
/// as large as the request, and the replies to all admitted requests must fit in the mailbox.
const MULTI_WEIGHT: u64 = 5;

impl Conn {
    pub(super) fn request(&mut self, frame: &[u8], batch: &mut ReceiveContext<'_>) -> FrameResult {
        let State::Open(session) = &self.state else {
            unreachable!("only a client with a session sends requests")
        };
        let mut from = Reader::of_request(frame);
        let Ok(header) = RequestHeader::read(&mut from) else {
            return self.close_now(MALFORMED_REQUEST);
        };
        // Only the container sweep may delete containers. From a client, the opcode is
        // unimplemented.
        let op = OpCode::from_i32(header.op).filter(|op| *op != OpCode::DeleteContainer);
        let is_keeper = self.dialect == Dialect::Keeper;
        let is_bulk_read = is_keeper && op == Some(OpCode::MultiRead);
        if is_keeper && !is_bulk_read && frame.len() > batch.settings.max_frame_bytes as usize {
            return self.reject_oversized(&header, frame.len(), batch);
        }
        match op {
            Some(OpCode::Auth | OpCode::Sasl) if !batch.has_lease => {
                return self.await_lease(batch);
            }
            Some(OpCode::Ping) if batch.consumed < self.pings_answered_bytes => {
                return FrameResult::Done;
            }
            Some(OpCode::Auth) => return self.auth(header.xid, from, batch),
            Some(OpCode::Sasl) => return self.sasl(header.xid, from, batch),
            _ => {}
        }
        if !meets_requirement(batch.settings, &self.ids) {
            // A reload can add the requirement while writes are in flight, whose replies come first.
            if self.unanswered > 0 {
                return FrameResult::Blocked;
            }
            let code = ErrorCode::SessionClosedRequireSaslAuth;
            Refusal::of(op, from.rest(), code).write(batch.out, header.xid, 0);
            self.sent();
            return FrameResult::close(self.missing_identity());
        }
        let is_closing = session.is_closing();
        if self.is_blocked(session.id, batch.now) {
            return self.close_now(BLOCKED);
        }
        let (mut op, mut body) = (op, from.rest());
        let translated;
        if self.dialect != Dialect::ZooKeeper {
            (op, translated) = self.translate(header.op, op, body);
            body = translated.as_deref().unwrap_or(body);
        }
        let shared = batch.shared;
        if RequestSize::of_request(batch.settings, body).exceeds_large_request_limit(shared)
            && !is_bulk_read
        {
            count(&shared.stats.events.large_requests_rejected);
            return FrameResult::close(CloseReason::LargeRequest {
                length: frame.len(),
            });
        }
        if is_closing {
            return FrameResult::Done;
        }
        let service = batch.shared.service();
        match op {
            Some(op) if is_for_core(op, service, batch.shared) => {
                self.submit(op, header.xid, body, batch)
            }
            _ => self.read(&header, op, body, service, batch),
        }
    }

    /// Submits a write or a queued read to the core.
    fn submit(
        &mut self,
        op: OpCode,
        xid: i32,
        body: &[u8],
        batch: &mut ReceiveContext<'_>,
    ) -> FrameResult {
        let shared = batch.shared;
        let limit = batch.settings.outstanding_limit;
        let weight = if op == OpCode::Multi { MULTI_WEIGHT } else { 1 };
        let too_many = shared.outstanding.load(Ordering::Relaxed) > limit
            || self
                .handle
                .account()
                .must_wait(self.in_flight_bytes * weight);
        // The configured limits apply only to a connection with a write in flight, whose reply will
        // wake it. Every connection can therefore make progress.
        if too_many && self.unanswered > 0 {
            return FrameResult::Blocked;
        }
        let Some(window_share) = self.admit_write(op, body, batch) else {
            return FrameResult::Blocked;
        };
        let State::Open(session) = &self.state else {
            unreachable!("only a client with a session writes")
        };
        if !batch.is_touched {
            batch.is_touched = true;
            shared.sessions.touch(session, self.timeout_ms, batch.now);
        }
        if !batch.has_lease {
            // The renewal runs in parallel with the write, whose reply will need it.
            self.request_lease(session, batch);
        }
        let operations = &shared.stats.operations;
        (self.run).add(
            operations,
            self.handle.id,
            op,
            REQUEST_HEADER_BYTES + body.len(),
            0,
        );
        let mut is_measured = false;
        let mut received_ms = batch.now.mono_ms;
        let kind = RequestKind::of(op);
        if kind == RequestKind::QueuedRead {
            // The core samples the read and reports it if it is slow.
            self.queued_reads += 1;
            received_ms = self.waits_since_ms.take().unwrap_or(received_ms);
        } else if let Some(weight) = self.sampler.next(batch.now.mono_ms) {
            is_measured = self.sampled_write(shared, (op, body), weight, batch.now);
        }
        let request = Box::new(WriteRequest {
            handle: self.handle.clone(),
            session: session.clone(),
            op,
            xid,
            body: body.to_vec(),
            ids: self.identities_for(op, body, batch),
            received_ms,
            is_measured,
        });
        let size = RequestSize::of_request(batch.settings, body);
        let permit = self.admit(WriteRequest::counted(body), size, window_share);
        batch.submit.push(Submission::new(kind, request, permit));
        self.handle
            .counters
            .outstanding
            .store(self.unanswered as u64, Ordering::Relaxed);
        if op == OpCode::CloseSession
            && let State::Open(session) = &self.state
        {
            self.state = State::Leaving(Some(session.clone()));
        }
        FrameResult::Done
    }

    /// Answers a read from the tree, or rejects it.
    fn read(
        &mut self,
        header: &RequestHeader,
        op: Option<OpCode>,
        body: &[u8],
        service: ServingMode,
        batch: &mut ReceiveContext<'_>,
    ) -> FrameResult {
        let started_us = match self.sampler.is_due() {
            true => self.read_started_us(batch),
            false => 0,
        };
        if batch.needs_read_barrier && op != Some(OpCode::Ping) {
            self.begin_read_barrier(service, batch);
        }
        if !batch.has_lease {
            return self.await_lease(batch);
        }
        // The reply must follow those of the session's earlier writes. The core fills the mailbox
        // before it unlocks the tree, so check the mailbox again after taking the lock.
        if batch.tree.is_none() {
            batch.tree = Some(batch.shared.tree.read());
            self.subtree_acls.refresh(&batch.shared.subtree_acls);
            if let Some(next) = self.check_access(batch).or_else(|| self.collect(batch)) {
                return FrameResult::End(next);
            }
        }
        if self.unanswered > 0 {
            return self.read_after_write(header, body, batch);
        }
        if !self.admit_read(header.op, body, batch) {
            return FrameResult::Blocked;
        }
        let State::Open(session) = &self.state else {
            unreachable!("the mailbox does not end an open session")
        };
        let shared = batch.shared;
        if !batch.is_touched {
            batch.is_touched = true;
            shared.sessions.touch(session, self.timeout_ms, batch.now);
        }
        let tree = batch.tree.as_ref().expect("the batch holds the tree lock");
        if service == ServingMode::ReadOnly && op.is_some_and(needs_leader) {
            let zxid = tree.last_processed_zxid();
            Refusal::of(op, body, ErrorCode::NotReadOnly).write(batch.out, header.xid, zxid);
            self.sent();
            return FrameResult::Done;
        }
        let Some(op) = op.filter(|op| *op != OpCode::Check) else {
            reply::header(batch.out, header.xid, -1, ErrorCode::Unimplemented);
            self.sent();
            let reason = format!("the operation {} is not implemented", header.op);
            self.handle
                .set_close_cause(CloseCause::Server(reason.into()));
            return FrameResult::close(CloseReason::Flush);
        };
        let added_watches = self.defer_large_replies.then(Box::<AddedWatches>::default);
        let reading = ReadContext {
            subtree_acls: &self.subtree_acls,
            denials: RequestDenials::default(),
            settings: batch.settings,
            tree,
            watches: &shared.watches,
            handle: &self.handle,
            ids: &self.ids,
            session: session.id,
            exceeded_limit: Cell::new(None),
            extra_cost: Cell::default(),
            added_watches: added_watches.as_deref(),
            memory: ReplyMemory::new(self.handle.account().limits(), self.defer_bulk_replies),
        };
        let xid = if op == OpCode::Ping {
            xid::PING
        } else {
            header.xid
        };
        let before = batch.out.len();
        let is_extension = self.dialect != Dialect::ZooKeeper && {
            let codes = (op, header.op);
            match self.answer_extension(&reading, codes, (xid, body), batch.now, batch.out) {
                ExtensionReply::NotAnExtension => false,
                ExtensionReply::Answered => true,
                ExtensionReply::Deferred => return self.defer_reply(before, batch),
            }
        };
        // Outside Keeper's dialect, a stored node takes precedence over a virtual one.
        if !is_extension
            && let error @ (ErrorCode::NoNode | ErrorCode::NoAuth) =
                reading.answer(op, xid, body, batch.out)
            && op == OpCode::GetData
        {
            let (ids, is_denied) = (
                (xid, tree.last_processed_zxid()),
                error == ErrorCode::NoAuth,
            );
            if let Some(extends) = self.answer_virtual_node(ids, body, is_denied, before, batch.out)
            {
                reading.denials.clear();
                if extends {
                    self.dialect = Dialect::Extended;
                }
            }
        }
        if let Some((bytes, limit)) = reading.memory.denial() {
            if reading.memory.must_wait() {
                return self.defer_reply(before, batch);
            }
            if shared.may_log_rejection(batch.now) {
                tracing::warn!(
                    peer = %self.handle.peer,
                    bytes,
                    limit,
                    "read rejected: its reply does not fit in memory; add memory, or use `zooid cli`, which lists in pages"
                );
            }
        }
        let reply_bytes = batch.out.len() - before;
        if reply_bytes > self.answered.reply_bytes {
            if let Some(added) = &added_watches
                && reply_bytes > MAX_SMALL_REPLY_BYTES
            {
                // An event must not precede the reply that registers its watch.
                added.revert(&mut shared.watches.lock(), &self.handle);
                return self.defer_reply(before, batch);
            }
            self.answered.reply_bytes = reply_bytes;
            self.answered.at = batch.consumed;
            if self.waits_since_ms.is_some() {
                self.answered.waited_since_ms = self.waits_since_ms.take();
                self.answered.waited_for_memory = self.is_deferred;
            }
        }
        reading.denials.count(op, &self.ids, batch.now);
        let operations = &shared.stats.operations;
        (self.run).add(
            operations,
            self.handle.id,
            op,
            REQUEST_HEADER_BYTES + body.len(),
            reply_bytes,
        );
        if let Some(weight) = self.sampler.next(batch.now.mono_ms) {
            let read = SampledRead {
                op,
                code: header.op,
                body,
                reply: &batch.out[before..],
                started_us,
            };
            read.record(shared, &self.handle, weight, batch.now);
        }
        let answered = CompletedRequest {
            op: op.code(),
            xid: header.xid,
            zxid: tree.last_processed_zxid(),
            received_ms: batch.now.mono_ms,
            bytes: 0,
            is_measured: false,
        };
        self.handle.counters.answered(&answered, batch.now.mono_ms);
        self.reads += 1;
        let reached = reading.exceeded_limit.take();
        if op != OpCode::Ping {
            let cost = Cost::of_request(body.len() + reply_bytes) + reading.extra_cost.get();
            batch.read_cost += cost;
            self.charge(cost, batch);
        }
        match reached {
            Some(reached) => self.refused_watch(op, reached, batch),
            None => FrameResult::Done,
        }
    }

    /// Queues or blocks a read that follows an unanswered request.
    fn read_after_write(
        &mut self,
        header: &RequestHeader,
        body: &[u8],
        batch: &mut ReceiveContext<'_>,
    ) -> FrameResult {
        match self.classify_blocked_read(header.op, body, batch) {
            BlockedRead::Queue => {
                let op = OpCode::from_i32(header.op).expect("a queueable opcode is standard");
                if let FrameResult::Done = self.submit(op, header.xid, body, batch) {
                    return FrameResult::Done;
                }
            }
            BlockedRead::AwaitInput => batch.awaits_input = true,
            BlockedRead::AwaitWrites => {}
        }
        batch.tree = None;
        self.waits_since_ms.get_or_insert(batch.now.mono_ms);
        FrameResult::Blocked
    }

    /// Discards a large reply. The request is executed again when memory is available.
    #[cold]
    fn defer_reply(&mut self, before: usize, batch: &mut ReceiveContext<'_>) -> FrameResult {
        batch.out.truncate(before);
        batch.out.shrink_to(MAX_SMALL_REPLY_BYTES);
        self.waits_since_ms.get_or_insert(batch.now.mono_ms);
        self.has_deferred_reply = true;
        self.is_deferred = true;
        FrameResult::Blocked
    }

    /// Handles a watch that exceeded a limit. A client sees the error in the reply to a read, but
    /// ignores the reply to setWatches and would wait for events forever. In that case the
    /// connection is closed, so that the client registers its watches on another server.
    fn refused_watch(
        &self,
        op: OpCode,
        reached: ExceededLimit,
        batch: &ReceiveContext<'_>,
    ) -> FrameResult {
        if matches!(op, OpCode::SetWatches | OpCode::SetWatches2) {
            return FrameResult::close(CloseReason::TooManyWatches(reached));
        }
        log_refused_watch(batch.shared, &self.handle, reached, batch.now);
        FrameResult::Done
    }
}

/// Logs a rate-limited warning about a watch that exceeded a limit.
pub(crate) fn log_refused_watch(
    shared: &ServerState,
    handle: &ConnHandle,
    reached: ExceededLimit,
    now: ClockReading,
) {
    if shared.may_log_rejection(now) {
        let ExceededLimit { key, limit } = reached;
        tracing::warn!(
            peer = %handle.peer,
            limit,
            setting = %key,
            "a watch was refused: the client watches too many paths"
        );
    }
}

/// Whether a request is answered by the core and not from the tree. This includes `sync` on a
/// learner, which asks the leader, and on a leader with fast failover, which asks a quorum.
#[inline]
fn is_for_core(op: OpCode, service: ServingMode, shared: &ServerState) -> bool {
    match op {
        OpCode::CloseSession => true,
        OpCode::Check => false,
        _ if service == ServingMode::ReadOnly => false,
        OpCode::Sync => !service.prepares_transactions() || shared.is_fast_failover_active(),
        _ => op.class() == OpClass::Write,
    }
}

/// Whether a read-only server rejects the operation, regardless of its arguments
/// (`ReadOnlyRequestProcessor`).
fn needs_leader(op: OpCode) -> bool {
    op.class() == OpClass::Write || matches!(op, OpCode::Sync | OpCode::Check)
}

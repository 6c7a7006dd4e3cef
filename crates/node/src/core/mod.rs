//! The write pipeline: turns requests into transactions and applies transactions to the tree. It
//! never blocks. Its outputs are the transactions to log and the connections to wake.

mod capacity;
mod counters;
mod deadlines;
mod ephemerals;
mod hold;
mod leader;
mod learner;
mod leases;
mod listings;
mod pipeline;
mod proposer;
mod replication;
mod role;
mod sweep;
mod transitions;
mod waiting;

pub(crate) use leader::LeaderOutput;
pub(crate) use learner::LeaderRequest;

use crate::clients::handle::ConnHandle;
use crate::clients::sessions::SessionExpiryQueue;
use crate::conn::{Request, Submission, SubmissionKind};
use crate::metrics::cost::Cost;
pub use crate::persistence::append::LogAppend;
use crate::state::shared::ServerState;
use crate::time::ClockReading;
use leases::LeaseRenewals;
use pipeline::{Pipeline, QueuedOperation};
use proposer::Proposer;
use role::Role;
use std::sync::Arc;
use zooid_proto::OpCode;
use zooid_proto::txn::LogEntry;
use zooid_tree::Tree;
use zooid_zab::Peer;

/// The work after which the core releases the tree's write lock, which bounds how long a reader waits.
/// A transaction is never split.
const COST_PER_LOCK: Cost = Cost::REQUEST.times(256);

/// Sessions expire in slices of this size and interval, so that other clients' writes commit in between.
const EXPIRY_SLICE: usize = 128;
const EXPIRY_SLICE_INTERVAL_MS: i64 = 3;

/// The write pipeline of a server. After each call, the driver collects the outputs with
/// [`ServerCore::take_appends`] and [`ServerCore::take_woken`].
pub struct ServerCore {
    role: Role,
    pipeline: Pipeline,
    expiry: SessionExpiryQueue,
    /// When the next slice expires, if the last one was full, monotonic ms.
    next_expiry_ms: Option<i64>,
    recent_holds: hold::RecentHolds,
    sweeps: sweep::SweepSchedule,
    next_counter_check_ms: i64,
    ephemeral_warnings: ephemerals::EphemeralWarnings,
    listing_warnings: listings::ListingWarnings,
}

impl ServerCore {
    /// Creates the core for a recovered state.
    pub fn new(shared: Arc<ServerState>, now: ClockReading) -> ServerCore {
        crate::access::write_fences::warn_if_closed(&shared.tree.read());
        let interval = shared.settings().container_check_interval_ms;
        let mut pipeline = Pipeline::new(shared, now);
        ServerCore {
            role: Role::Standalone(Proposer::new(&mut pipeline, false)),
            pipeline,
            expiry: SessionExpiryQueue::default(),
            next_expiry_ms: None,
            recent_holds: hold::RecentHolds::default(),
            sweeps: sweep::SweepSchedule::new(interval, now),
            next_counter_check_ms: now.mono_ms,
            ephemeral_warnings: ephemerals::EphemeralWarnings::default(),
            listing_warnings: listings::ListingWarnings::default(),
        }
    }

    #[inline]
    pub(crate) fn digests(&mut self) -> &mut zooid_zab::DigestTrace {
        &mut self.pipeline.digests
    }

    pub(crate) fn take_applied(&mut self) -> Vec<LogAppend> {
        self.pipeline
            .applied
            .replace(Vec::new())
            .unwrap_or_default()
    }

    /// Accepts a request from a connection.
    pub fn accept(&mut self, submission: Submission, now: ClockReading) {
        match submission.0 {
            SubmissionKind::RenewLease { session, .. } => self.request_renewal(session, now),
            SubmissionKind::Request(request) => self.submit_with(request, None, now),
        }
    }

    /// Accepts a request that has a reply. In an ensemble, `peer` validates reconfig requests.
    pub(crate) fn submit_with(&mut self, request: Request, peer: Option<&Peer>, now: ClockReading) {
        self.role.submit(&mut self.pipeline, request, peer, now);
    }

    /// Whether there are transactions to log.
    pub fn has_appends(&self) -> bool {
        matches!(&self.role, Role::Standalone(proposer) if !proposer.appends.is_empty())
    }

    /// The transactions to log now, in order.
    pub fn take_appends(&mut self) -> Vec<LogAppend> {
        self.role
            .proposer_mut()
            .map_or_else(Vec::new, Proposer::take_appends)
    }

    /// The connections to wake because their mailboxes have new content. A connection may appear
    /// more than once.
    pub fn take_woken(&mut self) -> std::vec::Drain<'_, Arc<ConnHandle>> {
        self.pipeline.woken.drain(..)
    }

    /// Notes that all transactions up to `zxid` are on disk. [`ServerCore::advance`] applies them.
    pub fn durable(&mut self, zxid: i64) {
        self.pipeline.durable_zxid = self.pipeline.durable_zxid.max(zxid);
        self.pipeline.shared.feed.logged(zxid);
    }

    /// Sets the time used for latency metrics and slow-write warnings.
    pub fn set_wall_clock(&mut self, now: ClockReading) {
        self.pipeline.set_clock(now);
    }

    /// Applies a batch of durable transactions and sends the replies that are due. Returns `true`
    /// if more are ready: wake the connections first, so that their clients do not wait for the
    /// rest, and then call it again.
    #[must_use]
    #[inline]
    pub fn advance(&mut self) -> bool {
        if !self.is_ready() {
            return false;
        }
        self.pipeline.begin_batch();
        let has_more = self.apply_batch();
        self.pipeline.end_batch();
        self.update_alarms();
        has_more
    }

    /// Applies one batch under a single write lock. Returns `true` if more is ready.
    #[inline(never)]
    fn apply_batch(&mut self) -> bool {
        let shared = self.pipeline.shared.clone();
        // Replies and watch events are posted while this lock is held, so a connection that can
        // read a change already has the corresponding event in its mailbox.
        let mut tree = shared.tree.write();
        self.pipeline.prefetch(&tree);
        let mut cost = Cost::ZERO;
        while cost < COST_PER_LOCK && self.is_ready() {
            let item = self.pipeline.queue.pop_front();
            cost += self.finish(&mut tree, item.expect("the queue has a ready item"));
        }
        shared.subtree_requests.refresh(&tree, &shared.subtree_acls);
        self.pipeline.end_run();
        self.is_ready()
    }

    /// Completes the entry at the head of the queue. Every transaction passes through here exactly
    /// once.
    fn finish(&mut self, tree: &mut Tree, item: QueuedOperation) -> Cost {
        match item {
            QueuedOperation::Apply(append, reply) => {
                let entry = LogEntry::decode(&append.payload)
                    .expect("a locally encoded transaction decodes");
                // Of the transactions that a member applies before it serves, it audited most before it
                // stopped.
                let is_audited = !matches!(self.role, Role::Idle);
                let cost = self
                    .pipeline
                    .apply(tree, &append, &entry, reply, is_audited);
                self.role.applied(&mut self.pipeline, &entry);
                return cost;
            }
            QueuedOperation::Answer(answer) => self.pipeline.answer(tree, answer),
            QueuedOperation::Confirm(answer) => {
                if let Role::Leading(leader) = &mut self.role {
                    leader.confirmations -= 1;
                }
                self.pipeline.answer(tree, answer);
            }
        }
        Cost::REQUEST
    }

    /// Applies all that can be applied now.
    #[inline]
    pub(crate) fn advance_all(&mut self) {
        while self.advance() {}
    }

    fn is_ready(&self) -> bool {
        self.pipeline.queue.front().is_some_and(|item| match item {
            QueuedOperation::Apply(append, _) => append.zxid <= self.pipeline.durable_zxid,
            QueuedOperation::Answer(_) => true,
            QueuedOperation::Confirm(_) => {
                matches!(&self.role, Role::Leading(leader) if leader.confirmations > 0)
            }
        })
    }

    /// Runs the timed work: session expiry and the sweep of container and TTL nodes. Call it at
    /// least once per tick.
    pub fn tick(&mut self, now: ClockReading) {
        if matches!(self.role, Role::Leading(_) | Role::Learning(_)) {
            self.sweeps.extend_term(now);
        }
        self.update_alarms();
        self.warn_of_high_counters(now);
        self.next_expiry_ms = None;
        let pipeline = &mut self.pipeline;
        self.ephemeral_warnings.tick(&pipeline.shared, now);
        self.listing_warnings.tick(&pipeline.shared.tree, now);
        if let Some(leases) = self.role.leases_mut() {
            leases.close_unconfirmed(pipeline, now);
        }
        let mut proposer = match &mut self.role {
            // Their expiry queue has only local sessions.
            Role::Learning(_) | Role::ReadOnly => None,
            role if role.may_expire(pipeline, now) => role.proposer_mut(),
            // Sessions do not expire without a quorum. The next leader decides which survive.
            _ => return,
        };
        let expired = self
            .expiry
            .due_slice(&pipeline.shared.sessions, now, EXPIRY_SLICE);
        self.next_expiry_ms =
            (expired.len() == EXPIRY_SLICE).then_some(now.mono_ms + EXPIRY_SLICE_INTERVAL_MS);
        for session in expired {
            pipeline.record_expiry(&session);
            match &mut proposer {
                Some(proposer) if !session.is_local() => {
                    proposer.internal(pipeline, OpCode::CloseSession, Some(&session), &[], now);
                }
                _ => pipeline.end_session(session.id),
            }
        }
        if let Some(proposer) = proposer {
            self.sweeps.sweep_if_due(pipeline, proposer, now);
        }
    }

    /// The earliest time at which [`ServerCore::tick`] has work, monotonic ms.
    pub fn next_tick_ms(&self, now: ClockReading) -> i64 {
        let tick = i64::from(self.pipeline.settings.tick_time_ms.max(1));
        let boundary = (now.mono_ms / tick + 1) * tick;
        let sweeps = self.role.may_expire(&self.pipeline, now);
        let next_sweep_ms = self.sweeps.due_ms().filter(|_| sweeps);
        let due = next_sweep_ms
            .into_iter()
            .chain(self.next_expiry_ms)
            .chain(self.role.leases().and_then(LeaseRenewals::next_timeout_ms));
        (due.min()).map_or(boundary, |due| due.clamp(now.mono_ms, boundary))
    }

    /// Requests and internal transactions that are not applied yet.
    pub fn in_flight(&self) -> usize {
        self.pipeline.queue.len()
    }

    /// Whether the current term has fast failover, or the clients of such a term are held.
    #[inline]
    pub(crate) fn has_fast_failover(&self) -> bool {
        self.role.leases().is_some()
    }

    /// The number of sessions whose clients are connected to this server.
    pub(crate) fn connected_sessions(&self) -> usize {
        self.pipeline.connected_sessions().len()
    }
}

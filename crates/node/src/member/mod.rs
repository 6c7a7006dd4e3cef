//! A sans-IO ensemble member, which connects the ZAB peer to the state machine.
//!
//! A driver passes in client requests ([`Member::submit`]), peer messages and disk completions
//! ([`Member::input`]), and the time ([`Member::tick`]). It then calls [`Member::poll_output`] until
//! that returns `None`. It must execute each output before polling again, because an output refers
//! to the state at the time it is returned. Effects that concern only the peer and the state
//! machine are handled internally.

mod failover;
mod metrics;
mod repair;

use crate::clients::handle::ConnHandle;
use crate::conn::{Request, SessionRequest, Submission, SubmissionKind};
use crate::core::{LeaderOutput, LeaderRequest, LogAppend, ServerCore};
use crate::persistence::disk::DiskJob;
use crate::persistence::first_write::first_write;
use crate::state::shared::ServerState;
use crate::time::ClockReading;
use failover::FailoverState;
use metrics::MemberTimers;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use zooid_proto::OpCode;
use zooid_zab::{
    ConnId, DiskOp, DiskOpId, Effect, Input, Peer, Proposal, RecoveredPeerState, Role, Sid,
    TransferError,
};

/// One member of an ensemble.
pub struct Member {
    pub(crate) shared: Arc<ServerState>,
    core: ServerCore,
    peer: Peer,
    /// The pending disk operation that replaces the tree. Nothing is applied until it completes.
    rebuilding: Option<Rebuild>,
    /// Transactions committed while the tree is being replaced.
    deferred_commits: VecDeque<Proposal>,
    /// Effects for the driver, held until the transactions committed with them are applied.
    driver_effects: VecDeque<MemberOutput>,
    role: Role,
    config: String,
    /// When session activity was last passed to the peer for the leader, monotonic ms.
    reported_ms: i64,
    /// When the member lost its leader, monotonic ms.
    leaderless_since_ms: i64,
    /// Whether the member is in read-only mode.
    read_only: bool,
    stopping: bool,
    /// See [`Member::discard_snapshot`].
    is_snapshot_discarded: bool,
    /// Whether the last digest that was passed to the peer differed from the log's.
    has_digest_mismatch: bool,
    /// The generation of the subtree ACLs that the peer was last told about.
    subtree_acl_generation: u64,
    failover: FailoverState,
    measure: MemberTimers,
}

/// Work for the driver of a member.
pub enum MemberOutput {
    /// Any effect of the peer but [`Effect::Disk`].
    Effect(Effect),
    /// A job for [`Disk::submit`](crate::persistence::disk::Disk::submit).
    Disk(DiskJob),
}

#[derive(Clone, Copy)]
struct Rebuild {
    token: DiskOpId,
    keeps_tree: bool,
}

/// The minimum time without a leader before entering read-only mode, ms.
const READ_ONLY_GRACE_MS: i64 = 2000;

impl Member {
    /// Creates a member for a recovered state.
    pub fn new(
        shared: Arc<ServerState>,
        mut boot: RecoveredPeerState,
        now: ClockReading,
    ) -> Member {
        let config = boot.config.clone();
        boot.params.fast_failover = true;
        let peer = Peer::new(boot, now.mono_ms as u64);
        Member::with_peer(shared, peer, config, now)
    }

    /// Like [`Member::new`], for a member that detects failures and treats its clients during an
    /// election as Java does.
    pub fn without_fast_failover(
        shared: Arc<ServerState>,
        mut boot: RecoveredPeerState,
        now: ClockReading,
    ) -> Member {
        let config = boot.config.clone();
        boot.params.announces_extensions = true;
        let peer = Peer::new(boot, now.mono_ms as u64);
        Member::with_peer(shared, peer, config, now)
    }

    /// Like [`Member::new`], for a newly created peer and its initial configuration.
    pub fn with_peer(
        shared: Arc<ServerState>,
        mut peer: Peer,
        config: String,
        now: ClockReading,
    ) -> Member {
        // The first synchronisation may precede the first tick.
        let nodes = shared.tree.read().len() as u64;
        peer.set_first_write(first_write(&shared.tree.read()));
        peer.handle(Input::StateSize { nodes }, now.mono_ms as u64);
        let mut core = ServerCore::new(shared.clone(), now);
        // A new core serves as a standalone server. A member must not serve before it has a leader.
        core.stop_serving();
        let member = Member {
            failover: FailoverState::new(peer.status().last_zxid),
            peer,
            shared,
            core,
            rebuilding: None,
            deferred_commits: VecDeque::new(),
            driver_effects: VecDeque::new(),
            role: Role::Looking,
            config,
            reported_ms: now.mono_ms,
            leaderless_since_ms: now.mono_ms,
            read_only: false,
            stopping: false,
            is_snapshot_discarded: false,
            has_digest_mismatch: false,
            subtree_acl_generation: 0,
            measure: MemberTimers::new(now),
        };
        member.write_config(now);
        member
    }

    /// The current role.
    pub fn role(&self) -> Role {
        self.role
    }

    /// See [`ServerCore::in_flight`].
    pub fn in_flight(&self) -> usize {
        self.core.in_flight()
    }

    /// Whether a write waits for its commit, here or at the leader.
    #[inline]
    pub fn has_writes_in_flight(&self) -> bool {
        self.in_flight() > 0 || self.core.has_forwarded_requests()
    }

    /// The ZAB peer, for status reports.
    pub fn peer(&self) -> &Peer {
        &self.peer
    }

    /// For simulations: takes all transactions applied since the last call. Unlike the feed, this
    /// includes uncommitted ones that the next leader may truncate. Recording starts with the first
    /// call.
    pub fn take_applied(&mut self) -> Vec<LogAppend> {
        self.core.take_applied()
    }

    /// Accepts a request from a connection.
    pub fn accept(&mut self, submission: Submission, now: ClockReading) {
        match submission.0 {
            SubmissionKind::RenewLease { handle, session } => {
                self.fence_if_moved(&handle, session.id);
                self.core.request_renewal(session, now);
            }
            SubmissionKind::Request(request) => self.submit_request(request, now),
        }
    }

    fn submit_request(&mut self, request: Request, now: ClockReading) {
        if let Request::Session(SessionRequest { request, .. }) = &request {
            if request.op == OpCode::Reconfig {
                // Only one reconfig may be in flight, so the peer must first see all prepared proposals.
                self.flush_to_peer(now);
            }
            self.fence_if_moved(&request.handle, request.session.id);
        }
        self.core.submit_with(request, Some(&self.peer), now);
        self.start_accepted_transfer(now);
    }

    /// Fences a connection whose session has moved to one of this member's observers.
    #[inline]
    fn fence_if_moved(&self, handle: &ConnHandle, session: i64) {
        if self.peer.tracks_session_owners() && self.peer.has_moved_to_observer(session) {
            handle.fence();
        }
    }

    /// Accepts a peer message or a disk completion. The driver must replace the tree before it
    /// reports the completion of [`DiskOp::Truncate`] or [`DiskOp::InstallSnapshot`].
    pub fn input(&mut self, input: Input<'_>, now: ClockReading) {
        // Disk operations complete in order and completions are cumulative, so a later token also
        // means that the tree has been replaced.
        if let Input::Persisted { token } | Input::CannotTruncate { token } = input
            && self
                .rebuilding
                .is_some_and(|rebuilding| rebuilding.token <= token)
        {
            if matches!(input, Input::CannotTruncate { .. }) {
                self.discard_history();
            }
            self.rebuilding = None;
            self.peer
                .set_first_write(first_write(&self.shared.tree.read()));
            // The new tree may hold an outdated configuration. The held transactions are queued
            // before the peer sees this input, so later commits cannot overtake them.
            self.write_config(now);
            for proposal in std::mem::take(&mut self.deferred_commits) {
                self.commit(proposal, now);
            }
        }
        if let Input::Persisted { token } = input {
            self.measure.persisted(&self.shared, token, now);
        }
        if matches!(input, Input::Dialed { .. }) {
            self.report_clients();
        }
        if matches!(input, Input::Stop) {
            self.stopping = true;
            return self.begin_drain(now);
        }
        if self.peer.tracks_session_owners() {
            // The writes that `accept` has admitted must precede a move that this input may bring.
            self.flush_to_peer(now);
        }
        self.peer.handle(input, now.mono_ms as u64);
    }

    /// See [`Peer::yield_leadership`].
    pub fn yield_leadership(&mut self, now: ClockReading) -> bool {
        // Prepared transactions are proposed first, so that their clients get replies.
        self.flush_to_peer(now);
        self.peer.yield_leadership(now.mono_ms as u64)
    }

    /// See [`Peer::transfer_leadership`].
    ///
    /// # Errors
    /// The transfer cannot start, and nothing has changed.
    pub fn transfer_leadership(
        &mut self,
        to: Option<Sid>,
        now: ClockReading,
    ) -> Result<Option<Sid>, TransferError> {
        // Prepared transactions are proposed first, so that their clients get replies.
        self.flush_to_peer(now);
        self.peer.transfer_leadership(to, now.mono_ms as u64)
    }

    /// Starts a transfer directly after its request was validated, while the validation still holds.
    #[inline]
    fn start_accepted_transfer(&mut self, now: ClockReading) {
        if let Some(request) = self.core.take_accepted_transfer()
            && let Err(error) = self.transfer_leadership(request.target, now)
        {
            tracing::warn!(%error, "cannot start the requested leadership transfer");
        }
    }

    /// See [`Peer::request_leadership`].
    pub fn request_leadership(&mut self) -> bool {
        self.peer.request_leadership()
    }

    /// See [`Peer::record_output`].
    pub fn record_output(
        &mut self,
        conn: ConnId,
        sent: u64,
        unsent: Option<u64>,
        now: ClockReading,
    ) {
        self.peer
            .record_output(conn, sent, unsent, now.mono_ms as u64);
    }

    /// See [`Peer::record_disk_progress`].
    pub fn record_disk_progress(&mut self, now: ClockReading) {
        self.peer.record_disk_progress(now.mono_ms as u64);
    }

    /// Starts a `sync` that belongs to no session.
    pub fn request_barrier(&mut self, id: u64) {
        self.peer.request_barrier(id);
    }

    /// Whether the tree has every transaction that was committed before that barrier, once all output is polled.
    pub fn has_passed_barrier(&self, id: u64) -> bool {
        self.peer.completed_barrier() == Some(id) && !self.failover.has_unconfirmed()
    }

    /// Reports that the snapshot in transfer is not being stored. The driver must complete its
    /// [`DiskOp::InstallSnapshot`] without executing it: see [`Peer::abandon_install`].
    pub fn discard_snapshot(&mut self) {
        self.is_snapshot_discarded = true;
    }

    /// See [`Peer::enable_reconfig`].
    pub fn enable_reconfig(&mut self) {
        self.peer.enable_reconfig();
    }

    /// Runs the timed work.
    pub fn tick(&mut self, now: ClockReading) {
        if self.read_only_at().is_some_and(|at| now.mono_ms >= at) {
            tracing::info!("no leader found: serving read-only clients");
            self.release_clients("the server enters read-only mode", now);
            self.read_only = true;
            self.core.serve_read_only(now);
        }
        let now_ms = now.mono_ms as u64;
        let nodes = self.shared.tree.read().len() as u64;
        self.peer.handle(Input::StateSize { nodes }, now_ms);
        if let Some(contact_ms) = self.peer.quorum_contact_ms() {
            self.core.record_quorum_contact(contact_ms as i64, now);
        }
        self.core.tick(now);
        if now.mono_ms - self.reported_ms >= self.report_interval_ms() {
            self.report_activity(now);
        }
        self.report_clients();
        self.shared.leader_priority.exchange_with(&mut self.peer);
        self.peer.set_digests(self.core.digests());
        self.peer.handle(Input::Tick, now_ms);
        self.withhold_unusable_data(now);
        self.tick_hold(now);
    }

    /// Tells the peer whether clients are held, or will be if the term ends.
    fn report_clients(&mut self) {
        let holds_clients = self.core.has_fast_failover() && !self.shared.handles.read().is_empty();
        self.peer.set_holds_clients(holds_clients);
    }

    /// Tells the leader which sessions have been active.
    fn report_activity(&mut self, now: ClockReading) {
        self.reported_ms = now.mono_ms;
        if self.core.has_fast_failover() {
            self.update_lease_waiver(now);
            return self.core.renew_active(now);
        }
        for session in self.shared.sessions.take_active() {
            let touch = Input::Touch {
                session: session.id,
                timeout_ms: session.timeout_ms(),
            };
            self.peer.handle(touch, now.mono_ms as u64);
        }
    }

    /// The earliest time at which [`Member::tick`] has work, monotonic ms.
    pub fn next_tick_ms(&self, now: ClockReading) -> i64 {
        let peer = self.peer.poll_timeout().map_or(i64::MAX, |at| at as i64);
        let report = self.reported_ms + self.report_interval_ms();
        let read_only = self.read_only_at().unwrap_or(i64::MAX);
        self.core
            .next_tick_ms(now)
            .min(peer)
            .min(report)
            .min(read_only)
            .min(self.failover.next_tick_ms())
    }

    /// When the member will enter read-only mode, if it can (`QuorumPeer.run` in Java).
    fn read_only_at(&self) -> Option<i64> {
        let settings = self.shared.settings();
        let wants = settings.read_only_mode
            && !self.read_only
            && !self.stopping
            && self.peer.has_usable_data();
        // Reads must not be served from a tree that the disk is about to replace.
        let may = wants && self.role == Role::Looking && self.rebuilding.is_none();
        let grace_ms = READ_ONLY_GRACE_MS.max(settings.tick_time_ms.into());
        // Read-only mode disconnects all clients, so fast detection must not bring it forward.
        may.then(|| self.leaderless_since_ms.max(self.sync_deadline_ms()) + grace_ms)
    }

    /// Returns the next output for the driver. After `None`, every committed transaction is applied
    /// and answered, and the driver wakes the connections from [`Member::take_woken`].
    ///
    /// A transaction is applied here before its COMMIT is sent. Without fast failover, `sync` on a
    /// leader relies on this. With it, a follower can apply a transaction first.
    pub fn poll_output(&mut self, now: ClockReading) -> Option<MemberOutput> {
        self.core.set_wall_clock(now);
        loop {
            if let Some(effect) = self.driver_effects.pop_front() {
                return Some(effect);
            }
            self.flush_to_peer(now);
            let mut idle = true;
            while let Some(effect) = self.peer.poll_output() {
                idle = false;
                if let Some(effect) = self.execute(effect, now) {
                    // Sends can be batched. Any other effect must reach the driver before later
                    // transactions change the state that it refers to.
                    let waits = matches!(effect, MemberOutput::Effect(Effect::Send { .. }));
                    if !waits && self.driver_effects.is_empty() {
                        self.core.advance_all();
                        return Some(effect);
                    }
                    self.driver_effects.push_back(effect);
                    if !waits {
                        break;
                    }
                }
            }
            self.core.advance_all();
            // Handling an effect can produce new proposals, and proposing them can produce new
            // effects. The loop ends only after a pass in which neither side had output.
            if idle
                && !self.core.has_peer_output()
                && !self.report_digest_change()
                && !self.core.exchange_headroom(&mut self.peer)
                && !self.end_drain(now)
            {
                self.report_subtree_acls();
                self.shared.feed.logged(self.peer.logged());
                self.measure.flush(&self.shared);
                self.shared.ensemble.record_all(&self.peer.take_samples());
                return None;
            }
        }
    }

    /// Tells the peer whether a subtree ACL is enforced, if the rules have changed.
    #[inline]
    fn report_subtree_acls(&mut self) {
        let acls = &self.shared.subtree_acls;
        let generation = acls.generation();
        if std::mem::replace(&mut self.subtree_acl_generation, generation) != generation {
            let is_enforced = (acls.get()).is_some_and(|it| it.rules().any(|rule| !rule.is_trial));
            self.peer.set_enforces_subtree_acls(is_enforced);
        }
    }

    /// The connections to wake because their mailboxes have new content.
    pub fn take_woken(&mut self) -> std::vec::Drain<'_, Arc<ConnHandle>> {
        self.core.take_woken()
    }

    /// Passes the core's proposals, syncs and forwarded requests to the peer.
    #[inline]
    fn flush_to_peer(&mut self, now: ClockReading) {
        if self.core.has_peer_output() {
            self.pass_output_to_peer(now);
        }
    }

    fn pass_output_to_peer(&mut self, now: ClockReading) {
        let now_ms = now.mono_ms as u64;
        self.flush_deadlines();
        for made in self.core.take_leader_outputs() {
            let input = match made {
                LeaderOutput::Proposal(append) => {
                    self.measure.proposed(&self.shared, append.payload.len());
                    Input::Propose(Proposal {
                        zxid: append.zxid,
                        bytes: append.payload,
                    })
                }
                LeaderOutput::Sync { learner } => Input::LearnerSync {
                    conn: ConnId(learner),
                },
            };
            self.peer.handle(input, now_ms);
        }
        for request in self.core.take_leader_requests() {
            let input = match request {
                LeaderRequest::Forward(request) => Input::Forward(request),
                LeaderRequest::Revalidate {
                    session,
                    timeout_ms,
                } => Input::AskRevalidation {
                    session,
                    timeout_ms,
                },
                LeaderRequest::Renew(sessions) => {
                    self.peer.renew_sessions(sessions);
                    continue;
                }
            };
            self.peer.handle(input, now_ms);
        }
    }

    /// Executes an effect that concerns the state machine. Returns the effect if the driver must
    /// see it.
    fn execute(&mut self, effect: Effect, now: ClockReading) -> Option<MemberOutput> {
        match effect {
            Effect::Apply(proposal) => self.apply_or_defer(proposal, now),
            Effect::Request { conn, request } => {
                if request.op == OpCode::Reconfig.code() {
                    // As in `accept`: the peer must know of any reconfig that is already prepared.
                    self.flush_to_peer(now);
                }
                self.core.learner_request(conn.0, &request, &self.peer, now);
                self.start_accepted_transfer(now);
            }
            Effect::Revalidate {
                conn,
                session,
                timeout_ms,
            } => {
                let asked = &self.shared.ensemble.revalidations;
                asked.fetch_add(1, Ordering::Relaxed);
                let valid = self.core.revalidate(conn.0, session, timeout_ms, now);
                // The answer must follow the transaction that moves or ends the session.
                self.flush_to_peer(now);
                let answer = Input::Revalidated {
                    conn,
                    session,
                    valid,
                };
                self.peer.handle(answer, now.mono_ms as u64);
            }
            Effect::Touched {
                session,
                timeout_ms,
            } => self.core.touched(session, timeout_ms, now),
            Effect::Synced => {
                // A sync promises that every commit received before it is visible to the next read.
                self.core.advance_all();
                self.core.synced();
                // While requests are held, the only sync in flight is the barrier that ends the hold.
                if self.core.is_holding() {
                    let held = self.core.end_hold();
                    self.resubmit(held, now);
                }
            }
            Effect::RevalidationDone { session, valid } => {
                // Apply earlier commits first: one of them may close this session.
                self.core.advance_all();
                self.core.revalidation_done(session, valid, now);
            }
            Effect::Role(role) => {
                self.change(role, now);
                return Some(MemberOutput::Effect(effect));
            }
            Effect::Config(ref text) => {
                self.config.clone_from(text);
                // A reconfig transaction may still be queued, and the check below must see its
                // result.
                self.core.advance_all();
                // A reconfig transaction has already written the node, with the same stat on every
                // member. If it is deferred, the end of the hold writes the node.
                if !self.has_config() && !self.failover.has_unconfirmed() {
                    self.write_config(now);
                }
                return Some(MemberOutput::Effect(effect));
            }
            Effect::Disk { token, op } => {
                return Some(MemberOutput::Disk(self.disk_job(token, op, now)));
            }
            Effect::SendSnapshot { .. } => {
                // The snapshot must contain every transaction that the peer considers committed.
                if self.failover.has_unconfirmed() {
                    self.release_clients("another member needs a snapshot", now);
                }
                self.core.advance_all();
                return Some(MemberOutput::Effect(effect));
            }
            Effect::SnapshotBegin => {
                self.is_snapshot_discarded = false;
                // A snapshot shows neither the outcome of requests nor the events that were missed.
                self.release_clients("the leader sends a snapshot", now);
                return Some(MemberOutput::Effect(effect));
            }
            Effect::LearnerJoined { conn, sid } => self.on_learner_joined(conn, sid),
            Effect::RenewalRequested { conn, sessions } => self.renew_sessions(conn, sessions, now),
            Effect::Renewed { rejected } => self.core.renewed(&rejected, now),
            Effect::ProvenanceChanged {
                provenance,
                is_urgent,
            } => self.shared.provenance.publish(*provenance, is_urgent),
            _ => return Some(MemberOutput::Effect(effect)),
        }
        None
    }

    /// Prepares the member for a disk operation.
    fn disk_job(&mut self, token: DiskOpId, op: DiskOp, now: ClockReading) -> DiskJob {
        if let DiskOp::Append(proposal) = &op {
            let (shared, role) = (&self.shared, self.role);
            self.measure.logged(shared, role, token, proposal, now);
        }
        if matches!(op, DiskOp::InstallSnapshot { .. }) && self.is_snapshot_discarded {
            self.peer.abandon_install(token);
            return DiskJob {
                token,
                op,
                keeps_tree: true,
            };
        }
        self.prepare_hold_for(&op, now);
        let keeps_tree = self.failover.holds_clients();
        if matches!(op, DiskOp::Truncate { .. } | DiskOp::InstallSnapshot { .. }) {
            // Drain the core's queue now: nothing may be applied while the disk replaces the tree.
            self.core.advance_all();
            self.forget_digests();
            self.rebuilding = Some(Rebuild { token, keeps_tree });
            if let DiskOp::InstallSnapshot { zxid } = op {
                self.shared.feed.snapshot(zxid);
            }
        }
        DiskJob {
            token,
            op,
            keeps_tree,
        }
    }

    /// Applies a transaction as soon as the tree is available.
    fn apply(&mut self, proposal: Proposal, now: ClockReading) {
        // The disk owns the tree until the replacement completes. A transaction applied now would be
        // lost with the old tree.
        if self.rebuilding.is_some() {
            self.deferred_commits.push_back(proposal);
        } else {
            self.commit(proposal, now);
        }
    }

    fn commit(&mut self, proposal: Proposal, now: ClockReading) {
        self.failover.applied_zxid = proposal.zxid;
        let (shared, role) = (&self.shared, self.role);
        self.measure.committed(shared, role, &proposal, now);
        self.core.committed(LogAppend {
            zxid: proposal.zxid,
            payload: proposal.bytes,
        });
    }

    #[cold]
    #[inline(never)]
    fn change(&mut self, role: Role, now: ClockReading) {
        let was_serving = serves(self.role);
        let election_ms = self.peer.status().election_ms;
        self.shared.leader_priority.exchange_with(&mut self.peer);
        let before = self.role;
        self.measure
            .role(&self.shared, before, role, election_ms, now);
        if role == Role::Looking && self.role != Role::Looking {
            self.leaderless_since_ms = now.mono_ms;
        }
        if role != Role::Looking && self.read_only {
            // Disconnect the read-only clients so that they look for a read-write server.
            self.read_only = false;
            self.core.stop_serving();
        }
        if !was_serving && serves(role) {
            // Before the role changes, so that these transactions count as synchronisation.
            self.apply_unconfirmed(role, now);
        }
        self.role = role;
        match (was_serving, serves(role)) {
            (true, false) => {
                self.hold_or_disconnect(now);
                self.withhold_unusable_data(now);
            }
            (false, true) => {
                // A term starts from a fully applied tree: its sessions and the feed position are
                // read from it.
                self.core.advance_all();
                self.write_config(now);
                let has_fast_failover = self.peer.leader_has_fast_failover();
                self.update_lease_waiver(now);
                if self.shared.has_linearizable_reads() && !has_fast_failover {
                    tracing::warn!(
                        "reads may be stale despite linearizableReads: the leader does not have fastFailover"
                    );
                }
                self.begin_term(now);
            }
            // A member never changes from one serving role directly to another.
            _ => {}
        }
    }

    /// Whether `/zookeeper/config` holds the active configuration.
    #[cold]
    #[inline(never)]
    fn has_config(&self) -> bool {
        let tree = self.shared.tree.read();
        let node = tree.get(zooid_proto::path::CONFIG);
        let data = node.and_then(|node| node.data());
        data == Some(self.config.as_bytes())
    }

    /// Writes the active configuration to `/zookeeper/config`. Each member does this locally,
    /// without a transaction.
    fn write_config(&self, now: ClockReading) {
        let version = self
            .config
            .lines()
            .find_map(|line| line.strip_prefix("version="))
            .and_then(|text| i64::from_str_radix(text, 16).ok())
            .unwrap_or(0);
        let mut tree = self.shared.tree.write();
        tree.set_config(self.config.as_bytes(), version, now.wall_ms);
        // Java counts this like any other write.
        let namespaces = &self.shared.stats.namespaces;
        namespaces.write(zooid_proto::path::CONFIG, self.config.len(), 1);
    }

    /// The interval between session activity reports. The leader asks for them twice per tick.
    fn report_interval_ms(&self) -> i64 {
        (i64::from(self.shared.settings().tick_time_ms) / 4).max(1)
    }
}

fn serves(role: Role) -> bool {
    match role {
        Role::Looking => false,
        Role::Leading { serving, .. }
        | Role::Following { serving, .. }
        | Role::Observing { serving, .. } => serving,
    }
}

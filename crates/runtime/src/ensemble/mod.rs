//! Connects an ensemble [`Member`] to its sockets and its disk.

mod barrier;
pub mod config_files;
pub mod elections;
pub mod invitations;
pub mod leadership_request;
pub mod listeners;
pub(crate) mod loopback;
pub mod oracle;
mod outsiders;
pub mod peer_auth;
pub mod peer_network;
pub mod roles;
pub mod sasl;
pub mod sasl_credentials;
mod send_queue;
pub mod status;
pub mod unreachable_peers;
pub mod warning_limiter;
mod watchdog;

use crate::core::wake::WakeQueue;
use crate::core::{MAX_INPUTS_PER_ITERATION, StateMachine};
use crate::ensemble::leadership_request::LeadershipRequest;
use crate::ensemble::status::MemberState;
use crate::ensemble::status::ObserverConnection;
use crate::ensemble::status::PacketCounts;
use crate::platform::clock::Clock;
use crate::platform::systemd;
use crate::resources::memory_limit;
use crate::state::error::StartError;
use crate::storage::disk::DiskThread;
use crate::tasks::inbox::{DialError, MemberInput, PeerEvent, RejectedConnection};
use crate::tasks::peer_connection::{PeerConnHandle, PeerConnInfo};
use barrier::Barrier;
use elections::ElectionLog;
use listeners::MemberListeners;
use parking_lot::Mutex;
use peer_auth::MembershipNotice;
use peer_network::PeerNetwork;
use roles::RoleHistory;
use status::MemberStatus;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::mpsc::{self, UnboundedReceiver};
use unreachable_peers::UnreachablePeers;
use warning_limiter::WarningLimiter;
use watchdog::Watchdog;
use zooid_config::{Config, EnsembleConfig, Membership};
use zooid_node::disk::DiskJob;
use zooid_node::member::{Member, MemberOutput};
use zooid_node::recover::CommittedLogTail;
use zooid_node::transfer::{IncomingSnapshot, OutgoingSnapshot};
use zooid_node::{ClockReading, ServerState, Settings, Submission};
use zooid_store::epochs::Epochs;
use zooid_zab::{
    ConnId, DataState, DiskOp, DiskOpId, Effect, Input, LearnerStatus, LogSyncPolicy, PeerSettings,
    Port, RecoveredPeerState, Role, Sid, SyncReport,
};

/// The default number of transactions cached for learners that fall behind. Java caches 500 and
/// sends a snapshot to learners that lag further.
pub const HISTORY_ENTRIES: usize = 100_000;

/// Returns the number of cached transactions: `commitLogCount` if set, otherwise the default.
pub fn history_entries(ensemble: &EnsembleConfig) -> usize {
    let count = ensemble.commit_log_count;
    count.map_or(HISTORY_ENTRIES, |count| count as usize)
}

/// The size limit of the transaction cache, in bytes.
#[doc(hidden)]
pub const HISTORY_BYTES: usize = 32 << 20;

/// Returns the size limit of the transaction cache, reduced if memory is scarce.
pub fn history_bytes() -> usize {
    memory_limit::at_most(HISTORY_BYTES, 16)
}

/// How long an election waits for a better vote if one can still arrive (Java: 200 ms).
const FINALIZE_WAIT_MS: u64 = 200;

/// The interval between attempts to connect to a leader (Java: 100 ms). A refused attempt is cheap,
/// and a leader keeps its port bound.
const CONNECT_RETRY_MS: u64 = 25;

/// How long a leader that refuses connections must also have no election connection before it is
/// considered down. A busy Java server connects back within this time.
const LEADER_DOWN_MS: u64 = 1000;

/// How often the status shown to operators is refreshed.
const STATUS_INTERVAL_MS: i64 = 50;

/// How often per tick the progress of synchronisations is sampled.
const PROGRESS_SAMPLES_PER_TICK: i64 = 8;

/// A tree takes at most about this multiple of its uncompressed snapshot in memory.
const MAX_MEMORY_PER_SNAPSHOT_BYTE: u64 = 4;

/// Builds the initial state and parameters of the consensus protocol.
pub fn boot(
    config: &Config,
    ensemble: &EnsembleConfig,
    epochs: Epochs,
    tail: CommittedLogTail,
    last_zxid: i64,
    seed: u64,
) -> RecoveredPeerState {
    let membership = config.membership.clone().unwrap_or_default();
    RecoveredPeerState {
        params: PeerSettings {
            sid: ensemble.sid,
            tick_ms: u64::from(config.settings.tick_time_ms.unsigned_abs()),
            init_limit: u64::from(ensemble.init_limit),
            sync_limit: u64::from(ensemble.sync_limit),
            connect_limit: u64::from(ensemble.connect_limit),
            election_connect_ms: u64::from(ensemble.election_connect_ms),
            finalize_wait_ms: FINALIZE_WAIT_MS,
            min_notification_ms: u64::from(ensemble.min_notification_ms),
            max_notification_ms: u64::from(ensemble.max_notification_ms),
            reconfig: config.settings.reconfig,
            standalone_enabled: config.standalone_enabled,
            observer: ensemble.observer,
            observer_master_port: ensemble.observer_master_port,
            reconnect_delay_ms: ensemble.reconnect_delay_ms,
            oracle: ensemble.oracle_path.is_some(),
            max_packet: packet_limit(config),
            history_entries: history_entries(ensemble),
            history_bytes: history_bytes(),
            from_log: from_log(ensemble),
            force_snapshot: ensemble.force_snapshot_sync,
            max_snap_syncs: ensemble.max_snap_syncs as usize,
            max_diff_syncs: ensemble.max_diff_syncs as usize,
            greeting_ms: ensemble.greeting_ms.map_or(0, u64::from),
            connect_retry_ms: ensemble
                .connect_retry_ms
                .map_or(CONNECT_RETRY_MS, u64::from),
            leader_down_ms: LEADER_DOWN_MS,
            observer_election_delay_ms: ensemble.observer_election_delay_ms,
            observer_logs: ensemble.observer_logs,
            seed,
            ..PeerSettings::of(ensemble.sid)
        },
        config: membership.to_string(),
        next_config: config.next_membership.as_ref().map(Membership::to_string),
        accepted_epoch: epochs.accepted,
        current_epoch: epochs.current,
        last_zxid,
        log: tail.runs,
        recent: tail.recent.into(),
        may_have_lost_data: last_zxid < 0,
        origin: Default::default(),
    }
}

/// Interprets the snapshot size factor. As in Java, 0 means no limit.
fn from_log(ensemble: &EnsembleConfig) -> LogSyncPolicy {
    match ensemble.snapshot_size_factor {
        None => LogSyncPolicy::Usual,
        Some(0.0) => LogSyncPolicy::Always,
        Some(factor) if factor < 0.0 => LogSyncPolicy::Never,
        Some(factor) => LogSyncPolicy::PerMille((factor * 1000.0).round() as u64),
    }
}

/// Returns twice `jute.maxbuffer`, as in Java.
fn packet_limit(config: &Config) -> usize {
    usize::try_from(config.settings.max_frame_bytes)
        .unwrap_or(0)
        .max(1 << 20)
        .saturating_mul(2)
}

/// A connection that is being opened.
struct PendingDial {
    sid: Sid,
    port: Port,
    /// An abandoned connection must be closed: a Java server blocks on its first message and
    /// accepts no other connection meanwhile.
    is_needed: bool,
}

/// Runs consensus and the state machine in a single task.
pub struct EnsembleEngine {
    pub(crate) member: Member,
    shared: Arc<ServerState>,
    net: PeerNetwork,
    disk: DiskThread,
    /// Transactions of the current turn that the log thread has yet to receive.
    pending_appends: Vec<DiskJob>,
    woken: WakeQueue,
    ports: MemberListeners,
    clock: Clock,
    events: UnboundedReceiver<MemberInput>,
    /// Inputs received from `events` but not yet handled.
    pending_inputs: Vec<MemberInput>,
    leadership_requests: mpsc::Receiver<LeadershipRequest>,
    /// A request received from `leadership_requests` but not yet handled.
    pending_leadership_request: Option<LeadershipRequest>,
    barrier: Barrier,
    settings: Arc<Settings>,
    links: BTreeMap<ConnId, PeerConnHandle>,
    /// The most recently closed connection, retained so that log lines can name its address.
    last_closed: Option<(ConnId, PeerConnInfo)>,
    warnings: WarningLimiter,
    unreachable: UnreachablePeers,
    /// Outgoing connection attempts in flight.
    dialing: BTreeMap<ConnId, PendingDial>,
    incoming: Option<IncomingSnapshot<'static>>,
    /// Set if the last spool has failed, and has shown that the next snapshot needs none.
    fits_in_memory: bool,
    is_stopping: bool,
    /// When the progress of synchronisations is next sampled, in monotonic milliseconds.
    next_progress_ms: i64,
    stopped: bool,
    pub(crate) status: Arc<MemberStatus>,
    /// When the status was last published, in monotonic milliseconds.
    published_ms: i64,
    /// Whether that status has a recovering member. The end of a recovery is published without delay.
    shows_recovery: bool,
    pub(crate) watchdog: Arc<Watchdog>,
}

impl EnsembleEngine {
    /// A runner without connections.
    pub fn new(
        member: Member,
        shared: Arc<ServerState>,
        net: PeerNetwork,
        disk: DiskThread,
        ports: MemberListeners,
        clock: Clock,
        events: UnboundedReceiver<MemberInput>,
    ) -> EnsembleEngine {
        let (leadership, leadership_requests) = mpsc::channel(1);
        let (barriers, barrier_requests) = mpsc::channel(1);
        let election_log = ElectionLog::new(member.peer().election_cause(), clock.now());
        let state = Arc::new(Mutex::new(MemberState {
            status: member.peer().status(),
            leading_since_ms: None,
            elections: 1,
            roles: RoleHistory::new(election_log),
            observers: Vec::new(),
            counted_before: BTreeMap::new(),
        }));
        let status = Arc::new(MemberStatus {
            state,
            data: Mutex::new(Some(member.peer().data_status())),
            membership: Mutex::default(),
            view: Mutex::default(),
            dials: Mutex::default(),
            wait: Mutex::default(),
            barriers,
            hosts: net.entrance.hosts.clone(),
            leadership,
        });
        status.record_membership(&member.peer().config());
        EnsembleEngine {
            status,
            published_ms: i64::MIN,
            shows_recovery: false,
            watchdog: Watchdog::new(shared.clone()),
            member,
            settings: shared.settings(),
            shared,
            net,
            disk,
            pending_appends: Vec::new(),
            woken: WakeQueue::default(),
            ports,
            clock,
            events,
            pending_inputs: Vec::with_capacity(MAX_INPUTS_PER_ITERATION),
            leadership_requests,
            pending_leadership_request: None,
            barrier: Barrier::new(barrier_requests),
            links: BTreeMap::new(),
            last_closed: None,
            warnings: WarningLimiter::default(),
            unreachable: UnreachablePeers::default(),
            dialing: BTreeMap::new(),
            incoming: None,
            fits_in_memory: false,
            is_stopping: false,
            next_progress_ms: i64::MIN,
            stopped: false,
        }
    }

    fn change_leadership(&mut self, request: LeadershipRequest, now: ClockReading) {
        let accepted = match request {
            LeadershipRequest::Acquire => self.member.request_leadership(),
            LeadershipRequest::Yield => self.member.yield_leadership(now),
        };
        tracing::info!(?request, accepted, "an operator asked to move leadership");
    }

    fn take(&mut self, input: MemberInput, now: ClockReading) -> Result<(), StartError> {
        match input {
            MemberInput::Peer(event) => return self.take_event(event, now),
            MemberInput::Oracle { alone } => self.member.input(Input::Oracle { alone }, now),
            MemberInput::LogStartsAt(zxid) => self.member.input(Input::LogStartsAt { zxid }, now),
            MemberInput::PortGivenUp(place, error) => self.ports.on_bind_failed(&place, error)?,
        }
        Ok(())
    }

    fn take_event(&mut self, event: PeerEvent, now: ClockReading) -> Result<(), StartError> {
        let input = match event {
            PeerEvent::Accepted(conn, port, mut handle) => {
                handle.since_ms = now.wall_ms;
                self.links.insert(conn, handle);
                Input::Accepted { conn, port }
            }
            PeerEvent::Dialed(conn, mut handle) => {
                handle.info.dialed = self.dialing.get(&conn).map(|dialing| dialing.sid);
                // The attempt may have been abandoned meanwhile. The member has then already closed
                // this connection and must not hear of it again.
                if !self.dialed(conn, Ok(handle.info.is_admitted)) {
                    return Ok(());
                }
                self.links.insert(conn, handle);
                Input::Dialed { conn }
            }
            PeerEvent::Bytes(conn, bytes, permit) => {
                // Bytes can still be queued for a connection that was closed. They are stale and
                // dropped.
                let Some(link) = self.links.get_mut(&conn) else {
                    return Ok(());
                };
                link.info.record_first_bytes(&bytes);
                if !std::mem::replace(&mut link.info.is_admitted, true)
                    && let (Some(sid), port) = (link.info.dialed, link.info.port)
                {
                    self.log_reconnected(sid, port, now.mono_ms);
                }
                let bytes = &bytes;
                self.member.input(Input::Received { conn, bytes }, now);
                // The permit is held until the bytes are consumed, which applies backpressure to
                // the reader.
                drop(permit);
                return self.execute_effects();
            }
            PeerEvent::Closed(conn) => {
                // A connection that is already removed was closed by the member or reported to it
                // before.
                if !self.take_link(conn) {
                    return Ok(());
                }
                Input::Closed { conn }
            }
            PeerEvent::Broken(conn, why) => {
                if !self.take_link(conn) {
                    return Ok(());
                }
                self.broken(conn, why, now.mono_ms);
                Input::Closed { conn }
            }
            PeerEvent::TurnedAway(away) => {
                self.log_rejected(away, now.mono_ms);
                return Ok(());
            }
            PeerEvent::Unreached(conn, why) => {
                if !self.dialed(conn, Err(why)) {
                    return Ok(());
                }
                Input::Closed { conn }
            }
        };
        self.member.input(input, now);
        Ok(())
    }

    fn submit_to_disk(&mut self, job: DiskJob) {
        let incoming = match job.op {
            DiskOp::Append(_) => return self.pending_appends.push(job),
            DiskOp::InstallSnapshot { .. } => self.incoming.take(),
            _ => None,
        };
        // Completions are cumulative, so no operation may overtake an append.
        self.flush_appends();
        let discarded = incoming.as_ref().and_then(|it| it.discarded_bytes());
        let Some((spool_bytes, content_bytes)) = discarded else {
            return self.disk.submit_job(job, incoming);
        };
        let needed =
            self.shared.tree.read().memory_bytes() + content_bytes * MAX_MEMORY_PER_SNAPSHOT_BYTE;
        self.fits_in_memory =
            (self.shared.capacity.max_tree_bytes()).is_none_or(|max| needed <= max);
        let bytes = (!self.fits_in_memory).then_some(spool_bytes);
        self.disk.await_spool(job.token, bytes);
    }

    fn begin_snapshot(&mut self) -> Result<IncomingSnapshot<'static>, StartError> {
        if std::mem::take(&mut self.fits_in_memory) || self.shared.capacity.fits_second_tree() {
            return Ok(IncomingSnapshot::new(&self.settings));
        }
        tracing::info!("spooling the leader's snapshot to disk because memory is short");
        self.disk.prepare_spool();
        let (files, dirs) = (self.net.files.clone(), &self.net.dirs);
        Ok(IncomingSnapshot::spooled(&self.settings, files, dirs)?)
    }

    fn receive_snapshot(&mut self, bytes: &[u8]) -> Result<(), StartError> {
        let Some(incoming) = &mut self.incoming else {
            return Ok(());
        };
        match incoming.take(bytes) {
            Ok(()) => {}
            // The transfer continues, because only its end shows how much space it needs.
            Err(error) if incoming.discarded_bytes().is_some() => {
                tracing::warn!(error, "cannot spool the leader's snapshot");
                self.member.discard_snapshot();
            }
            Err(what) => {
                let what = format!("cannot read the leader's snapshot: {what}");
                return Err(StartError::Ensemble(what));
            }
        }
        Ok(())
    }

    /// Executes the member's pending effects.
    fn execute_effects(&mut self) -> Result<(), StartError> {
        let now = self.clock.now();
        while let Some(output) = self.member.poll_output(now) {
            let effect = match output {
                MemberOutput::Effect(effect) => effect,
                MemberOutput::Disk(job) => {
                    self.submit_to_disk(job);
                    continue;
                }
            };
            match effect {
                Effect::Dial {
                    conn,
                    sid,
                    port,
                    addresses,
                    timeout_ms,
                } => {
                    let timeout = Duration::from_millis(timeout_ms);
                    self.unreachable.trying(sid, port, now.mono_ms);
                    let is_needed = true;
                    self.dialing.insert(
                        conn,
                        PendingDial {
                            sid,
                            port,
                            is_needed,
                        },
                    );
                    let hello = match port {
                        Port::Election => self.member.peer().hello().to_vec(),
                        Port::Quorum | Port::ObserverMaster => Vec::new(),
                    };
                    let net = self.net.clone();
                    net.dial(conn, (sid, port), addresses, timeout, hello);
                }
                Effect::Send { conn, bytes } => {
                    if let Some(link) = self.links.get_mut(&conn)
                        && !link.send(bytes)
                    {
                        // A full send queue closes the connection. Blocking would stall every other
                        // peer, and dropping one message would leave a gap in the stream.
                        let why = link.overflow_message();
                        self.warn_about(conn, None, why);
                        self.take_link(conn);
                        self.member.input(Input::Closed { conn }, now);
                    }
                }
                Effect::SendSnapshot { conn, zxid } => {
                    if let Some(link) = self.links.get_mut(&conn) {
                        // The snapshot starts before the next poll can apply anything, so it
                        // matches the position from which the learner receives further
                        // transactions.
                        let outgoing = OutgoingSnapshot::begin(&self.shared);
                        // The first zxid of an epoch marks a new leader and is not a transaction.
                        let at = outgoing.zxid();
                        assert!(
                            at == zxid || at > zxid && at & 0xffff_ffff == 0,
                            "sending a snapshot at 0x{at:x} instead of the expected 0x{zxid:x}"
                        );
                        link.send_snapshot(outgoing);
                    }
                }
                Effect::SendLog { conn, after, upto } => {
                    if let Some(link) = self.links.get_mut(&conn) {
                        link.send_log(after, upto);
                    }
                }
                Effect::Remark { conn, sid, what } => self.warn_about(conn, sid, what),
                Effect::BroughtUp(report) => self.log_sync(&report),
                Effect::Close { conn } => {
                    // An attempt in flight is not cancelled. Its result is discarded when it
                    // arrives.
                    if let Some(dialing) = self.dialing.get_mut(&conn) {
                        dialing.is_needed = false;
                    }
                    if let Some(link) = self.links.remove(&conn) {
                        link.close();
                    }
                }
                Effect::Disk { .. } => unreachable!("disk operations arrive as jobs"),
                Effect::SnapshotBegin => self.incoming = Some(self.begin_snapshot()?),
                Effect::SnapshotBytes(bytes) => self.receive_snapshot(&bytes)?,
                Effect::SnapshotAbort => self.incoming = None,
                // The consensus layer logs the reason for the change.
                Effect::Role(role) => {
                    self.barrier.cancel();
                    self.ports.set_leading(matches!(role, Role::Leading { .. }));
                    self.show(true);
                    // Java may have left more logs than a cleanup job keeps.
                    if self.shared.is_running() && self.shared.backlog.spare_logs() == 0 {
                        self.disk.request_snapshot();
                    }
                }
                Effect::Config(text) => {
                    tracing::info!(members = text, "membership is active");
                    self.status.record_membership(&self.member.peer().config());
                    match Membership::parse(&text, true) {
                        Ok(membership) => self.ports.follow(&membership),
                        Err(error) => unreachable!("agreement has read it: {error}"),
                    }
                }
                Effect::Stopped => self.stopped = true,
                Effect::Fatal(what) => return Err(StartError::Ensemble(what)),
                other => unreachable!("{other:?} is the member's own"),
            }
        }
        self.woken.wake_all(self.member.take_woken());
        Ok(())
    }
}

impl StateMachine for EnsembleEngine {
    fn submit(&mut self, submit: Submission, now: ClockReading) {
        self.member.accept(submit, now);
    }

    fn persisted(&mut self, token: DiskOpId, emptied: bool, now: ClockReading) {
        let input = match emptied {
            true => Input::CannotTruncate { token },
            false => Input::Persisted { token },
        };
        self.member.input(input, now);
    }

    fn stop(&mut self, now: ClockReading) {
        self.is_stopping = true;
        self.member.input(Input::Stop, now);
    }

    fn turn(&mut self, now: ClockReading) -> Result<bool, StartError> {
        // A reload takes effect before the next message, which may propose a membership.
        if self.shared.settings().reconfig {
            self.member.enable_reconfig();
        }
        // Bounded, so that a flood of peer messages cannot starve clients and disk completions.
        while self.pending_inputs.len() < MAX_INPUTS_PER_ITERATION
            && let Ok(input) = self.events.try_recv()
        {
            self.pending_inputs.push(input);
        }
        let mut heard = std::mem::take(&mut self.pending_inputs);
        for input in heard.drain(..) {
            self.take(input, now)?;
        }
        self.pending_inputs = heard;
        // A busy inbox keeps `hear` from being polled, so the channel is checked here too.
        let request = self.pending_leadership_request.take();
        if let Some(request) = request.or_else(|| self.leadership_requests.try_recv().ok()) {
            self.change_leadership(request, now);
        }
        // Received messages are handled before timers, so a late turn does not time out a peer
        // whose heartbeat was among them.
        if now.mono_ms >= self.member.next_tick_ms(now) {
            self.member.tick(now);
        }
        self.barrier.start(&mut self.member);
        self.execute_effects()?;
        self.barrier.answer(&self.member);
        // Coalesce the turn's output into one batch for the log and one write per member.
        self.flush_appends();
        self.update_watchdog();
        self.links.values_mut().for_each(PeerConnHandle::flush);
        // After the flush, so that the sample includes all queued output.
        self.sample_progress(now)?;
        // Without a leader there are no heartbeats, so the next turn may be far away.
        self.show(!self.shared.is_running() || self.shows_recovery);
        Ok(self.stopped || self.is_stopping && self.disk.is_waiting_for_space())
    }

    fn has_writes_in_flight(&self) -> bool {
        self.member.has_writes_in_flight()
    }

    fn next_turn_ms(&self, now: ClockReading) -> i64 {
        self.member.next_tick_ms(now)
    }

    async fn hear(&mut self) {
        // Cancel safe: the inputs go to fields, and the next turn handles them.
        tokio::select! {
            biased;
            _ = self.events.recv_many(&mut self.pending_inputs, MAX_INPUTS_PER_ITERATION) => {}
            Some(request) = self.leadership_requests.recv() => self.pending_leadership_request = Some(request),
            Some(()) = self.barrier.receive() => {}
        }
    }

    fn into_disk(self) -> DiskThread {
        self.disk
    }
}

impl EnsembleEngine {
    fn flush_appends(&mut self) {
        if !self.pending_appends.is_empty() {
            // The next batch is likely to be of a similar size.
            let next = Vec::with_capacity(self.pending_appends.len());
            let appends = std::mem::replace(&mut self.pending_appends, next);
            self.disk.append_proposals(appends);
        }
    }

    /// Tells the member how far the synchronisations of its learners, and its own, have advanced.
    fn sample_progress(&mut self, now: ClockReading) -> Result<(), StartError> {
        if now.mono_ms < self.next_progress_ms {
            return Ok(());
        }
        let tick_ms = i64::from(self.settings.tick_time_ms);
        self.next_progress_ms = now.mono_ms + tick_ms / PROGRESS_SAMPLES_PER_TICK;
        for (&conn, link) in &self.links {
            let (sent, unsent) = link.output();
            self.member.record_output(conn, sent, unsent, now);
        }
        if self.member.peer().is_sync_awaiting_disk() && self.disk.has_progressed() {
            self.member.record_disk_progress(now);
            self.execute_effects()?;
            self.flush_appends();
            self.links.values_mut().for_each(PeerConnHandle::flush);
        }
        Ok(())
    }

    /// Replaces the watchdog's heartbeats before newer ones are sent, so that no older one follows.
    fn update_watchdog(&self) {
        let has_news =
            |link: &PeerConnHandle| link.info.port == Port::Election && !link.buffered.is_empty();
        if self.links.values().any(has_news) {
            let frames = self.member.peer().busy_heartbeats().into_iter();
            let heartbeats = frames
                .filter_map(|(conn, frame)| Some((self.links.get(&conn)?.side_sender(), frame)));
            self.watchdog.reset(heartbeats.collect());
        }
    }

    /// Removes and aborts a connection. Returns whether it existed.
    fn take_link(&mut self, conn: ConnId) -> bool {
        let Some(link) = self.links.remove(&conn) else {
            return false;
        };
        self.last_closed = Some((conn, link.abort()));
        // Publish the loss in this turn: without heartbeats, the next one can be half a tick away.
        self.published_ms = i64::MIN;
        true
    }

    /// Records the result of a connection attempt. `Ok(true)` means that the peer is known to have
    /// admitted this server. Returns whether the connection is still wanted.
    fn dialed(&mut self, conn: ConnId, ended: Result<bool, DialError>) -> bool {
        let Some(PendingDial {
            sid,
            port,
            is_needed,
        }) = self.dialing.remove(&conn)
        else {
            return false;
        };
        let now = self.clock.now();
        let now_ms = now.mono_ms;
        self.status
            .record_dial(sid, port, ended.clone().err(), now.wall_ms);
        match ended {
            Ok(true) => self.log_reconnected(sid, port, now_ms),
            Ok(false) => {}
            // The peer has connected to this server in the meantime.
            Err(_) if port == Port::Election && self.member.peer().is_connected(sid) => {}
            Err(why) => {
                if let Some(line) = self.unreachable.failed(sid, port, &why, now_ms) {
                    tracing::warn!("{line}");
                }
            }
        }
        is_needed
    }

    /// Logs the reason that the peer or the filter gave for ending a connection.
    fn broken(&mut self, conn: ConnId, why: String, now_ms: i64) {
        let about = self.conn_info(conn);
        let refused = about.filter(|about| !about.is_admitted);
        let Some((about, sid)) = refused.and_then(|about| Some((about, about.dialed?))) else {
            return self.warn_about(conn, None, format!("broke: {why}"));
        };
        let peer = about
            .peer
            .map_or_else(String::new, |peer| format!("{peer}: "));
        let (port, why) = (about.port, DialError::Refused(format!("{peer}{why}")));
        self.status
            .record_dial(sid, port, Some(why.clone()), self.clock.now().wall_ms);
        if let Some(line) = self.unreachable.failed(sid, port, &why, now_ms) {
            tracing::warn!("{line}");
        }
    }

    /// Logs a rejected incoming connection.
    fn log_rejected(&mut self, away: RejectedConnection, now_ms: i64) {
        let RejectedConnection { port, peer, why } = away;
        let address = peer.map(|peer| peer.ip().to_canonical());
        let sid = peer.and_then(|peer| self.net.member_at(peer));
        let peer = peer.map_or_else(|| "a disconnected peer".to_owned(), |peer| peer.to_string());
        let port = port.name();
        let who = match sid {
            Some(sid) => format!("server {sid} at {peer} ({port} port)"),
            None => format!("{peer} ({port} port)"),
        };
        if let Some(line) = self.unreachable.turned_away(address, &who, why, now_ms) {
            tracing::warn!("{line}");
        }
    }

    fn log_reconnected(&mut self, sid: Sid, port: Port, now_ms: i64) {
        if let Some(line) = self.unreachable.record_connected(sid, port, now_ms) {
            tracing::info!("{line}");
        }
    }

    /// Returns the metadata of an open connection or of the most recently closed one.
    fn conn_info(&self, conn: ConnId) -> Option<&PeerConnInfo> {
        let gone = self.last_closed.as_ref().filter(|gone| gone.0 == conn);
        let link = self.links.get(&conn).map(|link| &link.info);
        link.or(gone.map(|gone| &gone.1))
    }

    /// Logs a rate-limited warning about a connection.
    fn warn_about(&mut self, conn: ConnId, sid: Option<Sid>, mut what: String) {
        let peer = match self.conn_info(conn) {
            Some(about) => {
                if let Some(who) = warning_limiter::name(&about.first) {
                    what = format!("{what}: looks like {who}");
                }
                about.peer()
            }
            None => "a member".to_owned(),
        };
        let now_ms = self.clock.now().mono_ms;
        if let Some(line) = self.warnings.record(sid, peer, what, now_ms) {
            WarningLimiter::log(&line);
        }
    }

    /// Logs one line for each completed or aborted learner synchronisation.
    fn log_sync(&self, report: &SyncReport) {
        let about = self.conn_info(report.conn);
        let fed = about.map_or(0, PeerConnInfo::transferred_bytes);
        let back_to = report.back_to.map(|zxid| format!("0x{zxid:x}"));
        tracing::info!(
            learner = report.learner,
            observer = report.observer,
            peer = about.map(|about| tracing::field::display(about.peer())),
            from = format_args!("0x{:x}", report.from),
            back_to = back_to.map(tracing::field::display),
            to = format_args!("0x{:x}", report.to),
            entries = report.entries,
            bytes = report.bytes + fed,
            ms = report.ms,
            "{} {} server {}",
            report.kind,
            if report.done { "to" } else { "interrupted, to" },
            report.learner
        );
    }

    fn observers(&self, learners: &[LearnerStatus]) -> Vec<ObserverConnection> {
        let observers = learners.iter().filter(|one| one.observer);
        let connected = observers.filter_map(|one| {
            let link = self.links.get(&one.conn)?;
            Some(ObserverConnection {
                conn: one.conn,
                sid: one.sid,
                synced: one.synced,
                peer: link.info.peer,
                since_ms: link.since_ms,
                lag: one.lag,
                queued_bytes: link.queued(),
                last_zxid: link.last_zxid,
                counts: PacketCounts {
                    received: one.received,
                    sent: link.sent,
                    requests: one.requests,
                },
            })
        });
        connected.collect()
    }

    /// Publishes the status for operators.
    fn show(&mut self, at_once: bool) {
        let now = self.clock.now();
        let now_ms = now.mono_ms;
        if !at_once && now_ms < self.published_ms.saturating_add(STATUS_INTERVAL_MS) {
            return;
        }
        self.published_ms = now_ms;
        self.warnings
            .due(now_ms)
            .iter()
            .for_each(WarningLimiter::log);
        for sid in self.unreachable.without_votes(now_ms) {
            if self.member.peer().is_connected(sid) {
                self.log_reconnected(sid, Port::Election, now_ms);
            }
        }
        let is_stranded = self.member.peer().is_stranded();
        (self.status.hosts.is_stranded).store(is_stranded, Ordering::Relaxed);
        let status = self.member.peer().status();
        *self.status.hosts.notice.write() = MembershipNotice::of(self.member.peer(), status.sid);
        let observers = self.observers(&status.learners);
        let data = self.member.peer().data_status();
        let is_recovering = |state: &DataState| matches!(state, DataState::Recovering(_));
        self.shows_recovery =
            is_recovering(&data.state) || data.members.values().any(is_recovering);
        let mut seen = self.status.state.lock();
        let is_there = |conn: &ConnId| self.links.contains_key(conn);
        seen.counted_before.retain(|conn, _| is_there(conn));
        seen.observers = observers;
        let state = data.state;
        let old = self.status.data.lock().replace(data);
        if old.is_some_and(|old| old.state != state) {
            // Until the record has the end of a recovery, a power failure repeats it.
            self.disk.request_record();
        }
        if seen.status.config_version != status.config_version {
            self.status.record_membership(&self.member.peer().config());
        }
        let view = self.member.peer().quorum_view();
        self.status.record_view(status.sid, view, now.wall_ms);
        if status.role == Role::Looking && seen.status.role != Role::Looking {
            seen.elections += 1;
        }
        seen.leading_since_ms = match status.role {
            Role::Leading { serving: true, .. } => seen.leading_since_ms.or(Some(now_ms)),
            _ => None,
        };
        seen.roles.record(status.role, now);
        let cause = self.member.peer().election_cause();
        (seen.roles.election_log).record(status.sid, status.role, cause, now);
        if seen.status.role != status.role {
            systemd::changed(status.role);
        }
        seen.status = status;
    }
}

#[cfg(test)]
mod tests {
    use super::{CONNECT_RETRY_MS, HISTORY_ENTRIES};
    use zooid_config::{Config, Key};

    #[test]
    fn the_defaults_of_the_runtime_are_the_documented_ones() {
        let documented = |key: Key| -> u64 {
            let (_, default) = key.spec().unit.split_once("unset: ").unwrap();
            default.split(',').next().unwrap().parse().unwrap()
        };
        let config = Config::default_standalone();
        let purge = crate::storage::purge::period(&config).unwrap();
        assert_eq!(documented(Key::PurgeInterval) * 3600, purge.as_secs());
        assert_eq!(documented(Key::CommitLogCount), HISTORY_ENTRIES as u64);
        assert_eq!(documented(Key::LeaderConnectDelay), CONNECT_RETRY_MS);
    }
}

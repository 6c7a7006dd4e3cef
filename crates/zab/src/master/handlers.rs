//! The learner handling that a leader shares with a follower that serves observers (`LearnerMaster`
//! in Java).

use std::collections::BTreeMap;

use tracing::{debug, info};
use zooid_proto::quorum::{
    EXTENDED_PROTOCOL_VERSION, FAST_FAILOVER_PROTOCOL_VERSION, ForwardedRequest, LeaderPacket,
    LearnerInfo, LearnerPacket, PROTOCOL_VERSION, PacketDecoder, Touch,
    kind::{ACK, RENEW_SESSIONS, REQUEST_LEADERSHIP, SESSION_DEADLINES},
};
use zooid_proto::zxid::make;

use crate::core::PeerContext;
use crate::io::{ConnId, Sid};
use crate::java::JavaQuirk;
use crate::master::handler::{CatchUp, LearnerHandler, Stage};
use crate::mutations::{DetectorSafeguard, PeerSafeguard, without};
use crate::packets::conditional_commit::REQUEST_LOGGED;
use crate::packets::leader_info;
use crate::packets::relay::{OBSERVER_JOINED, REQUEST_ORIGIN};
use crate::packets::renewal;
use crate::status::LeaderMeasurement;
use crate::storage::history::SyncPlan;

/// The maximum number of learner connections. Real ensembles have far fewer, and each unidentified
/// connection can hold a packet in memory.
pub(crate) const MAX_LEARNERS: usize = 1024;

/// The highest epoch. Zxids are signed, and packets carry the epoch in 32 bits.
pub(crate) const MAX_EPOCH: i64 = i32::MAX as i64;

/// The most epochs by which a voter's `acceptedEpoch` can plausibly exceed its leader's. Each
/// failed attempt to lead adds one.
pub(crate) const MAX_EPOCHS_AHEAD: i64 = 1000;

/// The learners of one master by connection, and the tick counter for their timeouts.
#[derive(Debug)]
pub(crate) struct LearnerHandlers {
    by_conn: BTreeMap<ConnId, LearnerHandler>,
    next_half_tick: u64,
    half: bool,
    tick: u64,
}

impl LearnerHandlers {
    pub(crate) fn new(core: &PeerContext) -> LearnerHandlers {
        LearnerHandlers {
            by_conn: BTreeMap::new(),
            next_half_tick: core.now + core.params.tick_ms / 2,
            half: false,
            tick: 0,
        }
    }

    pub(crate) fn get(&self, conn: ConnId) -> Option<&LearnerHandler> {
        self.by_conn.get(&conn)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_conn.is_empty()
    }

    /// Returns the handler of `conn`, which must exist.
    pub(crate) fn handler_mut(&mut self, conn: ConnId) -> &mut LearnerHandler {
        self.by_conn
            .get_mut(&conn)
            .expect("the connection has a handler")
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (ConnId, &LearnerHandler)> {
        self.by_conn.iter().map(|(&conn, handler)| (conn, handler))
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (ConnId, &mut LearnerHandler)> {
        let handlers = self.by_conn.iter_mut();
        handlers.map(|(&conn, handler)| (conn, handler))
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &LearnerHandler> {
        self.by_conn.values()
    }

    /// Collects the connections whose handlers match `predicate`.
    pub(crate) fn select(&self, predicate: impl Fn(&LearnerHandler) -> bool) -> Vec<ConnId> {
        let selected = self.iter().filter(|(_, handler)| predicate(handler));
        selected.map(|(conn, _)| conn).collect()
    }

    pub(crate) fn is_up_to_date(&self, conn: ConnId) -> bool {
        self.get(conn)
            .is_some_and(|handler| handler.stage == Stage::UpToDate)
    }

    /// Whether the learner has sent a packet within `syncLimit`, or has connected only recently.
    pub(crate) fn is_responsive(&self, handler: &LearnerHandler) -> bool {
        handler.is_identified() && self.tick <= handler.deadline_tick
    }

    /// See [`Peer::record_output`](crate::Peer::record_output).
    pub(crate) fn record_output(
        &mut self,
        conn: ConnId,
        sent: u64,
        unsent: Option<u64>,
        core: &PeerContext,
    ) {
        if let Some(handler) = self.by_conn.get_mut(&conn)
            && let Some(catch_up) = &mut handler.catch_up
            && catch_up.advance(sent, unsent)
        {
            let ticks = handler.timeout_ticks(core.params.init_limit, core.params.sync_limit);
            handler.last_progress = core.now;
            handler.deadline_tick = handler.deadline_tick.max(self.tick + ticks);
        }
    }

    /// When [`LearnerHandlers::half_tick`] next returns `true`.
    pub(crate) fn next_half_tick(&self) -> u64 {
        self.next_half_tick
    }

    /// Advances the tick counter if half a tick has passed, and returns whether it has.
    pub(crate) fn half_tick(&mut self, core: &PeerContext) -> bool {
        if core.now < self.next_half_tick {
            return false;
        }
        // After a process pause, missed ticks are skipped. Catching up would time out learners
        // whose packets have arrived but are still unread.
        let half = (core.params.tick_ms / 2).max(1);
        self.next_half_tick = (self.next_half_tick + half).max(core.now + 1);
        self.half = !self.half;
        if !self.half {
            self.tick += 1;
        }
        true
    }

    /// Whether the last half tick completed a tick.
    pub(crate) fn is_full_tick(&self) -> bool {
        !self.half
    }

    /// Sends PING with `zxid`, the last zxid sent, to all learners that receive broadcasts.
    pub(crate) fn ping(&self, zxid: i64, core: &mut PeerContext) {
        for (conn, handler) in self.iter() {
            // A learner rejects any packet, including PING, that it does not expect during
            // discovery.
            if handler.is_forwarding() {
                core.send_to_learner(conn, &LeaderPacket::Ping { zxid });
            }
        }
    }

    /// Sends LEADERINFO to all learners that are waiting for the epoch. The flags say what the
    /// leader supports.
    pub(crate) fn send_leader_info(
        &mut self,
        epoch: i64,
        (has_extensions, has_fast_failover): (bool, bool),
        tracks_observers: bool,
        core: &mut PeerContext,
    ) {
        let protocol_version = match (has_extensions, has_fast_failover) {
            (_, true) => FAST_FAILOVER_PROTOCOL_VERSION,
            (true, false) => EXTENDED_PROTOCOL_VERSION,
            (false, false) => PROTOCOL_VERSION,
        };
        for (&conn, handler) in &mut self.by_conn {
            if handler.stage == Stage::AwaitingEpoch {
                handler.stage = Stage::AwaitingAckEpoch;
                if tracks_observers {
                    let since = has_fast_failover.then_some(core.fast_failover_since);
                    let bytes = leader_info::encode(epoch, protocol_version, since);
                    core.out.send_coalesced(conn, bytes.into());
                    continue;
                }
                let packet = LeaderPacket::LeaderInfo {
                    epoch,
                    protocol_version,
                };
                core.send_to_learner(conn, &packet);
            }
        }
    }

    /// Sends a learner at `position` the committed transactions that it is missing, then NEWLEADER.
    /// The caller must start forwarding in the same step, so that no transaction is skipped or sent
    /// twice.
    ///
    /// # Errors
    /// Returns the reason if an observer must retry later because too many synchronisations are in
    /// progress. Followers count toward the limit but are never rejected (`LearnerSyncThrottler` in
    /// Java). Any learner with a conflicting history is rejected.
    pub(crate) fn start_sync(
        &mut self,
        conn: ConnId,
        position: i64,
        epoch: i64,
        core: &mut PeerContext,
    ) -> Result<(), String> {
        if core.conflicts_with(self.handler_mut(conn).sid) {
            return Err("its data is from another history".to_owned());
        }
        // Only committed transactions are part of the synchronisation. Outstanding ones are sent as
        // ordinary proposals, which the learner must acknowledge.
        let last_committed = core.store.applied();
        let holds_clients = self.handler_mut(conn).holds_clients;
        let plan = crate::master::sync::plan(core, position, last_committed, holds_clients);
        let is_snap = plan == SyncPlan::Snap;
        let limit = match is_snap {
            true => core.params.max_snap_syncs,
            false => core.params.max_diff_syncs,
        };
        let same = |one: &LearnerHandler| {
            let sync = one.sync.as_ref().filter(|_| one.stage == Stage::Syncing);
            sync.is_some_and(|(_, sync)| (sync.kind == "SNAP") == is_snap)
        };
        let in_flight = self.values().filter(|one| same(one)).count();
        let handler = self.handler_mut(conn);
        let sid = handler.sid;
        if handler.observer
            && in_flight >= limit
            && !core.model.has(JavaQuirk::UnthrottledObservers)
        {
            let what = if is_snap {
                "a snapshot"
            } else {
                "transactions"
            };
            return Err(format!(
                "sync of observer {sid} is throttled: {in_flight} members are already receiving {what}"
            ));
        }
        handler.stage = Stage::Syncing;
        handler.catch_up = Some(CatchUp::default());
        let deferred = defers_newleader(handler, core);
        let observer = handler.observer;
        let sent =
            crate::master::sync::send(core, plan, conn, sid, observer, position, last_committed);
        self.handler_mut(conn).sync = Some((core.now, sent));
        let count = in_flight as u64 + 1;
        let (snaps, diffs) = if is_snap { (count, 0) } else { (0, count) };
        core.record_sample(LeaderMeasurement::Syncs { snaps, diffs });
        if !deferred {
            send_newleader(conn, epoch, core);
        }
        Ok(())
    }

    /// Sends NEWLEADER if [`LearnerHandlers::start_sync`] deferred it until after the outstanding
    /// proposals.
    pub(crate) fn send_deferred_newleader(
        &mut self,
        conn: ConnId,
        epoch: i64,
        core: &mut PeerContext,
    ) {
        if defers_newleader(self.handler_mut(conn), core) {
            send_newleader(conn, epoch, core);
        }
    }

    /// Sends UPTODATE. The learner's `syncLimit` timeouts start now, including those of proposals
    /// that were sent during the synchronisation.
    pub(crate) fn send_up_to_date(&mut self, conn: ConnId, core: &mut PeerContext) {
        if let Some(handler) = self.by_conn.get_mut(&conn) {
            handler.stage = Stage::UpToDate;
            handler.last_received = core.now;
            let deadline = self.tick + core.params.sync_limit;
            handler.deadline_tick = handler.deadline_tick.max(deadline);
            // UPTODATE follows the transactions that were committed during the transfer.
            handler.catch_up.iter_mut().for_each(CatchUp::extend);
            for sent in &mut handler.unacked {
                sent.1 = core.now;
            }
            core.send_to_learner(conn, &LeaderPacket::UpToDate);
        }
    }

    pub(crate) fn close_all(&mut self, core: &mut PeerContext) {
        for (conn, mut handler) in std::mem::take(&mut self.by_conn) {
            handler.abort_sync(core);
            core.out.close(conn);
        }
    }

    /// Finds another identified connection with the ID `sid`, and the time of its last packet.
    fn duplicate_of(&self, conn: ConnId, sid: Sid) -> Option<(ConnId, u64)> {
        let mut known = self.iter().filter(|(_, handler)| handler.is_identified());
        known
            .find(|(other, handler)| *other != conn && handler.sid == sid)
            .map(|(other, handler)| (other, handler.last_received))
    }
}

/// A server that learners connect to. The provided methods implement the handshake, the timeouts
/// and the validation. The required methods define what the master does with a learner's packets.
pub(crate) trait LearnerMaster {
    fn handlers(&mut self) -> &mut LearnerHandlers;

    /// Whether followers may connect, as opposed to observers only.
    fn accepts_followers(&self) -> bool;

    /// The learner is identified and waits for LEADERINFO.
    fn on_learner_info(&mut self, conn: ConnId, accepted: i64, core: &mut PeerContext);

    /// Handles ACKEPOCH. `current` is `None` if the learner had already accepted the epoch.
    fn on_ack_epoch(
        &mut self,
        conn: ConnId,
        position: i64,
        current: Option<i32>,
        core: &mut PeerContext,
    );

    /// Handles an ACK of NEWLEADER or of a proposal.
    fn on_ack(&mut self, conn: ConnId, zxid: i64, core: &mut PeerContext);

    /// Handles session activity reported in a PING reply.
    fn on_touch(&mut self, touch: Touch, core: &mut PeerContext);

    /// Handles the zxid that a PING reply echoes. Only a leader acts on it.
    fn on_ping_reply(&mut self, _conn: ConnId, _zxid: i64, _core: &mut PeerContext) {}

    /// Handles RENEW_SESSIONS. `observer` is its origin if it comes from a master that names origins.
    fn on_renewal(
        &mut self,
        conn: ConnId,
        observer: Option<Sid>,
        sessions: Vec<Touch>,
        core: &mut PeerContext,
    );

    /// Handles REVALIDATE for a reconnecting client.
    fn on_revalidate(&mut self, conn: ConnId, touch: Touch, core: &mut PeerContext);

    /// Handles a forwarded write or `sync`.
    fn on_request(&mut self, conn: ConnId, request: ForwardedRequest<'_>, core: &mut PeerContext);

    /// Handles a learner's request to lead. Only a leader acts on it.
    fn on_leadership_request(&mut self, _conn: ConnId, _core: &mut PeerContext) {}

    /// Handles REQUEST_LOGGED. Only a leader acts on it.
    fn on_logged_request(&mut self, _conn: ConnId, _logged: i64, _core: &mut PeerContext) {}

    /// Handles OBSERVER_JOINED. Only a leader acts on it.
    fn on_observer_joined(&mut self, _conn: ConnId, _sid: Sid, _core: &mut PeerContext) {}

    /// Handles REQUEST_ORIGIN, which names an observer or the learner itself. Only a leader acts on it.
    fn on_request_origin(&mut self, _conn: ConnId, _observer: Option<Sid>) {}

    /// An identified learner has disconnected. `replaced` is set if a new connection with its ID
    /// has taken over.
    fn on_learner_lost(&mut self, conn: ConnId, replaced: bool, core: &mut PeerContext);

    /// Registers a new connection. At the limit, it evicts the oldest unidentified one.
    fn accept(&mut self, conn: ConnId, core: &mut PeerContext) {
        let handlers = self.handlers();
        if handlers.by_conn.len() >= MAX_LEARNERS {
            let unidentified = handlers
                .iter()
                .filter(|one| one.1.stage == Stage::Unidentified);
            let oldest = unidentified
                .min_by_key(|one| one.1.last_received)
                .map(|one| one.0);
            let Some(oldest) = oldest else {
                core.reject(conn, None, "too many learners");
                return;
            };
            handlers.by_conn.remove(&oldest);
            core.reject(
                oldest,
                None,
                "too many connections have not sent a handshake",
            );
        }
        let handlers = self.handlers();
        let deadline_tick = handlers.tick + core.params.init_limit + core.params.sync_limit;
        let handler = LearnerHandler::new(core.now, deadline_tick, core.limits());
        handlers.by_conn.insert(conn, handler);
    }

    fn received(&mut self, conn: ConnId, bytes: &[u8], core: &mut PeerContext) {
        let Some(handler) = self.handlers().by_conn.get_mut(&conn) else {
            return;
        };
        if handler.stage == Stage::Unidentified
            && let Err(why) = handler.check_greeting(bytes)
        {
            return self.reject(conn, why, core);
        }
        // Packets borrow from the decoder, so it moves out of the handler while they are processed.
        let Some(mut decoder) = handler.decoder.take() else {
            return;
        };
        decoder.push(bytes);
        self.process_packets(conn, &mut decoder, core);
        // A packet may have caused the connection to be rejected and its handler removed.
        if let Some(handler) = self.handlers().by_conn.get_mut(&conn) {
            handler.decoder = Some(decoder);
        }
    }

    fn process_packets(
        &mut self,
        conn: ConnId,
        decoder: &mut PacketDecoder,
        core: &mut PeerContext,
    ) {
        // Either the role or the connection may end at any packet, so both are checked each time.
        while core.next_role.is_none() {
            let handlers = self.handlers();
            let Some(handler) = handlers.by_conn.get_mut(&conn) else {
                return;
            };
            let packet = match decoder.next_packet() {
                Ok(Some(packet)) => packet,
                Ok(None) => return,
                Err(error) => return self.reject(conn, error, core),
            };
            handler.last_received = core.now;
            if handler.is_identified() {
                // The deadline only moves forward. The initial one also covers `initLimit`, and an
                // early packet must not shorten it.
                let deadline = handlers.tick + core.params.sync_limit;
                handler.deadline_tick = handler.deadline_tick.max(deadline);
                handler.received += 1;
            }
            if packet.kind == RENEW_SESSIONS && handler.stage == Stage::UpToDate {
                let observer = (packet.zxid != handler.sid).then_some(packet.zxid);
                match renewal::decode(&packet) {
                    Ok(sessions) => self.on_renewal(conn, observer, sessions, core),
                    Err(error) => return self.reject(conn, error, core),
                }
                continue;
            }
            if packet.kind == OBSERVER_JOINED && handler.stage == Stage::UpToDate {
                self.on_observer_joined(conn, packet.zxid, core);
                continue;
            }
            if packet.kind == REQUEST_ORIGIN && handler.stage == Stage::UpToDate {
                let observer = (packet.zxid != handler.sid).then_some(packet.zxid);
                self.on_request_origin(conn, observer);
                continue;
            }
            if packet.kind == SESSION_DEADLINES && handler.stage == Stage::AwaitingAckEpoch {
                let receiver = handler.deadline_receiver.get_or_insert_default();
                if let Err(error) = receiver.receive(&packet, &mut handler.deadlines, core.now) {
                    return self.reject(conn, error, core);
                }
                continue;
            }
            if packet.kind == REQUEST_LOGGED && handler.stage == Stage::AwaitingAckEpoch {
                self.on_logged_request(conn, packet.zxid, core);
                continue;
            }
            if packet.kind == ACK {
                handler.record_ack(packet.zxid, core.now);
            }
            let stage = handler.stage;
            match LearnerPacket::read(packet) {
                Ok(packet) => self.on_packet(conn, stage, packet, core),
                Err(error) => return self.reject(conn, error, core),
            }
        }
    }

    fn on_packet(
        &mut self,
        conn: ConnId,
        stage: Stage,
        packet: LearnerPacket<'_>,
        core: &mut PeerContext,
    ) {
        let kind = packet.kind();
        match (stage, packet) {
            (
                Stage::Unidentified,
                LearnerPacket::Info {
                    observer,
                    accepted_epoch,
                    info,
                },
            ) => self.identify(conn, observer, accepted_epoch, info, core),
            (
                Stage::AwaitingAckEpoch,
                LearnerPacket::AckEpoch {
                    last_zxid,
                    current_epoch,
                },
            ) => {
                self.handlers().handler_mut(conn).stage = Stage::AwaitingSync {
                    position: last_zxid,
                };
                self.on_ack_epoch(conn, last_zxid, current_epoch, core);
            }
            (Stage::Syncing | Stage::Synced | Stage::UpToDate, LearnerPacket::Ack { zxid }) => {
                self.on_ack(conn, zxid, core);
            }
            (Stage::UpToDate, LearnerPacket::Ping { zxid, touched }) => {
                for touch in touched {
                    self.on_touch(touch, core);
                }
                self.on_ping_reply(conn, zxid, core);
            }
            (Stage::UpToDate, LearnerPacket::Revalidate(touch)) => {
                self.on_revalidate(conn, touch, core)
            }
            (Stage::UpToDate, LearnerPacket::Request(request)) => {
                self.handlers().handler_mut(conn).requests += 1;
                self.on_request(conn, request, core);
            }
            (Stage::UpToDate, _) if kind == REQUEST_LEADERSHIP => {
                self.on_leadership_request(conn, core);
            }
            (Stage::UpToDate, _) => debug!("ignored a packet of kind {kind} of a learner"),
            (stage, _) => {
                let name = zooid_proto::quorum::kind::name(kind);
                self.reject(conn, format!("{name} while {stage:?}"), core);
            }
        }
    }

    /// Validates FOLLOWERINFO or OBSERVERINFO.
    fn identify(
        &mut self,
        conn: ConnId,
        observer: bool,
        accepted: i64,
        info: LearnerInfo,
        core: &mut PeerContext,
    ) {
        let Some(sid) = info.sid else {
            return self.reject(conn, "the learner sent no server ID", core);
        };
        if sid == core.params.sid {
            return self.reject(
                conn,
                format!(
                    "server {sid} has the same server ID as this server: check both myid files"
                ),
                core,
            );
        }
        if !observer && !self.accepts_followers() {
            let why = format!("server {sid} is not an observer but connected to the observer port");
            return self.reject(conn, why, core);
        }
        if info.protocol_version < PROTOCOL_VERSION {
            let version = info.protocol_version;
            return self.reject(
                conn,
                format!("server {sid} uses the unsupported protocol version 0x{version:x}"),
                core,
            );
        }
        // This is the only version hint on the wire: releases since 3.5 send the field.
        if info.config_version.is_none() {
            let what = format!(
                "server {sid} sends no membership version, like releases before 3.5, which are untested with \
                 Zooid; upgrade it to 3.8 or 3.9 (docs/guides/migrate.md)"
            );
            core.report_peer(conn, Some(sid), what);
        }
        // The learner has a newer configuration, in which this server may not be the leader.
        if info.config_version.unwrap_or(0) > core.committed.version() {
            return self.reject(
                conn,
                format!("server {sid} has a newer membership than this leader"),
                core,
            );
        }
        // A leader chooses an epoch above the reported one, and that epoch must still be valid.
        if !(0..MAX_EPOCH - 1).contains(&accepted) {
            return self.reject(
                conn,
                format!("server {sid} sent the invalid epoch {accepted}"),
                core,
            );
        }
        if core.last_seen().member(sid).is_none() {
            let what =
                format!("server {sid} is not a member: it receives transactions but cannot vote");
            core.report_peer(conn, None, what);
        }
        let duplicate = self.handlers().duplicate_of(conn, sid);
        let handler = self.handlers().handler_mut(conn);
        handler.sid = sid;
        handler.observer = observer;
        handler.holds_clients = core.fast_failover
            && info.protocol_version == crate::master::sync::HOLDING_LEARNER_VERSION;
        match duplicate {
            // Either two servers share an ID, or one has reconnected before its old connection was
            // seen to close. The old connection keeps the ID while it is active.
            Some((_, last_heard)) if is_active(sid, last_heard, core) => {
                handler.stage = Stage::Duplicate { accepted };
            }
            Some((other, _)) => {
                self.reject(other, reconnect_reason(sid), core);
                self.wait_for_epoch(conn, accepted, core);
            }
            None => self.wait_for_epoch(conn, accepted, core),
        }
    }

    fn wait_for_epoch(&mut self, conn: ConnId, accepted: i64, core: &mut PeerContext) {
        self.handlers().handler_mut(conn).stage = Stage::AwaitingEpoch;
        self.on_learner_info(conn, accepted, core);
    }

    /// Handles a connection that the remote side closed.
    fn closed(&mut self, conn: ConnId, core: &mut PeerContext) {
        if let Some(handler) = self.handlers().get(conn)
            && handler.is_synced()
        {
            let (sid, learner) = (core.params.sid, handler.sid);
            info!(sid, learner, "learner disconnected");
        }
        self.remove(conn, core);
    }

    fn remove(&mut self, conn: ConnId, core: &mut PeerContext) {
        let Some(mut handler) = self.handlers().by_conn.remove(&conn) else {
            return;
        };
        if !handler.is_identified() {
            return;
        }
        handler.abort_sync(core);
        let duplicate = self
            .handlers()
            .iter()
            .find_map(|(duplicate, other)| match other.stage {
                Stage::Duplicate { accepted } if other.sid == handler.sid => {
                    Some((duplicate, accepted))
                }
                _ => None,
            });
        // Promote the waiting connection first, so that the master's quorum check sees it.
        if let Some((duplicate, accepted)) = duplicate {
            self.wait_for_epoch(duplicate, accepted, core);
        }
        self.on_learner_lost(conn, duplicate.is_some(), core);
    }

    fn reject(&mut self, conn: ConnId, why: impl std::fmt::Display, core: &mut PeerContext) {
        let handler = self.handlers().by_conn.get_mut(&conn);
        let sid = handler.and_then(|handler| {
            handler.abort_sync(core);
            (handler.stage != Stage::Unidentified).then_some(handler.sid)
        });
        core.reject(conn, sid, why);
        self.remove(conn, core);
    }

    /// Closes connections that are silent or do not acknowledge, and resolves duplicate IDs.
    fn close_timed_out(&mut self, core: &mut PeerContext) {
        let (init, sync) = (core.params.init_limit, core.params.sync_limit);
        let mut expired = Vec::new();
        for (conn, handler) in self.handlers().iter() {
            let timeout_ms = core.ticks(handler.timeout_ticks(init, sync));
            // Silence is not counted against a learner that is waiting for the epoch or for a quorum.
            if handler.is_stalled(core) && !may_lag(handler, core) {
                expired.push((
                    conn,
                    format!(
                        "server {} did not acknowledge a proposal within syncLimit",
                        handler.sid
                    ),
                ));
            } else if core.now > handler.last_received.max(handler.last_progress) + timeout_ms
                && !matches!(handler.stage, Stage::AwaitingEpoch | Stage::Synced)
            {
                expired.push((conn, timeout_reason(handler)));
            }
        }
        for (conn, why) in expired {
            self.reject(conn, why, core);
        }
        let duplicates: Vec<(ConnId, Sid, i64)> = self
            .handlers()
            .iter()
            .filter_map(|(conn, handler)| match handler.stage {
                Stage::Duplicate { accepted } => Some((conn, handler.sid, accepted)),
                _ => None,
            })
            .collect();
        for (conn, sid, accepted) in duplicates {
            // Look up the older connection each time: an earlier iteration may have replaced it.
            match self.handlers().duplicate_of(conn, sid) {
                Some((old, last_heard)) if !is_active(sid, last_heard, core) => {
                    // Removing the old connection promotes the duplicate.
                    self.reject(old, reconnect_reason(sid), core);
                }
                Some(_) => {}
                None => self.wait_for_epoch(conn, accepted, core),
            }
        }
    }
}

/// Whether a connection whose last packet arrived at `last_heard` may still be in use.
fn is_active(sid: Sid, last_heard: u64, core: &PeerContext) -> bool {
    let was_cut = core.elections.detector.was_suspected_after(sid, last_heard)
        && DetectorSafeguard::ReplaceSilentLink.applies();
    core.now < last_heard + core.params.tick_ms && !was_cut
}

/// Whether a follower keeps its connection, and so its clients, although its disk is stalled. The
/// others must commit without it, and its backlog must be bounded.
fn may_lag(handler: &LearnerHandler, core: &PeerContext) -> bool {
    let report = core.elections.detector.report(handler.sid);
    report.is_some_and(|report| report.disk_ms > 0 && !report.backlog_full)
        && handler
            .unacked
            .front()
            .is_some_and(|sent| sent.0 <= core.store.applied())
        && DetectorSafeguard::StalledFollowerKept.applies()
}

/// The message for closing the older of two connections with the same server ID.
fn reconnect_reason(sid: Sid) -> String {
    format!(
        "server {sid} has connected again: it lost its connection, or two servers share its server ID (myid)"
    )
}

fn timeout_reason(handler: &LearnerHandler) -> String {
    let sid = handler.sid;
    match handler.stage {
        Stage::Unidentified => "it sent no handshake in time".to_owned(),
        Stage::Duplicate { .. } => {
            format!("server {sid} is already connected: two servers share its server ID (myid)")
        }
        Stage::Syncing => format!(
            "timed out waiting for a packet from server {sid}: its synchronisation made no progress within initLimit"
        ),
        _ => format!("timed out waiting for a packet from server {sid}"),
    }
}

/// Whether NEWLEADER comes after the outstanding proposals, as in Java. That order makes a 3.8
/// follower fail on a COMMIT between NEWLEADER and UPTODATE (ZOOKEEPER-4394).
fn defers_newleader(handler: &LearnerHandler, core: &PeerContext) -> bool {
    !handler.observer
        && (core.model.has(JavaQuirk::ProposalsBeforeNewLeader)
            || without(PeerSafeguard::OutstandingBehind))
}

fn send_newleader(conn: ConnId, epoch: i64, core: &mut PeerContext) {
    let packet = LeaderPacket::NewLeader {
        zxid: make(epoch, 0),
        config: Some(core.last_seen().text().into()),
    };
    core.send_to_learner(conn, &packet);
}

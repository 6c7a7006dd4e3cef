//! A learner's connection to its leader or observer master, with the retries that establish it.

use zooid_proto::quorum::{LearnerPacket, PacketDecoder};

use crate::cause::ElectionCause;
use crate::core::{NextRole, PeerContext};
use crate::io::{ConnId, Port, Sid};
use crate::java::JavaQuirk;

/// How long a learner tries to reach its leader, unless `initLimit` is shorter. A leader may need
/// more than Java's half second to learn that it was elected, but one that has since failed must
/// not cost a whole `initLimit`.
const CONNECT_TIMEOUT_MS: u64 = 2_000;

/// Java makes five attempts, 100 ms apart.
const JAVA_CONNECT_TIMEOUT_MS: u64 = 500;
const JAVA_RETRY_INTERVAL_MS: u64 = 100;

/// Where a learner gets its commits from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Route {
    FollowerToLeader,
    ObserverToLeader,
    /// Each attempt goes to the next voter (`observerMasterPort`).
    ObserverToMasters,
}

#[derive(Debug)]
// Read for every packet that is sent; see `State`.
#[repr(u8)]
enum UpstreamState {
    /// Before the first attempt, and after the role has ended.
    Closed,
    Backoff {
        retry_at: u64,
    },
    Dialing(ConnId),
    Open {
        conn: ConnId,
        last_heard: u64,
        /// `None` while the learner handles packets that borrow from it.
        decoder: Option<PacketDecoder>,
    },
}

#[derive(Debug)]
pub(super) struct Upstream {
    leader: Sid,
    route: Route,
    /// The target of the current attempt or connection.
    master: Sid,
    link: UpstreamState,
    /// When to stop connecting and start another election.
    connect_deadline: u64,
    /// When an attempt first failed while the leader's election connection was also down.
    leader_down_since: Option<u64>,
}

impl Upstream {
    pub(super) fn new(leader: Sid, observer: bool, core: &PeerContext) -> Upstream {
        let route = match (observer, core.params.observer_master_port) {
            (false, _) => Route::FollowerToLeader,
            (true, 0) => Route::ObserverToLeader,
            (true, _) => Route::ObserverToMasters,
        };
        let limit = match core.params.connect_limit {
            0 => core.params.init_limit,
            limit => limit,
        };
        let timeout_ms = match core.model.has(JavaQuirk::ShortConnectRetries) {
            true => JAVA_CONNECT_TIMEOUT_MS,
            false => CONNECT_TIMEOUT_MS,
        };
        Upstream {
            leader,
            route,
            master: leader,
            link: UpstreamState::Closed,
            connect_deadline: core.now + core.ticks(limit).min(timeout_ms),
            leader_down_since: None,
        }
    }

    /// Schedules the next connection attempt after `delay_ms`.
    pub(super) fn connect(&mut self, mut delay_ms: u64, core: &mut PeerContext) {
        // Jitter keeps observers from reconnecting all at once. It applies to the first attempt at
        // the leader, and after each full pass over the masters.
        let jittered = match self.route {
            Route::FollowerToLeader => false,
            Route::ObserverToLeader => delay_ms == 0,
            Route::ObserverToMasters => {
                let next = core.masters.advance(core.committed.voters(), &mut core.out);
                let (master, wrapped) = next.unwrap_or((self.leader, true));
                self.master = master;
                wrapped
            }
        };
        if jittered && core.params.reconnect_delay_ms > 0 {
            let jitter_ms = core.observer_delay_ms(core.params.reconnect_delay_ms);
            self.connect_deadline += jitter_ms;
            delay_ms += jitter_ms;
        }
        if delay_ms == 0 {
            self.dial(core);
        } else {
            let retry_at = core.now + delay_ms;
            self.link = UpstreamState::Backoff { retry_at };
        }
    }

    /// Ends the current attempt, if any, and tries the next observer master. Returns `false` if this
    /// learner uses none.
    pub(super) fn skip_master(&mut self, core: &mut PeerContext) -> bool {
        if self.route != Route::ObserverToMasters {
            return false;
        }
        if !matches!(self.link, UpstreamState::Backoff { .. }) {
            self.close(core);
            self.connect(0, core);
        }
        true
    }

    fn dial(&mut self, core: &mut PeerContext) {
        // A frozen member's kernel accepts the connection, and nothing answers. The voters may have
        // replaced such a leader just before this server suspects it, so late heartbeats count too.
        let detector = &core.elections.detector;
        if self.route == Route::ObserverToMasters
            && (detector.is_suspected(self.master) || detector.is_late(self.master))
        {
            return self.connect(core.params.connect_retry_ms.max(1), core);
        }
        let timeout_ms = self.connect_deadline.saturating_sub(core.now).max(1);
        let port = match self.route {
            Route::FollowerToLeader | Route::ObserverToLeader => Port::Quorum,
            Route::ObserverToMasters => Port::ObserverMaster,
        };
        self.link = UpstreamState::Dialing(core.dial_master(self.master, port, timeout_ms));
    }

    /// Opens the link. Returns `false` if `conn` is not the current attempt.
    pub(super) fn dialed(&mut self, conn: ConnId, core: &PeerContext) -> bool {
        if !matches!(self.link, UpstreamState::Dialing(dialing) if dialing == conn) {
            return false;
        }
        self.link = UpstreamState::Open {
            conn,
            last_heard: core.now,
            decoder: Some(PacketDecoder::new(core.limits())),
        };
        true
    }

    /// Retries after the connection closed or could not be opened, or else ends the role.
    pub(super) fn closed(&mut self, may_retry: bool, core: &mut PeerContext) {
        let was_dialing = matches!(self.link, UpstreamState::Dialing(_));
        self.link = UpstreamState::Closed;
        let (retry, delay_ms) = if core.model.has(JavaQuirk::ShortConnectRetries) {
            (was_dialing, JAVA_RETRY_INTERVAL_MS)
        } else {
            // A server that does not yet know that it leads refuses or closes the connection. If
            // its election connection is down as well, it has failed.
            let failed = self.route == Route::FollowerToLeader && self.leader_is_down(core);
            (may_retry && !failed, core.params.connect_retry_ms)
        };
        if retry && core.now < self.connect_deadline {
            self.connect(delay_ms, core);
        } else {
            core.leave_for(
                ElectionCause::LeaderDisconnected,
                NextRole::Look,
                format!("lost the connection to server {}", self.master),
            );
        }
    }

    /// Whether the leader's election connection has been down for `leader_down_ms`.
    fn leader_is_down(&mut self, core: &PeerContext) -> bool {
        if !core.elections.is_down(self.leader) {
            self.leader_down_since = None;
            return false;
        }
        // Only Java closes an election connection while it is running.
        if core.elections.detector.sends_heartbeats(self.leader) {
            return true;
        }
        let since = *self.leader_down_since.get_or_insert(core.now);
        core.now.saturating_sub(since) >= core.params.leader_down_ms
    }

    /// When [`Upstream::tick_connecting`] is next due.
    pub(super) fn next_connect_timeout(&self) -> u64 {
        match self.link {
            UpstreamState::Backoff { retry_at } => retry_at.min(self.connect_deadline),
            _ => self.connect_deadline,
        }
    }

    pub(super) fn tick_connecting(&mut self, core: &mut PeerContext) {
        if core.now >= self.connect_deadline {
            core.leave(
                NextRole::Look,
                format!("cannot reach server {}", self.master),
            );
        } else if matches!(self.link, UpstreamState::Backoff { retry_at } if core.now >= retry_at) {
            self.dial(core);
        }
    }

    /// Sends a packet if the link is open.
    pub(super) fn send(&self, packet: &LearnerPacket<'_>, core: &mut PeerContext) {
        if let UpstreamState::Open { conn, .. } = self.link {
            core.send_to_leader(conn, packet);
        }
    }

    /// Sends an encoded packet if the link is open.
    pub(super) fn send_bytes(&self, bytes: Vec<u8>, core: &mut PeerContext) {
        if let UpstreamState::Open { conn, .. } = self.link {
            core.out.send_coalesced(conn, bytes.into());
        }
    }

    pub(super) fn close(&mut self, core: &mut PeerContext) {
        if let UpstreamState::Dialing(conn) | UpstreamState::Open { conn, .. } = self.link {
            core.out.close(conn);
        }
        self.link = UpstreamState::Closed;
    }

    pub(super) fn owns(&self, id: ConnId) -> bool {
        matches!(self.link, UpstreamState::Dialing(conn) | UpstreamState::Open { conn, .. } if conn == id)
    }

    pub(super) fn master(&self) -> Sid {
        self.master
    }

    /// When the read timeout last restarted, or `None` if the link is not open.
    pub(super) fn last_received(&self) -> Option<u64> {
        match self.link {
            UpstreamState::Open { last_heard, .. } => Some(last_heard),
            _ => None,
        }
    }

    pub(super) fn reset_read_timeout(&mut self, now: u64) {
        if let UpstreamState::Open { last_heard, .. } = &mut self.link {
            *last_heard = now;
        }
    }

    /// Returns `None` if the link is not open.
    pub(super) fn take_decoder(&mut self) -> Option<PacketDecoder> {
        match &mut self.link {
            UpstreamState::Open { decoder, .. } => decoder.take(),
            _ => None,
        }
    }

    pub(super) fn restore_decoder(&mut self, taken: PacketDecoder) {
        if let UpstreamState::Open { decoder, .. } = &mut self.link {
            *decoder = Some(taken);
        }
    }
}

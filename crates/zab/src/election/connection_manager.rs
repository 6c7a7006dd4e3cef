//! Maintains one election connection per pair of servers: `QuorumCnxManager` without sockets.
//!
//! The connection opened by the server with the higher ID is the one that stays. The other server
//! can only request a callback: it connects, identifies itself and disconnects.
//!
//! Java connects only when it has a vote to send. Zooid keeps idle connections open, so that votes
//! flow as soon as a leader fails. To a Java server they are ordinary connections.
//!
//! Frames for an open connection go straight to the driver. Without a connection, only the newest
//! frame is queued.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use zooid_proto::vote::{ElectionAddress, FrameDecoder, InitialMessage, MAX_HELLO_ADDRESSES};

use crate::boot::PeerSettings;
use crate::core::outbox::Outbox;
use crate::io::{ConnId, Effect, Port, Sid};
use crate::membership::quorum::QuorumVerifier;
use crate::mutations::RepairSafeguard;

/// The initial and the maximum delay before a redial. The delay doubles with each failure.
const REDIAL_BACKOFF_MS: (u64, u64) = (20, 500);

/// The maximum delay before a redial while this server is not looking.
const IDLE_REDIAL_INTERVAL_MS: u64 = 2000;

/// The longest that a member waits between two attempts to reach a voter, including the jitter.
pub(crate) const MAX_REDIAL_DELAY_MS: u64 = IDLE_REDIAL_INTERVAL_MS * 5 / 4;

/// A connection is live for this long after it has carried data, which heartbeats do every 100 ms.
const LIVE_LINK_TIMEOUT_MS: u64 = 2000;

/// The first connect timeout. It doubles as failures repeat, up to the configured one. Starting low
/// avoids waiting out an attempt whose packets were lost in a partition that has since healed.
const INITIAL_CONNECT_TIMEOUT_MS: u64 = 1000;

/// The number of attempts with each longer connect timeout. A kernel retransmits a SYN after 1 s and
/// then after 3 s, so attempts of 2 s probe the network every second while clients are held.
const ATTEMPTS_PER_TIMEOUT: u32 = 5;

/// How long to wait for a server with a higher ID to connect before requesting a callback.
/// Otherwise two servers that start together would replace their first connection at once.
const CALLBACK_REQUEST_DELAY_MS: u64 = 30;

/// A callback request does not replace a connection younger than this, because the request was
/// probably sent before that connection existed.
const NEW_LINK_GRACE_MS: u64 = 100;

/// A connection that lasts this long shows that the remote server accepts it, and resets the
/// backoff.
const STABLE_LINK_AGE_MS: u64 = 1000;

/// The maximum number of accepted connections without a handshake. The oldest one is evicted.
const MAX_GREETINGS: usize = 64;

/// The maximum number of connected servers that are not in any known configuration, such as those
/// about to join.
const MAX_NON_MEMBERS: usize = 32;

/// A change on an election connection.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ElectionConnEvent {
    /// A connection to the server is established.
    Up(Sid),
    /// The server is reachable, but its connection is not established yet.
    Awaited(Sid),
    /// The connection broke or could not be opened.
    Down(Sid),
    /// A frame has arrived.
    Frame {
        sid: Sid,
        /// Whether this is the first frame on its connection.
        first: bool,
        /// The encoded notification.
        body: Vec<u8>,
    },
}

#[derive(Debug)]
enum ElectionConnState {
    /// Accepted, and waiting for the handshake that identifies the remote server.
    Greeting {
        since: u64,
        bytes: Vec<u8>,
    },
    Dialing(Sid),
    /// Established.
    Link {
        sid: Sid,
        frames: FrameDecoder,
        has_received: bool,
    },
}

/// The connection state for one remote server.
#[derive(Debug, Default)]
struct RemotePeer {
    /// The established connection and its start time.
    link: Option<(ConnId, u64)>,
    /// When data last arrived on it.
    heard_at: u64,
    /// The current connection attempt and its start time.
    dialing: Option<(ConnId, u64)>,
    /// The newest frame that was sent while no connection was up.
    queued: Option<Vec<u8>>,
    /// The addresses from the server's handshake.
    announced: Vec<String>,
    /// The earliest time for the next attempt.
    dial_at: u64,
    /// The delay after the next failure.
    backoff: u64,
    /// The number of consecutive failed attempts.
    failures: u32,
    /// Set when the server has requested a callback.
    wants_callback: bool,
}

/// The election connections of one server.
#[derive(Debug)]
pub(crate) struct ConnectionManager {
    sid: Sid,
    connect_timeout_ms: u64,
    greeting_timeout_ms: u64,
    /// The election addresses of each member, those of the committed configuration first.
    addresses: BTreeMap<Sid, Vec<String>>,
    hello: Vec<u8>,
    /// The servers to stay connected to.
    wanted: BTreeSet<Sid>,
    /// Whether this server is looking, which shortens the redial delays.
    electing: bool,
    conns: BTreeMap<ConnId, ElectionConnState>,
    remotes: BTreeMap<Sid, RemotePeer>,
    events: VecDeque<ElectionConnEvent>,
}

impl ConnectionManager {
    pub(crate) fn new(params: &PeerSettings) -> ConnectionManager {
        ConnectionManager {
            sid: params.sid,
            connect_timeout_ms: params.election_connect_ms,
            greeting_timeout_ms: match params.greeting_ms {
                0 => params.tick_ms.saturating_mul(params.sync_limit).max(1),
                ms => ms,
            },
            addresses: BTreeMap::new(),
            hello: params.sid.to_be_bytes().to_vec(),
            wanted: BTreeSet::new(),
            electing: false,
            conns: BTreeMap::new(),
            remotes: BTreeMap::new(),
            events: VecDeque::new(),
        }
    }

    /// Updates the members' addresses and this server's handshake.
    pub(crate) fn configure(
        &mut self,
        committed: &QuorumVerifier,
        seen: Option<&Arc<QuorumVerifier>>,
    ) {
        self.addresses.clear();
        for verifier in [Some(committed), seen.map(Arc::as_ref)]
            .into_iter()
            .flatten()
        {
            self.add_addresses(verifier);
        }
        let own = [Some(committed), seen.map(Arc::as_ref)]
            .into_iter()
            .flatten()
            .find_map(|verifier| verifier.member(self.sid));
        if let Some(own) = own {
            let addresses = own.addresses.iter().map(|address| ElectionAddress {
                host: address.host.clone(),
                port: address.election_port,
            });
            self.encode_hello(addresses.collect());
        }
    }

    fn encode_hello(&mut self, mut addresses: Vec<ElectionAddress>) {
        let length = |addresses: &[ElectionAddress]| -> usize {
            addresses.iter().map(|a| a.to_string().len() + 1).sum()
        };
        // Releases before 3.6 read only one address. Several are configured only if all members are
        // newer.
        while length(&addresses) > MAX_HELLO_ADDRESSES {
            addresses.pop();
        }
        if addresses.is_empty() {
            return;
        }
        let multi = addresses.len() > 1;
        self.hello.clear();
        let sid = self.sid;
        InitialMessage { sid, addresses }.encode(multi, &mut self.hello);
    }

    /// Sets the servers to stay connected to. The start of an election resets their backoff.
    pub(crate) fn maintain(
        &mut self,
        wanted: BTreeSet<Sid>,
        electing: bool,
        now: u64,
        out: &mut Outbox,
    ) {
        let begins = electing && !self.electing;
        let request_delay = if electing {
            CALLBACK_REQUEST_DELAY_MS
        } else {
            IDLE_REDIAL_INTERVAL_MS
        };
        self.wanted = wanted;
        self.wanted.remove(&self.sid);
        self.electing = electing;
        for &sid in &self.wanted {
            let unknown = !self.remotes.contains_key(&sid);
            let remote = self.remotes.entry(sid).or_default();
            if begins || unknown {
                (remote.backoff, remote.failures) = (0, 0);
                remote.dial_at = if sid > self.sid {
                    now.saturating_add(request_delay)
                } else {
                    now
                };
            }
        }
        self.dial_all(now, out);
    }

    /// Adds the election addresses of a membership, until the next [`ConnectionManager::configure`].
    pub(crate) fn add_addresses(&mut self, verifier: &QuorumVerifier) {
        for member in verifier.membership().members.values() {
            let known = self.addresses.entry(member.id).or_default();
            for address in &member.addresses {
                let address = ElectionAddress {
                    host: address.host.clone(),
                    port: address.election_port,
                }
                .to_string();
                if !known.contains(&address) {
                    known.push(address);
                }
            }
        }
    }

    /// The handshake that starts each outgoing connection.
    pub(crate) fn hello(&self) -> &[u8] {
        &self.hello
    }

    /// Drops queued frames, because they are obsolete.
    pub(crate) fn clear_queued(&mut self) {
        for remote in self.remotes.values_mut() {
            remote.queued = None;
        }
    }

    /// Closes all connections and forgets all remote servers.
    pub(crate) fn reset(&mut self, out: &mut Outbox) {
        for &conn in self.conns.keys() {
            out.close(conn);
        }
        self.conns.clear();
        self.remotes.clear();
        self.events.clear();
    }

    pub(crate) fn is_up(&self, sid: Sid) -> bool {
        self.remotes
            .get(&sid)
            .is_some_and(|remote| remote.link.is_some())
    }

    pub(crate) fn conn_to(&self, sid: Sid) -> Option<ConnId> {
        Some(self.remotes.get(&sid)?.link?.0)
    }

    pub(crate) fn is_member(&self, sid: Sid) -> bool {
        self.addresses.contains_key(&sid)
    }

    /// Closes the connection to `sid`, and opens another at once if one is needed.
    pub(crate) fn replace_link(&mut self, sid: Sid, now: u64, out: &mut Outbox) {
        if let Some((conn, _)) = self
            .remotes
            .get_mut(&sid)
            .and_then(|remote| remote.link.take())
        {
            self.conns.remove(&conn);
            out.close(conn);
            self.events.push_back(ElectionConnEvent::Down(sid));
            self.restart_dial(sid, now, out);
            self.remove_idle_non_member(sid);
        }
    }

    /// Dials `sid` without waiting for the backoff, or for an attempt whose packets were lost.
    pub(crate) fn restart_dial(&mut self, sid: Sid, now: u64, out: &mut Outbox) {
        let Some(remote) = self.remotes.get_mut(&sid) else {
            return;
        };
        let is_old = |&mut (_, since): &mut (ConnId, u64)| now >= since + NEW_LINK_GRACE_MS;
        if let Some((stuck, _)) = remote.dialing.take_if(is_old) {
            self.conns.remove(&stuck);
            out.close(stuck);
        }
        (remote.backoff, remote.dial_at) = (0, now);
        self.dial(sid, now, out);
    }

    pub(crate) fn owns(&self, conn: ConnId) -> bool {
        self.conns.contains_key(&conn)
    }

    /// Sends a frame. Without a connection, the frame replaces any queued one.
    pub(crate) fn send(&mut self, sid: Sid, frame: Vec<u8>, now: u64, out: &mut Outbox) {
        let known = self.remotes.contains_key(&sid) || self.addresses.contains_key(&sid);
        if !known {
            return;
        }
        let remote = self.remotes.entry(sid).or_default();
        match remote.link {
            Some((conn, _)) => out.send(conn, frame),
            None => {
                remote.queued = Some(frame);
                self.dial(sid, now, out);
            }
        }
    }

    pub(crate) fn accepted(&mut self, conn: ConnId, now: u64, out: &mut Outbox) {
        let greetings = self.conns.iter().filter_map(|(&conn, state)| match state {
            ElectionConnState::Greeting { since, .. } => Some((*since, conn)),
            _ => None,
        });
        let (count, oldest) = (greetings.clone().count(), greetings.min());
        if let Some((_, oldest)) = oldest.filter(|_| count >= MAX_GREETINGS) {
            self.reject(
                oldest,
                None,
                "too many connections have not sent a handshake",
                out,
            );
        }
        let bytes = Vec::new();
        self.conns
            .insert(conn, ElectionConnState::Greeting { since: now, bytes });
    }

    pub(crate) fn dialed(&mut self, conn: ConnId, now: u64, out: &mut Outbox) {
        let Some(&ElectionConnState::Dialing(sid)) = self.conns.get(&conn) else {
            return;
        };
        let remote = self.remotes.entry(sid).or_default();
        (remote.dialing, remote.failures) = (None, 0);
        out.send(conn, self.hello.clone());
        if sid < self.sid {
            self.conns.remove(&conn);
            self.register(conn, sid, &[], now, out);
            return;
        }
        // This was a callback request. It is repeated after the backoff if no callback arrives.
        self.conns.remove(&conn);
        out.close(conn);
        self.events.push_back(ElectionConnEvent::Awaited(sid));
        self.back_off(sid, now, out);
    }

    pub(crate) fn received(&mut self, conn: ConnId, arrived: &[u8], now: u64, out: &mut Outbox) {
        match self.conns.get_mut(&conn) {
            Some(ElectionConnState::Greeting { bytes, .. }) => {
                bytes.extend_from_slice(arrived);
                match InitialMessage::read(bytes) {
                    Ok(None) => {}
                    Ok(Some((hello, length))) => {
                        let rest = bytes.split_off(length);
                        self.on_hello(conn, hello, &rest, now, out);
                    }
                    Err(error) => self.reject(conn, None, &error.to_string(), out),
                }
            }
            Some(ElectionConnState::Link { frames, .. }) => {
                frames.push(arrived);
                self.read_frames(conn, now, out);
            }
            // No data is expected before the connection is established.
            Some(ElectionConnState::Dialing(_)) | None => {}
        }
    }

    /// Handles a closed connection, and returns whether it was an election connection.
    pub(crate) fn closed(&mut self, conn: ConnId, now: u64, out: &mut Outbox) -> bool {
        match self.conns.remove(&conn) {
            None => return false,
            Some(ElectionConnState::Greeting { .. }) => {}
            Some(ElectionConnState::Dialing(sid)) => {
                let remote = self.remotes.entry(sid).or_default();
                remote.dialing = None;
                remote.failures = remote.failures.saturating_add(1);
                self.events.push_back(ElectionConnEvent::Down(sid));
                self.back_off(sid, now, out);
            }
            Some(ElectionConnState::Link { sid, .. }) => {
                self.unlink(sid, now, out);
                self.events.push_back(ElectionConnEvent::Down(sid));
            }
        }
        true
    }

    /// When [`ConnectionManager::tick`] is next due.
    pub(crate) fn next_timeout(&self) -> Option<u64> {
        let silent = self.conns.values().filter_map(|conn| match conn {
            ElectionConnState::Greeting { since, .. } => {
                Some(since.saturating_add(self.greeting_timeout_ms))
            }
            ElectionConnState::Link {
                sid,
                has_received: false,
                ..
            } if !self.addresses.contains_key(sid) => {
                let (_, since) = self.remotes.get(sid)?.link?;
                Some(since.saturating_add(self.greeting_timeout_ms))
            }
            _ => None,
        });
        let dials = self
            .remotes
            .iter()
            .filter(|&(&sid, remote)| self.needs_dial(sid, remote))
            .map(|(_, remote)| remote.dial_at);
        silent.chain(dials).min()
    }

    pub(crate) fn tick(&mut self, now: u64, out: &mut Outbox) {
        if self.next_timeout().is_none_or(|at| now < at) {
            return;
        }
        let silent: Vec<ConnId> = self
            .conns
            .iter()
            .filter_map(|(&conn, state)| match state {
                ElectionConnState::Greeting { since, .. }
                    if now >= since.saturating_add(self.greeting_timeout_ms) =>
                {
                    Some(conn)
                }
                _ => None,
            })
            .collect();
        for conn in silent {
            self.reject(conn, None, "it sent no handshake in time", out);
        }
        self.close_silent_non_members(now, out);
        self.dial_all(now, out);
    }

    /// Takes the oldest pending event.
    pub(crate) fn next_event(&mut self) -> Option<ElectionConnEvent> {
        self.events.pop_front()
    }

    fn on_hello(
        &mut self,
        conn: ConnId,
        hello: InitialMessage,
        rest: &[u8],
        now: u64,
        out: &mut Outbox,
    ) {
        let sid = hello.sid;
        if sid == self.sid {
            let why =
                format!("it has the same server ID as this server, {sid}: check both myid files");
            return self.reject(conn, None, &why, out);
        }
        // Observers without an ID used to send `Long.MAX_VALUE`.
        if sid < 0 || sid == i64::MAX {
            return self.reject(conn, None, "it sent no server ID", out);
        }
        let non_member = |sid: &Sid| !self.addresses.contains_key(sid);
        let non_members = self.remotes.keys().filter(|sid| non_member(sid)).count();
        if non_member(&sid) && !self.remotes.contains_key(&sid) && non_members >= MAX_NON_MEMBERS {
            let why = "too many servers that are not members are connected";
            return self.reject(conn, None, why, out);
        }
        if self.is_stranger(&hello, now) {
            let why = format!(
                "it announces the address {}, but server {sid} is connected from another one: two servers share \
                 that server ID (myid)",
                hello.addresses[0]
            );
            return self.reject(conn, Some(sid), &why, out);
        }
        let remote = self.remotes.entry(sid).or_default();
        remote.announced = hello.addresses.iter().map(|a| a.to_string()).collect();
        self.conns.remove(&conn);
        if sid > self.sid {
            return self.register(conn, sid, rest, now, out);
        }
        out.close(conn);
        // A server with a lower ID connects only to request a callback.
        let is_new = |&(_, since): &(ConnId, u64)| now < since.saturating_add(NEW_LINK_GRACE_MS);
        if remote.link.iter().chain(&remote.dialing).any(is_new) {
            return;
        }
        // The server is reachable now, whereas an older attempt may be stuck on a lost packet.
        if let Some((stuck, _)) = remote.dialing.take() {
            self.conns.remove(&stuck);
            out.close(stuck);
        }
        // The server would not request a callback if its end of the connection were still open.
        if let Some((old, _)) = remote.link.take() {
            self.conns.remove(&old);
            out.close(old);
        }
        remote.wants_callback = true;
        remote.dial_at = now;
        self.events.push_back(ElectionConnEvent::Awaited(sid));
        self.dial(sid, now, out);
    }

    /// Whether a caller has the ID of a member whose connection is live, and another address. A member
    /// that has moved is admitted once its former connection is silent.
    fn is_stranger(&self, hello: &InitialMessage, now: u64) -> bool {
        let (Some(remote), Some(listed)) =
            (self.remotes.get(&hello.sid), self.addresses.get(&hello.sid))
        else {
            return false;
        };
        let is_known = |address: &ElectionAddress| {
            let text = address.to_string();
            address.is_wildcard() || listed.contains(&text) || remote.announced.contains(&text)
        };
        remote.link.is_some()
            && now < remote.heard_at + LIVE_LINK_TIMEOUT_MS
            && !hello.addresses.is_empty()
            && !hello.addresses.iter().any(is_known)
            && RepairSafeguard::StrangerRefused.applies()
    }

    /// Makes `conn` the connection to `sid`, replacing any other.
    fn register(&mut self, conn: ConnId, sid: Sid, rest: &[u8], now: u64, out: &mut Outbox) {
        let old = self.remotes.get(&sid).and_then(|remote| remote.link);
        if let Some((old, since)) = old
            && now >= since.saturating_add(STABLE_LINK_AGE_MS)
        {
            let what = format!(
                "replaced: server {sid} has connected again: it lost its connection, or two servers share its \
                 server ID (myid)"
            );
            self.report_peer(old, Some(sid), what, out);
        }
        let remote = self.remotes.entry(sid).or_default();
        let old = remote.link.replace((conn, now)).map(|(old, _)| old);
        // Completing a callback request now would make the remote server close this connection.
        let dialing = remote.dialing.take().map(|(dialing, _)| dialing);
        for superfluous in [old, dialing].into_iter().flatten() {
            self.conns.remove(&superfluous);
            out.close(superfluous);
        }
        remote.wants_callback = false;
        let mut frames = FrameDecoder::new();
        frames.push(rest);
        let has_received = false;
        self.conns.insert(
            conn,
            ElectionConnState::Link {
                sid,
                frames,
                has_received,
            },
        );
        self.events.push_back(ElectionConnEvent::Up(sid));
        self.read_frames(conn, now, out);
    }

    /// Takes the frame that was queued for `sid` while it had no connection.
    pub(crate) fn take_queued(&mut self, sid: Sid) -> Option<Vec<u8>> {
        self.remotes.get_mut(&sid)?.queued.take()
    }

    fn read_frames(&mut self, conn: ConnId, now: u64, out: &mut Outbox) {
        let Some(ElectionConnState::Link {
            sid,
            frames,
            has_received,
        }) = self.conns.get_mut(&conn)
        else {
            return;
        };
        let sid = *sid;
        self.remotes.entry(sid).or_default().heard_at = now;
        let broken = loop {
            match frames.next_frame() {
                Ok(None) => break None,
                Ok(Some(body)) => {
                    let first = !std::mem::replace(has_received, true);
                    let body = body.to_vec();
                    self.events
                        .push_back(ElectionConnEvent::Frame { sid, first, body });
                }
                Err(error) => break Some(error),
            }
        };
        if let Some(error) = broken {
            self.reject(conn, Some(sid), &error.to_string(), out);
            self.unlink(sid, now, out);
        }
    }

    /// Schedules a redial after the connection to `sid` has ended.
    fn unlink(&mut self, sid: Sid, now: u64, out: &mut Outbox) {
        let Some(remote) = self.remotes.get_mut(&sid) else {
            return;
        };
        let lasted = remote
            .link
            .take()
            .map_or(0, |(_, since)| now.saturating_sub(since));
        if lasted >= STABLE_LINK_AGE_MS {
            remote.backoff = 0;
            remote.dial_at = now;
            if sid > self.sid {
                let request_delay = if self.electing {
                    CALLBACK_REQUEST_DELAY_MS
                } else {
                    IDLE_REDIAL_INTERVAL_MS
                };
                remote.dial_at = now.saturating_add(request_delay);
            }
            self.dial(sid, now, out);
        } else {
            self.back_off(sid, now, out);
        }
        self.remove_idle_non_member(sid);
    }

    /// Schedules the next attempt with exponential backoff.
    fn back_off(&mut self, sid: Sid, now: u64, out: &mut Outbox) {
        let (first, max) = REDIAL_BACKOFF_MS;
        let max = if self.electing {
            max
        } else {
            IDLE_REDIAL_INTERVAL_MS
        };
        let remote = self.remotes.entry(sid).or_default();
        let backoff = remote.backoff.clamp(first, max);
        remote.backoff = backoff * 2;
        // Jitter keeps two servers from retrying in lockstep.
        remote.dial_at = now.saturating_add(backoff + out.random(backoff / 4 + 1));
        if !self.wanted.contains(&sid) {
            // A server that still needs the connection will request another callback.
            remote.wants_callback = false;
            remote.queued = None;
        }
        self.remove_idle_non_member(sid);
    }

    fn remove_idle_non_member(&mut self, sid: Sid) {
        let idle = |remote: &RemotePeer| {
            remote.link.is_none() && remote.dialing.is_none() && !remote.wants_callback
        };
        if !self.addresses.contains_key(&sid) && self.remotes.get(&sid).is_some_and(idle) {
            self.remotes.remove(&sid);
        }
    }

    /// Whether a connection is needed and neither established nor being opened.
    fn needs_dial(&self, sid: Sid, remote: &RemotePeer) -> bool {
        remote.link.is_none()
            && remote.dialing.is_none()
            && (remote.wants_callback || remote.queued.is_some() || self.wanted.contains(&sid))
    }

    fn dial_all(&mut self, now: u64, out: &mut Outbox) {
        let due: Vec<Sid> = self
            .remotes
            .iter()
            .filter(|&(&sid, remote)| now >= remote.dial_at && self.needs_dial(sid, remote))
            .map(|(&sid, _)| sid)
            .collect();
        for sid in due {
            self.dial(sid, now, out);
        }
    }

    /// Dials `sid` if a connection is needed and the backoff has expired.
    fn dial(&mut self, sid: Sid, now: u64, out: &mut Outbox) {
        let Some(remote) = self.remotes.get(&sid) else {
            return;
        };
        if now < remote.dial_at || !self.needs_dial(sid, remote) {
            return;
        }
        let configured = self.addresses.get(&sid);
        let mut addresses = Vec::new();
        // The addresses in a callback request are more current than the configured ones.
        let announced =
            (remote.wants_callback || configured.is_none()).then_some(&remote.announced);
        for address in announced.into_iter().chain(configured).flatten() {
            if !addresses.contains(address) {
                addresses.push(address.clone());
            }
        }
        if addresses.is_empty() {
            return self.back_off(sid, now, out);
        }
        let doublings = remote.failures.div_ceil(ATTEMPTS_PER_TIMEOUT).min(8);
        let timeout_ms = (INITIAL_CONNECT_TIMEOUT_MS << doublings).min(self.connect_timeout_ms);
        let conn = out.dial(sid, Port::Election, addresses, timeout_ms);
        self.conns.insert(conn, ElectionConnState::Dialing(sid));
        self.remotes.entry(sid).or_default().dialing = Some((conn, now));
    }

    /// Closes non-members that send nothing after their handshake. They would otherwise use up the
    /// slots of servers that are about to join.
    fn close_silent_non_members(&mut self, now: u64, out: &mut Outbox) {
        let silent: Vec<Sid> = self
            .conns
            .values()
            .filter_map(|state| match state {
                ElectionConnState::Link {
                    sid,
                    has_received: false,
                    ..
                } if self.is_silent_non_member(*sid, now) => Some(*sid),
                _ => None,
            })
            .collect();
        for sid in silent {
            let why = format!("server {sid} is not a member, and its connection is idle");
            self.reject_link(sid, &why, now, out);
        }
    }

    /// Closes the connection to `sid` for a protocol violation.
    pub(crate) fn reject_link(&mut self, sid: Sid, why: &str, now: u64, out: &mut Outbox) {
        let link = self.remotes.get(&sid).and_then(|remote| remote.link);
        if let Some((conn, _)) = link {
            self.reject(conn, Some(sid), why, out);
            self.unlink(sid, now, out);
            self.events.push_back(ElectionConnEvent::Down(sid));
        }
    }

    fn is_silent_non_member(&self, sid: Sid, now: u64) -> bool {
        let since = self.remotes.get(&sid).and_then(|remote| remote.link);
        !self.addresses.contains_key(&sid)
            && since.is_some_and(|(_, since)| now >= since.saturating_add(self.greeting_timeout_ms))
    }

    /// Closes a connection and warns operators. `sid` is the ID that the remote side claims.
    fn reject(&mut self, conn: ConnId, sid: Option<Sid>, why: &str, out: &mut Outbox) {
        self.conns.remove(&conn);
        self.report_peer(conn, sid, format!("refused: {why}"), out);
        out.close(conn);
    }

    fn report_peer(&self, conn: ConnId, sid: Option<Sid>, what: String, out: &mut Outbox) {
        let sid = sid.filter(|sid| self.addresses.contains_key(sid));
        out.push(Effect::Remark { conn, sid, what });
    }
}

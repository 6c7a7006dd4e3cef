//! The life cycle of simulated clients: they connect, ping, give up and move like the common client
//! libraries, and speak the client protocol to the real connection code.

use std::borrow::Cow;
use std::collections::VecDeque;

use zooid_proto::client::{ConnectRequest, Empty, RequestHeader, xid};
use zooid_proto::{Jute, OpCode, Writer};

use super::connections::SocketId;
use super::{Event, Simulation};
use crate::dice::{SimRng, hash};
use crate::ensemble::check::access::User;
use crate::ensemble::check::clients::StateAtRequest;
use crate::ensemble::check::committed::RequestId;
use crate::ensemble::check::watches::{Watch, WatchChecker};
use crate::ensemble::plan::Plan;
use crate::ensemble::profile::Profile;

/// The library whose pings, timeouts and xids a client imitates. T is the session timeout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ClientLibrary {
    /// Pings after T/3 without sending, 10 s at most. Gives up after 2T/3 without a frame.
    Java,
    /// Like Java, but never pings while a request is in flight.
    C,
    /// Pings every T/3, and gives up like Java.
    Go,
    /// Pings after slightly less than T/3 without sending, and gives up after as long without
    /// traffic if a ping is unanswered. Restarts its xids on each connection, and restores no
    /// watches.
    Kazoo,
}

/// One client.
pub(super) struct Client {
    pub(super) library: ClientLibrary,
    pub(super) user: User,
    /// The watches of earlier connections that it has yet to restore.
    pub(super) lost_watches: Vec<Watch>,
    pub(super) session: Option<(i64, [u8; 16])>,
    /// The session timeout that it normally requests.
    timeout_ms: i32,
    xid: i32,
    /// The newest zxid that the client has seen.
    pub(super) last_zxid_seen: i64,
    pub(super) connection: Option<Connection>,
    /// Whether it has left a write without a reply, and has not read since.
    pub(super) is_in_doubt: bool,
    /// The newest epoch of a server to which it has sent a write.
    pub(super) write_epoch: i64,
    /// The server that it tried last.
    server: usize,
    /// It does not connect before this time, µs.
    away_until_us: u64,
    /// When its next [`Event::ClientTimer`] fires, µs.
    timer_us: Option<u64>,
    /// When it takes its next step, µs. An [`Event::Client`] for another time is obsolete.
    step_us: Option<u64>,
    /// Whether it has given up on a handshake since it last lost an established connection.
    pub(super) has_stale_handshake: bool,
    steps: u64,
    /// Writes and syncs that were answered, and the reads of a client that does not write.
    pub(super) answered: u64,
}

/// A connection, as its client sees it.
pub(super) struct Connection {
    pub(super) server: usize,
    socket: SocketId,
    pub(super) timeout_ms: i32,
    /// The newest committed zxid when the handshake was sent.
    pub(super) committed_at_connect: i64,
    /// Set once the handshake is answered.
    pub(super) term: Option<ServerTerm>,
    /// The requests in flight, oldest first. Pings are not among them.
    pub(super) pending: VecDeque<PendingRequest>,
    pub(super) watches: WatchChecker,
    /// The number of pings without a reply.
    pub(super) open_pings: u32,
    /// When it last received a frame, or else was opened, µs.
    pub(super) received_us: u64,
    sent_us: u64,
    pinged_us: u64,
    /// What the server has sent and the client has not received, oldest first.
    pub(super) in_transit: VecDeque<Delivery>,
}

/// The output of one turn of a server's connection.
pub(super) struct Delivery {
    pub(super) due_us: u64,
    pub(super) frames: Vec<u8>,
    /// The server's most recent term when it sent the frames.
    pub(super) term: ServerTerm,
    /// Whether the server has closed the connection after the frames.
    pub(super) closes: bool,
}

/// A period in which a server serves under one leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct ServerTerm {
    /// The number of times that the process has started to serve.
    pub(super) number: u64,
    pub(super) epoch: i64,
    /// Whether the server and its leader have fast failover, so that its guarantees apply.
    pub(super) has_fast_failover: bool,
}

/// A request whose reply a client is waiting for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct PendingRequest {
    pub(super) id: RequestId,
    pub(super) kind: RequestKind,
    pub(super) xid: i32,
    pub(super) since_us: u64,
    pub(super) before: StateAtRequest,
    /// The newest committed zxid when it was sent.
    pub(super) committed: i64,
    /// The server's most recent term when it was sent.
    pub(super) term: ServerTerm,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RequestKind {
    Create,
    /// A setData of this key.
    Set(usize),
    Multi,
    SetAcl,
    Close,
    Reconfig,
    Sync,
    /// A getData of this key, and whether it sets a watch.
    Read(usize, bool),
    AddWatch(Watch),
    SetWatches,
}

impl RequestKind {
    /// Whether it is a write that carries its [`RequestId`].
    pub(super) fn changes_data(self) -> bool {
        matches!(
            self,
            RequestKind::Create | RequestKind::Set(_) | RequestKind::Multi | RequestKind::SetAcl
        )
    }
}

const CLIENT: u64 = 0xC11E;

/// The longest interval between the pings of an idle Java client, µs.
const MAX_JAVA_PING_INTERVAL_US: u64 = 10_000_000;

/// The most by which kazoo shortens its ping interval, µs.
const MAX_KAZOO_JITTER_US: u64 = 400_000;

/// A client with a full pipeline leaves this many times less often than one that can send.
const BLOCKED_CHURN_DIVISOR: u64 = 16;

impl Client {
    pub(super) fn new(plan: &Plan, profile: &Profile, c: u64) -> Client {
        use ClientLibrary::{C, Go, Java, Kazoo};
        let long = plan.think_us / 1000 * 4;
        let timeout_ms = (plan.tick_ms * 10 + if c.is_multiple_of(2) { long } else { 0 }) as i32;
        let first = hash(plan.seed, CLIENT, u64::MAX) % 4;
        let library = match [Java, Kazoo, C, Go][((first + c) % 4) as usize] {
            Kazoo if c == 0 && plan.reconfig => Java,
            library => library,
        };
        // A reconfig has no room for a request ID, so it needs a client with unique xids.
        let reconfigures = plan.reconfig && library != Kazoo && c.is_multiple_of(2);
        Client {
            library,
            user: match reconfigures {
                true => User::Super,
                false => [User::Alice, User::Anonymous, User::Bob][c as usize % 3],
            },
            lost_watches: Vec::new(),
            session: None,
            timeout_ms: profile.session_timeout_ms.unwrap_or(timeout_ms),
            xid: 0,
            last_zxid_seen: 0,
            connection: None,
            is_in_doubt: false,
            write_epoch: 0,
            server: c as usize,
            away_until_us: 0,
            timer_us: None,
            steps: 0,
            step_us: None,
            has_stale_handshake: false,
            answered: 0,
        }
    }

    /// Whether it has a session on an open connection, and has not asked to close it.
    pub(super) fn can_send(&self) -> bool {
        self.connection.as_ref().is_some_and(|connection| {
            let last = connection.pending.back();
            connection.term.is_some() && last.is_none_or(|last| last.kind != RequestKind::Close)
        })
    }

    /// When it next pings, and when it gives up its connection, µs.
    fn deadlines(&self, max_connect_us: u64) -> Option<(u64, u64)> {
        let connection = self.connection.as_ref()?;
        let third = connection.timeout_ms as u64 * 1000 / 3;
        if connection.term.is_none() {
            return Some((u64::MAX, connection.received_us + third.min(max_connect_us)));
        }
        let silent = connection.received_us + 2 * third;
        Some(match self.library {
            ClientLibrary::Java => {
                let interval = third.min(MAX_JAVA_PING_INTERVAL_US);
                (connection.sent_us + interval, silent)
            }
            ClientLibrary::C if connection.pending.is_empty() => {
                (connection.sent_us + third, silent)
            }
            ClientLibrary::C => (u64::MAX, silent),
            ClientLibrary::Go => (connection.pinged_us + third, silent),
            ClientLibrary::Kazoo => {
                let jitter = hash(connection.socket, 0, 0) % MAX_KAZOO_JITTER_US.min(third / 3);
                let interval = third - jitter;
                let quiet = connection.sent_us.max(connection.received_us) + interval;
                let give_up = (connection.open_pings > 0).then_some(quiet);
                (connection.sent_us + interval, give_up.unwrap_or(u64::MAX))
            }
        })
    }
}

fn frame(write: impl FnOnce(&mut Writer<'_>)) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(96);
    bytes.extend([0; 4]);
    write(&mut Writer::for_network(&mut bytes));
    let length = (bytes.len() - 4) as u32;
    bytes[..4].copy_from_slice(&length.to_be_bytes());
    bytes
}

impl Simulation {
    /// Runs a client's next step.
    pub(super) fn client(&mut self, c: usize) {
        let (now, think_us, is_away) = (self.now_us, self.think_us(), self.are_clients_away());
        let client = &mut self.clients[c];
        if client.step_us.is_some_and(|at| at != now) {
            return;
        }
        client.steps += 1;
        let choice = hash(hash(self.plan.seed, CLIENT, c as u64), 0, client.steps);
        let dice = &mut SimRng::new(choice, 1);
        let mut wait = 1 + dice.below(think_us);
        if self.calm {
            wait = wait.max(150_000);
        }
        let in_flight = client.connection.as_ref().map(|open| open.pending.len());
        let room = (self.profile.pipeline).saturating_sub(in_flight.unwrap_or(0)) as u64;
        let churn = self.profile.churn * if room == 0 { BLOCKED_CHURN_DIVISOR } else { 1 };
        if in_flight.is_none() {
            if now >= client.away_until_us && !is_away {
                self.connect(c, dice);
            }
            wait = wait.min(self.plan.tick_ms * 500);
        } else if self.requests_ended || !client.can_send() {
            wait = wait.min(self.plan.tick_ms * 1000);
        } else if churn > 0 && dice.once_in(churn) {
            self.leave(c, dice);
        } else if let Some(choice) = self.change.take_if(|_| !self.calm) {
            self.reconfigure(choice);
        } else if room > 0 {
            let burst = 1 + if dice.once_in(4) { dice.below(room) } else { 0 };
            for _ in 0..burst {
                self.queue_random_request(c, dice);
            }
            self.flush_client(c);
            wait *= burst;
        }
        // Once the faults have ended, every client must be active, whatever its think time.
        let lively = 1 + self.plan.calm_us / 40;
        wait = wait.min(self.plan.storm_us.saturating_sub(now) + lively);
        if self.profile.is_busy_at_faults {
            wait = wait.min(self.wait_for_fault(dice));
        }
        self.schedule_step(c, now + wait);
    }

    pub(super) fn schedule_step(&mut self, c: usize, at_us: u64) {
        self.clients[c].step_us = Some(at_us);
        self.at(at_us, Event::Client(c));
    }

    /// The time until an instant just before the next fault, or else during the recovery from it.
    fn wait_for_fault(&self, dice: &mut SimRng) -> u64 {
        let write_us =
            2 * self.plan.latency_us.1 + self.plan.disk_us.1 + self.profile.client_delay_us;
        let faults = &self.plan.faults;
        let next = faults.partition_point(|fault| fault.at_us <= self.now_us + write_us);
        faults
            .get(next)
            .map_or(u64::MAX, |fault| match dice.once_in(3) {
                true => fault.at_us - self.now_us + dice.below(self.plan.tick_ms * 500),
                false => fault.at_us - self.now_us - dice.below(write_us),
            })
    }

    /// Ends a client's connection or its session, in one of the ways that applications and networks
    /// do.
    fn leave(&mut self, c: usize, dice: &mut SimRng) {
        let how = dice.below(16);
        if how < 6 {
            self.queue_request(c, RequestKind::Close, OpCode::CloseSession, &Empty {});
            return self.flush_client(c);
        }
        if dice.once_in(2) && c < self.profile.writers {
            self.queue_set(c, 0, -1);
        }
        if !self.calm && dice.once_in(16) {
            return self.end_client(c, true);
        }
        let tick_us = self.plan.tick_ms * 1000;
        if how < 11 || self.calm {
            self.flush_client(c);
            self.disconnect(c, 0, 0);
        } else {
            // The network delays the last requests, and the server believes the connection open.
            self.count_coverage("an abandoned connection");
            let scale = dice.of(&[tick_us / 100, tick_us, tick_us * 8]);
            self.disconnect(c, dice.below(scale), dice.below(scale));
        }
        let client = &mut self.clients[c];
        client.server = dice.below(self.servers.len() as u64) as usize;
        if !self.calm && dice.once_in(24) {
            let away_us = dice.below(client.timeout_ms as u64 * 2000);
            client.away_until_us = (self.now_us + away_us).min(self.plan.storm_us);
        } else if !self.calm && dice.once_in(12) {
            // The application restarts, and leaves its session to expire.
            client.session = None;
        } else if dice.once_in(2) {
            // Without a pause the last write is still undecided when the session is resumed.
            self.connect(c, dice);
        }
    }

    /// Ends a client's process, and leaves its session to expire. If `is_silent`, its host has lost
    /// power and never closes the socket. A new process takes its place.
    pub(super) fn end_client(&mut self, c: usize, is_silent: bool) {
        if is_silent {
            self.count_coverage("a client that died silently");
        }
        self.disconnect(c, 0, if is_silent { u64::MAX } else { 0 });
        self.clients[c].session = None;
    }

    /// Replaces a client by one that has seen nothing.
    pub(super) fn restart_client(&mut self, c: usize) {
        self.end_client(c, false);
        let client = &mut self.clients[c];
        (
            client.last_zxid_seen,
            client.write_epoch,
            client.is_in_doubt,
        ) = (0, 0, false);
        self.schedule_step(c, self.now_us + 1);
    }

    fn connect(&mut self, c: usize, dice: &mut SimRng) {
        // Like the libraries, it tries the servers in turn.
        let s = (self.clients[c].server + 1) % self.servers.len();
        self.clients[c].server = s;
        let Some(socket) = self.accept_client(s, c, Vec::new()) else {
            return;
        };
        let client = &mut self.clients[c];
        // Behind a Java master, a late write can be taken for a new one with its xid.
        if client.library == ClientLibrary::Kazoo && !self.plan.has_java_masters() {
            client.xid = 0;
        }
        let timeout_ms = match self.profile.renegotiates {
            true => client.timeout_ms * dice.of(&[1, 1, 2]),
            false => client.timeout_ms,
        };
        let (session_id, password) = client.session.unwrap_or_default();
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: client.last_zxid_seen,
            timeout_ms,
            session_id,
            password: Some(Cow::Borrowed(&password)),
            read_only: Some(false),
        };
        client.connection = Some(Connection {
            server: s,
            socket,
            timeout_ms,
            committed_at_connect: self.committed.last_zxid(),
            term: None,
            pending: VecDeque::new(),
            watches: WatchChecker::new(client.user),
            in_transit: VecDeque::new(),
            open_pings: 0,
            received_us: self.now_us,
            sent_us: self.now_us,
            pinged_us: self.now_us,
        });
        self.log_event(|| {
            format!(
                "client {c} connects to {}: session {session_id:x}, {timeout_ms} ms",
                s + 1
            )
        });
        let delay_us = self.client_delay_us(c);
        self.write_to_server(s, socket, &frame(|to| request.write(to)), delay_us);
        self.flush_client(c);
    }

    /// The ID that the next request will have.
    pub(super) fn next_request_id(&self) -> RequestId {
        self.requests + 1
    }

    /// Puts a request into the client's connection, unless it cannot send.
    pub(super) fn queue_request<'r>(
        &mut self,
        c: usize,
        kind: RequestKind,
        op: OpCode,
        request: &impl Jute<'r>,
    ) {
        let before = StateAtRequest {
            answered: self.answered,
            leadership: self.leadership(),
        };
        let id = self.next_request_id();
        let client = &mut self.clients[c];
        let can_send = client.can_send();
        let Some(connection) = client.connection.as_mut().filter(|_| can_send) else {
            return;
        };
        self.requests = id;
        self.stats.writes += u64::from(kind.changes_data());
        let xid = if kind == RequestKind::SetWatches {
            xid::SET_WATCHES
        } else {
            client.xid += 1;
            client.xid
        };
        let process = self.servers[connection.server].process.as_ref();
        let term = process.map(|process| process.term).unwrap_or_default();
        if kind.changes_data() {
            client.write_epoch = client.write_epoch.max(term.epoch);
        }
        connection.pending.push_back(PendingRequest {
            id,
            kind,
            xid,
            since_us: self.now_us,
            before,
            committed: self.committed.last_zxid(),
            term,
        });
        if kind.changes_data() {
            let body = &frame(|to| request.write(to))[4..];
            self.sent_writes
                .record(id, body, connection.server, connection.socket);
        }
        if let (RequestKind::Reconfig, Some((session, _))) = (kind, client.session) {
            self.reconfig_requests.insert((session, xid), id);
        }
        self.log_event(|| format!("client {c} sends {id}: xid {xid} {kind:?}"));
        self.send_frame(c, xid, op, request);
    }

    pub(super) fn send_frame<'r>(
        &mut self,
        c: usize,
        xid: i32,
        op: OpCode,
        request: &impl Jute<'r>,
    ) {
        let connection = self.clients[c].connection.as_mut();
        let connection = connection.expect("the client is connected");
        connection.sent_us = self.now_us;
        let (s, socket) = (connection.server, connection.socket);
        let bytes = frame(|to| {
            RequestHeader { xid, op: op.code() }.write(to);
            request.write(to);
        });
        let delay_us = self.client_delay_us(c);
        self.write_to_server(s, socket, &bytes, delay_us);
    }

    /// The delay of bytes that are sent now, to or from a client. Leases allow T/12 for delivery and
    /// clock drift, and the simulated drift uses most of that.
    pub(super) fn client_delay_us(&self, c: usize) -> u64 {
        let max_us = self
            .profile
            .client_delay_us
            .min(self.clients[c].timeout_ms as u64 * 10);
        match max_us {
            0 => 0,
            _ => 1 + hash(self.plan.seed ^ CLIENT, self.now_us, c as u64) % max_us,
        }
    }

    /// Lets the server read what a client has queued.
    pub(super) fn flush_client(&mut self, c: usize) {
        self.set_client_timer(c);
        if let Some(connection) = &self.clients[c].connection {
            self.notify_server(connection.server);
        }
    }

    fn client_deadlines(&self, c: usize) -> Option<(u64, u64)> {
        self.clients[c].deadlines(self.plan.tick_ms * 8000 + 2_000_000)
    }

    /// Schedules a client's timer. An earlier timer that is pending reschedules when it fires.
    pub(super) fn set_client_timer(&mut self, c: usize) {
        let Some((ping_us, give_up_us)) = self.client_deadlines(c) else {
            return;
        };
        let due = ping_us.min(give_up_us).max(self.now_us);
        let timer_us = &mut self.clients[c].timer_us;
        if timer_us.is_none_or(|pending| due < pending) {
            *timer_us = Some(due);
            self.at(due, Event::ClientTimer(c));
        }
    }

    /// Pings or gives up, if either is due.
    pub(super) fn client_timer(&mut self, c: usize) {
        let now = self.now_us;
        if self.clients[c].timer_us.take_if(|at| *at == now).is_none() {
            return;
        }
        match self.client_deadlines(c) {
            Some((_, give_up_us)) if give_up_us <= now => {
                self.count_coverage("a client that gave up on a silent server");
                let client = &mut self.clients[c];
                client.has_stale_handshake |= client
                    .connection
                    .as_ref()
                    .is_some_and(|open| open.term.is_none());
                self.connection_lost(c, "the server was silent");
            }
            Some((ping_us, _)) if ping_us <= now => {
                if let Some(connection) = &mut self.clients[c].connection {
                    connection.pinged_us = now;
                    connection.open_pings += 1;
                }
                self.log_event(|| format!("client {c} pings"));
                self.send_frame(c, xid::PING, OpCode::Ping, &Empty {});
                self.flush_client(c);
            }
            _ => self.set_client_timer(c),
        }
    }

    /// Handles a disconnect that the client did not choose. A1: in a run with availability targets,
    /// that happens only to the clients of a faulty member.
    pub(super) fn connection_lost(&mut self, c: usize, why: &str) {
        let client = &self.clients[c];
        let Some(connection) = &client.connection else {
            return;
        };
        let s = connection.server;
        let had_session = connection.term.is_some() && client.session.is_some();
        self.log_event(|| format!("client {c} loses its connection to {}: {why}", s + 1));
        let is_healthy = self.servers[s].faulty_until_us <= self.now_us;
        if had_session {
            self.record_disconnect(c);
        }
        if had_session && is_healthy && self.profile.max_write_gap_us.is_some() {
            self.fail(format!(
                "A1: client {c} lost its connection to the healthy server {}: {why}",
                s + 1
            ));
        }
        self.disconnect(c, 0, 0);
        // The library reconnects by itself, however long the application thinks.
        let backoff_us =
            hash(self.plan.seed ^ CLIENT, c as u64, self.now_us) % (self.plan.tick_ms * 500);
        let at_us = self.now_us + 1 + backoff_us;
        if self.clients[c].step_us > Some(at_us) {
            self.schedule_step(c, at_us);
        }
    }

    /// Drops a client's connection, which leaves the outcome of its pending requests unknown. See
    /// [`Simulation::leave_socket`] for the delays.
    fn disconnect(&mut self, c: usize, delay_us: u64, linger_us: u64) {
        let client = &mut self.clients[c];
        let Some(connection) = client.connection.take() else {
            return;
        };
        if client.library != ClientLibrary::Kazoo {
            client.lost_watches.extend(connection.watches.watches());
        }
        let mut pending = connection.pending.iter();
        client.is_in_doubt |= pending.any(|request| request.kind.changes_data());
        let session = client.session.map(|(id, _)| id);
        if let Some(id) = session {
            self.expiry.touch(id, connection.timeout_ms);
        }
        self.watch_expiry();
        self.stats.unknown += connection.pending.len() as u64;
        self.log_event(|| format!("client {c} disconnects, {delay_us} + {linger_us} us late"));
        self.leave_socket(
            connection.server,
            connection.socket,
            session,
            delay_us,
            linger_us,
        );
    }

    /// Whether a kazoo client is still sending to a frozen member. It has no read timeout while it
    /// sends, so no server can keep its session alive.
    pub(super) fn is_stuck_on_frozen_member(&self, session: i64) -> bool {
        let is_frozen = |connection: &Connection| self.servers[connection.server].paused > 0;
        self.clients.iter().any(|client| {
            client.library == ClientLibrary::Kazoo
                && client.session.is_some_and(|(id, _)| id == session)
                && client.connection.as_ref().is_some_and(is_frozen)
        })
    }

    /// Resets the client connections of a server whose process has ended.
    pub(super) fn reset_clients(&mut self, s: usize) {
        for c in 0..self.clients.len() {
            let connection = self.clients[c].connection.as_ref();
            if connection.is_some_and(|connection| connection.server == s) {
                self.connection_lost(c, "the process ended");
            }
        }
    }
}

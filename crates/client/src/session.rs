//! The client session state machine, which performs no I/O and reads no clock.
//!
//! A driver calls [`Session::connected`], [`Session::receive`], [`Session::submit`],
//! [`Session::handle_timeout`] and [`Session::disconnected`]. After each call, it drains replies
//! and events from [`Session::poll_output`] and outgoing bytes from [`Session::take_bytes`]. If the
//! session has a login, the driver also answers [`Session::poll_challenge`].
//!
//! Times are in milliseconds on any monotonic clock.

pub(crate) mod administrator;
mod extension;

use std::collections::VecDeque;
use std::fmt;

use bytes::{Buf as _, Bytes, BytesMut};
use zooid_proto::admin::REJECTED_TIMEOUT;
use zooid_proto::client::{
    AuthPacket, ConnectRequest, ConnectResponse, ReplyHeader, RequestHeader, SaslRequest,
    WatcherEvent, xid,
};
use zooid_proto::ops::Request;
use zooid_proto::{ErrorCode, Jute, OpCode, Reader, Writer};

use crate::error::FailureKind;
use crate::error::NoReplyReason;
use crate::types::{EventKind, SessionCredentials, SessionState, WatchKind, WatchedEvent};
use crate::watches::{WatchTableKind, WatcherId, Watches};
use administrator::AdminRights;

/// Maximum ping interval regardless of the session timeout, as in Java.
const MAX_PING_INTERVAL_MS: u64 = 10_000;

/// The configuration of a [`Session`].
#[derive(Debug, Clone, Copy)]
pub struct SessionConfig {
    /// The requested session timeout, in milliseconds. The server replies with the granted value.
    pub timeout_ms: i32,
    /// The handshake timeout, in milliseconds.
    pub handshake_ms: u64,
    /// Whether a read-only server is accepted.
    pub read_only: bool,
    /// The maximum frame size, in bytes. Memory is allocated as bytes arrive, not in advance.
    pub max_frame: usize,
    /// An existing session to reattach to, or `None` to create a session.
    pub attach: Option<SessionCredentials>,
}

/// A server's answer to a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reply {
    /// The last zxid that the server had applied or, for a write, the zxid of that write.
    pub zxid: i64,
    /// 0, or an error code.
    pub err: i32,
    /// The encoded body after the reply header.
    pub body: Bytes,
}

/// An output of a [`Session`]. `T` is the ticket type with which the caller identifies requests.
#[derive(Debug, PartialEq, Eq)]
pub enum Output<T> {
    /// A request has completed, with or without a reply.
    Reply {
        /// The ticket that was submitted with the request.
        ticket: T,
        /// The reply, or the reason that none will arrive.
        result: Result<Reply, NoReplyReason>,
    },
    /// An event for each of these watchers.
    Event {
        /// The IDs that were submitted with the watches.
        watchers: Vec<WatcherId>,
        /// The event.
        event: WatchedEvent,
    },
    /// The session state changed.
    State(SessionState),
    /// The driver must close the connection, and reconnect unless the state is final.
    Disconnect {
        /// The reason for the disconnect.
        reason: String,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Disconnected.
    Disconnected,
    /// Waiting for the handshake response.
    Handshaking { deadline_ms: u64 },
    /// Waiting to learn whether the server has accepted the administrator's secret.
    Verifying { deadline_ms: u64 },
    /// Attached, with SASL authentication in progress.
    Authenticating { deadline_ms: u64 },
    /// Attached.
    Established,
    /// The session has ended and never reconnects.
    Ended(NoReplyReason),
}

/// The change to apply to the watch tables when a request succeeds.
#[derive(Debug)]
enum WatchChange {
    Add(WatchTableKind, String, WatcherId),
    /// `exists` sets a data watch if the node exists, and an existence watch otherwise.
    AddExists(String, WatcherId),
    Remove(WatchKind, String),
}

#[derive(Debug)]
struct PendingRequest<T> {
    xid: i32,
    /// The opcode on the wire.
    op: i32,
    /// `None` for the session's internal requests.
    ticket: Option<T>,
    watch: Option<WatchChange>,
    expects_denial: bool,
}

/// A step of the SASL exchange.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SaslChallenge {
    /// The exchange begins.
    Begin,
    /// The server replied with this token, or with a null token if `None`.
    Token(Option<Vec<u8>>),
}

struct Credential<T> {
    scheme: String,
    auth: Vec<u8>,
    ticket: Option<T>,
}

/// One session with a server or an ensemble.
pub struct Session<T> {
    config: SessionConfig,
    phase: Phase,
    state: SessionState,
    id: i64,
    password: [u8; 16],
    /// The granted timeout, or the requested timeout before the first handshake.
    timeout_ms: u64,
    last_zxid: i64,
    last_xid: i32,
    closing: bool,
    /// Whether a handshake has ever succeeded. Until then, there is no session that could expire.
    attached: bool,
    expired_locally: bool,
    last_sent_ms: u64,
    last_received_ms: u64,
    received: BytesMut,
    to_send: Vec<u8>,
    /// Requests in flight, in the order in which their replies must arrive.
    pending: VecDeque<PendingRequest<T>>,
    /// Requests that are waiting for a connection.
    waiting: VecDeque<(Vec<u8>, PendingRequest<T>)>,
    /// Credentials that are resent on each connection.
    credentials: Vec<Credential<T>>,
    /// Indexes into `credentials` of unanswered auth packets. Their replies are ordered
    /// independently of `pending`.
    pending_auth: VecDeque<usize>,
    watches: Watches,
    output: VecDeque<Output<T>>,
    /// The description of the SASL login, if there is one.
    login_description: Option<String>,
    pub(crate) rights: AdminRights,
    /// The kind of the next [`Output::Disconnect`]. The driver resets it when it takes that output.
    pub(crate) loss_kind: FailureKind,
    challenge: Option<SaslChallenge>,
    /// The reason that authentication failed.
    refused: Option<String>,
    /// Whether the connected server is read-only.
    read_only: bool,
    /// Counts only connections that carried requests, so queued requests belong to the next one.
    connections_lost: u64,
}

/// Omits the credentials and the send buffer, because both contain passwords.
impl<T> fmt::Debug for Session<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session")
            .field("id", &format_args!("0x{:x}", self.id))
            .field("state", &self.state)
            .field("phase", &self.phase)
            .field("timeout_ms", &self.timeout_ms)
            .field("last_zxid", &format_args!("0x{:x}", self.last_zxid))
            .field("outstanding", &self.outstanding())
            .finish_non_exhaustive()
    }
}

impl<T> Session<T> {
    /// Creates a disconnected session.
    pub fn new(config: SessionConfig) -> Session<T> {
        Session {
            config,
            phase: Phase::Disconnected,
            state: SessionState::Disconnected,
            id: config.attach.map_or(0, |session| session.id),
            password: config.attach.map_or([0; 16], |session| session.password),
            timeout_ms: u64::try_from(config.timeout_ms).unwrap_or(0),
            last_zxid: 0,
            last_xid: 0,
            closing: false,
            attached: false,
            expired_locally: false,
            last_sent_ms: 0,
            last_received_ms: 0,
            received: BytesMut::new(),
            to_send: Vec::new(),
            pending: VecDeque::new(),
            waiting: VecDeque::new(),
            credentials: Vec::new(),
            pending_auth: VecDeque::new(),
            watches: Watches::default(),
            output: VecDeque::new(),
            login_description: None,
            rights: AdminRights::default(),
            loss_kind: FailureKind::Other,
            challenge: None,
            refused: None,
            read_only: false,
            connections_lost: 0,
        }
    }

    /// Requires a SASL exchange on each connection, before watches and requests are sent. `who`
    /// describes the login in messages.
    pub fn log_in(&mut self, who: impl Into<String>) {
        self.login_description = Some(who.into());
    }

    /// Takes the pending SASL challenge. Unless the connection ends first, answer it with
    /// [`Session::send_sasl_token`], [`Session::complete_sasl`] or [`Session::fail_sasl`].
    pub fn poll_challenge(&mut self) -> Option<SaslChallenge> {
        self.challenge.take()
    }

    /// Sends the answer to a challenge.
    pub fn send_sasl_token(&mut self, token: Vec<u8>, now_ms: u64) {
        if !matches!(self.phase, Phase::Authenticating { .. }) {
            return;
        }
        let token = Some(token.into());
        self.send_before_queued(&Request::Sasl(SaslRequest { token }));
        self.last_sent_ms = now_ms;
    }

    /// Sends a request that is part of establishing the connection.
    fn send_before_queued(&mut self, request: &Request<'_>) {
        let pending = self.next_pending(request.op().code(), None, None);
        encode(&mut self.to_send, pending.xid, request);
        self.pending.push_back(pending);
    }

    /// Completes the SASL exchange after its final challenge.
    pub fn complete_sasl(&mut self, now_ms: u64) {
        if matches!(self.phase, Phase::Authenticating { .. }) {
            self.begin(now_ms);
        }
    }

    /// Fails the SASL exchange. This ends the session, as a rejection by the server does.
    pub fn fail_sasl(&mut self, reason: &str) {
        if let (Phase::Authenticating { .. }, Some(who)) = (self.phase, &self.login_description) {
            self.refused = Some(format!("{who}: {reason}"));
            self.end(SessionState::AuthFailed, NoReplyReason::AuthFailed);
        }
    }

    /// Returns the rejected identity and the reason after [`SessionState::AuthFailed`].
    pub fn refused(&self) -> Option<&str> {
        self.refused.as_deref()
    }

    /// Returns `true` if the session expired locally because no server responded in time. The
    /// session may still exist on the servers.
    pub fn expired_locally(&self) -> bool {
        self.expired_locally
    }

    /// Returns the current session state.
    pub fn state(&self) -> SessionState {
        self.state
    }

    /// Returns the credentials for reattaching to this session. The ID of a new session is 0 until
    /// it first connects.
    pub fn credentials(&self) -> SessionCredentials {
        SessionCredentials {
            id: self.id,
            password: self.password,
        }
    }

    /// Returns the granted session timeout in milliseconds, or the requested one before the first
    /// connection.
    pub fn timeout_ms(&self) -> u64 {
        self.timeout_ms
    }

    /// Returns the highest zxid seen in a reply.
    pub fn last_zxid(&self) -> i64 {
        self.last_zxid
    }

    /// Returns the number of unanswered requests, whether sent or queued.
    pub fn outstanding(&self) -> usize {
        self.pending.len() + self.waiting.len()
    }

    /// Returns `true` if the watcher can still receive events.
    pub fn is_watching(&self, id: WatcherId) -> bool {
        self.watches.contains(id)
    }

    /// Stops delivering events to a watcher. The server's watch stays, because the server does not
    /// count a session's watchers.
    pub fn forget(&mut self, id: WatcherId) {
        self.watches.forget(id);
    }

    /// Handles a new connection by sending the handshake and the credentials.
    pub fn connected(&mut self, now_ms: u64) {
        self.connected_within(now_ms, self.config.handshake_ms);
    }

    /// Like [`Session::connected`], but with a different handshake timeout.
    pub fn connected_within(&mut self, now_ms: u64, handshake_ms: u64) {
        if matches!(self.phase, Phase::Ended(_)) {
            return;
        }
        assert_eq!(self.phase, Phase::Disconnected, "connected twice");
        self.phase = Phase::Handshaking {
            deadline_ms: now_ms + handshake_ms,
        };
        self.received.clear();
        self.to_send.clear();
        let hello = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: self.last_zxid,
            timeout_ms: self.config.timeout_ms,
            session_id: self.id,
            password: Some(self.password.as_slice().into()),
            read_only: Some(self.config.read_only),
        };
        frame(&mut self.to_send, |to| {
            hello.write(to);
            if let Some(secret) = self.rights.presented() {
                secret.append_to_handshake(to);
            }
        });
        for at in 0..self.credentials.len() {
            self.send_credential(at);
        }
        self.last_sent_ms = now_ms;
    }

    /// Sends a request, or queues it while disconnected. If the request sets a watch, `watcher`
    /// receives the events.
    pub fn submit(
        &mut self,
        request: &Request<'_>,
        ticket: T,
        watcher: Option<WatcherId>,
        now_ms: u64,
    ) {
        if let Some(loss) = self.refusal() {
            self.output.push_back(Output::Reply {
                ticket,
                result: Err(loss),
            });
            return;
        }
        if let Request::Auth(packet) = request {
            return self.add_credential(packet, ticket, now_ms);
        }
        let watch = watch_change(request, watcher);
        self.send(request, Some(ticket), watch, now_ms);
    }

    /// Closes the session on the server if connected, and only locally otherwise.
    pub fn close(&mut self, ticket: Option<T>, now_ms: u64) {
        if let Some(loss) = self.refusal() {
            if let Some(ticket) = ticket {
                let result = Err(loss);
                self.output.push_back(Output::Reply { ticket, result });
            }
            return;
        }
        self.closing = true;
        let end = Request::CloseSession(zooid_proto::client::Empty {});
        self.send(&end, ticket, None, now_ms);
        if self.phase == Phase::Disconnected {
            self.end(SessionState::Closed, NoReplyReason::Closed);
        }
    }

    /// Processes bytes received from the server.
    pub fn receive(&mut self, bytes: &[u8], now_ms: u64) {
        if !self.has_connection() {
            return;
        }
        self.received.extend_from_slice(bytes);
        while self.has_connection() {
            let Some(prefix) = self.received.first_chunk::<4>() else {
                return;
            };
            let prefix = *prefix;
            let length = i32::from_be_bytes(prefix);
            let Some(length) = usize::try_from(length)
                .ok()
                .filter(|n| *n <= self.config.max_frame)
            else {
                let (kind, reason) = match prefix {
                    [0x15, 0x03, ..] => (
                        FailureKind::Tls,
                        "the server expects TLS on this port".into(),
                    ),
                    [b'H', b'T', b'T', b'P'] => {
                        (FailureKind::HttpPort, "this is an HTTP port".into())
                    }
                    _ => (
                        FailureKind::Other,
                        format!("invalid frame length: {length} bytes"),
                    ),
                };
                return self.lose_as(kind, reason);
            };
            if self.received.len() < 4 + length {
                return;
            }
            self.received.advance(4);
            let body = self.received.split_to(length).freeze();
            // A server that the session may not use must not postpone its local expiry.
            if matches!(
                self.phase,
                Phase::Authenticating { .. } | Phase::Established
            ) {
                self.last_received_ms = now_ms;
            }
            let result = match self.phase {
                Phase::Handshaking { .. } => self.on_hello(&body, now_ms),
                _ => self.on_frame(body, now_ms),
            };
            if let Err(reason) = result {
                self.lose(reason);
            }
        }
    }

    /// Handles the loss of the connection.
    pub fn disconnected(&mut self, reason: impl Into<String>) {
        if self.has_connection() {
            self.lose(reason.into());
        }
    }

    /// Like [`Session::disconnected`], with a kind for the driver.
    pub(crate) fn lose_as(&mut self, kind: FailureKind, reason: impl Into<String>) {
        if self.has_connection() {
            self.loss_kind = kind;
            self.lose(reason.into());
        }
    }

    fn has_connection(&self) -> bool {
        !matches!(self.phase, Phase::Disconnected | Phase::Ended(_))
    }

    /// Returns the deadline for the next call to [`Session::handle_timeout`], in milliseconds.
    pub fn poll_timeout(&self) -> Option<u64> {
        match self.phase {
            Phase::Ended(_) => None,
            Phase::Handshaking { deadline_ms }
            | Phase::Verifying { deadline_ms }
            | Phase::Authenticating { deadline_ms } => Some(deadline_ms),
            Phase::Established => Some(self.ping_at().min(self.silent_at())),
            Phase::Disconnected => self.attached.then(|| self.expired_at()),
        }
    }

    /// Sends a ping, drops the connection or expires the session if the respective deadline has
    /// passed.
    pub fn handle_timeout(&mut self, now_ms: u64) {
        match self.phase {
            Phase::Handshaking { deadline_ms } | Phase::Verifying { deadline_ms }
                if now_ms >= deadline_ms =>
            {
                self.lose_as(FailureKind::TimedOut, "no answer to the handshake");
            }
            Phase::Authenticating { deadline_ms } if now_ms >= deadline_ms => {
                self.lose_as(FailureKind::TimedOut, "SASL authentication timed out");
            }
            Phase::Established if now_ms >= self.silent_at() => {
                let silence = now_ms - self.last_received_ms;
                self.lose(format!("nothing received for {silence} ms"));
            }
            Phase::Established if now_ms >= self.ping_at() => {
                let header = RequestHeader {
                    xid: xid::PING,
                    op: OpCode::Ping.code(),
                };
                frame(&mut self.to_send, |to| header.write(to));
                self.last_sent_ms = now_ms;
            }
            Phase::Disconnected if self.attached && now_ms >= self.expired_at() => {
                self.expired_locally = true;
                self.end(SessionState::Expired, NoReplyReason::Expired);
            }
            _ => {}
        }
    }

    /// Returns the next output, if any.
    pub fn poll_output(&mut self) -> Option<Output<T>> {
        self.output.pop_front()
    }

    /// Returns `true` if there are bytes to send to the server.
    pub fn has_bytes(&self) -> bool {
        !self.to_send.is_empty()
    }

    /// Appends the bytes for the server to `to`.
    pub fn take_bytes(&mut self, to: &mut Vec<u8>) {
        if to.is_empty() {
            std::mem::swap(to, &mut self.to_send);
        } else {
            to.append(&mut self.to_send);
        }
    }

    /// A ping is due after a third of the timeout without a send.
    fn ping_at(&self) -> u64 {
        self.last_sent_ms + (self.timeout_ms / 3).min(MAX_PING_INTERVAL_MS)
    }

    /// The connection is dropped after two thirds of the timeout without a frame, which leaves one
    /// third to find another server.
    fn silent_at(&self) -> u64 {
        self.last_received_ms + self.timeout_ms * 2 / 3
    }

    /// An unreachable server may still hold the session, so, as in Java, it expires locally only
    /// after four thirds of the timeout.
    fn expired_at(&self) -> u64 {
        self.last_received_ms + self.timeout_ms * 4 / 3
    }

    fn refusal(&self) -> Option<NoReplyReason> {
        match self.phase {
            Phase::Ended(loss) => Some(loss),
            _ if self.closing => Some(NoReplyReason::Closed),
            _ => None,
        }
    }

    fn send(
        &mut self,
        request: &Request<'_>,
        ticket: Option<T>,
        watch: Option<WatchChange>,
        now_ms: u64,
    ) {
        let pending = self.next_pending(request.op().code(), ticket, watch);
        self.enqueue(pending, now_ms, |to, xid| encode(to, xid, request));
    }

    /// Sends the frame that `write` encodes for an xid, or queues it for the next connection.
    fn enqueue(
        &mut self,
        pending: PendingRequest<T>,
        now_ms: u64,
        write: impl FnOnce(&mut Vec<u8>, i32),
    ) {
        if self.phase == Phase::Established {
            write(&mut self.to_send, pending.xid);
            self.pending.push_back(pending);
            self.last_sent_ms = now_ms;
        } else {
            let mut bytes = Vec::new();
            write(&mut bytes, pending.xid);
            self.waiting.push_back((bytes, pending));
        }
    }

    fn next_pending(
        &mut self,
        op: i32,
        ticket: Option<T>,
        watch: Option<WatchChange>,
    ) -> PendingRequest<T> {
        self.last_xid = self.last_xid.checked_add(1).unwrap_or(1);
        PendingRequest {
            xid: self.last_xid,
            op,
            ticket,
            watch,
            expects_denial: false,
        }
    }

    fn add_credential(&mut self, packet: &AuthPacket<'_>, ticket: T, now_ms: u64) {
        let scheme = packet.scheme.as_deref().unwrap_or_default();
        let auth = packet.auth.as_deref().unwrap_or_default();
        let known = self
            .credentials
            .iter()
            .position(|known| known.scheme == scheme && known.auth == auth);
        let at = match known {
            Some(at) if self.credentials[at].ticket.is_none() => {
                self.credentials[at].ticket = Some(ticket);
                at
            }
            // Concurrent identical requests need separate entries, so that each gets a reply.
            _ => {
                self.credentials.push(Credential {
                    scheme: scheme.to_owned(),
                    auth: auth.to_vec(),
                    ticket: Some(ticket),
                });
                self.credentials.len() - 1
            }
        };
        if self.phase != Phase::Disconnected {
            self.send_credential(at);
            self.last_sent_ms = now_ms;
        }
    }

    fn send_credential(&mut self, at: usize) {
        let credential = &self.credentials[at];
        let packet = Request::Auth(AuthPacket {
            kind: 0,
            scheme: Some(credential.scheme.as_str().into()),
            auth: Some(credential.auth.as_slice().into()),
        });
        encode(&mut self.to_send, xid::AUTH, &packet);
        self.pending_auth.push_back(at);
    }

    fn on_hello(&mut self, body: &Bytes, now_ms: u64) -> Result<(), String> {
        let hello = ConnectResponse::read(&mut Reader::new(body))
            .map_err(|error| format!("a malformed handshake response: {error}"))?;
        if hello.timeout_ms == REJECTED_TIMEOUT && self.rights.secret.is_some() {
            self.refused =
                Some("the administrator: the credential is unknown, revoked or expired".to_owned());
            self.end(SessionState::AuthFailed, NoReplyReason::AuthFailed);
            return Ok(());
        }
        if hello.timeout_ms <= 0 {
            self.end(SessionState::Expired, NoReplyReason::Expired);
            return Ok(());
        }
        self.verify_rights(hello, now_ms);
        Ok(())
    }

    fn attach(&mut self, hello: &ConnectResponse, now_ms: u64) {
        self.attached = true;
        self.last_received_ms = now_ms;
        self.id = hello.session_id;
        self.password = hello.password;
        self.timeout_ms = u64::from(hello.timeout_ms.unsigned_abs());
        self.read_only = hello.read_only == Some(true);
        if self.login_description.is_some() {
            self.phase = Phase::Authenticating {
                deadline_ms: now_ms + self.config.handshake_ms,
            };
            self.challenge = Some(SaslChallenge::Begin);
        } else {
            self.begin(now_ms);
        }
    }

    /// Restores the watches and sends the queued requests.
    fn begin(&mut self, now_ms: u64) {
        self.phase = Phase::Established;
        // Restore watches first, because a queued request may modify a watched node.
        for request in self.watches.restore_requests(self.last_zxid) {
            encode(&mut self.to_send, xid::SET_WATCHES, &request);
            self.pending.push_back(PendingRequest {
                xid: xid::SET_WATCHES,
                op: request.op().code(),
                ticket: None,
                watch: None,
                expects_denial: false,
            });
        }
        for (bytes, pending) in std::mem::take(&mut self.waiting) {
            self.to_send.extend_from_slice(&bytes);
            self.pending.push_back(pending);
        }
        if !self.pending.is_empty() {
            self.last_sent_ms = now_ms;
        }
        self.set_state(if self.read_only {
            SessionState::ConnectedReadOnly
        } else {
            SessionState::Connected
        });
    }

    fn on_frame(&mut self, mut frame: Bytes, now_ms: u64) -> Result<(), String> {
        let header = ReplyHeader::from_bytes(&frame)
            .map_err(|error| format!("a reply without a header: {error}"))?;
        frame.advance(ReplyHeader::MIN_BYTES);
        match header.xid {
            xid::PING => Ok(()),
            xid::NOTIFICATION => self.on_event(header.zxid, &frame),
            xid::AUTH => self.on_auth(header, frame),
            _ => self.on_reply(header, frame, now_ms),
        }
    }

    fn on_event(&mut self, zxid: i64, body: &Bytes) -> Result<(), String> {
        let event = WatcherEvent::from_bytes(body)
            .map_err(|error| format!("a malformed watch event: {error}"))?;
        // Ignore unknown event types. Newer servers send them only to clients that opt in.
        let Some(kind) = EventKind::from_wire(event.kind) else {
            return Ok(());
        };
        let path = event.path.unwrap_or_default().into_owned();
        let watchers = self.watches.fire(kind, &path);
        if !watchers.is_empty() {
            let event = WatchedEvent { kind, path, zxid };
            self.output.push_back(Output::Event { watchers, event });
        }
        Ok(())
    }

    fn on_auth(&mut self, header: ReplyHeader, body: Bytes) -> Result<(), String> {
        let Some(at) = self.pending_auth.pop_front() else {
            return Err("the server replied to an auth packet that was never sent".into());
        };
        let ticket = self.credentials[at].ticket.take();
        self.answer(ticket, header, body);
        // As in Java, rejected credentials end the session. The server closes the connection and
        // would reject them again on every reconnect.
        if header.err != ErrorCode::Ok.code() {
            let scheme = &self.credentials[at].scheme;
            self.refused = Some(format!("{scheme}: the server refused the credentials"));
            self.end(SessionState::AuthFailed, NoReplyReason::AuthFailed);
        }
        Ok(())
    }

    /// Handles the server's SASL reply.
    fn on_sasl_reply(&mut self, header: ReplyHeader, body: &Bytes) -> Result<(), String> {
        if header.err != ErrorCode::Ok.code() {
            self.fail_sasl(
                "the server rejected the credentials; check the password and the server's log",
            );
            return Ok(());
        }
        let answer = SaslRequest::from_bytes(body)
            .map_err(|error| format!("a malformed SASL response: {error}"))?;
        let token = answer.token.map(std::borrow::Cow::into_owned);
        self.challenge = Some(SaslChallenge::Token(token));
        Ok(())
    }

    fn answer(&mut self, ticket: Option<T>, header: ReplyHeader, body: Bytes) {
        if let Some(ticket) = ticket {
            let result = Ok(Reply {
                zxid: header.zxid,
                err: header.err,
                body,
            });
            self.output.push_back(Output::Reply { ticket, result });
        }
    }

    fn on_reply(&mut self, header: ReplyHeader, body: Bytes, now_ms: u64) -> Result<(), String> {
        match self.pending.front() {
            Some(pending) if pending.xid == header.xid => {
                if self.phase == Phase::Established {
                    (self.rights.check_reply(pending, header.err, &body))
                        .inspect_err(|_| self.loss_kind = FailureKind::IgnoresSecret)?;
                }
                // For other writes, the server closes the connection. It would reject every multi until the next handshake.
                if pending.op == OpCode::Multi.code()
                    && multi_fails_with(&body, ErrorCode::SessionMoved)
                {
                    return Err("the session has moved to another server".into());
                }
            }
            Some(pending) => {
                let (got, wanted) = (header.xid, pending.xid);
                return Err(format!(
                    "the server replied to request {got}, but {wanted} was expected"
                ));
            }
            None => {
                return Err(format!(
                    "the server replied to request {}, which was never sent",
                    header.xid
                ));
            }
        }
        let pending = self.pending.pop_front().expect("a request is pending");
        if matches!(self.phase, Phase::Verifying { .. }) {
            return self.on_verification(pending.op, header, &body, now_ms);
        }
        if pending.op == OpCode::Sasl.code() && pending.ticket.is_none() {
            return self.on_sasl_reply(header, &body);
        }
        self.last_zxid = self.last_zxid.max(header.zxid);
        if let Some(change) = pending.watch {
            self.change_watches(change, header.err);
        }
        self.answer(pending.ticket, header, body);
        if pending.op == OpCode::CloseSession.code() {
            self.end(SessionState::Closed, NoReplyReason::Closed);
        }
        Ok(())
    }

    fn change_watches(&mut self, change: WatchChange, err: i32) {
        let missing = err == ErrorCode::NoNode.code();
        match change {
            WatchChange::AddExists(path, id) if missing => {
                self.watches.add(WatchTableKind::Exist, path, id);
            }
            _ if err != 0 => {}
            WatchChange::AddExists(path, id) => self.watches.add(WatchTableKind::Data, path, id),
            WatchChange::Add(table, path, id) => self.watches.add(table, path, id),
            WatchChange::Remove(kind, path) => self.remove_watches(kind, &path),
        }
    }

    fn remove_watches(&mut self, kind: WatchKind, path: &str) {
        for (kind, watchers) in self.watches.remove(kind, path) {
            let (path, zxid) = (path.to_owned(), -1);
            let event = WatchedEvent { kind, path, zxid };
            self.output.push_back(Output::Event { watchers, event });
        }
    }

    /// Drops the connection but keeps the session.
    fn lose(&mut self, reason: String) {
        self.connections_lost += u64::from(self.phase == Phase::Established);
        self.phase = Phase::Disconnected;
        self.challenge = None;
        self.received.clear();
        self.to_send.clear();
        if self.closing {
            return self.end(SessionState::Closed, NoReplyReason::Closed);
        }
        self.pending_auth.clear();
        self.fail_pending(NoReplyReason::Connection);
        self.output.push_back(Output::Disconnect { reason });
        self.set_state(SessionState::Disconnected);
    }

    /// Ends the session permanently.
    fn end(&mut self, state: SessionState, loss: NoReplyReason) {
        assert!(state.is_final(), "{state:?} is not an end");
        self.phase = Phase::Ended(loss);
        self.received.clear();
        for (_, pending) in std::mem::take(&mut self.waiting) {
            self.pending.push_back(pending);
        }
        self.fail_pending(loss);
        self.watches.clear();
        self.set_state(state);
        self.output.push_back(Output::Disconnect {
            reason: format!("the session has ended: {state:?}"),
        });
    }

    fn fail_pending(&mut self, loss: NoReplyReason) {
        let credentials = self.credentials.iter_mut().map(|c| c.ticket.take());
        let requests = self.pending.drain(..).map(|pending| pending.ticket);
        for ticket in credentials.chain(requests).flatten() {
            let result = Err(loss);
            self.output.push_back(Output::Reply { ticket, result });
        }
    }

    fn set_state(&mut self, state: SessionState) {
        if self.state != state {
            self.state = state;
            self.output.push_back(Output::State(state));
        }
    }
}

fn watch_change(request: &Request<'_>, watcher: Option<WatcherId>) -> Option<WatchChange> {
    let text = |path: &Option<std::borrow::Cow<'_, str>>| path.as_deref().unwrap_or("").to_owned();
    let add = |table, path| watcher.map(|id| WatchChange::Add(table, text(path), id));
    match request {
        Request::Exists(body) if body.watch => {
            watcher.map(|id| WatchChange::AddExists(text(&body.path), id))
        }
        Request::GetData(body) if body.watch => add(WatchTableKind::Data, &body.path),
        Request::GetChildren(body) if body.watch => add(WatchTableKind::Child, &body.path),
        Request::GetChildren2(body) if body.watch => add(WatchTableKind::Child, &body.path),
        Request::AddWatch(body) if body.mode == 0 => add(WatchTableKind::Persistent, &body.path),
        Request::AddWatch(body) => add(WatchTableKind::Recursive, &body.path),
        Request::RemoveWatches(body) => {
            watch_kind(body.kind).map(|kind| WatchChange::Remove(kind, text(&body.path)))
        }
        _ => None,
    }
}

/// Returns `true` if a multi's reply reports `code` for one of its operations.
fn multi_fails_with(body: &[u8], code: ErrorCode) -> bool {
    // Each result of a failed multi holds the type -1, the `done` flag and the code twice.
    let results = body.chunks(13);
    let mut codes = results.map_while(|it| it.strip_prefix(&[0xff, 0xff, 0xff, 0xff, 0]));
    codes.any(|it| it.starts_with(&code.code().to_be_bytes()))
}

fn watch_kind(kind: i32) -> Option<WatchKind> {
    [
        WatchKind::Children,
        WatchKind::Data,
        WatchKind::Any,
        WatchKind::Persistent,
        WatchKind::PersistentRecursive,
    ]
    .into_iter()
    .find(|known| *known as i32 == kind)
}

fn encode(to: &mut Vec<u8>, xid: i32, request: &Request<'_>) {
    let header = RequestHeader {
        xid,
        op: request.op().code(),
    };
    frame(to, |to| {
        header.write(to);
        request.write(to);
    });
}

fn frame(to: &mut Vec<u8>, write: impl FnOnce(&mut Writer<'_>)) {
    let start = to.len();
    to.extend_from_slice(&[0; 4]);
    write(&mut Writer::for_network(to));
    let length = i32::try_from(to.len() - start - 4).expect("a request is shorter than 2 GiB");
    to[start..start + 4].copy_from_slice(&length.to_be_bytes());
}

#[cfg(test)]
mod tests;

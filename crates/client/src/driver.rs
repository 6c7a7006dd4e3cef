//! The background task that drives a [`Session`] with sockets and timers.

use std::collections::HashMap;
use std::future::Future;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::BytesMut;
use tokio::sync::{broadcast, mpsc, oneshot, watch};
use tokio::time::{Instant, sleep_until};
use zooid_proto::ops::Request;

use crate::connect::{ConnectFailure, connect_any, describe_io_error, dial, shuffle, within};
use crate::error::FailureKind;
use crate::error::{Error, FailedAttempt, NoReplyReason};
use crate::identify::wait_for_zooid;
use crate::login::{Login, SaslAuthenticator, SaslStepResult};
use crate::options::Security;
use crate::session::administrator::{IGNORES_SECRET, RightsNeed};
use crate::session::{Output, Reply, Session};
use crate::srv::SrvRefresher;
use crate::stream::{Stream, Tls, is_refusal};
use crate::transport::Dialer;
use crate::types::{SessionCredentials, SessionState, WatchedEvent};
use crate::watches::WatcherId;

/// Maximum number of unanswered requests. At this limit, callers experience backpressure.
const MAX_OUTSTANDING: usize = 8192;
/// Maximum number of commands batched into one write.
const COMMANDS_PER_WRITE: usize = 256;
/// Initial backoff after all servers have failed. It doubles up to `MAX_BACKOFF`.
const INITIAL_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(1);
/// A connection lost sooner than this counts as a failure, so that the client backs off from a
/// server that closes every connection.
const MIN_STABLE_CONNECTION: Duration = Duration::from_secs(1);
/// Minimum connect timeout per host, even if many hosts share a short session timeout.
const MIN_CONNECT_TIMEOUT: Duration = Duration::from_millis(100);
/// After this many failed rounds, an outage is more than an election, and its reasons are logged.
const REPORTED_ROUND: usize = 7;
/// The address of a Zooid member may be a load balancer that also leads to Java members.
const MOVE_RETRIES: u8 = 6;

/// A message from a client handle to the driver.
pub(crate) enum Command {
    Request(Box<SubmittedRequest>),
    Pinned(Box<PinnedRequest>),
    /// Closes the session on the server.
    Close(oneshot::Sender<()>),
    /// Closes the connection and keeps the session.
    Abandon,
}

/// A request, with the channels for its reply and its watch events.
pub(crate) struct SubmittedRequest {
    pub(crate) request: Request<'static>,
    pub(crate) reply: oneshot::Sender<Result<Reply, NoReplyReason>>,
    pub(crate) watcher: Option<(WatcherId, WatchSender)>,
    pub(crate) expects_denial: bool,
}

/// An encoded request that is valid on one connection only. If that connection has been lost,
/// nothing is sent and `reply` is dropped.
pub(crate) struct PinnedRequest {
    pub(crate) connection: u64,
    pub(crate) code: i32,
    pub(crate) body: Vec<u8>,
    pub(crate) reply: oneshot::Sender<Result<Reply, NoReplyReason>>,
}

/// The channel that receives a watch's events.
pub(crate) enum WatchSender {
    Once(oneshot::Sender<WatchedEvent>),
    Stream(mpsc::Sender<WatchedEvent>),
}

/// The session status that the driver publishes to handles.
#[derive(Debug, Clone)]
pub(crate) struct SessionStatus {
    pub(crate) state: SessionState,
    pub(crate) credentials: SessionCredentials,
    pub(crate) timeout_ms: u64,
    pub(crate) server: Option<SocketAddr>,
    /// The most recent connection error.
    pub(crate) last_error: Option<String>,
    /// Set if the session expired locally, without confirmation from a server.
    pub(crate) expired_locally: bool,
    /// Identifies the current connection or, while there is none, the next one.
    pub(crate) connection: u64,
    /// Whether the current or last connection has the administrator's rights.
    pub(crate) is_administrator: bool,
}

/// Routes a reply to its caller.
#[derive(Debug)]
enum ReplyRoute {
    Submitted {
        reply: oneshot::Sender<Result<Reply, NoReplyReason>>,
        watcher: Option<WatcherId>,
    },
    Close(oneshot::Sender<()>),
}

/// The driver's ends of the channels to the handles.
pub(crate) struct DriverChannels {
    pub(crate) commands: mpsc::Receiver<Command>,
    pub(crate) forget: mpsc::UnboundedReceiver<WatcherId>,
    pub(crate) status: watch::Sender<SessionStatus>,
    pub(crate) events: broadcast::Sender<SessionState>,
    pub(crate) first: oneshot::Sender<Result<(), Error>>,
}

pub(crate) struct Driver {
    session: Session<ReplyRoute>,
    tls: Option<Tls>,
    login: Option<Login>,
    /// A custom transport, or `None` for TCP.
    dial: Option<Dialer>,
    hosts: Vec<Host>,
    /// Set if SRV records list the hosts.
    pub(crate) srv_refresher: Option<SrvRefresher>,
    /// Index of the current or most recently tried host.
    host: usize,
    /// Addresses of that host that have not been tried yet.
    addresses: Vec<SocketAddr>,
    /// Total number of addresses of that host.
    address_count: usize,
    /// Number of hosts that failed on every address since the last stable connection.
    failures: usize,
    /// How long the initial connection is retried. Every server is tried at least once.
    initial_timeout: Duration,
    connect_timeout: Duration,
    start: Instant,
    commands: mpsc::Receiver<Command>,
    handles_dropped: bool,
    abandoned: bool,
    forget: mpsc::UnboundedReceiver<WatcherId>,
    sinks: HashMap<WatcherId, WatchSender>,
    status: watch::Sender<SessionStatus>,
    events: broadcast::Sender<SessionState>,
    first: Option<oneshot::Sender<Result<(), Error>>>,
    server: Option<SocketAddr>,
    /// When the session was established on the current connection.
    attached: Option<Instant>,
    /// The moves to a Zooid member since the session last had the administrator's rights.
    failed_moves: u32,
    /// The consecutive connection attempts that have reached a server that ignores the secret.
    ignored_attempts: usize,
    /// The retries that remain during such a move.
    move_retries: Option<u8>,
}

struct Host {
    /// `host:port` as given.
    name: String,
    /// The failures of the most recent attempt on this host's addresses.
    failures: Vec<ConnectFailure>,
}

impl Host {
    fn has_permanent_failure(&self) -> bool {
        !self.failures.is_empty() && self.failures.iter().all(|failure| failure.is_permanent)
    }

    /// Lists the failures. If all addresses failed for the same reason, as is typical of
    /// `localhost`, they are reported as one attempt.
    fn attempts(&self) -> Vec<FailedAttempt> {
        let mut attempts: Vec<FailedAttempt> = Vec::new();
        let first = self.failures.first().map(|failure| &failure.reason);
        let alike = self.failures.iter().all(|one| Some(&one.reason) == first);
        for failure in &self.failures {
            let address = match failure.address {
                Some(address) if !alike => format!("{} ({})", self.name, address.ip()),
                _ => self.name.clone(),
            };
            attempts.push(FailedAttempt {
                address,
                reason: failure.reason.clone(),
                refused: failure.refused,
                kind: failure.kind,
            });
        }
        if alike {
            attempts.truncate(1);
        }
        attempts
    }
}

impl Driver {
    pub(crate) fn new(
        session_config: crate::session::SessionConfig,
        mut hosts: Vec<String>,
        initial_timeout: Duration,
        security: &Security,
        dial: Option<Dialer>,
        wires: DriverChannels,
    ) -> Driver {
        if dial.is_none() {
            shuffle(&mut hosts);
        }
        let hosts = hosts
            .into_iter()
            .map(|name| Host {
                name,
                failures: Vec::new(),
            })
            .collect::<Vec<_>>();
        let mut session = Session::new(session_config);
        if let Some(login) = &security.login {
            session.log_in(login.to_string());
            session.rights.secret.clone_from(&login.administrator);
            session
                .rights
                .waits_if_denied
                .clone_from(&login.waits_if_denied);
        }
        Driver {
            session,
            tls: security.tls.clone(),
            login: security.login.clone(),
            dial,
            host: hosts.len() - 1,
            hosts,
            srv_refresher: None,
            addresses: Vec::new(),
            address_count: 0,
            failures: 0,
            initial_timeout,
            connect_timeout: Duration::from_millis(session_config.handshake_ms),
            start: Instant::now(),
            commands: wires.commands,
            handles_dropped: false,
            abandoned: false,
            forget: wires.forget,
            sinks: HashMap::new(),
            status: wires.status,
            events: wires.events,
            first: Some(wires.first),
            server: None,
            attached: None,
            failed_moves: 0,
            ignored_attempts: 0,
            move_retries: None,
        }
    }

    /// Runs until the session ends or is abandoned, or the initial connection fails permanently.
    pub(crate) async fn run(mut self) {
        while !self.is_finished() {
            if let Some(stream) = self.connect().await {
                self.serve(stream).await;
            }
        }
    }

    fn is_finished(&self) -> bool {
        self.abandoned || self.session.state().is_final()
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_millis()).expect("uptime fits")
    }

    fn deadline(&self) -> Instant {
        match self.session.poll_timeout() {
            Some(ms) => self.start + Duration::from_millis(ms),
            // No timer is pending, so any distant deadline works.
            None => Instant::now() + Duration::from_secs(3600),
        }
    }

    /// Tries the next address, backing off first if all hosts have failed.
    async fn connect(&mut self) -> Option<Stream> {
        if self.addresses.is_empty() {
            if self.failures > 0 && self.failures.is_multiple_of(self.hosts.len()) {
                let rounds = self.failures / self.hosts.len();
                let pause = INITIAL_BACKOFF * 2u32.pow(rounds.min(10) as u32 - 1);
                self.drive_until(tokio::time::sleep(pause.min(MAX_BACKOFF)))
                    .await?;
            }
            self.apply_srv_change();
            self.host = (self.host + 1) % self.hosts.len();
            self.hosts[self.host].failures.clear();
        }
        let name = self.hosts[self.host].name.clone();
        let left = std::mem::take(&mut self.addresses);
        // The granted timeout may be shorter than requested, and must cover all hosts.
        let granted = Duration::from_millis(self.session.timeout_ms()) / self.hosts.len() as u32;
        let limit = self.connect_timeout.min(granted.max(MIN_CONNECT_TIMEOUT));
        let count = self.address_count;
        let reached = match self.dial.clone() {
            None => {
                self.drive_until(connect_any(name.clone(), left, count, limit))
                    .await?
            }
            Some(way) => self.drive_until(dial(way, name.clone(), limit)).await?,
        };
        self.addresses = reached.left;
        self.address_count = reached.count;
        for failure in reached.failures {
            self.record_failure(failure);
        }
        let Some(wire) = reached.transport else {
            self.host_failed();
            return None;
        };
        self.server = wire.peer_addr();
        // A server that accepts but never responds must leave time for the other addresses.
        let share = limit / (self.addresses.len() as u32 + 1);
        let tls = self.tls.clone();
        let agreed = async move { Stream::from_transport(wire, tls.as_ref(), &name).await };
        let stream = match self.drive_until(within(share, agreed)).await? {
            Ok(stream) => stream,
            Err(error) => {
                self.address_failed(ConnectFailure::new(self.server, &error));
                return None;
            }
        };
        let now_ms = self.now_ms();
        self.session
            .connected_within(now_ms, share.as_millis() as u64);
        Some(stream)
    }

    /// Replaces the hosts if the SRV records have changed, and starts a new round.
    fn apply_srv_change(&mut self) {
        let Some(mut names) = self
            .srv_refresher
            .as_mut()
            .and_then(SrvRefresher::take_change)
        else {
            return;
        };
        shuffle(&mut names);
        let host = |name| Host {
            name,
            failures: Vec::new(),
        };
        self.hosts = names.into_iter().map(host).collect();
        (self.host, self.failures) = (self.hosts.len() - 1, 0);
    }

    /// Accepts a connection without the administrator's rights, if only that has failed a round or a move.
    fn fall_back_to_java(&mut self) {
        let is_move = self.move_retries.take().is_some();
        let mut failures = self.hosts.iter().flat_map(|host| &host.failures);
        // Several rounds also find a Zooid member behind a load balancer.
        if self.ignored_attempts >= REPORTED_ROUND * failures.clone().count().max(1) {
            self.session.rights.stop_expecting_zooid();
        }
        let is_exhausted = self.failures >= self.hosts.len()
            && failures.any(|it| it.kind == FailureKind::IgnoresSecret);
        if self.session.rights.need == RightsNeed::Preferred && (is_move || is_exhausted) {
            tracing::warn!(
                "the reachable servers ignore the administrator's secret, so ACLs apply until a Zooid member serves"
            );
            (self.session.rights.need, self.failures) = (RightsNeed::Optional, 0);
        }
    }

    /// Whether to try a server that has ignored the secret again at once.
    fn retries_address(&mut self) -> bool {
        let Some(left @ 1..) = &mut self.move_retries else {
            return self.session.rights.omits_secret;
        };
        *left -= 1;
        true
    }

    fn address_failed(&mut self, failure: ConnectFailure) {
        self.record_failure(failure);
        if self.addresses.is_empty() {
            self.host_failed();
        }
    }

    fn record_failure(&mut self, failure: ConnectFailure) {
        self.session.rights.omits_secret = false;
        self.ignored_attempts = match failure.kind == FailureKind::IgnoresSecret {
            true => self.ignored_attempts + 1,
            false => 0,
        };
        let host = &mut self.hosts[self.host];
        let reason = format!("{}: {}", host.name, failure.reason);
        if self.status.borrow().last_error.as_ref() != Some(&reason) {
            if failure.is_permanent {
                tracing::warn!("not connected: {reason}");
            } else {
                tracing::debug!("not connected: {reason}");
            }
            self.status
                .send_modify(|status| status.last_error = Some(reason));
        }
        host.failures.push(failure);
    }

    /// Records a host failure. The initial connection fails once all hosts have been tried and
    /// either the timeout has elapsed or all failures are permanent.
    fn host_failed(&mut self) {
        self.failures += 1;
        if let Some(refresher) = &self.srv_refresher {
            refresher.request_lookup();
        }
        self.fall_back_to_java();
        if self.failures == REPORTED_ROUND * self.hosts.len() && self.first.is_none() {
            let attempts = self.hosts.iter().flat_map(Host::attempts).collect();
            tracing::warn!(error = %Error::Connect { attempts }, "disconnected, retrying");
        }
        let is_hopeless = self.hosts.iter().all(Host::has_permanent_failure);
        if self.failures >= self.hosts.len()
            && (self.start.elapsed() >= self.initial_timeout || is_hopeless)
            && let Some(first) = self.first.take()
        {
            let attempts = self.hosts.iter().flat_map(Host::attempts).collect();
            let _ = first.send(Err(Error::Connect { attempts }));
            self.abandoned = true;
        }
    }

    /// Awaits `future` while handling commands and session timers. Returns `None` if the session
    /// ends first.
    async fn drive_until<F: Future>(&mut self, future: F) -> Option<F::Output> {
        tokio::pin!(future);
        loop {
            let deadline = self.deadline();
            // Biased polling keeps simulations deterministic.
            tokio::select! {
                biased;
                result = &mut future => return Some(result),
                command = self.commands.recv(), if self.accepts_commands() => self.take(command),
                Some(id) = self.forget.recv() => self.forget(id),
                () = sleep_until(deadline) => self.session.handle_timeout(self.now_ms()),
            }
            let _ = self.dispatch_output();
            if self.is_finished() {
                return None;
            }
        }
    }

    /// Serves one connection until it is lost or the session ends.
    async fn serve(&mut self, mut stream: Stream) {
        let name = &self.hosts[self.host].name;
        let mut prover = SaslAuthenticator::new(self.login.as_ref(), name);
        let mut received = BytesMut::new();
        let mut sending = Vec::new();
        // The I/O error that ended the stream, if any.
        let mut broken = None;
        self.attached = None;
        let hosts = self.hosts.iter().map(|host| host.name.clone()).collect();
        let mut search = Box::pin(wait_for_zooid(hosts, self.tls.clone(), self.failed_moves));
        let mut found = None;
        loop {
            if let Some((host, address)) = found.filter(|_| self.session.is_idle()) {
                return self.move_to(host, address, stream);
            }
            if let Some(reason) = self.dispatch_output() {
                let kind = std::mem::take(&mut self.session.loss_kind);
                if self
                    .attached
                    .is_some_and(|since| since.elapsed() >= MIN_STABLE_CONNECTION)
                {
                    self.failures = 0;
                    self.addresses.clear();
                } else if kind == FailureKind::IgnoresSecret && self.retries_address() {
                    self.addresses.splice(..0, self.server);
                } else if !self.is_finished() {
                    let failure = ConnectFailure {
                        address: self.server,
                        reason,
                        refused: false,
                        kind,
                        is_permanent: broken.as_ref().is_some_and(is_refusal),
                    };
                    self.address_failed(failure);
                }
                return stream.end();
            }
            if self.is_finished() {
                return stream.end();
            }
            if let Some(challenge) = self.session.poll_challenge() {
                prover.start_response(challenge);
            }
            self.session.take_bytes(&mut sending);
            if let Err(error) = stream.send(&mut sending) {
                self.session
                    .lose_as(FailureKind::of(&error), describe_io_error(&error));
                broken = Some(error);
                continue;
            }
            let deadline = self.deadline();
            let searches = self.session.rights.are_missing()
                && self.attached.is_some()
                && self.dial.is_none()
                && found.is_none();
            // Biased polling keeps simulations deterministic. A server can send continuously, so
            // each read also checks commands and timers to avoid starving them.
            tokio::select! {
                biased;
                Some(id) = self.forget.recv() => self.forget(id),
                server = &mut search, if searches => found = Some(server),
                result = stream.receive(&mut received) => match result {
                    Ok(0) => self.session.lose_as(FailureKind::Closed, "the server closed the connection"),
                    Ok(_) => {
                        let now_ms = self.now_ms();
                        self.session.receive(&received, now_ms);
                        received.clear();
                        self.take_waiting();
                        self.session.handle_timeout(now_ms);
                    }
                    Err(error) => {
                        self.session.lose_as(FailureKind::of(&error), describe_io_error(&error));
                        broken = Some(error);
                    }
                },
                command = self.commands.recv(), if self.accepts_commands() => {
                    self.take(command);
                    self.take_waiting();
                }
                proof = prover.await_response() => match proof {
                    SaslStepResult::Token(token) => self.session.send_sasl_token(token, self.now_ms()),
                    SaslStepResult::Complete => self.session.complete_sasl(self.now_ms()),
                    SaslStepResult::Failed(reason) => self.session.fail_sasl(&reason),
                },
                () = sleep_until(deadline) => self.session.handle_timeout(self.now_ms()),
            }
        }
    }

    /// Leaves a server that ignores the administrator's secret for one that should accept it.
    fn move_to(&mut self, host: usize, address: SocketAddr, stream: Stream) {
        tracing::info!(server = self.hosts[host].name, "moving to a Zooid member");
        self.session.disconnected(IGNORES_SECRET);
        let _ = self.dispatch_output();
        stream.end();
        (self.host, self.addresses, self.failures) = (host, vec![address], 0);
        self.hosts[host].failures.clear();
        self.failed_moves += 1;
        self.move_retries = Some(MOVE_RETRIES);
        self.session.rights.need = RightsNeed::Preferred;
    }

    /// Takes commands that are already queued, so that they share one write.
    fn take_waiting(&mut self) {
        for _ in 0..COMMANDS_PER_WRITE {
            if !self.accepts_commands() {
                return;
            }
            match self.commands.try_recv() {
                Ok(command) => self.take(Some(command)),
                Err(_) => return,
            }
        }
    }

    fn accepts_commands(&self) -> bool {
        !self.handles_dropped && self.session.outstanding() < MAX_OUTSTANDING
    }

    fn take(&mut self, command: Option<Command>) {
        let now_ms = self.now_ms();
        match command {
            Some(Command::Request(asked)) => {
                let watcher = asked.watcher.map(|(id, sink)| {
                    self.sinks.insert(id, sink);
                    id
                });
                let reply = asked.reply;
                let ticket = ReplyRoute::Submitted { reply, watcher };
                self.session.submit(&asked.request, ticket, watcher, now_ms);
                if asked.expects_denial {
                    self.session.expect_denial();
                }
            }
            Some(Command::Pinned(pinned)) => {
                let ticket = ReplyRoute::Submitted {
                    reply: pinned.reply,
                    watcher: None,
                };
                let request = (pinned.code, &pinned.body[..]);
                (self.session).submit_on(pinned.connection, request, ticket, now_ms);
            }
            Some(Command::Close(done)) => self.session.close(Some(ReplyRoute::Close(done)), now_ms),
            Some(Command::Abandon) => self.abandoned = true,
            // The last handle was dropped.
            None => {
                self.handles_dropped = true;
                self.session.close(None, now_ms);
            }
        }
    }

    fn forget(&mut self, id: WatcherId) {
        self.sinks.remove(&id);
        self.session.forget(id);
    }

    /// Dispatches the session's output to callers. Returns a reason if the connection must be
    /// closed.
    fn dispatch_output(&mut self) -> Option<String> {
        let mut broken = None;
        let mut unused = Vec::new();
        while let Some(output) = self.session.poll_output() {
            match output {
                Output::Reply { ticket, result } => unused.extend(self.answer(ticket, result)),
                Output::Event { watchers, event } => {
                    for id in watchers {
                        self.notify_watcher(id, event.clone());
                    }
                }
                Output::State(state) => self.new_state(state),
                Output::Disconnect { reason } => {
                    tracing::debug!(server = ?self.server, reason, "disconnected");
                    broken = Some(reason);
                }
            }
        }
        // Forget watchers last: an event can arrive in the same batch as the reply that registered
        // its watch.
        for id in unused {
            self.forget(id);
        }
        broken
    }

    /// Delivers a reply. Returns the request's watcher if it needs no events beyond those already
    /// received.
    fn answer(
        &mut self,
        ticket: ReplyRoute,
        result: Result<Reply, NoReplyReason>,
    ) -> Option<WatcherId> {
        match ticket {
            ReplyRoute::Close(done) => {
                let _ = done.send(());
                None
            }
            ReplyRoute::Submitted { reply, watcher } => {
                let taken = reply.send(result).is_ok();
                watcher.filter(|id| !taken || !self.session.is_watching(*id))
            }
        }
    }

    fn notify_watcher(&mut self, id: WatcherId, event: WatchedEvent) {
        let gone = match self.sinks.remove(&id) {
            None => true,
            Some(WatchSender::Once(sink)) => {
                let _ = sink.send(event);
                false
            }
            Some(WatchSender::Stream(sink)) => {
                let last = event.kind.is_removal();
                let taken = sink.try_send(event).is_ok();
                if taken && !last {
                    self.sinks.insert(id, WatchSender::Stream(sink));
                }
                !taken
            }
        };
        if gone {
            self.session.forget(id);
        }
    }

    fn new_state(&mut self, state: SessionState) {
        let last_error = match state {
            SessionState::Connected | SessionState::ConnectedReadOnly => None,
            SessionState::AuthFailed => self
                .session
                .refused()
                .map(|who| format!("{}: {who}", NoReplyReason::AuthFailed)),
            _ => self.status.borrow().last_error.clone(),
        };
        self.status.send_replace(SessionStatus {
            is_administrator: self.session.rights.are_held,
            state,
            credentials: self.session.credentials(),
            timeout_ms: self.session.timeout_ms(),
            server: self.server.filter(|_| state.is_connected()),
            last_error,
            expired_locally: self.session.expired_locally(),
            connection: self.session.connection(),
        });
        if state.is_connected() {
            self.attached = Some(Instant::now());
            if self.session.rights.are_held {
                (self.failed_moves, self.move_retries) = (0, None);
            }
            if self.first.is_none() && self.failures >= REPORTED_ROUND * self.hosts.len() {
                tracing::info!(server = self.hosts[self.host].name, "reconnected");
            }
        }
        let _ = self.events.send(state);
        // Complete `connect` only after publishing the status, which its caller may read next.
        if state.is_connected()
            && let Some(first) = self.first.take()
        {
            let _ = first.send(Ok(()));
        }
        if state.is_final() {
            // Dropping the senders wakes every task that is waiting for an event.
            self.sinks.clear();
            if let Some(first) = self.first.take() {
                let loss = match state {
                    SessionState::Expired => NoReplyReason::Expired,
                    SessionState::AuthFailed => NoReplyReason::AuthFailed,
                    _ => NoReplyReason::Closed,
                };
                let _ = first.send(Err(Error::Lost {
                    op: "Connect",
                    path: self.session.refused().unwrap_or("/").to_owned(),
                    loss,
                }));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::session::SessionConfig;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use zooid_proto::Writer;
    use zooid_proto::client::ConnectResponse;

    /// The handshake timeout, in milliseconds.
    const HANDSHAKE_MS: u64 = 3_000;

    #[derive(Clone, Copy, PartialEq)]
    enum MockServerBehavior {
        Closes,
        IsSilent,
        Answers,
        /// Accepts the session, then closes the connection.
        Leaves,
    }

    /// Listens on a free port for one connection.
    async fn listen(server: MockServerBehavior) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            match server {
                MockServerBehavior::Closes => return,
                MockServerBehavior::IsSilent => {}
                MockServerBehavior::Answers | MockServerBehavior::Leaves => {
                    let mut frame = vec![0, 0, 0, 37];
                    let response = ConnectResponse {
                        timeout_ms: 30_000,
                        session_id: 7,
                        password: [1; 16],
                        read_only: Some(false),
                    };
                    response.write(&mut Writer::for_network(&mut frame));
                    stream.write_all(&frame).await.unwrap();
                }
            }
            if server == MockServerBehavior::Leaves {
                return;
            }
            // Keep the connection open until the client closes it.
            let _ = stream.read_to_end(&mut Vec::new()).await;
        });
        address
    }

    /// The client's side of a session. Dropping it closes the session.
    struct TestClientHandle {
        status: watch::Receiver<SessionStatus>,
        _commands: mpsc::Sender<Command>,
    }

    /// Makes one connection attempt to a host name that resolves to `addresses`.
    async fn connect(addresses: Vec<SocketAddr>) -> Result<TestClientHandle, Error> {
        let (_commands, commands) = mpsc::channel(1);
        let (_forget, forget) = mpsc::unbounded_channel();
        let (status_end, status) = watch::channel(SessionStatus {
            state: SessionState::Disconnected,
            credentials: SessionCredentials {
                id: 0,
                password: [0; 16],
            },
            timeout_ms: 0,
            server: None,
            last_error: None,
            expired_locally: false,
            connection: 0,
            is_administrator: false,
        });
        let (events, _events) = broadcast::channel(8);
        let (first, connected) = oneshot::channel();
        let wires = DriverChannels {
            commands,
            forget,
            status: status_end,
            events,
            first,
        };
        let config = SessionConfig {
            timeout_ms: 30_000,
            handshake_ms: HANDSHAKE_MS,
            read_only: false,
            max_frame: 1 << 20,
            attach: None,
        };
        let hosts = vec!["zk:2181".to_owned()];
        let mut driver = Driver::new(
            config,
            hosts,
            Duration::ZERO,
            &Security::default(),
            None,
            wires,
        );
        driver.addresses = addresses;
        tokio::spawn(driver.run());
        connected.await.unwrap()?;
        Ok(TestClientHandle { status, _commands })
    }

    #[tokio::test]
    async fn a_name_may_resolve_to_many_servers() {
        let refuses = zooid_ports::free_address([127, 0, 0, 1]);
        let mut addresses = vec![refuses];
        for server in [
            MockServerBehavior::Closes,
            MockServerBehavior::IsSilent,
            MockServerBehavior::Answers,
        ] {
            addresses.push(listen(server).await);
        }
        connect(addresses).await.unwrap();
    }

    #[tokio::test]
    async fn a_session_resumes_at_another_address_of_the_hostname() {
        let first = listen(MockServerBehavior::Leaves).await;
        let second = listen(MockServerBehavior::Answers).await;
        let mut session = connect(vec![first, second]).await.unwrap();
        let there = (session.status).wait_for(|status| status.server == Some(second));
        let deadline = Duration::from_millis(10 * HANDSHAKE_MS);
        tokio::time::timeout(deadline, there)
            .await
            .unwrap()
            .unwrap();
    }

    #[tokio::test]
    async fn each_address_that_failed_is_named() {
        let addresses = vec![
            listen(MockServerBehavior::Closes).await,
            listen(MockServerBehavior::IsSilent).await,
        ];
        let Err(Error::Connect { attempts }) = connect(addresses).await else {
            panic!("no server answers");
        };
        assert_eq!(attempts.len(), 2, "{attempts:?}");
        let all = |attempt: &FailedAttempt| attempt.address == "zk:2181 (127.0.0.1)";
        assert!(attempts.iter().all(all), "{attempts:?}");
    }
}

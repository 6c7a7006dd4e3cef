//! The pool of in-process client sessions through which HTTP requests reach the tree.
//!
//! A session costs two transactions, so requests with the same identities share one until it is idle. Its task drives a
//! [`Conn`], and routes replies to their requests and watch events to their waiters.

use super::auth::Principal;
use super::problem::Problem;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::{Instant, sleep_until, timeout};
use zooid_http::axum::http::StatusCode;
use zooid_node::account::ClientUsage;
use zooid_node::{CloseReason, Conn, ConnHandle, ConnWaker, DriverAction, detect_unnamed_login};
use zooid_proto::client::{
    ConnectRequest, ConnectResponse, RemoveWatchesRequest, ReplyHeader, RequestHeader,
    WatcherEvent, xid,
};
use zooid_proto::records::Id;
use zooid_proto::{ErrorCode, Jute, OpCode, Reader, Writer};
use zooid_runtime::Server;
use zooid_runtime::clients::await_turn;
use zooid_tree::WatchType;

/// The pool size. When it is full, a new caller evicts an idle session or is rejected.
const MAX_SESSIONS: usize = 1024;

/// The limit per IP address, so that one host cannot fill the pool with invented user names.
const MAX_SESSIONS_PER_ADDRESS: usize = 64;

/// How long a request waits for its reply.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The requested session timeout: how long the session outlives a crash of this server.
const SESSION_TIMEOUT_MS: i32 = 30_000;

/// How long an unused session stays open.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// The capacity of a session's request queue. A full queue applies backpressure.
const QUEUE_CAPACITY: usize = 16;

/// How often a request is submitted if its session closes before accepting it.
const MAX_ATTEMPTS: usize = 3;

/// Bytes of a request before its body.
const HEADER_BYTES: usize = 8;

/// The shortest keep-alive interval, whatever timeout the server negotiates.
const MIN_TOUCH_INTERVAL: Duration = Duration::from_millis(100);

/// How often a closed connection checks whether its last writes are decided.
const CLOSED_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A successful reply.
pub(crate) struct Reply {
    body: Vec<u8>,
}

impl Reply {
    /// The encoded body.
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.body
    }

    /// Decodes the body, whose type depends on the operation.
    pub(crate) fn read<'a, T: Jute<'a>>(&'a self) -> Result<T, Problem> {
        let body = T::read(&mut Reader::new(&self.body));
        body.map_err(|error| {
            let why = format!("cannot decode the internal reply: {error}");
            Problem::new(StatusCode::INTERNAL_SERVER_ERROR, why)
        })
    }
}

/// The open sessions.
pub(super) struct SessionPool {
    server: Arc<Server>,
    request_timeout: Duration,
    /// Small enough for a linear search.
    open: Mutex<Vec<(SessionKey, Arc<Session>)>>,
}

/// The key of a pooled session.
#[derive(PartialEq, Eq)]
struct SessionKey {
    ip: IpAddr,
    ids: Vec<Id<'static>>,
}

/// A handle to a session, which closes when the last handle is dropped.
struct Session {
    queue: Sender<QueuedRequest>,
    watched: Arc<WatchedPaths>,
    account: Arc<ClientUsage>,
}

/// A request in a session's queue.
struct QueuedRequest {
    op: i32,
    body: Vec<u8>,
    answer: ReplySender,
}

/// The recipient of a reply.
struct ReplySender {
    reply: oneshot::Sender<Result<Reply, Problem>>,
    /// Keeps the session from being evicted as idle, even if the HTTP client has left. Its next request
    /// would otherwise get a new session, which is not ordered after this one.
    _session: Arc<Session>,
}

/// The paths that have waiters.
#[derive(Default)]
struct WatchedPaths {
    paths: Mutex<HashMap<String, PathWaiters>>,
    /// Paths whose last waiter has left. The driver removes their watches.
    left: Mutex<Vec<String>>,
    wake: Notify,
}

/// The waiters on one path.
struct PathWaiters {
    /// Counts the events.
    events: watch::Sender<u64>,
    count: usize,
}

impl SessionPool {
    pub(super) fn new(server: Arc<Server>) -> SessionPool {
        SessionPool {
            server,
            request_timeout: REQUEST_TIMEOUT,
            open: Mutex::default(),
        }
    }

    pub(super) async fn submit<'a>(
        &self,
        who: &Principal,
        op: i32,
        request: &impl Jute<'a>,
    ) -> Result<Reply, Problem> {
        let mut body = Vec::new();
        request.write(&mut Writer::for_network(&mut body));
        let max_bytes = self.server.shared.settings().max_frame_bytes;
        if body.len() + HEADER_BYTES > usize::try_from(max_bytes).unwrap_or(0) {
            let why = format!("the request exceeds {max_bytes} bytes (jute.maxbuffer)");
            return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, why));
        }
        let answer = timeout(self.request_timeout, self.answer(who, op, &body)).await;
        // The request may still be applied.
        answer.unwrap_or_else(|_| Err(ErrorCode::ConnectionLoss.into()))
    }

    async fn answer(&self, who: &Principal, op: i32, body: &[u8]) -> Result<Reply, Problem> {
        for _ in 0..MAX_ATTEMPTS {
            let session = self.session(who)?;
            let (reply, answered) = oneshot::channel();
            let answer = ReplySender {
                reply,
                _session: session.clone(),
            };
            let body = body.to_vec();
            if session
                .queue
                .send(QueuedRequest { op, body, answer })
                .await
                .is_ok()
                && let Ok(answer) = answered.await
            {
                return answer;
            }
            // The session closed before it accepted the request, so a retry is safe.
        }
        Err(ErrorCode::SessionExpired.into())
    }

    /// Subscribes to the events of the watches that later requests set on a path.
    pub(super) fn subscribe(&self, who: &Principal, path: &str) -> Result<Waiter, Problem> {
        let session = self.session(who)?;
        let mut paths = session.watched.paths.lock();
        let waiting = paths.entry(path.to_owned()).or_insert_with(|| PathWaiters {
            events: watch::Sender::new(0),
            count: 0,
        });
        waiting.count += 1;
        let events = waiting.events.subscribe();
        drop(paths);
        Ok(Waiter {
            path: path.to_owned(),
            events,
            session,
        })
    }

    /// The session of these identities, or a new one.
    fn session(&self, who: &Principal) -> Result<Arc<Session>, Problem> {
        let owner = SessionKey {
            ip: who.peer.ip(),
            ids: who.ids.clone(),
        };
        let mut open = self.open.lock();
        open.retain(|(_, session)| !session.queue.is_closed());
        if let Some((_, session)) = open.iter().find(|(own, _)| *own == owner) {
            return Ok(session.clone());
        }
        if !evict_idle_session(&mut open, owner.ip) {
            let why = "too many concurrent API users: retry later";
            return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, why));
        }
        let same_address = open.iter().find(|(other, _)| other.ip == owner.ip);
        let account = match same_address {
            Some((_, session)) => session.account.clone(),
            None => Arc::new(ClientUsage::of_server(&self.server.shared)),
        };
        let (queue, taken) = channel(QUEUE_CAPACITY);
        let session = Arc::new(Session {
            queue,
            watched: Arc::default(),
            account,
        });
        let driver = Driver::new(&self.server, who, &session);
        tokio::spawn(driver.run(taken));
        open.push((owner, session.clone()));
        Ok(session)
    }
}

/// Makes room for one more session of an address by evicting an idle one, preferably of the same address.
fn evict_idle_session(open: &mut Vec<(SessionKey, Arc<Session>)>, ip: IpAddr) -> bool {
    let own = open.iter().filter(|(owner, _)| owner.ip == ip).count();
    if own < MAX_SESSIONS_PER_ADDRESS && open.len() < MAX_SESSIONS {
        return true;
    }
    let is_idle = |session: &Arc<Session>| Arc::strong_count(session) == 1;
    let mut all = open.iter();
    let idle = all.position(|(owner, session)| owner.ip == ip && is_idle(session));
    let idle = match idle {
        None if own < MAX_SESSIONS_PER_ADDRESS => {
            open.iter().position(|(_, session)| is_idle(session))
        }
        idle => idle,
    };
    idle.map(|idle| open.remove(idle)).is_some()
}

/// A subscription to a path. It keeps the session open; dropping the last one removes the watch.
pub(crate) struct Waiter {
    path: String,
    events: watch::Receiver<u64>,
    session: Arc<Session>,
}

impl Waiter {
    /// Waits for an event since the last call. Returns `false` if the session has closed and lost its watches.
    pub(crate) async fn changed(&mut self) -> bool {
        tokio::select! {
            changed = self.events.changed() => changed.is_ok(),
            () = self.session.queue.closed() => false,
        }
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        let watched = &self.session.watched;
        let mut paths = watched.paths.lock();
        let Some(waiting) = paths.get_mut(&self.path) else {
            return;
        };
        waiting.count -= 1;
        if waiting.count == 0 {
            paths.remove(&self.path);
            watched.left.lock().push(std::mem::take(&mut self.path));
            watched.wake.notify_one();
        }
    }
}

/// Drives one session, in place of a client with a socket.
struct Driver {
    server: Arc<Server>,
    conn: Conn,
    woken: Arc<Notify>,
    watched: Arc<WatchedPaths>,
    /// Frames that the connection has not taken yet.
    input: Vec<u8>,
    last_xid: i32,
    in_flight: HashMap<i32, ReplySender>,
    has_session: bool,
}

struct Waker(Arc<Notify>);

impl ConnWaker for Waker {
    fn wake(&self) {
        self.0.notify_one();
    }
}

impl Driver {
    fn new(server: &Arc<Server>, who: &Principal, session: &Session) -> Driver {
        let woken = Arc::new(Notify::new());
        let shared = &server.shared;
        let wake = Box::new(Waker(woken.clone()));
        let handle = ConnHandle::new(
            shared.next_conn(),
            who.peer,
            server.clock.now().wall_ms,
            wake,
        );
        handle.add_identities(who.ids.clone());
        detect_unnamed_login(&handle, &shared.settings());
        let handle = handle.with_memory_budget(shared.output_budget.clone());
        let handle = Arc::new(handle.with_account(session.account.clone()));
        shared.handles.write().insert(handle.id, handle.clone());
        let mut driver = Driver {
            server: server.clone(),
            conn: Conn::new(shared.clone(), handle),
            woken,
            watched: session.watched.clone(),
            input: Vec::new(),
            last_xid: 0,
            in_flight: HashMap::new(),
            has_session: false,
        };
        driver.conn.enable_extensions();
        let hello = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: 0,
            timeout_ms: SESSION_TIMEOUT_MS,
            session_id: 0,
            password: Some((&[0; 16][..]).into()),
            read_only: Some(true),
        };
        driver.push_frame(|to| hello.write(to));
        driver
    }

    async fn run(mut self, mut queue: Receiver<QueuedRequest>) {
        let closing = self.drive(&mut queue).await;
        self.conn
            .report_end(Some(&closing), self.server.clock.now());
        let problem = problem(&closing, self.has_session);
        self.await_writes().await;
        queue.close();
        for (_, answer) in self.in_flight.drain() {
            let _ = answer.reply.send(Err(problem.clone()));
        }
        // If the session never opened, a retry would fail too. Otherwise dropping the request makes its sender retry.
        while let Some(queued) = queue.recv().await {
            if !self.has_session {
                let _ = queued.answer.reply.send(Err(problem.clone()));
            }
        }
    }

    /// Waits until the writes of a closed connection are decided, so that the session that replaces this
    /// one cannot read past them. A fenced connection gets no answers: the next term decides its writes
    /// before it serves.
    async fn await_writes(&self) {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        while self.conn.answered_writes() < self.conn.writes()
            && !self.conn.handle().is_fenced()
            && Instant::now() < deadline
        {
            // Each answer to a closed connection wakes it, unless the connection closed itself.
            let _ = timeout(CLOSED_POLL_INTERVAL, self.woken.notified()).await;
        }
    }

    /// Serves the session until it ends.
    async fn drive(&mut self, queue: &mut Receiver<QueuedRequest>) -> CloseReason {
        let (mut output, mut submit) = (Vec::new(), Vec::new());
        let (mut busy, mut touched) = (Instant::now(), Instant::now());
        let mut is_leaving = false;
        loop {
            let now = self.server.clock.now();
            let progress = self
                .conn
                .handle_input(&self.input, now, &mut output, &mut submit);
            progress.woken.iter().for_each(|handle| handle.wake());
            self.server.submit(&mut submit);
            let clock = self.server.clock;
            self.conn
                .log_slow_reads(&self.input, now, || clock.coarse_ms());
            self.input.drain(..progress.consumed);
            if !output.is_empty() {
                let stats = &self.server.shared.stats;
                stats.sent_bytes(self.conn.handle().id, output.len(), progress.event_bytes);
                self.deliver(&output);
                output = Vec::new();
            }
            match progress.next {
                DriverAction::Again => tokio::task::yield_now().await,
                DriverAction::Wait => {
                    await_turn(&self.server, &self.woken, self.conn.resume_ms()).await
                }
                DriverAction::More => {
                    let timeout_ms = self
                        .conn
                        .handle()
                        .counters
                        .timeout_ms
                        .load(Ordering::Relaxed);
                    let touch = Duration::from_millis(u64::try_from(timeout_ms / 3).unwrap_or(0));
                    tokio::select! {
                        () = self.woken.notified() => {}
                        () = self.watched.wake.notified() => self.remove_unused_watches(),
                        queued = queue.recv(), if !is_leaving => {
                            busy = Instant::now();
                            match queued {
                                // The sender has given up.
                                Some(queued) if queued.answer.reply.is_closed() => {}
                                Some(queued) => self.submit(queued),
                                None => {
                                    is_leaving = true;
                                    self.request(OpCode::CloseSession.code(), &[]);
                                }
                            }
                        }
                        () = sleep_until(touched + touch.max(MIN_TOUCH_INTERVAL)) => {
                            touched = Instant::now();
                            self.conn.touch(self.server.clock.now());
                            let waits = !self.in_flight.is_empty() || !self.watched.paths.lock().is_empty();
                            if !waits && busy.elapsed() >= IDLE_TIMEOUT {
                                // Requests that are already queued are still served.
                                queue.close();
                            }
                        }
                    }
                }
                DriverAction::Close(closing) => return closing,
                // In-process sessions use neither SASL nor four-letter words.
                DriverAction::Authenticate | DriverAction::Word(_) => return CloseReason::Now,
            }
        }
    }

    fn push_frame(&mut self, write: impl Fn(&mut Writer<'_>)) {
        let at = self.input.len();
        self.input.extend([0; 4]);
        write(&mut Writer::for_network(&mut self.input));
        let length = (self.input.len() - at - 4) as u32;
        self.input[at..at + 4].copy_from_slice(&length.to_be_bytes());
    }

    /// Appends a request and returns its xid.
    fn request(&mut self, op: i32, body: &[u8]) -> i32 {
        self.last_xid = self.last_xid.checked_add(1).unwrap_or(1);
        let xid = self.last_xid;
        self.push_frame(|to| {
            RequestHeader { xid, op }.write(to);
            to.raw(body);
        });
        xid
    }

    fn submit(&mut self, queued: QueuedRequest) {
        let xid = self.request(queued.op, &queued.body);
        self.in_flight.insert(xid, queued.answer);
    }

    fn remove_unused_watches(&mut self) {
        let left = std::mem::take(&mut *self.watched.left.lock());
        for path in left {
            // A new waiter may have arrived.
            if !self.watched.paths.lock().contains_key(&path) {
                let request = RemoveWatchesRequest {
                    path: Some(path.into()),
                    kind: WatchType::Any as i32,
                };
                let mut body = Vec::new();
                request.write(&mut Writer::for_network(&mut body));
                self.request(OpCode::RemoveWatches.code(), &body);
            }
        }
    }

    /// Routes each reply to its request, and each event to the waiters on its path.
    fn deliver(&mut self, mut output: &[u8]) {
        while let Some((length, rest)) = output.split_first_chunk::<4>() {
            let Some(frame) = rest.get(..u32::from_be_bytes(*length) as usize) else {
                return;
            };
            output = &rest[frame.len()..];
            if !self.has_session {
                // The handshake response. A rejected session has ID 0.
                let answer = ConnectResponse::read(&mut Reader::new(frame));
                self.has_session = answer.is_ok_and(|answer| answer.session_id != 0);
                continue;
            }
            let from = &mut Reader::new(frame);
            let Ok(header) = ReplyHeader::read(from) else {
                continue;
            };
            if header.xid == xid::NOTIFICATION {
                let event = WatcherEvent::read(from).ok();
                let paths = self.watched.paths.lock();
                let path = event.and_then(|event| event.path);
                if let Some(waiting) = path.and_then(|path| paths.get(&*path)) {
                    waiting.events.send_modify(|count| *count += 1);
                }
            } else if let Some(answer) = self.in_flight.remove(&header.xid) {
                let _ = answer.reply.send(match ErrorCode::from_i32(header.err) {
                    Some(ErrorCode::Ok) => Ok(Reply {
                        body: from.rest().to_vec(),
                    }),
                    Some(code) if self.server.shared.is_read_only() => Err(code.into()),
                    Some(code) => Err(Problem::of_writable(code)),
                    None => Err(ErrorCode::SystemError.into()),
                });
            }
        }
    }
}

/// The error for requests whose session could not open, or closed before their reply.
fn problem(closing: &CloseReason, has_begun: bool) -> Problem {
    let why = match closing {
        // The server rejected every request.
        CloseReason::Unauthenticated { .. } => {
            return ErrorCode::SessionClosedRequireSaslAuth.into();
        }
        // The request may have been applied, even if another request closed the session.
        _ if has_begun => return ErrorCode::ConnectionLoss.into(),
        CloseReason::NotServing | CloseReason::ReadOnly => {
            "this server has no leader or is stopping: retry, or use another member"
        }
        CloseReason::Throttled => "too many new connections (connection_throttle_tokens)",
        _ => return ErrorCode::ConnectionLoss.into(),
    };
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, why)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::testing::server;
    use zooid_proto::client::Empty;

    fn user(ip: [u8; 4], name: usize) -> Principal {
        let id = Id {
            scheme: Some("digest".into()),
            id: Some(format!("{name}:hash").into()),
        };
        Principal {
            ids: vec![id],
            peer: (ip, 9).into(),
        }
    }

    #[tokio::test]
    async fn an_address_with_many_users_leaves_room_for_others() {
        let sessions = SessionPool::new(server(&[]));
        let (here, there) = ([127, 0, 0, 1], [10, 0, 0, 7]);
        let busy = (0..MAX_SESSIONS_PER_ADDRESS).map(|name| sessions.session(&user(here, name)));
        let mut busy: Vec<_> = busy.map(Result::unwrap).collect();
        assert!(
            sessions
                .session(&user(here, MAX_SESSIONS_PER_ADDRESS))
                .is_err()
        );
        // A session that is there is shared, and others have their own.
        assert!(sessions.session(&user(here, 0)).is_ok());
        assert!(sessions.session(&user(there, 0)).is_ok());
        busy.pop();
        assert!(
            sessions
                .session(&user(here, MAX_SESSIONS_PER_ADDRESS))
                .is_ok()
        );
        assert_eq!(sessions.open.lock().len(), MAX_SESSIONS_PER_ADDRESS + 1);
    }

    #[tokio::test]
    async fn a_session_with_an_abandoned_request_is_not_evicted() {
        // No core runs, so nothing is answered.
        let sessions = SessionPool::new(server(&[]));
        let here = [127, 0, 0, 1];
        for name in 0..MAX_SESSIONS_PER_ADDRESS {
            let who = user(here, name);
            let queue = sessions.session(&who).unwrap().queue.clone();
            let submitted = async {
                while queue.capacity() < QUEUE_CAPACITY {
                    tokio::task::yield_now().await;
                }
            };
            // The HTTP client leaves once its request is in the session's connection.
            tokio::select! {
                biased;
                _ = sessions.submit(&who, OpCode::WhoAmI.code(), &Empty {}) => panic!("it was answered"),
                () = submitted => {}
            }
        }
        assert!(
            sessions
                .session(&user(here, MAX_SESSIONS_PER_ADDRESS))
                .is_err()
        );
    }

    #[tokio::test]
    async fn a_closed_session_is_replaced_only_after_its_writes_are_decided() {
        let server = server(&[]);
        let sessions = SessionPool::new(server.clone());
        let session = sessions.session(&user([127, 0, 0, 1], 0)).unwrap();
        let handle = server
            .shared
            .handles
            .read()
            .values()
            .next()
            .unwrap()
            .clone();
        // The transaction that opens the session stands for any write in flight.
        while handle.counters.timeout_ms.load(Ordering::Relaxed) == 0 {
            tokio::task::yield_now().await;
        }
        handle.post(|mailbox| mailbox.close = Some(zooid_node::handle::CloseMode::Now));
        handle.wake();
        while handle.has_pending_output() {
            tokio::task::yield_now().await;
        }
        assert!(!session.queue.is_closed());
        handle.post(|mailbox| {
            mailbox.answered.push(zooid_node::handle::CompletedRequest {
                op: zooid_node::handle::SESSION_OPENED,
                xid: 0,
                zxid: 1,
                received_ms: 0,
                bytes: 0,
                is_measured: false,
            });
        });
        let closed = timeout(REQUEST_TIMEOUT / 2, session.queue.closed()).await;
        assert!(closed.is_ok());
    }

    #[test]
    fn an_unanswered_request_has_an_unknown_outcome() {
        let large = CloseReason::LargeRequest { length: 1 };
        for closing in [large, CloseReason::NotServing, CloseReason::Now] {
            let code = problem(&closing, true).code();
            assert_eq!(code, Some(ErrorCode::ConnectionLoss), "{closing:?}");
        }
        assert_eq!(problem(&CloseReason::NotServing, false).code(), None);
    }

    #[tokio::test]
    async fn a_request_without_a_reply_times_out() {
        // No core runs, so nothing is answered.
        let mut sessions = SessionPool::new(server(&[]));
        sessions.request_timeout = Duration::ZERO;
        let who = user([127, 0, 0, 1], 0);
        let in_flight = sessions
            .submit(&who, OpCode::WhoAmI.code(), &Empty {})
            .await;
        let code = in_flight.err().unwrap().code();
        assert_eq!(code, Some(ErrorCode::ConnectionLoss));
    }
}

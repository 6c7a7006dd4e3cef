//! Serves the client ports with one task per connection. The task reads all available input, passes
//! it to the node and sends the replies in one write.

mod keeper_stream;
mod port_moves;

use crate::Server;
use crate::clients::keeper_stream::StreamFormat;
use crate::net::connection_limits::{Admission, ConnectionLimiter, PortSecurity};
use crate::net::filtered_socket::{FilteredSocket, MAX_IDLE_BUFFER_BYTES};
use crate::net::foreign_protocols;
use crate::net::listen::{BoundPort, Listener, listen};
use crate::net::memory_budget::{ConnectionBudget, MemoryBudget, TransferProgress};
use crate::net::tls_accept::AcceptedConnection;
use crate::security::{admin_token, logins};
use crate::tasks::priority;
use crate::tasks::shared_task::{self, SharedTask};
use crate::{admin, control, platform};
use bytes::{Buf, BytesMut};
use socket2::SockRef;
use std::cell::Cell;
use std::future::{pending, poll_fn};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::task::{JoinHandle, yield_now};
use zooid_config::{ClientAddress, ClientAddresses};
use zooid_node::account::ExceededLimit;
use zooid_node::auth::certified;
use zooid_node::conn::{ConnFlow, FlowAction};
use zooid_node::{CloseCause, CloseReason, Conn, ConnHandle, ConnWaker, DriverAction};
use zooid_proto::admin::CONTROL_WORD;
use zooid_proto::filter::FilterError;

/// How long a closing connection waits for the client to accept more of the remaining output.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

thread_local! {
    /// A per-thread reply buffer, so that an idle connection needs no buffer of its own.
    static OUTPUT: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// The limit on unsent bytes in a client's socket (`TCP_NOTSENT_LOWAT`). Without it the kernel
/// buffers megabytes, which count against a container's memory limit. The socket becomes writable
/// when half has drained, which is the granularity at which a connection sees the client read.
const MAX_UNSENT_BYTES: u32 = 32 << 10;

/// The largest empty request buffer that an idle connection retains, in bytes.
const MAX_IDLE_INPUT_BYTES: usize = 4 << 10;

/// The client listeners.
pub struct ClientListeners {
    /// `clientPort`.
    pub client: Listener,
    /// The client part of this server's line after a membership change.
    pub moved: UnboundedReceiver<ClientAddresses>,
    /// `secureClientPort`.
    pub secure: Listener,
}

/// Spawns [`accept`]. A future is compiled in the crate that first polls it, so a generic caller would
/// move the connections' loop to the binary's crate, which is optimised for size.
#[inline(never)]
pub(crate) fn spawn_accept(ports: ClientListeners, server: Arc<Server>) -> JoinHandle<()> {
    tokio::spawn(accept(ports, server))
}

/// Accepts connections until the runtime shuts down.
pub async fn accept(ports: ClientListeners, server: Arc<Server>) {
    let places = Arc::new(ConnectionLimiter::reloadable());
    let threads = tokio::runtime::Handle::current().metrics().num_workers();
    server.shared.scheduler.set_threads(threads);
    let config = server.config();
    let tls = config.clients_tls.as_ref();
    let door = match tls.is_some_and(|tls| tls.is_unified) {
        true => PortSecurity::Both,
        false => PortSecurity::Plain,
    };
    let (move_client, client_moved) = unbounded_channel();
    let (move_secure, secure_moved) = unbounded_channel();
    tokio::join!(
        port_moves::dispatch(&config, ports.moved, move_client, move_secure),
        accept_at(ports.client, client_moved, door, &places, &server),
        accept_at(
            ports.secure,
            secure_moved,
            PortSecurity::Secure,
            &places,
            &server
        ),
    );
}

/// Accepts connections on one port. An address from `moved` replaces the listener; established
/// connections stay open. `None` closes the port and its connections.
async fn accept_at(
    mut listener: Listener,
    mut moved: UnboundedReceiver<port_moves::PortMove>,
    door: PortSecurity,
    places: &Arc<ConnectionLimiter>,
    server: &Arc<Server>,
) {
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            Some((to, _done)) = moved.recv() => {
                listener = move_port(listener, to, door == PortSecurity::Secure, server).await;
                continue;
            }
        };
        let (stream, peer) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                // This usually means that file descriptors ran out. An immediate retry would spin.
                tracing::error!(%error, "cannot accept a client connection");
                tokio::time::sleep(Duration::from_millis(50)).await;
                continue;
            }
        };
        let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
        if !platform::INHERITS_NODELAY {
            let _ = stream.set_nodelay(true);
        }
        limit_unsent_bytes(&stream);
        if server.config().client_tcp_keep_alive {
            let _ = SockRef::from(&stream).set_keepalive(true);
        }
        let own = stream.local_addr().map(|own| own.ip().to_canonical());
        let is_local = peer.ip() == Ipv4Addr::LOCALHOST || own.is_ok_and(|own| own == peer.ip());
        let place = places.admit(server, peer.ip(), door, is_local);
        let begun = place.and_then(|place| {
            let greeting = AcceptedConnection::begin(server, peer, door)?;
            Some((place, greeting))
        });
        let Some((place, greeting)) = begun else {
            // Reset the connection as Java does, so that its port is released immediately.
            FilteredSocket::with(stream, None).reset();
            continue;
        };
        let (server, places) = (server.clone(), places.clone());
        tokio::spawn(SharedTask::new(async move {
            let timeout_ms = place.handshake_timeout_ms(&server);
            if let Some(wire) = greeting.end_within(stream, timeout_ms).await {
                // The permit lives in this task, so it covers the handshake and is released on
                // every exit.
                serve(wire, peer, door, (&places, place), is_local, &server).await;
            }
        }));
    }
}

/// Limits the unsent bytes that the kernel buffers for a client.
fn limit_unsent_bytes(stream: &TcpStream) {
    platform::limit_unsent_bytes(&SockRef::from(stream), MAX_UNSENT_BYTES);
}

/// Moves or closes a client port, and publishes its new address.
async fn move_port(
    old: Listener,
    to: Option<ClientAddress>,
    is_secure: bool,
    server: &Server,
) -> Listener {
    let listener = match to {
        Some(to) => rebind(old, &to, server.config().client_port_listen_backlog).await,
        None => {
            let handles = server.shared.handles.read();
            let on_port = handles
                .values()
                .filter(|handle| handle.has_socket() && handle.is_secure == is_secure);
            for handle in on_port {
                handle.set_close_cause(CloseCause::server(
                    "the membership no longer lists its client port",
                ));
                handle.disconnect();
            }
            tracing::info!(
                tls = is_secure,
                "closed a client port that the membership no longer lists"
            );
            Listener::default()
        }
    };
    match is_secure {
        true => *server.tls_address.write() = listener.local_addr(),
        false => *server.client_address.write() = listener.local_addr(),
    }
    admin_token::publish(server);
    listener
}

/// Moves the listener to `to`. Keeps the old address if the new one cannot be bound.
async fn rebind(old: Listener, to: &ClientAddress, backlog: i32) -> Listener {
    let before = old.addresses();
    let mut old = Some(old);
    loop {
        match (listen(Some(&to.host), to.port, backlog).await, old.take()) {
            (Ok(listener), _) => {
                tracing::info!(host = to.host, port = to.port, "moved the client port");
                return listener;
            }
            // The old listener may hold the port, as when moving from a wildcard to one address.
            (Err(error), Some(old))
                if error.kind() == io::ErrorKind::AddrInUse
                    && before.iter().any(|before| before.port() == to.port) =>
            {
                drop(old)
            }
            (Err(error), old) => {
                tracing::error!(
                    host = to.host,
                    port = to.port,
                    %error,
                    "cannot bind the new client address; keeping the old one"
                );
                let again = || BoundPort::at(before.clone()).ok()?.listen(backlog).ok();
                match old.or_else(again) {
                    Some(listener) => return listener,
                    None => tokio::time::sleep(Duration::from_millis(500)).await,
                }
            }
        }
    }
}

struct NotifyTask(Arc<Notify>);

impl ConnWaker for NotifyTask {
    fn wake(&self) {
        // This stores a permit if the task is not waiting, so a wake-up that arrives between
        // draining the mailbox and the next wait is not lost.
        self.0.notify_one();
    }
}

async fn serve(
    mut wire: FilteredSocket,
    peer: SocketAddr,
    door: PortSecurity,
    (places, admission): (&ConnectionLimiter, Admission),
    is_local: bool,
    server: &Arc<Server>,
) {
    let notify = Arc::new(Notify::new());
    let shared = &server.shared;
    let now = server.clock.now();
    let wake = Box::new(NotifyTask(notify.clone()));
    let handle = ConnHandle::new(shared.next_conn(), peer, now.wall_ms, wake);
    handle.add_identities(certified(&shared.settings(), wire.identities()));
    let handle = handle
        .with_socket()
        .at_secure_port(door == PortSecurity::Secure);
    let handle = handle.with_memory_budget(shared.output_budget.clone());
    let handle = Arc::new(handle.with_account(admission.account()));
    // Registered before the first request is read, so the core can deliver events to this
    // connection and close it when the term ends.
    shared.handles.write().insert(handle.id, handle.clone());
    let mut conn = Conn::new(shared.clone(), handle);
    conn.set_local(is_local);
    conn.set_reserved(matches!(admission, Admission::Reserved { .. }));
    let mut flow = ConnFlow::new(conn, admission.handshake_timeout_ms(server), now);
    let around = ConnectionContext {
        server,
        budget: &server.memory_budget,
        notify: &notify,
    };
    let ended = drive(&mut flow, &mut wire, &around).await;
    record_end(flow.conn(), server, &ended);
    let watch_bytes = shared.watches.lock().bytes_of(flow.conn().handle().id);
    while flow.conn().close_slice() {
        tokio::task::yield_now().await;
    }
    crate::resources::memory_limit::release_freed(watch_bytes);
    let has_left =
        flow.conn().has_session() && matches!(ended, Ok(DisconnectReason::Closed) | Err(_));
    match ended {
        Ok(DisconnectReason::Closed) => {}
        Ok(DisconnectReason::Control) => {
            // The connection is unregistered, so an election does not close it. The future is boxed to keep the
            // tasks of ordinary connections small.
            let timeout = Duration::from_millis(admission.handshake_timeout_ms(server));
            if let Err(error) =
                Box::pin(control::serve(server, &mut wire, peer, is_local, timeout)).await
            {
                tracing::debug!(%peer, %error, "control request abandoned");
            }
        }
        Ok(DisconnectReason::Slow(what)) => {
            tracing::warn!(
                %peer,
                "connection closed: the client {what} too slowly while other clients wait for memory (waitingBytes.all)"
            );
            return wire.reset();
        }
        Err(error) => {
            // A disconnect is not worth logging, but a TLS error is reported nowhere else.
            let inner = error.get_ref();
            if let Some(why) = inner.and_then(|inner| inner.downcast_ref::<FilterError>()) {
                server.handshakes.log_closed(peer, &why.message);
            }
        }
        Ok(DisconnectReason::Closing(closing, first)) => {
            report(flow.conn().handle(), server, &closing, &first);
            if matches!(closing, CloseReason::NotServing | CloseReason::ReadOnly) {
                let closed = &shared.stats.events.closed_not_serving;
                closed.fetch_add(1, Ordering::Relaxed);
            }
            if matches!(closing, CloseReason::Overflow) {
                // After a graceful close, the kernel would keep the output of a client that never
                // reads.
                return wire.reset();
            }
        }
    }
    drop(flow);
    match has_left {
        // Boxed, like the control request.
        true => Box::pin(places.close(admission, wire)).await,
        false => wire.end().await,
    }
}

/// Reports the end of a connection to the session history, before it is unregistered.
fn record_end(conn: &Conn, server: &Server, ended: &io::Result<DisconnectReason>) {
    let reason = match ended {
        Ok(DisconnectReason::Slow(what)) => Some(format!(
            "the client {what} too slowly while other clients wait for memory (waitingBytes.all)"
        )),
        // Any other error is a reset or a timeout of the socket.
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            Some(format!("the client's stream is invalid: {error}"))
        }
        _ => None,
    };
    if let Some(reason) = reason {
        conn.handle()
            .set_close_cause(CloseCause::Server(reason.into()));
    }
    let closing = match ended {
        Ok(DisconnectReason::Closing(closing, _)) => Some(closing),
        _ => None,
    };
    conn.report_end(closing, server.clock.now());
}

/// The context in which a connection runs.
struct ConnectionContext<'a> {
    server: &'a Arc<Server>,
    budget: &'a MemoryBudget,
    /// Notified when the core has output for the connection.
    notify: &'a Notify,
}

/// How a connection ended.
enum DisconnectReason {
    /// The peer closed it, or a command was answered.
    Closed,
    /// It carries a control request instead of a session.
    Control,
    /// The client was too slow at the named activity while other clients waited for memory.
    Slow(&'static str),
    /// The node closed it. Holds the first bytes of the input, for the log.
    Closing(CloseReason, Vec<u8>),
}

const SENDS: &str = "sends a large request";
const TAKES: &str = "reads replies and events";

/// Performs the I/O that `flow` asks for, until the connection ends.
async fn drive(
    flow: &mut ConnFlow,
    wire: &mut FilteredSocket,
    around: &ConnectionContext<'_>,
) -> io::Result<DisconnectReason> {
    let ConnectionContext { server, notify, .. } = around;
    let mut share = ConnectionBudget::new(around.budget);
    // `longest` tracks the allocation size, because `capacity` excludes consumed bytes.
    let (mut input, mut longest) = (BytesMut::new(), 0);
    let max_request_bytes = usize::try_from(server.shared.settings().max_frame_bytes).unwrap_or(0);
    let mut format = StreamFormat::Undetected { max_request_bytes };
    let mut submit = Vec::new();
    // Set if reading ahead has found the end of the stream. The requests before it still run.
    let mut is_input_over = false;
    loop {
        shared_task::consume_budget().await;
        let now = priority::poll_if_due(|| server.clock.now());
        // Taken out, not borrowed: the task may await with it and resume on another thread.
        let mut output = OUTPUT.take();
        let progress = flow.handle_input(&input, now, &mut output, &mut submit);
        progress.woken.iter().for_each(|handle| handle.wake());
        // Submitted before any output is sent, so a slow reader does not delay these writes. One
        // channel and one sending task keep them in request order.
        server.submit(&mut submit);
        let conn = flow.conn();
        conn.log_slow_reads(&input, now, || server.clock.coarse_ms());
        // Copy the offending frame for the log before it is consumed.
        let first = match &progress.next {
            DriverAction::Close(_) => input[..input.len().min(64)].to_vec(),
            _ => Vec::new(),
        };
        input.advance(progress.consumed);
        share.record_consumed(progress.consumed, conn);
        if !output.is_empty() {
            let closing = matches!(&progress.next, DriverAction::Close(_));
            let stats = &server.shared.stats;
            stats.sent_bytes(conn.handle().id, output.len(), progress.event_bytes);
            format.encode(&mut output);
            if output.capacity() > MAX_IDLE_BUFFER_BYTES.max(output.len() / 4 * 5) {
                // A slow client may pin this buffer for a long time.
                output.shrink_to_fit();
            }
            if let Some(end) = send(wire, &output, flow, around, &mut share, closing).await? {
                return Ok(end);
            }
        }
        share.end_turn();
        if output.capacity() <= MAX_IDLE_BUFFER_BYTES {
            // The buffer is shared: a closing connection's unsent output must not reach another
            // client.
            output.clear();
            OUTPUT.set(output);
        } else {
            drop(output);
        }
        let action = flow.next_action(progress.next, &input);
        let reads_ahead = !is_input_over && flow.reads_ahead(&input);
        match action {
            FlowAction::Continue => yield_now().await,
            FlowAction::AwaitTurn => tokio::select! {
                biased;
                () = await_wake(server, notify, flow.timeout_ms()) => yield_now().await,
                is_open = format.read(wire, &mut input), if reads_ahead => {
                    (is_input_over, longest) = (!is_open?, longest.max(input.len()));
                }
            },
            FlowAction::AwaitWake => notify.notified().await,
            FlowAction::AwaitInput => {
                if input.is_empty() && longest > MAX_IDLE_INPUT_BYTES {
                    (input, longest) = (BytesMut::new(), 0);
                }
                let sent = input.len();
                tokio::select! {
                    biased;
                    () = notify.notified() => {}
                    is_open = format.read(wire, &mut input) => {
                        if !is_open? {
                            return Ok(DisconnectReason::Closed);
                        }
                        longest = longest.max(input.len());
                        share.has_received(input.len());
                    }
                    () = share.request_stalled(sent) => return Ok(DisconnectReason::Slow(SENDS)),
                    () = timer(server, flow.timeout_ms()) => {
                        let expired = &server.shared.stats.events.sessionless_expired;
                        expired.fetch_add(1, Ordering::Relaxed);
                        let cause = CloseCause::server("the handshake was not completed in time");
                        flow.conn().handle().set_close_cause(cause);
                        return Ok(DisconnectReason::Closed);
                    }
                }
            }
            FlowAction::AwaitReplyMemory | FlowAction::AwaitRequestMemory(_) => {
                share.join_queue(match action {
                    FlowAction::AwaitRequestMemory(bytes) => Some(bytes),
                    _ => None,
                });
                tokio::select! {
                    biased;
                    // Polled first, so that a stream of events cannot starve the waiting request.
                    () = share.granted(input.len()) => flow.memory_granted(),
                    () = timer(server, flow.timeout_ms()) => {
                        let unread = wire.unread_bytes()?.ok_or(io::ErrorKind::UnexpectedEof)?;
                        flow.keepalive_due(unread, server.clock.now());
                    }
                    () = notify.notified() => {}
                    is_open = format.read(wire, &mut input), if reads_ahead => {
                        (is_input_over, longest) = (!is_open?, longest.max(input.len()));
                    }
                }
            }
            FlowAction::Verify(request) => match logins::verify_credentials(*request).await {
                Ok(result) => flow.conn().set_auth_result(result),
                Err(why) => {
                    let closing = CloseReason::Unauthenticated { why };
                    return Ok(DisconnectReason::Closing(closing, Vec::new()));
                }
            },
            FlowAction::Word(_) if input == CONTROL_WORD => return Ok(DisconnectReason::Control),
            FlowAction::Word(word) => {
                server.await_current_status().await;
                let answer =
                    admin::fourletter::answer(server, flow.conn().handle(), word, &input[4..]);
                send(wire, &answer, flow, around, &mut share, true).await?;
                return Ok(DisconnectReason::Closed);
            }
            FlowAction::Close(closing) => return Ok(DisconnectReason::Closing(closing, first)),
            _ => unreachable!("the runtime handles every action of a connection"),
        }
    }
}

/// Waits for a wake-up, or until [`Conn::resume_ms`].
pub async fn await_turn(server: &Server, notify: &Notify, resume_ms: Option<i64>) {
    await_wake(server, notify, resume_ms).await;
    yield_now().await;
}

/// The part of [`await_turn`] that can be cancelled. The caller must then yield: tokio runs a woken
/// task next, so a permit would pass from one expensive read to another while no socket is polled.
async fn await_wake(server: &Server, notify: &Notify, resume_ms: Option<i64>) {
    tokio::select! {
        biased;
        () = notify.notified() => {}
        () = timer(server, resume_ms) => {}
    }
}

/// Completes at a monotonic time, if there is one.
async fn timer(server: &Server, at_ms: Option<i64>) {
    match at_ms {
        // Boxed, because the task of every idle connection would otherwise have room for a timer.
        Some(at_ms) => Box::pin(tokio::time::sleep_until(server.clock.instant(at_ms).into())).await,
        None => pending().await,
    }
}

/// Sends all of `output`. A client that does not read cannot delay a close: the task keeps checking
/// for a close from the core, and the final output has a deadline.
///
/// A connection that blocks here gives up its turn and its position in the wait queue. It is closed
/// if it stalls while other clients need the memory.
async fn send(
    wire: &mut FilteredSocket,
    output: &[u8],
    flow: &mut ConnFlow,
    around: &ConnectionContext<'_>,
    share: &mut ConnectionBudget<'_>,
    closing: bool,
) -> io::Result<Option<DisconnectReason>> {
    let ConnectionContext {
        server,
        budget,
        notify,
    } = around;
    let clock = server.clock;
    let (plain, is_filtered) = (output.len(), wire.is_filtered());
    let (to, mut output) = wire.outgoing(output)?;
    let bytes = if is_filtered {
        plain + output.len()
    } else {
        plain
    };
    // Fast path: the kernel usually accepts everything at once.
    let first = poll_fn(|context| {
        let written = Pin::new(&mut *to).poll_write(context, output);
        Poll::Ready(match written {
            Poll::Ready(written) => Some(written),
            Poll::Pending => None,
        })
    });
    if let Some(written) = first.await {
        match written? {
            count if count == output.len() => return Ok(None),
            // Filling the socket buffer does not show that the client is alive.
            count => output = &output[count..],
        }
    }
    // Charge the output before releasing the turn, so that the next waiter sees it.
    let held = budget.hold(bytes);
    share.end_turn();
    share.leave_line();
    flow.send_blocked();
    let mut pace = TransferProgress::for_reply(output.len());
    let mut deadline = tokio::time::Instant::now() + CLOSE_TIMEOUT;
    let mut woken = false;
    while !output.is_empty() {
        // Release the permits of completed requests even if the client does not read the replies.
        share.release_answered(flow.conn());
        tokio::select! {
            biased;
            written = to.write(output) => match written? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                count => {
                    output = &output[count..];
                    pace.record_progress(output.len());
                    flow.send_progressed(output.len(), clock.now());
                    deadline = tokio::time::Instant::now() + CLOSE_TIMEOUT;
                }
            },
            () = notify.notified() => {
                woken = true;
                if flow.conn().handle().ends_now() {
                    break;
                }
            }
            () = tokio::time::sleep_until(deadline), if closing => {
                return Err(io::ErrorKind::TimedOut.into());
            }
            () = held.evicted(&pace) => return Ok(Some(DisconnectReason::Slow(TAKES))),
            () = tokio::time::sleep_until(pace.end(budget)) => {
                // Events queued after this output count toward the client's memory.
                if held.is_read_too_slowly(&mut pace, flow.conn().handle().waiting()) {
                    return Ok(Some(DisconnectReason::Slow(TAKES)));
                }
                if share.blocks_others() {
                    return Ok(Some(DisconnectReason::Slow(SENDS)));
                }
            }
        }
    }
    // The next wait must not miss this wake-up.
    if woken {
        notify.notify_one();
    }
    Ok(None)
}

fn report(handle: &ConnHandle, server: &Server, closing: &CloseReason, first: &[u8]) {
    let peer = handle.peer;
    let settings = server.shared.settings();
    match closing {
        CloseReason::Flush | CloseReason::Now => {}
        // Rate-limited, because a client that guesses passwords retries immediately.
        CloseReason::Unauthenticated { why } => {
            let why = format!("authentication failed: {why}");
            server.handshakes.log_closed(peer, &why);
        }
        CloseReason::OtherEnsemble { name } => tracing::warn!(
            %peer,
            expected = %name,
            "connection closed: the client expects a different ensemble name (ensembleAuthName)"
        ),
        CloseReason::NotAFrame {
            length,
            established: false,
        } => match foreign_protocols::name(first) {
            Some(who) => tracing::warn!(%peer, "connection closed: {who}"),
            None => tracing::warn!(
                %peer,
                length,
                first = ?first.escape_ascii().to_string(),
                "connection closed: not a ZooKeeper client"
            ),
        },
        CloseReason::NotAFrame {
            length,
            established: true,
        } => tracing::warn!(
            %peer,
            length,
            limit = settings.max_frame_bytes,
            "connection closed: the request length exceeds jute.maxbuffer"
        ),
        CloseReason::NotAHandshake { length } => {
            let who = first
                .get(4..)
                .and_then(foreign_protocols::name_frame)
                .unwrap_or("not a ZooKeeper client");
            tracing::warn!(%peer, length, "connection closed: {who}");
        }
        CloseReason::ClientAhead { seen, have } => tracing::warn!(
            %peer,
            seen = format_args!("0x{seen:x}"),
            have = format_args!("0x{have:x}"),
            "connection closed: the client has seen a later zxid than this server has applied; was the data \
             directory replaced?"
        ),
        CloseReason::Overflow => {
            let reached = handle.exceeded_limit();
            let key = reached.map_or("waitingBytes.all", |reached| reached.key);
            tracing::warn!(
                %peer,
                limit_bytes = reached.map(|reached| reached.limit),
                setting = %key,
                "connection closed: the client is not reading, and its unsent replies and events exceed the \
                 buffer limit"
            )
        }
        CloseReason::TooManyWatches(ExceededLimit { key, limit }) => tracing::warn!(
            %peer,
            limit,
            setting = %key,
            "connection closed: the client watches too many paths"
        ),
        CloseReason::Throttled => {
            tracing::debug!(%peer, "connection refused: connection rate limit reached (connection_throttle_tokens)");
        }
        CloseReason::NotServing => {
            tracing::debug!(%peer, "connection closed: this server does not serve clients now")
        }
        CloseReason::ReadOnly => {
            tracing::info!(%peer, "connection closed: there is no leader, and the client does not allow read-only mode");
        }
        CloseReason::LargeRequest { length } => tracing::warn!(
            %peer,
            length,
            limit = settings.large_request_max_bytes,
            "connection closed: too many bytes of large requests in flight (largeRequestMaxBytes)"
        ),
    }
}

#[cfg(test)]
mod tests;

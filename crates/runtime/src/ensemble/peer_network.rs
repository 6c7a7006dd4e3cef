//! Runs a reader and a writer task for each connection to another member. Input reaches the core
//! with a permit for its bytes, which applies backpressure to a peer that sends faster than the
//! core can process.

use super::outsiders;
use super::peer_auth::{Caller, PeerAuthenticator, PendingHandshakes, RejectionReason};
use super::send_queue::{SendQueue, WRITE_BATCH_BYTES};
use crate::net::filtered_socket::{ConnectionDirection, FilteredSocket, ReadHalf, WriteHalf};
use crate::net::listen::Listener;
use crate::net::resolver::DnsResolver;
use crate::resources::memory_limit;
#[doc(hidden)]
pub use crate::tasks::inbox::PeerEvent;
use crate::tasks::inbox::{DialError, MemberInput, RejectedConnection};
use crate::tasks::peer_connection::{PeerConnHandle, PeerConnInfo, SendBacklog, SendJob};
use crate::tasks::{priority, shared_task};
use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{Mutex, Semaphore};
use zooid_node::{ServerState, encode_log};
use zooid_store::{DataDirs, FileSystem};
use zooid_zab::{ConnId, Port, Sid};

/// The maximum input per connection that is queued for the core, in bytes.
const UNREAD_BYTES: usize = 4 << 20;

/// The maximum output queued for a peer that does not read, if memory allows. A snapshot in
/// transfer does not count, but transactions committed during the transfer do.
const MAX_QUEUED_BYTES: usize = 512 << 20;

/// The output limit on the election port, where a whole election takes a few hundred bytes.
const MAX_QUEUED_VOTES: usize = 1 << 20;

/// The number of nodes serialized per acquisition of the tree lock.
const NODES_PER_LOCK: usize = 256;

/// How long a snapshot transfer keeps its worker from the clients.
const SNAPSHOT_SLICE: Duration = Duration::from_millis(2);

/// The idle time before the first TCP keepalive probe, followed by the probe interval and count.
/// Firewalls, NAT and cloud networks drop idle connections, most after 350 s or more.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(60);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
const PROBES: u32 = 3;

/// How long a vote may go unacknowledged by TCP before the connection is dropped. By default the
/// kernel retransmits for 15 minutes, which would stall an election.
const VOTE_ACK_TIMEOUT: Duration = Duration::from_secs(5);

/// The server state that member connections need.
#[derive(Clone)]
pub struct PeerNetwork {
    /// The core's inbox.
    pub core: UnboundedSender<MemberInput>,
    /// The state from which snapshots are sent.
    pub shared: Arc<ServerState>,
    /// The directories that contain the log.
    pub dirs: DataDirs,
    /// The file system.
    pub files: Arc<dyn FileSystem>,
    /// The DNS cache for other members.
    pub names: Arc<DnsResolver>,
    /// The authentication settings.
    pub entrance: PeerAuthenticator,
    /// TCP keep-alive (`tcpKeepAlive`).
    pub keep_alive: bool,
    /// How long data on an election connection may go unacknowledged by TCP before the connection
    /// is closed and another address is tried.
    pub reachability: Option<Duration>,
    /// Whether any member has several addresses. Otherwise there is no alternative to try.
    pub several: Arc<AtomicBool>,
}

impl PeerNetwork {
    /// Accepts peers until the runtime shuts down.
    pub async fn accept(self, mut listener: Listener, port: Port, next: Arc<AtomicUsize>) {
        let mut asked = PendingHandshakes::default();
        loop {
            match listener.accept().await {
                Ok((stream, _)) => {
                    let number = next.fetch_add(1, Ordering::Relaxed) as u64;
                    let conn = ConnId::accepted(number);
                    self.prepare(&stream, port);
                    let accepted = move |handle| PeerEvent::Accepted(conn, port, handle);
                    let net = self.clone();
                    if !self.entrance.requires_handshake()
                        && !self.entrance.serves_invitations(port)
                    {
                        let wire = FilteredSocket::new(stream, None, ConnectionDirection::Accepted);
                        net.start(wire, conn, port, accepted);
                        continue;
                    }
                    // Authentication runs in its own task, so a silent peer cannot block the accept
                    // loop.
                    let asking = tokio::spawn(async move {
                        let peer = stream.peer_addr().ok();
                        match net.admit(stream, port).await {
                            Ok(wire) => net.start(wire, conn, port, accepted),
                            Err(Some(why)) => {
                                net.send_to_core(PeerEvent::TurnedAway(RejectedConnection {
                                    port,
                                    peer,
                                    why,
                                }));
                            }
                            Err(None) => {}
                        }
                    });
                    asked.add(asking.abort_handle());
                }
                Err(error) => {
                    tracing::error!(%error, "cannot accept a connection from a member");
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
            }
        }
    }

    /// Returns the connection if it is a member's. An outsider on the election port is first told the membership.
    async fn admit(
        &self,
        stream: TcpStream,
        port: Port,
    ) -> Result<FilteredSocket, RejectionReason> {
        // A member with the wrong certificate needs the handshake's own error.
        let member = stream
            .peer_addr()
            .ok()
            .and_then(|peer| self.member_at(peer));
        let accepts_outsiders = port == Port::Election && member.is_none();
        let Caller { wire, outsider } = self
            .entrance
            .identify(stream, port, accepts_outsiders)
            .await?;
        let Some(why) = outsider else {
            return Ok(wire);
        };
        Err(Some(
            match outsiders::inform(&self.entrance, &self.names, wire).await {
                Some(sid) => format!(
                    "it calls itself server {sid}, and was sent only the membership; if it is a former member, stop it. Otherwise: {why}"
                ),
                None => why,
            },
        ))
    }

    /// The only member at this address, according to the DNS cache.
    pub(super) fn member_at(&self, peer: SocketAddr) -> Option<Sid> {
        let is_at = |host: &str, address| self.names.is_at(host, address);
        self.entrance.hosts.at(peer.ip().to_canonical(), is_at)
    }

    /// Connects to the first address that accepts. `hello` is the greeting for an election port.
    pub fn dial(
        self,
        conn: ConnId,
        (sid, port): (Sid, Port),
        addresses: Vec<String>,
        timeout: Duration,
        hello: Vec<u8>,
    ) {
        let addresses = self.entrance.hosts.dialable(sid, addresses);
        tokio::spawn(async move {
            let reached = match self.names.clone().connect(addresses, timeout).await {
                Ok((stream, address)) => {
                    self.prepare(&stream, port);
                    let shown =
                        self.entrance
                            .authenticate_outgoing(stream, (sid, &address), port, &hello);
                    shown
                        .await
                        .map_err(|why| DialError::Refused(format!("{address}: {why}")))
                }
                Err(error) if error.is_port_closed => Err(DialError::PortClosed(error.message)),
                Err(error) => Err(DialError::NoAnswer(error.message)),
            };
            match reached {
                Ok(wire) => self.start(wire, conn, port, |h| PeerEvent::Dialed(conn, h)),
                Err(why) => self.send_to_core(PeerEvent::Unreached(conn, why)),
            }
        });
    }

    /// Sets the socket options that detect a dead connection.
    fn prepare(&self, stream: &TcpStream, port: Port) {
        let several = self.several.load(Ordering::Relaxed);
        let reachability = self.reachability.filter(|_| several);
        prepare(stream, port, self.keep_alive, reachability);
    }

    fn send_to_core(&self, event: PeerEvent) {
        let _ = self.core.send(MemberInput::Peer(event));
    }

    fn start(
        self,
        wire: FilteredSocket,
        conn: ConnId,
        port: Port,
        event: impl FnOnce(PeerConnHandle) -> PeerEvent,
    ) {
        let peer = wire.peer();
        let is_admitted = !wire.is_filtered() || self.entrance.initiates_sasl();
        let (from, to) = wire.split();
        let (jobs, inbox) = unbounded_channel();
        let to = Arc::new(Mutex::new(to));
        let backlog = Arc::new(SendBacklog::default());
        let transferred_bytes = Arc::new(AtomicU64::new(0));
        // The core must learn of the connection before it receives any event from the reader.
        let (known, ready) = tokio::sync::oneshot::channel::<()>();
        let net = self.clone();
        let reader = priority::spawn(async move {
            let _ = ready.await;
            net.send_to_core(match net.read(from, conn).await {
                Err(error) => ended(conn, &error),
                Ok(()) => PeerEvent::Closed(conn),
            });
        });
        // The writer needs no such gate: it is idle until the core sends it a job.
        let net = self.clone();
        let (half, waiting, leaving) = (to.clone(), backlog.clone(), transferred_bytes.clone());
        let writer = priority::spawn(async move {
            // The reader reports a close by the peer, after the peer's last packets.
            if let Err(error) = net.write(&half, inbox, &waiting, &leaving).await
                && !is_closed_by_peer(&error)
            {
                net.send_to_core(ended(conn, &error));
            }
        });
        let handle = PeerConnHandle {
            sent_initial_message: !conn.is_accepted()
                && self.entrance.sends_initial_message_first(port),
            buffered: Vec::new(),
            sent: 0,
            enqueued_bytes: 0,
            last_zxid: -1,
            since_ms: 0,
            to,
            jobs,
            backlog,
            max_queued: match port {
                Port::Election => MAX_QUEUED_VOTES,
                Port::Quorum | Port::ObserverMaster => memory_limit::at_most(MAX_QUEUED_BYTES, 8),
            },
            reader: Some(reader.abort_handle()),
            writer: writer.abort_handle(),
            info: PeerConnInfo {
                port,
                peer,
                is_admitted,
                dialed: None,
                transferred_bytes,
                first: Vec::new(),
            },
        };
        self.send_to_core(event(handle));
        let _ = known.send(());
    }

    /// Forwards input to the core until the end of the stream.
    async fn read(&self, mut from: ReadHalf, conn: ConnId) -> io::Result<()> {
        let room = Arc::new(Semaphore::new(UNREAD_BYTES));
        loop {
            shared_task::consume_budget().await;
            let arrived = from.read().await?;
            if arrived.is_empty() {
                return Ok(());
            }
            let taken = arrived.len().min(UNREAD_BYTES) as u32;
            // Without a permit the socket is not read, and TCP flow control slows the peer down.
            let permit = room.clone().acquire_many_owned(taken).await;
            let permit = permit.map_err(io::Error::other)?;
            self.send_to_core(PeerEvent::Bytes(conn, arrived, permit));
        }
    }

    async fn write(
        &self,
        to: &Mutex<WriteHalf>,
        mut inbox: UnboundedReceiver<SendJob>,
        backlog: &SendBacklog,
        fed: &AtomicU64,
    ) -> io::Result<()> {
        let (mut out, mut queue) = (Vec::new(), SendQueue::default());
        let written = &backlog.written_bytes;
        while let Some(job) = inbox.recv().await {
            let to = &mut *to.lock().await;
            let mut taken = 1;
            queue.push(job);
            loop {
                while let Ok(job) = inbox.try_recv() {
                    taken += 1;
                    queue.push(job);
                }
                let Some(job) = queue.pop() else { break };
                shared_task::consume_budget().await;
                match job {
                    SendJob::Packets { .. } => unreachable!("the queue splits packets"),
                    SendJob::Bytes(bytes) => {
                        backlog.bytes.fetch_sub(bytes.len(), Ordering::Relaxed);
                        if out.is_empty() {
                            out = bytes;
                        } else {
                            out.extend_from_slice(&bytes);
                        }
                        if out.len() >= WRITE_BATCH_BYTES {
                            flush(to, &mut out, written).await?;
                        }
                    }
                    SendJob::Snapshot(mut outgoing) => {
                        // Nothing overtakes a snapshot. Proposals queued during the transfer
                        // wait behind it, so the learner receives them after the state that they
                        // apply to.
                        flush(to, &mut out, written).await?;
                        let mut slice_start = Instant::now();
                        while outgoing
                            .step(&self.shared, NODES_PER_LOCK, &mut out)
                            .map_err(|_| io::ErrorKind::Interrupted)?
                        {
                            flush(to, &mut out, fed).await?;
                            if slice_start.elapsed() >= SNAPSHOT_SLICE {
                                shared_task::requeue().await;
                                slice_start = Instant::now();
                            }
                        }
                        backlog.transfers.fetch_sub(1, Ordering::Release);
                    }
                    SendJob::Log { after, upto } => {
                        flush(to, &mut out, written).await?;
                        self.send_log(to, after, upto, fed).await?;
                        backlog.transfers.fetch_sub(1, Ordering::Release);
                    }
                    SendJob::Close => {
                        // The core closed this connection, so errors are not reported.
                        if flush(to, &mut out, written).await.is_ok() {
                            let _ = to.end().await;
                        }
                        return Ok(());
                    }
                }
            }
            flush(to, &mut out, written).await?;
            // Only after the flush: a count of zero must mean that every queued job has been
            // written.
            backlog.jobs.fetch_sub(taken, Ordering::Release);
        }
        Ok(())
    }

    /// Streams transactions from the log, which is read on a blocking thread.
    async fn send_log(
        &self,
        to: &mut WriteHalf,
        after: i64,
        upto: i64,
        fed: &AtomicU64,
    ) -> io::Result<()> {
        // The channel is bounded, so the log is read no faster than the learner receives it. If the
        // write fails, dropping the receiver stops the reading thread.
        let (parts, mut inbox) = tokio::sync::mpsc::channel(2);
        let (files, dirs) = (self.files.clone(), self.dirs.clone());
        let provenance = self.shared.provenance.latest().unwrap_or_default();
        let reading = tokio::task::spawn_blocking(move || {
            let (range, send) = ((after, upto), &mut |part| parts.blocking_send(part).is_ok());
            encode_log(&*files, &dirs, provenance, range, WRITE_BATCH_BYTES, send)
        });
        while let Some(part) = inbox.recv().await {
            write_counted(to, &part, fed).await?;
        }
        match reading.await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(error)) => {
                tracing::error!(%error, after = format_args!("0x{after:x}"), "cannot read the log for a learner");
                // The learner reconnects, and then receives a snapshot.
                let _ = self.core.send(MemberInput::LogStartsAt(upto + 1));
                Err(io::Error::other(error))
            }
            Err(error) => Err(io::Error::other(error)),
        }
    }
}

fn is_closed_by_peer(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset
    )
}

/// Maps an I/O error to the event that ends the connection.
fn ended(conn: ConnId, error: &io::Error) -> PeerEvent {
    match error.kind() {
        // The filter supplied a reason.
        io::ErrorKind::InvalidData => PeerEvent::Broken(conn, error.to_string()),
        _ => PeerEvent::Closed(conn),
    }
}

fn prepare(stream: &TcpStream, port: Port, keep_alive: bool, reachability: Option<Duration>) {
    let _ = stream.set_nodelay(true);
    let socket = SockRef::from(stream);
    if keep_alive {
        let probes = TcpKeepalive::new().with_time(KEEPALIVE_IDLE);
        #[cfg(any(target_os = "linux", target_os = "macos"))]
        let probes = probes
            .with_interval(KEEPALIVE_INTERVAL)
            .with_retries(PROBES);
        let _ = socket.set_tcp_keepalive(&probes);
    }
    // A leader and its learners exchange pings and detect silence themselves.
    if port == Port::Election {
        crate::platform::set_ack_timeout(&socket, reachability.unwrap_or(VOTE_ACK_TIMEOUT));
    } else {
        // A renewal cannot overtake what the kernel has accepted.
        crate::platform::limit_unsent_bytes(&socket, WRITE_BATCH_BYTES as u32);
    }
}

/// Adds to `count` as the socket takes the bytes, which shows the progress on a slow link.
async fn write_counted(to: &mut WriteHalf, bytes: &[u8], count: &AtomicU64) -> io::Result<()> {
    for part in bytes.chunks(WRITE_BATCH_BYTES / 2) {
        to.write_all(part).await?;
        count.fetch_add(part.len() as u64, Ordering::Relaxed);
    }
    Ok(())
}

async fn flush(to: &mut WriteHalf, out: &mut Vec<u8>, count: &AtomicU64) -> io::Result<()> {
    if !out.is_empty() {
        write_counted(to, out, count).await?;
        out.clear();
        if out.capacity() > 4 * WRITE_BATCH_BYTES {
            *out = Vec::new();
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::platform::clock::Clock;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use zooid_config::Config;
    use zooid_node::transfer::OutgoingSnapshot;
    use zooid_proto::filter::{Filter, FilterError};
    use zooid_store::OsFileSystem;
    use zooid_tree::{Tree, TreeOptions};

    /// A filter whose key has reached its encryption limit.
    struct ExhaustedKeyFilter;

    impl Filter for ExhaustedKeyFilter {
        fn receive(&mut self, _: &[u8], _: &mut dyn FnMut(&[u8])) -> Result<(), FilterError> {
            Ok(())
        }

        fn send(&mut self, _: &[u8], _: &mut Vec<u8>) -> Result<(), FilterError> {
            Err(FilterError::new("used up"))
        }

        fn is_handshaking(&self) -> bool {
            false
        }

        fn is_closed(&self) -> bool {
            false
        }

        fn close(&mut self, _: &mut Vec<u8>) {}
    }

    /// Returns a quorum connection, the core's inbox and the peer's socket.
    async fn connected(
        filter: Option<Box<dyn Filter>>,
    ) -> (PeerConnHandle, UnboundedReceiver<MemberInput>, TcpStream) {
        let (core, mut told) = unbounded_channel();
        let tree = Tree::new(TreeOptions::default());
        let settings = Config::default_standalone().settings;
        let net = PeerNetwork {
            core,
            shared: Arc::new(ServerState::new(settings, tree, Clock::start().now())),
            dirs: DataDirs::new(std::path::Path::new("missing"), None),
            files: Arc::new(OsFileSystem),
            names: Arc::default(),
            entrance: PeerAuthenticator::default(),
            keep_alive: false,
            reachability: None,
            several: Arc::default(),
        };
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap());
        let (stream, other) = tokio::join!(stream, listener.accept());
        let wire = FilteredSocket::with(stream.unwrap(), filter);
        let conn = ConnId::accepted(0);
        net.start(wire, conn, Port::Quorum, |handle| {
            PeerEvent::Accepted(conn, Port::Quorum, handle)
        });
        let Some(MemberInput::Peer(PeerEvent::Accepted(_, _, handle))) = told.recv().await else {
            panic!("no connection");
        };
        (handle, told, other.unwrap().0)
    }

    /// The runtime is single-threaded, so nothing is sent until the test awaits.
    #[tokio::test]
    async fn writes_that_outrun_a_member_that_catches_up_are_named() {
        let (mut handle, _told, mut other) = connected(None).await;
        handle.max_queued = 1 << 20;
        let fill = |handle: &mut PeerConnHandle| {
            assert!(handle.send(vec![0; (1 << 20) + 1]) && !handle.send(vec![0]));
            handle.overflow_message()
        };
        let settings = Config::default_standalone().settings;
        let tree = Tree::new(TreeOptions::default());
        let shared = ServerState::new(settings, tree, Clock::start().now());
        handle.send_snapshot(OutgoingSnapshot::begin(&shared));
        let why = fill(&mut handle);
        assert!(why.contains("more than 1 MiB of new transactions"), "{why}");
        // Once the data after the snapshot arrives, the transfer is complete.
        handle.flush();
        other.read_exact(&mut vec![0; 1 << 20]).await.unwrap();
        assert_eq!(
            handle.overflow_message(),
            "disconnected: it is not reading the data sent to it"
        );
    }

    #[tokio::test]
    async fn a_side_sender_never_writes_inside_a_frame() {
        let (mut handle, _told, mut other) = connected(None).await;
        let (side, mut received) = (handle.side_sender(), vec![0; 4 << 20]);
        handle.send(vec![7; received.len()]);
        handle.flush();
        side.try_send(b"early");
        other.read_exact(&mut received).await.unwrap();
        assert!(received.iter().all(|&byte| byte == 7));
        // The writer task sees that the socket is writable again.
        handle.send(vec![7]);
        handle.flush();
        other.read_u8().await.unwrap();
        side.try_send(b"!");
        assert_eq!(other.read_u8().await.unwrap(), b'!');
    }

    #[tokio::test]
    async fn a_send_failure_reports_its_reason() {
        let (mut handle, mut told, _other) = connected(Some(Box::new(ExhaustedKeyFilter))).await;
        handle.send(b"a proposal".to_vec());
        handle.flush();
        match told.recv().await {
            Some(MemberInput::Peer(PeerEvent::Broken(_, why))) => assert_eq!(why, "used up"),
            _ => panic!("it does not say why"),
        }
    }

    #[tokio::test]
    async fn a_failed_write_does_not_overtake_the_last_input() {
        let (mut handle, mut events, mut other) = connected(None).await;
        other.write_all(b"successor").await.unwrap();
        let socket = SockRef::from(&other);
        socket.set_linger(Some(Duration::ZERO)).unwrap();
        drop(other);
        handle.send(b"a request".to_vec());
        handle.flush();
        match events.recv().await {
            Some(MemberInput::Peer(PeerEvent::Bytes(_, bytes, _))) => {
                assert_eq!(bytes, b"successor");
            }
            _ => panic!("the close was reported before the input"),
        }
        let next = events.recv().await;
        assert!(matches!(
            next,
            Some(MemberInput::Peer(PeerEvent::Closed(_)))
        ));
    }

    #[tokio::test]
    async fn a_closed_connection_drains_its_input() {
        let (mut handle, mut events, mut other) = connected(None).await;
        handle.send(b"successor".to_vec());
        handle.close();
        other.write_all(b"a request").await.unwrap();
        let drained = events.recv().await;
        assert!(matches!(
            drained,
            Some(MemberInput::Peer(PeerEvent::Bytes(..)))
        ));
        let mut output = Vec::new();
        other.read_to_end(&mut output).await.unwrap();
        assert_eq!(output, b"successor");
        // Both tasks end although the peer never closes.
        assert!(events.recv().await.is_none());
    }

    #[tokio::test]
    async fn the_system_notices_connections_that_are_dead() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let set = Some(Duration::from_millis(1234));
        for (port, keep_alive, reachability, unanswered) in [
            (Port::Election, true, set, set),
            (Port::Election, true, None, Some(VOTE_ACK_TIMEOUT)),
            (Port::Election, false, None, Some(VOTE_ACK_TIMEOUT)),
            (Port::Quorum, true, set, None),
        ] {
            let address = listener.local_addr().unwrap();
            let stream = TcpStream::connect(address).await.unwrap();
            prepare(&stream, port, keep_alive, reachability);
            let socket = SockRef::from(&stream);
            assert!(socket.tcp_nodelay().unwrap());
            assert_eq!(socket.keepalive().unwrap(), keep_alive);
            #[cfg(target_os = "linux")]
            {
                let idle = socket.tcp_keepalive_time().unwrap();
                assert_eq!(idle == KEEPALIVE_IDLE, keep_alive);
                assert_eq!(socket.tcp_user_timeout().unwrap(), unanswered);
            }
        }
    }
}

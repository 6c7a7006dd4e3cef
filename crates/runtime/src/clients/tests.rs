//! Tests over real sockets that stalled clients do not block other clients.

use super::*;
use crate::state::testing;
use crate::tasks::inbox::CoreMessage;
use tokio::io::AsyncReadExt;
use tokio::net::TcpSocket;
use tokio::task::yield_now;
use tokio::time::timeout;
use zooid_node::Submission;
use zooid_node::handle::{CompletedRequest, SESSION_OPENED};
use zooid_node::sessions::Session;
use zooid_proto::OpCode;
use zooid_proto::client::xid;
use zooid_proto::records::{Acl, perms};
use zooid_proto::txn::{CreateTxn, Txn, TxnHeader};

/// The timeout after which a test is considered hung.
const LONG: Duration = Duration::from_secs(20);

/// A server for which the test acts as the core.
struct ServerFixture {
    server: Arc<Server>,
    address: SocketAddr,
    core: UnboundedReceiver<CoreMessage>,
}

/// A client with a session and a small receive buffer.
struct Client {
    socket: TcpStream,
    handle: Arc<ConnHandle>,
    session: Arc<Session>,
}

impl ServerFixture {
    /// Starts a server with a node `/long`, whose data must queue when the budget is exhausted.
    async fn new() -> ServerFixture {
        let mut server = testing::server(&[]);
        let (sender, core) = unbounded_channel();
        Arc::get_mut(&mut server).unwrap().core = sender;
        let txn = Txn::Create(CreateTxn {
            path: "/long".into(),
            data: Some([7; 10_000].as_slice().into()),
            acl: Some(vec![Acl::new(perms::ALL, "world", "anyone")]),
            ephemeral: false,
            parent_cversion: -1,
        });
        let header = TxnHeader {
            client_id: 1,
            cxid: 1,
            zxid: 1,
            time_ms: 1,
            kind: txn.kind(),
        };
        let made = server.shared.tree.write().apply(&header, &txn, &mut ()).err;
        assert_eq!(made, 0);
        let listener = listen(Some("127.0.0.1"), 0, 0).await.unwrap();
        let address = listener.local_addr().unwrap();
        let places = Arc::new(ConnectionLimiter::reloadable());
        let accepting = server.clone();
        tokio::spawn(async move {
            let (_, never) = unbounded_channel();
            accept_at(listener, never, PortSecurity::Plain, &places, &accepting).await;
        });
        ServerFixture {
            server,
            address,
            core,
        }
    }

    /// Returns the next request submitted to the core.
    async fn submitted(&mut self) -> Submission {
        let Some(CoreMessage::Submit(submitted)) = self.core.recv().await else {
            panic!("something else than requests");
        };
        submitted.into_iter().next().unwrap()
    }

    async fn connect(&mut self) -> Client {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(4096).unwrap();
        let mut socket = socket.connect(self.address).await.unwrap();
        let hello = [
            &[0; 12][..],
            &60_000_i32.to_be_bytes(),
            &[0; 8],
            &text(&[0; 16]),
        ];
        socket.write_all(&text(&hello.concat())).await.unwrap();
        self.open_session(socket).await.0
    }

    /// Answers the connect request that was sent on `socket`. Returns the client and the response.
    async fn open_session(&mut self, socket: TcpStream) -> (Client, Vec<u8>) {
        self.submitted().await;
        let handles = self.server.shared.handles.read().clone();
        let is_own = |handle: &Arc<ConnHandle>| handle.peer == socket.local_addr().unwrap();
        let handle = handles.into_values().find(is_own).unwrap();
        let now = self.server.clock.now();
        let session = self.server.shared.sessions.create(6000, &handle, now);
        if handle.post(|mailbox| mailbox.established = Some(session.clone())) {
            handle.wake();
        }
        answer(&handle, SESSION_OPENED);
        let mut client = Client {
            socket,
            handle,
            session,
        };
        let response = client.frame().await;
        (client, response)
    }

    /// Sends events to a client that does not read, until its connection blocks. The unsent
    /// remainder is too small to get it disconnected.
    async fn fill(&self, client: &Client) {
        let used = || self.server.memory_budget.sums()[0].0;
        let before = used();
        while used() == before {
            client.post(&[0; 1000]);
            while client.handle.waiting() > 0 {
                yield_now().await;
            }
        }
    }
}

impl Client {
    async fn send(&mut self, op: OpCode, body: &[u8]) {
        let frame = [&1_i32.to_be_bytes(), &op.code().to_be_bytes(), body].concat();
        self.socket.write_all(&text(&frame)).await.unwrap();
    }

    async fn get(&mut self) {
        let body = [&text(b"/long")[..], &[0]].concat();
        self.send(OpCode::GetData, &body).await;
    }

    async fn frame(&mut self) -> Vec<u8> {
        let next = async {
            let length = self.socket.read_i32().await.unwrap();
            let mut frame = vec![0; length as usize];
            self.socket.read_exact(&mut frame).await.unwrap();
            frame
        };
        timeout(LONG, next).await.expect("nothing comes")
    }

    /// Sends a ping, and requires its reply next. That shows that any earlier request is queued.
    async fn ping(&mut self) {
        self.send(OpCode::Ping, &[]).await;
        assert_eq!(self.frame().await[..4], xid::PING.to_be_bytes());
    }

    fn post(&self, frames: &[u8]) {
        if self
            .handle
            .post(|mailbox| mailbox.frames.extend_from_slice(frames))
        {
            self.handle.wake();
        }
    }
}

fn text(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as i32).to_be_bytes(), bytes].concat()
}

/// Completes the oldest unanswered request, as the core would.
fn answer(handle: &ConnHandle, op: i32) {
    let answered = CompletedRequest {
        op,
        xid: 1,
        zxid: 1,
        received_ms: 0,
        bytes: 0,
        is_measured: false,
    };
    if handle.post(|mailbox| mailbox.answered.push(answered)) {
        handle.wake();
    }
}

#[tokio::test]
async fn a_stalled_client_does_not_block_large_replies() {
    let mut tested = ServerFixture::new().await;
    let mut still = tested.connect().await;
    let room = &tested.server.memory_budget;
    let others = room.hold(room.sums()[0].1 as usize + 1);
    still.get().await;
    still.ping().await;
    tested.fill(&still).await;
    drop(others);
    let next = timeout(LONG, room.for_reply()).await;
    assert!(next.is_ok(), "it kept its place");
}

#[tokio::test]
async fn a_stalled_client_does_not_block_large_requests() {
    let mut tested = ServerFixture::new().await;
    let mut still = tested.connect().await;
    let room = &tested.server.memory_budget;
    let others = room.for_request(usize::MAX).await;
    let begun = [&1_000_000_i32.to_be_bytes()[..], &[0; 200_000]].concat();
    // A queued connection then looks at its socket every 20 ms, and unread input extends the session.
    still
        .handle
        .counters
        .timeout_ms
        .store(80, Ordering::Relaxed);
    let sessions = &tested.server.shared.sessions;
    sessions.touch(&still.session, 0, tested.server.clock.now());
    let end = still.session.expires_at_ms();
    still.socket.write_all(&begun).await.unwrap();
    let queued = async {
        while still.session.expires_at_ms() == end {
            yield_now().await;
        }
    };
    timeout(LONG, queued).await.expect("it does not queue");
    tested.fill(&still).await;
    drop(others);
    let next = timeout(LONG, room.for_request(usize::MAX)).await;
    assert!(next.is_ok(), "it kept its place");
}

#[tokio::test]
async fn a_long_request_counts_until_its_own_answer() {
    let mut tested = ServerFixture::new().await;
    let mut client = tested.connect().await;
    let body = |length| [&text(b"/long")[..], &text(&vec![7; length]), &[255; 4]].concat();
    client.send(OpCode::SetData, &body(200_000)).await;
    let _in_flight = tested.submitted().await;
    client.send(OpCode::SetData, &body(1)).await;
    let _in_flight = tested.submitted().await;
    let used = || tested.server.memory_budget.sums()[1].0;
    assert!(used() >= 200_000);
    // The permit is released even if the client has stopped reading.
    tested.fill(&client).await;
    answer(&client.handle, OpCode::SetData.code());
    let free = async {
        while used() > 0 {
            yield_now().await;
        }
    };
    let free = timeout(LONG, free).await;
    assert!(free.is_ok(), "it waits for the answer to the next one");
}

#[tokio::test]
async fn the_pings_of_a_queued_client_are_answered_once_and_keep_its_session() {
    let mut tested = ServerFixture::new().await;
    let mut client = tested.connect().await;
    let room = &tested.server.memory_budget;
    let others = room.hold(room.sums()[0].1 as usize + 1);
    client.get().await;
    client.ping().await;
    let (sessions, session) = (&tested.server.shared.sessions, client.session.clone());
    sessions.touch(&session, 0, tested.server.clock.now());
    let end = session.expires_at_ms();
    client.ping().await;
    assert!(session.expires_at_ms() > end, "its ping was not seen");
    drop(others);
    client.get().await;
    for _ in 0..2 {
        assert_eq!(client.frame().await[..4], 1_i32.to_be_bytes());
    }
}

/// With coarser steps, a slow reader would look like a stalled one.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_connection_sees_in_small_steps_that_its_client_reads() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(4096).unwrap();
    let to = listener.local_addr().unwrap();
    let (client, accepted) = tokio::join!(socket.connect(to), listener.accept());
    let (mut client, (server, _)) = (client.unwrap(), accepted.unwrap());
    limit_unsent_bytes(&server);
    server.writable().await.unwrap();
    while server.try_write(&[0; 64 << 10]).is_ok() {}
    let (mut taken, mut bytes) = (0, [0; 1024]);
    loop {
        tokio::select! {
            biased;
            writable = server.writable() => break writable.unwrap(),
            read = client.read(&mut bytes) => taken += read.unwrap(),
        }
        yield_now().await;
    }
    assert!(taken <= 40 << 10, "{taken} bytes");
}

#[tokio::test]
async fn a_keeper_client_is_answered_with_its_version_and_64_bit_xids() {
    let mut tested = ServerFixture::new().await;
    let mut socket = TcpStream::connect(tested.address).await.unwrap();
    // Version 12 with 64-bit xids and no compression. The declared length omits the two flags.
    let head = [0, 0, 0, 45, 0, 0, 0, 12, 1, 0];
    let timeout_ms = 6000_i32.to_be_bytes();
    let hello = [
        &head[..],
        &[0; 8],
        &timeout_ms,
        &[0; 8],
        &text(&[0; 16]),
        &[1],
    ];
    socket.write_all(&hello.concat()).await.unwrap();
    let (mut client, response) = tested.open_session(socket).await;
    assert_eq!(response[..4], 12_i32.to_be_bytes());
    let xid = (3_i64 << 40).to_be_bytes();
    let opcode = OpCode::GetData.code().to_be_bytes();
    let request = text(&[&xid[..], &opcode, &text(b"/long"), &[0]].concat());
    let untraced = [&request[..], &[0]].concat();
    client.socket.write_all(&untraced.repeat(2)).await.unwrap();
    for _ in 0..2 {
        let reply = client.frame().await;
        assert_eq!(reply[..8], xid);
        assert_eq!(reply[20..24], 10_000_i32.to_be_bytes());
    }
    let bad_trailer = [&request[..], &[2]].concat();
    client.socket.write_all(&bad_trailer).await.unwrap();
    let closed = timeout(LONG, client.socket.read_to_end(&mut Vec::new())).await;
    assert!(closed.is_ok(), "the connection stayed open");
}

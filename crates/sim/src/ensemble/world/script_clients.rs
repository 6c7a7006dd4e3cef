//! The clients of a scripted ensemble, which send only what a test tells them to.

use zooid_node::auth::certified;
use zooid_node::sessions::password;
use zooid_proto::client::{ConnectRequest, ConnectResponse, ReplyHeader, WatcherEvent, xid};
use zooid_proto::ops::Request;
use zooid_proto::records::Id;
use zooid_proto::{ErrorCode, Jute, Reader, Writer};

use super::script::{MemberIndex, ScriptedClient, ScriptedEnsemble};

/// The index of a client in its ensemble.
pub type ClientId = usize;

/// The zxid and the code of a reply.
pub type Reply = (i64, ErrorCode);

/// The parameters of a client's handshake.
#[derive(Debug, Clone, Copy)]
pub struct Hello {
    /// The requested session timeout.
    pub timeout_ms: i32,
    /// The session to resume, or 0 for a new one.
    pub session: i64,
    /// Whether the client accepts a read-only member.
    pub read_only: bool,
    /// The scheme and name of the identity from the TLS handshake.
    pub proved: Option<(&'static str, &'static str)>,
}

/// The handshake for a new, anonymous session.
pub const NEW: Hello = Hello {
    timeout_ms: 20_000,
    session: 0,
    read_only: false,
    proved: None,
};

impl ScriptedEnsemble {
    /// Connects a client, and returns it with its session. Panics if it gets none.
    #[track_caller]
    pub fn client(&mut self, at: MemberIndex, hello: Hello) -> (ClientId, i64) {
        let (client, response) = self.connect(at, hello).expect("the member responds");
        assert_ne!(response.session_id, 0, "the session is refused");
        (client, response.session_id)
    }

    /// Connects a client. Returns `None` if the member does not respond.
    pub fn connect(
        &mut self,
        at: MemberIndex,
        hello: Hello,
    ) -> Option<(ClientId, ConnectResponse)> {
        let client = self.begin_handshake(at, hello);
        Some((client, self.handshake(client)?))
    }

    /// Opens a connection, and sends its handshake.
    pub fn begin_handshake(&mut self, at: MemberIndex, hello: Hello) -> ClientId {
        let client = self.script().clients.len();
        let proved = hello.proved.map(|(scheme, name)| Id {
            scheme: Some(scheme.into()),
            id: Some(name.into()),
        });
        let identities = certified(&self.script().settings, Vec::from_iter(proved));
        let socket = self.sim.accept_client(at, client, identities);
        self.script().clients.push(ScriptedClient {
            at,
            socket: socket.expect("the member is running"),
            ..ScriptedClient::default()
        });
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: 0,
            timeout_ms: hello.timeout_ms,
            session_id: hello.session,
            password: Some(password(hello.session).to_vec().into()),
            read_only: Some(hello.read_only),
        };
        let mut body = Vec::new();
        request.write(&mut Writer::for_network(&mut body));
        self.send(client, [body]);
        self.pass(0);
        client
    }

    /// Takes the response to a client's handshake, if it has arrived.
    pub fn handshake(&mut self, client: ClientId) -> Option<ConnectResponse> {
        let frame = self.frames(client).pop()?;
        Some(ConnectResponse::read(&mut Reader::new(&frame)).expect("a handshake response"))
    }

    /// Sends requests as one batch, and returns the replies that arrive without advancing time.
    pub fn ask(&mut self, client: ClientId, requests: &[Request<'_>]) -> Vec<Reply> {
        let sent_xid = &mut self.script().clients[client].sent_xid;
        let xids = *sent_xid + 1..;
        *sent_xid += requests.len() as i32;
        self.send(client, xids.zip(requests).map(|(xid, it)| encode(xid, it)));
        self.pass(0);
        self.replies(client)
    }

    /// Submits requests that all have the same xid, without running the ensemble.
    pub fn begin(&mut self, client: ClientId, requests: &[Request<'_>]) {
        self.send(client, requests.iter().map(|it| encode(1, it)));
    }

    /// Sends an opcode with its body, and returns the code and the body of the reply.
    pub fn call(&mut self, client: ClientId, (op, body): &(i32, Vec<u8>)) -> (ErrorCode, Vec<u8>) {
        let header = [1, *op].map(i32::to_be_bytes).concat();
        self.send(client, [[&header, &body[..]].concat()]);
        self.pass(0);
        let reply = self.frames(client).pop().expect("a reply");
        let from = &mut Reader::new(&reply);
        let header = ReplyHeader::read(from).expect("a header");
        let code = ErrorCode::from_i32(header.err).expect("a known code");
        (code, from.rest().to_vec())
    }

    fn send(&mut self, client: ClientId, bodies: impl IntoIterator<Item = Vec<u8>>) {
        let ScriptedClient { at, socket, .. } = self.script().clients[client];
        for body in bodies {
            let frame = [&(body.len() as i32).to_be_bytes(), &body[..]].concat();
            self.sim.write_to_server(at, socket, &frame, 0);
        }
        while self.sim.failure.is_none()
            && self.sim.socket(at, socket).is_some()
            && self.sim.poll_sockets(at)
        {}
    }

    /// Takes the replies that a client has received. Panics if they are out of order.
    pub fn replies(&mut self, client: ClientId) -> Vec<Reply> {
        let frames = self.frames(client);
        let client = &mut self.script().clients[client];
        let mut replies = Vec::new();
        for frame in frames {
            let from = &mut Reader::new(&frame);
            let header = ReplyHeader::read(from).expect("a header");
            if header.xid == xid::NOTIFICATION {
                let event = WatcherEvent::read(from).expect("an event");
                client.events.push(event.path.unwrap_or_default().into());
            } else if header.xid != xid::PING {
                assert_eq!(header.xid, client.answered_xid + 1, "the order of replies");
                assert!(header.zxid >= client.answered_zxid, "the zxid decreases");
                (client.answered_xid, client.answered_zxid) = (header.xid, header.zxid);
                let code = ErrorCode::from_i32(header.err).expect("a known code");
                replies.push((header.zxid, code));
            }
        }
        replies
    }

    /// Takes the paths of the events that [`Self::replies`] has skipped.
    pub fn events(&mut self, client: ClientId) -> Vec<String> {
        std::mem::take(&mut self.script().clients[client].events)
    }

    /// Takes the frames that a client has received, without their lengths.
    pub fn frames(&mut self, client: ClientId) -> Vec<Vec<u8>> {
        let bytes = std::mem::take(&mut self.script().clients[client].received);
        let (mut rest, mut frames) = (&bytes[..], Vec::new());
        while let Some((length, tail)) = rest.split_first_chunk() {
            let (body, tail) = tail.split_at(i32::from_be_bytes(*length) as usize);
            frames.push(body.to_vec());
            rest = tail;
        }
        frames
    }

    /// Closes a client's socket, without closing its session.
    pub fn close_socket(&mut self, client: ClientId) {
        let ScriptedClient { at, socket, .. } = self.script().clients[client];
        self.sim.leave_socket(at, socket, None, 0, 0);
        self.pass(0);
    }

    /// Whether the member has closed a client's connection.
    pub fn is_closed(&self, client: ClientId) -> bool {
        (self.sim.script.as_ref()).is_some_and(|it| it.clients[client].is_closed)
    }
}

fn encode(xid: i32, request: &Request<'_>) -> Vec<u8> {
    let mut body = [xid, request.op().code()].map(i32::to_be_bytes).concat();
    request.write(&mut Writer::for_network(&mut body));
    body
}

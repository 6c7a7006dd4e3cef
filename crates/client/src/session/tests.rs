use zooid_proto::client::{
    AddWatchRequest, Empty, ExistsRequest, GetDataRequest, MultiHeader, RemoveWatchesRequest,
    SetDataRequest,
};

use super::administrator::RightsNeed;
use super::*;

const SESSION: i64 = 0x0100_0014_9629_0000;
const PASSWORD: [u8; 16] = [7; 16];
const TIMEOUT_MS: u64 = 9_000;

fn session() -> Session<u32> {
    Session::new(SessionConfig {
        timeout_ms: 10_000,
        handshake_ms: 3_000,
        read_only: false,
        max_frame: 1 << 20,
        attach: None,
    })
}

/// Returns a session that completed its handshake at time 0, with its output drained.
fn attached() -> Session<u32> {
    let mut session = session();
    session.connected(0);
    greet(&mut session, 0);
    session
}

fn greet(session: &mut Session<u32>, now_ms: u64) {
    sent(session);
    session.receive(&hello(TIMEOUT_MS as i32, SESSION), now_ms);
    assert_eq!(outputs(session), [Output::State(SessionState::Connected)]);
}

fn hello(timeout_ms: i32, session_id: i64) -> Vec<u8> {
    let response = ConnectResponse {
        timeout_ms,
        session_id,
        password: PASSWORD,
        read_only: Some(false),
    };
    framed(|to| response.write(to))
}

fn framed(write: impl FnOnce(&mut Writer<'_>)) -> Vec<u8> {
    let mut bytes = Vec::new();
    frame(&mut bytes, write);
    bytes
}

fn reply(xid: i32, zxid: i64, err: i32) -> Vec<u8> {
    framed(|to| ReplyHeader { xid, zxid, err }.write(to))
}

fn event(kind: EventKind, path: &str, zxid: i64) -> Vec<u8> {
    let wire = (1..=4).find(|n| EventKind::from_wire(*n) == Some(kind));
    framed(|to| {
        let header = ReplyHeader {
            xid: -1,
            zxid,
            err: 0,
        };
        header.write(to);
        let body = WatcherEvent {
            kind: wire.expect("an event of the wire"),
            state: 3,
            path: Some(path.into()),
        };
        body.write(to);
    })
}

fn outputs(session: &mut Session<u32>) -> Vec<Output<u32>> {
    std::iter::from_fn(|| session.poll_output()).collect()
}

/// Decodes the outgoing requests with their xids.
fn sent(session: &mut Session<u32>) -> Vec<(i32, Request<'static>)> {
    frames(session)
        .iter()
        .filter_map(|frame| {
            let header = RequestHeader::from_bytes(frame).ok()?;
            let op = OpCode::from_i32(header.op)?;
            let request = Request::decode(op, &frame[8..]).ok()?;
            Some((header.xid, owned(request)))
        })
        .collect()
}

fn frames(session: &mut Session<u32>) -> Vec<Vec<u8>> {
    let mut bytes = Vec::new();
    session.take_bytes(&mut bytes);
    let mut frames = Vec::new();
    let mut rest = bytes.as_slice();
    while let Some((prefix, tail)) = rest.split_first_chunk::<4>() {
        let (frame, tail) = tail.split_at(i32::from_be_bytes(*prefix) as usize);
        frames.push(frame.to_vec());
        rest = tail;
    }
    frames
}

fn owned(request: Request<'_>) -> Request<'static> {
    match request {
        Request::GetData(body) => Request::GetData(body.into_owned()),
        Request::Exists(body) => Request::Exists(body.into_owned()),
        Request::SetData(body) => Request::SetData(body.into_owned()),
        Request::SetWatches(body) => Request::SetWatches(body.into_owned()),
        Request::SetWatches2(body) => Request::SetWatches2(body.into_owned()),
        Request::AddWatch(body) => Request::AddWatch(body.into_owned()),
        Request::RemoveWatches(body) => Request::RemoveWatches(body.into_owned()),
        Request::Auth(body) => Request::Auth(body.into_owned()),
        Request::Sasl(body) => Request::Sasl(body.into_owned()),
        Request::Ping(body) => Request::Ping(body),
        Request::CloseSession(body) => Request::CloseSession(body),
        other => panic!("no test sends {other:?}"),
    }
}

fn get(path: &'static str, watch: bool) -> Request<'static> {
    let path = Some(path.into());
    Request::GetData(GetDataRequest { path, watch })
}

fn exists(path: &'static str) -> Request<'static> {
    Request::Exists(ExistsRequest {
        path: Some(path.into()),
        watch: true,
    })
}

fn add_watch(path: &'static str, mode: i32) -> Request<'static> {
    let path = Some(path.into());
    Request::AddWatch(AddWatchRequest { path, mode })
}

fn auth(name: &'static str) -> Request<'static> {
    Request::Auth(AuthPacket {
        kind: 0,
        scheme: Some("digest".into()),
        auth: Some(name.as_bytes().into()),
    })
}

fn answered(ticket: u32, zxid: i64, err: i32) -> Output<u32> {
    Output::Reply {
        ticket,
        result: Ok(Reply {
            zxid,
            err,
            body: Bytes::new(),
        }),
    }
}

fn lost(ticket: u32, loss: NoReplyReason) -> Output<u32> {
    let result = Err(loss);
    Output::Reply { ticket, result }
}

fn told(watchers: &[WatcherId], kind: EventKind, path: &str, zxid: i64) -> Output<u32> {
    let event = WatchedEvent {
        kind,
        path: path.into(),
        zxid,
    };
    let watchers = watchers.to_vec();
    Output::Event { watchers, event }
}

#[test]
fn the_handshake_asks_for_a_new_session_and_keeps_what_was_granted() {
    let mut session = session();
    session.connected(0);
    let frames = frames(&mut session);
    assert_eq!(frames[0].len(), 45);
    let request = ConnectRequest::read(&mut Reader::new(&frames[0])).unwrap();
    assert_eq!((request.session_id, request.timeout_ms), (0, 10_000));
    session.receive(&hello(9_000, SESSION), 1);
    assert_eq!(session.timeout_ms(), 9_000);
    assert_eq!(session.credentials().id, SESSION);

    session.disconnected("gone");
    session.connected(5);
    let again = self::frames(&mut session);
    let request = ConnectRequest::read(&mut Reader::new(&again[0])).unwrap();
    assert_eq!(request.session_id, SESSION);
    assert_eq!(request.password.as_deref(), Some(PASSWORD.as_slice()));
}

#[test]
fn frames_may_arrive_in_any_pieces() {
    let mut session = session();
    session.connected(0);
    session.submit(&get("/a", false), 1, None, 0);
    let mut bytes = hello(9_000, SESSION);
    bytes.extend(reply(1, 5, -101));
    for byte in bytes {
        session.receive(&[byte], 1);
    }
    assert_eq!(
        outputs(&mut session),
        [Output::State(SessionState::Connected), answered(1, 5, -101)]
    );
    assert_eq!(session.last_zxid(), 5);
}

#[test]
fn requests_wait_for_the_handshake_and_are_answered_in_order() {
    let mut session = session();
    session.submit(&get("/a", false), 1, None, 0);
    session.connected(0);
    session.submit(&get("/b", false), 2, None, 0);
    assert_eq!(frames(&mut session).len(), 1, "the handshake only");
    session.receive(&hello(9_000, SESSION), 1);
    let xids: Vec<_> = sent(&mut session).iter().map(|(xid, _)| *xid).collect();
    assert_eq!(xids, [1, 2]);
    outputs(&mut session);
    session.receive(&[reply(1, 5, 0), reply(2, 5, -101)].concat(), 2);
    assert_eq!(
        outputs(&mut session),
        [answered(1, 5, 0), answered(2, 5, -101)]
    );
}

#[test]
fn a_reply_out_of_order_ends_the_connection_but_not_the_session() {
    let mut session = attached();
    session.submit(&get("/a", false), 1, None, 0);
    session.submit(&get("/b", false), 2, None, 0);
    session.receive(&reply(2, 5, 0), 1);
    let outputs = outputs(&mut session);
    assert_eq!(outputs[0], lost(1, NoReplyReason::Connection));
    assert_eq!(outputs[1], lost(2, NoReplyReason::Connection));
    assert!(
        matches!(&outputs[2], Output::Disconnect { reason } if reason.contains("request 2, but 1 was expected")),
        "{outputs:?}"
    );
    assert_eq!(outputs[3], Output::State(SessionState::Disconnected));
}

#[test]
fn frames_that_lie_end_the_connection() {
    for bytes in [
        (-1i32).to_be_bytes().to_vec(),
        (2i32 << 20).to_be_bytes().to_vec(),
        framed(|to| to.i32(1)),
        framed(|to| {
            let header = ReplyHeader {
                xid: -1,
                zxid: 1,
                err: 0,
            };
            header.write(to);
        }),
        reply(xid::AUTH, 0, 0),
        reply(77, 0, 0),
    ] {
        let mut session = attached();
        session.receive(&bytes, 1);
        assert!(
            outputs(&mut session)
                .iter()
                .any(|output| matches!(output, Output::Disconnect { .. })),
            "{bytes:?}"
        );
        assert_eq!(session.state(), SessionState::Disconnected);
    }
}

#[test]
fn pings_after_a_third_gives_up_after_two_thirds_expires_after_four() {
    let mut session = attached();
    assert_eq!(session.poll_timeout(), Some(3_000));
    session.handle_timeout(2_999);
    assert!(!session.has_bytes());
    session.handle_timeout(3_000);
    assert_eq!(sent(&mut session), [(-2, Request::Ping(Empty {}))]);
    session.receive(&reply(-2, 9, 0), 3_100);
    assert_eq!(session.last_zxid(), 0, "pings do not count, as in Java");

    session.submit(&get("/a", false), 1, None, 5_000);
    assert_eq!(session.poll_timeout(), Some(8_000), "sends count as pings");
    sent(&mut session);
    session.handle_timeout(8_000);
    assert_eq!(sent(&mut session).len(), 1);
    assert_eq!(session.poll_timeout(), Some(9_100));
    session.handle_timeout(9_100);
    assert_eq!(outputs(&mut session)[0], lost(1, NoReplyReason::Connection));

    assert_eq!(session.poll_timeout(), Some(15_100));
    session.submit(&get("/b", false), 2, None, 10_000);
    session.handle_timeout(15_099);
    assert_eq!(session.state(), SessionState::Disconnected);
    session.handle_timeout(15_100);
    assert_eq!(
        outputs(&mut session)[..2],
        [
            lost(2, NoReplyReason::Expired),
            Output::State(SessionState::Expired)
        ]
    );
    session.submit(&get("/c", false), 3, None, 16_000);
    assert_eq!(outputs(&mut session), [lost(3, NoReplyReason::Expired)]);
    assert_eq!(session.poll_timeout(), None);
}

#[test]
fn a_server_that_does_not_greet_is_left() {
    let mut session = session();
    session.connected(100);
    assert_eq!(session.poll_timeout(), Some(3_100));
    session.handle_timeout(3_100);
    assert!(matches!(
        outputs(&mut session)[..],
        [Output::Disconnect { .. }]
    ));
    assert_eq!(session.poll_timeout(), None, "no session that could expire");
}

#[test]
fn a_refused_session_is_over() {
    let mut session = attached();
    session.submit(&get("/a", true), 1, Some(10), 0);
    session.receive(&reply(1, 5, 0), 1);
    session.disconnected("gone");
    session.submit(&get("/b", false), 2, None, 2);
    session.connected(3);
    outputs(&mut session);
    session.receive(&hello(0, 0), 4);
    assert_eq!(
        outputs(&mut session)[..2],
        [
            lost(2, NoReplyReason::Expired),
            Output::State(SessionState::Expired)
        ]
    );
    assert!(!session.is_watching(10));
}

#[test]
fn one_shot_watches_fire_once_and_only_if_registered() {
    let mut session = attached();
    session.submit(&get("/a", true), 1, Some(10), 0);
    session.submit(&get("/missing", true), 2, Some(11), 0);
    session.submit(&exists("/missing"), 3, Some(12), 0);
    let replies = [reply(1, 5, 0), reply(2, 5, -101), reply(3, 5, -101)];
    session.receive(&replies.concat(), 1);
    outputs(&mut session);
    assert!(session.is_watching(10) && !session.is_watching(11) && session.is_watching(12));

    let change = event(EventKind::NodeDataChanged, "/a", 6);
    session.receive(&[change.clone(), change].concat(), 2);
    session.receive(&event(EventKind::NodeCreated, "/missing", 7), 2);
    assert_eq!(
        outputs(&mut session),
        [
            told(&[10], EventKind::NodeDataChanged, "/a", 6),
            told(&[12], EventKind::NodeCreated, "/missing", 7),
        ]
    );
    assert_eq!(session.last_zxid(), 5, "events do not count, as in Java");
}

#[test]
fn persistent_watches_fire_until_removed() {
    let mut session = attached();
    session.submit(&add_watch("/a", 1), 1, Some(10), 0);
    session.submit(&add_watch("/a", 0), 2, Some(11), 0);
    session.receive(&[reply(1, 5, 0), reply(2, 5, 0)].concat(), 1);
    outputs(&mut session);
    let events = [
        event(EventKind::NodeCreated, "/a/b", 6),
        event(EventKind::NodeChildrenChanged, "/a", 6),
        event(EventKind::NodeDeleted, "/a", 8),
    ];
    session.receive(&events.concat(), 1);
    assert_eq!(
        outputs(&mut session),
        [
            told(&[10], EventKind::NodeCreated, "/a/b", 6),
            told(&[11], EventKind::NodeChildrenChanged, "/a", 6),
            told(&[11, 10], EventKind::NodeDeleted, "/a", 8),
        ]
    );
    let remove = Request::RemoveWatches(RemoveWatchesRequest {
        path: Some("/a".into()),
        kind: WatchKind::Any as i32,
    });
    session.submit(&remove, 3, None, 2);
    session.receive(&reply(3, 8, 0), 3);
    assert_eq!(
        outputs(&mut session),
        [
            told(&[11, 10], EventKind::PersistentWatchRemoved, "/a", -1),
            answered(3, 8, 0)
        ]
    );
}

#[test]
fn a_reconnect_sends_auth_and_watches_before_pending_requests() {
    let mut session = attached();
    session.submit(&auth("bob:pw"), 1, None, 0);
    session.submit(&get("/a", true), 2, Some(10), 0);
    session.submit(&exists("/missing"), 3, Some(11), 0);
    session.submit(&add_watch("/r", 1), 4, Some(12), 0);
    session.submit(&get("/gone", true), 5, Some(13), 0);
    let replies = [
        reply(xid::AUTH, 0, 0),
        reply(1, 5, 0),
        reply(2, 5, -101),
        reply(3, 6, 0),
    ];
    session.receive(&replies.concat(), 1);
    session.disconnected("gone");
    session.submit(&get("/b", false), 6, None, 2);
    sent(&mut session);
    outputs(&mut session);

    session.connected(3);
    let hello_frames = frames(&mut session);
    assert_eq!(hello_frames.len(), 2, "the handshake and the credential");
    let hello_request = ConnectRequest::read(&mut Reader::new(&hello_frames[0])).unwrap();
    assert_eq!(hello_request.last_zxid_seen, 6);
    session.receive(&hello(9_000, SESSION), 4);
    let requests = sent(&mut session);
    let [(xid::SET_WATCHES, Request::SetWatches2(watches)), (5, _)] = &requests[..] else {
        // The four requests use xids 1 to 4. Auth packets do not consume one.
        panic!("{requests:?}")
    };
    assert_eq!(watches.relative_zxid, 6);
    assert_eq!(watches.data, Some(vec![Some("/a".into())]));
    assert_eq!(watches.exist, Some(vec![Some("/missing".into())]));
    assert_eq!(watches.recursive, Some(vec![Some("/r".into())]));
    outputs(&mut session);

    // Missed events arrive before the reply to the queued request.
    let bytes = [
        reply(xid::AUTH, 0, 0),
        event(EventKind::NodeDeleted, "/a", -1),
        reply(xid::SET_WATCHES, 7, 0),
        reply(5, 7, 0),
    ];
    session.receive(&bytes.concat(), 5);
    assert_eq!(
        outputs(&mut session),
        [
            told(&[10], EventKind::NodeDeleted, "/a", -1),
            answered(6, 7, 0)
        ]
    );
}

#[test]
fn a_refused_credential_ends_the_session() {
    let mut session = attached();
    session.submit(&get("/a", false), 1, None, 0);
    session.submit(&auth("bob:pw"), 2, None, 0);
    session.receive(&reply(xid::AUTH, 0, -115), 1);
    assert_eq!(
        outputs(&mut session)[..3],
        [
            answered(2, 0, -115),
            lost(1, NoReplyReason::AuthFailed),
            Output::State(SessionState::AuthFailed)
        ]
    );
}

fn sasl_reply(xid: i32, err: i32, token: Option<&'static [u8]>) -> Vec<u8> {
    framed(|to| {
        ReplyHeader { xid, zxid: 0, err }.write(to);
        let token = token.map(Into::into);
        SaslRequest { token }.write(to);
    })
}

fn proof(token: &'static [u8]) -> Request<'static> {
    let token = Some(token.into());
    Request::Sasl(SaslRequest { token })
}

/// Returns a session that has completed its handshake and must now log in.
fn challenged() -> Session<u32> {
    let mut session = session();
    session.log_in("bob");
    session.connected(0);
    sent(&mut session);
    session.receive(&hello(TIMEOUT_MS as i32, SESSION), 0);
    assert_eq!(session.poll_challenge(), Some(SaslChallenge::Begin));
    session
}

#[test]
fn nothing_is_asked_before_the_login_is_done() {
    let mut session = challenged();
    session.submit(&get("/a", true), 1, Some(10), 0);
    session.send_sasl_token(Vec::new(), 0);
    assert_eq!(sent(&mut session), [(2, proof(b""))]);
    session.receive(&sasl_reply(2, 0, Some(b"nonce")), 1);
    let nonce = SaslChallenge::Token(Some(b"nonce".to_vec()));
    assert_eq!(session.poll_challenge(), Some(nonce));
    session.send_sasl_token(b"answer".to_vec(), 1);
    assert_eq!(sent(&mut session), [(3, proof(b"answer"))]);
    assert_eq!(outputs(&mut session), []);
    session.receive(&sasl_reply(3, 0, None), 2);
    assert_eq!(session.poll_challenge(), Some(SaslChallenge::Token(None)));
    session.complete_sasl(2);
    let connected = Output::State(SessionState::Connected);
    assert_eq!(outputs(&mut session), [connected]);
    assert_eq!(sent(&mut session).len(), 1, "what waited");

    // The next connection repeats the login, and restores watches only afterwards.
    session.receive(&reply(1, 5, 0), 3);
    session.disconnected("gone");
    session.connected(4);
    sent(&mut session);
    session.receive(&hello(TIMEOUT_MS as i32, SESSION), 5);
    assert_eq!(session.poll_challenge(), Some(SaslChallenge::Begin));
    assert_eq!(sent(&mut session), []);
    session.complete_sasl(6);
    let requests = sent(&mut session);
    assert!(
        matches!(&requests[..], [(_, Request::SetWatches(_))]),
        "{requests:?}"
    );
}

#[test]
fn a_rejected_login_ends_the_session_and_names_the_user() {
    let refused = |session: &mut Session<u32>| {
        assert_eq!(session.state(), SessionState::AuthFailed);
        session.refused().unwrap_or_default().to_owned()
    };
    let mut by_server = challenged();
    by_server.send_sasl_token(Vec::new(), 0);
    by_server.receive(&sasl_reply(1, -115, None), 1);
    let why = refused(&mut by_server);
    assert!(
        why.contains("bob") && why.contains("server rejected"),
        "{why}"
    );
    let mut here = challenged();
    here.fail_sasl("no ticket");
    assert_eq!(refused(&mut here), "bob: no ticket");
}

#[test]
fn a_stalled_login_closes_the_connection() {
    let mut session = challenged();
    assert_eq!(session.poll_timeout(), Some(3_000));
    session.handle_timeout(3_000);
    let outputs = outputs(&mut session);
    assert!(
        matches!(&outputs[..], [Output::Disconnect { .. }]),
        "{outputs:?}"
    );
    session.send_sasl_token(b"late".to_vec(), 3_001);
    assert!(!session.has_bytes());
}

#[test]
fn a_tls_port_is_recognised_by_its_alert() {
    let mut session = session();
    session.connected(0);
    session.receive(&[0x15, 3, 3, 0, 2, 2, 80], 1);
    let reason = "the server expects TLS on this port".to_owned();
    assert_eq!(outputs(&mut session), [Output::Disconnect { reason }]);
}

#[test]
fn close_is_the_last_request() {
    let mut session = attached();
    session.submit(&get("/a", false), 1, None, 0);
    session.close(Some(2), 0);
    session.submit(&get("/b", false), 3, None, 0);
    assert_eq!(outputs(&mut session), [lost(3, NoReplyReason::Closed)]);
    session.receive(&[reply(1, 5, 0), reply(2, 6, 0)].concat(), 1);
    assert_eq!(
        outputs(&mut session)[..3],
        [
            answered(1, 5, 0),
            answered(2, 6, 0),
            Output::State(SessionState::Closed)
        ]
    );
}

#[test]
fn close_without_a_connection_ends_the_session_here() {
    let mut session = attached();
    session.disconnected("gone");
    outputs(&mut session);
    session.close(Some(1), 1);
    assert_eq!(
        outputs(&mut session)[..2],
        [
            lost(1, NoReplyReason::Closed),
            Output::State(SessionState::Closed)
        ]
    );
}

#[test]
fn a_removed_watcher_gets_no_events_and_is_not_registered_again() {
    let mut session = attached();
    session.submit(&get("/a", true), 1, Some(10), 0);
    session.receive(&reply(1, 5, 0), 1);
    session.forget(10);
    outputs(&mut session);
    session.receive(&event(EventKind::NodeDeleted, "/a", 6), 2);
    assert_eq!(outputs(&mut session), []);
    session.disconnected("gone");
    session.connected(3);
    frames(&mut session);
    session.receive(&hello(9_000, SESSION), 4);
    assert!(!session.has_bytes());
}

#[test]
fn data_that_is_null_stays_null_on_the_way() {
    let mut session = attached();
    let set = Request::SetData(SetDataRequest {
        path: Some("/a".into()),
        data: None,
        version: -1,
    });
    session.submit(&set, 1, None, 0);
    assert_eq!(sent(&mut session), [(1, set)]);
}

#[test]
fn what_is_printed_has_no_password() {
    let mut session = attached();
    session.submit(&auth("ann"), 1, None, 0);
    let shown = format!("{session:?}");
    let id = format!("{SESSION:x}");
    assert!(
        shown.contains(&id) && !shown.contains("97, 110, 110"),
        "{shown}"
    );
}

#[test]
fn a_multi_of_a_session_that_has_moved_ends_the_connection() {
    for (code, stays_connected) in [(ErrorCode::NoNode, true), (ErrorCode::SessionMoved, false)] {
        let mut session = attached();
        session.submit(&Request::Multi(Default::default()), 1, None, 0);
        let xid = RequestHeader::from_bytes(&frames(&mut session)[0])
            .unwrap()
            .xid;
        let (zxid, err) = (1, code.code());
        let answer = framed(|to| {
            ReplyHeader { xid, zxid, err: 0 }.write(to);
            MultiHeader {
                op: -1,
                done: false,
                err,
            }
            .write(to);
        });
        session.receive(&answer, 0);
        assert_eq!(session.state().is_connected(), stays_connected, "{code:?}");
    }
}

fn administrator() -> Session<u32> {
    let mut session = session();
    session.rights.secret = Some(zooid_proto::admin::AdminSecret::new([3; 16]));
    session
}

/// Returns the header of the only outgoing request.
fn only_request(session: &mut Session<u32>, op: OpCode) -> RequestHeader {
    let [frame] = &frames(session)[..] else {
        panic!("expected one request, {op:?}");
    };
    let header = RequestHeader::from_bytes(frame).unwrap();
    assert_eq!(header.op, op.code());
    header
}

/// Connects to a server that answers `whoAmI` with a super user of this name, or with an error.
fn connect_as(session: &mut Session<u32>, user: Result<&str, ErrorCode>, now_ms: u64) {
    use zooid_proto::client::WhoAmIResponse;
    session.disconnected("test");
    outputs(session);
    session.connected(now_ms);
    frames(session);
    session.receive(&hello(TIMEOUT_MS as i32, SESSION), now_ms);
    let xid = only_request(session, OpCode::WhoAmI).xid;
    let response = framed(|to| {
        let err = user.err().map_or(0, ErrorCode::code);
        ReplyHeader { xid, zxid: 99, err }.write(to);
        if let Ok(user) = user {
            let (scheme, user) = (Some("super".into()), Some(user.into()));
            let infos = Some(vec![zooid_proto::client::ClientInfo { scheme, user }]);
            WhoAmIResponse { infos }.write(to);
        }
    });
    session.receive(&response, now_ms);
}

#[test]
fn a_new_session_without_the_requested_rights_is_closed() {
    let mut session = administrator();
    connect_as(&mut session, Ok(""), 0);
    let close = only_request(&mut session, OpCode::CloseSession);
    session.receive(&reply(close.xid, 1, 0), 0);
    let reason = administrator::IGNORES_SECRET.to_owned();
    assert_eq!(outputs(&mut session), [Output::Disconnect { reason }]);
    assert_eq!(session.credentials().id, 0);
}

#[test]
fn a_server_that_ignores_the_secret_does_not_postpone_expiry() {
    let mut session = administrator();
    connect_as(&mut session, Ok("admin:a"), 0);
    connect_as(&mut session, Ok(""), TIMEOUT_MS);
    assert_eq!(session.state(), SessionState::Disconnected);
    assert_eq!(session.poll_timeout(), Some(TIMEOUT_MS * 4 / 3));
}

#[test]
fn only_a_change_of_rights_removes_watches() {
    let mut session = administrator();
    connect_as(&mut session, Ok("admin:a"), 0);
    for (id, (user, is_change)) in (0..).zip([
        ("admin:a", false),
        ("", true),
        ("", false),
        ("admin:a", true),
    ]) {
        session.watches.add(WatchTableKind::Child, "/a".into(), id);
        session.rights.need = RightsNeed::Optional;
        connect_as(&mut session, Ok(user), 0);
        let is_reported = matches!(&outputs(&mut session)[0], Output::Event { event, .. } if event.kind.is_removal());
        assert_eq!(
            (is_reported, session.is_watching(id)),
            (is_change, !is_change)
        );
        assert_eq!(session.rights.need == RightsNeed::Optional, user.is_empty());
        // Restored watches must still report what happened before the verification.
        assert_eq!(session.last_zxid(), 0);
    }
}

#[test]
fn a_server_that_rejects_the_verification_gets_no_secret() {
    for error in [
        ErrorCode::Unimplemented,
        ErrorCode::SessionClosedRequireSaslAuth,
    ] {
        let mut session = administrator();
        session.rights.need = RightsNeed::Optional;
        connect_as(&mut session, Err(error), 0);
        outputs(&mut session);
        session.connected(0);
        assert!(!frames(&mut session)[0].ends_with(&[3; 16]));
        greet(&mut session, 0);
        assert!(session.rights.are_missing());
    }
}

#[test]
fn a_denial_makes_only_a_former_administrator_wait() {
    let denial = ErrorCode::NoAuth.code();
    let result = |code: i32| {
        [
            &[0xff, 0xff, 0xff, 0xff, 0][..],
            &code.to_be_bytes(),
            &code.to_be_bytes(),
        ]
        .concat()
    };
    let multi = [result(0), result(denial)].concat();
    for (first_user, waits) in [("admin:a", true), ("", false)] {
        let mut session = administrator();
        session.rights.waits_if_denied = Some(std::sync::Arc::default());
        for user in [first_user, ""] {
            session.rights.need = RightsNeed::Optional;
            connect_as(&mut session, Ok(user), 0);
        }
        let mut is_dropped = |op: OpCode, err, body| {
            let request = session.next_pending(op.code(), None, None);
            session.rights.check_reply(&request, err, body).is_err()
        };
        assert!(!is_dropped(OpCode::GetData, 0, &multi));
        assert_eq!(is_dropped(OpCode::Multi, 0, &multi), waits);
        assert_eq!(is_dropped(OpCode::GetData, denial, &[]), waits);
        assert_eq!(session.rights.need == RightsNeed::Required, waits);
    }
}

#[test]
fn an_expected_denial_reaches_its_caller() {
    let mut session = administrator();
    session.rights.waits_if_denied = Some(administrator::DenialWait::new(true).into());
    session.rights.need = RightsNeed::Optional;
    let (path, watch) = (Some("/a".into()), false);
    let request = Request::GetData(GetDataRequest { path, watch });
    for (is_queued, is_expected) in [(true, true), (false, true), (false, false)] {
        session.submit(&request, 1, None, 0);
        if is_expected {
            session.expect_denial();
        }
        if is_queued {
            connect_as(&mut session, Ok(""), 0);
        }
        let xid = only_request(&mut session, OpCode::GetData).xid;
        session.receive(&reply(xid, 1, ErrorCode::NoAuth.code()), 0);
        assert_eq!(session.state().is_connected(), is_expected);
    }
}

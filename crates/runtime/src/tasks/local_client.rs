//! Submits requests on the operator's behalf. They use an in-process client connection, so they are
//! validated, logged and answered like any other request.

use crate::Server;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use tokio::sync::Notify;
use zooid_node::auth::administrator_ids;
use zooid_node::{Conn, ConnHandle, ConnWaker, DriverAction, Submission};
use zooid_proto::client::{ConnectRequest, MultiHeader, MultiRequest, ReplyHeader, RequestHeader};
use zooid_proto::records::Id;
use zooid_proto::{ErrorCode, Jute, OpCode, Reader, Writer};

/// The session timeout. The session is normally closed right after the reply.
const SESSION_TIMEOUT_MS: i32 = 10_000;

/// The xid of the request.
const XID: i32 = 1;

/// How often a local session is taken over if its client keeps reconnecting.
const MAX_CLOSE_ATTEMPTS: usize = 3;

pub(crate) struct Waker(pub(crate) Arc<Notify>);

impl ConnWaker for Waker {
    fn wake(&self) {
        self.0.notify_one();
    }
}

/// Submits a write or a reconfiguration. The error is the name of the reply's error code.
pub async fn submit_request<'a>(
    server: &Arc<Server>,
    op: OpCode,
    request: &impl Jute<'a>,
) -> Result<(), String> {
    let session = (0, &[0; 16], SESSION_TIMEOUT_MS);
    let input = frames(session, Some((op, &|to| request.write(to))));
    let output = run_connection(server, connect(server), input, Vec::new()).await;
    result(answer(&output, XID))
}

/// Submits a multi with a further identity. Returns the first error of its operations, or `None` without a reply.
pub(crate) async fn submit_multi(
    server: &Server,
    id: Id<'static>,
    request: &MultiRequest<'_>,
) -> Option<ErrorCode> {
    let input = frames(
        (0, &[0; 16], SESSION_TIMEOUT_MS),
        Some((OpCode::Multi, &|to| request.write(to))),
    );
    let output = run_connection(server, connect_as(server, Some(id)), input, Vec::new()).await;
    let (mut code, mut results) = reply_to(&output, XID)?;
    // In a failed multi, every result is an error code.
    while code == 0 && MultiHeader::read(&mut results).is_ok_and(|it| it.op == -1 && !it.done) {
        code = results.i32().ok()?;
    }
    ErrorCode::from_i32(code)
}

/// Like [`end_session`], with retries. Returns whether the session existed.
pub async fn close_session(server: &Arc<Server>, id: i64) -> Result<bool, String> {
    let mut result = Ok(false);
    for _ in 0..MAX_CLOSE_ATTEMPTS {
        let Some(session) = server.shared.sessions.get(id) else {
            break;
        };
        match end_session(server, id, session.timeout_ms()).await {
            Ok(()) => return Ok(true),
            Err(why) => result = Err(why),
        }
    }
    result
}

/// Closes a client's session. A local one is resumed and then closed, as its client would do.
pub async fn end_session(server: &Arc<Server>, id: i64, timeout_ms: i32) -> Result<(), String> {
    let (mut conn, notify) = connect(server);
    let known = server.shared.sessions.get(id);
    let Some(session) = known.filter(|session| !session.is_local()) else {
        let input = frames((id, &server.shared.session_password(id), timeout_ms), None);
        let output = run_connection(server, (conn, notify), input, Vec::new()).await;
        return result(answer(&output, XID + 1));
    };
    let close = Submission::close_session(&mut conn, session, server.clock.now());
    let output = run_connection(server, (conn, notify), Vec::new(), vec![close]).await;
    // The reply is the only frame.
    let reply = output
        .get(4..)
        .and_then(|frame| ReplyHeader::from_bytes(frame).ok());
    result(reply.map(|reply| reply.err))
}

fn result(code: Option<i32>) -> Result<(), String> {
    match code {
        Some(0) => Ok(()),
        Some(code) => {
            Err(ErrorCode::from_i32(code).map_or(code.to_string(), |code| code.name().to_owned()))
        }
        None => Err("the server is not serving requests".to_owned()),
    }
}

/// Returns a new connection, and what the core notifies when it has output for it.
fn connect(server: &Server) -> (Conn, Arc<Notify>) {
    connect_as(server, None)
}

fn connect_as(server: &Server, id: Option<Id<'static>>) -> (Conn, Arc<Notify>) {
    let notify = Arc::new(Notify::new());
    let peer = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let shared = &server.shared;
    let wake = Box::new(Waker(notify.clone()));
    let handle = ConnHandle::new(shared.next_conn(), peer, server.clock.now().wall_ms, wake);
    handle.add_identities(
        administrator_ids(&shared.settings())
            .into_iter()
            .chain(id)
            .collect(),
    );
    let handle = Arc::new(handle);
    shared.handles.write().insert(handle.id, handle.clone());
    (Conn::new(shared.clone(), handle), notify)
}

/// Submits `submit`, feeds `input` to a connection, and returns all its output until it closes.
async fn run_connection(
    server: &Server,
    (mut conn, notify): (Conn, Arc<Notify>),
    mut input: Vec<u8>,
    mut submit: Vec<Submission>,
) -> Vec<u8> {
    let mut output = Vec::new();
    loop {
        let progress = conn.handle_input(&input, server.clock.now(), &mut output, &mut submit);
        progress.woken.iter().for_each(|handle| handle.wake());
        server.submit(&mut submit);
        input.drain(..progress.consumed);
        match progress.next {
            DriverAction::Again => {}
            DriverAction::More | DriverAction::Wait => notify.notified().await,
            // `closeSession` was answered, or the connection was closed earlier.
            _ => break,
        }
    }
    output
}

/// A request without its header.
type RequestBodyWriter<'b> = &'b dyn Fn(&mut Writer<'_>);

/// Encodes the whole conversation: the handshake, the request and `closeSession`.
fn frames(
    (session_id, password, timeout_ms): (i64, &[u8; 16], i32),
    request: Option<(OpCode, RequestBodyWriter<'_>)>,
) -> Vec<u8> {
    let mut all = Vec::new();
    let mut frame = |write: &dyn Fn(&mut Writer<'_>)| {
        let mut one = Vec::new();
        write(&mut Writer::for_network(&mut one));
        all.extend((one.len() as u32).to_be_bytes());
        all.extend(one);
    };
    frame(&|to| {
        let hello = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: 0,
            timeout_ms,
            session_id,
            password: Some(password[..].into()),
            read_only: Some(false),
        };
        hello.write(to);
    });
    if let Some((op, request)) = request {
        frame(&|to| {
            RequestHeader {
                xid: XID,
                op: op.code(),
            }
            .write(to);
            request(to);
        });
    }
    frame(&|to| {
        RequestHeader {
            xid: XID + 1,
            op: OpCode::CloseSession.code(),
        }
        .write(to);
    });
    all
}

fn answer(output: &[u8], xid: i32) -> Option<i32> {
    Some(reply_to(output, xid)?.0)
}

/// Returns the error code and the body of the reply to `xid`, skipping the handshake response.
fn reply_to(mut output: &[u8], xid: i32) -> Option<(i32, Reader<'_>)> {
    let mut replies = 0;
    while let Some((length, rest)) = output.split_first_chunk::<4>() {
        let frame = rest.get(..u32::from_be_bytes(*length) as usize)?;
        output = &rest[frame.len()..];
        replies += 1;
        let mut from = Reader::new(frame);
        if replies > 1
            && let Ok(header) = ReplyHeader::read(&mut from)
            && header.xid == xid
        {
            return Some((header.err, from));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reply_is_found_by_its_xid() {
        let reply = |xid: i32, err: i32| {
            let mut bytes = vec![0, 0, 0, 16];
            ReplyHeader { xid, zxid: 1, err }.write(&mut Writer::for_network(&mut bytes));
            bytes
        };
        // This handshake response looks like a reply to the request.
        let hello = reply(XID, 0);
        assert_eq!(answer(&hello, XID), None);
        assert_eq!(answer(&[hello.clone(), reply(-1, 0)].concat(), XID), None);
        let all = [hello, reply(XID, -102), reply(XID + 1, 0)].concat();
        assert_eq!(answer(&all, XID), Some(-102));
        assert_eq!(answer(&all[..30], XID), None);
    }
}

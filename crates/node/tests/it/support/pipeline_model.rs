//! A reference model for sessions that pipeline reads and writes on the children of `/p`.
//!
//! It orders all writes by the zxids of their replies, and derives from that order the exact
//! replies and events that each session must receive.

use std::collections::{BTreeMap, BTreeSet};
use zooid_proto::client::{
    CreateRequest, DeleteRequest, ExistsRequest, GetChildrenRequest, GetChildrenResponse,
    GetDataRequest, GetDataResponse, ReplyHeader, SetDataRequest, WatcherEvent, event, xid,
};
use zooid_proto::ops::Request;
use zooid_proto::random::SplitMix64;
use zooid_proto::records::{Acl, Stat};
use zooid_proto::{ErrorCode, Jute, Reader};

pub(crate) const PARENT: &str = "/p";

/// The data and the `mzxid` of each node, by path.
type Nodes = BTreeMap<String, (Vec<u8>, i64)>;

/// The kind and the path of an event.
type Event = (i32, String);

/// The requests of one session, and the frames that it received, without their lengths.
#[derive(Default)]
pub(crate) struct SessionHistory {
    pub requests: Vec<Request<'static>>,
    pub frames: Vec<Vec<u8>>,
}

/// Returns a pipeline of up to 30 requests. Some values are too large for a queued read.
pub(crate) fn random_pipeline(random: &mut SplitMix64) -> Vec<Request<'static>> {
    let write_percent = [10, 30, 60][random.below(3) as usize];
    let count = 1 + random.below(30);
    let request = |_| {
        let path = Some(format!("{PARENT}/k{}", random.below(3)).into());
        let copies = if random.below(40) == 0 { 3000 } else { 1 };
        let data = Some(random.next_u64().to_be_bytes().repeat(copies).into());
        let (watch, version) = (random.below(2) == 0, -1);
        match (random.below(100) < write_percent, random.below(4)) {
            (true, 0) => Request::Create(CreateRequest {
                path,
                data,
                acl: Some(vec![Acl::new(31, "world", "anyone")]),
                flags: 0,
            }),
            (true, 1) => Request::Delete(DeleteRequest { path, version }),
            (true, _) => Request::SetData(SetDataRequest {
                path,
                data,
                version,
            }),
            (false, 0) => Request::Exists(ExistsRequest { path, watch }),
            (false, 1) => Request::GetChildren(GetChildrenRequest {
                path: Some(PARENT.into()),
                watch,
            }),
            (false, _) => Request::GetData(GetDataRequest { path, watch }),
        }
    };
    (0..count).map(request).collect()
}

/// The outcome of a write.
struct Transaction {
    err: ErrorCode,
    events: Vec<Event>,
    after: Nodes,
}

struct Reply<'h> {
    request: &'h Request<'static>,
    header: ReplyHeader,
    body: &'h [u8],
    /// The events between the previous reply and this one.
    events: Vec<Event>,
}

/// Checks complete histories, in which every request is answered.
pub(crate) fn check(histories: &[SessionHistory]) {
    let sessions: Vec<_> = histories.iter().map(parse).collect();
    let replies = sessions.iter().flat_map(|(replies, _)| replies);
    let mut writes: Vec<_> = replies.filter(|reply| is_write(reply.request)).collect();
    writes.sort_by_key(|reply| reply.header.zxid);
    let (mut nodes, mut log) = (Nodes::new(), BTreeMap::new());
    for write in writes {
        let zxid = write.header.zxid;
        let (err, events) = apply(&mut nodes, write.request, zxid);
        let after = nodes.clone();
        let earlier = log.insert(zxid, Transaction { err, events, after });
        assert!(earlier.is_none(), "two writes have the zxid {zxid:#x}");
    }
    for (replies, last_events) in &sessions {
        check_session(&log, replies, last_events);
    }
}

fn is_write(request: &Request<'_>) -> bool {
    use Request::{Create, Delete, SetData};
    matches!(request, Create(_) | Delete(_) | SetData(_))
}

/// Pairs replies with requests. Also returns the events after the last reply.
fn parse(history: &SessionHistory) -> (Vec<Reply<'_>>, Vec<Event>) {
    let (mut replies, mut events) = (Vec::new(), Vec::new());
    for frame in &history.frames {
        let mut from = Reader::new(frame);
        let header = ReplyHeader::read(&mut from).expect("a header");
        if header.xid == xid::NOTIFICATION {
            let event = WatcherEvent::read(&mut from).expect("an event");
            events.push((event.kind, event.path.expect("a path").into_owned()));
        } else if header.xid != xid::PING {
            replies.push(Reply {
                request: &history.requests[replies.len()],
                header,
                body: from.rest(),
                events: std::mem::take(&mut events),
            });
        }
    }
    assert_eq!(replies.len(), history.requests.len(), "number of replies");
    (replies, events)
}

fn apply(nodes: &mut Nodes, request: &Request<'_>, zxid: i64) -> (ErrorCode, Vec<Event>) {
    let (kind, path, data) = match request {
        Request::Create(r) => (event::CREATED, &r.path, r.data.as_deref()),
        Request::SetData(r) => (event::DATA_CHANGED, &r.path, r.data.as_deref()),
        Request::Delete(r) => (event::DELETED, &r.path, None),
        other => panic!("{other:?} is not a write"),
    };
    let path = path.as_deref().expect("a path").to_owned();
    match (kind == event::CREATED, nodes.contains_key(&path)) {
        (true, true) => return (ErrorCode::NodeExists, Vec::new()),
        (false, false) => return (ErrorCode::NoNode, Vec::new()),
        _ => {}
    }
    match data {
        Some(data) => nodes.insert(path.clone(), (data.to_vec(), zxid)),
        None => nodes.remove(&path),
    };
    let mut events = vec![(kind, path)];
    if kind != event::DATA_CHANGED {
        events.push((event::CHILDREN_CHANGED, PARENT.to_owned()));
    }
    (ErrorCode::Ok, events)
}

fn check_session(log: &BTreeMap<i64, Transaction>, replies: &[Reply<'_>], last_events: &[Event]) {
    let (mut watched, mut seen_zxid, empty) = (BTreeSet::new(), 0, Nodes::new());
    let fire = |watched: &mut BTreeSet<String>, after: i64, upto: i64| -> Vec<Event> {
        let transactions = log.range(after + 1..upto + 1);
        let events = transactions.flat_map(|(_, transaction)| &transaction.events);
        events
            .filter(|(_, path)| watched.remove(path))
            .cloned()
            .collect()
    };
    for (number, reply) in replies.iter().enumerate() {
        let zxid = reply.header.zxid;
        // A write is later than every state that the session has read, so no read saw it early.
        let min_zxid = seen_zxid + i64::from(is_write(reply.request));
        assert!(zxid >= min_zxid, "reply {number} is out of order");
        let events = fire(&mut watched, seen_zxid, zxid);
        assert_eq!(reply.events, events, "events before reply {number}");
        seen_zxid = zxid;
        let last = log.range(..=zxid).next_back().map(|(_, last)| last);
        let err = match is_write(reply.request) {
            true => log[&zxid].err,
            false => check_read(reply, last.map_or(&empty, |it| &it.after), &mut watched),
        };
        assert_eq!(reply.header.err, err.code(), "error of reply {number}");
    }
    assert_eq!(last_events, fire(&mut watched, seen_zxid, i64::MAX - 1));
}

/// Checks the body of a reply, registers its watch, and returns the expected error.
fn check_read(reply: &Reply<'_>, nodes: &Nodes, watched: &mut BTreeSet<String>) -> ErrorCode {
    let (path, watch) = match reply.request {
        Request::Exists(r) => (&r.path, r.watch),
        Request::GetData(r) => (&r.path, r.watch),
        Request::GetChildren(r) => (&r.path, r.watch),
        other => panic!("{other:?} is not a read"),
    };
    let path = path.as_deref().expect("a path");
    let node = nodes.get(path);
    if watch && (node.is_some() || !matches!(reply.request, Request::GetData(_))) {
        watched.insert(path.to_owned());
    }
    match (reply.request, node) {
        (Request::GetChildren(_), _) => {
            let listing = GetChildrenResponse::from_bytes(reply.body).expect("a listing");
            let names = listing.children.into_iter().flatten().flatten();
            let paths: BTreeSet<String> = names.map(|name| format!("{PARENT}/{name}")).collect();
            assert_eq!(paths, nodes.keys().cloned().collect());
        }
        (_, None) => return ErrorCode::NoNode,
        (Request::Exists(_), Some((_, mzxid))) => {
            assert_eq!(Stat::from_bytes(reply.body).expect("a stat").mzxid, *mzxid);
        }
        (_, Some((data, mzxid))) => {
            let found = GetDataResponse::from_bytes(reply.body).expect("data");
            assert_eq!(found.stat.mzxid, *mzxid);
            assert!(found.data.as_deref() == Some(data), "data of {path}");
        }
    }
    ErrorCode::Ok
}

//! Turns write requests and their outcomes into audit lines.

use crate::access::audit::AuditEntry;
use crate::access::audit::Auditor;
use crate::access::audit::Operation;
use crate::access::audit::Outcome;
use crate::access::audit::format_acl;
use crate::access::audit::type_name;
use crate::access::auth::is_credential;
use crate::conn::WriteRequest;
use crate::protocol::keeper_multi::{self, Form};
use crate::protocol::multi;
use crate::state::shared::ServerState;
use std::collections::BTreeMap;
use zooid_proto::client::{CreateRequest, MultiOp, MultiRequest, ReconfigRequest};
use zooid_proto::leadership::{TransferAnswer, TransferRequest};
use zooid_proto::ops::Request;
use zooid_proto::txn::{Txn, kind};
use zooid_proto::{ErrorCode, Jute, OpCode, Reader, Writer};
use zooid_tree::TxnResult;

/// Returns whether a write is audited, and the error to reject it with if it must not start.
#[inline]
pub(crate) fn admission(shared: &ServerState, request: &WriteRequest) -> (bool, Option<ErrorCode>) {
    match shared.auditor.get() {
        // The first identity is the address, and most clients have no other.
        None => (
            request.ids.iter().skip(1).any(is_credential) && Operation::of(request.op).is_some(),
            None,
        ),
        Some(auditor) => audited_admission(&**auditor, request.op),
    }
}

fn audited_admission(auditor: &dyn Auditor, op: OpCode) -> (bool, Option<ErrorCode>) {
    if Operation::of(op).is_none() {
        return (false, None);
    }
    // `ThrottledOp` tells the client that nothing was executed and that it may retry.
    let refused = (!auditor.admits()).then_some(ErrorCode::ThrottledOp);
    (true, refused)
}

/// Requests of up to this many bytes are retained unmodified until they are answered.
pub(crate) const MAX_RETAINED_BYTES: usize = 1024;

/// Copies the part of a request that logging needs: everything but the node data if the request is
/// audited, otherwise a prefix that contains the path. A multi with Keeper's extensions always keeps
/// its operations, because its reply depends on them.
pub(crate) fn copy(op: OpCode, body: &[u8], is_audited: bool) -> Vec<u8> {
    if let Some(form) = Form::of(op, body) {
        return keeper_multi::without_data(form, body);
    }
    match is_audited {
        true => without_data(op, body),
        false => body[..body.len().min(MAX_RETAINED_BYTES)].to_vec(),
    }
}

/// Copies a request without its node data, which is never logged and may be large.
fn without_data(op: OpCode, body: &[u8]) -> Vec<u8> {
    if op == OpCode::Multi {
        return creates(body);
    }
    let end = |from: usize| {
        let length = i32::from_be_bytes(*body.get(from..)?.first_chunk()?);
        let end = (from + 4).checked_add(usize::try_from(length).unwrap_or(0))?;
        (end <= body.len()).then_some(end)
    };
    // Both setData and create requests start with the path, followed by the data.
    let has_data = op == OpCode::SetData || Operation::of(op) == Some(Operation::Create);
    let ends = (has_data.then(|| end(0)).flatten()).and_then(|path| Some((path, end(path)?)));
    match ends {
        Some((path, data)) => [&body[..path], &[0; 4], &body[data..]].concat(),
        None => body.to_vec(),
    }
}

/// Reduces a multi to its creates, because only the request records their create modes.
fn creates(body: &[u8]) -> Vec<u8> {
    let mut ops = Vec::new();
    // A malformed multi fails, so its create modes are never needed.
    let _ = MultiRequest::read_each(&mut Reader::of_request(body), |part| -> Option<()> {
        if let MultiOp::Create(r) | MultiOp::Create2(r) | MultiOp::CreateContainer(r) = part {
            ops.push(MultiOp::Create(CreateRequest {
                data: None,
                acl: Some(Vec::new()),
                ..r
            }));
        }
        None
    });
    let mut short = Vec::new();
    MultiRequest { ops }.write(&mut Writer::for_network(&mut short));
    short
}

/// Records the result of a write in the audit log.
pub(crate) fn answered(
    request: &WriteRequest,
    auditor: &dyn Auditor,
    txn: &Txn<'_>,
    applied: &TxnResult<'_>,
) {
    let Some(operation) = Operation::of(request.op) else {
        return;
    };
    let is_part_wrong = |part: &TxnResult<'_>| part.kind == kind::ERROR || part.err != 0;
    let has_failed = match txn {
        Txn::Error { .. } => true,
        Txn::Multi(_) => applied.multi.iter().any(is_part_wrong),
        _ => applied.err != 0,
    };
    let line = AuditEntry {
        session: Some(request.session.id),
        client: Some((&request.ids, request.handle.peer.ip())),
        ..AuditEntry::for_server(
            operation,
            match has_failed {
                true => Outcome::Failure,
                false => Outcome::Success,
            },
        )
    };
    match txn {
        Txn::Multi(_) if !has_failed => {
            let parts = applied.multi.iter().filter_map(|part| {
                let operation = OpCode::from_i32(part.kind).and_then(Operation::of)?;
                Some((operation, part.path?))
            });
            each_part(&request.body, parts, line, &mut |line| auditor.note(line));
        }
        Txn::Error { err } if is_transfer(request) => {
            // The reply precedes the election, so the result of an accepted request is not known.
            let outcome = match ErrorCode::from_i32(*err).and_then(TransferAnswer::from_code) {
                Some(TransferAnswer::Started) => Outcome::Invoked,
                Some(TransferAnswer::AlreadyLeader) => Outcome::Success,
                _ => Outcome::Failure,
            };
            auditor.note_extension("transferLeader", &AuditEntry { outcome, ..line });
        }
        _ if matches!(operation, Operation::Multi | Operation::Reconfig) => auditor.note(&line),
        // The transaction has all the logged fields, so the request is not decoded again.
        _ if !has_failed && matches!(operation, Operation::SetData | Operation::Delete) => {
            auditor.note(&AuditEntry {
                path: applied.path,
                ..line
            });
        }
        _ => requested(request.op, &request.body, applied.path, line, auditor),
    }
}

fn is_transfer(request: &WriteRequest) -> bool {
    request.op == OpCode::Reconfig
        && ReconfigRequest::read(&mut Reader::of_request(&request.body))
            .is_ok_and(|reconfig| TransferRequest::from_reconfig(&reconfig).is_some())
}

/// Records a write whose audit entry needs fields that only the request has.
fn requested(
    op: OpCode,
    body: &[u8],
    made: Option<&str>,
    line: AuditEntry<'_>,
    auditor: &dyn Auditor,
) {
    // As in Java, a malformed request produces no entry.
    let Ok(request) = Request::decode(op, body) else {
        return;
    };
    let mut acl = None;
    let (path, flags) = match &request {
        Request::Create(r) | Request::Create2(r) | Request::CreateContainer(r) => {
            (&r.path, Some(r.flags))
        }
        Request::CreateTtl(r) => (&r.path, Some(r.flags)),
        Request::Delete(r) => (&r.path, None),
        Request::SetData(r) => (&r.path, None),
        Request::SetAcl(r) => {
            acl = Some(format_acl(r.acl.as_deref().unwrap_or_default()));
            (&r.path, None)
        }
        _ => return,
    };
    let node_type = flags.and_then(type_name);
    if flags.is_some() && node_type.is_none() {
        return;
    }
    // Use the created path, which includes the sequence number.
    let made = made.filter(|_| flags.is_some() && line.outcome == Outcome::Success);
    auditor.note(&AuditEntry {
        path: made.or(path.as_deref()),
        node_type,
        acl: acl.as_deref(),
        ..line
    });
}

/// Emits one entry for each operation of a successful multi.
fn each_part<'a>(
    body: &[u8],
    parts: impl Iterator<Item = (Operation, &'a str)>,
    line: AuditEntry<'_>,
    put: &mut dyn FnMut(&AuditEntry<'_>),
) {
    let requested = match Form::of(OpCode::Multi, body) {
        Some(_) => keeper_multi::standard_ops(body),
        None => multi::decode(body).unwrap_or_default(),
    };
    // Java looks up the create mode by the requested path and skips TTL creates, so sequential and
    // TTL nodes are logged without a type.
    let mut flags = BTreeMap::new();
    for op in &requested {
        if let MultiOp::Create(r) | MultiOp::Create2(r) | MultiOp::CreateContainer(r) = op {
            flags.entry(r.path.as_deref()).or_insert(r.flags);
        }
    }
    for (operation, path) in parts {
        let is_create = operation == Operation::Create;
        let flags = flags.get(&Some(path)).filter(|_| is_create);
        put(&AuditEntry {
            operation,
            path: Some(path),
            node_type: flags.and_then(|flags| type_name(*flags)),
            ..line
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use zooid_proto::client::SetDataRequest;
    use zooid_proto::records::{Acl, Id, perms};

    fn entry(scheme: &'static str, id: &'static str, perms: i32) -> Acl<'static> {
        Acl {
            perms,
            id: Id {
                scheme: Some(scheme.into()),
                id: Some(id.into()),
            },
        }
    }

    #[test]
    fn a_request_without_its_data_still_decodes() {
        let mut body = Vec::new();
        let request = CreateRequest {
            path: Some("/a".into()),
            data: Some([7; 100].as_slice().into()),
            acl: Some(vec![entry("world", "anyone", perms::ALL)]),
            flags: 2,
        };
        request.write(&mut Writer::for_network(&mut body));
        let short = without_data(OpCode::Create, &body);
        assert_eq!(short.len(), body.len() - 100);
        let Ok(Request::Create(read)) = Request::decode(OpCode::Create, &short) else {
            panic!("it cannot be read");
        };
        assert_eq!((read.path, read.flags), (request.path, 2));
        for length in 0..body.len() {
            without_data(OpCode::Create, &body[..length]);
        }
        assert_eq!(without_data(OpCode::Delete, &body), body);
    }

    #[test]
    fn a_multi_is_kept_without_data_and_its_parts_have_their_types() {
        let create = |path: &'static str, flags| {
            MultiOp::Create2(CreateRequest {
                path: Some(path.into()),
                data: Some([7; 1000].as_slice().into()),
                acl: Some(vec![entry("world", "anyone", perms::ALL)]),
                flags,
            })
        };
        let set = MultiOp::SetData(SetDataRequest {
            path: Some("/a".into()),
            data: Some([7; 1000].as_slice().into()),
            version: -1,
        });
        let ops = vec![create("/a", 1), set, create("/b", 0), create("/a", 0)];
        let mut body = Vec::new();
        MultiRequest { ops }.write(&mut Writer::for_network(&mut body));
        let body = without_data(OpCode::Multi, &body);
        assert!(body.len() < 200, "{}", body.len());
        let done = [
            (Operation::Create, "/a"),
            (Operation::SetData, "/a"),
            (Operation::Create, "/b"),
            (Operation::Create, "/numbered-1"),
        ];
        let line = AuditEntry::for_server(Operation::Multi, Outcome::Success);
        let mut types = Vec::new();
        each_part(&body, done.into_iter(), line, &mut |line| {
            types.push(line.node_type)
        });
        assert_eq!(types, [Some("ephemeral"), None, Some("persistent"), None]);
    }

    #[test]
    fn an_acl_shows_no_hash() {
        let acl = [
            entry("world", "anyone", perms::ALL),
            entry("digest", "bob:Gk3c", perms::READ),
            entry("auth", "", perms::WRITE | perms::ADMIN),
        ];
        assert_eq!(format_acl(&acl), "world:anyone:cdrwadigest:bob:x:rauth::wa");
    }
}

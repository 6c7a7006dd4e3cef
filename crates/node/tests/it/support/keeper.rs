//! Builds Keeper's write requests and decodes their replies.

use zooid_proto::client::{CreateRequest, DeleteRequest, MultiHeader, MultiOp};
use zooid_proto::keeper::{Operation, SubtreeRequest, WriteOp, op, write_multi};
use zooid_proto::records::Acl;
use zooid_proto::{Jute, OpCode, Reader, Str, Writer};

/// An opcode and a body.
pub(crate) type RawRequest = (i32, Vec<u8>);

pub(crate) fn path(text: &str) -> Str<'static> {
    Some(text.to_owned().into())
}

pub(crate) fn single<'a>(op: &impl Operation<'a>) -> RawRequest {
    let mut body = Vec::new();
    op.write(&mut Writer::for_network(&mut body));
    (op.code(), body)
}

pub(crate) fn multi(ops: &[WriteOp<'_>]) -> RawRequest {
    let mut body = Vec::new();
    write_multi(ops, &mut Writer::for_network(&mut body));
    (OpCode::Multi.code(), body)
}

pub(crate) fn node(at: &str, flags: i32) -> CreateRequest<'static> {
    CreateRequest {
        path: path(at),
        data: Some(at.as_bytes().to_vec().into()),
        acl: Some(vec![Acl::new(31, "world", "anyone")]),
        flags,
    }
}

pub(crate) fn create(at: &str, flags: i32) -> WriteOp<'static> {
    WriteOp::Standard(MultiOp::Create(node(at, flags)))
}

pub(crate) fn delete(at: &str) -> WriteOp<'static> {
    let (path, version) = (path(at), -1);
    WriteOp::Standard(MultiOp::Delete(DeleteRequest { path, version }))
}

pub(crate) fn remove_recursive(at: &str, limit: u32) -> WriteOp<'static> {
    let path = path(at);
    WriteOp::RemoveRecursive(SubtreeRequest { path, limit })
}

/// Describes each result in the reply to a multi by its opcode and path, or by its error.
///
/// # Panics
/// If bytes are left over, which ClickHouse does not accept.
pub(crate) fn results(body: &[u8]) -> Vec<String> {
    let from = &mut Reader::new(body);
    let mut results = Vec::new();
    loop {
        let header = MultiHeader::read(from).unwrap();
        if header.done {
            assert_eq!(from.remaining(), 0);
            return results;
        }
        results.push(match header.op {
            -1 => format!("error {}", from.i32().unwrap()),
            code @ (1 | op::CREATE_IF_NOT_EXISTS) => {
                format!("{code} {}", from.str().unwrap().unwrap())
            }
            code @ 5 => from.take(68).map(|_| code.to_string()).unwrap(),
            code => code.to_string(),
        });
    }
}

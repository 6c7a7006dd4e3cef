//! The multi that raises a sequence counter.

use super::keeper::{node, path};
use zooid_proto::client::{CreateRequest, DeleteRequest, MultiHeader, MultiOp};
use zooid_proto::{ErrorCode, Jute, Reader, counter_jump_acl};

/// An ordinary step below `parent`, and a jump to `next`.
pub(crate) fn counter_jump(parent: &str, next: u32) -> [MultiOp<'static>; 4] {
    let child = format!("{parent}/step");
    let delete = MultiOp::Delete(DeleteRequest {
        path: path(&child),
        version: -1,
    });
    let jump = MultiOp::Create(CreateRequest {
        acl: Some(counter_jump_acl(next)),
        ..node(&child, 0)
    });
    let step = MultiOp::Create(node(&child, 0));
    [step, delete.clone(), jump, delete]
}

/// The position and the error of the failed operation in the body of a multi's reply.
pub(crate) fn first_failure(body: &[u8]) -> Option<(usize, ErrorCode)> {
    let from = &mut Reader::new(body);
    for index in 0.. {
        let header = MultiHeader::read(from).unwrap();
        if header.op != -1 || header.done {
            break;
        }
        match ErrorCode::from_i32(from.i32().unwrap()).unwrap() {
            ErrorCode::Ok => {}
            code => return Some((index, code)),
        }
    }
    None
}

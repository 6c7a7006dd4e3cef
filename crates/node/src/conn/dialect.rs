//! Selects a connection's protocol dialect, and maps Keeper's operations to the ordinary ones that
//! determine their route, order and statistics.

use super::Conn;
use crate::keeper::{self, Dialect, multi};
use crate::read::ReadContext;
use crate::reply;
use crate::shared::ServerState;
use zooid_proto::client::{GetDataRequest, GetDataResponse};
use zooid_proto::keeper::op;
use zooid_proto::paging;
use zooid_proto::records::Stat;
use zooid_proto::{ErrorCode, Jute, OpCode, Reader, Writer};

impl Conn {
    /// Returns the operation as which a request is dispatched, and its new body if it is a write
    /// extension. `standard` is the request's operation in ZooKeeper's protocol.
    #[inline(never)]
    pub(super) fn translate(
        &mut self,
        code: i32,
        standard: Option<OpCode>,
        body: &[u8],
    ) -> (Option<OpCode>, Option<Vec<u8>>) {
        if self.dialect == Dialect::Undecided {
            let read = (standard == Some(OpCode::GetData)).then(|| get_data(body));
            let path = read.flatten().and_then(|request| request.path);
            self.dialect = match path.is_some_and(|path| keeper::is_discovery(&path)) {
                true => Dialect::Keeper,
                false => Dialect::ZooKeeper,
            };
            return (standard, None);
        }
        // A connection outlasts a term only if the next leader has the extensions too, so this is
        // what the client was offered.
        let writes = self.shared.has_write_extensions();
        match (standard, code) {
            (Some(OpCode::Multi), _) if writes => (standard, multi::from_multi(body)),
            (_, op::CREATE_IF_NOT_EXISTS | op::REMOVE_RECURSIVE | op::TRY_REMOVE) if writes => {
                (Some(OpCode::Multi), Some(multi::from_single(code, body)))
            }
            // A check that stands alone is a read.
            (Some(OpCode::Check), _) | (_, op::CHECK_NOT_EXISTS | op::CHECK_STAT) => {
                (Some(OpCode::Exists), None)
            }
            (_, op::FILTERED_LIST | op::LIST_WITH_STAT_AND_DATA | paging::LIST_PAGE) => {
                (Some(OpCode::GetChildren2), None)
            }
            (_, op::LIST_RECURSIVE) => (Some(OpCode::GetChildren), None),
            _ => (standard, None),
        }
    }
}

/// Answers a read that differs from ZooKeeper's in this dialect, and returns whether it did. `code`
/// is the opcode on the wire, and `op` what [`Conn::translate`] mapped it to.
#[inline(never)]
pub(super) fn answer_extension(
    (shared, dialect): (&ServerState, Dialect),
    reading: &ReadContext<'_>,
    (op, code): (OpCode, i32),
    (xid, body): (i32, &[u8]),
    out: &mut Vec<u8>,
) -> bool {
    let zxid = reading.tree.last_processed_zxid();
    if op.code() != code {
        reply::reply(out, xid, zxid, |out| reading.extension(code, body, out));
        return true;
    }
    match (dialect, op) {
        (Dialect::Keeper, OpCode::MultiRead) => {
            reply::reply(out, xid, zxid, |out| reading.keeper_multi_read(body, out));
            true
        }
        // A copy of Keeper's tree contains its flags as stored nodes, which must not reach
        // ClickHouse.
        (Dialect::Keeper, OpCode::GetData) => {
            let start = out.len();
            answer_virtual_node(shared, (xid, zxid), body, start, out).is_some()
        }
        _ => false,
    }
}

/// If a getData names a virtual node, replaces the output from `start` on with its reply, and
/// returns whether the read enables the extensions. A virtual node has no ACL and fires no watch.
#[inline(never)]
pub(super) fn answer_virtual_node(
    shared: &ServerState,
    (xid, zxid): (i32, i64),
    body: &[u8],
    start: usize,
    out: &mut Vec<u8>,
) -> Option<bool> {
    let path = get_data(body)?.path?;
    let data = keeper::virtual_node(shared, &path)?;
    let response = GetDataResponse {
        stat: Stat {
            data_length: i32::try_from(data.len()).ok()?,
            ..Stat::default()
        },
        data: Some(data),
    };
    out.truncate(start);
    reply::reply(out, xid, zxid, |out| -> Result<(), ErrorCode> {
        response.write(&mut Writer::for_network(out));
        Ok(())
    });
    Some(keeper::is_discovery(&path) || path == paging::FEATURES)
}

fn get_data(body: &[u8]) -> Option<GetDataRequest<'_>> {
    GetDataRequest::read(&mut Reader::of_request(body)).ok()
}

//! Selects a connection's protocol dialect, and maps Keeper's operations to the ordinary ones that
//! determine their route, order and statistics.

use super::{Conn, FrameResult, ReceiveContext};
use crate::access::subtree_acls::encode_rule_list;
use crate::clients::keeper::{self, Dialect};
use crate::protocol::{keeper_multi, reply};
use crate::read::ReadContext;
use crate::time::ClockReading;
use std::sync::atomic::Ordering;
use zooid_proto::client::{GetDataRequest, GetDataResponse, RequestHeader};
use zooid_proto::keeper::op;
use zooid_proto::node_batch::READ_NODES;
use zooid_proto::node_type::GET_ACL_AND_TYPE;
use zooid_proto::records::Stat;
use zooid_proto::rule_list::RULE_LIST;
use zooid_proto::{ErrorCode, Jute, OpCode, Reader, Writer, paging};

/// The outcome of [`Conn::answer_extension`].
pub(super) enum ExtensionReply {
    /// The request is an ordinary read, and has not been answered.
    NotAnExtension,
    Answered,
    /// The output must be discarded, and the request repeated when bulk replies are allowed.
    Deferred,
}

impl Conn {
    /// Accepts the extensions from a client that does not read the feature flags.
    pub fn enable_extensions(&mut self) {
        self.dialect = Dialect::Extended;
    }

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
            self.handle
                .is_keeper_client
                .store(self.dialect == Dialect::Keeper, Ordering::Relaxed);
            return (standard, None);
        }
        // A connection outlasts a term only if the next leader has the extensions too, so this is
        // what the client was offered.
        let writes = self.shared.has_write_extensions();
        match (standard, code) {
            (Some(OpCode::Multi), _) if writes => (standard, keeper_multi::from_multi(body)),
            (_, op::CREATE_IF_NOT_EXISTS | op::REMOVE_RECURSIVE | op::TRY_REMOVE) if writes => (
                Some(OpCode::Multi),
                Some(keeper_multi::from_single(code, body)),
            ),
            // A check that stands alone is a read.
            (Some(OpCode::Check), _) | (_, op::CHECK_NOT_EXISTS | op::CHECK_STAT) => {
                (Some(OpCode::Exists), None)
            }
            (
                _,
                op::FILTERED_LIST | op::LIST_WITH_STAT_AND_DATA | paging::LIST_PAGE | READ_NODES,
            ) => (Some(OpCode::GetChildren2), None),
            (_, GET_ACL_AND_TYPE) => (Some(OpCode::GetAcl), None),
            (_, op::LIST_RECURSIVE) => (Some(OpCode::GetChildren), None),
            _ => (standard, None),
        }
    }

    /// Rejects a request that exceeds `jute.maxbuffer` but not the announced limit. The connection
    /// stays open, because all tables of a ClickHouse server share its session.
    #[cold]
    pub(super) fn reject_oversized(
        &self,
        header: &RequestHeader,
        length: usize,
        batch: &mut ReceiveContext<'_>,
    ) -> FrameResult {
        if !batch.has_lease {
            return self.await_lease(batch);
        }
        // Replies follow the order of requests.
        if self.unanswered > 0 {
            return FrameResult::Blocked;
        }
        if self.shared.may_log_rejection(batch.now) {
            tracing::warn!(
                peer = %self.handle.peer,
                length,
                limit = self.shared.settings().max_frame_bytes,
                "request rejected: its length exceeds jute.maxbuffer"
            );
        }
        self.touch(batch.now);
        let zxid = self.handle.counters.last_zxid.load(Ordering::Relaxed);
        reply::header(batch.out, header.xid, zxid.max(0), ErrorCode::BadArguments);
        self.sent();
        FrameResult::Done
    }

    /// Answers a read if it differs from ZooKeeper's in this dialect. `code` is the opcode on the
    /// wire, and `op` what [`Conn::translate`] mapped it to.
    #[inline(never)]
    pub(super) fn answer_extension(
        &self,
        reading: &ReadContext<'_>,
        (op, code): (OpCode, i32),
        (xid, body): (i32, &[u8]),
        now: ClockReading,
        out: &mut Vec<u8>,
    ) -> ExtensionReply {
        let zxid = reading.tree.last_processed_zxid();
        let is_keeper = self.dialect == Dialect::Keeper;
        let limit = match is_keeper && !self.defer_bulk_replies {
            true => reading.bulk_reply_budget(body.len()),
            false => reading.reply_budget(),
        };
        let result = match op {
            _ if op.code() != code => reply::reply(out, xid, zxid, |out| {
                reading.extension(code, body, limit, out)
            }),
            OpCode::MultiRead if is_keeper => reply::reply(out, xid, zxid, |out| {
                reading.keeper_multi_read(body, limit, out)
            }),
            // A copy of Keeper's tree contains its flags as stored nodes, which must not reach
            // ClickHouse.
            OpCode::GetData if is_keeper => {
                match self.answer_virtual_node((xid, zxid), body, false, out.len(), out) {
                    Some(_) => ErrorCode::Ok,
                    None => return ExtensionReply::NotAnExtension,
                }
            }
            _ => return ExtensionReply::NotAnExtension,
        };
        // For a check or a page, this error means an invalid argument instead.
        let has_limit = op != OpCode::Exists && code != paging::LIST_PAGE;
        if is_keeper && has_limit && result == ErrorCode::BadArguments {
            if self.defer_bulk_replies {
                return ExtensionReply::Deferred;
            }
            if self.shared.may_log_rejection(now) {
                tracing::warn!(
                    peer = %self.handle.peer,
                    limit,
                    "read rejected: the reply is too large (waitingBytes.all, multiRead.maxResponseBytes)"
                );
            }
        }
        ExtensionReply::Answered
    }

    /// If a getData names a virtual node, replaces the output from `start` on with its reply, and
    /// returns whether the read enables the extensions. A virtual node has no ACL and fires no watch.
    /// If a subtree ACL denies its path, the caller gets only Zooid's features and the rule list, without which it cannot copy exactly.
    #[inline(never)]
    pub(super) fn answer_virtual_node(
        &self,
        (xid, zxid): (i32, i64),
        body: &[u8],
        is_denied: bool,
        start: usize,
        out: &mut Vec<u8>,
    ) -> Option<bool> {
        let path = get_data(body)?.path?;
        let data = match &*path {
            RULE_LIST => encode_rule_list(
                &self.shared.subtree_acls,
                &self.shared.settings(),
                &self.ids,
                is_denied,
            )
            .into(),
            path if is_denied && path != paging::FEATURES => return None,
            path => keeper::virtual_node(&self.shared, self.max_frame_bytes(), path)?,
        };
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
}

fn get_data(body: &[u8]) -> Option<GetDataRequest<'_>> {
    GetDataRequest::read(&mut Reader::of_request(body)).ok()
}

//! Decides which reads between a connection's writes are queued in the core.
//!
//! A read that waits on its connection holds back the writes after it, which then miss the current
//! group commit. The core can instead answer it between the two writes (`core/pipeline`). It
//! does so under the tree's write lock and cannot postpone the reply, so only cheap reads with
//! small replies qualify. Every other read waits on its connection.

use super::{Conn, ReceiveContext};
use crate::clients::account::GUARANTEED_UNSENT_BYTES;
use crate::clients::keeper;
use zooid_proto::client::RequestHeader;
use zooid_proto::rule_list::RULE_LIST;
use zooid_proto::{Jute, OpClass, OpCode, Reader};

/// The maximum number of queued reads per connection.
const MAX_QUEUED_READS: usize = 15;

/// The maximum expected size of the data or the child names in the reply to a queued read.
const MAX_EXPECTED_REPLY_BYTES: usize = 16 << 10;

// A connection is never closed for the expected replies, however little memory others leave.
const _: () = assert!(MAX_QUEUED_READS * MAX_EXPECTED_REPLY_BYTES < GUARANTEED_UNSENT_BYTES);

/// The maximum number of children that a queued read is expected to list.
const MAX_LISTED_CHILDREN: usize = 128;

/// The number of input bytes, from a blocked read on, that are searched for a write.
const MAX_LOOKAHEAD_BYTES: usize = 8 << 10;

/// The size of the length prefix of a frame or a string.
const LENGTH_BYTES: usize = 4;

/// What happens to a read that follows an unanswered write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BlockedRead {
    /// It is submitted to the core, because a write follows.
    Queue,
    /// It waits, but the connection keeps receiving, because a write may follow.
    AwaitInput,
    /// It waits for the earlier writes.
    AwaitWrites,
}

/// Whether reads with this opcode may be queued. No other read is ever submitted as one.
#[inline]
pub(super) fn is_queueable(code: i32) -> bool {
    use OpCode::{Exists, GetChildren, GetChildren2, GetData};
    [GetData, Exists, GetChildren, GetChildren2]
        .iter()
        .any(|op| op.code() == code)
}

impl Conn {
    /// Classifies the current frame, a read with the opcode `code` on the wire. The caller holds
    /// the tree's read lock.
    pub(super) fn classify_blocked_read(
        &self,
        code: i32,
        body: &[u8],
        batch: &ReceiveContext<'_>,
    ) -> BlockedRead {
        if self.defer_large_replies {
            return BlockedRead::AwaitWrites;
        }
        let max_reads = self.max_queued_reads().saturating_sub(self.queued_reads);
        match look_ahead(&batch.input[batch.consumed..], max_reads) {
            BlockedRead::Queue if !self.is_cheap(code, body, batch) => BlockedRead::AwaitWrites,
            next => next,
        }
    }

    /// Another session can enlarge a node after a read of it was queued. The mailbox must hold the
    /// replies even if every node has reached the maximum size.
    fn max_queued_reads(&self) -> usize {
        let limits = self.handle.account().limits();
        let bytes = limits.session_bytes.get().min(limits.address_bytes.get());
        let spare_bytes = bytes.saturating_sub(GUARANTEED_UNSENT_BYTES as u64);
        let node_bytes = u64::from(self.settings.max_frame_bytes.max(1).unsigned_abs());
        (spare_bytes / node_bytes).min(MAX_QUEUED_READS as u64) as usize
    }

    /// Whether the reply is small, given the tree and the connection's own writes in flight.
    fn is_cheap(&self, code: i32, body: &[u8], batch: &ReceiveContext<'_>) -> bool {
        let Ok(Some(path)) = Reader::of_request(body).str() else {
            return false;
        };
        if code == OpCode::Exists.code() {
            return true;
        }
        // Only the connection can answer for a virtual node, because that may change its dialect.
        if keeper::virtual_node(batch.shared, self.max_frame_bytes(), &path).is_some() {
            return false;
        }
        let tree = batch.tree.as_ref().expect("the batch holds the tree lock");
        let stored_bytes = match tree.get(&path) {
            None if path == RULE_LIST => return false,
            None => 0,
            Some(node) if code == OpCode::GetData.code() => node.data_len(),
            Some(node) if node.child_count() > MAX_LISTED_CHILDREN => return false,
            Some(node) => node.listing_bytes(),
        };
        // A write adds no more to a node's data or child names than its own size.
        stored_bytes as u64 + self.in_flight_bytes <= MAX_EXPECTED_REPLY_BYTES as u64
    }
}

/// Looks for a write after at most `max_reads` queueable reads at the start of `input`.
fn look_ahead(input: &[u8], max_reads: usize) -> BlockedRead {
    let mut offset = 0;
    for reads in 0..=max_reads {
        // This also bounds the input that is received while a read waits.
        if offset > MAX_LOOKAHEAD_BYTES {
            break;
        }
        let mut from = Reader::of_request(input.get(offset..).unwrap_or_default());
        let (Ok(length), Ok(header)) = (from.i32(), RequestHeader::read(&mut from)) else {
            return BlockedRead::AwaitInput;
        };
        if !is_queueable(header.op) {
            return match reads > 0 && is_write(header.op) {
                true => BlockedRead::Queue,
                false => BlockedRead::AwaitWrites,
            };
        }
        let Ok(length @ RequestHeader::MIN_BYTES..) = usize::try_from(length) else {
            break;
        };
        offset += LENGTH_BYTES + length;
    }
    BlockedRead::AwaitWrites
}

fn is_write(code: i32) -> bool {
    use zooid_proto::keeper::op::{CREATE_IF_NOT_EXISTS, REMOVE_RECURSIVE, TRY_REMOVE};
    match OpCode::from_i32(code) {
        // Nothing follows it that could share its commit.
        Some(OpCode::CloseSession) => false,
        Some(op) => op.class() == OpClass::Write,
        None => matches!(code, CREATE_IF_NOT_EXISTS | REMOVE_RECURSIVE | TRY_REMOVE),
    }
}

//! Answers the pings that have arrived behind a delayed request.
//!
//! kazoo disconnects if a ping is unanswered for a third of its session timeout, however many other
//! replies arrive. Each ping is answered exactly once: some clients match replies to requests by
//! position, so an extra reply would give every later call the result of another.

use super::{Conn, State};
use crate::protocol::reply;
use std::sync::atomic::Ordering;
use zooid_proto::client::{RequestHeader, xid};
use zooid_proto::{ErrorCode, Jute, OpCode, Reader};

impl Conn {
    /// Answers the pings in the complete frames of `input` from offset `start` on, unless an earlier
    /// call has. Returns `false` if a ping must wait for the session's lease.
    #[cold]
    pub(super) fn answer_pings_ahead(
        &mut self,
        input: &[u8],
        start: usize,
        has_lease: bool,
        out: &mut Vec<u8>,
    ) -> bool {
        // A reply's zxid would claim that the rest of a burst of events has been sent.
        if !matches!(self.state, State::Open(_)) || self.burst.is_some() {
            return true;
        }
        self.pings_answered_bytes = self.pings_answered_bytes.max(start);
        while let Some(rest) = input.get(self.pings_answered_bytes..)
            && let Ok(Some(frame)) = self.next_frame(rest)
            && let Ok(header) = RequestHeader::read(&mut Reader::of_request(frame))
        {
            match OpCode::from_i32(header.op) {
                // Nothing after it is answered.
                Some(OpCode::CloseSession) => break,
                Some(OpCode::Ping) if !has_lease => return false,
                Some(OpCode::Ping) => {
                    let zxid = self.handle.counters.last_zxid.load(Ordering::Relaxed);
                    reply::header(out, xid::PING, zxid.max(0), ErrorCode::Ok);
                    self.sent();
                }
                _ => {}
            }
            self.pings_answered_bytes += 4 + frame.len();
        }
        true
    }
}

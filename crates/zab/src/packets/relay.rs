//! Encodes the packets with which a leader tells apart the observers behind an observer master.
//!
//! Each packet has a server ID in its zxid field, and no body.

pub(crate) use zooid_proto::quorum::kind::{OBSERVER_JOINED, OBSERVER_REVOKED, REQUEST_ORIGIN};

use crate::io::Sid;
use crate::packets::renewal::encode_packet;

pub(crate) fn encode(kind: i32, sid: Sid) -> Vec<u8> {
    encode_packet(kind, sid, Vec::new())
}

//! Encodes the packets with which a leader tells apart the observers behind an observer master.
//!
//! Each packet has a server ID in its zxid field, and no body.

use crate::io::Sid;
use crate::renewal::encode_packet;

/// From a master: this observer has connected to it.
pub(crate) const OBSERVER_JOINED: i32 = 1010;

/// From a master: the following requests come from this server, which may be the master itself.
pub(crate) const REQUEST_ORIGIN: i32 = 1011;

/// From the leader: it discards this observer's writes, so the master must disconnect it.
pub(crate) const OBSERVER_REVOKED: i32 = 1012;

pub(crate) fn encode(kind: i32, sid: Sid) -> Vec<u8> {
    encode_packet(kind, sid, Vec::new())
}

//! Encodes the packets of conditional commit, by which a follower applies a proposal before its COMMIT.
//!
//! A proposal is decided once a quorum holds it durably, whether or not the leader knows that. With three
//! voters, a follower can know it one round trip before a COMMIT could tell it. Neither packet has a body.

use crate::packets::renewal::encode_packet;

/// From a leader: its log is durable up to this zxid, and it forms a quorum with the recipient.
pub const LOGGED: i32 = 1005;

/// From a follower, before ACKEPOCH: it asks for [`LOGGED`], and acknowledges the proposals of this epoch up
/// to this zxid.
pub const REQUEST_LOGGED: i32 = 1006;

pub(crate) fn encode(kind: i32, zxid: i64) -> Vec<u8> {
    encode_packet(kind, zxid, Vec::new())
}

//! Encodes the fields that Zooid adds to LEADERINFO: flags and, with fast failover, an epoch.
//!
//! That epoch is the first since which every established leader has had fast failover. Java
//! reads only the protocol version before it. Its presence also announces that
//! the leader keeps [session deadlines](crate::core::deadlines).

use zooid_proto::Reader;
use zooid_proto::quorum::{QuorumPacket, kind};
use zooid_proto::zxid::make;

use crate::packets::renewal::encode_packet;

/// Announces the packets of [`relay`](crate::packets::relay). A version could not, because every later version
/// implies fast failover.
const TRACKS_OBSERVERS: i32 = 1;

/// Offers followers [conditional commit](crate::packets::conditional_commit).
const OFFERS_LOGGED: i32 = 2;

pub(crate) fn encode(epoch: i64, version: i32, fast_failover_since: Option<i64>) -> Vec<u8> {
    let flags = match fast_failover_since {
        Some(_) => TRACKS_OBSERVERS | OFFERS_LOGGED,
        None => TRACKS_OBSERVERS,
    };
    let mut body = [version, flags].map(i32::to_be_bytes).concat();
    body.extend(fast_failover_since.into_iter().flat_map(i64::to_be_bytes));
    encode_packet(kind::LEADER_INFO, make(epoch, 0), body)
}

pub(crate) fn tracks_observers(packet: &QuorumPacket<'_>) -> bool {
    has_flag(TRACKS_OBSERVERS, packet)
}

pub(crate) fn offers_logged(packet: &QuorumPacket<'_>) -> bool {
    has_flag(OFFERS_LOGGED, packet)
}

fn has_flag(flag: i32, packet: &QuorumPacket<'_>) -> bool {
    (field_at(4, packet).i32()).is_ok_and(|flags| flags & flag != 0)
}

pub(crate) fn fast_failover_since(packet: &QuorumPacket<'_>) -> Option<i64> {
    field_at(8, packet).i64().ok()
}

fn field_at<'a>(offset: usize, packet: &'a QuorumPacket<'_>) -> Reader<'a> {
    let body = packet.data.as_deref().unwrap_or_default();
    Reader::new(body.get(offset..).unwrap_or_default())
}

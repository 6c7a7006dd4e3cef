//! Encodes the packets with which a leader tells apart the observers behind an observer master.
//!
//! Each packet has a server ID in its zxid field, and no body.

use zooid_proto::quorum::{QuorumPacket, kind};
use zooid_proto::zxid::make;
use zooid_proto::{Jute, Writer};

use crate::io::Sid;

/// From a master: this observer has connected to it.
pub(crate) const OBSERVER_JOINED: i32 = 1010;

/// From a master: the following requests come from this server, which may be the master itself.
pub(crate) const REQUEST_ORIGIN: i32 = 1011;

/// From the leader: it discards this observer's writes, so the master must disconnect it.
pub(crate) const OBSERVER_REVOKED: i32 = 1012;

/// The flag that announces these packets. It follows the version in LEADERINFO, because every later
/// version implies fast failover.
const TRACKS_OBSERVERS: u32 = 1;

pub(crate) fn encode(kind: i32, sid: Sid) -> Vec<u8> {
    to_bytes(&QuorumPacket {
        kind,
        zxid: sid,
        ..QuorumPacket::default()
    })
}

/// Encodes a LEADERINFO that announces these packets.
pub(crate) fn announcement(epoch: i64, protocol_version: i32) -> Vec<u8> {
    let body = [
        protocol_version.to_be_bytes(),
        TRACKS_OBSERVERS.to_be_bytes(),
    ];
    to_bytes(&QuorumPacket {
        kind: kind::LEADER_INFO,
        zxid: make(epoch, 0),
        data: Some(body.as_flattened().into()),
        ..QuorumPacket::default()
    })
}

pub(crate) fn is_announced(leader_info: &QuorumPacket<'_>) -> bool {
    let body = leader_info.data.as_deref().unwrap_or_default();
    let flags = body.get(4..).and_then(<[u8]>::first_chunk);
    flags.is_some_and(|flags| u32::from_be_bytes(*flags) & TRACKS_OBSERVERS != 0)
}

fn to_bytes(packet: &QuorumPacket<'_>) -> Vec<u8> {
    let mut bytes = Vec::new();
    packet.write(&mut Writer::for_network(&mut bytes));
    bytes
}

//! Encodes DESIGNATE_LEADER, with which a leader names its successor in the zxid field.
//!
//! A body of one byte says whether an operator asked for the transfer.

use zooid_proto::quorum::{QuorumPacket, kind::DESIGNATE_LEADER};

use crate::io::Sid;
use crate::packets::renewal::encode_packet;

pub(crate) fn encode(successor: Sid, is_manual: bool) -> Vec<u8> {
    encode_packet(DESIGNATE_LEADER, successor, vec![is_manual.into()])
}

pub(crate) fn is_manual(packet: &QuorumPacket<'_>) -> bool {
    matches!(packet.data.as_deref(), Some([1, ..]))
}

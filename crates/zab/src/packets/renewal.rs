//! Encodes the two packets of a session renewal, whose bodies are lists of sessions.

use zooid_proto::quorum::{QuorumPacket, Touch};
use zooid_proto::{Jute, Reader, Writer};

pub(crate) fn encode(kind: i32, sessions: &[Touch]) -> Vec<u8> {
    encode_from(kind, 0, sessions)
}

/// Like [`encode`], with the ID of the server that asks in the zxid field.
pub(crate) fn encode_from(kind: i32, origin: i64, sessions: &[Touch]) -> Vec<u8> {
    let mut body = Vec::new();
    for session in sessions {
        session.write(&mut Writer::for_network(&mut body));
    }
    encode_packet(kind, origin, body)
}

/// Encodes a packet that the typed packets cannot express.
pub(crate) fn encode_packet(kind: i32, zxid: i64, body: Vec<u8>) -> Vec<u8> {
    let packet = QuorumPacket {
        kind,
        zxid,
        data: Some(body.into()),
        ..QuorumPacket::default()
    };
    let mut bytes = Vec::new();
    packet.write(&mut Writer::for_network(&mut bytes));
    bytes
}

pub(crate) fn decode(packet: &QuorumPacket<'_>) -> Result<Vec<Touch>, String> {
    let body = packet.data.as_deref().unwrap_or_default();
    let sessions = body.chunks(Touch::MIN_BYTES);
    sessions
        .map(|session| Touch::read(&mut Reader::new(session)))
        .collect::<Result<_, _>>()
        .map_err(|error| format!("malformed session renewal: {error}"))
}

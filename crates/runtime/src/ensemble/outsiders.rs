//! Tells the membership to a server that has the quorum's credentials, but is on no member's host.
//!
//! Such a server may be a former member, which could otherwise form a quorum with other former members. Its connection
//! never reaches the consensus layer, so it cannot vote, and learns neither the leader nor any data.

use bytes::BytesMut;
use tokio::time::timeout;
use zooid_proto::vote::InitialMessage;
use zooid_zab::{Peer, Port, Sid};

use super::peer_auth::read_hello;
use super::peer_network::PeerNetwork;
use super::sasl::send_bytes;
use crate::net::filtered_socket::FilteredSocket;

/// No member has this ID, so the callee must have credentials for the dialled host.
const NO_MEMBER: Sid = -1;

/// What this member sends to an outsider.
#[derive(Debug, Clone)]
pub(crate) struct MembershipNotice {
    sid: Sid,
    hello: Vec<u8>,
    frame: Vec<u8>,
}

impl MembershipNotice {
    pub(super) fn of(peer: &Peer, sid: Sid) -> Option<MembershipNotice> {
        Some(MembershipNotice {
            sid,
            hello: peer.hello().to_vec(),
            frame: zooid_zab::internal::membership_notice(peer)?,
        })
    }
}

/// Answers an outsider on the election port, and closes the connection. Returns its server ID if the notice was sent.
pub(super) async fn inform(net: &PeerNetwork, mut wire: FilteredSocket) -> Option<Sid> {
    let notice = net.entrance.hosts.notice.read().clone()?;
    let exchange = async {
        let mut input = BytesMut::from(&wire.take_unread()[..]);
        read_hello(&mut wire, &mut input).await.ok()?;
        let (caller, _) = InitialMessage::read(&input).ok()??;
        // A server with a lower ID reads nothing on a connection that it has opened, and expects a callback.
        if caller.sid < notice.sid {
            wire = call_back(net, &caller, &notice.hello).await?;
        }
        send_bytes(&mut wire, &notice.frame).await.ok()?;
        Some(caller.sid)
    };
    let informed = timeout(net.entrance.patience, exchange).await;
    wire.linger_close().await;
    informed.ok()?
}

async fn call_back(
    net: &PeerNetwork,
    caller: &InitialMessage,
    hello: &[u8],
) -> Option<FilteredSocket> {
    let entrance = &net.entrance;
    let places = Vec::from_iter(caller.addresses.iter().map(ToString::to_string));
    let (stream, place) = net
        .names
        .clone()
        .connect(places, entrance.patience)
        .await
        .ok()?;
    let handshakes =
        entrance.authenticate_outgoing(stream, (NO_MEMBER, &place), Port::Election, hello);
    let mut wire = handshakes.await.ok()?;
    if !entrance.sends_initial_message_first(Port::Election) {
        send_bytes(&mut wire, hello).await.ok()?;
    }
    Some(wire)
}

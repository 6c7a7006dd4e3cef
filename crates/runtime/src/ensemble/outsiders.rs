//! Tells the membership to a server that has the quorum's credentials, but is on no member's host.
//!
//! Such a server may be a former member, which could otherwise form a quorum with other former members. Its connection
//! never reaches the consensus layer, so it cannot vote, and learns neither the leader nor any data.

use std::sync::Arc;

use bytes::BytesMut;
use tokio::time::timeout;
use zooid_proto::vote::InitialMessage;
use zooid_zab::{Port, Sid};

use super::peer_auth::{PeerAuthenticator, read_hello};
use super::sasl::send_bytes;
use crate::net::filtered_socket::FilteredSocket;
use crate::net::resolver::DnsResolver;

/// No member has this ID, so the callee must have credentials for the dialled host.
const NO_MEMBER: Sid = -1;

/// Answers an outsider on the election port, and closes the connection. Returns its server ID if the notice was sent.
pub(super) async fn inform(
    entrance: &PeerAuthenticator,
    names: &Arc<DnsResolver>,
    mut wire: FilteredSocket,
) -> Option<Sid> {
    let notice = entrance.hosts.notice.read().clone()?;
    let exchange = async {
        let mut input = BytesMut::from(&wire.take_unread()[..]);
        read_hello(&mut wire, &mut input).await.ok()?;
        let (caller, _) = InitialMessage::read(&input).ok()??;
        // A server with a lower ID reads nothing on a connection that it has opened, and expects a callback.
        if caller.sid < notice.sid {
            wire = call_back(entrance, names, &caller, &notice.hello).await?;
        }
        send_bytes(&mut wire, &notice.frame).await.ok()?;
        Some(caller.sid)
    };
    let informed = timeout(entrance.patience, exchange).await;
    wire.linger_close().await;
    informed.ok()?
}

async fn call_back(
    entrance: &PeerAuthenticator,
    names: &Arc<DnsResolver>,
    caller: &InitialMessage,
    hello: &[u8],
) -> Option<FilteredSocket> {
    let places = Vec::from_iter(caller.addresses.iter().map(ToString::to_string));
    let (stream, place) = names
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

//! Recognises a member that listens on loopback although its peers are on other hosts.
//!
//! Debian maps a host's own name to 127.0.1.1. Such a member listens on all addresses once it has a remote peer. Any
//! other member binds only the address in its `server.N` line, which is what keeps a clone out of the ensemble.

use std::net::ToSocketAddrs as _;
use std::time::Duration;

use zooid_config::Membership;
use zooid_proto::address;
use zooid_proto::address::is_loopback;
use zooid_zab::Sid;

use super::peer_auth::PeerHosts;
use crate::net::listen::{Listener, is_local};

/// How often a peer's name is looked up again while it does not resolve, or leads to this machine.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(1);

/// Whether `listener` is on loopback only because `host` resolves to it. `localhost` or an address is the operator's choice.
pub(super) fn is_accidental(host: Option<&str>, listener: &Listener) -> bool {
    host.is_some_and(|host| !is_loopback(host)) && listener.is_loopback_only()
}

/// Waits until a member, an invited server or a sole member's former peer is on another machine, and returns its host.
pub(super) async fn remote_peer(hosts: &PeerHosts) -> String {
    loop {
        // Created first, so that no change during the lookups is missed.
        let changed = hosts.changed.notified();
        let (invited, mut peers) = (hosts.invited(), hosts.all());
        // Members that share this machine, as for a copy of production, would compete for the wildcard address.
        if peers.is_empty() {
            peers.extend(hosts.former.get().into_iter().flatten().cloned());
        }
        let lookups = tokio::task::spawn_blocking(|| {
            // An invited server fetches its invitation even if its name does not resolve here yet.
            let invited = invited.into_iter().find(|it| !is_local(it));
            invited.or_else(|| peers.into_iter().find(|it| is_remote(it)))
        });
        if let Ok(Some(peer)) = lookups.await {
            return peer;
        }
        let _ = tokio::time::timeout(LOOKUP_INTERVAL, changed).await;
    }
}

/// Returns the loopback host that the line of `own` names, if another member is on another machine. It blocks for DNS
/// lookups.
pub(crate) fn isolating_loopback(membership: &Membership, own: Sid) -> Option<String> {
    let hosts = |sid| membership.members[sid].addresses.iter().map(|it| &it.host);
    let first = &membership.members.get(&own)?.addresses.first()?.host;
    let is_isolated = hosts(&own).all(|it| is_loopback(it))
        && (membership.members.keys().flat_map(hosts)).any(|it| is_remote(it));
    is_isolated.then(|| first.clone())
}

/// Whether `host` resolves to an address that this machine does not have.
fn is_remote(host: &str) -> bool {
    let found = (address::resolvable(host), 0).to_socket_addrs();
    (found.into_iter().flatten()).any(|it| !is_local(&it.ip().to_canonical().to_string()))
}

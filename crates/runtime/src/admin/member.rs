//! Describes a server's role and membership in Java's terms.

use crate::Server;
use crate::ensemble::status::MemberState;
use zooid_config::Membership;
use zooid_health::member_mode;
use zooid_zab::Role;

/// Returns the server's mode, such as `leader` or `standalone`.
pub fn mode(server: &Server) -> &'static str {
    let role = server.member_state().map(|seen| seen.status.role);
    role.map_or("standalone", |role| {
        member_mode(role, server.shared.is_read_only())
    })
}

/// Returns when the server entered its role, in Unix milliseconds.
pub fn since_ms(server: &Server) -> i64 {
    let seen = server.member_state();
    let change = seen.as_ref().and_then(|seen| seen.roles.now());
    change.map_or(server.started.wall_ms, |change| change.at.wall_ms)
}

/// Returns the active membership as text.
pub fn members(server: &Server) -> String {
    let tree = server.shared.tree.read();
    let node = tree.get(zooid_proto::path::CONFIG);
    let text = node.and_then(|node| node.data());
    String::from_utf8_lossy(text.unwrap_or_default()).into_owned()
}

/// Returns the active membership, which is empty on a standalone server.
pub fn in_force(server: &Server) -> Membership {
    Membership::parse(&members(server), true).unwrap_or_default()
}

/// Returns the membership by which this server counts votes. Until it has synchronised, its tree may hold another.
pub(crate) fn own_membership(server: &Server) -> Membership {
    let own = server
        .member()
        .and_then(|member| member.membership.lock().committed.clone());
    own.or_else(|| server.config().membership.clone())
        .unwrap_or_default()
}

/// Returns a member's role and Zab phase (`QuorumPeer.getDetailedState`).
pub fn peer_state(seen: &MemberState) -> String {
    let role = match seen.status.role {
        Role::Looking => return "looking".to_owned(),
        Role::Leading { .. } => "leading",
        Role::Following { .. } => "following",
        Role::Observing { .. } => "observing",
    };
    format!("{role} - {}", seen.status.progress.name())
}

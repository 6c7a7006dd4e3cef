//! Items for Zooid's own crates. They are not offered to other programs, and any release may change them.

use zooid_proto::members::Member;

use crate::{ConnId, DiskOpId, Peer, PeerOptions};

pub use crate::conditional_commit::{LOGGED, REQUEST_LOGGED};
pub use crate::log_limiter::LogLimiter;
pub use crate::mutations::report::ReportSafeguard;
pub use crate::own_hosts::{IsLocalFn, OwnHosts};
pub use crate::peer::view::{JoinFailure, MemberView, QuorumView};
pub use crate::repair::{DataReport, Eligibility, VotingEvidence, is_unlogged_proposal, reconcile};

pub fn set_host_check(options: &mut PeerOptions, is_local: IsLocalFn) {
    options.is_local = Some(is_local);
}

pub fn set_configured_line(options: &mut PeerOptions, line: Option<Member>) {
    options.configured_line = line;
}

pub fn set_has_hidden_data(options: &mut PeerOptions, has_hidden_data: bool) {
    options.has_hidden_data = has_hidden_data;
}

pub fn set_awaits_all_voters(options: &mut PeerOptions, awaits_all_voters: bool) {
    options.awaits_all_voters = awaits_all_voters;
}

pub fn set_stored_membership(options: &mut PeerOptions, text: String) {
    options.stored_membership = Some(text);
}

pub fn set_first_write(peer: &mut Peer, zxid: Option<i64>) {
    peer.set_first_write(zxid)
}

#[inline]
pub fn set_policy_version(peer: &mut Peer, version: i64) -> bool {
    peer.set_policy_version(version)
}

pub fn set_last_counter(peer: &mut Peer, counter: u32) {
    peer.set_last_counter(counter)
}

pub fn set_priority(peer: &mut Peer, priority: u32) {
    peer.set_priority(priority)
}

pub fn set_conditional_commit(peer: &mut Peer, is_offered: bool) {
    peer.set_conditional_commit(is_offered)
}

pub fn is_operators_choice(peer: &Peer) -> bool {
    peer.is_operators_choice()
}

pub fn quorum_view(peer: &Peer) -> QuorumView {
    peer.quorum_view()
}

pub fn is_stranded(peer: &Peer) -> bool {
    peer.is_stranded()
}

pub fn membership_notice(peer: &Peer) -> Option<Vec<u8>> {
    peer.membership_notice()
}

pub fn request_barrier(peer: &mut Peer, id: u64) {
    peer.request_barrier(id)
}

pub fn completed_barrier(peer: &Peer) -> Option<u64> {
    peer.completed_barrier()
}

pub fn abandon_install(peer: &mut Peer, token: DiskOpId) {
    peer.abandon_install(token)
}

pub fn is_sync_awaiting_disk(peer: &Peer) -> bool {
    peer.is_sync_awaiting_disk()
}

pub fn record_disk_progress(peer: &mut Peer, now: u64) {
    peer.record_disk_progress(now)
}

pub fn record_output(peer: &mut Peer, conn: ConnId, sent: u64, unsent: Option<u64>, now: u64) {
    peer.record_output(conn, sent, unsent, now)
}

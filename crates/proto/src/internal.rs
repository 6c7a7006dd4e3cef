//! Items for Zooid's own crates. They are not offered to other programs, and any release may change them.

pub mod connect_reason;
pub mod rule_list;

pub use crate::counter_jump::{HIGH_CHILD_COUNTER, counter_jump_acl, counter_jump_target};

/// Skips the buffered items of a snapshot, and returns whether it has ended.
pub fn skip_snapshot_items(
    decoder: &mut crate::quorum::SnapshotDecoder,
) -> Result<bool, crate::quorum::SnapshotStreamError> {
    decoder.skip_items()
}

pub fn is_loopback(host: &str) -> bool {
    crate::address::is_loopback(host)
}

#[inline]
pub fn is_guarded(path: &str) -> bool {
    crate::reserved::is_guarded(path)
}

pub fn predecessor(timeline: &crate::timeline::Timeline, zxid: i64, txn: &[u8]) -> Option<i64> {
    timeline.predecessor(zxid, txn)
}

pub fn shares_epoch(
    one: &crate::timeline::Timeline,
    other: &crate::timeline::Timeline,
    zxid: i64,
) -> bool {
    one.shares_epoch(other, zxid)
}

pub fn shares_fork(
    one: &crate::timeline::Timeline,
    other: &crate::timeline::Timeline,
    zxid: i64,
) -> bool {
    one.shares_fork(other, zxid)
}

pub fn successor(timeline: &crate::timeline::Timeline, zxid: i64) -> i64 {
    timeline.successor(zxid)
}

pub fn divergence(
    (one, end): (&crate::timeline::Timeline, i64),
    (other, other_end): (&crate::timeline::Timeline, i64),
) -> Option<i64> {
    one.divergence(end, other, other_end)
}

pub fn last_common(
    one: &crate::timeline::Timeline,
    other: &crate::timeline::Timeline,
) -> Option<i64> {
    one.last_common(other)
}

pub fn begin_detour(timeline: &mut crate::timeline::Timeline, zxid: i64, txn: &[u8]) {
    timeline.begin_detour(zxid, txn);
}

pub const POLICY: &str = crate::reserved::POLICY;
pub const POLICY_MAGIC: &[u8; 4] = crate::reserved::POLICY_MAGIC;

#[inline]
pub fn is_policy(path: &str) -> bool {
    crate::reserved::is_within(path, POLICY)
}

/// The `detail` with which the data API of every release refuses a blocked caller.
pub const BLOCKED: &str = "an administrator has blocked this address or user (zooid limit list)";

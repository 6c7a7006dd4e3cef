//! Defines the part of a member's report that describes the quorum.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use zooid_zab::{MemberView, QuorumView};

/// What a member has observed of the quorum.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct QuorumReport {
    /// The member itself, and those whose heartbeats it receives.
    pub(crate) members: BTreeMap<i64, MemberReport>,
    /// The voters whose disk has only its reserve left.
    pub(crate) full_disks: BTreeSet<i64>,
    /// The size of the largest tree that each voter has room for, if it has a limit.
    pub(crate) tree_limits: BTreeMap<i64, u64>,
    /// From a leader: the Java members that it does not synchronise, because a subtree ACL is enforced.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) excluded: BTreeSet<i64>,
}

/// The JSON form of a [`MemberView`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct MemberReport {
    pub(crate) leader: Option<i64>,
    pub(crate) has_same_voters: bool,
    pub(crate) heard: Option<BTreeSet<i64>>,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) following: BTreeSet<i64>,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) stalled: BTreeSet<i64>,
}

impl QuorumReport {
    pub(crate) fn of(view: &QuorumView) -> QuorumReport {
        let member = |(id, view): (&i64, &MemberView)| {
            let report = MemberReport {
                leader: view.leader,
                has_same_voters: view.has_same_voters,
                heard: view.heard.clone(),
                following: view.following.clone(),
                stalled: view.stalled.clone(),
            };
            (*id, report)
        };
        let full = view.headroom.iter().filter(|(_, it)| it.is_disk_full);
        let limits = (view.headroom.iter()).map(|(id, it)| (*id, it.max_tree_bytes));
        QuorumReport {
            members: view.members.iter().map(member).collect(),
            full_disks: full.map(|(id, _)| *id).collect(),
            tree_limits: limits.filter(|(_, limit)| *limit < u64::MAX).collect(),
            excluded: view.excluded.clone(),
        }
    }
}

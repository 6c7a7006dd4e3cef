//! The failure detector's view of the voters, which restricts the candidates of an election.

use std::collections::{BTreeMap, BTreeSet};

use crate::io::Sid;
use crate::mutations::DetectorSafeguard;

/// Without failure detection all sets are empty, and elections follow Java's rules.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Reachability {
    /// The voters that are out of contact with this server.
    pub(crate) unreachable: BTreeSet<Sid>,
    /// The voters, possibly including this server, that are out of contact with a quorum.
    pub(crate) without_quorum: BTreeSet<Sid>,
    /// The voters that claim to lead and reach a quorum, and whether they are established.
    pub(crate) leaders: BTreeMap<Sid, bool>,
}

impl Reachability {
    /// Whether `sid` could lead this server and a quorum.
    pub(super) fn may_stand(&self, sid: Sid) -> bool {
        let is_excluded = self.unreachable.contains(&sid) || self.without_quorum.contains(&sid);
        !is_excluded || !DetectorSafeguard::ConstrainedElection.applies()
    }

    /// The leaders that this server may join on their own word, because it cannot hear all of their
    /// supporters.
    pub(super) fn unverifiable_leaders(&self) -> impl Iterator<Item = (Sid, bool)> {
        let applies = !self.unreachable.is_empty() && DetectorSafeguard::JoinThroughHub.applies();
        let leaders = self.leaders.iter().filter(move |_| applies);
        leaders.map(|(&sid, &is_established)| (sid, is_established))
    }
}

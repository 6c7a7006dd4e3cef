//! Decides whether an empty member forms a new ensemble, joins a running one, or waits.

use std::collections::{BTreeMap, BTreeSet};

use super::peer_set::PeerSet;

/// The state that a peer reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PeerState {
    /// It has no data and is waiting.
    Empty,
    /// It has no data, and has seen every initial member waiting.
    Ready,
    /// It runs a server.
    Running,
}

/// What an empty member does after a round of probes.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Wait,
    /// Form a new ensemble: all initial members have seen each other.
    Bootstrap,
    /// Join the peers with these ordinals, which have data.
    Join(Vec<usize>),
}

/// What an empty member has observed in earlier rounds.
#[derive(Debug, Default)]
pub(super) struct Negotiation {
    /// Peers that were empty in some round. If one is running now, it has bootstrapped.
    were_empty: BTreeSet<usize>,
    /// Set once all initial members were seen empty and reachable in one round.
    pub(super) is_ready: bool,
    /// Set while there may be further initial members. This member can then only join.
    pub(super) is_size_unknown: bool,
}

impl Negotiation {
    /// Records the peers that answered in one round, by ordinal, and returns the next action.
    pub(super) fn decide(&mut self, set: &PeerSet, peers: &BTreeMap<usize, PeerState>) -> Decision {
        let is_running = |ordinal: &usize| peers[ordinal] == PeerState::Running;
        let (running, empty): (Vec<usize>, Vec<usize>) =
            peers.keys().copied().partition(is_running);
        self.were_empty.extend(empty);
        // A running peer belongs to this bootstrap only if it was seen empty and this member is
        // ready. Any other may have data, which empty members must never outvote.
        if running
            .iter()
            .any(|ordinal| !self.is_ready || !self.were_empty.contains(ordinal))
        {
            return Decision::Join(running);
        }
        if !set.is_initial_member() || self.is_size_unknown {
            return Decision::Wait;
        }
        let mut initial = set.other_initial_members();
        self.is_ready |= initial
            .clone()
            .all(|ordinal| self.were_empty.contains(&ordinal) && peers.contains_key(&ordinal));
        let has_committed = |ordinal| {
            matches!(
                peers.get(&ordinal),
                Some(PeerState::Ready | PeerState::Running)
            )
        };
        match self.is_ready && initial.all(has_committed) {
            true => Decision::Bootstrap,
            false => Decision::Wait,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use PeerState::*;

    /// The peers that answer in one round.
    type Round<'a> = &'a [(usize, PeerState)];

    #[test]
    fn an_empty_member_bootstraps_with_all_or_joins_running_peers() {
        // A member's ordinal, the rounds that it observes, and its last decision.
        let cases: &[(usize, &[Round<'_>], Decision)] = &[
            (0, &[&[]], Decision::Wait),
            (0, &[&[(1, Empty)]], Decision::Wait),
            (0, &[&[(1, Empty), (2, Empty)]], Decision::Wait),
            (
                0,
                &[&[(1, Empty), (2, Empty)], &[(1, Ready), (2, Ready)]],
                Decision::Bootstrap,
            ),
            // One peer has bootstrapped and is not listening yet.
            (
                0,
                &[&[(1, Empty), (2, Ready)], &[(2, Ready)]],
                Decision::Wait,
            ),
            (
                0,
                &[&[(1, Empty), (2, Ready)], &[(1, Running), (2, Ready)]],
                Decision::Bootstrap,
            ),
            // Two of three lost their data: the third has the only copy.
            (
                0,
                &[&[(1, Empty)], &[(1, Empty), (2, Running)]],
                Decision::Join(vec![2]),
            ),
            (
                0,
                &[
                    &[(1, Empty), (2, Empty)],
                    &[(1, Ready), (2, Ready), (3, Running)],
                ],
                Decision::Join(vec![3]),
            ),
            // This member restarted after the others had bootstrapped.
            (
                0,
                &[&[(1, Running), (2, Running)]],
                Decision::Join(vec![1, 2]),
            ),
            // A later member waits for the initial ones.
            (3, &[&[(0, Ready), (1, Ready), (2, Ready)]], Decision::Wait),
            (
                3,
                &[
                    &[(0, Ready), (1, Ready), (2, Ready)],
                    &[(0, Running), (1, Running)],
                ],
                Decision::Join(vec![0, 1]),
            ),
        ];
        for (own, rounds, expected) in cases {
            let mut negotiation = Negotiation::default();
            let steps = rounds.iter().map(|peers| {
                negotiation.decide(&PeerSet::example(*own), &peers.iter().copied().collect())
            });
            assert_eq!(steps.last().as_ref(), Some(expected), "{rounds:?}");
        }
    }
}

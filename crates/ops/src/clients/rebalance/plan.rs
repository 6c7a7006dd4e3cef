//! Chooses the connections to close in each round of a rebalance, without I/O.
//!
//! A client chooses its next member itself, so each round is planned from the observed result of the previous one.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

/// How often one client is disconnected.
const MAX_ATTEMPTS: usize = 3;

/// After this many disconnections without a better balance, the clients are taken to be unable to move.
const MAX_FUTILE_ATTEMPTS: usize = 40;

/// Members may differ by this share of the average, and always by one connection.
const TOLERANCE_PERCENT: usize = 10;

/// The connections of one member.
#[derive(Debug, Clone)]
pub(super) struct Load {
    pub(super) connections: usize,
    /// The sessions that may be disconnected.
    pub(super) movable: Vec<i64>,
}

fn tolerance(loads: &[Load]) -> usize {
    let total: usize = loads.iter().map(|load| load.connections).sum();
    (total / loads.len().max(1) * TOLERANCE_PERCENT / 100).max(1)
}

pub(super) fn is_balanced(loads: &[Load]) -> bool {
    let counts = || loads.iter().map(|load| load.connections);
    counts().max() <= counts().min().map(|min| min + tolerance(loads))
}

/// The sum of the differences between all pairs of members.
fn imbalance(loads: &[Load]) -> usize {
    let distance = |one: &Load| {
        loads
            .iter()
            .map(|other| one.connections.abs_diff(other.connections))
            .sum::<usize>()
    };
    loads.iter().map(distance).sum()
}

#[derive(Default)]
pub(super) struct Planner {
    attempts: HashMap<i64, usize>,
    lowest_imbalance: Option<usize>,
    futile_attempts: usize,
}

impl Planner {
    /// Returns up to `limit` sessions to disconnect, each with the index of its member. None means that the rebalance
    /// is over.
    pub(super) fn next_round(&mut self, loads: &[Load], limit: usize) -> Vec<(usize, i64)> {
        let (imbalance, tolerance) = (imbalance(loads), tolerance(loads));
        if self
            .lowest_imbalance
            .is_none_or(|lowest| imbalance < lowest)
        {
            (self.lowest_imbalance, self.futile_attempts) = (Some(imbalance), 0);
        }
        let mut loads = loads.to_vec();
        // The hash mixes applications, whose session IDs are consecutive.
        let mixer = BuildHasherDefault::<DefaultHasher>::default();
        for Load { movable, .. } in &mut loads {
            movable.retain(|id| self.attempts.get(id) < Some(&MAX_ATTEMPTS));
            movable.sort_by_cached_key(|id| (Reverse(self.attempts.get(id)), mixer.hash_one(id)));
        }
        let mut round = Vec::new();
        while round.len() < limit
            && self.futile_attempts < MAX_FUTILE_ATTEMPTS
            && let Some((member, id)) = move_one(&mut loads, tolerance)
        {
            *self.attempts.entry(id).or_default() += 1;
            round.push((member, id));
        }
        self.futile_attempts += round.len();
        round
    }
}

/// Takes a session from the fullest member, and assumes that it moves to the emptiest.
fn move_one(loads: &mut [Load], tolerance: usize) -> Option<(usize, i64)> {
    let count = |at: &usize| loads[*at].connections;
    let to = (0..loads.len()).min_by_key(count)?;
    let from = (0..loads.len())
        .filter(|at| !loads[*at].movable.is_empty())
        .max_by_key(count)?;
    if count(&from) <= count(&to) + tolerance {
        return None;
    }
    loads[from].connections -= 1;
    loads[to].connections += 1;
    Some((from, loads[from].movable.pop()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the final loads and the number of disconnections. `next` is the member that a client chooses.
    fn simulate(counts: &[usize], next: impl Fn(usize, usize) -> usize) -> (Vec<Load>, usize) {
        let mut ids = 0..;
        let load = |&connections| Load {
            connections,
            movable: ids.by_ref().take(connections).collect(),
        };
        let (mut loads, mut planner, mut total) = (
            Vec::from_iter(counts.iter().map(load)),
            Planner::default(),
            0,
        );
        loop {
            let round = planner.next_round(&loads, 20);
            assert!(round.len() <= 20);
            if round.is_empty() {
                return (loads, total);
            }
            for (from, id) in round {
                let to = next(from, id as usize);
                loads[from].movable.retain(|other| *other != id);
                loads[to].movable.push(id);
                loads[from].connections -= 1;
                loads[to].connections += 1;
                total += 1;
            }
        }
    }

    #[test]
    fn clients_that_know_all_members_are_spread() {
        for counts in [
            &[300, 0, 0][..],
            &[150, 150, 0],
            &[250, 250, 250, 250, 0],
            &[3, 0, 0],
        ] {
            let n = counts.len();
            let (loads, total) = simulate(counts, |from, id| (from + 1 + id % (n - 1)) % n);
            assert!(is_balanced(&loads), "{counts:?}");
            assert!(
                total <= counts.iter().sum::<usize>() * 3 / 2,
                "{counts:?}: {total}"
            );
        }
    }

    #[test]
    fn a_balanced_ensemble_is_left_alone() {
        for counts in [&[][..], &[7], &[0, 0, 0], &[1, 0, 1], &[105, 100, 95]] {
            assert_eq!(simulate(counts, |_, _| unreachable!()).1, 0);
        }
    }

    #[test]
    fn it_ends_soon_if_clients_cannot_move() {
        assert_eq!(
            simulate(&[5000, 0, 0], |from, _| from).1,
            MAX_FUTILE_ATTEMPTS
        );
        assert_eq!(
            simulate(&[500, 500, 0], |from, _| 1 - from).1,
            MAX_FUTILE_ATTEMPTS
        );
        assert_eq!(simulate(&[2, 0, 0], |from, _| from).1, 2 * MAX_ATTEMPTS);
    }
}

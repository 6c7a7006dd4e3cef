//! Tracks the holders and checks the safety invariants.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::simulated::world::World;

/// How long a node may outlive its hold.
const CLEAN: Duration = Duration::from_secs(120);

pub(crate) struct Judge {
    pub(crate) world: Arc<World>,
    /// The maximum number of concurrent holders.
    limit: usize,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    inside: BTreeMap<usize, (Share, i64)>,
    /// The highest fencing token of any holder, and of any exclusive holder.
    highest: i64,
    highest_alone: i64,
    /// The number of acquisitions by each party since faults stopped.
    turns: BTreeMap<usize, usize>,
}

/// The holders with which a hold may coexist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Share {
    Exclusive,
    /// Other shared holders.
    Some,
}

/// A guard that records a party as a holder until it is dropped.
pub(crate) struct Inside {
    judge: Arc<Judge>,
    party: usize,
}

impl Judge {
    pub(crate) fn new(world: &Arc<World>, limit: usize) -> Arc<Judge> {
        Arc::new(Judge {
            world: world.clone(),
            limit,
            state: Mutex::default(),
        })
    }

    /// Records that a party has acquired the hold.
    pub(crate) fn enter(self: &Arc<Judge>, party: usize, share: Share, fence: i64) -> Inside {
        (self.world).note(format_args!("{party} holds with {fence}, beside {share:?}"));
        let state = &mut *self.state.lock();
        state.inside.insert(party, (share, fence));
        let inside = &state.inside;
        let is_alone = inside.values().any(|(share, _)| *share == Share::Exclusive);
        let limit = if is_alone { 1 } else { self.limit };
        assert!(inside.len() <= limit, "too many hold: {inside:?}");
        let before = match share {
            Share::Exclusive => state.highest + 1,
            // A writer that became a reader keeps its token.
            Share::Some => state.highest_alone,
        };
        assert!(fence >= before, "token {fence} comes after {before}");
        state.highest = state.highest.max(fence);
        if share == Share::Exclusive {
            state.highest_alone = fence;
        }
        if self.world.is_calm() {
            *state.turns.entry(party).or_default() += 1;
        }
        Inside {
            judge: self.clone(),
            party,
        }
    }

    /// Returns `true` if the party has acquired the hold since faults stopped.
    pub(crate) fn is_served(&self, party: usize) -> bool {
        self.state.lock().turns.contains_key(&party)
    }

    /// Asserts that no nodes are left once all holds are released while the sessions are still
    /// alive.
    pub(crate) async fn is_clean(&self, path: &str) {
        let start = Instant::now();
        loop {
            let left = self.world.server.children(path).unwrap_or_default();
            if left.is_empty() {
                return;
            }
            assert!(start.elapsed() < CLEAN, "left behind in {path}: {left:?}");
            sleep(Duration::from_secs(1)).await;
        }
    }
}

impl Drop for Inside {
    fn drop(&mut self) {
        let party = self.party;
        self.judge.world.note(format_args!("{party} stops"));
        self.judge.state.lock().inside.remove(&party);
    }
}

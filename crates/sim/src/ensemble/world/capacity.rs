//! Makes members run out of memory and disk space, so that capacity alarms come and go.
//!
//! A refusal is held to the rules of any reply: it arrives in request order, reflects the session's
//! earlier writes (S2), and its write never takes effect (C1).

use zooid_node::capacity::Level;
use zooid_proto::ErrorCode;

use super::Simulation;
use crate::dice::SimRng;
use crate::ensemble::check::committed::{CommittedTxn, WriteResult};

/// How long a member keeps its capacity, µs.
const PHASE_US: u64 = 300_000;

/// About the size of a simulated tree, which therefore crosses it in both directions.
const SMALL_TREE_BYTES: u64 = 2000;

const LOGGED_REFUSAL: &str = "a logged refusal for capacity";
const UNLOGGED_REFUSAL: &str = "an unlogged refusal for capacity";

impl Simulation {
    /// Sets a member's capacity for the current phase. All members have room once the faults end.
    pub(super) fn vary_capacity(&mut self, s: usize) {
        let process = self.servers[s].process.as_ref();
        let Some(process) = process.filter(|_| self.profile.exhausts_capacity) else {
            return;
        };
        let mut dice = SimRng::new(self.plan.seed, (self.now_us / PHASE_US) << 8 | s as u64);
        let mut is_full = || self.now_us < self.plan.storm_us && dice.once_in(2);
        let capacity = &process.shared.capacity;
        capacity.set_max_tree_bytes(is_full().then_some(SMALL_TREE_BYTES));
        capacity.set_disk(if is_full() {
            Level::Full
        } else {
            Level::Normal
        });
    }

    /// Whether a write's reply is a refusal that needs no transaction. Those up to `earlier_zxid` belong
    /// to other requests, which can have the same xid after a reconnect.
    pub(super) fn is_unlogged_refusal(
        &mut self,
        zxid: i64,
        reply: CommittedTxn,
        earlier_zxid: i64,
    ) -> bool {
        let refusal = WriteResult::Failed(ErrorCode::QuotaExceeded.code());
        if !self.profile.exhausts_capacity || reply.result != refusal {
            return false;
        }
        let is_logged = zxid > earlier_zxid && self.committed.txn(zxid) == Some(reply);
        self.count_coverage(if is_logged {
            LOGGED_REFUSAL
        } else {
            UNLOGGED_REFUSAL
        });
        !is_logged
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ensemble::profile::Profile;
    use crate::ensemble::scenarios::scenario;
    use crate::ensemble::world::SimulationStats;

    /// A leader in a minority, changing members, moving sessions, and changing leaders.
    const SCENARIOS: [u8; 4] = [22, 25, 28, 29];
    const STORM_US: u64 = 4_000_000;

    fn run_seeds(seeds: std::ops::Range<u64>) {
        let mut total = SimulationStats::default();
        for (seed, &number) in seeds.zip(SCENARIOS.iter().cycle()) {
            let mut plan = scenario(number).plan(seed);
            plan.storm_us = plan.storm_us.min(STORM_US);
            plan.faults.retain(|fault| fault.at_us < STORM_US);
            let mut profile = Profile::of(&plan);
            (profile.exhausts_capacity, profile.pipeline) = (true, 12);
            println!("scenario {number}, seed {seed}");
            let mut world = Simulation::with_profile(plan, profile, false);
            while world.step() {}
            assert_eq!(world.failure, None);
            total.add(&world.stats);
        }
        println!("{:?}", total.marks);
        for mark in [
            LOGGED_REFUSAL,
            UNLOGGED_REFUSAL,
            "a write submitted to the next leader",
        ] {
            assert!(total.marks.contains_key(mark), "no run had {mark}");
        }
    }

    #[test]
    fn sessions_keep_their_order_while_alarms_come_and_go() {
        run_seeds(0..12);
    }
}

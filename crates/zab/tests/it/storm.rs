//! Checks the invariants under random crashes, slow disks, fragmented streams and broken links.

use crate::world::{Disk, Rng, World, config};
use zooid_zab::Sid;

#[test]
fn committed_transactions_survive_random_faults() {
    let seeds: u64 = match std::env::var("ZAB_STORMS") {
        Ok(seeds) => seeds.parse().expect("a number"),
        Err(_) => 20,
    };
    let first: u64 = match std::env::var("ZAB_SEED") {
        Ok(seed) => seed.parse().expect("a number"),
        Err(_) => 1,
    };
    let mut committed = 0;
    for seed in first..first + seeds {
        println!("seed {seed}");
        committed += storm(seed);
    }
    println!("{committed} transactions");
    assert!(
        committed as u64 > seeds,
        "storms that let nothing through show nothing"
    );
}

fn storm(seed: u64) -> usize {
    let rng = &mut Rng(seed);
    let voters = [3, 3, 5][rng.below(3) as usize];
    let observers = rng.below(2) as i64;
    let entries = [2, 10, 500][rng.below(3) as usize];
    let mut world = World::with(voters, observers, |params| {
        params.history_entries = entries;
        // In every second ensemble, observers connect to followers.
        params.observer_master_port = (seed % 2) as u16;
        params.seed = seed ^ params.sid as u64;
    });
    let all = voters + observers;
    world.start_all();
    let violence = 1 + rng.below(40);
    for _ in 0..3000 {
        let sid: Sid = 1 + rng.below(all as u64) as Sid;
        let up = world.servers[&sid].peer.is_some();
        match rng.below(1000) {
            n if n < violence => {
                if up {
                    world.crash_mid_write(sid, rng);
                } else {
                    world.start(sid);
                }
            }
            n if n < 2 * violence => {
                let other = 1 + rng.below(all as u64) as Sid;
                if rng.below(2) == 0 {
                    world.split(sid, other);
                } else {
                    world.heal();
                }
            }
            n if n < 3 * violence => {
                let server = world.servers.get_mut(&sid).unwrap();
                server.hold = rng.below(2) == 0;
                if !server.hold {
                    world.release_all(sid);
                }
            }
            n if n < 200 => world.release(sid, 1 + rng.below(3) as usize),
            n if n < 300 => {
                let longest = [10, 100, 1000][rng.below(3) as usize];
                let ms = rng.below(longest);
                world.skip(ms);
            }
            n if n < 400 => {
                if let Some(leader) = world.leader() {
                    world.propose_kind(leader, 5, &rng.below(u64::MAX).to_be_bytes());
                }
            }
            400 => {
                // A minority loses its disks for good, which is safe only if those servers know it.
                let down = world
                    .servers
                    .values()
                    .filter(|server| server.peer.is_none());
                if !up && down.count() as i64 == 1 && sid > voters {
                    world.servers.get_mut(&sid).unwrap().disk = Disk {
                        config: config(voters, observers, 0),
                        ..Disk::default()
                    };
                }
            }
            _ => {
                world.deliver_any(rng);
            }
        }
        world.check_invariants();
    }
    world.heal();
    for sid in 1..=all {
        world.release_all(sid);
        if world.servers[&sid].peer.is_none() {
            world.start(sid);
        }
    }
    // A server that accepted an epoch that was never established is rejected until the leader
    // changes (scenario 16).
    world.until(300_000, |world| world.leader().is_some());
    world.pass(130_000);
    if !world.is_settled() {
        let leader = world.leader().expect("a leader stays");
        world.crash(leader);
        world.until(300_000, |world| world.leader().is_some());
        world.start(leader);
    }
    let leader = world.settle(300_000);
    world.propose(leader);
    world.deliver();
    world.check_same();
    let state = &world.servers[&leader].state;
    for (zxid, proposal) in &world.committed {
        assert!(
            state.contains(proposal),
            "0x{zxid:x} was committed, and is lost (D1)"
        );
    }
    world.committed.len()
}

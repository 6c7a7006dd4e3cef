//! The leader's setting decides whether a follower applies a proposal before its COMMIT.

use zooid_zab::internal::set_conditional_commit;
use zooid_zab::{Peer, Sid};

use crate::network::Network;
use crate::world::World;

const LATENCY_MS: u64 = 10;

/// How many network delays a proposal needs until a follower has applied it, if `disabled` turns the setting off.
fn delays_to_follower(disabled: Sid) -> u64 {
    let mut world = World::new(3, 0);
    world.servers.get_mut(&disabled).unwrap().prepare = |peer: &mut Peer| {
        peer.enable_fast_failover();
        set_conditional_commit(peer, false);
    };
    let mut net = Network::start(world, &[disabled], LATENCY_MS);
    net.write_interval_ms = 0;
    net.pass(100);
    assert_eq!(net.leader(), 3);
    let zxid = net.world.propose(3);
    let is_applied = |net: &Network| net.world.servers[&1].state.iter().any(|it| it.zxid == zxid);
    net.until(100, is_applied) / LATENCY_MS
}

#[test]
fn only_the_leader_turns_it_off() {
    assert_eq!([1, 2, 3].map(delays_to_follower), [1, 1, 3]);
}

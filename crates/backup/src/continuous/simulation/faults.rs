//! Writes to the ensembles, and injects the faults of a scenario.

use std::rc::Rc;

use super::scenario::Scenario;
use super::world::{CLONE, ORIGINAL, World};
use super::{Simulation, checks};

/// Long enough for every routine listing to have happened twice.
const SETTLE_MS: i64 = 720_000;

/// Commits transactions, and purges the logs that the backup has released.
pub(super) async fn write(simulation: Rc<Simulation>) {
    loop {
        let pause_ms = {
            let world = &mut simulation.world.borrow_mut();
            for ensemble in 0..world.ensembles.len() {
                if !world.ensembles[ensemble].is_idle {
                    world.commit(ensemble);
                }
            }
            let server = world.below(300) as usize;
            if server < world.servers.len() {
                // The newest log file stays.
                let kept = world
                    .txns(server)
                    .iter()
                    .nth_back(1)
                    .map_or(0, |it| it.zxid);
                let released = world.servers[server].retained_after;
                world.purge(server, released.min(kept));
            }
            checks::progress(world);
            1 + world.below(3000)
        };
        simulation.sleep(pause_ms).await;
    }
}

/// Lets a task change the world between sleeps.
pub(super) struct Operator(pub(super) Rc<Simulation>);

pub(super) async fn run(simulation: Rc<Simulation>) {
    let operator = Operator(simulation);
    let scenario = operator.act(|world| {
        if world.scenario == Scenario::Everything {
            world.bucket.max_request_ms = 20_000;
            world.bucket.max_listing_ms = 20_000;
        }
        world.restart_all();
        world.commit(ORIGINAL);
        (0..3).for_each(|server| world.catch_up(server));
        world.scenario
    });
    operator.0.sleep(60_000).await;
    operator.heal().await;
    let clone_at = operator.act(|world| world.below(6));
    for round in 0..8 {
        operator.act(|world| {
            world.calm_since_ms = None;
            world.ensembles[ORIGINAL].is_idle = world.chance(25);
        });
        if round == clone_at && matches!(scenario, Scenario::Clones | Scenario::Everything) {
            operator.start_clone().await;
        }
        let kind = match scenario {
            Scenario::Clones => Scenario::ALL[operator.act(|world| world.below(2)) as usize],
            Scenario::Everything => Scenario::ALL[operator.act(|world| world.below(6)) as usize],
            _ => scenario,
        };
        operator.inject(kind).await;
        // In the last scenario, faults overlap.
        if scenario != Scenario::Everything || operator.act(|world| world.chance(40)) {
            operator.heal().await;
        }
        operator.disturb_clone();
    }
    operator.act(|world| world.ensembles[ORIGINAL].is_idle = false);
    operator.heal().await;
    operator.0.sleep(SETTLE_MS).await;
    operator.act(checks::at_end);
}

impl Operator {
    pub(super) fn act<T>(&self, action: impl FnOnce(&mut World) -> T) -> T {
        action(&mut self.0.world.borrow_mut())
    }

    pub(super) async fn wait_up_to(&self, max_ms: i64) {
        self.0.sleep(self.act(|world| world.below(max_ms))).await;
    }

    /// The writer in half of the cases.
    pub(super) fn victim(&self) -> usize {
        self.act(|world| {
            let writer = (0..3).find(|&it| world.servers[it].status.writes);
            match writer {
                Some(writer) if world.chance(50) => writer,
                _ => world.below(3) as usize,
            }
        })
    }

    pub(super) async fn take_down(&self, server: usize) {
        self.act(|world| match world.chance(50) {
            true => world.stop(server),
            false => world.kill(server),
        });
        self.0.sleep(2000).await;
        self.act(|world| world.kill(server));
    }

    async fn heal(&self) {
        self.act(|world| {
            world.heal_bucket();
            (0..3).for_each(|server| world.cut_off(server, false));
            world.restart_all();
            world.calm_since_ms = world.calm_since_ms.or(Some(world.now_ms));
        });
        self.0.sleep(30_000).await;
        self.wait_up_to(60_000).await;
    }

    async fn inject(&self, kind: Scenario) {
        let server = self.victim();
        match kind {
            Scenario::FullRestarts => {
                self.act(|world| (0..3).for_each(|it| world.kill(it)));
                self.wait_up_to(20_000).await;
                // The others are a quorum, and may have to do without the writer.
                self.act(|world| {
                    (0..3)
                        .filter(|&it| it != server)
                        .for_each(|it| world.start(it));
                    world.calm_since_ms = world.ensembles[ORIGINAL].leader.map(|_| world.now_ms);
                });
                self.wait_up_to(30_000).await;
            }
            Scenario::Restarts => {
                self.take_down(server).await;
                self.act(|world| {
                    world.calm_since_ms = (world.scenario == kind).then_some(world.now_ms)
                });
                self.wait_up_to(30_000).await;
            }
            Scenario::Replacements => self.replace(server).await,
            Scenario::SlowStore => {
                self.act(|world| {
                    world.note("slow store".to_owned());
                    world.bucket.max_request_ms = 2000;
                    world.bucket.max_listing_ms =
                        if world.scenario == kind { 3000 } else { 60_000 };
                });
                self.wait_up_to(120_000).await;
            }
            Scenario::Partitions => {
                self.act(|world| world.cut_off(server, true));
                self.wait_up_to(90_000).await;
            }
            _ => self.outage().await,
        }
    }

    async fn replace(&self, server: usize) {
        self.take_down(server).await;
        self.act(|world| {
            let all = world.ensembles[ORIGINAL].txns.len();
            // An idle ensemble could lose every copy of its last archived transaction, and then not prove that none is missing.
            let keeps_log = |other| {
                world.scenario.loses_logs()
                    || world
                        .log(other)
                        .first()
                        .is_some_and(|it| it.zxid <= world.archived)
            };
            if (0..3).any(|other| {
                other != server && world.servers[other].applied == all && keeps_log(other)
            }) {
                world.wipe(server);
            }
            if world.chance(50) {
                world.servers[server].id += 3;
            }
        });
        self.wait_up_to(10_000).await;
        self.act(|world| world.start(server));
    }

    async fn outage(&self) {
        self.act(|world| {
            world.note("outage".to_owned());
            world.bucket.failing_percent = if world.chance(70) { 100 } else { 30 };
        });
        self.wait_up_to(60_000).await;
        for server in 0..3 {
            match self.act(|world| world.below(5)) {
                0 => self.take_down(server).await,
                1 | 2 => self.replace(server).await,
                3 => self.act(|world| {
                    world.note(format!("purge {server}"));
                    let committed = world.servers[server].committed;
                    world.purge(server, committed - 2);
                }),
                _ => {}
            }
        }
        self.act(World::heal_bucket);
        self.wait_up_to(60_000).await;
    }

    /// Starts a copy that is current or old, while the original runs or is down.
    async fn start_clone(&self) {
        self.wait_up_to(12_000).await;
        if self.act(|world| world.chance(50)) {
            for server in 0..3 {
                self.take_down(server).await;
            }
        }
        self.act(|world| {
            world.clone_ensemble();
            world.ensembles[CLONE].is_idle = world.chance(40);
            if world.chance(30) {
                world.restart_all();
            }
        });
        self.wait_up_to(8000).await;
        self.act(|world| (3..6).for_each(|server| world.start(server)));
        self.wait_up_to(30_000).await;
        self.disturb_clone();
        self.wait_up_to(10_000).await;
        self.act(World::restart_all);
    }

    fn disturb_clone(&self) {
        self.act(|world| match world.below(10) {
            _ if world.ensembles.len() <= CLONE => {}
            0 => (3..6).for_each(|server| world.stop(server)),
            1 => (3..6).for_each(|server| world.kill(server)),
            2 => world.ensembles[CLONE].is_idle = false,
            _ => {}
        });
    }
}

//! Randomized test in which clients connect, disconnect and move during partitions. Acknowledged
//! writes must survive, ephemeral nodes must end with their sessions, and counters must balance.

use crate::ensemble::feed::{self, FeedReader};
use crate::ensemble::{ClientId, Hello, World, create, settings};
use std::sync::atomic::Ordering;
use zooid_node::Settings;
use zooid_proto::ErrorCode;
use zooid_proto::client::create_mode::{EPHEMERAL, PERSISTENT};
use zooid_proto::client::{Empty, ExistsRequest, SyncRequest};
use zooid_proto::ops::Request;
use zooid_proto::random::SplitMix64;

const STEPS: usize = 300;
const SEEDS: u64 = 12;

struct Rng(SplitMix64);

impl Rng {
    fn below(&mut self, bound: usize) -> usize {
        self.0.below(bound as u64) as usize
    }
}

struct Run {
    world: World,
    rng: Rng,
    clients: Vec<(ClientId, i64)>,
    /// The requests in flight for each client, with the path if it creates a persistent node.
    asked: Vec<(ClientId, Vec<Option<String>>)>,
    acknowledged: Vec<String>,
    made: usize,
    followers: Vec<FeedReader>,
}

impl Run {
    fn step(&mut self) {
        match self.rng.below(21) {
            20 => {
                let at = self.rng.below(3);
                self.followers[at].read();
            }
            0..3 => self.connect(0),
            3..6 if !self.clients.is_empty() => {
                let (_, session) = self.clients[self.rng.below(self.clients.len())];
                self.connect(session);
            }
            6 if !self.world.is_partitioned() => {
                let at = self.rng.below(3);
                self.world.isolate(at);
            }
            7 => self.world.heal(),
            8 => {
                let ms = 1 + self.rng.below(5000);
                self.world.pass(ms as i64);
            }
            9 => self.world.pass(20),
            _ if !self.clients.is_empty() => self.ask(),
            _ => {}
        }
        for (client, _) in self.clients.clone() {
            self.take(client);
        }
        let world = &self.world;
        self.clients.retain(|(client, _)| !world.is_closed(*client));
    }

    fn connect(&mut self, session: i64) {
        let hello = Hello {
            timeout_ms: 2000 + self.rng.below(8000) as i32,
            session,
            read_only: self.rng.below(2) == 0,
            proved: None,
        };
        let at = self.rng.below(3);
        if let Some((client, answer)) = self.world.connect(at, hello)
            && answer.session_id != 0
        {
            self.clients.push((client, answer.session_id));
            self.asked.push((client, Vec::new()));
        }
    }

    fn ask(&mut self) {
        let (client, _) = self.clients[self.rng.below(self.clients.len())];
        let (mut requests, mut paths) = (Vec::new(), Vec::new());
        for _ in 0..=self.rng.below(4) {
            self.made += 1;
            let path = format!("/n-{}", self.made);
            let root = || Some("/".into());
            let request = match self.rng.below(12) {
                0..4 => create(&path, PERSISTENT),
                4..6 => create(&path, EPHEMERAL),
                6 => Request::Sync(SyncRequest { path: root() }),
                7 => Request::CloseSession(Empty {}),
                _ => Request::Exists(ExistsRequest {
                    path: root(),
                    watch: true,
                }),
            };
            let is_kept = matches!(&request, Request::Create(r) if r.flags == PERSISTENT);
            paths.push(is_kept.then_some(path));
            requests.push(request);
        }
        let entry = self.asked.iter_mut().find(|(of, _)| *of == client);
        entry.expect("it is there").1.extend(paths);
        let replies = self.world.ask(client, &requests);
        self.note(client, &replies);
    }

    fn take(&mut self, client: ClientId) {
        let replies = self.world.replies(client);
        self.note(client, &replies);
    }

    fn note(&mut self, client: ClientId, replies: &[(i64, ErrorCode)]) {
        let entry = self.asked.iter_mut().find(|(of, _)| *of == client);
        let asked = &mut entry.expect("it is there").1;
        for ((_, code), path) in replies.iter().zip(asked.drain(..replies.len())) {
            if *code == ErrorCode::Ok {
                self.acknowledged.extend(path);
            }
        }
    }

    /// Heals the partition, expires all sessions, and checks the final state.
    fn end(mut self) -> usize {
        self.world.heal();
        self.world.until_all_serve();
        self.world.pass(30_000);
        let digests: Vec<_> = (0..3)
            .map(|at| self.world.shared(at).tree.read().digest())
            .collect();
        assert_eq!(digests, vec![digests[0]; 3], "the same tree everywhere");
        for at in 0..3 {
            assert_eq!(self.world.sessions(at), (0, 0), "sessions on {at}");
            let shared = self.world.shared(at);
            assert_eq!(shared.outstanding.load(Ordering::Relaxed), 0, "on {at}");
            assert_eq!(shared.digest_mismatches.load(Ordering::Relaxed), 0);
            let tree = shared.tree.read();
            assert_eq!(tree.ephemerals_count(), 0, "nodes without sessions on {at}");
            for path in &self.acknowledged {
                assert!(tree.get(path).is_some(), "{path} is lost on {at}");
            }
        }
        self.followers.iter_mut().for_each(FeedReader::read);
        feed::compare(&self.followers);
        self.acknowledged.len()
    }
}

fn run(seed: u64, settings: &Settings) -> usize {
    let world = World::new(settings);
    let mut run = Run {
        followers: (0..3).map(|at| FeedReader::new(&world, at)).collect(),
        world,
        rng: Rng(SplitMix64(seed)),
        clients: Vec::new(),
        asked: Vec::new(),
        acknowledged: Vec::new(),
        made: 0,
    };
    for _ in 0..STEPS {
        run.step();
    }
    run.end()
}

#[test]
fn sessions_of_all_kinds_while_members_come_and_go() {
    let kinds = [(true, true), (true, false), (false, false)];
    let mut acknowledged = 0;
    for seed in 0..SEEDS {
        for (local_sessions, local_sessions_upgrading) in kinds {
            println!("seed {seed}, local {local_sessions}, upgrading {local_sessions_upgrading}");
            acknowledged += run(
                seed,
                &Settings {
                    local_sessions,
                    local_sessions_upgrading,
                    ..settings()
                },
            );
        }
    }
    println!("{acknowledged} nodes acknowledged and found");
    assert!(acknowledged > 100);
}

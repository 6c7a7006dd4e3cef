//! Numbers the states of the servers, and computes each transition between them once.
//!
//! A `Peer` can be neither cloned nor hashed. A state is therefore rebuilt by replaying the events that first led to
//! it, and identified by its `Debug` text. Few states of single servers make up all those of an ensemble.

use std::fmt::Write;
use std::hash::BuildHasher;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use foldhash::quality::FixedState;
use zooid_zab::Sid;

use super::checks::Invariant;
use super::scenario::Scenario;
use super::server::{Event, Output, Server, Summary};

type Map<K, V> = hashbrown::HashMap<K, V, foldhash::fast::FixedState>;

/// The servers that are kept to save replays.
const MAX_LIVE_SERVERS: usize = 4096;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct NodeId(u32);

enum Origin {
    New(Sid),
    /// An event at a time.
    After(NodeId, Event, u64),
}

struct Node {
    origin: Origin,
    /// What the server did on its way here.
    outputs: Arc<[Output]>,
    summary: Summary,
    /// The first node with the same state, once that was asked for.
    canonical: Option<NodeId>,
}

pub(super) struct ServerGraph {
    scenario: Scenario,
    nodes: Vec<Node>,
    edges: Map<(NodeId, Event, u64), NodeId>,
    by_fingerprint: Map<u64, NodeId>,
    live: Map<NodeId, Server>,
}

impl ServerGraph {
    pub(super) fn new(scenario: Scenario) -> ServerGraph {
        ServerGraph {
            scenario,
            nodes: Vec::new(),
            edges: Map::default(),
            by_fingerprint: Map::default(),
            live: Map::default(),
        }
    }

    /// Adds a server that has not started.
    pub(super) fn add_server(&mut self, sid: Sid) -> NodeId {
        self.add(Origin::New(sid), Server::new(sid), Vec::new())
    }

    pub(super) fn summary(&self, id: NodeId) -> &Summary {
        &self.nodes[id.0 as usize].summary
    }

    /// Returns the server's next state, and what it does.
    pub(super) fn step(&mut self, from: NodeId, event: Event, now: u64) -> (NodeId, Arc<[Output]>) {
        let edge = (from, event, now);
        let to = match self.edges.get(&edge) {
            Some(&to) => to,
            None => {
                let mut server = self.take_server(from);
                let handle = AssertUnwindSafe(|| server.handle(&edge.1, now, &self.scenario));
                let outputs =
                    catch_unwind(handle).unwrap_or(vec![Output::Violates(Invariant::Sound)]);
                let to = self.add(Origin::After(from, edge.1.clone(), now), server, outputs);
                self.edges.insert(edge, to);
                to
            }
        };
        let node = &self.nodes[to.0 as usize];
        (node.canonical.unwrap_or(to), node.outputs.clone())
    }

    /// Returns one ID for all nodes with the same state.
    pub(super) fn canonical(&mut self, id: NodeId) -> NodeId {
        if let Some(known) = self.nodes[id.0 as usize].canonical {
            return known;
        }
        let server = self.take_server(id);
        let mut state = StateText::default();
        write!(state, "{server:?}").expect("a string takes any text");
        let fingerprint = FixedState::default().hash_one(&state.text);
        let first = *self.by_fingerprint.entry(fingerprint).or_insert(id);
        self.nodes[id.0 as usize].canonical = Some(first);
        self.live.insert(first, server);
        first
    }

    fn add(&mut self, origin: Origin, server: Server, outputs: Vec<Output>) -> NodeId {
        let id = NodeId(u32::try_from(self.nodes.len()).expect("the memory ends first"));
        self.nodes.push(Node {
            origin,
            outputs: outputs.into(),
            summary: server.summary(),
            canonical: None,
        });
        if self.live.len() >= MAX_LIVE_SERVERS {
            self.live.clear();
        }
        self.live.insert(id, server);
        id
    }

    fn take_server(&mut self, mut id: NodeId) -> Server {
        let mut path = Vec::new();
        let mut server = loop {
            if let Some(server) = self.live.remove(&id) {
                break server;
            }
            match &self.nodes[id.0 as usize].origin {
                Origin::New(sid) => break Server::new(*sid),
                Origin::After(parent, event, now) => {
                    path.push((event, *now));
                    id = *parent;
                }
            }
        };
        for (event, now) in path.into_iter().rev() {
            server.handle(event, now, &self.scenario);
        }
        server
    }
}

/// Counters of past events, which would tell apart states that behave alike.
const IGNORED_COUNTERS: [&str; 6] = [
    "taken",
    "taken_at_start",
    "received",
    "requests",
    "diffs_sent",
    "snapshots_sent",
];

/// Collects `Debug` text without the values of [`IGNORED_COUNTERS`]. A derived `Debug` writes each name by itself.
#[derive(Default)]
struct StateText {
    text: String,
    is_in_counter: bool,
}

impl Write for StateText {
    fn write_str(&mut self, part: &str) -> std::fmt::Result {
        self.is_in_counter = match self.is_in_counter {
            true => part == ": " || part.bytes().all(|byte| byte.is_ascii_digit()),
            false => IGNORED_COUNTERS.contains(&part),
        };
        if !self.is_in_counter {
            self.text.push_str(part);
        }
        Ok(())
    }
}

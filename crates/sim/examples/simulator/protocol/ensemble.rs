//! The states and steps of the search.
//!
//! Requests and faults can come between any two events. Packets and disk operations come in every order, or in a fixed
//! one with a few late events, as the scenario says. Connections open and heartbeats arrive at once. Time passes only
//! while nothing else can happen, and a partition heals only then.

use std::fmt;
use std::sync::{Mutex, MutexGuard};

use stateright::{Model, Property};
use zooid_proto::members::Membership;
use zooid_proto::quorum::kind;
use zooid_sim::ensemble::check::quorum::is_quorum;
use zooid_zab::Sid;
use zooid_zab::mutations::{PeerSafeguard, disable};

use super::checks::{Committed, Coverage, Invariant};
use super::network::{Network, Partition, Stream};
use super::scenario::{Fault, Request, Scenario};
use super::server::{Event, Output, Port, Sent, Summary};
use super::server_graph::{NodeId, ServerGraph};

const SIDS: [Sid; 3] = [1, 2, 3];

/// All running members must serve by this time. It allows each fault two timeouts of `initLimit`.
const MAX_TIME_MS: u64 = 100_000;

/// Until this time, timers can overtake a late event. It covers a server's first attempts to reconnect.
const MAX_LATE_MS: u64 = 100;

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct State {
    servers: [NodeId; 3],
    network: Network,
    now: u64,
    requests: u8,
    faults: u8,
    late_events: u8,
    /// The servers whose next disk operation is late.
    held_disks: [bool; 3],
    committed: Committed,
    violation: Option<Invariant>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    /// The next event of the stream with this index arrives.
    Deliver(usize, Label),
    /// It is late.
    Hold(usize, Label),
    Persist(Sid),
    HoldDisk(Sid),
    Request(Request, Sid),
    Fault(Fault),
    /// The partition ends, and the stalled packets of this port arrive first.
    Heal(Port),
    /// The next timer expires.
    Wait,
}

/// Describes a message in the steps of a violation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Label(Sid, Sid, &'static str);

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Action::Deliver(_, Label(from, to, name)) => write!(f, "{name} {from}>{to}"),
            Action::Hold(_, Label(from, to, name)) => write!(f, "late {name} {from}>{to}"),
            Action::Fault(fault) => write!(f, "{fault:?}"),
            other => write!(f, "{other:?}"),
        }
    }
}

pub(super) struct Ensemble {
    scenario: Scenario,
    membership: Membership,
    mutation: Option<PeerSafeguard>,
    cache: Mutex<Cache>,
}

struct Cache {
    graph: ServerGraph,
    /// The servers before their start.
    roots: [NodeId; 3],
    shown: Vec<Coverage>,
}

impl Ensemble {
    pub(super) fn new(scenario: Scenario, mutation: Option<PeerSafeguard>) -> Ensemble {
        let mut graph = ServerGraph::new(scenario.clone());
        let cache = Cache {
            roots: SIDS.map(|sid| graph.add_server(sid)),
            graph,
            shown: Vec::new(),
        };
        Ensemble {
            membership: Membership::parse(&scenario.membership(), true).expect("it is valid"),
            scenario,
            mutation,
            cache: cache.into(),
        }
    }

    pub(super) fn has_shown(&self, coverage: Coverage) -> bool {
        self.cache().shown.contains(&coverage)
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().expect("a peer's panic is caught")
    }

    fn transition(&self, state: State) -> Transition<'_> {
        // The checker has its own thread.
        disable(self.mutation);
        Transition {
            model: self,
            cache: self.cache(),
            state,
        }
    }
}

impl Model for Ensemble {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let servers = self.cache().roots;
        let mut start = self.transition(State {
            servers,
            network: Network::default(),
            now: 0,
            requests: 0,
            faults: 0,
            late_events: self.scenario.max_late,
            held_disks: [false; 3],
            committed: Committed::default(),
            violation: None,
        });
        for sid in SIDS.into_iter().rev() {
            start.handle(sid, Event::Start);
        }
        start.deliver_immediate();
        while let Some(&action) = start.progress().first() {
            start.execute(action);
        }
        start.state.late_events = 0;
        vec![start.finish()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let view = self.transition(state.clone());
        if let Some((index, stream)) = view.next_vote() {
            return view.add_with_delay(Action::Deliver(index, label(stream)), actions);
        }
        let progress = view.progress();
        let is_ordered = state.faults >= self.scenario.fixed_order_from;
        let is_prompt = |it| !matches!(it, Action::Wait | Action::Heal(_)) && !view.is_held(it);
        match progress.iter().find(|&&it| is_ordered && is_prompt(it)) {
            Some(&next) => view.add_with_delay(next, actions),
            None => actions.extend(progress),
        }
        if state.violation.is_none() {
            actions.extend(view.next_request());
            view.add_faults(actions);
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut transition = self.transition(state.clone());
        transition.execute(action);
        Some(transition.finish())
    }

    fn properties(&self) -> Vec<Property<Self>> {
        macro_rules! holds {
            ($($invariant:ident),*) => {
                vec![$(Property::<Self>::always(Invariant::$invariant.name(), |_, state| {
                    state.violation != Some(Invariant::$invariant)
                })),*]
            };
        }
        holds![Sound, Durable, NothingLost, Fresh, Ordered, Live]
    }
}

/// A state while it is examined or changed.
struct Transition<'a> {
    model: &'a Ensemble,
    cache: MutexGuard<'a, Cache>,
    state: State,
}

impl Transition<'_> {
    fn summary(&self, sid: Sid) -> &Summary {
        (self.cache.graph).summary(self.state.servers[sid as usize - 1])
    }

    fn running(&self) -> impl Iterator<Item = Sid> {
        SIDS.into_iter().filter(|&sid| self.summary(sid).is_running)
    }

    /// The steps that the ensemble can take by itself.
    fn progress(&self) -> Vec<Action> {
        if self.state.violation.is_some() {
            return Vec::new();
        }
        let in_flight = self.state.network.deliverable();
        let mut actions = Vec::from_iter(in_flight.map(|(at, it)| Action::Deliver(at, label(it))));
        let busy = self.running().filter(|&sid| self.summary(sid).is_disk_busy);
        actions.extend(busy.map(Action::Persist));
        if let Some(partition) = self.state.network.partition.filter(|_| actions.is_empty()) {
            return self.wait_or_heal(partition);
        }
        let may_wait = match actions.is_empty() {
            true => self.has_quorum() && !self.is_settled(),
            false => actions.iter().all(|&it| self.is_held(it)) && self.is_reconnect_due(),
        };
        actions.extend(may_wait.then_some(Action::Wait));
        actions
    }

    /// The steps of an ensemble in which only stalled packets are in flight.
    fn wait_or_heal(&self, partition: Partition) -> Vec<Action> {
        let (min_ms, max_ms) = self.model.scenario.partition_ms;
        let may_last = self.next_timeout() - partition.since_ms <= max_ms;
        let mut actions = Vec::from_iter(may_last.then_some(Action::Wait));
        if !may_last || self.state.now - partition.since_ms >= min_ms {
            actions.extend([Port::Election, Port::Quorum].map(Action::Heal));
        }
        actions
    }

    /// Whether a server that does not serve has a timer that can overtake a late event.
    fn is_reconnect_due(&self) -> bool {
        let mut summaries = self.running().map(|sid| self.summary(sid));
        summaries.any(|it| it.serving_epoch.is_none()) && self.next_timeout() <= MAX_LATE_MS
    }

    fn next_timeout(&self) -> u64 {
        let timeouts = self.running().filter_map(|sid| self.summary(sid).timeout);
        timeouts.min().unwrap_or(u64::MAX).max(self.state.now + 1)
    }

    fn is_held(&self, action: Action) -> bool {
        match action {
            Action::Deliver(index, _) => self.state.network.streams[index].is_held,
            Action::Persist(sid) => self.state.held_disks[sid as usize - 1],
            _ => false,
        }
    }

    fn may_be_late(&self) -> bool {
        self.state.late_events < self.model.scenario.max_late
    }

    /// Adds the next step of a fixed order, and the alternative that it is late.
    fn add_with_delay(&self, next: Action, actions: &mut Vec<Action>) {
        actions.push(next);
        actions.extend(match next {
            _ if !self.may_be_late() => None,
            Action::Deliver(index, label) => Some(Action::Hold(index, label)),
            Action::Persist(sid) => Some(Action::HoldDisk(sid)),
            _ => None,
        });
    }

    fn has_quorum(&self) -> bool {
        is_quorum(&self.model.membership, |sid| self.summary(sid).is_running)
    }

    /// Whether all running members serve the whole history, in one epoch.
    fn is_settled(&self) -> bool {
        let summaries = || self.running().map(|sid| self.summary(sid));
        let newest = summaries().filter_map(|it| it.serving_epoch).max();
        let committed = self.state.committed.zxids.len();
        newest.is_some()
            && summaries().all(|it| (it.serving_epoch, it.applied) == (newest, committed))
    }

    fn next_request(&self) -> Option<Action> {
        let &(request, sid) =
            (self.model.scenario.requests).get(usize::from(self.state.requests))?;
        (self.summary(sid).serving_epoch).map(|_| Action::Request(request, sid))
    }

    fn add_faults(&self, actions: &mut Vec<Action>) {
        let scenario = &self.model.scenario;
        // An ensemble without a request is in the state of one that has completed it. But a partition needs the
        // requests for its new leader.
        let is_early =
            self.state.requests == 0 && !matches!(scenario.first_fault, Some(Fault::Isolate(_)));
        if self.state.faults == scenario.max_faults || is_early {
            return;
        }
        if let (0, Some(fault)) = (self.state.faults, scenario.first_fault) {
            return actions.push(Action::Fault(fault));
        }
        for sid in self.running() {
            actions.extend([Fault::Crash(sid), Fault::Restart(sid)].map(Action::Fault));
            let others = self.running().filter(|&other| other > sid);
            actions.extend(others.map(|other| Action::Fault(Fault::BreakLink(sid, other))));
        }
    }

    /// The next message that needs no decision of the search, or else one whether it is late.
    fn next_immediate(&self) -> Option<(usize, &Stream)> {
        let mut streams = self.state.network.deliverable();
        let opens =
            |it: &Stream| matches!(it.events[..], [Event::Accepted(..) | Event::Dialed(_), ..]);
        let is_due = |it: &Stream| it.port == Port::Election && !it.is_held;
        (streams.clone().find(|(_, it)| opens(it)))
            .or_else(|| streams.find(|(_, it)| is_due(it)))
            .filter(|_| self.state.violation.is_none())
    }

    /// The next message, if it is a vote that may be late.
    fn next_vote(&self) -> Option<(usize, &Stream)> {
        (self.next_immediate()).filter(|(_, it)| self.may_be_late() && label(it).2 == VOTE)
    }

    fn deliver_immediate(&mut self) {
        while self.next_vote().is_none()
            && let Some((index, _)) = self.next_immediate()
        {
            self.deliver(index);
        }
    }

    fn deliver(&mut self, index: usize) {
        let sid = self.state.network.streams[index].to;
        let event = self.state.network.take(index);
        self.handle(sid, event);
    }

    fn execute(&mut self, action: Action) {
        let state = &mut self.state;
        match action {
            Action::Deliver(index, _) => self.deliver(index),
            Action::Hold(index, _) => {
                state.network.streams[index].is_held = true;
                state.late_events += 1;
            }
            Action::Persist(sid) => {
                state.held_disks[sid as usize - 1] = false;
                self.handle(sid, Event::Persisted);
            }
            Action::HoldDisk(sid) => {
                state.held_disks[sid as usize - 1] = true;
                state.late_events += 1;
            }
            Action::Request(request, sid) => {
                let sent = Sent {
                    number: state.requests.into(),
                    committed: match request {
                        Request::Write => 0,
                        Request::Sync | Request::Barrier => state.committed.zxids.len(),
                    },
                };
                state.requests += 1;
                self.handle(sid, Event::Request(request, sent));
            }
            Action::Fault(Fault::Crash(sid)) => self.crash(sid),
            Action::Fault(Fault::Restart(sid)) => {
                self.crash(sid);
                self.handle(sid, Event::Start);
            }
            Action::Fault(Fault::Swap(sid, implementation)) => {
                self.crash(sid);
                self.handle(sid, Event::Install(implementation));
                self.handle(sid, Event::Start);
            }
            Action::Fault(Fault::BreakLink(a, b)) => {
                state.faults += 1;
                state.network.reset(|from, to| (from, to) == (a, b));
            }
            Action::Fault(Fault::Isolate(isolated)) => {
                state.faults += 1;
                let since_ms = state.now;
                state.network.partition = Some(Partition { isolated, since_ms });
            }
            Action::Heal(first) => state.network.heal(first),
            Action::Wait => self.wait(),
        }
        self.deliver_immediate();
    }

    fn crash(&mut self, sid: Sid) {
        self.state.faults += 1;
        self.state.network.crash(sid);
        self.state.held_disks[sid as usize - 1] = false;
        self.handle(sid, Event::Crash);
        // All that remains is its disk, which many states share.
        let node = &mut self.state.servers[sid as usize - 1];
        *node = self.cache.graph.canonical(*node);
    }

    fn wait(&mut self) {
        let now = self.next_timeout();
        if now > MAX_TIME_MS {
            self.state.violation = Some(Invariant::Live);
            return;
        }
        self.state.now = now;
        for sid in SIDS {
            if self.summary(sid).timeout.is_some_and(|due| due <= now) {
                self.handle(sid, Event::Tick);
            }
        }
    }

    fn handle(&mut self, sid: Sid, event: Event) {
        if self.state.violation.is_some() {
            return;
        }
        let node = &mut self.state.servers[sid as usize - 1];
        let (next, outputs) = self.cache.graph.step(*node, event, self.state.now);
        *node = next;
        let result = outputs.iter().try_for_each(|it| self.observe(sid, it));
        self.state.violation = result.err();
    }

    fn observe(&mut self, sid: Sid, output: &Output) -> Result<(), Invariant> {
        match *output {
            Output::Dial(conn, to, port) => {
                let is_up = self.summary(to).is_running;
                self.state.network.dial(sid, conn, to, port, is_up);
            }
            Output::Send(conn, ref packet) => self.state.network.send(sid, conn, packet.clone()),
            Output::Close(conn) => self.state.network.close(sid, conn),
            Output::Established(epoch, ref history) => {
                self.state.committed.establish(epoch, sid, history)?;
                if self.state.committed.leader_count() > 1 {
                    self.show(Coverage::NewLeader);
                }
            }
            Output::Serves {
                ref history,
                is_leader,
            } => {
                if self.state.committed.serve(history)? {
                    let holds = |sid| self.summary(sid).durable.starts_with(history);
                    if !is_quorum(&self.model.membership, holds) {
                        return Err(Invariant::Durable);
                    }
                    if !is_leader {
                        self.show(Coverage::FollowerFirst);
                    }
                }
            }
            Output::Shows(coverage) => self.show(coverage),
            Output::Violates(invariant) => return Err(invariant),
        }
        Ok(())
    }

    fn show(&mut self, coverage: Coverage) {
        if !self.cache.shown.contains(&coverage) {
            self.cache.shown.push(coverage);
        }
    }

    /// Records the coverage that depends on a state, and not on an event.
    fn show_state(&mut self) {
        let summaries = SIDS.map(|sid| self.summary(sid));
        let leaders = || summaries.iter().filter(|it| it.is_leading);
        let epochs = || leaders().filter_map(|it| it.serving_epoch);
        let (old, new) = (epochs().min(), epochs().max());
        let has_stale_request = |it: &&Summary| it.serving_epoch == old && it.awaited > it.applied;
        let is_stale_winner = |it: &&Summary| {
            it.serving_epoch.is_none() && !it.durable.starts_with(&self.state.committed.zxids)
        };
        let has_stepped_down = |partition: Partition| {
            let isolated = self.summary(partition.isolated);
            isolated.is_running && isolated.serving_epoch.is_none()
        };
        let shown = [
            (old < new && summaries.iter().any(has_stale_request)).then_some(Coverage::TwoLeaders),
            (leaders().any(is_stale_winner)).then_some(Coverage::StaleWinner),
            (self.state.network.partition.is_some_and(has_stepped_down))
                .then_some(Coverage::StepDown),
        ];
        for coverage in shown.into_iter().flatten() {
            self.show(coverage);
        }
    }

    fn finish(mut self) -> State {
        self.show_state();
        // A peer that has panicked cannot be replayed.
        if self.state.violation.is_none() {
            self.state.servers = (self.state.servers).map(|node| self.cache.graph.canonical(node));
        }
        self.state
    }
}

const VOTE: &str = "vote";

/// Describes the next event of a stream.
fn label(stream: &Stream) -> Label {
    let int = |bytes: &[u8], at: usize| Some(i32::from_be_bytes(*bytes.get(at..)?.first_chunk()?));
    let name = match (&stream.events[0], stream.port) {
        // A notification has its length, and then its sender's state.
        (Event::Received(_, frame), Port::Election) => match (int(frame, 0), int(frame, 4)) {
            (Some(1..), Some(0..=3)) => VOTE,
            _ => "report",
        },
        (Event::Received(_, packet), _) => match int(packet, 0) {
            Some(zooid_zab::LOGGED) => "LOGGED",
            Some(number @ 1..=kind::INFORM_AND_ACTIVATE) => kind::name(number),
            _ => "packet",
        },
        (Event::Closed(_), _) => "close",
        _ => "open",
    };
    Label(stream.from, stream.to, name)
}

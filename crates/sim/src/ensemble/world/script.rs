//! Lets a test direct a simulation, in place of a plan's faults.
//!
//! By default the network and the disks have no latency, and the clocks agree. Most actions run the ensemble
//! until it is idle, within the current millisecond. A violated invariant panics.

use std::collections::BTreeSet;
use std::sync::Arc;

use zooid_node::feed::CommitFeedReader;
use zooid_node::member::Member;
use zooid_node::{ClockReading, ServerState, Settings};
use zooid_zab::{Input, PeerSettings};

use super::connections::SocketId;
use super::feed::NoopWaker;
use super::server::Server;
use super::{Event, Simulation, serving};
use crate::ensemble::history::EMPTY;
use crate::ensemble::plan::Plan;
use crate::ensemble::profile::Profile;
use crate::ensemble::volume::Volume;

/// The index of a member, which is its server ID minus one.
pub type MemberIndex = usize;

/// What a member supports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// The shipped defaults.
    Fast,
    /// `fastFailover=false`.
    Plain,
    /// Fast failover, but neither data reports nor self-repair.
    WithoutReports,
    /// Only the packets of Apache ZooKeeper.
    WithoutExtensions,
}

/// The part of a script that the servers' driver uses.
pub(super) struct Script {
    pub(super) settings: Settings,
    pub(super) announces_extensions: Vec<bool>,
    pub(super) clients: Vec<ScriptedClient>,
    pub(super) recording: Option<Vec<u8>>,
}

#[derive(Default)]
pub(super) struct ScriptedClient {
    pub(super) at: MemberIndex,
    pub(super) socket: SocketId,
    pub(super) received: Vec<u8>,
    pub(super) is_closed: bool,
    pub(super) sent_xid: i32,
    pub(super) answered_xid: i32,
    pub(super) answered_zxid: i64,
    /// The paths of the watch events among the replies taken so far.
    pub(super) events: Vec<String>,
}

/// A simulated ensemble whose clients, faults and time a test controls.
pub struct ScriptedEnsemble {
    pub(super) sim: Simulation,
    faults: ActiveFaults,
}

/// The faults that keep due events in the queue, or refuse connections.
#[derive(Default)]
struct ActiveFaults {
    isolated: BTreeSet<MemberIndex>,
    silent: BTreeSet<MemberIndex>,
    /// Pairs of a sender and a recipient.
    delayed: BTreeSet<(MemberIndex, MemberIndex)>,
    frozen: Option<MemberIndex>,
    deliveries_left: Option<usize>,
    are_disks_stalled: bool,
}

impl ScriptedEnsemble {
    /// Three voters that have elected the last of them.
    pub fn new(settings: &Settings) -> Self {
        Self::with_roles(settings, ["participant"; 3])
    }

    /// Three members with these roles in their `server.N` lines.
    pub fn with_roles(settings: &Settings, roles: [&str; 3]) -> Self {
        Self::mixed(settings, roles, [true; 3])
    }

    /// Three voters with Java's behaviour during elections.
    pub fn without_fast_failover(settings: &Settings) -> Self {
        Self::mixed(settings, ["participant"; 3], [false; 3])
    }

    /// Three members, of which only some have fast failover.
    pub fn mixed(settings: &Settings, roles: [&str; 3], is_fast: [bool; 3]) -> Self {
        let kinds = is_fast.map(|is_fast| if is_fast { Kind::Fast } else { Kind::Plain });
        Self::build(settings, &roles, &kinds, false)
    }

    /// Members that all serve. With `masters`, observers connect to followers.
    pub fn build(settings: &Settings, roles: &[&str], kinds: &[Kind], masters: bool) -> Self {
        let plan = Plan {
            // A plan puts its observers last, so the roles come from the configuration below.
            voters: roles.len(),
            observers: 0,
            masters,
            tick_ms: settings.tick_time_ms as u64,
            latency_us: (0, 0),
            disk_us: (0, 0),
            clocks: vec![0; roles.len()],
            stalls: u64::MAX,
            cuts: u64::MAX,
            snapshot_every: u64::MAX,
            // The packet limit follows this size.
            filler: PeerSettings::of(1).max_packet,
            clients: 0,
            ..Plan::with_defaults(0)
        };
        let fast_or = |other| {
            let bits = kinds.iter().map(|it| [Kind::Fast, other].contains(it));
            bits.rfold(0, |mask, bit| mask << 1 | u64::from(bit))
        };
        let profile = Profile {
            fast_failover: fast_or(Kind::WithoutReports),
            self_repair: fast_or(Kind::Plain),
            linearizable_reads: false,
            thread_delay_us: 0,
            ..Profile::of(&plan)
        };
        let mut sim = Simulation::with_profile(plan, profile, false);
        // Drop the plan's schedule.
        sim.queue.clear();
        sim.script = Some(Script {
            settings: settings.clone(),
            announces_extensions: Vec::from_iter(
                kinds.iter().map(|it| *it != Kind::WithoutExtensions),
            ),
            clients: Vec::new(),
            recording: None,
        });
        let line = |(n, role)| format!("server.{n}=s{n}:2888:3888:{role}\n");
        for at in 0..roles.len() {
            sim.servers[at].disk.config = (1..).zip(roles).map(line).collect();
            sim.start(at);
        }
        let faults = ActiveFaults::default();
        let mut ensemble = ScriptedEnsemble { sim, faults };
        ensemble.until_all_serve();
        ensemble
    }

    /// Gives each packet between members, and each disk operation, a fixed delay.
    pub fn set_delays(&mut self, one_way_ms: u64, sync_ms: u64) {
        self.sim.plan.latency_us = (one_way_ms * 1000, one_way_ms * 1000);
        self.sim.plan.disk_us = (sync_ms * 1000, sync_ms * 1000);
    }

    /// Advances time.
    pub fn pass(&mut self, ms: i64) {
        let end_ms = self.sim.now_us / 1000 + ms as u64;
        // The test may have changed a member directly.
        for at in (0..self.sim.servers.len()).filter(|at| self.faults.frozen != Some(*at)) {
            self.sim.pump(at);
        }
        while self.sim.failure.is_none()
            && let Some(index) = self.sim.queue.iter().rposition(|it| !self.is_held(it.1))
            && self.sim.queue[index].0 / 1000 <= end_ms
        {
            let (at_us, mut event) = self.sim.queue.remove(index);
            let is_isolated = |at| self.faults.isolated.contains(at);
            match (event, &mut self.faults.deliveries_left) {
                (Event::Link(..), Some(left)) => *left = left.saturating_sub(1),
                (Event::DialArrives(id), _) => {
                    let link = self.sim.net.link(id);
                    if link.is_some_and(|link| link.servers.iter().any(is_isolated)) {
                        event = Event::DialEnds(id);
                    }
                }
                _ => {}
            }
            self.sim.process_event(at_us.max(self.sim.now_us), event);
        }
        assert_eq!(self.sim.failure, None);
        self.sim.now_us = self.sim.now_us.max(end_ms * 1000);
    }

    fn is_held(&self, event: Event) -> bool {
        let (faults, Some(at)) = (&self.faults, self.sim.handling_server(event)) else {
            return false;
        };
        match event {
            _ if faults.frozen == Some(at) => true,
            Event::Disk(..) => faults.are_disks_stalled,
            Event::Link(id, side) => self.sim.net.other(id, side).is_some_and(|from| {
                faults.deliveries_left == Some(0)
                    || faults.delayed.contains(&(from, at))
                    || [from, at].iter().any(|it| faults.silent.contains(it))
            }),
            _ => false,
        }
    }

    /// Advances time without running any member, as when their host is paused.
    pub fn pause_all(&mut self, ms: u64) {
        self.sim.now_us += ms * 1000;
    }

    #[track_caller]
    fn until(&mut self, is_done: impl Fn(&Self) -> bool) {
        let end_ms = self.now_ms() + 60_000;
        while !is_done(self) {
            let roles = || Vec::from_iter(self.sim.servers.iter().map(Server::role));
            assert!(self.now_ms() < end_ms, "timed out with {:?}", roles());
            self.pass(1);
        }
    }

    /// Advances time until all members serve and one of them leads.
    #[track_caller]
    pub fn until_all_serve(&mut self) {
        let serves = |server: &Server| server.role().is_some_and(serving);
        self.until(|it| it.sim.servers.iter().all(serves) && it.leader().is_some());
    }

    /// Advances time until the members other than `old` serve, and one of them leads.
    #[track_caller]
    pub fn until_replaced(&mut self, old: MemberIndex) {
        self.until(|it| {
            let mut others = (0..it.sim.servers.len()).filter(|at| *at != old);
            others.clone().any(|at| !it.shared(at).is_learning())
                && others.all(|at| it.shared(at).is_running())
        });
    }

    /// Applies an operator's action to a member.
    pub fn operate<T>(
        &mut self,
        at: MemberIndex,
        action: impl FnOnce(&mut Member, ClockReading) -> T,
    ) -> T {
        let now = self.sim.now(at);
        let result = action(&mut self.sim.process(at).member, now);
        self.pass(0);
        result
    }

    /// Kills a member and starts it again, by choice on an empty disk. It runs only once time passes.
    pub fn restart(&mut self, at: MemberIndex, is_wiped: bool) {
        self.sim.crash(at, false);
        if is_wiped {
            self.sim.replace_volume(at, Volume::empty(0, false), EMPTY);
            self.sim.epochs.forget_promises(at);
        }
        self.sim.start(at);
    }

    /// Tells a member that its log before the newest transaction was purged.
    pub fn purge(&mut self, at: MemberIndex) {
        let zxid = self.zxid(at);
        self.sim.input(at, Input::LogStartsAt { zxid });
    }

    /// Partitions a member until [`Self::heal`]. Its connections close after the packets in flight.
    pub fn isolate(&mut self, at: MemberIndex) {
        self.faults.isolated.insert(at);
        for link in self.sim.net.between(at, None) {
            self.sim.break_link(link, false);
        }
        self.pass(0);
    }

    /// Isolates a member. The packets in flight to it are lost, and by choice those from it.
    pub fn fail(&mut self, at: MemberIndex, are_sent_packets_delivered: bool) {
        let is_lost = |from, to| to == at || from == at && !are_sent_packets_delivered;
        self.sim.net.drop_in_flight(is_lost);
        self.faults.deliveries_left = None;
        self.isolate(at);
    }

    /// Lets isolated members connect again.
    pub fn heal(&mut self) {
        self.faults.isolated.clear();
    }

    /// Blocks all packets from and to a member, while its connections stay open.
    pub fn silence(&mut self, at: MemberIndex) {
        self.faults.silent.insert(at);
        self.faults.isolated.insert(at);
    }

    /// Ends [`Self::silence`]. The blocked packets are lost, and the connections are reset.
    pub fn reconnect(&mut self, at: MemberIndex) {
        self.faults.silent.remove(&at);
        self.fail(at, false);
        self.heal();
    }

    /// Delivers only `packets` more packets, until [`Self::fail`] or [`Self::freeze`].
    pub fn stop_after(&mut self, packets: usize) {
        self.faults.deliveries_left = Some(packets);
    }

    /// Holds the packets from one member to another.
    pub fn delay(&mut self, from: MemberIndex, to: MemberIndex) {
        self.faults.delayed.insert((from, to));
    }

    /// Pauses a member's process. Connections to it still succeed.
    pub fn freeze(&mut self, at: MemberIndex) {
        (self.faults.frozen, self.faults.deliveries_left) = (Some(at), None);
    }

    /// Ends [`Self::delay`] and [`Self::freeze`].
    pub fn resume(&mut self) {
        self.faults.delayed.clear();
        self.faults.frozen = None;
        self.pass(0);
    }

    /// Holds all disk operations, so that no write commits.
    pub fn stall_disks(&mut self) {
        self.faults.are_disks_stalled = true;
    }

    /// Ends [`Self::stall_disks`].
    pub fn resume_disks(&mut self) {
        self.faults.are_disks_stalled = false;
        self.pass(0);
    }

    /// Returns all that the members send to each other during `action`.
    pub fn record<T>(&mut self, action: impl FnOnce(&mut Self) -> T) -> Vec<u8> {
        self.script().recording = Some(Vec::new());
        action(self);
        self.script().recording.take().expect("it was started")
    }

    /// Whether any member is isolated.
    pub fn is_partitioned(&self) -> bool {
        !self.faults.isolated.is_empty()
    }

    /// Whether a fault holds a packet.
    pub fn has_packets_in_flight(&self) -> bool {
        (self.sim.queue.iter()).any(|it| matches!(it.1, Event::Link(..)))
    }

    /// The monotonic clock of every member.
    pub fn now_ms(&self) -> i64 {
        self.sim.now(0).mono_ms
    }

    /// The first member that leads and serves.
    pub fn leader(&self) -> Option<MemberIndex> {
        self.sim.servers.iter().position(Server::leads)
    }

    /// The state of a running member.
    pub fn shared(&self, at: MemberIndex) -> &Arc<ServerState> {
        let process = self.sim.servers[at].process.as_ref();
        &process.expect("the member is running").shared
    }

    /// The zxid of a member's tree.
    pub fn zxid(&self, at: MemberIndex) -> i64 {
        self.shared(at).tree.read().last_processed_zxid()
    }

    /// The highest zxid on any member. A learner does not have the initial zxid of an empty epoch.
    pub fn newest(&self) -> i64 {
        (0..self.sim.servers.len()).fold(0, |max, at| self.zxid(at).max(max))
    }

    /// The numbers of local and of global sessions that a member knows.
    pub fn sessions(&self, at: MemberIndex) -> (usize, usize) {
        let sessions = &self.shared(at).sessions;
        (sessions.local_len(), sessions.len() - sessions.local_len())
    }

    /// Reads the committed transactions of a member after a zxid.
    pub fn follow(&self, at: MemberIndex, after: Option<i64>) -> CommitFeedReader {
        let (volume, waker) = (&self.sim.servers[at].disk.volume, Box::new(NoopWaker));
        let (files, dirs) = (Arc::new(volume.files.clone()), volume.dirs.clone());
        CommitFeedReader::new(self.shared(at), files, dirs, after, false, waker)
    }

    pub(super) fn script(&mut self) -> &mut Script {
        self.sim.script.as_mut().expect("the run is scripted")
    }
}

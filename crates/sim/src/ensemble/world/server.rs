//! A simulated server: the production `Member`, driven by the simulator instead of sockets, threads
//! and clocks.

use std::collections::BTreeMap;
use std::sync::Arc;

use zooid_node::disk::DiskJob;
use zooid_node::member::{Member, MemberOutput};
use zooid_node::startup::{OpenedData, Redundancy, StartupOptions};
use zooid_node::transfer::{IncomingSnapshot, OutgoingSnapshot};
use zooid_node::{ClockReading, ServerState, Settings, Submission, encode_log};
use zooid_proto::zxid::counter;
use zooid_store::layout::DirLocks;
use zooid_tree::{Tree, TreeOptions};
use zooid_zab::{
    ConnId, DataState, DiskOp, Effect, Input, LogSyncPolicy, Peer, PeerSettings,
    RecoveredPeerState, Role,
};

use super::clients::ServerTerm;
use super::condition::Condition;
use super::connections::ServerSocket;
use super::feed::FeedChecker;
use super::health::ServerHistory;
use super::scrub::PRESENCE_INTERVAL_US;
use super::{Event, LinkId, Simulation, serving};
use crate::dice::hash;
use crate::ensemble::check::access::User;
use crate::ensemble::disk::{Disk, OpenStorage, PendingDiskOp};
use crate::ensemble::durable_state::DurableState;
use crate::ensemble::episode::CrashTrigger;
use crate::ensemble::history::{EMPTY, HistoryId};
use crate::ensemble::plan::{DriverGuarantee, MemberImplementation as Kind, Plan};

/// A machine with a disk, and the process on it if there is one.
pub(super) struct Server {
    pub(super) disk: Disk,
    /// The number of times that the server was started.
    pub(super) incarnation: u64,
    pub(super) process: Option<Process>,
    pub(super) powered: bool,
    /// The number of active faults that pause the process.
    pub(super) paused: u32,
    /// When its last pause ended, µs.
    pub(super) resumed_us: u64,
    /// The events deferred while it is paused.
    pub(super) backlog: Vec<Event>,
    /// A scheduled crash: the effects remaining until it, whether power is lost, and the downtime
    /// in µs.
    pub(super) crash_in: Option<(u64, bool, u64)>,
    /// How many faults slow down its disk.
    pub(super) slow_disk: u32,
    /// If set, the next disk operation fails and the server restarts after this time, µs.
    pub(super) disk_error: Option<u64>,
    /// The history of the last snapshot that a leader sent to it.
    pub(super) sent: Option<HistoryId>,
    /// Until when the availability targets do not apply to its clients, µs.
    pub(super) faulty_until_us: u64,
    pub(super) condition: Condition,
    pub(super) history: ServerHistory,
    /// Whether an episode keeps it from starting.
    pub(super) is_held_down: bool,
    pub(super) crash_trigger: Option<CrashTrigger>,
    /// Whether an episode has installed software without self-repair.
    pub(super) is_downgraded: bool,
    /// Whether it has not completed a step as a serving member since its disk was last empty.
    pub(super) awaits_first_sync: bool,
    /// If its last process stopped cleanly, the history that it had served.
    pub(super) stopped_with: Option<HistoryId>,
    disk_ops: u64,
}

/// A running server.
pub(super) struct Process {
    pub(super) member: Member,
    pub(super) shared: Arc<ServerState>,
    pub(super) disk: OpenStorage,
    pub(super) conns: BTreeMap<ConnId, (LinkId, usize)>,
    pub(super) accepted: u64,
    pub(super) sockets: Vec<ServerSocket>,
    /// The requests that connections have submitted, and the core has not received.
    pub(super) submissions: Vec<Submission>,
    /// Whether an [`Event::Sockets`] is scheduled for the runnable connections.
    pub(super) has_sockets_event: bool,
    pub(super) has_record_event: bool,
    pub(super) feed: Option<FeedChecker>,
    /// The current term, or else the most recent one.
    pub(super) term: ServerTerm,
    /// Whether it has served as a voter with fast failover, and joined no other kind of term since.
    pub(super) knows_silences: bool,
    pub(super) role: Role,
    /// The pending timer: its time, µs, and the reading of the member's clock that it is for, ms.
    wake: Option<(u64, i64)>,
    incoming: Option<Box<IncomingSnapshot<'static>>>,
    /// The history that its tree was built from.
    pub(super) applied: HistoryId,
    /// The newest history that it has shown to clients.
    pub(super) served: HistoryId,
    pub(super) data_state: DataState,
    /// The zxid that its tree is at.
    pub(super) position: i64,
    /// The last zxid that it has proposed, while it leads.
    pub(super) proposed: i64,
    /// The active configuration.
    pub(super) config: String,
    /// The accepted epoch that each learner has reported to it.
    pub(super) learner_epochs: BTreeMap<i64, i64>,
    /// Whether it has designated a successor, after which it must not commit.
    pub(super) deposed: bool,
    pub(super) stopping: bool,
    pub(super) started_us: u64,
    /// When it last received data from its leader, µs.
    pub(super) leader_contact_us: u64,
}

impl Server {
    pub(super) fn new(disk: Disk) -> Server {
        Server {
            disk,
            incarnation: 0,
            process: None,
            powered: true,
            paused: 0,
            resumed_us: 0,
            backlog: Vec::new(),
            crash_in: None,
            slow_disk: 0,
            disk_error: None,
            sent: None,
            faulty_until_us: 0,
            condition: Condition::default(),
            history: ServerHistory::default(),
            is_held_down: false,
            crash_trigger: None,
            is_downgraded: false,
            awaits_first_sync: true,
            stopped_with: None,
            disk_ops: 0,
        }
    }

    /// The server's role, or `None` while it is down.
    pub(super) fn role(&self) -> Option<Role> {
        self.process.as_ref().map(|process| process.role)
    }

    /// The states whose acknowledgement a leader may count.
    pub(super) fn acknowledged(&self) -> impl Iterator<Item = DurableState> {
        [self.disk.said]
            .into_iter()
            .chain(self.condition.before_fault)
    }

    /// Whether it leads and serves.
    pub(super) fn leads(&self) -> bool {
        self.leads_in().is_some()
    }

    /// The epoch in which it is the serving leader.
    pub(super) fn leads_in(&self) -> Option<i64> {
        led_epoch(self.role()?)
    }
}

/// Creates a peer that imitates the implementation which the plan assigns to server `s`.
fn new_peer(plan: &Plan, s: usize, boot: RecoveredPeerState, now: ClockReading) -> Peer {
    #[cfg_attr(
        not(feature = "mutations"),
        allow(unused_mut, reason = "nothing changes it")
    )]
    let mut peer = Peer::new(boot, now.mono_ms as u64);
    #[cfg(feature = "mutations")]
    {
        match plan.kind(s) {
            Kind::Zooid => {}
            Kind::Java38 => peer.imitate(zooid_zab::java::JavaRelease::V3_8),
            Kind::Java39 => peer.imitate(zooid_zab::java::JavaRelease::V3_9),
        }
        if plan.last_counter > 0 {
            peer.end_epochs_at(plan.last_counter);
        }
    }
    #[cfg(not(feature = "mutations"))]
    assert!(
        plan.kind(s) == Kind::Zooid && plan.last_counter == 0,
        "only with the feature `mutations`"
    );
    peer
}

/// The epoch of a leader that serves.
pub(super) fn led_epoch(role: Role) -> Option<i64> {
    match role {
        Role::Leading {
            serving: true,
            epoch,
        } => Some(epoch),
        _ => None,
    }
}

const DISK: u64 = 0xD15C;
const START: u64 = 0x57A7;
const TRANSFER: u64 = 0x7A5F;

/// The minimum downtime, µs. Session IDs are seeded from the start time, which must advance.
const MIN_DOWNTIME_US: u64 = 2_000;

impl Simulation {
    /// The clocks of a server.
    pub(super) fn now(&self, s: usize) -> ClockReading {
        let mono_ms = self.clock_ms(s) as i64;
        ClockReading {
            mono_ms,
            wall_ms: self.profile.start_wall_ms + mono_ms,
        }
    }

    /// Schedules a restart, which is skipped if the server has already restarted by then.
    pub(super) fn starts_in(&mut self, s: usize, wait_us: u64) {
        let life = self.servers[s].incarnation;
        self.after(wait_us.max(MIN_DOWNTIME_US), Event::Start(s, life));
    }

    pub(super) fn settings(&self, s: usize) -> Settings {
        let server_id = s as u8 + 1;
        if let Some(script) = &self.script {
            return Settings {
                server_id,
                ..script.settings.clone()
            };
        }
        Settings {
            tick_time_ms: self.plan.tick_ms as i32,
            min_session_timeout_ms: 1,
            max_session_timeout_ms: i32::MAX,
            server_id,
            reconfig: self.plan.reconfig,
            super_digest: User::Super.digest(),
            extended_types: true,
            local_sessions: self.profile.local_sessions,
            local_sessions_upgrading: self.profile.local_sessions,
            container_check_interval_ms: self.profile.sweep_interval_ms,
            ..Settings::default()
        }
    }

    pub(super) fn startup_options(&self, s: usize, seed: u64) -> StartupOptions {
        let mut options = StartupOptions::new(Redundancy::Replicated, seed);
        options.tail = (self.plan.history_entries, 1 << 20);
        options.keeps_record = self.has_self_repair(s);
        options.recover.autocreate = self.profile.autocreates || self.servers[s].incarnation == 1;
        options
    }

    /// Runs and checks a server's startup. Sometimes a power failure interrupts a first attempt.
    fn open_data(&mut self, s: usize, seed: u64) -> Result<(OpenedData, DirLocks), String> {
        let (now, settings, options) =
            (self.now(s), self.settings(s), self.startup_options(s, seed));
        let Server {
            disk, condition, ..
        } = &mut self.servers[s];
        let old_files = disk.volume.live_contents();
        if seed.is_multiple_of(if condition.damage.is_some() { 3 } else { 16 }) {
            disk.interrupt_start(&settings, &options, now);
        }
        let invariant = if condition.may_alarm { "R5" } else { "R6" };
        let opened = disk.volume.open(&settings, &options, now);
        let (opened, locks) = opened.map_err(|error| format!("{invariant}: {error}"))?;
        if let Some(damage) = &opened.damage {
            self.log_event(|| format!("found {}: {damage}", s + 1));
        }
        self.check_startup(s, &opened, &old_files)?;
        Ok((opened, locks))
    }

    /// Starts a server by recovering from its files.
    pub(super) fn start(&mut self, s: usize) {
        if self.servers[s].process.is_some() || self.servers[s].is_held_down {
            return;
        }
        // The host now answers the connections that a power failure left half open.
        self.reset_clients(s);
        self.load_membership(s);
        let server = &mut self.servers[s];
        server.powered = true;
        (server.history.halted_us, server.history.hung_append) = (None, None);
        server.incarnation += 1;
        let choice = hash(self.plan.seed, START, (s as u64) << 32 | server.incarnation);
        let (opened, locks) = match self.open_data(s, choice) {
            Ok(opened) => opened,
            Err(error) => return self.fail(format!("server {} failed to start: {error}", s + 1)),
        };
        let (now, server, shared) = (self.now(s), &self.servers[s], opened.shared);
        let found = server.disk.said;
        let position = shared.tree.read().last_processed_zxid();
        let every = self.plan.snapshot_every;
        let running = server
            .disk
            .run(&shared, opened.last_zxid, every, choice, locks);
        let config = if server.disk.config.contains("version=") {
            server.disk.config.clone()
        } else {
            format!("{}version=0", server.disk.config)
        };
        let restore_epoch = server
            .disk
            .volume
            .unused_restore_epoch(found.zxid, found.current);
        let mut boot = RecoveredPeerState {
            params: self.params(s, choice),
            config: config.clone(),
            next_config: self.servers[s].disk.next_config.clone(),
            accepted_epoch: found.accepted,
            current_epoch: restore_epoch.unwrap_or(found.current),
            last_zxid: opened.last_zxid,
            log: opened.tail.runs,
            recent: opened.tail.recent.into(),
            may_have_lost_data: opened.has_lost_data || opened.last_zxid < 0,
            origin: Default::default(),
        };
        self.log_event(|| {
            format!(
                "start {}: accepted {} current {} last {:x}",
                s + 1,
                boot.accepted_epoch,
                boot.current_epoch,
                boot.last_zxid
            )
        });
        self.configurations.starts(s);
        let fast_failover = self.profile.has_fast_failover(&self.plan, s);
        boot.params.announces_extensions = match &self.script {
            Some(script) => script.announces_extensions[s],
            None => !self.plan.kind(s).is_java(),
        };
        boot.params.fast_failover = fast_failover;
        boot.origin.is_unused_restore = restore_epoch.is_some();
        let stored = self.servers[s].disk.volume.memberships.last_key_value();
        if let Some((_, Some(stored))) = stored.filter(|_| self.profile.has_read_only_config) {
            boot.origin.stored_membership = Some(stored.to_string());
        }
        boot.params.awaits_all_voters = self.servers[s].disk.volume.was_reset;
        shared.storage.configure(&mut boot.params, &mut boot.origin);
        let peer = new_peer(&self.plan, s, boot, now);
        if fast_failover && self.profile.linearizable_reads {
            shared.enable_linearizable_reads();
        }
        let mut member = Member::with_peer(shared.clone(), peer, config.clone(), now);
        member.take_applied();
        self.servers[s].process = Some(Process {
            member,
            shared,
            disk: running,
            conns: BTreeMap::new(),
            accepted: 0,
            sockets: Vec::new(),
            submissions: Vec::new(),
            has_sockets_event: false,
            has_record_event: false,
            feed: None,
            term: ServerTerm::default(),
            knows_silences: false,
            role: Role::Looking,
            wake: None,
            incoming: None,
            applied: found.chain,
            served: EMPTY,
            data_state: DataState::Intact,
            position,
            proposed: 0,
            config,
            learner_epochs: BTreeMap::new(),
            deposed: false,
            stopping: false,
            started_us: self.now_us,
            leader_contact_us: 0,
        });
        if self.has_self_repair(s) {
            self.after(
                PRESENCE_INTERVAL_US,
                Event::Scrub(s, self.servers[s].incarnation),
            );
        }
        self.assess_damage(s);
        self.pump(s);
    }

    /// The members' packet limit, in bytes. It is small, so that exceeding it is cheap.
    pub(super) fn max_packet(&self) -> usize {
        self.plan.filler + (16 << 10)
    }

    fn params(&self, s: usize, seed: u64) -> PeerSettings {
        let shipped = PeerSettings::of(s as i64 + 1);
        PeerSettings {
            tick_ms: self.plan.tick_ms,
            init_limit: self.plan.init_limit,
            sync_limit: self.plan.sync_limit,
            max_notification_ms: match self.plan.has_defaults() {
                true => shipped.max_notification_ms,
                false => 5000,
            },
            reconfig: self.plan.reconfig,
            standalone_enabled: !self.profile.has_read_only_config,
            observer: s >= self.plan.voters,
            observer_logs: self.plan.observers_log,
            observer_master_port: if self.plan.masters { 2889 } else { 0 },
            history_entries: self.plan.history_entries,
            from_log: match self.plan.from_log {
                true => LogSyncPolicy::Always,
                false => LogSyncPolicy::Usual,
            },
            max_packet: self.max_packet(),
            seed,
            ..shipped
        }
    }

    /// Kills a process. On a power failure (`power`), its connections stay half open.
    pub(super) fn crash(&mut self, s: usize, power: bool) {
        let Some(mut process) = self.servers[s].process.take() else {
            return;
        };
        self.leadership_changes(process.role, Role::Looking);
        for (link, side) in std::mem::take(&mut process.conns).into_values() {
            if power {
                self.drop_silently(link, side);
            } else {
                self.close(link, side);
            }
        }
        let choice = hash(self.plan.seed, DISK, self.counter());
        let server = &mut self.servers[s];
        server.powered = !power;
        server.history.halted_us.get_or_insert(self.now_us);
        server.stopped_with = None;
        server.crash_in = None;
        // Keep the network events, which the host answers even without the process.
        server
            .backlog
            .retain(|event| matches!(event, Event::Link(..)));
        let (running, histories) = (&mut process.disk, &mut self.histories);
        if server.disk.crash(running, histories, power, choice) {
            self.count_coverage("a crash that lost what was not durable");
        }
        self.log_event(|| format!("crash {} {}", s + 1, if power { "(power)" } else { "" }));
        if !power {
            self.reset_clients(s);
        }
    }

    /// Passes an input to a server and executes the resulting effects.
    pub(super) fn input(&mut self, s: usize, input: Input<'_>) {
        let now = self.now(s);
        if let Some(process) = self.servers[s].process.as_mut() {
            process.member.input(input, now);
            self.pump(s);
        }
    }

    /// Fires a server's timer.
    pub(super) fn wake(&mut self, s: usize, at_us: u64) {
        self.vary_capacity(s);
        let now = self.now(s);
        let Some(process) = self.servers[s].process.as_mut() else {
            return;
        };
        if process.wake.take_if(|(wake, _)| *wake == at_us).is_some() {
            if now.mono_ms >= process.member.next_tick_ms(now) {
                process.member.tick(now);
            }
            self.pump(s);
            self.check_leader_timeout(s);
        }
    }

    /// Executes a server's effects until it is idle, and then schedules its timer.
    pub(super) fn pump(&mut self, s: usize) {
        let now = self.now(s);
        let mut count = 0;
        while let Some(process) = self.servers[s].process.as_mut() {
            let output = process.member.poll_output(now);
            self.observe(s);
            if self.failure.is_some() {
                return;
            }
            let Some(output) = output else {
                if self.poll_sockets(s) {
                    continue;
                }
                break;
            };
            count += 1;
            self.stats.effects += 1;
            if count > 200_000 {
                return self.fail(format!(
                    "server {}: the effect loop does not terminate",
                    s + 1
                ));
            }
            if let Some((left, power, lasts_us)) = self.servers[s].crash_in {
                if left <= 1 {
                    self.count_coverage("a crash between two effects");
                    self.crash(s, power);
                    return self.starts_in(s, lasts_us);
                }
                self.servers[s].crash_in = Some((left - 1, power, lasts_us));
            }
            match output {
                MemberOutput::Effect(effect) => self.effect(s, effect),
                MemberOutput::Disk(job) => self.disk(s, job),
            }
            if self.failure.is_some() {
                return;
            }
        }
        self.check_data_status(s);
        let Some(process) = self.servers[s].process.as_ref() else {
            return;
        };
        let tick_ms = process.member.next_tick_ms(now);
        if process
            .wake
            .is_some_and(|(_, pending_ms)| pending_ms == tick_ms)
        {
            return;
        }
        let due = self.at_clock(s, tick_ms as u64);
        let due = due.max(self.now_us + 1);
        let process = self.servers[s]
            .process
            .as_mut()
            .expect("the server is running");
        // If an earlier timer is pending, it reschedules when it fires.
        if process.wake.is_none_or(|(wake, _)| due < wake) {
            process.wake = Some((due, tick_ms));
            self.at(due, Event::Wake(s, due));
        }
    }

    fn effect(&mut self, s: usize, effect: Effect) {
        match effect {
            Effect::Dial {
                conn,
                port,
                addresses,
                timeout_ms,
                ..
            } => self.dial(s, conn, port, &addresses, timeout_ms * 1000),
            Effect::Send { conn, bytes } => {
                if let Some((link, side)) = self.end_of(s, conn) {
                    self.check_sent_packets(s, link, side, &bytes);
                    self.send(link, side, bytes);
                }
            }
            Effect::SendSnapshot { conn, zxid } => self.send_snapshot(s, conn, zxid),
            Effect::SendLog { conn, after, upto } => self.send_log(s, conn, after, upto),
            Effect::Remark { .. } | Effect::BroughtUp(_) => {}
            Effect::Close { conn } => {
                if let Some((link, side)) = self.end_of(s, conn) {
                    self.process(s).conns.remove(&conn);
                    self.close(link, side);
                }
            }
            Effect::Disk { .. } => unreachable!("disk operations arrive as jobs"),
            Effect::SnapshotBegin => {
                let incoming = IncomingSnapshot::new(&self.process(s).shared.settings());
                self.process(s).incoming = Some(Box::new(incoming));
            }
            Effect::SnapshotBytes(bytes) => {
                let taken = match &mut self.process(s).incoming {
                    Some(incoming) => incoming.take(&bytes),
                    None => Err("it was not begun".into()),
                };
                if let Err(what) = taken {
                    self.fail(format!("server {}: invalid snapshot chunk: {what}", s + 1));
                }
            }
            Effect::SnapshotAbort => {
                self.count_coverage("a snapshot that broke off");
                self.process(s).incoming = None;
                if self.plan.breaks(DriverGuarantee::BrokenStateDropped) {
                    // Imitate a server that clears its tree when a transfer starts
                    // (ZOOKEEPER-3642).
                    let mut empty = Tree::new(TreeOptions::default());
                    empty.set_last_processed_zxid(self.process(s).position);
                    self.process(s).shared.replace_tree(empty);
                }
                if let Err(error) = self.check_tree(s) {
                    self.fail(format!("server {}: {error}", s + 1));
                }
            }
            Effect::Role(role) => self.role(s, role),
            Effect::Config(text) => self.config(s, text),
            Effect::Stopped => {
                self.count_coverage("an orderly stop");
                self.log_event(|| format!("stopped {}", s + 1));
                // The runtime sends the last replies before it exits.
                let member = &mut self.process(s).member;
                member.take_woken().for_each(|link| link.wake());
                self.run_sockets(s);
                let server = &mut self.servers[s];
                let process = server.process.as_mut().expect("the server is running");
                let served = process.served;
                let closed = server.disk.close(&mut process.disk, &mut self.histories);
                assert!(
                    closed.is_ok() || server.disk.volume.is_damaged,
                    "{closed:?}"
                );
                self.crash(s, false);
                self.servers[s].stopped_with = closed.is_ok().then_some(served);
                self.starts_in(s, self.plan.tick_ms * 2000);
            }
            Effect::Fatal(why) => {
                self.fail(format!("server {} exited: {why}", s + 1));
            }
            other => self.fail(format!(
                "server {}: the member emitted the unexpected effect {other:?}",
                s + 1
            )),
        }
    }

    /// Asks for an orderly stop.
    pub(super) fn stop(&mut self, s: usize) {
        if let Some(process) = self.servers[s].process.as_mut()
            && !process.stopping
        {
            process.stopping = true;
            process.shared.stop_serving();
            self.input(s, Input::Stop);
        }
    }

    /// Has a random Zooid server yield the leadership if it leads, or else request it.
    pub(super) fn transfer_leadership(&mut self) {
        let s = hash(self.plan.seed, TRANSFER, self.now_us) as usize % self.servers.len();
        let now = self.now(s);
        let server = &mut self.servers[s];
        let (leads, is_able) = (server.leads(), server.paused == 0 && !self.calm);
        let Some(process) = server.process.as_mut().filter(|_| is_able) else {
            return;
        };
        let has_begun = match leads {
            _ if self.plan.kind(s).is_java() => false,
            true => process.member.yield_leadership(now),
            false => process.member.request_leadership(),
        };
        if has_begun {
            self.count_coverage("a leadership transfer");
            self.log_event(|| format!("transfer {}: leads {leads}", s + 1));
        }
        self.pump(s);
    }

    fn send_snapshot(&mut self, s: usize, conn: ConnId, zxid: i64) {
        let Some((link, side)) = self.end_of(s, conn) else {
            return;
        };
        if self.digest_error(s).is_some() && !self.is_undisturbed() && !self.is_finished {
            self.concede_divergence();
        }
        let process = self.process(s);
        let mut outgoing = OutgoingSnapshot::begin(&process.shared);
        let (at, applied) = (outgoing.zxid(), process.applied);
        let mut bytes = Vec::new();
        while outgoing
            .step(&process.shared, 256, &mut bytes)
            .expect("the tree stays")
        {}
        // An epoch's initial zxid is not a transaction, so the tree may be at that zxid instead.
        if at != zxid && (at < zxid || counter(at) != 0) {
            return self.fail(format!(
                "D8: a snapshot taken at zxid {at:x} was sent as zxid {zxid:x}"
            ));
        }
        let talk = self
            .net
            .link(link)
            .map(|link| link.checker.sends_snapshot());
        if let Some(Err(error)) = talk {
            return self.fail(error);
        }
        if let Some(learner) = self.net.other(link, side) {
            self.servers[learner].sent = Some(applied);
        }
        for part in bytes.chunks(256) {
            self.send(link, side, part.to_vec());
        }
    }

    fn send_log(&mut self, s: usize, conn: ConnId, after: i64, upto: i64) {
        let Some((link, side)) = self.end_of(s, conn) else {
            return;
        };
        self.count_coverage("transactions from the log");
        match self.read_log(s, after, upto) {
            Ok(bytes) => {
                self.check_sent_packets(s, link, side, &bytes);
                self.send(link, side, bytes);
            }
            Err(_) if self.servers[s].disk.volume.is_damaged => {
                self.count_coverage("a log that could not be sent");
                self.break_link(link, false);
                let now = self.now(s);
                self.process(s)
                    .member
                    .input(Input::LogStartsAt { zxid: upto + 1 }, now);
            }
            Err(error) => self.fail(format!(
                "server {}: zxids {after:x} to {upto:x} are not in its log: {error}",
                s + 1
            )),
        }
    }

    fn read_log(&mut self, s: usize, after: i64, upto: i64) -> Result<Vec<u8>, String> {
        let provenance = self
            .process(s)
            .shared
            .provenance
            .latest()
            .unwrap_or_default();
        let disk = &self.servers[s].disk.volume;
        let (range, mut bytes) = ((after, upto), Vec::new());
        let send = &mut |part| {
            bytes = part;
            true
        };
        encode_log(&disk.files, &disk.dirs, provenance, range, usize::MAX, send)
            .map_err(|error| error.to_string())?;
        Ok(bytes)
    }

    fn disk(&mut self, s: usize, job: DiskJob) {
        let (token, op) = (job.token, job.op.clone());
        if let Err(error) = self.check_disk_request(s, &op) {
            return self.fail(format!("server {}: {error}", s + 1));
        }
        let server = &mut self.servers[s];
        let process = server.process.as_mut().expect("the server is running");
        let (incoming, whole) = match op {
            DiskOp::InstallSnapshot { .. } => (process.incoming.take(), server.sent),
            DiskOp::Keep { .. } => (None, Some(process.applied)),
            _ => (None, None),
        };
        server.disk_ops += 1;
        let (quick, slow) = self.plan.disk_us;
        let choice = hash(self.plan.seed ^ DISK, s as u64, server.disk_ops);
        let mut latency = quick + choice % (slow - quick + 1);
        if server.slow_disk > 0 {
            let random_us = (choice >> 20) % (self.plan.tick_ms * 4_000);
            latency += self.profile.slow_disk_us.unwrap_or(random_us);
        }
        let hung_until_us = server.history.hung_until_us;
        if matches!(op, DiskOp::Append(_)) {
            server.history.on_append(self.now_us);
        }
        let kind = match op {
            DiskOp::Truncate { .. } => "TRUNC on disk",
            DiskOp::InstallSnapshot { .. } => "SNAP on disk",
            _ => "",
        };
        let fails = server.disk_error.take();
        let pending = PendingDiskOp {
            token,
            op,
            incoming,
            whole,
            fails,
            done_us: 0,
            begins_us: 0,
        };
        let done = (server.disk).enqueue(pending, job, self.now_us, latency, hung_until_us);
        if !kind.is_empty() {
            self.count_coverage(kind);
        }
        let life = self.servers[s].incarnation;
        self.at(done, Event::Disk(s, life));
    }

    /// Completes the disk operations that are due.
    pub(super) fn disk_done(&mut self, s: usize) {
        let now = self.now_us;
        while self.failure.is_none()
            && let server = &mut self.servers[s]
            && let Some(process) = server.process.as_mut()
            && let removable = server.disk.removable()
            && let Some(done) = server
                .disk
                .work(&mut process.disk, &mut self.histories, now)
        {
            let done = match done {
                Ok(done) => done,
                Err(lasts_us) => {
                    self.count_coverage("a disk that failed");
                    self.crash(s, false);
                    return self.starts_in(s, lasts_us);
                }
            };
            let is_last = matches!(
                (server.crash_trigger, &done.ops[0]),
                (Some(CrashTrigger::Append), DiskOp::Append(_))
                    | (Some(CrashTrigger::Truncate), DiskOp::Truncate { .. })
            );
            for op in done.ops {
                if let Err(error) = self.durable(s, op, done.whole, done.is_empty) {
                    return self.fail(format!("server {}: {error}", s + 1));
                }
            }
            if let Some((old, old_files)) = removable
                && let Err(error) = self.check_removal(s, old, &old_files)
            {
                return self.fail(format!("server {}: {error}", s + 1));
            }
            if is_last {
                self.servers[s].is_held_down = true;
                return self.crash(s, true);
            }
            self.schedule_record(s);
            if done.snapshot_due {
                self.after(0, Event::Snapshot(s, self.servers[s].incarnation));
            }
            let token = done.token;
            if done.is_empty {
                self.count_coverage("a truncation with nothing to go back to");
                self.input(s, Input::CannotTruncate { token });
            } else {
                self.input(s, Input::Persisted { token });
            }
        }
    }

    /// Starts or continues a snapshot. Once it is complete, purges old files if the plan says so.
    pub(super) fn snapshot(&mut self, s: usize, choice: u64) {
        let server = &mut self.servers[s];
        let life = server.incarnation;
        let Some(process) = server.process.as_mut().filter(|_| server.paused == 0) else {
            return;
        };
        if !process.disk.writes_snapshot() && !serving(process.role) {
            return;
        }
        match process.disk.snapshot_step() {
            Ok(true) => return self.after(choice % 20_000, Event::Snapshot(s, life)),
            Ok(false) => self.count_coverage("a snapshot"),
            // The tree was replaced during the snapshot.
            Err(_) => return self.count_coverage("a snapshot that was given up"),
        }
        if self.plan.purging >> s & 1 == 1 {
            let zxid = self.process(s).disk.purge().expect("the disk is good");
            self.count_coverage("a purged log");
            self.input(s, Input::LogStartsAt { zxid });
        }
    }

    pub(super) fn end_of(&self, s: usize, conn: ConnId) -> Option<(LinkId, usize)> {
        self.servers[s].process.as_ref()?.conns.get(&conn).copied()
    }

    #[track_caller]
    pub(super) fn process(&mut self, s: usize) -> &mut Process {
        self.servers[s]
            .process
            .as_mut()
            .expect("the server is running")
    }
}

//! Defines the steps of the model: elections, transactions, edits and storage faults.

use std::fmt;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

use stateright::{Model, Property};
use zooid_proto::provenance::{Provenance, RecoveryCause};
use zooid_proto::zxid::{self, make};
use zooid_zab::mutations::RepairSafeguard;

use super::cache::{Attendance, Cache};
use super::checks::{Excuse, INVARIANTS};
use super::election::{Elected, accepts, hosts_of, is_quorum};
use super::scenario::{Hosts, Mutation, Origin, SPARE, Scenario, each, sid};
use super::state::{AcknowledgedWrite, Config, Ending, Host, State, Term, Txn, TxnKind};

/// The epoch that a recovery begins.
const RECOVERY_EPOCH: i64 = 1 << 20;

/// The model of one scenario.
pub(super) struct Ensemble {
    pub(super) scenario: Scenario,
    pub(super) mutation: Option<Mutation>,
    /// The states that end with each excuse.
    pub(super) excused: [AtomicU64; Excuse::ALL.len()],
    cache: Mutex<Cache>,
}

/// How far a reconfiguration gets before its leader fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Progress {
    /// Only the leader has the proposal.
    Proposed,
    /// All have the proposal, and only the leader knows that it is committed.
    Logged,
    Committed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    Wipe,
    /// The last transaction is lost, after a clean stop or a crash.
    CutLog {
        was_clean: bool,
    },
    OldImage,
    /// The host gets the directory of this other one.
    Copy(usize),
    /// A crash has kept the record of its last term from being written.
    StaleRecord,
    ServeAlone,
}

#[derive(Clone)]
pub(super) enum Step {
    /// These hosts start with these voters, and elect a leader. Each may have any `zoo.cfg` of the scenario.
    Elect(Vec<(usize, Hosts)>, Result<Arc<Elected>, Ending>),
    Session,
    Write,
    Reconfigure(Hosts, Progress),
    Fault(usize, Fault),
}

impl PartialEq for Step {
    fn eq(&self, other: &Step) -> bool {
        self.to_string() == other.to_string()
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = |hosts| String::from_iter(each(hosts).map(|host| (host + 1).to_string()));
        match *self {
            Step::Elect(ref servers, _) => {
                let server = |it: &(usize, Hosts)| format!(" {}:{}", it.0 + 1, names(it.1));
                write!(f, "elect{}", String::from_iter(servers.iter().map(server)))
            }
            Step::Session => write!(f, "session"),
            Step::Write => write!(f, "write"),
            Step::Reconfigure(to, progress) => write!(f, "reconfig {} {progress:?}", names(to)),
            Step::Fault(host, Fault::Copy(from)) => write!(f, "copy {} to {}", from + 1, host + 1),
            Step::Fault(host, fault) => write!(f, "{fault:?} {}", host + 1),
        }
    }
}

impl Model for Ensemble {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let (mut state, first) = (State::default(), self.scenario.lists[0]);
        if self.scenario.origin == Origin::Standalone {
            state.serve_alone(0);
            return vec![state];
        }
        if self.scenario.origin == Origin::Stranger {
            self.found(&mut state, 1 << SPARE);
            state.writes.clear();
        }
        self.found(&mut state, first);
        if matches!(self.scenario.origin, Origin::Recovered { .. }) {
            state.recover_alone(0);
        }
        vec![state]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        if state.ending.is_some() {
            return;
        }
        self.select_rules();
        if let Some(term) = state.term {
            self.add_transactions(state, term, steps);
        }
        self.add_elections(state, steps);
        if state.faults < self.scenario.max_faults {
            let all = each(self.scenario.hosts());
            let distinct = all.filter(|&host| self.twin_before(state, host).is_none());
            let distinct =
                Vec::from_iter(distinct.filter(|&it| !state.hosts[it].disk.log.is_empty()));
            for &host in &distinct {
                self.add_faults(state, host, &distinct, steps);
            }
        }
    }

    fn next_state(&self, last: &State, step: Step) -> Option<State> {
        self.select_rules();
        let mut state = last.clone();
        match step {
            Step::Elect(_, Err(ending)) => state.ending = Some(ending),
            Step::Elect(_, Ok(elected)) => {
                self.establish(&mut state, &elected);
                state.terms += 1;
            }
            Step::Session => state.commit(TxnKind::Session, &self.scenario.lists),
            Step::Write => state.commit(TxnKind::Write, &self.scenario.lists),
            Step::Reconfigure(voters, progress) => state.reconfigure(voters, progress),
            Step::Fault(host, fault) => state.inject(host, fault),
        }
        // Only a fault reads an image, so states that differ in nothing else have the same future.
        if state.faults == self.scenario.max_faults {
            let none = Arc::default();
            state
                .hosts
                .iter_mut()
                .for_each(|host| host.image = Arc::clone(&none));
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        fn holds<const N: usize>(_: &Ensemble, state: &State) -> bool {
            state.ending != Some(Ending::Violation(INVARIANTS[N]))
        }
        // The checker evaluates a property once for each distinct state.
        fn count(model: &Ensemble, state: &State) -> bool {
            if let Some(Ending::Excused(excuse)) = state.ending {
                model.excused[excuse as usize].fetch_add(1, Relaxed);
            }
            true
        }
        let checks = [
            holds::<0>, holds::<1>, holds::<2>, holds::<3>, holds::<4>, holds::<5>,
        ];
        let all = INVARIANTS.into_iter().zip(checks);
        let all = all.map(|(name, check)| Property::always(name, check));
        all.chain([Property::always("counted", count)]).collect()
    }
}

impl Ensemble {
    pub(super) fn new(scenario: Scenario, mutation: Option<Mutation>) -> Ensemble {
        Ensemble {
            scenario,
            mutation,
            excused: Default::default(),
            cache: Mutex::default(),
        }
    }

    /// The rules are disabled per thread, and the checker has threads of its own.
    fn select_rules(&self) {
        RepairSafeguard::disable(match self.mutation {
            Some(Mutation::Rule(rule)) => Some(rule),
            _ => None,
        });
    }

    /// Lets empty hosts form an ensemble, and acknowledge a write.
    fn found(&self, state: &mut State, hosts: Hosts) {
        let start = |host: usize| self.start(&state.hosts[host].disk, host, hosts);
        let servers = Vec::from_iter(each(hosts).filter_map(start));
        let elected = self.elect(&Vec::from_iter(&servers));
        self.establish(state, &elected.expect("empty servers elect a leader"));
        let mut term = state.term();
        state.commit(TxnKind::Write, &self.scenario.lists);
        if matches!(
            self.scenario.origin,
            Origin::Lagging | Origin::Recovered { was_behind: true }
        ) {
            term.hosts &= !1;
            state.term = Some(term);
            state.commit(TxnKind::Write, &self.scenario.lists);
        }
        each(hosts).for_each(|host| state.hosts[host].image = state.hosts[host].disk.clone());
    }

    /// The nearest earlier host that differs from `host` only in its ID. Steps that would merely swap two
    /// such hosts are left out.
    fn twin_before(&self, state: &State, host: usize) -> Option<usize> {
        let sets = self.scenario.lists.iter().copied();
        let sets = sets.chain(state.writes.iter().map(|write| write.hosts));
        let has_twin_id = |it| self.scenario.hosts() >> SPARE & 1 == 1 && sid(it) == sid(SPARE);
        (0..host).rev().find(|&other| {
            sets.clone().all(|set| set >> host & 1 == set >> other & 1)
                && state.hosts[host] == state.hosts[other]
                && !has_twin_id(host)
                && !has_twin_id(other)
        })
    }

    /// Adds an election for each subset of the hosts, and each choice of their files.
    fn add_elections(&self, state: &State, steps: &mut Vec<Step>) {
        let cache = &mut *self.cache.lock().expect("no step has panicked");
        let hosts = each(self.scenario.hosts());
        let started = hosts.map(|host| (host, cache.start(self, host, &state.hosts[host].disk)));
        let started = Vec::from_iter(started);
        // Each host is down (0), or has the file at that position, counting from 1.
        let mut choices = vec![[0; SPARE + 1]];
        for &(host, ref servers) in &started {
            let twin = self.twin_before(state, host);
            for mut chosen in choices.clone() {
                // A live connection keeps out a second host with the same ID.
                if (0..host).any(|other| chosen[other] > 0 && sid(other) == sid(host)) {
                    continue;
                }
                let limit = twin.map_or(servers.len(), |twin| chosen[twin]);
                for file in 1..=limit.min(servers.len()) {
                    chosen[host] = file;
                    choices.push(chosen);
                }
            }
        }
        let mut servers = Vec::new();
        for chosen in choices {
            let mut key = Attendance::default();
            servers.clear();
            for (host, all) in started.iter().filter(|it| chosen[it.0] > 0) {
                let (number, server) = &all[chosen[*host] - 1];
                key[*host] = *number;
                servers.push(server);
            }
            let hosts = hosts_of(servers.iter().copied());
            if !servers.iter().any(|it| is_quorum(it.config.1, hosts)) {
                continue;
            }
            let elected = cache.elect(self, key, &servers);
            let ending = self.judge(state, &servers, elected.map(|it| &**it));
            // An empty quorum must still give way while it has only sessions.
            let continues = state.terms < self.scenario.max_terms
                && ending.is_none_or(|it| {
                    it == Ending::Excused(Excuse::EmptyQuorum)
                        && self.scenario.has_equal_files()
                        && elected.is_some_and(|it| !it.leader.has_write)
                });
            let term = elected.filter(|_| continues).cloned().map(Ok);
            for result in term.into_iter().chain(ending.map(Err)) {
                let lists = servers.iter().map(|it| (it.host, it.config.1));
                steps.push(Step::Elect(lists.collect(), result));
            }
        }
    }

    fn add_transactions(&self, state: &State, term: Term, steps: &mut Vec<Step>) {
        if !is_quorum(term.config.1, term.hosts) {
            return;
        }
        let disk = &state.hosts[term.leader].disk;
        if disk.log.is_empty() {
            steps.push(Step::Session);
        }
        // A write would make the loss of an empty quorum final, which its election has counted.
        if state.writes.iter().any(|write| !disk.has(write.id)) {
            return;
        }
        steps.push(Step::Write);
        let lists = &self.scenario.lists;
        let next = lists
            .iter()
            .position(|&it| it == term.config.1)
            .and_then(|at| lists.get(at + 1));
        // A joining server is the listed host itself.
        let is_present = |&&voters: &&Hosts| is_quorum(voters, term.hosts & voters);
        if let Some(&voters) = next.filter(is_present).filter(|_| !self.scenario.edits) {
            let all = [Progress::Proposed, Progress::Logged, Progress::Committed];
            steps.extend(all.map(|progress| Step::Reconfigure(voters, progress)));
        }
    }

    fn add_faults(&self, state: &State, host: usize, sources: &[usize], steps: &mut Vec<Step>) {
        if self.scenario.origin == Origin::Stranger && host == SPARE {
            return;
        }
        let mut faults = vec![Fault::Wipe];
        let Host { disk, image, .. } = &state.hosts[host];
        if disk.log.last().is_some_and(|txn| txn.kind != TxnKind::Fork) {
            faults.extend([true, false].map(|was_clean| Fault::CutLog { was_clean }));
        }
        let is_intact = disk.provenance().recovery.is_none();
        if image != disk {
            faults.push(Fault::OldImage);
            // Only what a term has added can be missing from the record. A standalone start syncs it.
            let is_continued = disk.current_epoch > image.current_epoch
                && disk.log.starts_with(&image.log)
                && disk.provenance().standalone_after.is_none();
            faults.extend((is_intact && is_continued).then_some(Fault::StaleRecord));
        }
        let differs = |&it: &usize| it != SPARE && state.hosts[it].disk != state.hosts[host].disk;
        faults.extend(sources.iter().copied().filter(differs).map(Fault::Copy));
        // As in a term, the history of an empty quorum takes no write.
        if is_intact && disk.log.iter().any(|txn| txn.kind == TxnKind::Write) {
            faults.push(Fault::ServeAlone);
        }
        steps.extend(faults.into_iter().map(|fault| Step::Fault(host, fault)));
    }

    /// Synchronises the followers in a new epoch.
    fn establish(&self, state: &mut State, elected: &Elected) {
        let (leader, hosts) = (&elected.leader, elected.followers);
        let accepted = each(hosts).map(|host| state.hosts[host].disk.accepted_epoch);
        let mut config = leader.proposed.unwrap_or(leader.config);
        let epoch = accepted.fold(zxid::epoch(config.0), i64::max) + 1;
        if config.0 == 0 && self.scenario.reconfigures {
            config.0 = make(epoch, 0);
        }
        if self.scenario.reconfigures && self.scenario.edits {
            // An edit retires the stored memberships.
            for &(host, file) in &elected.applied_files {
                let disk = state.hosts[host].disk_mut();
                (disk.first_lines, disk.stored) = (Some(file), Vec::new());
            }
        }
        let log = state.hosts[leader.host].disk.log.clone();
        // A new leader commits the proposal in its log.
        let proposal = log
            .iter()
            .find(|it| it.kind == TxnKind::Reconfig && it.zxid == config.0);
        let proposal = proposal.filter(|txn| state.writes.iter().all(|it| it.id != txn.id));
        state
            .writes
            .extend(proposal.map(|txn| txn.acknowledged_by(hosts)));
        // A forgotten promise outlasts the synchronisation if it lets this epoch fall behind an earlier one.
        let is_behind = (state.hosts.iter()).any(|it| it.disk.current_epoch >= epoch);
        let reverted = each(hosts).find_map(|host| state.hosts[host].reverted);
        state.has_reused_epoch |= is_behind && reverted.is_some();
        for host in each(hosts) {
            let host = &mut state.hosts[host];
            (host.image, host.reverted) = (host.disk.clone(), reverted.filter(|_| is_behind));
            let disk = host.disk_mut();
            (disk.current_epoch, disk.accepted_epoch) = (epoch, epoch);
            (disk.log, disk.stopped_at, disk.proposed) = (log.clone(), None, None);
            if self.scenario.reconfigures {
                disk.commit_config(config);
            }
        }
        state.term = Some(Term {
            leader: leader.host,
            hosts,
            config,
            agreeing: elected.agreeing,
        });
        state.record_service(&self.scenario.lists);
        state.term.take_if(|_| config.1 >> leader.host & 1 == 0);
    }
}

impl State {
    fn term(&self) -> Term {
        self.term.expect("a leader is established")
    }

    /// Logs a transaction on `hosts`, and returns it.
    fn append(&mut self, kind: TxnKind, hosts: Hosts) -> Txn {
        let leader = &self.hosts[self.term().leader].disk;
        let zxid = leader.last_zxid().max(make(leader.current_epoch, 0)) + 1;
        let txn = Txn {
            zxid,
            kind,
            id: self.txns,
        };
        self.txns += 1;
        each(hosts).for_each(|host| self.hosts[host].disk_mut().log.push(txn));
        txn
    }

    fn commit(&mut self, kind: TxnKind, lists: &[Hosts]) {
        let term = self.term();
        let txn = self.append(kind, term.hosts);
        if kind == TxnKind::Write {
            self.writes.push(txn.acknowledged_by(term.hosts));
        }
        self.record_service(lists);
        self.term = None;
    }

    fn reconfigure(&mut self, voters: Hosts, progress: Progress) {
        let mut term = self.term();
        // A former member exits when its ID is proposed for another host.
        let stays = |&host: &usize| term.config.1 >> host & 1 == 1 || accepts(host, voters);
        term.hosts = each(term.hosts).filter(stays).map(|host| 1 << host).sum();
        let (logged, committed) = match progress {
            Progress::Proposed => (1 << term.leader, 0),
            Progress::Logged => (term.hosts, 1 << term.leader),
            Progress::Committed => (term.hosts, term.hosts),
        };
        let txn = self.append(TxnKind::Reconfig, logged);
        let config: Config = (txn.zxid, voters);
        self.writes
            .extend((committed != 0).then_some(txn.acknowledged_by(logged)));
        each(logged).for_each(|host| self.hosts[host].disk_mut().proposed = Some(config));
        each(committed).for_each(|host| self.hosts[host].disk_mut().commit_config(config));
        self.term = None;
        if progress == Progress::Committed {
            self.term = Some(Term { config, ..term });
            self.record_service(&[]);
            self.term.take_if(|_| voters >> term.leader & 1 == 0);
        }
    }

    /// Writes the records of the serving hosts, as `Peer::record_service` does. No host has witnessed
    /// another, which is the worst case.
    fn record_service(&mut self, lists: &[Hosts]) {
        let term = self.term();
        let written = self.writes.iter().map(|write| write.id);
        for host in each(term.hosts) {
            let disk = self.hosts[host].disk_mut();
            let is_own = term.config.0 > 0 || term.agreeing >> host & 1 == 1;
            let other = lists
                .iter()
                .copied()
                .find(|&it| it != term.config.1 && !is_own);
            let voters = other.unwrap_or(term.config.1);
            let (old, mut new) = (disk.provenance(), Provenance::default());
            let mut recorded = Vec::from_iter(each(voters).map(sid));
            if voters == 1 << host {
                recorded.extend(
                    old.voters
                        .into_iter()
                        .flatten()
                        .chain(each(term.hosts).map(sid)),
                );
            }
            (new.committed, new.voters) = (disk.position(), Some(recorded.into_iter().collect()));
            new.voters
                .take_if(|it| it.len() == 1 && !it.contains(&sid(host)));
            let mut previous = 0;
            for txn in &disk.log {
                match txn.kind {
                    TxnKind::Fork => new.timeline.record_fork(previous, RECOVERY_EPOCH),
                    _ => new.timeline.observe(previous, txn.zxid, &[txn.id]),
                }
                previous = txn.zxid;
            }
            disk.set_provenance(&new);
            disk.recorded_writes = written
                .clone()
                .filter(|&id| disk.has(id))
                .map(|id| 1 << id)
                .sum();
        }
    }

    /// Gives up the writes that `host` lacks, and makes it the only voter, as `zooid recover --alone` does.
    fn recover_alone(&mut self, host: usize) {
        let (disk, zxid) = (self.hosts[host].disk_mut(), make(RECOVERY_EPOCH, 0));
        self.writes.retain(|write| disk.has(write.id));
        let mut provenance = disk.provenance();
        provenance.fork(disk.last_zxid(), RECOVERY_EPOCH);
        disk.set_provenance(&provenance);
        let (kind, id) = (TxnKind::Fork, self.txns);
        disk.log.push(Txn { zxid, kind, id });
        (disk.current_epoch, disk.accepted_epoch) = (RECOVERY_EPOCH, RECOVERY_EPOCH);
        disk.commit_config((zxid, 1 << host));
        self.hosts[host].image = self.hosts[host].disk.clone();
        self.txns += 1;
    }

    /// Acknowledges a write as a standalone server, which `node::startup` records.
    fn serve_alone(&mut self, host: usize) {
        let (disk, id) = (self.hosts[host].disk_mut(), self.txns);
        let (mut provenance, last) = (disk.provenance(), disk.last_zxid());
        if disk.current_epoch > provenance.committed.epoch {
            provenance.committed.epoch = disk.current_epoch;
            (provenance.voters, provenance.standalone_after) = (None, None);
        }
        if disk.current_epoch > 0 && !provenance.is_unreplicated() {
            provenance.standalone_after.get_or_insert(last);
        }
        provenance.serve_alone(last);
        if provenance.standalone_after.is_some() {
            provenance.timeline.begin_detour(last + 1, &[id]);
        }
        disk.set_provenance(&provenance);
        let kind = TxnKind::Write;
        disk.log.push(Txn {
            zxid: last + 1,
            kind,
            id,
        });
        self.txns += 1;
        self.writes.push(AcknowledgedWrite {
            id,
            zxid: last + 1,
            hosts: 1 << host,
            is_standalone: true,
        });
    }

    fn inject(&mut self, at: usize, fault: Fault) {
        (self.faults, self.term) = (self.faults + 1, None);
        let source = match fault {
            Fault::ServeAlone => return self.serve_alone(at),
            Fault::Copy(from) => self.hosts[from].disk.clone(),
            _ => self.hosts[at].image.clone(),
        };
        let Host { disk, reverted, .. } = &mut self.hosts[at];
        match fault {
            Fault::ServeAlone => {}
            Fault::Wipe => (*disk, *reverted) = (Arc::default(), None),
            Fault::OldImage | Fault::Copy(_) => {
                // It may also erase the evidence of an earlier fault.
                if source.position() < disk.position()
                    || disk.recorded_writes & !source.recorded_writes != 0
                    || disk.log.iter().any(|txn| !source.has(txn.id))
                {
                    *reverted = Some(Excuse::OldImage);
                }
                *disk = source;
            }
            Fault::StaleRecord => {
                // A member has recovered before it writes anything else.
                let (disk, mut provenance) = (Arc::make_mut(disk), source.provenance());
                (provenance.recovery, provenance.standalone_after) = (None, None);
                disk.set_provenance(&provenance);
                disk.recorded_writes = source.recorded_writes;
            }
            Fault::CutLog { was_clean } => {
                let disk = Arc::make_mut(disk);
                let (mut provenance, position) = (disk.provenance(), disk.position());
                let is_recorded = was_clean
                    || provenance.committed.zxid >= position.zxid
                    || provenance.standalone_after.is_some()
                    || provenance.is_unreplicated();
                if !is_recorded {
                    reverted.get_or_insert(Excuse::UnrecordedTail);
                } else if provenance
                    .recovery
                    .replace(RecoveryCause::Damaged)
                    .is_none()
                    && was_clean
                {
                    disk.stopped_at = Some((position.epoch, position.zxid));
                }
                disk.set_provenance(&provenance);
                disk.log.pop();
            }
        }
    }
}

//! Passes the behaviour of the servers to the invariant checks: applied transactions, packets, disk
//! operations and role changes.

use std::collections::BTreeMap;

use zooid_node::startup::OpenedData;
use zooid_proto::ErrorCode;
use zooid_proto::members::{Membership, Role as MemberRole};
use zooid_proto::txn::{LogEntry, Txn};
use zooid_proto::zxid::{counter, epoch, make};
use zooid_zab::{DiskOp, Port, Proposal, Role};

use super::LinkId;
use super::Simulation;
use super::clients::ServerTerm;
use super::condition::Damage;
use super::serving;
use crate::dice::hash;
use crate::ensemble::check;
use crate::ensemble::check::committed::{TTL_KEY, WriteResult, key_of};
use crate::ensemble::check::packets::{PacketSummary, SyncMode};
use crate::ensemble::divergence::{FILLER, correct_digest};
use crate::ensemble::durable_state::DurableState;
use crate::ensemble::episode::CrashTrigger;
use crate::ensemble::history::{EMPTY, HistoryId};
use crate::ensemble::plan::DriverGuarantee;
use crate::ensemble::volume::FileContent;

impl Simulation {
    /// Checks the transactions that a server has applied since the last call.
    pub(super) fn observe(&mut self, s: usize) {
        let applied = self.process(s).member.take_applied();
        if applied.is_empty() {
            return;
        }
        for append in applied {
            let txn = Proposal {
                zxid: append.zxid,
                bytes: append.payload,
            };
            if let Err(error) = self.applied(s, &txn) {
                return self.fail(format!("server {}: {error}", s + 1));
            }
        }
        if let Err(error) = self.check_tree(s) {
            self.fail(format!("server {}: {error}", s + 1));
        }
    }

    /// Checks and records the state that a server has recovered from `old_files`.
    pub(super) fn check_startup(
        &mut self,
        s: usize,
        opened: &OpenedData,
        old_files: &[FileContent],
    ) -> Result<(), String> {
        let zxid = opened.last_zxid;
        let chain = self.identify(s, &opened.shared.tree.read());
        let found = DurableState {
            accepted: opened.epochs.accepted,
            current: opened.epochs.current,
            chain: chain
                .ok_or_else(|| format!("D8: no server ever had its tree at zxid {zxid:x}"))?,
            zxid,
        };
        let server = &mut self.servers[s];
        let before = std::mem::replace(&mut server.disk.said, found);
        server.awaits_first_sync |= found.chain == EMPTY;
        if server.condition.damage == Some(Damage::Files) {
            // The server may have run on after the damage.
            server.condition.before_fault = Some(before);
        } else if server.condition.damage.is_none() {
            check::disk::check_recovered_state(
                &found,
                &before,
                &server.disk.possible,
                &self.histories,
            )?;
        }
        // A server that lost its data reports that in its votes, and is exempt from this check.
        if !opened.has_lost_data && server.condition.before_fault.is_none() {
            check::disk::has_history(&found, self.epochs.initial(found.current), &self.histories)?;
        }
        self.check_removal(s, before.chain, old_files)
    }

    /// D8: on every server, the tree is the one that its history produces.
    pub(super) fn check_tree(&mut self, s: usize) -> Result<(), String> {
        let process = self.servers[s]
            .process
            .as_ref()
            .expect("the server is running");
        let tree = process.shared.tree.read();
        if correct_digest(&tree) != self.histories.digest(process.applied) {
            return Err(format!(
                "D8: the tree at zxid {:x} does not match the history {}",
                tree.last_processed_zxid(),
                self.histories.tail(process.applied, 6)
            ));
        }
        let sessions = tree.sessions().iter();
        let sum = sessions.fold(0, |sum, (id, ms)| hash(sum, *id as u64, *ms as u64));
        self.order.state(process.applied, sum)
    }

    fn applied(&mut self, s: usize, txn: &Proposal) -> Result<(), String> {
        let server = &mut self.servers[s];
        let replaced =
            |op: &DiskOp| matches!(op, DiskOp::Truncate { .. } | DiskOp::InstallSnapshot { .. });
        let process = server.process.as_mut().expect("the server is running");
        if server.disk.pending.iter().any(|one| replaced(&one.op)) {
            return Err(format!(
                "zxid {:x} was applied while the tree was being replaced",
                txn.zxid
            ));
        }
        let chain = self.histories.extend(process.applied, txn);
        let before = std::mem::replace(&mut process.position, txn.zxid);
        process.applied = chain;
        let role = process.role;
        self.log_event(|| format!("apply {}: {:x}", s + 1, txn.zxid));
        self.check_same_history(s)?;
        self.order.applied(before, txn)?;
        if serving(role) {
            self.deliver(s, chain, Some(txn))?;
        }
        Ok(())
    }

    /// A serving server has delivered a history.
    fn deliver(
        &mut self,
        s: usize,
        chain: HistoryId,
        newest: Option<&Proposal>,
    ) -> Result<(), String> {
        self.process(s).served = chain;
        let before = self.order.delivered();
        if !self.order.deliver(chain, &self.histories)? {
            return Ok(());
        }
        let role = self.process(s).role;
        if !matches!(role, Role::Leading { .. }) {
            // Conditional commit: the quorum is checked below, as for a leader.
            let may_be_first = matches!(role, Role::Following { .. })
                && self.process(s).term.has_fast_failover
                && newest.is_some_and(|txn| check::reconfig::proposed_config(txn).is_none());
            if !may_be_first {
                return Err(format!(
                    "I5: a learner delivered zxid {:x} before its leader did",
                    self.histories.last(chain)
                ));
            }
            self.count_coverage("a follower that applied before its leader");
        }
        // Establishing a leader commits its whole initial history at once.
        for txn in self.histories.txns_after(chain, before) {
            self.commit(&txn)?;
        }
        let Some(txn) = newest else {
            return Ok(());
        };
        let process = self.servers[s]
            .process
            .as_ref()
            .expect("the server is running");
        if let Role::Leading { epoch: leads, .. } | Role::Following { epoch: leads, .. } = role {
            if process.deposed {
                return Err(format!(
                    "R2: zxid {:x} was committed after the leader handed over leadership",
                    txn.zxid
                ));
            }
            if epoch(txn.zxid) != leads {
                return Err(format!(
                    "I12: zxid {:x} was committed by a member of another epoch, {leads}",
                    txn.zxid
                ));
            }
            let servers = &self.servers;
            let holds = |said: &DurableState| self.histories.contains(said.chain, chain);
            let said = |id: i64| servers.get(id as usize - 1)?.acknowledged().find(holds);
            let proposed = check::reconfig::proposed_config(txn);
            for text in [&process.config].into_iter().chain(&proposed) {
                let members = self.configurations.parsed(text);
                check::commit::on_a_quorum(members, chain, &self.histories, said)?;
            }
        }
        Ok(())
    }

    /// Records a committed transaction, and checks it against its session.
    fn commit(&mut self, txn: &Proposal) -> Result<(), String> {
        let zxid = txn.zxid;
        if self.uncommitted.remove(&zxid).is_none() && !self.order.is_inherited(txn) {
            return Err(format!("I4: no leader broadcast transaction {zxid:x}"));
        }
        let entry = LogEntry::decode(&txn.bytes)
            .map_err(|error| format!("transaction {zxid:x} cannot be read: {error}"))?;
        let (header, session) = (entry.header, entry.header.client_id);
        self.log_event(|| {
            let (xid, kind) = (header.cxid, header.kind);
            format!("commit {zxid:x}: session {session:x} xid {xid} type {kind}")
        });
        self.stats.delivered += 1;
        // The model of the clients needs the request IDs in the data of the random workload.
        if self.script.is_some() {
            return Ok(());
        }
        let result = self.committed.commit(&entry)?;
        self.expiry.commit(&entry);
        if matches!(entry.txn, Txn::CreateSession { .. }) {
            self.watch_expiry();
        }
        let request = match (&entry.txn, result) {
            (Txn::CloseSession { .. }, _) => Some(0),
            (Txn::Reconfig(_), _) => self.reconfig_requests.get(&(session, header.cxid)).copied(),
            (_, WriteResult::Applied(id)) => id,
            _ => None,
        };
        if let Some(id) = request {
            // Xids are reused, so the request's ID gives its position in the session.
            (self.sessions).delivered(zxid, (session, id as i32, header.kind))?;
        }
        let refusals = [ErrorCode::SessionExpired, ErrorCode::SessionMoved];
        match entry.txn {
            Txn::CloseSession { .. } if header.cxid == 0 => {
                self.count_coverage("a session that expired");
                self.incidents.record_expiry(session, self.now_us);
                if self.profile.forbids_expiry && !self.is_stuck_on_frozen_member(session) {
                    return Err(format!(
                        "A3: session {session:x} of a healthy client expired at {zxid:x}"
                    ));
                }
                for c in 0..self.clients.len() {
                    self.check_trust(c)
                        .map_err(|error| format!("client {c}: {error}"))?;
                }
            }
            Txn::CreateSession { .. } if self.profile.local_sessions => {
                self.count_coverage("a local session that was upgraded");
            }
            Txn::Error { .. } if header.cxid < 0 => self.count_coverage("a move mark"),
            Txn::Error { err } if refusals.iter().any(|code| code.code() == err) => {
                self.count_coverage("a refused write");
            }
            Txn::DeleteContainer(delete) => self.count_coverage(match key_of(&delete.path) {
                Some(TTL_KEY) => "a swept TTL node",
                _ => "a swept container",
            }),
            Txn::Create(create) => self.is_filled |= create.path == FILLER,
            _ => {}
        }
        Ok(())
    }

    /// Records and checks a server's role change.
    pub(super) fn role(&mut self, s: usize, role: Role) {
        let old = std::mem::replace(&mut self.process(s).role, role);
        self.log_event(|| format!("role {}: {role:?}", s + 1));
        self.stats.roles += 1;
        self.servers[s].history.role_us = self.now_us;
        self.leadership_changes(old, role);
        if matches!(role, Role::Leading { serving: false, .. }) {
            self.process(s).learner_epochs = self.learner_epochs(s);
        }
        if self.plan.breaks(DriverGuarantee::TruncationDropsStates)
            && role != Role::Looking
            && !serving(role)
        {
            // As Java does, take a snapshot that includes uncommitted transactions.
            let taken = self.process(s).disk.snapshot();
            taken.expect("the disk is good");
        }
        if serving(old) && !serving(role) {
            self.count_coverage("a server that stopped serving");
        }
        if !serving(role) || serving(old) {
            return;
        }
        if let Err(error) = self.serves(s, role) {
            self.fail(format!("server {}: {error}", s + 1));
        }
    }

    fn serves(&mut self, s: usize, role: Role) -> Result<(), String> {
        self.process(s).deposed = false;
        // With self-repair, the recovery ends when its record is stored, and a crash can precede that.
        self.servers[s].awaits_first_sync &= self.has_self_repair(s);
        self.check_same_history(s)?;
        if let Role::Leading { epoch, .. } = role {
            // A sole voter sends no NEWLEADER.
            self.joins_epoch(s, s, epoch);
        }
        self.begin_term(s, role);
        let chain = self.process(s).applied;
        match role {
            Role::Leading { epoch, .. } => {
                self.count_coverage("a leader was established");
                let logged = self.logged_chain(s);
                if logged != chain {
                    return Err(format!(
                        "a leader is serving with only {} applied, but its log has {}",
                        self.histories.tail(chain, 1),
                        self.histories.tail(logged, 6)
                    ));
                }
                self.check_succession(s, epoch, chain)?;
                self.order.established(epoch, chain, &self.histories)?;
                self.check_epoch_on_quorum(s, epoch)?;
                self.committed.establish(epoch);
                self.expiry.establish(epoch);
                let first = make(epoch, 0);
                self.histories.begins_epoch(first, chain);
                let process = self.process(s);
                (process.proposed, process.position) = (first, first);
            }
            Role::Following { leader, .. } => {
                self.count_coverage("a follower serves");
                let leads = self.plan.kind(leader as usize - 1).is_java();
                match (self.plan.kind(s).is_java(), leads) {
                    (true, false) => self.count_coverage("a member of Java follows one of Zooid"),
                    (false, true) => self.count_coverage("a member of Zooid follows one of Java"),
                    _ => {}
                }
            }
            Role::Observing { .. } => self.count_coverage("an observer serves"),
            Role::Looking => {}
        }
        self.deliver(s, chain, None)
    }

    /// Records which guarantees apply to the clients of a server that starts to serve.
    fn begin_term(&mut self, s: usize, role: Role) {
        let has_it = |s| self.profile.has_fast_failover(&self.plan, s);
        let (epoch, has_fast_failover) = match role {
            Role::Looking => return,
            Role::Leading { epoch, .. } => (epoch, has_it(s)),
            // An observer does not know which leader its master follows.
            Role::Observing { epoch, .. } if self.plan.masters => {
                let path = [Some(s), self.net.master_of(s), self.epochs.leader(epoch)];
                (epoch, path.into_iter().all(|s| s.is_some_and(has_it)))
            }
            Role::Following { leader, epoch, .. } | Role::Observing { leader, epoch, .. } => {
                (epoch, has_it(s) && has_it(leader as usize - 1))
            }
        };
        self.process(s).knows_silences =
            has_fast_failover && !matches!(role, Role::Observing { .. });
        let term = &mut self.process(s).term;
        *term = ServerTerm {
            number: term.number + 1,
            epoch,
            has_fast_failover,
        };
    }

    /// L2: a learner must abandon a leader that has gone silent.
    pub(super) fn check_leader_timeout(&mut self, s: usize) {
        let timeout_us = 2000 * self.plan.tick_ms * self.plan.sync_limit + 1_000_000;
        let Some(process) = &self.servers[s].process else {
            return;
        };
        let learns = serving(process.role) && !matches!(process.role, Role::Leading { .. });
        if learns && process.leader_contact_us + timeout_us < self.now_us {
            let since = process.leader_contact_us / 1_000_000;
            self.fail(format!(
                "L2: server {} still follows a leader that has been silent since {since} s",
                s + 1
            ));
        }
    }

    /// Checks that a quorum has a newly established leader's epoch, and therefore its history (D3).
    fn check_epoch_on_quorum(&mut self, s: usize, epoch: i64) -> Result<(), String> {
        let config = self.process(s).config.clone();
        let members = self.configurations.read(&config);
        let servers = &self.servers;
        let said = |id: i64| {
            servers
                .get(id as usize - 1)?
                .acknowledged()
                .max_by_key(|said| said.current)
        };
        check::commit::epoch_on_a_quorum(&members, epoch, said)
    }

    /// The history in a server's log and snapshots, including queued appends.
    fn logged_chain(&mut self, s: usize) -> HistoryId {
        let disk = &self.servers[s].disk;
        disk.pending
            .iter()
            .fold(disk.said.chain, |chain, pending| match &pending.op {
                DiskOp::Append(txn) => self.histories.extend(chain, txn),
                _ => chain,
            })
    }

    /// Records that a server activated a configuration.
    pub(super) fn config(&mut self, s: usize, text: String) {
        self.log_event(|| format!("config {}: {}", s + 1, text.replace('\n', " ")));
        match self.configurations.in_force(s, &text) {
            Ok(_) => self.process(s).config = text,
            Err(error) => self.fail(error),
        }
    }

    /// Checks a disk operation as a server requests it.
    pub(super) fn check_disk_request(&mut self, s: usize, op: &DiskOp) -> Result<(), String> {
        let role = self.process(s).role;
        match (op, role) {
            (DiskOp::AcceptedEpoch(epoch), Role::Leading { .. }) => self.check_new_epoch(s, *epoch),
            (DiskOp::Append(txn), Role::Leading { serving: true, .. }) => {
                let before = std::mem::replace(&mut self.process(s).proposed, txn.zxid);
                self.log_event(|| format!("propose {}: {:x}", s + 1, txn.zxid));
                self.stats.proposed += 1;
                self.record_proposal(s, txn);
                self.check_first_proposal()?;
                self.uncommitted.insert(txn.zxid, txn.clone());
                let last = self.plan.last_counter;
                if last > 0 && counter(txn.zxid) + 1 == last {
                    self.count_coverage("an epoch without numbers");
                }
                self.order.broadcast(txn, before)
            }
            _ => Ok(()),
        }
    }

    /// The accepted epochs of the learners that are connected to a server.
    fn learner_epochs(&mut self, s: usize) -> BTreeMap<i64, i64> {
        let links: Vec<LinkId> = self.process(s).conns.values().map(|end| end.0).collect();
        let introduced = |link: LinkId| self.net.link(link)?.checker.learner_info();
        links.into_iter().filter_map(introduced).collect()
    }

    /// Checks the epoch that a leader has chosen.
    fn check_new_epoch(&mut self, s: usize, epoch: i64) -> Result<(), String> {
        let config = self.process(s).config.clone();
        let members = self.configurations.read(&config);
        let mut accepted = self.process(s).learner_epochs.clone();
        accepted.insert(s as i64 + 1, self.servers[s].disk.said.accepted);
        check::epochs::above_a_quorum(&members, epoch, &accepted)
    }

    /// Records a completed disk operation. `whole` is the history of the full state that it wrote,
    /// if any. `is_empty` means that a truncation found no snapshot to rebuild from.
    pub(super) fn durable(
        &mut self,
        s: usize,
        op: DiskOp,
        whole: Option<HistoryId>,
        is_empty: bool,
    ) -> Result<(), String> {
        self.log_event(|| match &op {
            DiskOp::Append(txn) => format!("durable {}: {:x}", s + 1, txn.zxid),
            op => format!("durable {}: {op:?}", s + 1),
        });
        let server = &mut self.servers[s];
        let before = server.disk.said;
        let mut now = before;
        match &op {
            DiskOp::AcceptedEpoch(epoch) => now.accepted = *epoch,
            DiskOp::CurrentEpoch(epoch) => now.current = *epoch,
            DiskOp::Append(txn) => {
                now.chain = self.histories.extend(before.chain, txn);
                now.zxid = txn.zxid;
            }
            DiskOp::Truncate { .. } if is_empty => (now.chain, now.zxid) = (EMPTY, 0),
            DiskOp::Truncate { zxid } => {
                now.chain = self.histories.upto(before.chain, *zxid);
                now.zxid = *zxid;
            }
            DiskOp::InstallSnapshot { zxid } | DiskOp::Keep { zxid } => {
                now.chain = whole.ok_or("no server ever had this state")?;
                now.zxid = *zxid;
            }
            DiskOp::NextConfig(text) => {
                server.disk.next_config = Some(text.clone());
                server.disk.volume.proposed_membership = Some(text.clone());
            }
            DiskOp::CommitConfig(text) => {
                server.disk.config.clone_from(text);
                server.disk.next_config = None;
            }
        }
        server.disk.said = now;
        server.awaits_first_sync |= is_empty;
        check::disk::durable(&now, &op, &before)?;
        if let DiskOp::CommitConfig(text) = &op {
            self.store_membership(s, text);
        }
        if matches!(op, DiskOp::Truncate { .. } | DiskOp::InstallSnapshot { .. }) {
            let process = self.process(s);
            let applied = process.applied;
            if !process.member.keeps_tree() || is_empty {
                (process.applied, process.position) = (now.chain, now.zxid);
            } else if self.histories.contains(now.chain, applied) {
                self.count_coverage("a TRUNC that kept the tree");
            } else {
                return Err(format!(
                    "D8: the tree at {} was kept, although the log was truncated to {}",
                    self.histories.tail(applied, 3),
                    self.histories.tail(now.chain, 3)
                ));
            }
            self.check_tree(s)?;
        }
        if let DiskOp::CurrentEpoch(epoch) = op {
            let initial = self.epochs.initial(epoch);
            check::disk::has_history(&now, initial, &self.histories)?;
        }
        Ok(())
    }

    /// Checks the packets that a server sends on a quorum port.
    pub(super) fn check_sent_packets(&mut self, s: usize, link: LinkId, side: usize, bytes: &[u8]) {
        let kind = self.plan.kind(s);
        let Some(connection) = self.net.link(link) else {
            return;
        };
        if connection.port == Port::Election {
            self.stats.votes += 1;
            return;
        }
        self.stats.packets += 1;
        let [now_life, other] =
            [s, connection.servers[1 - side]].map(|s| (s, self.servers[s].incarnation));
        let master = connection.port == Port::ObserverMaster;
        let known = connection.checker.learner_info();
        let said = match connection.checker.sends(side, bytes, kind) {
            Ok(said) => said,
            Err(error) => {
                return self.fail(format!("server {} violated the quorum protocol on side {side} of a connection: {error}", s + 1));
            }
        };
        let forwarded = std::mem::take(&mut connection.checker.forwarded);
        if let (None, Some((sid, accepted))) = (known, connection.checker.learner_info())
            && let Some(leader) = self.servers[other.0].process.as_mut()
        {
            leader.learner_epochs.insert(sid, accepted);
            if matches!(leader.role, Role::Leading { serving: true, epoch } if accepted > epoch) {
                self.count_coverage("a learner that has promised itself to a later epoch");
            }
        }
        for (session, body_digest) in forwarded {
            self.expiry.touch(session, 0);
            if let Err(error) = self.check_forward(s, body_digest) {
                return self.fail(format!("server {}: {error}", s + 1));
            }
        }
        for said in said {
            if said != PacketSummary::Other {
                self.log_event(|| format!("say {} -> {}: {said:x?}", s + 1, other.0 + 1));
            }
            let checked = self.check_packet(s, said, now_life, other, master);
            if let Err(error) = checked {
                return self.fail(format!("server {}: {error}", s + 1));
            }
        }
    }

    fn check_packet(
        &mut self,
        s: usize,
        said: PacketSummary,
        me: (usize, u64),
        other: (usize, u64),
        master: bool,
    ) -> Result<(), String> {
        if let PacketSummary::AckEpoch(epoch, _) = said {
            self.joins_epoch(s, other.0, epoch);
        }
        let disk = &self.servers[s].disk;
        match said {
            PacketSummary::LeaderInfo(epoch) if !master => {
                check::disk::check_epoch_durable(disk, epoch)?
            }
            PacketSummary::Syncs(epoch, kind, zxid) => {
                self.count_coverage(match kind {
                    SyncMode::Diff => "DIFF",
                    SyncMode::Trunc => "TRUNC",
                    SyncMode::Snap => "SNAP",
                });
                let server = &mut self.servers[s];
                if server.crash_trigger == Some(CrashTrigger::Sync) {
                    (server.crash_in, server.is_held_down) = (Some((0, true, 0)), true);
                }
                self.check_same_history(s)?;
                if !master {
                    self.epochs.leads(epoch, me)?;
                }
                if kind == SyncMode::Trunc {
                    let chain = self.logged_chain(s);
                    let kept = self.histories.upto(chain, zxid);
                    if self.histories.last(kept) != zxid && counter(zxid) != 0 {
                        return Err(format!(
                            "I11: TRUNC to zxid {zxid:x}, which is not in the learner's log"
                        ));
                    }
                }
            }
            PacketSummary::NewLeader(epoch) if !master => {
                // The initial history is the leader's log, which its tree may not have reached.
                let logged = self.logged_chain(s);
                let chain = self.histories.upto(logged, make(epoch, 0));
                self.epochs.leads(epoch, me)?;
                self.epochs.begins_with(epoch, chain);
                self.joins_epoch(s, s, epoch);
            }
            PacketSummary::UpToDate(_) => self.count_coverage("UPTODATE"),
            PacketSummary::Proposal { initial: true, .. } => {
                self.count_coverage("a proposal in the initial history")
            }
            PacketSummary::Commit { early: true, .. } => {
                self.count_coverage("a commit between NEWLEADER and UPTODATE");
            }
            PacketSummary::AckEpoch(epoch, true) => {
                check::disk::check_epoch_durable(disk, epoch)?;
                if !master {
                    self.epochs.promises(s, epoch, other)?;
                }
            }
            PacketSummary::AckEpoch(_, false) => {
                self.count_coverage("an ACKEPOCH that tells only a position")
            }
            PacketSummary::AckHistory(epoch) => {
                let observes = matches!(self.servers[s].role(), Some(Role::Observing { .. }));
                if self.plan.observers_log || !observes || self.would_vote(s) {
                    check::disk::acknowledges_history(disk, epoch)?;
                }
            }
            PacketSummary::Ack(zxid) => check::disk::acknowledges(disk, zxid)?,
            PacketSummary::Activate(zxid, designated) => {
                self.count_coverage("a reconfiguration");
                if designated != s as i64 + 1 && self.servers[s].leads() {
                    self.count_coverage("a leader that hands over");
                    self.process(s).deposed = true;
                }
                self.log_event(|| format!("activate {}: {zxid:x} leader {designated}", s + 1));
            }
            _ => {}
        }
        Ok(())
    }

    /// Whether a server is a voter in its proposed configuration, for which a leader counts its
    /// ACK.
    pub(super) fn would_vote(&self, s: usize) -> bool {
        let next = self.servers[s].disk.next_config.as_deref();
        let list = next.and_then(|text| Membership::parse(text, true).ok());
        let own = list.and_then(|list| list.members.get(&(s as i64 + 1)).map(|own| own.role));
        own == Some(MemberRole::Participant)
    }
}

//! Tracks this server's epochs and history, and how much of them is durable.
//!
//! The types enforce the durability rules of the protocol. A function that sends a promise takes a
//! [`Durable`], and only [`Store::durable`] creates one, from a completed disk operation.

use std::collections::VecDeque;

use zooid_proto::path::CONFIG;
use zooid_proto::provenance::Provenance;
use zooid_proto::reserved::INITIAL_POLICY;
use zooid_proto::txn::{LogEntry, Txn};

use crate::boot::RecoveredPeerState;
use crate::core::outbox::Outbox;
use crate::io::{DiskOp, DiskOpId, Proposal};
use crate::mutations::{PeerSafeguard, without};
use crate::repair::UNKNOWN_WRITE;
use crate::storage::history::History;

/// The approximate memory of a pending append without its transaction.
const PENDING_APPEND_OVERHEAD_BYTES: u64 = 128;

/// A value whose disk write has been requested.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PendingWrite<T> {
    token: DiskOpId,
    value: T,
}

/// Proof that a value, and everything written before it, is durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Durable<T>(T);

impl<T: Copy> Durable<T> {
    pub(crate) fn get(self) -> T {
        self.0
    }
}

impl<T> PendingWrite<T> {
    pub(crate) fn value(&self) -> &T {
        &self.value
    }

    /// Ties another value to the same disk operation.
    pub(crate) fn with<U>(&self, value: U) -> PendingWrite<U> {
        PendingWrite {
            token: self.token,
            value,
        }
    }
}

/// The in-memory update that is applied when a disk operation completes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StateUpdate {
    Accepted(i64),
    Current(i64),
    Logged(i64),
    Truncated(i64),
    Installed(i64),
    StatePersisted(i64),
    Config,
    Cancelled,
}

/// The in-memory view of this server's persistent state.
#[derive(Debug)]
pub(crate) struct Store {
    history: History,
    pub(crate) provenance: Provenance,
    /// The durable `acceptedEpoch`. It changes only after the file does (ZOOKEEPER-2307).
    accepted_epoch: i64,
    /// The durable `currentEpoch`, unless `ahead_of_disk` is set.
    current_epoch: i64,
    /// The last zxid passed to the state machine.
    applied: i64,
    /// The last durable zxid in the log.
    logged: i64,
    /// Set if the server may have lost data. Its position then proves nothing.
    data_lost: bool,
    /// An early transaction that has changed a node, according to the driver's tree.
    tree_write: Option<i64>,
    /// The first such transaction that was appended since the tree was loaded.
    appended_write: Option<i64>,
    /// Set on an observer without a log whose state and epoch exist only in memory.
    ahead_of_disk: bool,
    pending: VecDeque<(DiskOpId, StateUpdate)>,
    /// The memory that all appends so far have held while they were pending, in bytes.
    appended_bytes: u64,
    issued: DiskOpId,
    done: DiskOpId,
}

impl Store {
    pub(crate) fn new(boot: &RecoveredPeerState) -> Store {
        let params = &boot.params;
        Store {
            history: History::new(
                &boot.log,
                &boot.recent,
                boot.last_zxid,
                params.history_entries,
                params.history_bytes,
            ),
            provenance: Provenance::default(),
            accepted_epoch: boot.accepted_epoch,
            current_epoch: boot.current_epoch,
            applied: boot.last_zxid,
            logged: boot.last_zxid,
            data_lost: boot.may_have_lost_data,
            tree_write: (boot.last_zxid > 0).then_some(UNKNOWN_WRITE),
            appended_write: None,
            ahead_of_disk: false,
            pending: VecDeque::new(),
            appended_bytes: 0,
            issued: 0,
            done: 0,
        }
    }

    pub(crate) fn history(&self) -> &History {
        &self.history
    }

    pub(crate) fn accepted_epoch(&self) -> i64 {
        self.accepted_epoch
    }

    pub(crate) fn current_epoch(&self) -> i64 {
        self.current_epoch
    }

    pub(crate) fn applied(&self) -> i64 {
        self.applied
    }

    pub(crate) fn logged(&self) -> i64 {
        self.logged
    }

    /// The last zxid in the history, whether durable or not.
    pub(crate) fn end(&self) -> i64 {
        self.history.end()
    }

    /// See [`DataReport::first_write`](crate::repair::DataReport::first_write).
    pub(crate) fn first_write(&self) -> Option<i64> {
        self.tree_write.into_iter().chain(self.appended_write).min()
    }

    pub(crate) fn set_tree_write(&mut self, zxid: Option<i64>) {
        self.tree_write = zxid;
    }

    /// Until the driver has examined the new tree, it may have any write, but none after `zxid`.
    fn forget_writes_after(&mut self, zxid: i64) {
        self.appended_write.take_if(|write| *write > zxid);
        if zxid < 0 || self.tree_write > Some(zxid) {
            self.tree_write = Some(UNKNOWN_WRITE);
        }
    }

    pub(crate) fn has_lost_data(&self) -> bool {
        self.data_lost
    }

    /// Records that the server has an established leader's history, which restores anything lost.
    pub(crate) fn clear_data_lost(&mut self) {
        self.data_lost = false;
    }

    pub(crate) fn purge_before(&mut self, zxid: i64) {
        self.history.purge_before(zxid, self.applied);
    }

    /// The zxid for a vote or ACKEPOCH: the end of the **durable** log, which the state machine has
    /// also reached (ZOOKEEPER-2845). It is -1 if data may have been lost.
    ///
    /// # Panics
    /// Panics if a disk operation is in flight or a logged transaction is not applied.
    pub(crate) fn position(&self) -> i64 {
        let idle = self.may_vote() || without(PeerSafeguard::PromiseAfterFlush);
        assert!(idle, "a vote waits for the disk");
        assert_eq!(
            self.applied,
            self.history.end(),
            "a vote waits for the state"
        );
        if self.data_lost {
            -1
        } else {
            self.history.end()
        }
    }

    /// Whether all requested disk operations are complete.
    pub(crate) fn is_idle(&self) -> bool {
        self.done >= self.issued
    }

    /// The newest disk operation, with the total size of the appends up to it.
    pub(crate) fn last_write(&self) -> PendingWrite<u64> {
        PendingWrite {
            token: self.issued,
            value: self.appended_bytes,
        }
    }

    /// Whether the server may vote. A late write from the previous role would invalidate the vote.
    pub(crate) fn may_vote(&self) -> bool {
        self.is_idle() || without(PeerSafeguard::QuietBeforeVote)
    }

    pub(crate) fn accept_epoch(&mut self, epoch: i64, out: &mut Outbox) -> PendingWrite<i64> {
        assert!(
            epoch > self.accepted_epoch,
            "the accepted epoch never decreases (D6)"
        );
        self.write(
            DiskOp::AcceptedEpoch(epoch),
            StateUpdate::Accepted(epoch),
            epoch,
            out,
        )
    }

    /// Writes `currentEpoch`. The disk works in order, so the epoch's history is durable first
    /// (ZOOKEEPER-4643, ZOOKEEPER-4785).
    pub(crate) fn enter_epoch(&mut self, epoch: i64, out: &mut Outbox) -> PendingWrite<i64> {
        assert!(
            epoch >= self.current_epoch,
            "the current epoch never decreases (D6)"
        );
        let early = without(PeerSafeguard::PromiseAfterFlush)
            || without(PeerSafeguard::LeaderInfoAfterFlush);
        let accepted = epoch <= self.accepted_epoch || early;
        assert!(accepted, "an epoch is accepted first (D2)");
        if self.ahead_of_disk {
            // The epoch's history is not on disk, so the epoch must not be either.
            self.current_epoch = epoch;
            // Nothing is written. The last issued token still orders this after earlier operations.
            return PendingWrite {
                token: self.issued,
                value: epoch,
            };
        }
        self.write(
            DiskOp::CurrentEpoch(epoch),
            StateUpdate::Current(epoch),
            epoch,
            out,
        )
    }

    /// Appends a proposal to the history and the log.
    ///
    /// # Panics
    /// Panics if that would leave a gap. The caller checks [`follows`](zooid_proto::zxid::follows)
    /// first.
    pub(crate) fn append(&mut self, proposal: Proposal, out: &mut Outbox) -> PendingWrite<i64> {
        let zxid = proposal.zxid;
        assert!(
            !self.ahead_of_disk,
            "the log continues from its last entry (D7)"
        );
        self.extend_history(proposal.clone());
        self.appended_bytes += proposal.bytes.len() as u64 + PENDING_APPEND_OVERHEAD_BYTES;
        self.write(
            DiskOp::Append(proposal),
            StateUpdate::Logged(zxid),
            zxid,
            out,
        )
    }

    /// Appends a proposal to the history only, on an observer without a log.
    pub(crate) fn append_in_memory(&mut self, proposal: Proposal) {
        self.ahead_of_disk = true;
        self.logged = proposal.zxid;
        self.extend_history(proposal);
    }

    #[inline]
    fn extend_history(&mut self, proposal: Proposal) {
        let timeline = &mut self.provenance.timeline;
        timeline.observe(self.history.end(), proposal.zxid, &proposal.bytes);
        if self.appended_write.is_none() && changes_nodes(&proposal) {
            self.appended_write = Some(proposal.zxid);
        }
        self.history.push(proposal);
    }

    /// Whether part of the state exists only in memory.
    pub(crate) fn is_ahead_of_disk(&self) -> bool {
        self.ahead_of_disk
    }

    /// Writes the in-memory state as a snapshot, and then its epoch.
    ///
    /// # Panics
    /// Panics if part of the history is not applied.
    pub(crate) fn persist_state(&mut self, out: &mut Outbox) {
        let zxid = self.history.end();
        assert_eq!(self.applied, zxid, "a snapshot reflects the applied state");
        self.ahead_of_disk = false;
        // A crash between these two writes leaves the old epoch with the new state. The reverse
        // would let this server vote with an epoch whose history it does not have.
        self.write(
            DiskOp::Keep { zxid },
            StateUpdate::StatePersisted(zxid),
            (),
            out,
        );
        self.enter_epoch(self.current_epoch, out);
    }

    /// Requests truncation to `zxid`. The history changes only when the operation completes.
    pub(crate) fn truncate(&mut self, zxid: i64, out: &mut Outbox) -> PendingWrite<i64> {
        self.forget_writes_after(zxid);
        self.write(
            DiskOp::Truncate { zxid },
            StateUpdate::Truncated(zxid),
            zxid,
            out,
        )
    }

    /// Requests installation of the received snapshot. The history changes only when the operation
    /// completes.
    pub(crate) fn install(&mut self, zxid: i64, out: &mut Outbox) -> PendingWrite<i64> {
        self.forget_writes_after(-1);
        self.write(
            DiskOp::InstallSnapshot { zxid },
            StateUpdate::Installed(zxid),
            zxid,
            out,
        )
    }

    /// Writes the last seen configuration.
    pub(crate) fn next_config(&mut self, text: String, out: &mut Outbox) {
        self.write(DiskOp::NextConfig(text), StateUpdate::Config, (), out);
    }

    /// Writes the committed configuration.
    pub(crate) fn commit_config(&mut self, text: String, out: &mut Outbox) {
        self.write(DiskOp::CommitConfig(text), StateUpdate::Config, (), out);
    }

    /// Passes the next transaction to the state machine and returns it, if there is one.
    pub(crate) fn apply_next(&mut self, out: &mut Outbox) -> Option<Proposal> {
        let next = self.history.next_after(self.applied)?.clone();
        self.applied = next.zxid;
        out.push(crate::io::Effect::Apply(next.clone()));
        // A transaction must stay in memory until it is both applied and durable. Before that, the
        // state machine still needs it or the log cannot supply it.
        self.history.evict(self.applied.min(self.logged));
        Some(next)
    }

    /// Records that the operation `token` and all earlier ones are complete.
    pub(crate) fn persisted(&mut self, token: DiskOpId) {
        // A repeated or late completion must not move this position back, and no completion can
        // cover an operation that has not been issued.
        self.done = self.done.max(token.min(self.issued));
        while let Some(&(token, change)) = self.pending.front() {
            if token > self.done {
                break;
            }
            self.pending.pop_front();
            self.complete(change);
        }
        self.history.evict(self.applied.min(self.logged));
    }

    /// Records that a truncation failed and the driver discarded all data.
    pub(crate) fn cannot_truncate(&mut self, token: DiskOpId) {
        if let Some(write) = self.pending.iter_mut().find(|write| write.0 == token) {
            // Acknowledged transactions are gone. Until a leader restores them, this server's vote
            // would vouch for data that it does not have.
            write.1 = StateUpdate::Truncated(0);
            self.data_lost = true;
        }
        self.persisted(token);
    }

    /// Records that the operation `token` will complete without changing anything.
    pub(crate) fn cancel(&mut self, token: DiskOpId) {
        if let Some(write) = self.pending.iter_mut().find(|write| write.0 == token) {
            write.1 = StateUpdate::Cancelled;
        }
    }

    /// Returns the proof that `pending` is durable, once it is. `guard` names the rule that relies
    /// on the proof, so that mutation tests can disable it.
    pub(crate) fn durable<T: Copy>(
        &self,
        pending: &PendingWrite<T>,
        guard: PeerSafeguard,
    ) -> Option<Durable<T>> {
        (pending.token <= self.done || without(guard)).then_some(Durable(pending.value))
    }

    pub(crate) fn is_done<T>(&self, pending: &PendingWrite<T>) -> bool {
        pending.token <= self.done
    }

    fn write<T>(
        &mut self,
        op: DiskOp,
        change: StateUpdate,
        value: T,
        out: &mut Outbox,
    ) -> PendingWrite<T> {
        let token = out.disk(op);
        assert!(token > self.issued, "disk operations are numbered in order");
        self.issued = token;
        self.pending.push_back((token, change));
        PendingWrite { token, value }
    }

    fn complete(&mut self, change: StateUpdate) {
        match change {
            StateUpdate::Accepted(epoch) => self.accepted_epoch = epoch,
            StateUpdate::Current(epoch) => self.current_epoch = epoch,
            StateUpdate::Logged(zxid) => self.logged = zxid,
            StateUpdate::Truncated(zxid) => {
                self.history.truncate(zxid);
                self.applied = zxid;
                self.logged = zxid;
            }
            StateUpdate::Installed(zxid) => {
                self.history.reset(zxid);
                self.applied = zxid;
                self.logged = zxid;
                self.ahead_of_disk = false;
            }
            StateUpdate::StatePersisted(zxid) => {
                self.history.reset(zxid);
                self.logged = zxid;
            }
            StateUpdate::Config | StateUpdate::Cancelled => {}
        }
    }
}

/// Whether a transaction changes a node of a tree that has no ephemeral ones. The tree must agree,
/// because a member that has received it in a snapshot knows nothing else.
#[cold]
pub(crate) fn changes_nodes(proposal: &Proposal) -> bool {
    let changes = |txn: &Txn<'_>| {
        !matches!(txn, Txn::Check(_)) && txn.path().is_some_and(|path| path != CONFIG)
    };
    LogEntry::decode(&proposal.bytes).map_or(true, |entry| match &entry.txn {
        // A server commits the secret of session passwords by itself, together with its parent.
        Txn::Multi(parts) if matches!(&parts[..], [_, Txn::Create(it)] if it.path == INITIAL_POLICY) => false,
        Txn::Multi(parts) => parts.iter().any(changes),
        txn => changes(txn),
    })
}

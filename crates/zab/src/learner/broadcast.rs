//! Logs, acknowledges and applies the leader's transactions, during synchronisation and after it.

use std::sync::Arc;

use tracing::warn;
use zooid_proto::quorum::LearnerPacket;
use zooid_proto::zxid::follows;

use super::{Learner, State};
use crate::cause::ElectionCause;
use crate::core::{NextRole, PeerContext};
use crate::io::{Proposal, Sid};
use crate::java::JavaQuirk;
use crate::membership::reconfig;
use crate::mutations::{PeerSafeguard, without};
use crate::storage::store::Durable;

/// The size of a packet without its body: type, zxid, body length and an empty identity list.
const PACKET_HEADER_BYTES: u64 = 20;

impl Learner {
    /// Appends a proposal to the history and the log as soon as it arrives, in every state.
    pub(super) fn on_proposal(&mut self, zxid: i64, txn: &[u8], core: &mut PeerContext) {
        let proposal = Proposal {
            zxid,
            bytes: txn.into(),
        };
        self.count_sync_bytes(PACKET_HEADER_BYTES + txn.len() as u64);
        // The received snapshot already contains this transaction.
        if zxid <= self.snapshot_zxid && !self.is_up_to_date() {
            return;
        }
        if reconfig::header(&proposal).is_none() {
            let why = format!("the header of transaction 0x{zxid:x} does not match its packet");
            return core.leave(NextRole::Look, why);
        }
        let end = self.java.last_zxid().unwrap_or(core.store.end());
        if !follows(end, zxid) {
            // A gap must never reach the log. The leader would send the same DIFF again, so the
            // next attempt asks for a snapshot.
            core.want_snapshot = true;
            let why =
                format!("the leader sent transaction 0x{zxid:x} out of order, after 0x{end:x}");
            return core.leave(NextRole::Look, why);
        }
        if core.refuses_earlier_transaction(zxid) {
            return;
        }
        // The configuration is written before the proposal, so the ACK covers both.
        core.record_config_of(&proposal);
        if core.next_role.is_some() {
            return;
        }
        if self.defers_logging(core) {
            return self.java.push(proposal);
        }
        self.append(proposal, core);
    }

    /// INFORM is a proposal and its commit in one packet.
    pub(super) fn on_inform(
        &mut self,
        zxid: i64,
        txn: &[u8],
        designated: Option<Sid>,
        core: &mut PeerContext,
    ) {
        self.on_proposal(zxid, txn, core);
        if core.next_role.is_none() {
            self.on_commit(zxid, designated, core);
        }
    }

    pub(super) fn append(&mut self, proposal: Proposal, core: &mut PeerContext) {
        // An observer without a log starts one when it is proposed as a voter, unless the log would
        // then have a gap.
        let logs = core.params.observer_logs
            || (core.is_voter_or_proposed() && !core.store.is_ahead_of_disk());
        if self.observer && !logs {
            return core.store.append_in_memory(proposal);
        }
        core.review_if_first(proposal.zxid);
        let pending = core.store.append(proposal, &mut core.out);
        // Observers do not acknowledge proposals, even if they log them.
        if !self.observer {
            self.acks.push_back(pending);
            if without(PeerSafeguard::AckAfterFlush) {
                self.acknowledge(core);
            }
        }
    }

    /// Handles a commit. `designated` names the next leader if it activates a configuration.
    pub(super) fn on_commit(&mut self, zxid: i64, designated: Option<Sid>, core: &mut PeerContext) {
        self.count_sync_bytes(PACKET_HEADER_BYTES);
        if without(PeerSafeguard::EarlyCommitKept)
            && matches!(
                self.state,
                State::PersistingHistory { .. } | State::AwaitingUpToDate { .. }
            )
        {
            return;
        }
        if self.defers_logging(core) {
            return self.java_commit(zxid, designated, core);
        }
        let applied = core.store.applied();
        let next = core.store.history().next_after(applied);
        match next.map(|next| next.zxid) {
            Some(next) if next == zxid => {}
            _ if zxid <= self.snapshot_zxid || self.has_applied_early(zxid, core) => return,
            None if self.is_up_to_date() => {
                warn!(
                    zxid = format_args!("0x{zxid:x}"),
                    "ignored a COMMIT because no proposal is pending"
                );
                return;
            }
            // Commits arrive in proposal order. A mismatch means that the histories have diverged,
            // and this server is already serving clients from its own.
            Some(next) if self.is_up_to_date() => {
                return core.fatal(format!("the leader sent a COMMIT for 0x{zxid:x}, but the next pending proposal is 0x{next:x}"));
            }
            _ => {
                let why = format!(
                    "the leader sent a COMMIT for 0x{zxid:x} out of order, after 0x{applied:x}"
                );
                return core.leave(NextRole::Look, why);
            }
        }
        // A COMMIT proves that a quorum has the transaction on disk, so applying it does not wait
        // for the local write.
        self.apply(zxid, designated, core);
    }

    /// Applies the next transaction, and activates its configuration if it is a reconfiguration.
    pub(super) fn apply(&mut self, zxid: i64, designated: Option<Sid>, core: &mut PeerContext) {
        let proposal = core.store.apply_next(&mut core.out);
        let proposal = proposal.expect("the caller checked the next transaction");
        self.inform_observers(&proposal, designated, core);
        // The ACK of NEWLEADER covers the committed part of the initial history.
        if matches!(self.state, State::Syncing { .. }) && !core.model.has(JavaQuirk::LogsWholeDiff)
        {
            self.acks.retain(|pending| *pending.value() != zxid);
        }
        let Some(designated) = designated else {
            return;
        };
        if !core.params.reconfig {
            return;
        }
        match reconfig::config_of(&proposal) {
            Ok(config) => {
                let config = Arc::new(config);
                if let Some(next) = core.activate(&config, Some((designated, zxid))) {
                    core.leave_for(
                        ElectionCause::Reconfiguration,
                        next,
                        format!("a reconfiguration designated server {designated} as the leader"),
                    );
                }
            }
            Err(why) => core.fatal(format!(
                "cannot activate the membership in transaction 0x{zxid:x}: {why}"
            )),
        }
    }

    /// Acknowledges everything that has become durable, in order.
    pub(super) fn acknowledge(&mut self, core: &mut PeerContext) {
        self.try_ack_new_leader(core);
        // No ACK may overtake that of NEWLEADER (ZOOKEEPER-4685).
        if !self.state.has_acked_new_leader() || self.defers_logging(core) {
            return;
        }
        while let Some(pending) = self.acks.front()
            && let Some(zxid) = core.store.durable(pending, PeerSafeguard::AckAfterFlush)
        {
            self.acks.pop_front();
            self.send_ack(zxid, core);
        }
    }

    /// An ACK claims durability, so it takes the proof.
    pub(super) fn send_ack(&self, zxid: Durable<i64>, core: &mut PeerContext) {
        self.upstream
            .send(&LearnerPacket::Ack { zxid: zxid.get() }, core);
    }
}

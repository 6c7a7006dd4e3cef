//! The role of a core. Each role owns the state that only it uses, so none outlives its term.

use super::hold::Holding;
use super::leader::Leader;
use super::learner::{LeaderRequest, Learner};
use super::leases::LeaseRenewals;
use super::pipeline::Pipeline;
use super::proposer::Proposer;
use crate::conn::Request;
use crate::state::service::{ServingMode, ServingState};
use crate::time::ClockReading;
use zooid_proto::quorum::SESSION_MOVE_CXID;
use zooid_proto::txn::{LogEntry, Txn};
use zooid_zab::Peer;
use zooid_zab::mutations::{PeerSafeguard, without};

#[allow(clippy::large_enum_variant, reason = "a core has one role")]
pub(super) enum Role {
    Standalone(Proposer),
    Leading(Leader),
    Learning(Learner),
    /// There is no leader. Connected clients read while their leases last, and all else waits.
    Holding(Holding),
    /// There is no leader, and only clients that have asked for read-only mode are served.
    ReadOnly,
    /// No client is served.
    Idle,
}

impl Role {
    #[inline]
    pub(super) fn submit(
        &mut self,
        pipeline: &mut Pipeline,
        request: Request,
        peer: Option<&Peer>,
        now: ClockReading,
    ) {
        match self {
            Role::Standalone(proposer) => proposer.submit(pipeline, request, peer, now),
            Role::Leading(leader) => leader.submit(pipeline, request, peer, now),
            Role::Learning(learner) => learner.submit(pipeline, request, now),
            Role::Holding(holding) => holding.submit(pipeline, request),
            Role::ReadOnly => pipeline.submit_read_only(request, now),
            Role::Idle => pipeline.disconnect(request.into_link()),
        }
    }

    /// Updates the role for a transaction that was just applied.
    #[inline]
    pub(super) fn applied(&mut self, pipeline: &mut Pipeline, entry: &LogEntry<'_>) {
        if let Some(proposer) = self.proposer_mut() {
            // The tree now reflects this transaction, so prep can drop its pending changes.
            proposer.prep.applied(entry.header.zxid);
        }
        let session = entry.header.client_id;
        match (&entry.txn, self) {
            // A leader registered the session when it prepared the transaction. A learner first
            // hears of other members' sessions here.
            (Txn::CreateSession { timeout_ms }, Role::Learning(_)) => {
                pipeline.learn_session(session, *timeout_ms);
            }
            (Txn::CloseSession { .. }, Role::Leading(leader)) => {
                leader.session_ended(pipeline, session);
            }
            // A move closes the session's previous connection. The new one is attached only
            // afterwards, except on the leader, which has closed the previous one already.
            (Txn::Error { .. }, role @ (Role::Learning(_) | Role::Holding(_)))
                if entry.header.cxid == SESSION_MOVE_CXID
                    && role.leases().is_some()
                    && !without(PeerSafeguard::MoveClosesConnection) =>
            {
                pipeline.disconnect_moved(session);
            }
            _ => {}
        }
    }

    /// Sends the next lease renewal, if one is due and there is a leader.
    pub(super) fn send_renewal(&mut self, now: ClockReading) {
        match self {
            Role::Leading(Leader {
                leases: Some(leases),
                renewals,
                ..
            }) => renewals.extend(leases.next_renewal(now)),
            Role::Learning(Learner {
                leases: Some(leases),
                requests,
                ..
            }) => requests.extend(leases.next_renewal(now).map(LeaderRequest::Renew)),
            _ => {}
        }
    }

    pub(super) fn serving_state(&self) -> ServingState {
        let (mode, has_write_extensions) = match self {
            Role::Standalone(_) => return ServingState::STANDALONE,
            Role::Leading(_) => (ServingMode::Leader, true),
            Role::Learning(learner) => (ServingMode::Learner, learner.leader_has_extensions),
            // Clients are held only between two leaders that have the extensions.
            Role::Holding(_) => (ServingMode::NotServing, true),
            Role::ReadOnly => (ServingMode::ReadOnly, false),
            Role::Idle => (ServingMode::NotServing, false),
        };
        ServingState {
            mode,
            has_leases: self.leases().is_some(),
            has_write_extensions,
        }
    }

    /// Whether this server may expire global sessions and sweep nodes now.
    pub(super) fn may_expire(&self, pipeline: &Pipeline, now: ClockReading) -> bool {
        match self {
            Role::Standalone(_) => true,
            Role::Leading(leader) => leader.hears_quorum(pipeline, now),
            Role::Learning(_) | Role::Holding(_) | Role::ReadOnly | Role::Idle => false,
        }
    }

    #[inline]
    pub(super) fn proposer_mut(&mut self) -> Option<&mut Proposer> {
        match self {
            Role::Standalone(proposer) | Role::Leading(Leader { proposer, .. }) => Some(proposer),
            Role::Learning(_) | Role::Holding(_) | Role::ReadOnly | Role::Idle => None,
        }
    }

    /// The leases of this server's clients, which they have with fast failover.
    pub(super) fn leases(&self) -> Option<&LeaseRenewals> {
        match self {
            Role::Leading(leader) => leader.leases.as_ref(),
            Role::Learning(learner) => learner.leases.as_ref(),
            Role::Holding(holding) => Some(&holding.leases),
            Role::Standalone(_) | Role::ReadOnly | Role::Idle => None,
        }
    }

    pub(super) fn leases_mut(&mut self) -> Option<&mut LeaseRenewals> {
        match self {
            Role::Leading(leader) => leader.leases.as_mut(),
            Role::Learning(learner) => learner.leases.as_mut(),
            Role::Holding(holding) => Some(&mut holding.leases),
            Role::Standalone(_) | Role::ReadOnly | Role::Idle => None,
        }
    }
}

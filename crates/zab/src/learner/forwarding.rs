//! Forwards client requests and session activity to the leader, and routes the replies back.

use std::collections::{BTreeMap, VecDeque};

use zooid_proto::quorum::kind::{RENEW_SESSIONS, SESSIONS_RENEWED};
use zooid_proto::quorum::{ForwardedRequest, LeaderPacket, LearnerPacket, QuorumPacket, Touch};
use zooid_proto::records::Id;

use super::{Learner, State};
use crate::core::{NextRole, PeerContext};
use crate::io::{ConnId, Effect, LearnerRequest};
use crate::notice::Notice;
use crate::renewal;

/// The source of a forwarded request, which is where its reply goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RequestOrigin {
    /// A client of this server.
    Local,
    /// An observer that uses this follower as its master.
    Observer(ConnId),
}

/// What an up-to-date learner has in flight to the leader, or has yet to report.
///
/// Replies carry no request ID. The leader answers in order, so they are matched by position.
#[derive(Debug, Default)]
pub(super) struct ForwardingState {
    /// Sessions that were active since the last PING, with their timeouts.
    touched: BTreeMap<i64, i32>,
    /// Unanswered `sync` requests, oldest first.
    syncs: VecDeque<RequestOrigin>,
    /// Unanswered REVALIDATE requests, oldest first.
    revalidations: VecDeque<(Touch, RequestOrigin)>,
    /// Unanswered RENEW_SESSIONS requests, oldest first.
    renewals: VecDeque<RequestOrigin>,
}

impl Learner {
    /// Forwards a write or `sync` from a local client.
    pub(crate) fn forward(&mut self, request: &LearnerRequest, core: &mut PeerContext) {
        let authinfo: Vec<Id<'_>> = request
            .identities
            .iter()
            .map(|id| Id {
                scheme: Some(id.scheme().into()),
                id: Some(id.name().into()),
            })
            .collect();
        let request = ForwardedRequest {
            session_id: request.session,
            cxid: request.cxid,
            op: request.op,
            body: request.body.as_slice().into(),
            authinfo: (!authinfo.is_empty()).then_some(authinfo),
        };
        self.send_request(request, RequestOrigin::Local, core);
    }

    pub(super) fn send_request(
        &mut self,
        request: ForwardedRequest<'_>,
        origin: RequestOrigin,
        core: &mut PeerContext,
    ) {
        if let State::Broadcast(forwarding) = &mut self.state {
            if request.op == zooid_proto::OpCode::Sync as i32 {
                forwarding.syncs.push_back(origin);
            }
            self.upstream.send(&LearnerPacket::Request(request), core);
        }
    }

    pub(super) fn on_sync_reply(&mut self, core: &mut PeerContext) {
        let State::Broadcast(forwarding) = &mut self.state else {
            return;
        };
        match forwarding.syncs.pop_front() {
            Some(RequestOrigin::Local) => core.out.push(Effect::Synced),
            Some(RequestOrigin::Observer(conn)) => {
                self.reply_to_observer(conn, &LeaderPacket::Sync, core)
            }
            // An unsolicited SYNC must not complete a later request.
            None => {}
        }
    }

    /// Asks the leader whether the session of a reconnecting local client is still valid.
    pub(crate) fn request_revalidation(
        &mut self,
        session_id: i64,
        timeout_ms: i32,
        core: &mut PeerContext,
    ) {
        let touch = Touch {
            session_id,
            timeout_ms,
        };
        self.send_revalidation(touch, RequestOrigin::Local, core);
    }

    pub(super) fn send_revalidation(
        &mut self,
        touch: Touch,
        origin: RequestOrigin,
        core: &mut PeerContext,
    ) {
        if let State::Broadcast(forwarding) = &mut self.state {
            forwarding.revalidations.push_back((touch, origin));
            self.upstream.send(&LearnerPacket::Revalidate(touch), core);
        }
    }

    /// Matches the reply with the oldest request for the same session.
    pub(super) fn on_revalidation_reply(
        &mut self,
        session_id: i64,
        valid: bool,
        core: &mut PeerContext,
    ) {
        let State::Broadcast(forwarding) = &mut self.state else {
            return;
        };
        let pending = &mut forwarding.revalidations;
        let oldest = pending
            .iter()
            .position(|(touch, _)| touch.session_id == session_id);
        match oldest.and_then(|at| pending.remove(at)) {
            Some((touch, RequestOrigin::Observer(conn))) => {
                if valid {
                    forwarding.touched.insert(session_id, touch.timeout_ms);
                }
                self.reply_to_observer(
                    conn,
                    &LeaderPacket::Revalidated { session_id, valid },
                    core,
                );
            }
            Some((_, RequestOrigin::Local)) | None => core.out.push(Effect::RevalidationDone {
                session: session_id,
                valid,
            }),
        }
    }

    /// Asks the leader to extend the sessions of local clients.
    pub(crate) fn renew_sessions(&mut self, sessions: &[Touch], core: &mut PeerContext) {
        self.send_renewal(sessions, RequestOrigin::Local, core);
    }

    pub(super) fn send_renewal(
        &mut self,
        sessions: &[Touch],
        origin: RequestOrigin,
        core: &mut PeerContext,
    ) {
        if let State::Broadcast(forwarding) = &mut self.state
            && self.has_fast_failover
        {
            forwarding.renewals.push_back(origin);
            let bytes = renewal::encode(RENEW_SESSIONS, sessions);
            self.upstream.send_bytes(bytes, core);
        }
    }

    pub(super) fn on_renewal_reply(&mut self, packet: &QuorumPacket<'_>, core: &mut PeerContext) {
        let State::Broadcast(forwarding) = &mut self.state else {
            return;
        };
        let rejected = match renewal::decode(packet) {
            Ok(rejected) => rejected,
            Err(error) => {
                let why = format!("the leader sent an invalid packet: {error}");
                return core.leave(NextRole::Look, why);
            }
        };
        match forwarding.renewals.pop_front() {
            Some(RequestOrigin::Local) => core.out.notify(Notice::Renewed { rejected }),
            Some(RequestOrigin::Observer(conn)) if self.observers.is_up_to_date(conn) => {
                let bytes = renewal::encode(SESSIONS_RENEWED, &rejected);
                core.out.send_coalesced(conn, bytes.into());
            }
            Some(RequestOrigin::Observer(_)) | None => {}
        }
    }

    /// Records session activity for the next PING reply.
    pub(crate) fn touch(&mut self, session: i64, timeout_ms: i32) {
        if let State::Broadcast(forwarding) = &mut self.state {
            forwarding.touched.insert(session, timeout_ms);
        }
    }

    pub(super) fn on_ping(&mut self, zxid: i64, core: &mut PeerContext) {
        let State::Broadcast(forwarding) = &mut self.state else {
            return;
        };
        let touched = std::mem::take(&mut forwarding.touched)
            .into_iter()
            .map(|(session_id, timeout_ms)| Touch {
                session_id,
                timeout_ms,
            })
            .collect();
        self.upstream
            .send(&LearnerPacket::Ping { zxid, touched }, core);
    }

    pub(crate) fn pending_syncs(&self) -> u64 {
        match &self.state {
            State::Broadcast(forwarding) => forwarding.syncs.len() as u64,
            _ => 0,
        }
    }
}

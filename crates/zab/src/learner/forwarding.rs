//! Forwards client requests and session activity to the leader, and routes the replies back.
//!
//! An observer master forwards for several servers on one connection. It tells the leader where each
//! request comes from. If the leader does not support that, the master itself tracks which of those
//! servers owns a session.

use std::collections::{BTreeMap, VecDeque};

use zooid_proto::OpCode;
use zooid_proto::quorum::kind::{RENEW_SESSIONS, SESSIONS_RENEWED};
use zooid_proto::quorum::{ForwardedRequest, LeaderPacket, LearnerPacket, QuorumPacket, Touch};
use zooid_proto::records::Id;
use zooid_proto::txn::kind::CLOSE_SESSION;

use super::{Learner, State};
use crate::core::{NextRole, PeerContext};
use crate::io::{ConnId, Effect, LearnerRequest, Proposal, Sid};
use crate::membership::reconfig;
use crate::packets::relay::{self, OBSERVER_JOINED, REQUEST_ORIGIN};
use crate::packets::renewal;

/// The body of a `sync` for the root.
const SYNC_ROOT: &[u8] = b"\0\0\0\x01/";

/// The body of a multi without operations: only the header that ends the list.
const EMPTY_MULTI: &[u8] = b"\xff\xff\xff\xff\x01\xff\xff\xff\xff";
/// A Java observer master matches commits by session and cxid, so no other kind of request may use this.
const EMPTY_MULTI_CXID: i32 = i32::MIN + 2;

/// The source of a forwarded request, which is where its reply goes.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) enum RequestOrigin {
    /// A client of this server.
    #[default]
    Local,
    /// An observer that uses this follower as its master.
    Observer(ConnId),
}

/// What waits for the leader's answer to a `sync`.
#[derive(Debug)]
enum PendingSync {
    Request(RequestOrigin),
    /// The driver's barrier.
    Barrier {
        id: u64,
        follows_write: bool,
    },
    /// UPTODATE for an observer, which must not serve before the leader knows its route.
    Registration(ConnId),
    /// The answer to an observer's REVALIDATE.
    Revalidation {
        conn: ConnId,
        session_id: i64,
        valid: bool,
    },
}

/// What an up-to-date learner has in flight to the leader, or has yet to report.
///
/// Replies carry no request ID. The leader answers in order, so they are matched by position.
#[derive(Debug, Default)]
pub(super) struct ForwardingState {
    /// Sessions that were active since the last PING, with their timeouts.
    touched: BTreeMap<i64, i32>,
    /// Unanswered `sync` requests, oldest first.
    syncs: VecDeque<PendingSync>,
    /// Unanswered REVALIDATE requests, oldest first.
    revalidations: VecDeque<(Touch, RequestOrigin)>,
    /// Unanswered RENEW_SESSIONS requests, oldest first.
    renewals: VecDeque<RequestOrigin>,
    /// The origin to which the leader attributes the next request.
    origin: RequestOrigin,
    /// Where each session was last resumed, on a master whose leader does not track observers.
    owners: BTreeMap<i64, RequestOrigin>,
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
        self.send_origin(origin, core);
        if let State::Broadcast(forwarding) = &mut self.state {
            if request.op == OpCode::Sync.code() {
                forwarding.syncs.push_back(PendingSync::Request(origin));
            }
            self.upstream.send(&LearnerPacket::Request(request), core);
        }
    }

    /// Tells the leader where the next request comes from, if that has changed.
    fn send_origin(&mut self, origin: RequestOrigin, core: &mut PeerContext) {
        if let State::Broadcast(forwarding) = &mut self.state
            && forwarding.origin != origin
            && self.leader_tracks_observers
        {
            forwarding.origin = origin;
            let sid = self.sid_of(origin, core);
            self.upstream
                .send_bytes(relay::encode(REQUEST_ORIGIN, sid), core);
        }
    }

    fn sid_of(&mut self, origin: RequestOrigin, core: &PeerContext) -> Sid {
        match origin {
            RequestOrigin::Local => core.params.sid,
            RequestOrigin::Observer(conn) => self.observers.handler_mut(conn).sid,
        }
    }

    /// Tells the leader that an observer uses this master, and then lets the observer serve.
    pub(super) fn register_observer(&mut self, conn: ConnId, sid: Sid, core: &mut PeerContext) {
        self.upstream
            .send_bytes(relay::encode(OBSERVER_JOINED, sid), core);
        self.send_barrier(0, PendingSync::Registration(conn), core);
    }

    /// Any leader answers a `sync` only after the earlier proposals, so an empty write makes it wait for a quorum.
    pub(crate) fn request_barrier(&mut self, id: u64, core: &mut PeerContext) {
        let follows_write = !self.sync_proves_quorum(core);
        if follows_write {
            let request = ForwardedRequest {
                session_id: 0,
                cxid: EMPTY_MULTI_CXID,
                op: OpCode::Multi.code(),
                body: EMPTY_MULTI.into(),
                authinfo: None,
            };
            self.send_request(request, RequestOrigin::Local, core);
        }
        self.send_barrier(0, PendingSync::Barrier { id, follows_write }, core);
    }

    /// Whether an answered `sync` rules out a later leader. Without fast failover, a leader answers it alone.
    fn sync_proves_quorum(&self, core: &PeerContext) -> bool {
        let mut tracker = core.tracker();
        tracker.add(self.leader());
        tracker.add(core.params.sid);
        self.has_fast_failover || tracker.is_decided(None)
    }

    /// Sends a `sync` on this server's own behalf.
    fn send_barrier(&mut self, session_id: i64, pending: PendingSync, core: &mut PeerContext) {
        if let State::Broadcast(forwarding) = &mut self.state {
            forwarding.syncs.push_back(pending);
            let request = ForwardedRequest {
                session_id,
                // No transaction has this cxid.
                cxid: i32::MIN,
                op: OpCode::Sync.code(),
                body: SYNC_ROOT.into(),
                authinfo: None,
            };
            self.upstream.send(&LearnerPacket::Request(request), core);
        }
    }

    /// Whether a session has left `origin` in a move that the leader cannot see.
    pub(super) fn has_moved_from(&self, origin: RequestOrigin, session: i64) -> bool {
        matches!(&self.state, State::Broadcast(forwarding)
            if forwarding.owners.get(&session).is_some_and(|owner| *owner != origin))
    }

    pub(crate) fn has_moved_to_observer(&self, session: i64) -> bool {
        self.has_moved_from(RequestOrigin::Local, session)
    }

    pub(super) fn forget_closed_session(&mut self, committed: &Proposal) {
        if let State::Broadcast(forwarding) = &mut self.state
            && !forwarding.owners.is_empty()
            && let Some(header) = reconfig::header(committed)
            && header.kind == CLOSE_SESSION
        {
            forwarding.owners.remove(&header.client_id);
        }
    }

    pub(super) fn on_sync_reply(&mut self, core: &mut PeerContext) {
        let State::Broadcast(forwarding) = &mut self.state else {
            return;
        };
        match forwarding.syncs.pop_front() {
            Some(PendingSync::Request(RequestOrigin::Local)) => core.out.push(Effect::Synced),
            Some(PendingSync::Request(RequestOrigin::Observer(conn))) => {
                self.reply_to_observer(conn, &LeaderPacket::Sync, core)
            }
            Some(PendingSync::Barrier { id, follows_write }) => {
                // The membership may have grown since the request.
                match follows_write || self.sync_proves_quorum(core) {
                    true => core.completed_barrier = Some(id),
                    false => self.request_barrier(id, core),
                }
            }
            Some(PendingSync::Registration(conn)) => self.observers.send_up_to_date(conn, core),
            Some(PendingSync::Revalidation {
                conn,
                session_id,
                valid,
            }) => {
                let reply = LeaderPacket::Revalidated { session_id, valid };
                self.reply_to_observer(conn, &reply, core);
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
        self.send_origin(origin, core);
        let tracks_owners = self.is_observer_master(core) && !self.leader_tracks_observers;
        if let State::Broadcast(forwarding) = &mut self.state {
            // The leader accepts any write that follows this packet, so the owner changes now.
            if tracks_owners {
                forwarding.owners.insert(touch.session_id, origin);
            }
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
        let oldest = oldest.and_then(|at| pending.remove(at));
        if !valid && pending.iter().all(|(it, _)| it.session_id != session_id) {
            forwarding.owners.remove(&session_id);
        }
        match oldest {
            Some((touch, RequestOrigin::Observer(conn))) => {
                if valid {
                    forwarding.touched.insert(session_id, touch.timeout_ms);
                }
                if !self.has_fast_failover {
                    // This leader answers before the session's earlier writes are committed, and a Java
                    // observer would take one of them for a new request with the same cxid.
                    let reply = PendingSync::Revalidation {
                        conn,
                        session_id,
                        valid,
                    };
                    return self.send_barrier(session_id, reply, core);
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
            let bytes = renewal::encode_from(RENEW_SESSIONS, self.sid_of(origin, core), sessions);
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
            Some(RequestOrigin::Local) => core.out.push(Effect::Renewed { rejected }),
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

//! Lets a follower serve observers (`ObserverMaster` in Java). It sends them its commits and
//! forwards their requests to the leader.
//!
//! Java buffers recent commits for this, because its state lags its commits. Here an observer is
//! synchronised to the last commit and receives INFORM from the same step on, so no buffer is
//! needed.

use zooid_proto::OpCode;
use zooid_proto::quorum::{ForwardedRequest, LeaderPacket, Touch};
use zooid_proto::zxid::{counter, epoch, make};

use super::Learner;
use super::forwarding::RequestOrigin;
use crate::core::{JAVA_REFUSAL, PeerContext};
use crate::io::{ConnId, Proposal, Sid};
use crate::master::handler::{LearnerHandler, Stage};
use crate::master::handlers::{LearnerHandlers, LearnerMaster};

impl Learner {
    /// Whether this server accepts observers, now or once it is up to date. As in Java, observers
    /// and leaders do not.
    pub(crate) fn is_observer_master(&self, core: &PeerContext) -> bool {
        !self.observer && core.params.observer_master_port != 0 && core.hand_over_deadline.is_none()
    }

    pub(crate) fn observers(&self) -> impl Iterator<Item = (ConnId, &LearnerHandler)> {
        self.observers.iter()
    }

    /// Sends a committed transaction to the observers, and synchronises those that were waiting for
    /// this server to reach their position.
    pub(super) fn inform_observers(
        &mut self,
        proposal: &Proposal,
        designated: Option<Sid>,
        core: &mut PeerContext,
    ) {
        self.forget_closed_session(proposal);
        if self.observers.is_empty() {
            return;
        }
        let zxid = proposal.zxid;
        let txn = proposal.bytes.as_ref().into();
        let packet = match designated {
            None => LeaderPacket::Inform { zxid, txn },
            Some(designated_leader) => LeaderPacket::InformAndActivate {
                zxid,
                designated_leader,
                txn,
            },
        };
        let recipients = self.observers.iter().filter(|(_, one)| one.is_forwarding());
        core.send_to_learners(recipients.map(|(conn, _)| conn), &packet);
        let reached: Vec<(ConnId, i64)> = self
            .observers
            .iter()
            .filter_map(|(conn, handler)| match handler.stage {
                Stage::AwaitingSync { position } if position <= zxid => Some((conn, position)),
                _ => None,
            })
            .collect();
        for (conn, position) in reached {
            self.start_sync(conn, position, core);
        }
    }

    /// Sends LEADERINFO to the waiting observers. This server must be up to date.
    pub(super) fn admit_observers(&mut self, core: &mut PeerContext) {
        // A Java master passes on nothing that its leader has announced.
        let has_extensions = self.leader_has_extensions && core.announces_extensions;
        let supports = (has_extensions, self.has_fast_failover);
        self.observers
            .send_leader_info(self.epoch, supports, self.leader_tracks_observers, core);
    }

    pub(super) fn tick_observers(&mut self, core: &mut PeerContext) {
        if core.next_role.is_some() || !self.observers.half_tick(core) {
            return;
        }
        self.close_timed_out(core);
        // This server is not up to date, but another master may be.
        let late = |one: &LearnerHandler| {
            one.stage == Stage::AwaitingEpoch && core.now >= one.last_received + core.params.tick_ms
        };
        for conn in self.observers.select(late) {
            self.reject(
                conn,
                "an observer connected before this follower was synchronised",
                core,
            );
        }
        for conn in (self.observers).select(|one| one.is_identified() && is_refused(one.sid, core))
        {
            self.reject(conn, JAVA_REFUSAL, core);
        }
        self.observers.ping(core.store.applied(), core);
    }

    /// Relays the leader's reply, unless the observer has disconnected in the meantime.
    pub(super) fn reply_to_observer(
        &self,
        conn: ConnId,
        reply: &LeaderPacket<'_>,
        core: &mut PeerContext,
    ) {
        if self.observers.is_up_to_date(conn) {
            core.send_to_learner(conn, reply);
        }
    }

    pub(super) fn on_observer_revoked(&mut self, sid: Sid, core: &mut PeerContext) {
        for conn in self
            .observers
            .select(|one| one.sid == sid && one.is_synced())
        {
            let why = format!(
                "observer {sid} has connected to another master: it left this one, or two servers share its server ID (myid)"
            );
            self.reject(conn, why, core);
        }
    }

    fn start_sync(&mut self, conn: ConnId, position: i64, core: &mut PeerContext) {
        let sid = self.observers.handler_mut(conn).sid;
        if is_refused(sid, core) {
            // Java reconnects at once, so only the next half tick closes the connection.
            return;
        }
        let started = self.observers.start_sync(conn, position, self.epoch, core);
        if let Err(why) = started {
            self.reject(conn, why, core);
        }
    }
}

/// Whether the observer `sid` runs Java, although the voters can enforce the subtree ACLs without it.
fn is_refused(sid: Sid, core: &PeerContext) -> bool {
    core.ignores_subtree_acls(sid) && core.hears_zooid_quorum()
}

impl LearnerMaster for Learner {
    fn handlers(&mut self) -> &mut LearnerHandlers {
        &mut self.observers
    }

    fn accepts_followers(&self) -> bool {
        false
    }

    fn on_learner_info(&mut self, _: ConnId, _: i64, core: &mut PeerContext) {
        if self.is_up_to_date() {
            self.admit_observers(core);
        }
    }

    fn on_ack_epoch(
        &mut self,
        conn: ConnId,
        position: i64,
        _: Option<i32>,
        core: &mut PeerContext,
    ) {
        let ahead = position > core.store.applied() && counter(position) != 0;
        if ahead && epoch(position) == self.epoch {
            // The observer's previous master was ahead of this one. Commits of this epoch will
            // arrive here too, so the observer waits. Java truncates it instead, and its clients
            // see older state.
            return;
        }
        self.start_sync(conn, position, core);
    }

    fn on_ack(&mut self, conn: ConnId, zxid: i64, core: &mut PeerContext) {
        if counter(zxid) != 0 {
            return self.reject(
                conn,
                "protocol error: an observer acknowledged a transaction",
                core,
            );
        }
        let handler = self.observers.handler_mut(conn);
        if handler.stage == Stage::Syncing && zxid == make(self.epoch, 0) {
            handler.finish_sync(core);
            handler.stage = Stage::Synced;
            let sid = handler.sid;
            match self.leader_tracks_observers {
                true => self.register_observer(conn, sid, core),
                false => self.observers.send_up_to_date(conn, core),
            }
        }
    }

    fn on_touch(&mut self, touch: Touch, _: &mut PeerContext) {
        self.touch(touch.session_id, touch.timeout_ms);
    }

    fn on_renewal(
        &mut self,
        conn: ConnId,
        _: Option<Sid>,
        sessions: Vec<Touch>,
        core: &mut PeerContext,
    ) {
        self.send_renewal(&sessions, RequestOrigin::Observer(conn), core);
    }

    fn on_revalidate(&mut self, conn: ConnId, touch: Touch, core: &mut PeerContext) {
        self.send_revalidation(touch, RequestOrigin::Observer(conn), core);
    }

    fn on_request(&mut self, conn: ConnId, request: ForwardedRequest<'_>, core: &mut PeerContext) {
        let (origin, session) = (RequestOrigin::Observer(conn), request.session_id);
        if request.op != OpCode::Sync.code() && self.has_moved_from(origin, session) {
            // The observer waits for a transaction, and this leader cannot be made to reject the write.
            let why = format!(
                "the observer forwarded a write of session 0x{session:x}, which has moved to another server"
            );
            return self.reject(conn, why, core);
        }
        self.send_request(request, origin, core);
    }

    fn on_learner_lost(&mut self, _: ConnId, _: bool, _: &mut PeerContext) {}
}

//! Transfers leadership while this server keeps running.
//!
//! No method affects safety: like an election result, the choice of a successor is a hint that
//! discovery validates.

use tracing::{info, warn};

use super::step_down::HAND_OVER_TIMEOUT_MS;
use super::{Leader, Phase};
use crate::cause::ElectionCause;
use crate::core::{NextRole, PeerContext};
use crate::detector::Report;
use crate::election::Vote;
use crate::io::{ConnId, Sid};
use crate::master::handler::Stage;
use crate::mutations::DetectorSafeguard;
use crate::packets::designation;
use crate::transfer_error::TransferError;

/// Who leads after a transfer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Successor {
    /// The winner of an election among the other voters, which may be a Java server.
    Elected,
    /// The follower on this connection, which has asked to lead or sends heartbeats.
    Follower(ConnId),
}

/// A requested transfer that waits until its successor has logged the history up to the request.
///
/// The leader keeps proposing meanwhile. Discarded proposals cannot be resumed within the epoch, so a
/// follower that has frozen since its last heartbeat would otherwise cost a pause and an election.
#[derive(Debug, Clone, Copy)]
pub(super) struct PendingTransfer {
    conn: ConnId,
    /// Whether another follower may replace one that does not respond.
    accepts_any: bool,
    cause: ElectionCause,
    zxid: i64,
    pub(super) deadline: u64,
}

impl Leader {
    /// See [`Peer::transfer_leadership`](crate::Peer::transfer_leadership).
    pub(crate) fn transfer_to(
        &mut self,
        to: Option<Sid>,
        core: &mut PeerContext,
    ) -> Result<Option<Sid>, TransferError> {
        let Some(conn) = self.plan_transfer(to, core)? else {
            self.transfer(Successor::Elected, ElectionCause::Transfer, core);
            return Ok(None);
        };
        let sid = self.candidate(conn, core);
        self.begin_transfer(conn, to.is_none(), ElectionCause::Transfer, core);
        Ok(sid)
    }

    /// The followers with a priority above this server's that could take over now and whose report is `suitable`,
    /// the highest first.
    pub(crate) fn preferred_successors(
        &self,
        suitable: impl Fn(&Report) -> bool,
        core: &PeerContext,
    ) -> Vec<(Sid, ConnId)> {
        let reports = core.elections.voter_reports();
        let higher = reports.filter(|(_, it)| it.priority > core.priority && suitable(it));
        let ready = higher.filter_map(|(sid, report)| {
            Some((
                report.priority,
                sid,
                self.plan_transfer(Some(sid), core).ok()??,
            ))
        });
        let mut ready = Vec::from_iter(ready);
        ready.sort_unstable();
        Vec::from_iter(ready.into_iter().rev().map(|(_, sid, conn)| (sid, conn)))
    }

    /// Starts a transfer to the follower on `conn`, which must respond first.
    pub(crate) fn begin_transfer(
        &mut self,
        conn: ConnId,
        accepts_any: bool,
        cause: ElectionCause,
        core: &mut PeerContext,
    ) {
        self.pending_transfer = Some(PendingTransfer {
            conn,
            accepts_any,
            cause,
            zxid: self.last_proposed,
            deadline: core.now + core.ticks(1),
        });
        self.advance_transfer(core);
    }

    /// Steps down once the successor of the pending transfer has responded, or abandons the transfer.
    #[inline]
    pub(super) fn advance_transfer(&mut self, core: &mut PeerContext) {
        if let Some(pending) = self.pending_transfer.take()
            && self.stopping.is_none()
            && core.next_role.is_none()
        {
            self.decide_transfer(pending, core);
        }
    }

    #[cold]
    fn decide_transfer(&mut self, pending: PendingTransfer, core: &mut PeerContext) {
        let is_ready = |conn: &ConnId| {
            self.handlers.get(*conn).is_some_and(|handler| {
                let unacked = handler.unacked.front();
                unacked.is_none_or(|&(zxid, _)| zxid > pending.zxid)
                    && self.plan_transfer(Some(handler.sid), core) == Ok(Some(*conn))
            })
        };
        let mut successor = Some(pending.conn).filter(is_ready);
        if !DetectorSafeguard::SuccessorResponds.applies() {
            successor = Some(pending.conn);
        }
        if successor.is_none() {
            if core.now < pending.deadline && self.healthy_report(pending.conn, core).is_some() {
                self.pending_transfer = Some(pending);
                return;
            }
            let mut others = self.handlers.iter().map(|(conn, _)| conn);
            successor = others.find(is_ready).filter(|_| pending.accepts_any);
        }
        match successor {
            Some(conn) => {
                self.transfer(Successor::Follower(conn), pending.cause, core);
            }
            None => warn!(
                sid = core.params.sid,
                "leadership is not transferred: the successor does not respond"
            ),
        }
    }

    /// Returns the connection of the successor, or `None` if the other voters must elect one.
    pub(crate) fn plan_transfer(
        &self,
        to: Option<Sid>,
        core: &PeerContext,
    ) -> Result<Option<ConnId>, TransferError> {
        if to == Some(core.params.sid) {
            return Err(TransferError::AlreadyLeader(core.params.sid));
        }
        if self.stopping.is_some()
            || self.pending_transfer.is_some()
            || core.proposed_config.is_some()
        {
            return Err(TransferError::InProgress);
        }
        let Some(sid) = to else {
            return match self.choose_successor(ElectionCause::Transfer, |_| true, core) {
                None if !self.has_quorum_without_self(core) => Err(TransferError::NoQuorum),
                // This server keeps running, so it can complete a named successor's quorum. An
                // election might choose a member without fast failover, and disconnect all clients.
                None => {
                    let mut voters = core.committed.voters().iter();
                    Ok(voters.find_map(|&sid| self.plan_transfer(Some(sid), core).ok()?))
                }
                conn => Ok(conn),
            };
        };
        let detector = &core.elections.detector;
        let conn = self
            .handlers
            .select(|it| it.stage == Stage::UpToDate && it.sid == sid)
            .pop();
        let conn = conn.ok_or(TransferError::NotReady(sid))?;
        if !detector.sends_heartbeats(sid) {
            return Err(TransferError::Unsupported(sid));
        }
        // A follower with a stalled disk still sends heartbeats.
        if !self.keeps_up(sid, core) || self.healthy_report(conn, core).is_none() {
            return Err(TransferError::NotReady(sid));
        }
        // Java followers ignore the name. If they were a quorum, they would elect another leader.
        let own = core.params.sid;
        if !core
            .elections
            .is_quorum(|it| it == own || detector.report(it).is_some())
        {
            return Err(TransferError::Unsupported(sid));
        }
        Ok(Some(conn))
    }

    /// See [`Peer::yield_leadership`](crate::Peer::yield_leadership).
    pub(crate) fn yield_leadership(&mut self, core: &mut PeerContext) -> bool {
        self.hand_over(ElectionCause::Transfer, |_| true, core)
            .is_some()
            || self.transfer(Successor::Elected, ElectionCause::Transfer, core)
    }

    /// Starts a transfer to the winner of an election among the followers, if they form a quorum.
    pub(crate) fn yield_to_election(
        &mut self,
        cause: ElectionCause,
        core: &mut PeerContext,
    ) -> bool {
        self.stopping.is_none()
            && self.has_quorum_without_self(core)
            && self.transfer(Successor::Elected, cause, core)
    }

    /// Starts a transfer to the best follower whose report is `suitable`, and returns its ID.
    pub(crate) fn hand_over(
        &mut self,
        cause: ElectionCause,
        suitable: impl Fn(&Report) -> bool,
        core: &mut PeerContext,
    ) -> Option<Sid> {
        let conn = self.choose_successor(cause, suitable, core)?;
        let sid = self.handlers.get(conn)?.sid;
        self.transfer(Successor::Follower(conn), cause, core)
            .then_some(sid)
    }

    /// Returns the best connected, then the most up-to-date, then the most preferred of the `suitable` followers.
    /// There is none unless the voters that understand a named successor form a quorum.
    pub(super) fn choose_successor(
        &self,
        cause: ElectionCause,
        suitable: impl Fn(&Report) -> bool,
        core: &PeerContext,
    ) -> Option<ConnId> {
        let elections = &core.elections;
        // This server counts only in a partial partition, where it cannot hear all of that quorum.
        let own = (cause == ElectionCause::PartialPartition).then_some(core.params.sid);
        let is_able = |sid| Some(sid) == own || elections.detector.report(sid).is_some();
        if self.stopping.is_some() || !elections.is_quorum(is_able) {
            return None;
        }
        let ranked = self.handlers.iter().filter_map(|(conn, handler)| {
            let report = self.healthy_report(conn, core).filter(|it| suitable(it))?;
            let lag = std::cmp::Reverse(handler.unacked.len());
            Some(((report.reach, lag, report.priority, handler.sid), conn))
        });
        ranked.max().map(|(_, conn)| conn)
    }

    /// The report of the follower on `conn`, if it is a candidate and reaches a quorum.
    fn healthy_report<'c>(&self, conn: ConnId, core: &'c PeerContext) -> Option<&'c Report> {
        let report = core.elections.detector.report(self.candidate(conn, core)?);
        report.filter(|report| report.standing.reaches_quorum)
    }

    /// The connection of the chosen successor, if that sends heartbeats.
    pub(super) fn named_successor(&self, core: &PeerContext) -> Option<ConnId> {
        let Some((Successor::Follower(conn), _)) = self.successor else {
            return None;
        };
        self.healthy_report(conn, core).map(|_| conn)
    }

    /// Stops proposing, so that the followers can catch up. Returns `false`, and changes nothing,
    /// if there is no possible successor or the leader is already stepping down.
    pub(super) fn transfer(
        &mut self,
        successor: Successor,
        cause: ElectionCause,
        core: &mut PeerContext,
    ) -> bool {
        let is_possible = match successor {
            Successor::Elected => self.has_quorum_without_self(core),
            Successor::Follower(conn) => self.candidate(conn, core).is_some(),
        };
        let sid = core.params.sid;
        if !is_possible || self.stopping.is_some() || self.phase != Phase::Broadcast {
            warn!(sid, "leadership is not transferred: no successor is ready");
            return false;
        }
        info!(sid, "transferring leadership");
        self.successor = Some((successor, cause));
        self.stopping = Some((core.now + core.ticks(1), NextRole::Look));
        self.try_stop(core);
        true
    }

    /// Ends the role, once the followers have caught up or have run out of time.
    pub(super) fn finish_transfer(
        &mut self,
        successor: Successor,
        cause: ElectionCause,
        core: &mut PeerContext,
    ) {
        if core.next_role.is_some() {
            return;
        }
        if let Successor::Follower(conn) = successor
            && let Some(vote) = self.designate(conn, core)
        {
            return core.leave_for(
                cause,
                NextRole::Follow(vote),
                "this server has named it as its successor",
            );
        }
        if self.has_quorum_without_self(core) {
            core.yield_deadline = Some(core.now + HAND_OVER_TIMEOUT_MS);
            core.elections.begin_hand_over();
        }
        core.leave_for(cause, NextRole::Look, "this server yields leadership");
    }

    /// Names the follower on `conn` to all learners, if it can still lead, and returns its vote.
    pub(super) fn designate(&self, conn: ConnId, core: &mut PeerContext) -> Option<Vote> {
        let leader = self
            .candidate(conn, core)
            .filter(|_| core.next_role.is_none())?;
        // A successor that has not caught up in time would reject the followers that have.
        if core.fast_failover && !self.handlers.get(conn)?.unacked.is_empty() {
            return None;
        }
        // A follower that does not know this packet finds the new leader by an election.
        let is_manual = matches!(self.successor, Some((_, ElectionCause::Transfer)));
        let bytes = designation::encode(leader, is_manual);
        for conn in self.handlers.select(|it| it.stage == Stage::UpToDate) {
            core.out.send_coalesced(conn, bytes.as_slice().into());
        }
        Some(Vote::designated(leader, core.store.end()))
    }

    /// Returns the ID of the follower on `conn` if it is up to date and may lead.
    fn candidate(&self, conn: ConnId, core: &PeerContext) -> Option<Sid> {
        let handler = self.handlers.get(conn)?;
        let sid = handler.sid;
        // A pending reconfiguration designates a leader itself.
        let is_ready =
            handler.stage == Stage::UpToDate && !handler.observer && core.proposed_config.is_none();
        (core.committed.may_lead(sid) && is_ready).then_some(sid)
    }
}

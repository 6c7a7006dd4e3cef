//! Runs the election state machine ([`crate::vote`]) over the election connections
//! ([`crate::links`]).

mod conflicts;
pub(crate) mod connection_manager;
#[cfg(test)]
pub(crate) mod fixtures;
mod heartbeats;
mod reports;

use std::collections::BTreeSet;
use std::sync::Arc;

use zooid_proto::vote::{Notification, PeerState};

use crate::boot::PeerSettings;
use crate::cause::ElectionCause;
use crate::core::outbox::Outbox;
use crate::detector::{FailureDetector, is_announcement, is_heartbeat};
use crate::election::connection_manager::{ConnectionManager, ElectionConnEvent};
use crate::io::{ConnId, Sid};
#[cfg(feature = "mutations")]
use crate::java::ImplementationModel;
use crate::membership::quorum::QuorumVerifier;
use crate::mutations::RepairSafeguard;
use crate::repair::{MemberReports, is_report};
use crate::vote::{ElectionOutput, FastLeaderElection, is_membership_notice};
use conflicts::HistoryConflicts;

pub(crate) use crate::vote::{Candidacy, ElectionEvent, Vote};

/// The peer's interface to elections. Any call may send, dial and close through `out`, and returns
/// the resulting events in order. The peer keeps its role until it handles those events.
#[derive(Debug)]
pub(crate) struct Elections {
    links: ConnectionManager,
    fle: FastLeaderElection,
    proposed_config: Option<Arc<QuorumVerifier>>,
    /// The voters of another server's proposal that adds this one. An unproven voter must hear them all.
    fellow_voters: BTreeSet<Sid>,
    pub(crate) detector: FailureDetector,
    pub(crate) conflicts: HistoryConflicts,
    pub(crate) reports: MemberReports,
    /// Whether this server announces and sends heartbeats.
    sends_heartbeats: bool,
    /// The cause of the pending role change, if it has one.
    pub(crate) pending_cause: Option<ElectionCause>,
}

impl Elections {
    /// Creates a suspended election. Until [`Elections::start`] or [`Elections::publish`], it
    /// accepts connections but sends no votes.
    pub(crate) fn new(
        params: &PeerSettings,
        committed: Arc<QuorumVerifier>,
        proposed_config: Option<Arc<QuorumVerifier>>,
    ) -> Elections {
        let mut links = ConnectionManager::new(params);
        links.configure(&committed, proposed_config.as_ref());
        Elections {
            links,
            fle: FastLeaderElection::new(params, committed, proposed_config.clone()),
            proposed_config,
            fellow_voters: BTreeSet::new(),
            detector: FailureDetector::new(params),
            conflicts: HistoryConflicts::new(params),
            reports: MemberReports::default(),
            sends_heartbeats: false,
            pending_cause: None,
        }
    }

    /// See [`Peer::imitate`](crate::Peer::imitate).
    #[cfg(feature = "mutations")]
    pub(crate) fn imitate(&mut self, model: ImplementationModel) {
        self.fle.imitate(model);
    }

    /// Whether `conn` is an open election connection.
    pub(crate) fn owns(&self, conn: ConnId) -> bool {
        self.links.owns(conn)
    }

    pub(crate) fn is_connected(&self, sid: Sid) -> bool {
        self.links.is_up(sid)
    }

    /// The handshake that starts each outgoing connection.
    pub(crate) fn hello(&self) -> &[u8] {
        self.links.hello()
    }

    pub(crate) fn membership_notice(&self) -> Vec<u8> {
        self.fle.membership_notice()
    }

    pub(crate) fn accepted(&mut self, conn: ConnId, now: u64, out: &mut Outbox) {
        self.links.accepted(conn, now, out);
    }

    pub(crate) fn dialed(
        &mut self,
        conn: ConnId,
        now: u64,
        out: &mut Outbox,
    ) -> Vec<ElectionEvent> {
        self.links.dialed(conn, now, out);
        self.process_link_events(now, out)
    }

    pub(crate) fn received(
        &mut self,
        conn: ConnId,
        bytes: &[u8],
        now: u64,
        out: &mut Outbox,
    ) -> Vec<ElectionEvent> {
        self.links.received(conn, bytes, now, out);
        self.process_link_events(now, out)
    }

    /// Handles a connection that closed or could not be opened. Returns `None` if `conn` is not an
    /// election connection.
    pub(crate) fn closed(
        &mut self,
        conn: ConnId,
        now: u64,
        out: &mut Outbox,
    ) -> Option<Vec<ElectionEvent>> {
        self.links
            .closed(conn, now, out)
            .then(|| self.process_link_events(now, out))
    }

    /// Records whether the oracle allows this server to decide alone.
    pub(crate) fn oracle(&mut self, alone: bool, now: u64, out: &mut Outbox) -> Vec<ElectionEvent> {
        let mut step = ElectionOutput::default();
        self.fle.oracle(alone, now, &mut step);
        self.flush(step, now, out)
    }

    pub(crate) fn tick(&mut self, now: u64, out: &mut Outbox) -> Vec<ElectionEvent> {
        self.links.tick(now, out);
        let mut step = ElectionOutput::default();
        self.fle.tick(now, &mut step);
        let mut events = self.flush(step, now, out);
        events.extend(self.process_link_events(now, out));
        events
    }

    /// When [`Elections::tick`] is next due.
    pub(crate) fn next_timeout(&self) -> Option<u64> {
        [self.links.next_timeout(), self.fle.next_timeout()]
            .into_iter()
            .flatten()
            .min()
    }

    /// Starts an election in the next round. A single voter decides at once.
    pub(crate) fn start(
        &mut self,
        candidacy: Candidacy,
        now: u64,
        out: &mut Outbox,
    ) -> Vec<ElectionEvent> {
        self.links.clear_queued();
        let mut step = ElectionOutput::default();
        self.fle.start(candidacy, now, &mut step);
        self.update_connections(now, out);
        self.flush(step, now, out)
    }

    /// Publishes a role and vote outside an election. This happens when a reconfiguration
    /// designates a leader, and when a new epoch is established, which all servers must then report
    /// (ZOOKEEPER-1732). `state` must not be LOOKING.
    pub(crate) fn publish(&mut self, state: PeerState, vote: Vote, now: u64, out: &mut Outbox) {
        let mut step = ElectionOutput::default();
        self.fle.publish(state, vote, &mut step);
        // A connection that was opened between two roles has carried no report yet. With heartbeats,
        // `update_detector` sends the first notification.
        if self.reports.own().is_some() && !self.sends_heartbeats {
            let is_heard = |sid| self.reports.connected().any(|it| it.0 == sid);
            for &sid in self
                .voters()
                .iter()
                .filter(|&&sid| self.links.is_up(sid) && !is_heard(sid))
            {
                step.sends
                    .extend(self.fle.published_frame().map(|frame| (sid, frame)));
            }
        }
        self.flush(step, now, out);
        self.links.clear_queued();
        self.update_connections(now, out);
    }

    /// Makes this server endorse a successor in later elections instead of standing itself.
    pub(crate) fn begin_hand_over(&mut self) {
        self.fle.begin_hand_over();
    }

    /// Like [`Elections::begin_hand_over`], for a winner that could not form a quorum.
    /// [`ElectionEvent::HandOverDone`] also reports when the others' votes show that they need this candidate.
    pub(crate) fn yield_after_failure(&mut self) {
        self.fle.yield_after_failure();
    }

    /// Reverts [`Elections::begin_hand_over`]. An election in progress must be restarted.
    pub(crate) fn end_hand_over(&mut self) {
        self.fle.end_hand_over();
    }

    /// Polls the other voters until a quorum without this server follows the new leader.
    /// [`ElectionEvent::HandOverDone`] reports that.
    pub(crate) fn confirm_hand_over(&mut self, now: u64, out: &mut Outbox) -> Vec<ElectionEvent> {
        let mut step = ElectionOutput::default();
        self.fle.confirm_hand_over(now, &mut step);
        self.flush(step, now, out)
    }

    /// Sends no more votes until [`Elections::start`] or [`Elections::publish`].
    pub(crate) fn suspend(&mut self) {
        self.fle.suspend();
    }

    /// Stops voting and closes all connections, so that no server waits for this one's vote.
    pub(crate) fn stop(&mut self, out: &mut Outbox) {
        self.fle.suspend();
        self.links.reset(out);
        self.reports.on_disconnected(|_| true);
    }

    /// Like [`Elections::stop`], for a server that keeps running. It opens no further connection.
    pub(crate) fn withdraw(&mut self, now: u64, out: &mut Outbox) {
        self.stop(out);
        self.links.maintain(BTreeSet::new(), false, now, out);
    }

    /// Why the last election ended, for the log.
    pub(crate) fn reason(&self) -> &str {
        self.fle.reason()
    }

    /// Whether the connection to `sid` broke or was refused.
    pub(crate) fn is_down(&self, sid: Sid) -> bool {
        self.fle.is_down(sid)
    }

    /// The published vote or, during an election, the one before it. `None` before the first
    /// election.
    pub(crate) fn current_vote(&self) -> Option<Vote> {
        self.fle.current()
    }

    /// Leaves the membership out of this server's notifications.
    pub(crate) fn withhold_config(&mut self, is_withheld: bool) {
        self.fle.withhold_config(is_withheld);
    }

    pub(crate) fn enable_reconfig(&mut self) {
        self.fle.enable_reconfig();
    }

    /// Replaces the configurations, and returns whether the committed membership changed. If it
    /// did, all connections are closed and the round is reset, as Java restarts its election. A
    /// server that was looking must then call [`Elections::start`] again.
    pub(crate) fn reconfigure(
        &mut self,
        committed: Arc<QuorumVerifier>,
        seen: Option<Arc<QuorumVerifier>>,
        now: u64,
        out: &mut Outbox,
    ) -> bool {
        self.links.configure(&committed, seen.as_ref());
        self.proposed_config = seen.clone();
        let restart = self.fle.reconfigure(committed, seen);
        if restart {
            self.detector.request_update();
            self.links.reset(out);
            self.reports.on_disconnected(|_| true);
        }
        self.update_connections(now, out);
        restart
    }

    /// Maintains the connections that votes need. Voters always stay connected to each other. A
    /// non-voter connects to all voters while it is looking, needs their digests or exchanges heartbeats.
    /// That includes a voter that sent none, because it may return upgraded.
    pub(crate) fn update_connections(&mut self, now: u64, out: &mut Outbox) {
        let looking = self.fle.is_looking();
        let needs_digests = (self.reports.own()).is_some_and(|own| own.digests.has_mismatch())
            && RepairSafeguard::ObserverReconnects.applies();
        let wanted = match looking || needs_digests || self.sends_heartbeats || self.fle.is_voter()
        {
            true => self.fle.electorate() | &self.fellow_voters,
            false => BTreeSet::new(),
        };
        self.links.maintain(wanted, looking, now, out);
    }

    fn process_link_events(&mut self, now: u64, out: &mut Outbox) -> Vec<ElectionEvent> {
        let mut all = Vec::new();
        let detects = self.detector.is_enabled();
        if detects {
            self.detector.timing.advance(now);
        }
        // Handling an event can close a link, which queues another event.
        while let Some(event) = self.links.next_event() {
            let mut step = ElectionOutput::default();
            match event {
                ElectionConnEvent::Up(sid) => {
                    self.on_link_replaced(sid);
                    if detects {
                        self.detector.link_up(sid);
                    }
                    let queued = self.links.take_queued(sid);
                    let first = self.fle.link_up(sid).or(queued);
                    // Always send something if possible. A Java server that allows SASL without
                    // requiring it reads past the handshake before it does anything else
                    // (`SaslQuorumAuthServer`).
                    if let Some(frame) = first.or_else(|| self.fle.published_frame()) {
                        step.sends.push((sid, frame));
                    }
                }
                ElectionConnEvent::Awaited(sid) => self.fle.link_awaited(sid),
                ElectionConnEvent::Down(sid) => {
                    self.on_link_replaced(sid);
                    self.detector.request_update();
                    self.fle.link_down(sid, now, &mut step);
                }
                ElectionConnEvent::Frame { sid, body, .. }
                    if self.sends_heartbeats && is_heartbeat(&body) =>
                {
                    self.on_heartbeat(sid, &body, now, out);
                    continue;
                }
                ElectionConnEvent::Frame { sid, body, .. }
                    if self.reports.own().is_some() && is_report(&body) =>
                {
                    self.on_report(sid, &body, now, out);
                    continue;
                }
                ElectionConnEvent::Frame { sid, first, body } => match Notification::read(&body) {
                    // It says nothing about its sender's data or heartbeats.
                    Ok(n) if is_membership_notice(&n) => {
                        self.fle.on_notification(sid, &n, first, now, &mut step);
                    }
                    Ok(n) => {
                        if detects {
                            self.note_notification(sid, is_announcement(&body), now, out);
                        }
                        let is_vote =
                            n.state == Some(PeerState::Looking) && self.voters().contains(&sid);
                        if !self.check_history(sid, &n, &body, now, out)
                            || is_vote && !self.conflicts.admits(sid, &n, now)
                        {
                            // This also discards the vote that was buffered for the next election.
                            self.fle.link_down(sid, now, &mut step);
                        } else {
                            self.fle.link_awaited(sid);
                            self.fle.on_notification(sid, &n, first, now, &mut step);
                        }
                    }
                    Err(error) => {
                        let why = format!("malformed election notification: {error}");
                        self.links.reject_link(sid, &why, now, out);
                    }
                },
            }
            all.extend(self.flush(step, now, out));
        }
        all
    }

    fn flush(&mut self, step: ElectionOutput, now: u64, out: &mut Outbox) -> Vec<ElectionEvent> {
        let decided = |event: &ElectionEvent| matches!(event, ElectionEvent::Decided { .. });
        // Queued votes are obsolete after a decision. They are dropped before the new ones are
        // sent.
        if step.events.iter().any(decided) {
            self.links.clear_queued();
            self.update_connections(now, out);
        }
        for (sid, mut frame) in step.sends {
            self.announce_in(sid, &mut frame);
            self.report_in(sid, &mut frame);
            self.links.send(sid, frame, now, out);
        }
        step.events
    }
}

#[cfg(test)]
mod randomized_tests;
#[cfg(test)]
mod tests;

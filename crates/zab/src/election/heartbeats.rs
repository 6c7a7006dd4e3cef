//! Connects the failure detector with the election connections and the election.

use std::collections::BTreeSet;

use super::Elections;
use crate::core::outbox::Outbox;
use crate::detector::{Report, announce};
use crate::io::{ConnId, Sid};
use crate::mutations::DetectorSafeguard;
use crate::vote::{ElectionEvent, ElectionOutput, Reachability};

impl Elections {
    /// The voters of the committed and the proposed configuration.
    pub(crate) fn voters(&self) -> &BTreeSet<Sid> {
        self.fle.electorate()
    }

    /// Whether the voters that match `predicate` form a quorum in both configurations.
    pub(crate) fn is_quorum(&self, predicate: impl Fn(Sid) -> bool) -> bool {
        let voters = self.voters().iter().copied();
        voters.clone().all(&predicate)
            || self
                .fle
                .is_quorum(&voters.filter(|&sid| predicate(sid)).collect())
    }

    /// Whether this server has been in contact with a quorum within this many timeouts.
    pub(crate) fn reaches_quorum(&self, timeouts: u64) -> bool {
        self.is_quorum(|sid| !self.detector.is_silent_for(sid, timeouts))
    }

    /// The longest suspicion timeout toward any voter.
    pub(crate) fn suspicion_timeout_ms(&self) -> u64 {
        self.detector.timeout_ms(self.voters())
    }

    /// The reports of the voters that are in contact with this server.
    pub(crate) fn voter_reports(&self) -> impl Iterator<Item = (Sid, &Report)> {
        self.voters()
            .iter()
            .filter_map(|&sid| Some((sid, self.detector.report(sid)?)))
    }

    /// The number of other voters that send heartbeats and are not suspected.
    pub(crate) fn reach(&self) -> u64 {
        let detector = &self.detector;
        let is_reached =
            |&&sid: &&Sid| detector.sends_heartbeats(sid) && !detector.is_suspected(sid);
        self.voters().iter().filter(is_reached).count() as u64
    }

    /// Updates the suspicions, repairs connections, and tells the election whom it can count on.
    pub(crate) fn update_detector(
        &mut self,
        own: Sid,
        now: u64,
        out: &mut Outbox,
    ) -> Vec<ElectionEvent> {
        if DetectorSafeguard::Redial.applies() {
            // TCP doubles its retransmission timeout, so the old connection would recover long
            // after the network has.
            for sid in self.detector.stalled_links() {
                self.links.replace_link(sid, now, out);
            }
        }
        let mut events = self.process_link_events(now, out);
        let links = &self.links;
        let others = self
            .fle
            .electorate()
            .iter()
            .copied()
            .filter(|&sid| sid != own);
        let has_recovered =
            self.detector
                .update(others, |sid| links.is_up(sid), |sid| links.is_member(sid));
        if has_recovered && DetectorSafeguard::Redial.applies() {
            // A partition has healed, probably for the other members too.
            for sid in self.detector.missing_links() {
                self.links.restart_dial(sid, now, out);
            }
        }
        let mut step = ElectionOutput::default();
        // A connection that was opened between two roles has carried no notification yet.
        for sid in self.detector.uninformed_links() {
            if !self.detector.lacks_heartbeats(sid) && self.sends_heartbeats {
                step.sends
                    .extend(self.fle.published_frame().map(|frame| (sid, frame)));
            }
        }
        self.fle
            .set_reachability(self.reachability(own), now, &mut step);
        events.extend(self.flush(step, now, out));
        events
    }

    fn reachability(&self, own: Sid) -> Reachability {
        let mut view = Reachability::default();
        if !self.sends_heartbeats {
            return view;
        }
        let detector = &self.detector;
        let is_unreachable =
            |&&sid: &&Sid| detector.is_silent_for(sid, 1) && !detector.lacks_heartbeats(sid);
        view.unreachable
            .extend(self.voters().iter().filter(is_unreachable));
        if !self.reaches_quorum(1) {
            view.without_quorum.insert(own);
        }
        for (sid, report) in self.voter_reports() {
            if !report.standing.reaches_quorum {
                view.without_quorum.insert(sid);
            } else if report.standing.leader == Some(sid) {
                view.leaders.insert(sid, report.standing.serving);
            }
        }
        view
    }

    /// Sends the heartbeats that are due.
    pub(crate) fn send_heartbeats(&mut self, report: Report, now: u64, out: &mut Outbox) {
        let links = &mut self.links;
        self.detector.send_heartbeats(report, |sid, frame| {
            // A queued heartbeat would displace a vote, and could reach a server that is Java now.
            if links.is_up(sid) {
                links.send(sid, frame, now, out);
            }
        });
    }

    pub(crate) fn busy_heartbeats(&self) -> impl Iterator<Item = (ConnId, Vec<u8>)> {
        let frames = self.detector.busy_heartbeats();
        frames.filter_map(|(sid, frame)| Some((self.links.conn_to(sid)?, frame)))
    }

    pub(super) fn on_heartbeat(&mut self, sid: Sid, body: &[u8], now: u64, out: &mut Outbox) {
        let is_known = self.detector.sends_heartbeats(sid);
        if !self.detector.on_heartbeat(sid, body) {
            self.links.reject_link(sid, "malformed heartbeat", now, out);
        } else if !is_known {
            if body.len() < crate::detector::HEARTBEAT_BYTES {
                tracing::warn!(
                    peer = sid,
                    advice = zooid_proto::releases::UPGRADE_ADVICE,
                    "a member runs a Zooid release that this one does not support"
                );
            }
            self.update_connections(now, out);
        }
    }

    /// Records a valid notification with the detector.
    pub(super) fn note_notification(
        &mut self,
        sid: Sid,
        announces: bool,
        now: u64,
        out: &mut Outbox,
    ) {
        let lacked_heartbeats = self.detector.lacks_heartbeats(sid);
        self.detector
            .on_notification(sid, announces && self.sends_heartbeats);
        if lacked_heartbeats != self.detector.lacks_heartbeats(sid) {
            self.update_connections(now, out);
        }
    }

    /// Adds the announcement to a notification that is sent now. A queued one gets it later.
    pub(super) fn announce_in(&mut self, sid: Sid, frame: &mut Vec<u8>) {
        if self.sends_heartbeats && self.links.is_up(sid) {
            announce(frame);
            self.detector.on_informed(sid);
        }
    }

    /// Turns failure detection on or off. Call it before the first input.
    pub(crate) fn set_detection(&mut self, is_enabled: bool, has_oracle: bool) {
        self.detector.set_enabled(is_enabled);
        // With an oracle, one of two voters cannot tell from heartbeats whether it may continue.
        self.sends_heartbeats = is_enabled && !has_oracle;
    }

    /// Whether this server takes part in the exchange of heartbeats.
    pub(crate) fn sends_heartbeats(&self) -> bool {
        self.sends_heartbeats
    }
}

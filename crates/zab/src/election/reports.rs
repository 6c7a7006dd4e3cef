//! Exchanges data reports on the election connections.
//!
//! Every notification ends with its sender's report, so no vote is counted without one. Updates are
//! frames of their own, and go only to servers that have sent a report on that connection.

use zooid_proto::vote::Notification;

use super::Elections;
use crate::core::outbox::Outbox;
use crate::detector::after_announcement;
use crate::io::Sid;
use crate::membership::own_hosts::OwnHosts;
use crate::membership::quorum::QuorumVerifier;
use crate::repair::{DataReport, is_report};

impl Elections {
    /// Records the report at the end of a notification. Returns whether the election may see the
    /// notification: neither its sender nor its candidate may have a conflicting history.
    pub(super) fn check_history(
        &mut self,
        sid: Sid,
        vote: &Notification<'_>,
        body: &[u8],
        now: u64,
        out: &mut Outbox,
    ) -> bool {
        if self.reports.own().is_none() {
            return true;
        }
        let trailer = after_announcement(body);
        if !is_report(trailer) {
            self.reports.on_notification(sid, vote);
        } else if !self.on_report(sid, trailer, now, out) {
            return false;
        }
        !self.reports.is_conflicting(sid) && !self.reports.is_conflicting(vote.leader)
    }

    /// Records a report, and returns whether it was well-formed.
    pub(super) fn on_report(&mut self, sid: Sid, bytes: &[u8], now: u64, out: &mut Outbox) -> bool {
        match DataReport::decode(bytes) {
            Ok(report) => {
                if self.reports.on_report(sid, report) {
                    self.send_report_to(sid, now, out);
                }
                true
            }
            Err(error) => {
                let why = format!(
                    "malformed data report: {error}. If it runs an old release, {}",
                    zooid_proto::releases::UPGRADE_ADVICE
                );
                self.links.reject_link(sid, &why, now, out);
                false
            }
        }
    }

    /// Lets the non-voter `own` vote while a voter needs it for a membership that only that voter has
    /// logged. No leader could be elected otherwise. Returns whether that has changed.
    pub(crate) fn update_proposed_voter(&mut self, own: Sid, own_hosts: &mut OwnHosts) -> bool {
        let voters = self.fle.electorate();
        let requests = self.reports.reporting().filter(|(sid, report)| {
            !voters.contains(&own) && voters.contains(sid) && report.electorate.contains(&own)
        });
        let mut proposals =
            requests.filter_map(|(_, it)| QuorumVerifier::parse(it.proposal.as_ref()?).ok());
        // The proposal may give this server's former ID to another host.
        let accepted =
            proposals.find(|it| it.member(own).is_some_and(|line| own_hosts.accept(line)));
        self.fellow_voters.clear();
        if let Some(proposal) = &accepted {
            self.links.add_addresses(proposal);
            self.fellow_voters.extend(proposal.voters());
        }
        self.fle.set_proposed_voter(accepted.is_some())
    }

    pub(crate) fn is_proposed_voter(&self) -> bool {
        !self.fellow_voters.is_empty()
    }

    /// Whether another server counts this one's vote.
    pub(crate) fn is_voter(&self) -> bool {
        self.fle.is_voter()
    }

    pub(super) fn on_link_replaced(&mut self, sid: Sid) {
        let links = &self.links;
        (self.reports).on_disconnected(|other| other == sid || !links.is_up(other));
        self.reports.prune(|sid| links.is_member(sid));
    }

    /// Adds this server's report to a notification that is sent now. A queued one gets it later.
    pub(super) fn report_in(&self, sid: Sid, frame: &mut Vec<u8>) {
        if let Some(own) = self.reports.own().filter(|_| self.links.is_up(sid)) {
            own.append_to(frame);
        }
    }

    pub(crate) fn broadcast_report(&mut self, now: u64, out: &mut Outbox) {
        let recipients: Vec<Sid> = self.reports.reporting().map(|(sid, _)| sid).collect();
        for sid in recipients {
            self.send_report_to(sid, now, out);
        }
    }

    fn send_report_to(&mut self, sid: Sid, now: u64, out: &mut Outbox) {
        if self.links.is_up(sid) {
            let mut frame = vec![0; 4];
            self.report_in(sid, &mut frame);
            self.links.send(sid, frame, now, out);
        }
    }
}

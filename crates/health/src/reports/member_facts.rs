//! Derives a member's report on the quorum from its Zab state. The server and the simulator both call it.

use zooid_proto::members::Membership;
use zooid_zab::{QuorumView, Role, Status};

use crate::reports::quorum_report::QuorumReport;
use crate::reports::self_report::SelfReport;

/// The state of an ensemble member.
#[derive(Debug, Clone, Copy)]
pub struct MemberFacts<'a> {
    /// Its role and its learners.
    pub status: &'a Status,
    /// What it has observed of the others.
    pub view: &'a QuorumView,
    /// The membership by which it counts votes.
    pub membership: &'a Membership,
    /// Whether it processes transactions. A leader with `leaderServes=no` does so without serving clients.
    pub is_running: bool,
    /// Whether it serves only reads.
    pub is_read_only: bool,
}

impl MemberFacts<'_> {
    /// Returns the part of the member's report that concerns the quorum.
    pub fn report(&self, shows_addresses: bool) -> SelfReport {
        let state = match self.status.role {
            role if self.is_read_only => member_mode(role, true),
            Role::Looking => "looking",
            role if self.is_running => member_mode(role, false),
            _ => "synchronising",
        };
        let learners = self.status.learners.iter().filter(|one| one.synced);
        let mut report = SelfReport::default();
        (report.id, report.state) = (Some(self.status.sid), state.to_owned());
        report.learners = learners.map(|one| one.sid).collect();
        let followers = self.status.learners.iter().filter(|one| !one.observer);
        report.lags = followers
            .map(|one| (one.sid, one.lag.cast_signed()))
            .collect();
        report.quorum = Some(QuorumReport::of(self.view));
        report.set_membership(self.membership.clone(), shows_addresses);
        report
    }
}

/// Returns the `Mode` of a member that serves.
pub fn member_mode(role: Role, is_read_only: bool) -> &'static str {
    match role {
        _ if is_read_only => "read-only",
        Role::Leading { .. } => "leader",
        Role::Observing { .. } => "observer",
        // A looking member is not serving, so its mode is never requested.
        Role::Following { .. } | Role::Looking => "follower",
    }
}

//! Surveys the simulated servers as `zooid status` would, with the reports that the server itself builds.

use zooid_health::{
    MemberFacts, Observation, ProbeFailure, ServerImplementation, ServerReport, Survey,
    SurveyBuilder, Version, current_memberships,
};
use zooid_proto::members::Membership;
use zooid_zab::{Role, Status};

use super::{Simulation, serving};

/// Which servers the operator's command can query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Vantage {
    /// All that run. The hosts of the others refuse the connection, or do not answer.
    Direct,
    /// All that run. A proxy in front of the others accepts the connection, and closes it.
    Proxies,
    /// Only this one.
    Tunnel(usize),
}

impl Simulation {
    /// Returns `None` if no server responds.
    pub(super) fn survey(&self, vantage: Vantage) -> Option<Survey> {
        let mut observed = Vec::from_iter((0..self.servers.len()).map(|s| self.query(s, vantage)));
        let views =
            (observed.iter()).filter_map(|it| Some((it.report.is_ok(), it.membership.as_ref()?)));
        let membership = (*current_memberships(views).first()?).clone();
        observed.retain(|it| {
            it.is_running() || it.id.is_some_and(|id| membership.members.contains_key(&id))
        });
        let builder = SurveyBuilder {
            membership: Some(membership),
            ..SurveyBuilder::default()
        };
        Some(builder.build(observed))
    }

    /// Whether server `s` responds to a query from `vantage`.
    pub(super) fn responds(&self, s: usize, vantage: Vantage) -> bool {
        let server = &self.servers[s];
        let is_reached = !matches!(vantage, Vantage::Tunnel(only) if only != s);
        is_reached && server.process.is_some() && server.paused == 0
    }

    fn query(&self, s: usize, vantage: Vantage) -> Observation {
        let server = &self.servers[s];
        let process = server.process.as_ref();
        let Some(process) = process.filter(|_| self.responds(s, vantage)) else {
            let failure = match vantage {
                Vantage::Direct if server.powered && process.is_none() => ProbeFailure::Refused,
                Vantage::Proxies => ProbeFailure::Unexpected,
                _ => ProbeFailure::Unreachable,
            };
            return observation(s, Err(failure("no report".to_owned())));
        };
        let peer = process.member.peer();
        let facts = MemberFacts {
            status: &peer.status(),
            view: &peer.quorum_view(),
            membership: &Membership::parse(&peer.config(), true).expect("a peer has valid members"),
            is_running: serving(process.role) && !process.stopping,
            is_read_only: false,
        };
        let (own, is_java) = (facts.report(true), self.plan.kind(s).is_java());
        let report = (own.has_leader()).then(|| counters(facts.status, &own.state, is_java));
        let mut observation = observation(s, report.ok_or(ProbeFailure::NotServing));
        // Apache ZooKeeper shows its membership only while it serves.
        if !is_java || own.has_leader() {
            observation.membership = Some(facts.membership.clone());
        }
        observation.own = (!is_java).then_some(own);
        observation
    }
}

fn observation(s: usize, report: Result<ServerReport, ProbeFailure>) -> Observation {
    let mut observation = Observation::new(&format!("s{}:2181", s + 1), report);
    observation.sample.id = Some(s as i64 + 1);
    observation
}

/// The response to `srvr`, and the metrics about the quorum.
fn counters(status: &Status, mode: &str, is_java: bool) -> ServerReport {
    let kind = match is_java {
        true => ServerImplementation::Java,
        false => ServerImplementation::Zooid(String::new()),
    };
    let mut report = ServerReport::new(kind, Version::default(), mode, status.last_zxid);
    let mut add = |name: &str, value: i64| {
        (report.health_metrics.0).insert(name.to_owned(), value.to_string());
    };
    add("quorum_size", status.quorum_size as i64);
    let synced = || status.learners.iter().filter(|it| it.synced);
    add(
        "synced_observers",
        synced().filter(|it| it.observer).count() as i64,
    );
    if matches!(status.role, Role::Leading { .. }) {
        let followers = synced().filter(|it| it.voting && !it.observer);
        add("synced_followers", followers.count() as i64);
    }
    if let Some(leader) = status.leader.filter(|_| !is_java) {
        add("leader_id", leader);
        add("leader_epoch", status.current_epoch);
    }
    report
}

//! Sample ensembles for tests.

use zooid_proto::members::Membership;

use crate::ensemble::MemberSample;
use crate::finding::{Finding, Level};
use crate::reports::metrics::Metrics;
use crate::reports::observation::Observation;
use crate::reports::report::{
    Clients, FourLetterReply, ProbeFailure, ServerImplementation, ServerReport, Version,
};
use crate::survey::Survey;

/// Returns a healthy Java ensemble: voters 1 to 3, of which 3 leads, and observer 4.
pub fn ensemble() -> Survey {
    let text = "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\nserver.4=d:1:2:observer\n";
    let modes = ["follower", "follower", "leader", "observer"];
    Survey {
        members: (1..)
            .zip(modes)
            .map(member)
            .map(Observation::from)
            .collect(),
        membership: Some(Membership::parse(text, true).unwrap()),
        has_digests: true,
        ..Survey::default()
    }
}

fn member((id, mode): (i64, &str)) -> MemberSample {
    let metrics = match mode {
        "leader" => "zk_synced_followers\t2\nzk_synced_observers\t1\n",
        _ => "",
    };
    MemberSample {
        address: format!("host{id}:2181"),
        id: Some(id),
        report: Ok(ServerReport {
            nodes: 5,
            connections: 10,
            mismatches: Some(0),
            metrics: FourLetterReply::Received(Metrics::parse(metrics)),
            digests: FourLetterReply::Received([(0x80, 5)].into()),
            conf: FourLetterReply::Received([].into()),
            clients: FourLetterReply::Received(Clients::default()),
            ..ServerReport::new(
                ServerImplementation::Java,
                Version(3, 9, 5),
                mode,
                0x1_0000_0007,
            )
        }),
    }
}

/// Modifies the report of a serving member.
pub fn change(ensemble: &mut Survey, id: i64, modify: impl FnOnce(&mut ServerReport)) {
    edit(ensemble, id, |member| {
        modify(member.report.as_mut().unwrap())
    });
}

/// Modifies a member's sample, and derives the rest of its observation again.
pub fn edit(ensemble: &mut Survey, id: i64, modify: impl FnOnce(&mut MemberSample)) {
    let member = ensemble
        .members
        .iter_mut()
        .find(|one| one.id == Some(id))
        .unwrap();
    modify(&mut member.sample);
    *member = member.sample.clone().into();
}

/// Sets a value in a member's `mntr`.
pub fn set_metric(ensemble: &mut Survey, id: i64, name: &str, value: &str) {
    change(ensemble, id, |report| {
        let FourLetterReply::Received(metrics) = &mut report.metrics else {
            panic!("the member has no metrics");
        };
        metrics.0.insert(name.to_owned(), value.to_owned());
    });
}

/// Makes a member refuse connections.
pub fn stop(ensemble: &mut Survey, id: i64) {
    fail(ensemble, id, ProbeFailure::Refused("refused".to_owned()));
}

/// Replaces a member's report with a failure.
pub fn fail(ensemble: &mut Survey, id: i64, failure: ProbeFailure) {
    edit(ensemble, id, |member| member.report = Err(failure));
}

/// Removes a member from the survey, but not from the membership.
pub fn omit(ensemble: &mut Survey, id: i64) {
    ensemble.members.retain(|one| one.id != Some(id));
}

#[cfg(test)]
impl Survey {
    /// Adds a member's response to `srvr zooid`, whether it serves or not.
    pub(crate) fn add_response(&mut self, address: &str, response: &str) {
        self.update(address, |one| one.read(response));
    }

    pub(crate) fn add_idle_response(&mut self, address: &str, response: &str) {
        self.update(address, |one| one.read_idle(response));
    }

    pub(crate) fn add_membership(&mut self, address: &str, membership: Membership) {
        self.update(address, |one| one.membership = Some(membership.clone()));
    }

    fn update(&mut self, address: &str, change: impl Fn(&mut Observation)) {
        let members = self.members.iter_mut();
        members
            .filter(|one| one.address == address)
            .for_each(change);
        self.identify_idle_members();
    }
}

/// Formats the findings of one level as `about: text`.
pub fn at(findings: &[Finding], level: Level) -> Vec<String> {
    let matching = findings.iter().filter(|one| one.level == level);
    matching
        .map(|one| format!("{}: {}", one.about, one.text))
        .collect()
}

/// Asserts that there is exactly one blocker, and that it contains all `parts`.
pub fn one_blocker(findings: &[Finding], parts: &[&str]) {
    let blockers = at(findings, Level::Blocker);
    let [only] = blockers.as_slice() else {
        panic!("expected one blocker: {blockers:?}");
    };
    for part in parts {
        assert!(only.contains(part), "no {part:?} in {only:?}");
    }
}

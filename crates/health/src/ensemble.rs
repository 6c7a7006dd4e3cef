//! Describes one member of an ensemble from its report.

use serde::Serialize;
use zooid_model::id::HexId;
use zooid_proto::members::Member;
use zooid_proto::zxid::{counter, epoch};

use crate::reports::report::{ProbeFailure, ServerReport};

/// The size metrics of an ensemble: a description and the name in `mntr`.
pub const SIZES: [(&str, &str); 6] = [
    ("nodes", "znode_count"),
    ("bytes of paths and data", "approximate_data_size"),
    ("sessions", "global_sessions"),
    ("local sessions", "local_sessions"),
    ("ephemeral nodes", "ephemerals_count"),
    ("watches", "watch_count"),
];

/// Ports that are further apart than this were not numbered consecutively.
const MAX_PORT_OFFSET: i32 = 8;

/// The result of querying one member.
#[derive(Debug, Clone, PartialEq)]
pub struct MemberSample {
    /// The client address.
    pub address: String,
    /// The server ID, if known.
    pub id: Option<i64>,
    /// The member's report, or why there is none.
    pub report: Result<ServerReport, ProbeFailure>,
}

/// The JSON form of an [`MemberSample`].
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct MemberSummary {
    id: Option<i64>,
    address: String,
    #[serde(flatten)]
    outcome: MemberSampleJson,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(untagged)]
enum MemberSampleJson {
    Serving {
        kind: &'static str,
        version: String,
        zooid_version: Option<String>,
        role: String,
        zxid: HexId,
        connections: u64,
    },
    Failed {
        trouble: String,
    },
}

impl MemberSummary {
    pub(crate) fn with_trouble(mut self, trouble: Option<String>) -> MemberSummary {
        if let Some(trouble) = trouble {
            self.outcome = MemberSampleJson::Failed { trouble };
        }
        self
    }
}

impl MemberSample {
    /// Returns the name used in messages: `server.2 (zk2:2181)`.
    pub fn name(&self) -> String {
        member_name(self.id, Some(&self.address))
    }

    /// Whether the member could not be queried, so that nothing is known about its state.
    pub fn is_unknown(&self) -> bool {
        matches!(self.report, Err(ProbeFailure::Unknown(_)))
    }

    /// Returns the JSON form.
    pub fn summary(&self) -> MemberSummary {
        let outcome = match &self.report {
            Ok(report) => MemberSampleJson::Serving {
                kind: report.kind.name(),
                version: report.version.to_string(),
                zooid_version: report.kind.zooid_version().map(str::to_owned),
                role: report.mode.clone(),
                zxid: HexId(report.zxid),
                connections: report.connections,
            },
            Err(failure) => MemberSampleJson::Failed {
                trouble: failure.to_string(),
            },
        };
        MemberSummary {
            id: self.id,
            address: self.address.clone(),
            outcome,
        }
    }
}

pub(crate) fn member_name(id: Option<i64>, address: Option<&str>) -> String {
    match (id, address) {
        (Some(id), Some(address)) => format!("server.{id} ({address})"),
        (Some(id), None) => format!("server.{id}"),
        (None, address) => address.unwrap_or_default().to_owned(),
    }
}

/// Returns the number of transactions that a member has not applied yet, or `None` across epochs.
pub fn lag(report: &ServerReport, leader_zxid: i64) -> Option<i64> {
    // Followers reach a new epoch only with its first transaction.
    if counter(leader_zxid) == 0 {
        return Some(0);
    }
    // A member that was sampled after the leader can be ahead of that sample.
    let behind = counter(leader_zxid).saturating_sub(counter(report.zxid));
    (epoch(report.zxid) == epoch(leader_zxid)).then_some(behind.into())
}

/// Guesses the client port of `other` from that of `known`, if both are configured on the same host.
///
/// Members on one host cannot share a port. If their quorum and election ports are numbered consecutively, their
/// client ports usually are too. The caller must confirm the guess by the server ID in the response.
pub fn colocated_client_port(known: &Member, known_port: u16, other: &Member) -> Option<u16> {
    let (known, other) = (known.addresses.first()?, other.addresses.first()?);
    let offset = i32::from(other.quorum_port) - i32::from(known.quorum_port);
    let is_consecutive = (1..=MAX_PORT_OFFSET).contains(&offset.abs())
        && offset == i32::from(other.election_port) - i32::from(known.election_port);
    let port = u16::try_from(i32::from(known_port) + offset).ok()?;
    (known.host == other.host && is_consecutive && port != 0).then_some(port)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{ensemble, set_metric};
    use zooid_proto::members::Membership;

    #[test]
    fn quorums_respect_observers_and_weights() {
        let survives = |config: Option<&str>, stopped: &[usize]| {
            let mut sample = ensemble();
            sample.membership = config.map(|text| Membership::parse(text, true).unwrap());
            let stopped: Vec<_> = stopped
                .iter()
                .map(|id| &sample.members[id - 1].sample)
                .collect();
            sample.has_quorum_without(&stopped)
        };
        let three = "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\nserver.4=d:1:2:observer\n";
        for config in [Some(three), None] {
            assert!((1..=4).all(|id| survives(config, &[id])));
            assert!(!survives(config, &[1, 2]));
        }
        let two = Some("server.1=a:1:2\nserver.2=b:1:2\nserver.4=d:1:2:observer\n");
        assert!(!survives(two, &[1]) && survives(two, &[4]));
        let weighted = format!("{three}group.1=1:2:3\nweight.1=3\nweight.2=1\nweight.3=1\n");
        assert!(!survives(Some(&weighted), &[1]) && survives(Some(&weighted), &[2]));
    }

    #[test]
    fn a_partial_sum_is_not_a_total() {
        let mut sample = ensemble();
        for id in 1..=4 {
            assert_eq!(sample.size("watch_count"), None);
            set_metric(&mut sample, id, "watch_count", "2");
        }
        assert_eq!(sample.size("watch_count"), Some(8));
    }

    #[test]
    fn ports_are_guessed_only_on_the_same_host() {
        let text = "server.1=a:2888:3888\nserver.2=a:2890:3890\nserver.3=b:2889:3889\nserver.4=a:5000:6000\n";
        let members = Membership::parse(text, true).unwrap().members;
        let guess =
            |known, port, other| colocated_client_port(&members[&known], port, &members[&other]);
        assert_eq!(
            (guess(1, 2281, 2), guess(2, 2283, 1)),
            (Some(2283), Some(2281))
        );
        assert_eq!(
            [guess(1, 2281, 3), guess(1, 2281, 4), guess(1, 65535, 2)],
            [None; 3]
        );
    }
}

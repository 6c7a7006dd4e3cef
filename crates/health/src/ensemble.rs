//! Answers questions about the roles, quorums and sizes of an ensemble from its members' reports.

use std::collections::BTreeSet;

use serde::Serialize;
use zooid_model::id::HexId;
use zooid_proto::members::{Member, Membership, Role};
use zooid_proto::zxid::{counter, epoch};

use crate::reports::report::{ProbeFailure, ServerReport};
use crate::survey::Survey;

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

impl Survey {
    /// Returns the members whose client address is known, ordered by server ID and then by address.
    pub fn members(&self) -> impl Iterator<Item = &MemberSample> {
        self.members.iter().map(|one| &one.sample)
    }

    /// Returns the IDs of the members whose client address is unknown.
    pub fn unknown(&self) -> &[i64] {
        &self.unknown
    }

    /// Returns the addresses that do not map to one member each, with the server IDs that responded there.
    pub fn shared(&self) -> &[(Vec<String>, Vec<i64>)] {
        &self.shared
    }

    /// Returns the membership, or `None` for a standalone server or if no member provided it.
    pub fn membership(&self) -> Option<&Membership> {
        self.membership.as_ref()
    }

    /// Returns the members that have a report.
    pub fn serving(&self) -> impl Iterator<Item = (&MemberSample, &ServerReport)> {
        let members = self.members();
        members.filter_map(|member| Some((member, member.report.as_ref().ok()?)))
    }

    /// Returns the leader, if exactly one member reports that role.
    pub fn leader(&self) -> Option<(&MemberSample, &ServerReport)> {
        let mut leaders = self.serving().filter(|(_, report)| report.is_leader());
        leaders.next().filter(|_| leaders.next().is_none())
    }

    /// Whether the sample is of a single standalone server.
    pub fn is_standalone(&self) -> bool {
        self.members().count() == 1 && self.serving().any(|(_, one)| one.mode == "standalone")
    }

    /// Returns a member's entry in the membership.
    pub fn config_of(&self, member: &MemberSample) -> Option<&Member> {
        self.membership()?.members.get(&member.id?)
    }

    /// Whether a member has no vote.
    pub fn is_observer(&self, member: &MemberSample) -> bool {
        match self.config_of(member) {
            Some(config) => config.role == Role::Observer,
            None => (member.report.as_ref()).is_ok_and(|report| report.mode == "observer"),
        }
    }

    /// Whether the voters form a quorum without `stopped`, provided that all the others are up.
    pub fn has_quorum_without(&self, stopped: &[&MemberSample]) -> bool {
        let (membership, ids) = self.voting_view();
        let mut remaining: BTreeSet<i64> = membership.members.keys().copied().collect();
        for (member, id) in self.members().zip(ids) {
            let same = |one: &&MemberSample| one.address == member.address;
            if let Some(id) = id.filter(|_| stopped.iter().any(same)) {
                remaining.remove(&id);
            }
        }
        zooid_zab::is_quorum(&membership, &remaining)
    }

    /// Returns the membership to compute quorums in, and the ID that each of `members` has there.
    ///
    /// If the membership is unknown, the observed members stand in for it with equal weights.
    pub fn voting_view(&self) -> (Membership, Vec<Option<i64>>) {
        if let Some(membership) = self.membership() {
            let ids = self.members().map(|member| member.id);
            return (membership.clone(), ids.collect());
        }
        let members = (1..).zip(self.members()).map(|(id, member)| {
            let config = Member {
                id,
                addresses: Vec::new(),
                role: match self.is_observer(member) {
                    true => Role::Observer,
                    false => Role::Participant,
                },
                client: None,
                client_is_static: false,
            };
            (id, config)
        });
        let membership = Membership {
            members: members.collect(),
            ..Membership::default()
        };
        let ids = membership.members.keys().copied().map(Some).collect();
        (membership, ids)
    }

    /// Returns the replication lag of a member. Without a report from the leader, the highest zxid stands in.
    pub fn lag_of(&self, report: &ServerReport) -> Option<i64> {
        let newest = || self.serving().map(|(_, one)| one.zxid).max();
        let leader = self.leader().map(|(_, leader)| leader.zxid);
        lag(report, leader.or_else(newest)?)
    }

    /// Returns one of the [`SIZES`] for the whole ensemble.
    ///
    /// Watches and local sessions belong to one member, so their total needs a value from every serving member.
    pub fn size(&self, name: &str) -> Option<i64> {
        let values = self.serving().map(|(_, report)| report.metric(name));
        match name {
            "watch_count" | "local_sessions" => values.reduce(|a, b| Some(a? + b?))?,
            _ => values.flatten().max(),
        }
    }

    /// Describes the known sizes in one line.
    pub fn describe_size(&self) -> String {
        let known = SIZES
            .iter()
            .filter_map(|(title, name)| Some(format!("{} {title}", self.size(name)?)));
        let mut parts: Vec<String> = known.collect();
        if parts.is_empty() {
            let nodes = self.serving().map(|(_, report)| report.nodes).max();
            parts.push(format!("{} nodes", nodes.unwrap_or(0)));
        }
        format!("Size: {}\n", parts.join(", "))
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

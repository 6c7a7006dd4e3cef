//! Defines the ensembles that the model explores, and its bounds.

use std::sync::LazyLock;

use zooid_proto::members::{Member, Membership};
use zooid_zab::mutations::RepairSafeguard;

/// A set of hosts. Bit N is host N + 1.
pub(super) type Hosts = u8;

/// The index of host 6, which has the server ID of another host.
pub(super) const SPARE: usize = 5;

pub(super) fn each(hosts: Hosts) -> impl Iterator<Item = usize> + Clone {
    (0..=SPARE).filter(move |host| hosts >> host & 1 == 1)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    /// Fast enough for every change.
    Small,
    Full,
}

/// A rule that the model leaves out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mutation {
    Rule(RepairSafeguard),
    /// A server starts with the lines of its `zoo.cfg`.
    StoredMembership,
    /// An unproven voter waits only for the voters that it lists itself.
    ListsOfOthers,
    /// The commits that a recovery has abandoned still conflict with it once it serves.
    Supersedes,
}

/// What the hosts have at the beginning.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// The first voters have served, and acknowledged a write.
    Ensemble,
    /// As for an ensemble, and host 1 has missed a second write.
    Lagging,
    /// Host 1 has acknowledged a write as a standalone server.
    Standalone,
    /// As for an ensemble, and the spare host has a history of its own.
    Stranger,
    /// As for an ensemble, and host 1 has run `recover --alone`. If it was behind, that has abandoned a write.
    Recovered { was_behind: bool },
}

#[derive(Debug, Clone)]
pub(super) struct Scenario {
    pub(super) name: &'static str,
    /// The first voters, and those of each change.
    pub(super) lists: Vec<Hosts>,
    /// Whether the members have `reconfigEnabled=true`, and so store their memberships.
    pub(super) reconfigures: bool,
    /// Whether each `zoo.cfg` may be edited. Otherwise only `reconfig` changes the members.
    pub(super) edits: bool,
    pub(super) origin: Origin,
    /// The leaders that take writes or changes. One more election follows them.
    pub(super) max_terms: u8,
    pub(super) max_faults: u8,
}

impl Scenario {
    pub(super) fn all(scope: Scope) -> Vec<Scenario> {
        use Origin::*;
        // The terms and faults of the small and of the full scope.
        type Bounds = [(u8, u8); 2];
        #[rustfmt::skip]
        let table: &[(&str, &[Hosts], Origin, Bounds)] = &[
            ("edit 3>5", &[0b111, 0b11111], Ensemble, [(1, 1), (1, 2)]),
            ("edit 5>3", &[0b11111, 0b111], Ensemble, [(1, 1), (1, 2)]),
            ("reconfig 3>5", &[0b111, 0b11111], Ensemble, [(1, 1), (2, 2)]),
            ("reconfig 5>3", &[0b11111, 0b111], Ensemble, [(1, 1), (2, 2)]),
            ("reconfig 3>4>5", &[0b111, 0b1111, 0b11111], Ensemble, [(1, 1), (2, 2)]),
            ("reconfig 3>4>3", &[0b111, 0b1111, 0b1110], Ensemble, [(1, 1), (2, 2)]),
            ("reconfig replace", &[0b111, 0b1011], Ensemble, [(1, 1), (2, 2)]),
            ("reconfig reused ID", &[0b111, 0b11, 0b100011], Ensemble, [(2, 0), (2, 2)]),
            ("reconfig 1>3", &[0b1, 0b111], Ensemble, [(1, 2), (3, 2)]),
            ("reconfig 1>2>3", &[0b1, 0b11, 0b111], Ensemble, [(1, 2), (3, 2)]),
            ("reconfig 3>2>1", &[0b111, 0b11, 0b1], Ensemble, [(1, 2), (3, 2)]),
            ("reconfig after recover", &[0b111, 0b1, 0b1001, 0b11001], Recovered { was_behind: false }, [(2, 0), (2, 1)]),
            ("reconfig after a loss", &[0b111, 0b1, 0b1001, 0b11001], Recovered { was_behind: true }, [(2, 0), (3, 1)]),
            ("edit stored 3>4", &[0b111, 0b1111], Ensemble, [(2, 0), (2, 1)]),
            ("edit stored replace", &[0b111, 0b1011], Ensemble, [(2, 0), (2, 1)]),
            ("edit 3>4", &[0b111, 0b1111], Ensemble, [(1, 1), (2, 2)]),
            ("edit 4>3", &[0b1111, 0b111], Ensemble, [(1, 1), (2, 2)]),
            ("edit replace", &[0b111, 0b1011], Ensemble, [(1, 1), (2, 2)]),
            ("edit 1>3", &[0b1, 0b111], Ensemble, [(1, 2), (2, 2)]),
            ("edit 3>1", &[0b111, 0b1], Ensemble, [(1, 2), (2, 2)]),
            ("edit standalone>3", &[0b111], Standalone, [(2, 1), (3, 2)]),
            ("fixed 1", &[0b1], Ensemble, [(2, 2), (3, 2)]),
            ("fixed 2", &[0b11], Ensemble, [(2, 2), (3, 2)]),
            ("fixed 3", &[0b111], Ensemble, [(1, 2), (3, 2)]),
            ("fixed 3, one behind", &[0b111], Lagging, [(1, 1), (2, 2)]),
            ("fixed 4", &[0b1111], Ensemble, [(1, 2), (2, 2)]),
            ("fixed 5", &[0b11111], Ensemble, [(1, 1), (2, 2)]),
            ("fixed 3 and a stranger", &[0b111], Stranger, [(1, 1), (2, 2)]),
        ];
        let scenario =
            |&(name, lists, origin, bounds): &(&'static str, &[Hosts], Origin, Bounds)| {
                let (max_terms, max_faults) = bounds[scope as usize];
                Scenario {
                    name,
                    lists: lists.to_vec(),
                    reconfigures: name.starts_with("reconfig") || name.contains("stored"),
                    edits: !name.starts_with("reconfig"),
                    origin,
                    max_terms,
                    max_faults,
                }
            };
        table.iter().map(scenario).collect()
    }

    /// The voters that the `zoo.cfg` of a host can list.
    pub(super) fn files(&self, host: usize) -> Vec<Hosts> {
        match self.origin {
            _ if host == SPARE => vec![self.lists[0] & !0b100 | 1 << SPARE],
            _ if !self.edits => vec![self.lists[0]],
            _ => self.lists.clone(),
        }
    }

    /// Whether every `zoo.cfg` lists the same voters. Otherwise an empty quorum may found another ensemble.
    pub(super) fn has_equal_files(&self) -> bool {
        each(self.hosts()).all(|host| self.files(host) == self.lists[..1])
    }

    /// All hosts that take part.
    pub(super) fn hosts(&self) -> Hosts {
        let stranger = Hosts::from(self.origin == Origin::Stranger) << SPARE;
        self.lists.iter().fold(stranger, |all, list| all | list)
    }
}

/// The spare host shares the ID 3.
pub(super) fn sid(host: usize) -> i64 {
    if host == SPARE { 3 } else { host as i64 + 1 }
}

pub(super) fn line(host: usize) -> &'static Member {
    static LINES: LazyLock<[Member; SPARE + 1]> = LazyLock::new(|| {
        let parse = |host| Member::parse(sid(host), &format!("h{host}:2888:3888"), false);
        std::array::from_fn(|host| parse(host).expect("the line is valid"))
    });
    &LINES[host]
}

pub(super) fn membership(voters: Hosts, version: i64) -> Membership {
    let members = each(voters).map(|host| (sid(host), line(host).clone()));
    Membership {
        members: members.collect(),
        version,
        ..Membership::default()
    }
}

//! The bounds of each search.

use zooid_zab::Sid;

use super::checks::Coverage::{self, *};
use Request::*;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    Small,
    Full,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Request {
    Write,
    Sync,
    /// The `sync` that a member starts for its backup.
    Barrier,
}

/// A search from a serving ensemble, which server 3 leads.
#[derive(Debug, Clone)]
pub(super) struct Scenario {
    pub(super) name: &'static str,
    /// The requests and their servers. They are sent in this order, without waiting for replies.
    pub(super) requests: &'static [(Request, Sid)],
    /// The limit on crashes, restarts and broken links together.
    pub(super) max_faults: u8,
    /// How often a vote may wait while later messages, or timers, overtake it.
    pub(super) max_late_votes: u8,
    /// Further lines of the membership.
    pub(super) groups: &'static str,
    /// Whether each synchronisation is a SNAP.
    pub(super) sends_snapshots: bool,
    /// What some state must show.
    pub(super) shows: &'static [Coverage],
}

const BASE: Scenario = Scenario {
    name: "",
    requests: &[(Write, 3)],
    max_faults: 0,
    max_late_votes: 0,
    groups: "",
    sends_snapshots: false,
    shows: &[FollowerFirst],
};

#[rustfmt::skip]
const SMALL: &[Scenario] = &[
    Scenario { name: "two faults", max_faults: 2, shows: &[FollowerFirst, NewLeader, Truncation], ..BASE },
    Scenario { name: "two writes", requests: &[(Write, 1), (Write, 3)], ..BASE },
    Scenario { name: "pipelined sync", requests: &[(Write, 1), (Sync, 1), (Write, 1)], shows: &[FollowerFirst, Answer], ..BASE },
    Scenario { name: "other's sync", requests: &[(Write, 1), (Sync, 2), (Sync, 3)], shows: &[FollowerFirst, Answer], ..BASE },
    Scenario { name: "leader's barrier", requests: &[(Write, 1), (Barrier, 3)], shows: &[FollowerFirst, Answer], ..BASE },
    Scenario { name: "weights", groups: "group.1=1:2:3\nweight.1=2\n", ..BASE },
];

#[rustfmt::skip]
const LARGE: &[Scenario] = &[
    Scenario { name: "one fault", max_faults: 1, shows: &[FollowerFirst, NewLeader, Truncation], ..BASE },
    Scenario { name: "late votes", max_faults: 1, max_late_votes: 2, shows: &[NewLeader, Truncation], ..BASE },
    Scenario { name: "snapshots", max_faults: 2, sends_snapshots: true, shows: &[NewLeader, Snapshot], ..BASE },
    Scenario { name: "fault beside two writes", requests: &[(Write, 1), (Write, 2)], max_faults: 1, shows: &[NewLeader, Truncation], ..BASE },
    Scenario { name: "fault beside a sync", requests: &[(Write, 1), (Sync, 2)], max_faults: 1, shows: &[NewLeader, Answer], ..BASE },
];

impl Scenario {
    pub(super) fn all(scope: Scope) -> Vec<Scenario> {
        match scope {
            Scope::Small => SMALL.to_vec(),
            Scope::Full => [LARGE, SMALL].concat(),
        }
    }

    pub(super) fn membership(&self) -> String {
        let line = |sid| format!("server.{sid}=s{sid}:2888:3888:participant\n");
        format!(
            "{}{}version=0",
            String::from_iter((1..=3).map(line)),
            self.groups
        )
    }
}

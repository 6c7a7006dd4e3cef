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

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// The server stays down. What it has not synced is lost, as with a restart.
    Crash(Sid),
    Restart(Sid),
    /// The server restarts as one that sends no REQUEST_LOGGED. Only a first fault can be one.
    Swap(Sid, Implementation),
    /// The connections between two servers are reset, and can be opened again.
    BreakLink(Sid, Sid),
    /// A partition separates the server from the others until it heals. Only a first fault can be one.
    Isolate(Sid),
}

/// What a server runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Implementation {
    Zooid,
    WithoutFastFailover,
    Java,
}

/// A search from a serving ensemble, which server 3 leads.
#[derive(Debug, Clone)]
pub(super) struct Scenario {
    pub(super) name: &'static str,
    /// The requests and their servers. They are sent in this order, without waiting for replies.
    pub(super) requests: &'static [(Request, Sid)],
    /// The limit on faults of all kinds together.
    pub(super) max_faults: u8,
    /// The only first fault, if it cannot be any.
    pub(super) first_fault: Option<Fault>,
    /// The shortest and the longest duration of a partition.
    pub(super) partition_ms: (u64, u64),
    /// Once this many faults have happened, packets and disk operations no longer come in every order, but in a
    /// fixed one. Votes always do.
    pub(super) fixed_order_from: u8,
    /// How many events of a fixed order may be late. They wait until nothing else can happen.
    pub(super) max_late: u8,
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
    first_fault: None,
    partition_ms: (0, 0),
    fixed_order_from: u8::MAX,
    max_late: 0,
    groups: "",
    sends_snapshots: false,
    shows: &[FollowerFirst],
};

const RECOVERY: &[Coverage] = &[FollowerFirst, NewLeader, Truncation];

/// A follower returns as another implementation, and any second fault follows.
const SWAP: Scenario = Scenario {
    max_faults: 2,
    fixed_order_from: 1,
    max_late: 1,
    shows: RECOVERY,
    ..BASE
};

/// A partition isolates the leader. The others replace it after 500 ms, and it steps down after one second.
const PARTITION: Scenario = Scenario {
    max_faults: 1,
    first_fault: Some(Fault::Isolate(3)),
    partition_ms: (0, 1_100),
    fixed_order_from: 1,
    shows: &[TwoLeaders, Answer],
    ..BASE
};

/// The partition heals while both leaders serve.
const SHORT_PARTITION: Scenario = Scenario {
    partition_ms: (500, 500),
    ..PARTITION
};

#[rustfmt::skip]
const SMALL: &[Scenario] = &[
    Scenario { name: "a restart and a fault", max_faults: 2, first_fault: Some(Fault::Restart(1)), fixed_order_from: 1, max_late: 1, shows: RECOVERY, ..BASE },
    Scenario { name: "a rollback and a fault", first_fault: Some(Fault::Swap(1, Implementation::Java)), ..SWAP },
    Scenario { name: "two faults", max_faults: 2, fixed_order_from: 1, shows: RECOVERY, ..BASE },
    Scenario { name: "one fault", max_faults: 1, shows: RECOVERY, ..BASE },
    Scenario { name: "two writes", requests: &[(Write, 1), (Write, 3)], ..BASE },
    Scenario { name: "pipelined sync", requests: &[(Write, 1), (Sync, 1), (Write, 1)], shows: &[FollowerFirst, Answer], ..BASE },
    Scenario { name: "other's sync", requests: &[(Write, 1), (Sync, 2), (Sync, 3)], shows: &[FollowerFirst, Answer], ..BASE },
    Scenario { name: "leader's barrier", requests: &[(Write, 1), (Barrier, 3)], shows: &[FollowerFirst, Answer], ..BASE },
    Scenario { name: "weights", groups: "group.1=1:2:3\nweight.1=2\n", ..BASE },
    Scenario { name: "deposed leader's sync", requests: &[(Write, 2), (Sync, 3)], shows: &[TwoLeaders, StepDown, Answer], ..PARTITION },
    Scenario { name: "deposed leader's barrier", requests: &[(Write, 2), (Barrier, 3)], ..SHORT_PARTITION },
    Scenario { name: "deposed leader's round", requests: &[(Sync, 3), (Write, 2), (Sync, 3)], ..SHORT_PARTITION },
    Scenario { name: "deposed leader's follower", requests: &[(Write, 1), (Sync, 2)], first_fault: Some(Fault::Isolate(1)), groups: "group.1=1:2:3\nweight.1=3\n", ..SHORT_PARTITION },
    Scenario { name: "leader's restart", max_faults: 1, first_fault: Some(Fault::Restart(3)), fixed_order_from: 1, max_late: 1, shows: &[NewLeader, StaleWinner], ..BASE },
];

#[rustfmt::skip]
const LARGE: &[Scenario] = &[
    Scenario { name: "two faults and a late event", max_faults: 2, fixed_order_from: 1, max_late: 1, shows: RECOVERY, ..BASE },
    Scenario { name: "a plain follower and a fault", first_fault: Some(Fault::Swap(1, Implementation::WithoutFastFailover)), ..SWAP },
    Scenario { name: "a fault and late events", max_faults: 1, fixed_order_from: 1, max_late: 3, shows: RECOVERY, ..BASE },
    Scenario { name: "a fault beside two writes", requests: &[(Write, 1), (Write, 2)], max_faults: 1, fixed_order_from: 1, max_late: 1, shows: RECOVERY, ..BASE },
    Scenario { name: "a fault beside a sync", requests: &[(Write, 1), (Sync, 2)], max_faults: 1, fixed_order_from: 1, shows: &[NewLeader, Answer], ..BASE },
    Scenario { name: "snapshots", max_faults: 2, first_fault: Some(Fault::Restart(1)), fixed_order_from: 1, max_late: 1, sends_snapshots: true, shows: &[NewLeader, Snapshot], ..BASE },
    Scenario { name: "a partition and a late event", requests: &[(Write, 2), (Sync, 3)], max_late: 1, ..SHORT_PARTITION },
    Scenario { name: "a partition and a fault", requests: &[(Write, 2), (Sync, 3)], max_faults: 2, ..SHORT_PARTITION },
    Scenario { name: "a partition beside two writes", requests: &[(Write, 3), (Write, 2), (Sync, 3)], shows: &[TwoLeaders, Truncation, Answer], ..SHORT_PARTITION },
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

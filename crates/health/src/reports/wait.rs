//! Decides why a member does not serve, and explains that with one next step.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use zooid_zab::JoinFailure;

use crate::ensemble::member_name;

/// Why a running member does not serve.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "name", rename_all = "snake_case")]
pub enum WaitReason {
    /// Its data belongs to another history.
    Foreign,
    /// It is empty, and a subdirectory holds a database.
    NestedDatabase,
    /// Its quorum and election ports listen on loopback, and other members are remote.
    Loopback {
        /// The loopback address.
        address: String,
    },
    /// The membership omits it, and it is in contact with too few voters to follow them.
    Removed,
    /// No voter has a write that is known to be committed.
    MissingCommit {
        /// The last zxid of the most complete copy.
        after_zxid: i64,
    },
    /// A voter has Java's epoch files but no log, and no intact voter has at least its snapshot.
    MissingLog {
        /// The last zxid of the most complete copy.
        after_zxid: i64,
    },
    /// It is recovering, and an absent voter may have the only copy of a write.
    AbsentCopy,
    /// It is empty, and may found an ensemble only together with all voters.
    AbsentFounder {
        /// Whether `db.autocreate` is `all-voters`, which is the default.
        needs_initialize: bool,
        /// Whether `zooid reset` has left its marker.
        was_reset: bool,
    },
    /// It is empty, and `db.autocreate=false` keeps it from founding an ensemble.
    Uninitialised,
    /// It needs voters of the stored membership, which overrides configured lines that do without them.
    IgnoredMembers {
        /// Whether it has anything to recover from.
        has_data: bool,
    },
    /// It cannot join until a disk operation completes.
    Disk,
    /// It is in contact with too few voters.
    Unreachable {
        /// Whether it has anything to recover from.
        has_data: bool,
    },
    /// It reaches the election port of the leader, but not its quorum port.
    QuorumPort,
    /// Its attempts to join the leader keep failing.
    CannotFollow {
        /// Whether it has no vote, and has accepted a later epoch than the leader's. A leader steps down only for a voter.
        needs_reset: bool,
    },
    /// Nothing is known to be wrong.
    Electing,
    /// A reason of a later release.
    #[serde(other)]
    Unknown,
}

/// A member's reason for waiting, with the peers that it concerns.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wait {
    /// The reason.
    pub reason: WaitReason,
    /// The last connection error by server ID. It is empty if unknown.
    pub peers: BTreeMap<i64, String>,
    /// The servers whose hosts refused the last connection.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub closed_ports: BTreeSet<i64>,
    /// The absolute path of its `zoo.cfg`, so that a command in the advice works in any directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config_file: Option<String>,
}

/// What a member knows while it does not serve.
#[derive(Debug, Clone, Default)]
pub struct WaitFacts {
    /// See [`Wait::config_file`].
    pub config_file: Option<String>,
    /// See [`WaitReason::Foreign`].
    pub is_foreign: bool,
    /// See [`WaitReason::NestedDatabase`].
    pub has_nested_database: bool,
    /// See [`WaitReason::Loopback`].
    pub loopback: Option<String>,
    /// Whether the committed and the proposed membership omit it.
    pub is_unlisted: bool,
    /// See [`WaitReason::MissingCommit`].
    pub missing_after_zxid: Option<i64>,
    /// See [`WaitReason::MissingLog`].
    pub log_missing_after_zxid: Option<i64>,
    /// The voters without which it does not vote.
    pub awaited: Vec<i64>,
    /// Whether it is empty, and knows of no other member's data.
    pub is_founding: bool,
    /// Whether it has a transaction.
    pub has_data: bool,
    /// Whether `db.autocreate` is `all-voters`, which is the default.
    pub needs_all_voters: bool,
    /// Whether `zooid reset` has left its marker.
    pub was_reset: bool,
    /// See [`WaitReason::Uninitialised`].
    pub is_uninitialised: bool,
    /// Whether it is in contact with a quorum.
    pub reaches_quorum: bool,
    /// See [`WaitReason::Disk`].
    pub awaits_disk: bool,
    /// See [`WaitReason::CannotFollow`].
    pub join_failure: Option<JoinFailure>,
    /// Whether it has no vote.
    pub is_observer: bool,
    /// Whether configured lines that are not in force need none of the `absent` voters.
    pub has_usable_configuration: bool,
    /// The voters that it is not in contact with, each with the error.
    pub absent: BTreeMap<i64, String>,
    /// The other voters whose quorum port it has failed to reach.
    pub quorum_ports: BTreeMap<i64, String>,
    /// See [`Wait::closed_ports`].
    pub closed_ports: BTreeSet<i64>,
}

impl WaitFacts {
    /// Returns the reason that the operator must deal with first.
    pub fn decide(self) -> Wait {
        let error_of = |id: &i64| (*id, self.absent.get(id).cloned().unwrap_or_default());
        let awaited = BTreeMap::from_iter(self.awaited.iter().map(error_of));
        let (reason, peers) = if self.is_foreign {
            (WaitReason::Foreign, BTreeMap::new())
        } else if self.has_nested_database {
            (WaitReason::NestedDatabase, BTreeMap::new())
        } else if let Some(address) = self.loopback {
            (WaitReason::Loopback { address }, BTreeMap::new())
        } else if self.is_unlisted && !self.reaches_quorum {
            (WaitReason::Removed, self.absent)
        } else if let Some(after_zxid) = self.missing_after_zxid {
            (WaitReason::MissingCommit { after_zxid }, BTreeMap::new())
        } else if let Some(after_zxid) = self.log_missing_after_zxid {
            (WaitReason::MissingLog { after_zxid }, BTreeMap::new())
        } else if self.awaits_disk {
            (WaitReason::Disk, BTreeMap::new())
        } else if !awaited.is_empty() && !self.is_founding {
            (WaitReason::AbsentCopy, awaited)
        } else if (!self.reaches_quorum || !awaited.is_empty()) && self.has_usable_configuration {
            (
                WaitReason::IgnoredMembers {
                    has_data: self.has_data,
                },
                self.absent,
            )
        } else if !self.reaches_quorum {
            let has_data = self.has_data;
            (WaitReason::Unreachable { has_data }, self.absent)
        } else if self.is_founding && self.is_uninitialised {
            (WaitReason::Uninitialised, self.absent)
        } else if !awaited.is_empty() && (self.needs_all_voters || self.was_reset) {
            let reason = WaitReason::AbsentFounder {
                needs_initialize: self.needs_all_voters,
                was_reset: self.was_reset,
            };
            (reason, awaited)
        } else if !self.quorum_ports.is_empty() {
            (WaitReason::QuorumPort, self.quorum_ports)
        } else if let Some(failure) = self.join_failure {
            let needs_reset = failure.is_epoch_ahead && self.is_observer;
            let peers = BTreeMap::from([(failure.leader, failure.cause)]);
            (WaitReason::CannotFollow { needs_reset }, peers)
        } else {
            (WaitReason::Electing, BTreeMap::new())
        };
        Wait {
            reason,
            peers,
            closed_ports: self.closed_ports,
            config_file: self.config_file,
        }
    }
}

/// The error of a peer that gives none. A proxy or the kernel of a frozen process accepts connections too.
pub const SENDS_NO_VOTE: &str = "its port accepts connections, but no member answers";

const LOGS: &str =
    "If they run, the logs on both sides name a wrong certificate, password or server ID (myid)";
const INITIALIZE: &str = "create the file `initialize` in dataDir";

impl Wait {
    /// A wait for peers whose errors are unknown.
    pub(crate) fn new(reason: WaitReason, peers: &[i64]) -> Wait {
        let peers = peers.iter().map(|id| (*id, String::new())).collect();
        Wait {
            reason,
            peers,
            closed_ports: BTreeSet::new(),
            config_file: None,
        }
    }

    /// Whether this member has tried to reach `id`, and its connection was not refused.
    pub(crate) fn doubts_refusal_by(&self, id: i64) -> bool {
        self.peers.contains_key(&id) && !self.closed_ports.contains(&id)
    }

    /// Removes the addresses from the errors, and the path.
    pub fn hide_addresses(&mut self) {
        self.config_file = None;
        for error in self.peers.values_mut() {
            let has_address = |part: &&str| part.contains(['.', ':']);
            let cause = error.rsplit(": ").next().filter(|it| !has_address(it));
            *error = cause.unwrap_or_default().to_owned();
        }
    }

    /// Describes the wait. Messages put this after the member's name.
    pub fn text(&self) -> String {
        let with_error = |(id, error): (&i64, &String)| match error.is_empty() {
            true => member_name(Some(*id), None),
            false => format!("{} ({error})", member_name(Some(*id), None)),
        };
        let peers = Vec::from_iter(self.peers.iter().map(with_error)).join(" and ");
        match &self.reason {
            WaitReason::Foreign => "its data belongs to another history, so it stays out of the quorum".to_owned(),
            WaitReason::NestedDatabase => "has no data, and founds no ensemble because a subdirectory holds a database".to_owned(),
            WaitReason::Loopback { address } => {
                format!("listens for the other members only on {address}, the host in its server.N line")
            }
            WaitReason::Removed => "is not in the ensemble's membership: it was removed or replaced, or has not joined".to_owned(),
            WaitReason::MissingCommit { after_zxid } => {
                format!("no voter has the committed writes after zxid {after_zxid:#x}, so none serves")
            }
            WaitReason::MissingLog { after_zxid } => format!(
                "no voter has a transaction log after zxid {after_zxid:#x}, so writes may be missing, and none serves"
            ),
            WaitReason::AbsentCopy => format!("waiting for {peers}, which may have the only copy of acknowledged writes"),
            WaitReason::AbsentFounder { .. } => format!("has no data, and founds no ensemble without {peers}, which may have data"),
            WaitReason::Uninitialised => "reaches no member with data, and db.autocreate=false keeps it from founding an ensemble".to_owned(),
            WaitReason::IgnoredMembers { .. } => format!(
                "cannot reach {peers} of its stored membership, and ignores the configured members because they are an earlier one"
            ),
            WaitReason::Disk => "waits for a write to its disk, and cannot join until that completes".to_owned(),
            WaitReason::CannotFollow { .. } => format!("keeps failing to join its leader, {peers}"),
            WaitReason::Unreachable { .. } => format!("has no quorum, because it cannot reach {peers}"),
            WaitReason::QuorumPort => format!("cannot connect to the quorum port of {peers}"),
            WaitReason::Electing => "reaches a quorum, but has not synchronised with a leader yet".to_owned(),
            WaitReason::Unknown => "waits for a reason that this release does not know".to_owned(),
        }
    }

    /// Returns the next step. `has_quorum` says that other members are known to serve.
    pub fn advice(&self, has_quorum: bool) -> String {
        let names =
            Vec::from_iter(self.peers.keys().map(|id| member_name(Some(*id), None))).join(" and ");
        // The operator pastes the command into a shell.
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-".contains(c);
        let config = self
            .config_file
            .as_deref()
            .filter(|it| it.starts_with('/') && it.chars().all(is_plain));
        let config = config.unwrap_or("zoo.cfg");
        let recover = format!(
            ". If a majority is lost for good, stop the remaining members, and run `zooid recover -c {config} --alone`, \
             which shows its plan first (docs/guides/quorum-loss.md)"
        );
        match self.reason {
            WaitReason::Foreign if has_quorum => {
                "check that it has the right volume. To keep the other members' data, stop it, run \
                 `zooid reset -c zoo.cfg` there, and start it. To adopt its data, stop all the others and reset those \
                 instead. A reset preserves a copy"
                    .to_owned()
            }
            WaitReason::Foreign => {
                "start any voter that is down, and see with `zooid status -c zoo.cfg` which history has a quorum. Then stop \
                 each member whose data you give up, run `zooid reset -c zoo.cfg` there, which preserves a copy, and start it"
                    .to_owned()
            }
            WaitReason::NestedDatabase => "set dataDir to the directory that its log names, and restart it".to_owned(),
            WaitReason::Loopback { .. } => "name its host in that line, or set `quorumListenOnAllIPs=true` in its zoo.cfg, and restart it".to_owned(),
            WaitReason::Removed => format!("if it is joining, repeat `zooid member add HOST`. Otherwise stop it; to add it again, first run `zooid reset -c {config}` there, which preserves a copy"),
            WaitReason::MissingCommit { after_zxid } => format!(
                "put a member's missing snapshots, logs or volume back, and restart it; or restore a backup. {}",
                acceptance(after_zxid)
            ),
            WaitReason::MissingLog { after_zxid } => format!(
                "set dataLogDir to the directory that Apache ZooKeeper used, mount its volume, and restart each member. \
                 {}",
                acceptance(after_zxid)
            ),
            WaitReason::Disk => "if this lasts, check the disks of its dataDir and dataLogDir; the member rejoins once they respond".to_owned(),
            WaitReason::CannotFollow { needs_reset: true } => {
                format!("stop it, run `zooid reset -c {config}` there, which preserves a copy, and start it")
            }
            WaitReason::CannotFollow { .. } => format!("correct the cause that its log or that of {names} names"),
            WaitReason::AbsentCopy | WaitReason::AbsentFounder { .. } | WaitReason::IgnoredMembers { .. } | WaitReason::Unreachable { .. } if has_quorum => {
                format!("check the network between it and {names}, and their addresses in its configuration. {LOGS}")
            }
            WaitReason::AbsentCopy => format!(
                "start {names}. If that data is gone for good, accept the loss: stop all remaining members, and run \
                 `zooid recover -c zoo.cfg --lost {}`, which shows its plan first, on the one with the latest data",
                Vec::from_iter(self.peers.keys().map(i64::to_string)).join(",")
            ),
            WaitReason::AbsentFounder { needs_initialize, was_reset } => {
                let steps = [(needs_initialize, INITIALIZE), (was_reset, "remove `version-2/zooid-was-reset` from dataDir")];
                let steps = Vec::from_iter(steps.iter().filter(|it| it.0).map(|it| it.1)).join(", ");
                format!("start {names}. To begin empty instead, {steps}, and restart this member")
            }
            WaitReason::Uninitialised => format!(
                "start a member that has data, or check the volume of dataDir. If this is a new ensemble, {INITIALIZE}, and restart this member"
            ),
            WaitReason::IgnoredMembers { has_data } => format!(
                "start {names}. If you have edited the configuration to do without them, stop all members, move \
                 `zoo.cfg.dynamic.*` out of each dataDir, and start them{}",
                if has_data { &recover } else { "" }
            ),
            WaitReason::Unreachable { has_data } => {
                format!("start {names}, or repair the network. {LOGS}{}", if has_data { &recover } else { "" })
            }
            WaitReason::QuorumPort => format!("open that port in the firewall, and check the server.N line of {names}"),
            WaitReason::Electing => "wait; if it does not serve soon, check the reasons and logs of the other members before you restart any".to_owned(),
            WaitReason::Unknown => "run `zooid status` of the member's release".to_owned(),
        }
    }
}

/// Returns the steps that continue with the most complete copy, which ends at `last_zxid`.
fn acceptance(last_zxid: i64) -> &'static str {
    match last_zxid {
        0 => {
            "To give up all data and start with an empty tree, stop all members, run `zooid reset -c zoo.cfg` on \
             each, and start them"
        }
        _ => {
            "To accept the loss, stop only the member with the latest data, run `zooid recover -c zoo.cfg` there (with \
             --alone on an observer), follow its plan, and start it"
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cut_off(has_data: bool) -> Wait {
        let absent = [
            (2, "zk2:3888 (10.0.0.2): Connection refused".to_owned()),
            (3, "zk3:3888: bad name zk3.corp".to_owned()),
        ];
        WaitFacts {
            has_data,
            absent: absent.into(),
            ..WaitFacts::default()
        }
        .decide()
    }

    #[test]
    fn only_a_member_with_data_and_no_serving_quorum_is_told_to_recover() {
        let recovers = |has_data, has_quorum| {
            cut_off(has_data)
                .advice(has_quorum)
                .contains("zooid recover")
        };
        assert_eq!(
            [
                recovers(true, false),
                recovers(true, true),
                recovers(false, false)
            ],
            [true, false, false]
        );
    }

    #[test]
    fn the_advice_names_the_members_file_unless_a_shell_would_interpret_it() {
        for (file, shown) in [
            ("/conf/zoo.cfg", "/conf/zoo.cfg"),
            ("/a;b/zoo.cfg", "zoo.cfg"),
        ] {
            let mut wait = cut_off(true);
            wait.config_file = Some(file.to_owned());
            assert!(
                wait.advice(false)
                    .contains(&format!("recover -c {shown} --alone"))
            );
        }
    }

    #[test]
    fn hidden_addresses_leave_the_cause() {
        let mut wait = cut_off(true);
        wait.hide_addresses();
        assert_eq!(
            wait.text(),
            "has no quorum, because it cannot reach server.2 (Connection refused) and server.3"
        );
    }

    #[test]
    fn only_an_observer_with_a_later_epoch_is_told_to_reset() {
        for (is_observer, is_epoch_ahead) in [(true, true), (true, false), (false, true)] {
            let join_failure = JoinFailure {
                leader: 3,
                cause: "the cause".to_owned(),
                is_epoch_ahead,
            };
            let facts = WaitFacts {
                reaches_quorum: true,
                join_failure: Some(join_failure),
                is_observer,
                ..WaitFacts::default()
            };
            let wait = facts.decide();
            assert!(wait.text().ends_with("server.3 (the cause)"));
            let resets = wait.advice(true).contains("zooid reset");
            assert_eq!(resets, is_observer && is_epoch_ahead);
        }
    }

    #[test]
    fn a_reason_of_a_later_release_is_readable() {
        let wait: Wait = serde_json::from_str(
            r#"{"reason": {"name": "later", "field": 1}, "peers": {"2": ""}}"#,
        )
        .unwrap();
        assert_eq!(wait, Wait::new(WaitReason::Unknown, &[2]));
    }
}

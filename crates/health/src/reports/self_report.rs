//! Defines what a Zooid server reports about itself, with or without a quorum.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use zooid_model::api::members::ServerEvent;
use zooid_proto::members::{MemberAddress, Membership};

use crate::reports::quorum_report::QuorumReport;
use crate::reports::wait::Wait;

const LINE_PREFIX: &str = "Report: ";

/// DER certificates, the leaf first.
type Chain = Vec<Vec<u8>>;

/// One line of `srvr zooid`. Apache ZooKeeper has none.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct SelfReport {
    /// The server ID, or `None` for a standalone server.
    pub id: Option<i64>,
    /// The `Mode` of `srvr`, or else `looking`, `synchronising` or `stopping`.
    pub state: String,
    membership: Option<String>,
    hides_addresses: bool,
    /// The servers that are in sync with this leader or observer master, members or not.
    pub learners: BTreeSet<i64>,
    /// For each follower of this leader: the number of proposals that it has not acknowledged.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub lags: BTreeMap<i64, i64>,
    /// The number of subtrees that a write fence closes.
    pub fences: usize,
    /// For an administrator: the first of them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub fenced_paths: Vec<String>,
    /// The members whose removal this server has seen since it started.
    pub removed: BTreeSet<i64>,
    /// The settings that should be equal on all members. Only an administrator gets those about security.
    pub settings: BTreeMap<String, String>,
    /// The HTTP port, if it accepts plaintext.
    pub http_port: Option<u16>,
    /// The HTTP port, if it accepts TLS.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub https_port: Option<u16>,
    /// A random ID of the process. Its `/livez` has the same in the header `zooid-instance`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub instance: String,
    /// Whether the caller's metrics omit the busiest paths and clients because clients must authenticate.
    pub hides_traffic: bool,
    /// Whether the server refused to reload changed TLS files, which a restart would load.
    pub has_rejected_certificate: bool,
    /// The space that a synchronisation or repair lacks, by the setting that names the directory.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub missing_bytes: BTreeMap<String, u64>,
    /// For an administrator: the chain that the server presents to other members.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub chain: Chain,
    /// For an administrator: why the server rejects some of [`ReportRequest::chains`].
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub distrusted: BTreeMap<i64, String>,
    /// Its access rules.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub access: Option<AccessReport>,
    /// `None` without a backup location.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupReport>,
    /// `db.autocreate` or a reset keeps it from founding an ensemble, at least while a voter is absent.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_uninitialised: bool,
    /// Why it does not serve.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wait: Option<Wait>,
    /// `None` from a standalone server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) quorum: Option<QuorumReport>,
    /// The Unix time in milliseconds from which its own files have all changes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history_start_ms: Option<i64>,
    /// Its recent elections, alarms and other events.
    pub events: Vec<ServerEvent>,
    /// For each member that it has been in contact with: when that ended in Unix milliseconds, or `None` while it lasts.
    pub contacts: BTreeMap<i64, Option<i64>>,
}

/// The access rules that a member enforces.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AccessReport {
    /// The version of its policy, or 0 without one.
    pub version: i64,
    /// Whether that policy has users, login settings or subtree ACLs.
    pub has_access_rules: bool,
    /// Equal on members with the same `rules` and policy. It is 0 in a program that cannot reload.
    pub fingerprint: u32,
    /// Whether it admits only administrators.
    pub is_closed: bool,
    /// Why the policy in its tree is invalid.
    pub invalid: Option<String>,
    /// Why its configuration cannot take the policy.
    pub conflict: Option<String>,
    /// Why it could not save the policy in its files.
    pub save_error: Option<String>,
    /// Why it could not read its changed password file.
    pub users_error: Option<String>,
    /// The settings and, for an administrator, the users whose lines in the operator's files have no effect.
    #[serde(rename = "unsaved")]
    pub overridden: Vec<String>,
    /// Those of the settings whose lines would refuse clients that the member admits.
    pub stricter: Vec<String>,
    /// Those of `stricter` whose lines an `--unset` has replaced with the default.
    pub unset: Vec<String>,
    /// The fingerprints of the changes that are not in the policy, by setting or for all `users`.
    pub local_changes: BTreeMap<String, u32>,
    /// Likewise, of its lines for the names that the policy holds.
    pub held_lines: BTreeMap<String, u32>,
    /// Whether Apache ZooKeeper would have other access rules with its files.
    pub differs_under_java: bool,
    /// For an administrator: each rule, without secrets.
    pub rules: BTreeMap<String, String>,
    /// For an administrator: the lines that Apache ZooKeeper needs in `zoo.cfg`.
    pub java_lines: Vec<String>,
    /// For an administrator: the users that it needs in the JAAS file.
    pub java_users: Vec<String>,
    /// For an administrator: the subjects that `zooid limit` blocks.
    pub blocked: Vec<String>,
    /// Its subtree ACLs and secret session passwords.
    pub isolation: Option<IsolationReport>,
    /// `None` from the previous release, which cannot reconnect a session with its public password.
    pub passwords: Option<PasswordReport>,
}

impl AccessReport {
    /// Whether a session can get a password from this member that Apache ZooKeeper rejects.
    pub fn uses_secret_passwords(&self) -> bool {
        let issues_only_public = self.passwords.is_some_and(|it| it.issues_only_public);
        (self.isolation.as_ref()).is_some_and(|it| {
            it.wants_secret_passwords || it.secret_sessions > 0 && !issues_only_public
        })
    }
}

/// How far a member has returned from secret session passwords to the public ones of Apache ZooKeeper.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PasswordReport {
    /// Whether `session.secretPasswords` is `false`, so that it accepts the public password of every session.
    pub is_off: bool,
    /// Whether every session gets that password at its next handshake.
    pub issues_only_public: bool,
    /// The number of global sessions that began with a secret password.
    pub secret_sessions: usize,
    /// How many of those are connected to it, and have received their public password.
    pub reconnected_sessions: usize,
}

/// What separates the applications on a member.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct IsolationReport {
    /// The number of subtree ACLs, including those on trial.
    pub subtree_acls: usize,
    /// Whether an enforced one denies writes to `/` without a login.
    pub protects_root: bool,
    /// Whether new sessions should get secret passwords, by `session.secretPasswords` or by default.
    pub wants_secret_passwords: bool,
    /// Whether they do not, because the member could not commit a secret.
    pub lacks_secret: bool,
    /// The number of sessions that it knows.
    pub sessions: usize,
    /// How many of those have a secret password.
    pub secret_sessions: usize,
}

/// What a member with a backup location tells the other members and `zooid status`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupReport {
    /// The ensemble's timeline, once the member has found it in the archive.
    pub timeline: Option<String>,
    /// Whether `backup.member` and its role allow it to write.
    pub may_write: bool,
    /// Whether `backup.member` names it.
    pub is_named: bool,
    /// Whether it is the writer.
    pub writes: bool,
    /// Identifies its process in the checkpoints that it writes.
    pub writer_id: Option<i64>,
    /// Whether it has recently completed a round.
    pub is_ready: bool,
    /// Whether its log has all transactions that are not archived yet.
    pub has_log: bool,
    /// Whether no transaction was ever committed.
    pub is_empty: bool,
    /// Whether its last attempt to read the archive has failed.
    pub is_unreadable: bool,
    /// The age of the latest restorable point in time.
    pub age_seconds: i64,
    /// For how long it has known of no restorable point.
    pub unknown_seconds: Option<i64>,
    /// The time since the end of the timeline's newest gap.
    pub gap_age_seconds: Option<i64>,
    /// A timeline that another ensemble has written at the location, and how many seconds ago it last did.
    pub other_writer: Option<(String, i64)>,
    /// Equal on members that encrypt for the same recipients, and 0 without encryption.
    pub key_fingerprint: Option<u32>,
    /// Whether its backup settings or its key file are not in effect.
    pub has_config_error: bool,
    /// Its last failure since the backup last advanced.
    pub error: Option<String>,
}

impl SelfReport {
    /// Finds the report in a response to `srvr zooid`.
    pub fn parse(response: &str) -> Option<SelfReport> {
        let mut lines = response.lines();
        serde_json::from_str(lines.find_map(|line| line.strip_prefix(LINE_PREFIX))?).ok()
    }

    /// Formats the report as a line of `srvr zooid`.
    pub fn line(&self) -> String {
        let json = serde_json::to_string(self).expect("all keys are strings or integers");
        format!("{LINE_PREFIX}{json}\n")
    }

    /// Whether the server leads, follows or observes.
    pub fn has_leader(&self) -> bool {
        matches!(self.state.as_str(), "leader" | "follower" | "observer")
    }

    /// Sets the membership by which the server counts votes. Without `shows_addresses`, only the server IDs, roles,
    /// groups and weights are reported.
    pub fn set_membership(&mut self, mut membership: Membership, shows_addresses: bool) {
        self.hides_addresses = !shows_addresses;
        for member in membership.members.values_mut().filter(|_| !shows_addresses) {
            member.client = None;
            // The syntax requires an address.
            member.addresses = vec![MemberAddress {
                host: "hidden.invalid".to_owned(),
                quorum_port: 1,
                election_port: 2,
            }];
        }
        self.membership = Some(membership.to_string());
    }

    /// Returns the server's own membership. Its members have no addresses if those are hidden.
    pub fn membership(&self) -> Option<Membership> {
        let mut membership = Membership::parse(self.membership.as_ref()?, true).ok()?;
        if self.hides_addresses {
            (membership.members.values_mut()).for_each(|member| member.addresses.clear());
        }
        Some(membership)
    }

    /// Whether the caller may not see the members' addresses.
    pub fn hides_addresses(&self) -> bool {
        self.hides_addresses
    }
}

/// The control request by which an administrator gets a [`FullReport`].
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ReportRequest {
    /// The members' chains by server ID, which the server checks against its trust store.
    pub chains: BTreeMap<i64, Chain>,
}

impl ReportRequest {
    /// The name of the control request.
    pub const OPERATION: &str = "report";
}

/// The responses to four-letter words, whatever the whitelist, with nothing hidden.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct FullReport {
    /// The response to `srvr zooid`.
    pub srvr: String,
    /// The response to `mntr zooid`.
    pub mntr: String,
    /// The response to `conf`.
    pub conf: String,
    /// The response to `hash`.
    pub hash: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_membership_without_addresses_keeps_its_quorum_rule() {
        let text = "server.1=secret:2888:3888;secret:2181\nserver.2=secret:2889:3889\ngroup.1=1:2\nweight.1=3\nweight.2=1\nversion=1f";
        let mut report = SelfReport::default();
        report.set_membership(Membership::parse(text, true).unwrap(), false);
        let line = report.line();
        assert!(!line.contains("secret") && !line.contains("888"), "{line}");
        let membership = SelfReport::parse(&line).unwrap().membership().unwrap();
        assert_eq!((membership.weight(1), membership.version), (3, 0x1f));
        assert_eq!(membership.members[&1].addresses, []);
    }

    #[test]
    fn unknown_and_missing_keys_are_accepted() {
        let report = SelfReport::parse("Zxid: 0x1\nReport: {\"id\":2,\"new\":[]}\n");
        assert_eq!(report.unwrap().id, Some(2));
        assert_eq!(SelfReport::parse("Report: {\"id\":2"), None);
    }
}

//! Describes a member's subtree ACLs and old passwords, with what its own clients do with them.

use super::operation::{Caller, Operation};
use crate::Server;
use crate::settings::reload::refresh;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use zooid_config::Lines;
use zooid_node::{LastDenial, SubtreeRule};
use zooid_proto::Jute;
use zooid_proto::records::Acl;
use zooid_sasl::{Salt, has_old_password, old_password_ids, salt_of};

/// Returns a [`PolicyView`]. A member that answers supports subtree ACLs, secret session passwords and old passwords.
#[derive(Default, Serialize, Deserialize)]
pub struct DescribePolicy {
    /// The user whose salt is wanted.
    pub user: Option<String>,
}

/// One member's view of the policy.
#[derive(Serialize, Deserialize)]
pub struct PolicyView {
    /// Whether the member can submit a change.
    pub is_serving: bool,
    /// The version of its policy.
    pub version: i64,
    /// The version that its files include. After a restore, that can be ahead of the policy.
    pub saved_version: i64,
    /// The rules by path, the enforced one first.
    pub subtree_acls: Vec<SubtreeAclView>,
    /// For each user with an old password, the addresses of the connected clients that have logged in with it.
    pub old_passwords: BTreeMap<String, Vec<String>>,
    /// The salt of [`DescribePolicy::user`], if it has SCRAM keys.
    pub salt: Option<Salt>,
}

/// The permissions, the scheme and the ID of an ACL entry.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclEntry(i32, String, String);

/// A rule, and what it has denied.
#[derive(Clone, Serialize, Deserialize)]
pub struct SubtreeAclView {
    /// The top of the subtree.
    pub path: String,
    /// The ACL.
    pub acl: Vec<AclEntry>,
    /// Whether its denials are only counted.
    pub is_trial: bool,
    /// The number of denied requests.
    pub denials: u64,
    /// The last of them.
    pub last_denial: Option<DenialView>,
}

/// A denied request.
#[derive(Clone, Serialize, Deserialize)]
pub struct DenialView {
    /// The operation, such as `getData`.
    pub operation: String,
    /// The start of its path.
    pub path: String,
    /// The client's identities.
    pub client: String,
    /// How long ago it was.
    pub age_seconds: u64,
}

impl AclEntry {
    /// Copies an entry.
    pub fn of(entry: &Acl<'_>) -> AclEntry {
        let (scheme, id) = (entry.id.scheme(), entry.id.name());
        AclEntry(entry.perms, scheme.to_owned(), id.to_owned())
    }

    /// Returns it as an entry of an ACL.
    pub fn to_acl(&self) -> Acl<'static> {
        Acl::new(self.0, &self.1, &self.2).into_owned()
    }
}

impl DenialView {
    /// `now_ms` is from the monotonic clock. A denial that was recorded after that reading has the age 0.
    pub(super) fn of(denial: LastDenial, now_ms: i64) -> DenialView {
        DenialView {
            operation: denial.operation,
            path: denial.path,
            client: denial.client,
            age_seconds: u64::try_from(now_ms - denial.at_ms).unwrap_or(0) / 1000,
        }
    }
}

impl SubtreeAclView {
    fn of(rule: &SubtreeRule, now_ms: i64) -> SubtreeAclView {
        let denials = rule.denials();
        SubtreeAclView {
            path: rule.path.clone(),
            acl: rule.acl.iter().map(AclEntry::of).collect(),
            is_trial: rule.is_trial,
            denials: denials.requests,
            last_denial: denials.last.map(|last| DenialView::of(last, now_ms)),
        }
    }
}

impl Operation for DescribePolicy {
    const NAME: &'static str = "describePolicy";
    type Reply = PolicyView;

    fn audit(&self) -> Option<String> {
        None
    }

    async fn run(self, server: &Arc<Server>, _: &Caller) -> Result<PolicyView, String> {
        // `refresh` reads a changed password file. Its error is ignored, because an embedding program that cannot reload must still
        // report its subtree ACLs. Such a server has no sources, and so no users or saved version.
        let _ = refresh(server).await;
        let (shared, state) = (&server.shared, &server.shared.policy);
        let (policy, sources) = (state.current(), state.sources());
        let users = (sources.as_ref()).map_or_else(Lines::new, |it| it.users(&policy));
        let (acls, now_ms) = (shared.subtree_acls(), server.clock.now().mono_ms);
        // `acls` is an `Option`, which yields no rules if it is `None`.
        let rules = acls.iter().flat_map(|acls| acls.rules());
        Ok(PolicyView {
            // Submitting a transaction needs a server that accepts requests, and that is standalone or has a leader.
            is_serving: shared.is_serving() && shared.is_running(),
            version: policy.version,
            saved_version: sources.map_or(0, |it| it.saved_version(&policy)),
            subtree_acls: rules.map(|it| SubtreeAclView::of(it, now_ms)).collect(),
            old_passwords: old_password_clients(server, &users),
            // SCRAM sends a client one salt before it sees the proof, so a rotation must hash the new password with the current salt.
            salt: (self.user).and_then(|name| salt_of(&name, users.get(&name)?)),
        })
    }
}

/// For each user that still has an old password, the addresses of the connected clients that have logged in with it.
fn old_password_clients(server: &Server, users: &Lines) -> BTreeMap<String, Vec<String>> {
    let connections = Vec::from_iter(server.shared.handles.read().values().cloned());
    let rotating = users.iter().filter(|(_, lines)| has_old_password(lines));
    let clients = rotating.map(|(name, lines)| {
        // A password has one hash for each SASL mechanism, and each hash has an ID. A connection records the ID of its login.
        let ids = old_password_ids(name, lines);
        let using = connections
            .iter()
            .filter(|it| ids.contains(&it.password_id()));
        (name.clone(), using.map(|it| it.peer.to_string()).collect())
    });
    clients.collect()
}

//! The users of simulated clients, and the ACLs that they set.

use zooid_node::DigestAlgorithm;
use zooid_node::auth::digest_of;
use zooid_proto::Jute;
use zooid_proto::records::{Acl, perms};

/// The identity with which a client authenticates on each connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum User {
    #[default]
    Anonymous,
    Alice,
    Bob,
    Super,
}

impl User {
    /// The credentials for the scheme `digest`.
    pub(crate) fn credentials(self) -> Option<&'static str> {
        match self {
            User::Anonymous => None,
            User::Alice => Some("alice:a"),
            User::Bob => Some("bob:b"),
            User::Super => Some("super:s"),
        }
    }

    /// The ID that stands for this user in an ACL.
    pub(crate) fn digest(self) -> Option<String> {
        Some(digest_of(DigestAlgorithm::Sha1, self.credentials()?))
    }

    /// Whether this user may read and write a node of `owner`.
    pub(crate) fn may_access(self, owner: User) -> bool {
        owner == User::Anonymous || self == owner || self == User::Super
    }

    /// An ACL that makes this user the owner, and that anyone may replace. Its last entry matches no
    /// user, and carries the ID of the request.
    pub(crate) fn acl(self, request: u32) -> Vec<Acl<'static>> {
        let entry = |id: &str| Acl::new(perms::ALL, "digest", id).into_owned();
        let mut acl = match self.digest() {
            Some(id) => vec![entry(&id), Acl::new(perms::ADMIN, "world", "anyone")],
            None => vec![Acl::new(perms::ALL, "world", "anyone")],
        };
        acl.push(entry(&format!("request:{request}")));
        acl
    }
}

/// The owner and the request ID in an ACL from [`User::acl`].
pub(crate) fn parse_acl(acl: &[Acl<'_>]) -> (User, Option<u32>) {
    let find = |prefix| {
        acl.iter()
            .find_map(|entry| entry.id.name().strip_prefix(prefix))
    };
    let owner = find("alice:")
        .map(|_| User::Alice)
        .or(find("bob:").map(|_| User::Bob));
    (
        owner.unwrap_or_default(),
        find("request:").and_then(|id| id.parse().ok()),
    )
}

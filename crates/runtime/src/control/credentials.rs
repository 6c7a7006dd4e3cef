//! Lists the administrator credentials that a member knows.

use super::operation::{Caller, Operation};
use crate::Server;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Lists the stored and the configured credentials.
#[derive(Debug, Serialize, Deserialize, Default)]
#[non_exhaustive]
pub struct ListCredentials {}

/// The public part of a credential.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ListedCredential {
    /// The administrator's name.
    pub name: String,
    /// The hash of the secret.
    pub hash: String,
    /// Whether it is in the tree, as opposed to the member's configuration.
    pub is_stored: bool,
    /// When it expires, in Unix ms.
    pub expires_ms: Option<i64>,
    /// Whether it has expired by the member's clock.
    pub is_expired: bool,
}

impl Operation for ListCredentials {
    const NAME: &'static str = "listCredentials";
    type Reply = Vec<ListedCredential>;

    fn audit(&self) -> Option<String> {
        None
    }

    async fn run(self, server: &Arc<Server>, _: &Caller) -> Result<Self::Reply, String> {
        let all = server
            .shared
            .administrators
            .list(&server.shared.tree.read());
        let listed = all.into_iter().map(|one| ListedCredential {
            is_expired: !one.is_active(server.clock.now().wall_ms),
            name: one.name,
            hash: one.hash,
            is_stored: one.is_stored,
            expires_ms: one.expires_ms,
        });
        Ok(listed.collect())
    }
}

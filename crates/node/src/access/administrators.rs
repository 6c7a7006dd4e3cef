//! Authenticates administrators against this server's token, configuration and tree.
//!
//! A stored credential is a child of [`ADMINISTRATORS`] whose name is the hash of its secret.

use crate::access::auth::{ADMINISTRATOR_PREFIX, SUPER};
use crate::access::limit_rules::Rule;
use crate::access::local_token::LocalToken;
use parking_lot::RwLock;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use zooid_proto::admin::{AdminSecret, is_valid_name};
use zooid_proto::records::Id;
use zooid_proto::reserved::ADMINISTRATORS;
use zooid_tree::{NodeRef, Tree};

/// The name of the administrator who owns the data directory.
pub const LOCAL: &str = "local";

/// The data of a node that revokes a configured credential.
pub const REVOKED: &str = "format=1 revoked";

const NAME_PREFIX: &str = "format=1 name=";
const DURATION_PREFIX: &str = " for_ms=";

/// Returns the SHA-256 of a secret's text, in hexadecimal. The secret is random, so its hash needs no salt and may be
/// public.
pub fn hash(secret: &AdminSecret) -> String {
    hex::encode(Sha256::digest(secret.reveal()))
}

/// Returns the data of a credential's node. The duration counts from the node's creation.
pub fn encode(name: &str, duration_ms: Option<u64>) -> String {
    match duration_ms {
        Some(ms) => format!("{NAME_PREFIX}{name}{DURATION_PREFIX}{ms}"),
        None => format!("{NAME_PREFIX}{name}"),
    }
}

/// Whether `path` can hold a credential or a revocation: its name has the length of a [`hash`].
pub(crate) fn is_credential_path(path: &str) -> bool {
    matches!(path.rsplit_once('/'), Some((ADMINISTRATORS, name)) if name.len() == 2 * Sha256::output_size())
}

/// Whether a node is a revocation, or may have been one until another leader let a client change its data. Such a
/// leader also lets ACLs change, so they prove nothing.
pub(crate) fn is_revocation(node: &NodeRef<'_>) -> bool {
    is_credential_path(&node.path())
        && (node.data() == Some(REVOKED.as_bytes()) || node.stat().mzxid != node.stat().czxid)
}

/// The public part of an administrator's credential.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Credential {
    /// The administrator's name.
    pub name: String,
    /// The [`hash`] of the secret.
    pub hash: String,
    /// When it expires, in Unix ms.
    pub expires_ms: Option<i64>,
    /// Whether it comes from the tree.
    pub is_stored: bool,
}

impl Credential {
    fn unstored(name: &str, hash: &str) -> Credential {
        Credential {
            name: name.to_owned(),
            hash: hash.to_owned(),
            expires_ms: None,
            is_stored: false,
        }
    }

    fn decode(hash: &str, node: &NodeRef<'_>) -> Option<Credential> {
        let stat = node.stat();
        let text = str::from_utf8(node.data()?)
            .ok()?
            .strip_prefix(NAME_PREFIX)?;
        let (name, duration_ms) = match text.split_once(DURATION_PREFIX) {
            Some((name, ms)) => (name, Some(ms.parse().ok()?)),
            None => (text, None),
        };
        // With `skipACL`, a Java leader lets any client change the data and keep the ACL.
        (is_valid_name(name) && stat.mzxid == stat.czxid).then(|| Credential {
            name: name.to_owned(),
            hash: hash.to_owned(),
            expires_ms: duration_ms.map(|ms| stat.ctime.saturating_add_unsigned(ms)),
            is_stored: true,
        })
    }

    /// Whether it has not expired at this Unix time.
    pub fn is_active(&self, wall_ms: i64) -> bool {
        self.expires_ms.is_none_or(|end_ms| wall_ms < end_ms)
    }

    /// The identity that it grants. Every leader treats it as the super user.
    pub fn identity(&self) -> Id<'static> {
        Id {
            scheme: Some(SUPER.into()),
            id: Some(format!("{ADMINISTRATOR_PREFIX}{}", self.name).into()),
        }
    }

    /// Whether a credential is that of the data directory's owner. Its temporary ones have the same name.
    pub fn is_local_token(&self) -> bool {
        self.name == LOCAL && !self.is_stored
    }
}

/// The credentials that a server has in addition to those in its tree.
#[derive(Default)]
pub struct Administrators {
    /// The first secret of [`LOCAL`]. It counts until [`Administrators::set_local_token`] is called.
    pub local_secret: OnceLock<AdminSecret>,
    local_token: OnceLock<RwLock<Option<Arc<dyn LocalToken>>>>,
    /// The names in the setting `administrators`, by hash.
    configured: RwLock<BTreeMap<String, String>>,
}

impl Administrators {
    /// Replaces the configured names, which are keyed by hash.
    pub fn configure(&self, names: BTreeMap<String, String>) {
        *self.configured.write() = names;
    }

    /// Replaces the token of [`LOCAL`].
    pub fn set_local_token(&self, token: Option<Arc<dyn LocalToken>>) {
        *self.local_token.get_or_init(RwLock::default).write() = token;
    }

    /// Returns the token of [`LOCAL`], if one is published.
    pub fn local_token(&self) -> Option<Arc<dyn LocalToken>> {
        self.local_token.get()?.read().clone()
    }

    /// Whether `wanted` is the hash of a token that another user may have read. Only then is the file examined.
    pub(crate) fn is_exposed(&self, wanted: &str) -> bool {
        self.local_token().is_some_and(|token| {
            hash(token.secret()) == wanted && !token.is_private().unwrap_or(false)
        })
    }

    /// Returns the local administrator if `wanted` is the hash of its secret.
    pub(crate) fn find_local(&self, wanted: &str) -> Option<Credential> {
        let own = match self.local_token.get() {
            Some(token) => hash(token.read().as_ref()?.secret()),
            None => hash(self.local_secret.get()?),
        };
        (own == wanted).then(|| Credential::unstored(LOCAL, wanted))
    }

    /// Returns the credential with this hash, even if it has expired. Any node overrides the configuration, so a
    /// revocation holds even if another leader has let a client change it.
    pub(crate) fn find(&self, tree: &Tree, hash: &str) -> Option<Credential> {
        match tree.get(&format!("{ADMINISTRATORS}/{hash}")) {
            Some(node) if tree.acl(node.acl()) == Rule::acl() => Credential::decode(hash, &node),
            Some(_) => None,
            None => Some(Credential::unstored(
                self.configured.read().get(hash)?,
                hash,
            )),
        }
    }

    /// Returns the stored and the configured credentials, including expired ones.
    pub fn list(&self, tree: &Tree) -> Vec<Credential> {
        let mut hashes = Vec::from_iter(self.configured.read().keys().cloned());
        let parent = tree.get(ADMINISTRATORS);
        hashes.extend(parent.iter().flat_map(NodeRef::children).map(String::from));
        hashes
            .iter()
            .filter_map(|hash| self.find(tree, hash))
            .collect()
    }
}

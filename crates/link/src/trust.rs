//! Rejects link state that identities other than the link's own can modify.
//!
//! The state below `/zooid` decides which nodes a link overwrites and deletes, and it does so with its own permissions.

use anyhow::{Context as _, bail};
use zooid_client::internal::is_administrator;
use zooid_client::{Acl, Client, CreateMode, ErrorCode, acl, perms};
use zooid_model::link::LOCK;
use zooid_proto::reserved::{ID, LINKS, ROOT};

use crate::location::SOURCE;
use crate::session::{KEPT, MODIFY, RULES, create_link_node, link_path};

/// The prefix of the temporary node that reveals a session's identities.
const PROBE: &str = "probe-";

/// The identities, besides those of the link, that may modify its state.
#[derive(Debug, Clone, Default)]
pub struct TrustedIdentities {
    trust: Vec<String>,
}

impl TrustedIdentities {
    /// Trusts these identities, each `scheme:id` as in an ACL.
    pub fn new(identities: Vec<String>) -> TrustedIdentities {
        TrustedIdentities { trust: identities }
    }

    /// Creates the node of the link `name` if it is missing, checks it, and returns its path.
    ///
    /// # Errors
    /// The name is invalid, the node cannot be created, or [`TrustedIdentities::check`] fails.
    pub async fn prepare(&self, client: &Client, name: &str) -> anyhow::Result<String> {
        let node = create_link_node(client, name).await?;
        self.check(client, name).await?;
        if is_administrator(client) && own_identities(client, &node).await?.is_none() {
            self.restrict(client, &node).await?;
        }
        Ok(node)
    }

    /// Checks the ACLs of the nodes that the link `name` relies on. Its node must exist. A session that has not
    /// authenticated passes: it has no permissions that others could borrow.
    ///
    /// # Errors
    /// An untrusted identity can modify one of the nodes, and those of the client.
    pub async fn check(&self, client: &Client, name: &str) -> anyhow::Result<()> {
        let node = link_path(name);
        let Some(own) = own_identities(client, &node).await? else {
            return Ok(());
        };
        let [lock, source, kept, rules] =
            [LOCK, SOURCE, KEPT, RULES].map(|child| format!("{node}/{child}"));
        for path in [ROOT, ID, LINKS, &node, &lock, &source, &kept, &rules] {
            let list = match client.get_acl(path).await {
                // Its parent has passed, so only a trusted identity can create it.
                Err(error) if error.is_no_node() => continue,
                read => {
                    read.with_context(|| format!("cannot read the ACL of {path}"))?
                        .0
                }
            };
            let writers = list.iter().filter(|entry| entry.perms & MODIFY != 0);
            let mut writers = writers.map(identity);
            if let Some(other) = writers.find(|id| !own.contains(id) && !self.trust.contains(id)) {
                // Logs must not hold password hashes.
                let other = match other.rsplit_once(':') {
                    Some((user, _)) if other.starts_with("digest:") => format!("{user}:…"),
                    _ => other,
                };
                bail!(
                    "{path} in the target can be modified by {other:?}, which could make this link delete or overwrite \
                     nodes: inspect /zooid, then delete it or restrict it with `setAcl -R /zooid \
                     auth::cdrwa,world:anyone:r` as the link's user, or pass that identity, as `getAcl` shows it, to --trust"
                );
            }
        }
        Ok(())
    }

    /// Lets only administrators and the trusted identities modify the state at `node`. No ACL entry can name an
    /// administrator, but others could borrow its permissions. The parents stay, because other links share them.
    async fn restrict(&self, client: &Client, node: &str) -> anyhow::Result<()> {
        let mut list = acl::read().to_vec();
        for id in &self.trust {
            let (scheme, name) = id.split_once(':').unwrap_or((id, ""));
            list.push(Acl::new(perms::ALL, scheme, name));
        }
        let set = async |path: &str| {
            let update = async {
                if client.get_acl(path).await?.0 != list {
                    client.set_acl(path, &list, None).await?;
                    tracing::info!(path, "restricted writes to administrators and --trust");
                }
                Ok::<_, zooid_client::Error>(())
            };
            match update.await {
                Err(error) if error.is_no_node() => Ok(()),
                result => result.with_context(|| {
                    format!("cannot restrict {path} to administrators and --trust")
                }),
            }
        };
        // A link in the other direction rejects an ID that anyone can modify, as a link without a login leaves it.
        match client.get_acl(ID).await {
            Ok((found, _)) if found == acl::open() => {
                _ = client.set_acl(ID, &acl::read(), None).await?
            }
            Err(error) if !error.is_no_node() => return Err(error.into()),
            _ => {}
        }
        // The parent comes first, so that no other client can add a child after the listing.
        set(node).await?;
        for name in client.get_children(node).await?.0 {
            if !name.starts_with(PROBE) {
                set(&format!("{node}/{name}")).await?;
            }
        }
        Ok(())
    }
}

fn identity(entry: &Acl<'_>) -> String {
    format!("{}:{}", entry.id.scheme(), entry.id.name())
}

/// The identities of a session as ACLs spell them; `None` if it has not authenticated.
///
/// They are read from a temporary node with the ACL `auth`. `whoAmI` would not do: it omits the hash of a digest identity,
/// and anyone can log in under any digest user name.
async fn own_identities(client: &Client, parent: &str) -> anyhow::Result<Option<Vec<String>>> {
    let session = client.credentials().id;
    let probe = format!("{parent}/{PROBE}{session:x}");
    let creator = acl::creator();
    let created = client.create(&probe, b"", &creator, CreateMode::Ephemeral);
    match created.await {
        Err(error) if error.code() == Some(ErrorCode::InvalidAcl) => return Ok(None),
        // An earlier check of this session lost its connection.
        Err(error) if error.code() == Some(ErrorCode::NodeExists) => {}
        Err(error) if error.code() == Some(ErrorCode::NoAuth) => {
            return Err(error).context(format!(
                "cannot create a node below {parent}: authenticate as the link's user, or as super"
            ));
        }
        created => drop(created?),
    }
    let (list, stat) = client.get_acl(&probe).await?;
    if stat.ephemeral_owner != session || stat.aversion != 0 {
        bail!(
            "another client has modified {probe}: inspect /zooid in the target, and restrict its ACLs"
        );
    }
    client.delete(&probe, None).await?;
    Ok(Some(list.iter().map(identity).collect()))
}

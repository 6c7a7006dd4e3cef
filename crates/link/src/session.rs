//! Opens sessions with the target, and creates the nodes that a link needs there.

use std::hash::{BuildHasher as _, RandomState};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, bail};
use tokio::time::sleep;
use zooid_client::internal::{has_admin_secret, is_temporary};
use zooid_client::{Acl, Client, CreateMode, Error, ErrorCode, Op, Options, Security, acl, perms};
use zooid_model::link::LOCK;
use zooid_proto::reserved::{ID, LINKS};

/// The delay between attempts to reach an ensemble.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The permissions that change a node or its children.
pub(crate) const MODIFY: i32 = perms::ALL & !perms::READ;
/// The child of a link's node that lists the nodes which the link leaves to other clients.
pub(crate) const KEPT: &str = "kept";
/// The child of a link's node that lists the subtree ACLs which the link has installed.
pub(crate) const RULES: &str = "rules";
/// A standby instance takes over this long after the active one was killed.
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns operations that fail with `BadVersion` wherever that write of the node is otherwise permitted. A node can have
/// any version, but not the same one twice in a row.
pub(crate) fn rejected_set<'a>(path: &'a str, data: &'a [u8]) -> [Op<'a>; 2] {
    [Op::set(path, data, Some(0)), Op::set(path, data, Some(0))]
}

/// Returns whether a retry may succeed.
pub(crate) fn is_transient(error: &Error) -> bool {
    // An alarm lasts, so the supervisor retries after a pause.
    is_temporary(error) && error.code() != Some(ErrorCode::QuotaExceeded)
}

/// Returns whether the cause of an error is a transient client error.
pub(crate) fn has_transient_cause(error: &anyhow::Error) -> bool {
    error.downcast_ref().is_some_and(is_transient)
}

/// Returns whether the cause of an error can clear by itself, which includes an alarm.
pub(crate) fn has_temporary_cause(error: &anyhow::Error) -> bool {
    match error.downcast_ref() {
        Some(zooid_recipes::Error::Client(error)) => is_temporary(error),
        _ => error.downcast_ref().is_some_and(is_temporary),
    }
}

/// Opens a session with the target, and retries while it is unreachable.
///
/// # Errors
/// The target rejects the credentials.
pub(crate) async fn connect(
    addresses: &str,
    security: &Security,
    auth: &[(String, Vec<u8>)],
) -> anyhow::Result<Client> {
    connect_with_timeout(addresses, security, auth, None).await
}

pub(crate) async fn connect_with_timeout(
    addresses: &str,
    security: &Security,
    auth: &[(String, Vec<u8>)],
    session_timeout: Option<Duration>,
) -> anyhow::Result<Client> {
    let mut is_logged = false;
    loop {
        let options = Options {
            session_timeout: session_timeout.unwrap_or(SESSION_TIMEOUT),
            ..Options::default()
        };
        let attempt = async {
            let client = Client::connect_secure(addresses, options, security).await;
            let client = client.context("the target rejects the link's session")?;
            for (scheme, credentials) in auth {
                let added = client.add_auth(scheme, credentials).await;
                added.with_context(|| format!("the target rejects the {scheme} credentials"))?;
            }
            Ok(client)
        };
        let error = match attempt.await {
            Err(error) if has_transient_cause(&error) => error.root_cause().to_string(),
            result => return result,
        };
        if !std::mem::replace(&mut is_logged, true) {
            tracing::warn!(%error, "target unreachable, retrying");
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// Returns the path of a link's node.
pub(crate) fn link_path(name: &str) -> String {
    format!("{LINKS}/{name}")
}

/// Creates the node of the link `name` if it is missing, and returns its path.
///
/// # Errors
/// The name is not a valid node name, or a request fails.
pub async fn create_link_node(client: &Client, name: &str) -> anyhow::Result<String> {
    if name.is_empty() || name.contains('/') || name == "." || name == ".." {
        bail!("invalid link name {name:?}: it must be a valid node name");
    }
    let node = link_path(name);
    create_protected(client, &format!("{node}/{LOCK}"), b"").await?;
    Ok(node)
}

/// Returns the ID of an ensemble, and creates it on first use.
///
/// # Errors
/// The ID is empty, or a request fails.
pub async fn ensemble_id(client: &Client) -> anyhow::Result<String> {
    loop {
        if let Some(id) = existing_id(client).await? {
            return Ok(id);
        }
        let half = || RandomState::new().hash_one((SystemTime::now(), std::process::id()));
        let id = format!("{:016x}{:016x}", half(), half());
        create_protected(client, ID, id.as_bytes()).await?;
    }
}

/// Renews a session with the target. A new session can reach another ensemble, so this fails unless the target still has
/// the ID `expected`. An empty ID matches any ensemble.
pub(crate) async fn renew_target_session(
    client: &Client,
    expected: &str,
) -> anyhow::Result<Client> {
    let renewed = client.renew_session().await?;
    if expected.is_empty() || renewed.credentials().id == client.credentials().id {
        return Ok(renewed);
    }
    renewed.sync(ID).await?;
    match existing_id(&renewed).await? {
        Some(id) if id == expected => Ok(renewed),
        found => bail!(
            "--to no longer leads to the link's target ensemble {expected} ({ID} is {}), and nothing was written there. \
             The target has lost its data, or the address now leads to another ensemble. Check --to before you start \
             the link again, because a new start accepts any target",
            found.map_or("missing".to_owned(), |id| format!("{id:.64?}"))
        ),
    }
}

/// Returns the ID of an ensemble, if it has one.
pub(crate) async fn existing_id(client: &Client) -> anyhow::Result<Option<String>> {
    let data = match client.get(ID).await {
        Err(error) if error.is_no_node() => return Ok(None),
        read => read.context("cannot read the ID of the ensemble")?.0,
    };
    let id = String::from_utf8_lossy(data.as_deref().unwrap_or_default());
    if id.trim().is_empty() {
        bail!("{ID} is empty: delete it, and the link creates a new ID");
    }
    Ok(Some(id.trim().to_owned()))
}

/// Creates a node and its ancestors where they are missing. New nodes are world-readable, and only
/// the session's identities can modify them. If the session has none, anyone can, except in an administrator's link.
///
/// # Errors
/// A request fails.
pub(crate) async fn create_protected(
    client: &Client,
    path: &str,
    data: &[u8],
) -> anyhow::Result<()> {
    let protected = [
        Acl::new(perms::ALL, "auth", ""),
        Acl::new(perms::READ, "world", "anyone"),
    ];
    let ends = path.match_indices('/').skip(1).map(|(index, _)| index);
    for end in ends.chain([path.len()]) {
        let prefix = &path[..end];
        if client.exists(prefix).await?.is_some() {
            continue;
        }
        let data = if end == path.len() { data } else { b"" };
        let mode = CreateMode::Persistent;
        let created = match client.create(prefix, data, &protected, mode).await {
            Err(error) if error.code() == Some(ErrorCode::InvalidAcl) => {
                let parent = prefix
                    .rsplit_once('/')
                    .map(|it| it.0)
                    .filter(|it| it.starts_with(LINKS));
                let list = match parent {
                    Some(parent) if has_admin_secret(client) => client.get_acl(parent).await?.0,
                    // A link in the other direction trusts only an ID that nobody else can modify.
                    None if prefix == ID && has_admin_secret(client) => acl::read().to_vec(),
                    _ => acl::open().to_vec(),
                };
                client.create(prefix, data, &list, mode).await
            }
            created => created,
        };
        match created {
            Err(error) if error.code() == Some(ErrorCode::NoAuth) => {
                return Err(error).with_context(|| {
                    format!("cannot create {prefix}: authenticate as a user with the CREATE permission on its parent, or as super. An administrator can grant it with `setAcl /zooid SCHEME:USER:cdrwa,world:anyone:r`")
                });
            }
            Err(error) if error.code() != Some(ErrorCode::NodeExists) => {
                return Err(error).with_context(|| format!("cannot create {prefix}"));
            }
            _ => {}
        }
    }
    Ok(())
}

/// Deletes a node unless it is missing.
pub(crate) async fn delete_if_present(client: &Client, path: &str) -> anyhow::Result<()> {
    match client.delete(path, None).await {
        Err(error) if !error.is_no_node() => {
            Err(error).with_context(|| format!("cannot delete {path}"))
        }
        _ => Ok(()),
    }
}

//! Prepares the subtrees that only administrators can change: limit rules and credentials.

use anyhow::anyhow;
use zooid_client::{Client, CreateMode, Error, ErrorCode, Op};
use zooid_node::administrators::REVOKED;
use zooid_node::limit_rules::Rule;
use zooid_proto::path;
use zooid_proto::reserved::ADMINISTRATORS;
use zooid_subtree::Walker;

/// The length of a credential's name: a SHA-256 in hexadecimal.
const HASH_BYTES: usize = 64;

/// Keeps the replacement of a parent within one request, whatever a client has put below it.
const MAX_REVOCATIONS: usize = 1000;

/// Creates the parent of guarded nodes. It replaces nodes that an ordinary client has put there.
pub(crate) async fn create_parent(client: &Client, parent: &str) -> Result<(), Error> {
    if has_parent(client, parent).await? {
        return Ok(());
    }
    let acl = Rule::acl();
    let create = || client.create(parent, &b""[..], &acl, CreateMode::Persistent);
    // This fails before anything is deleted if the leader does not guard the path.
    match create().await {
        Err(error) if error.code() == Some(ErrorCode::NodeExists) => {}
        result => return result.map(drop),
    }
    if !has_parent(client, parent).await? {
        replace_parent(client, parent).await?;
    }
    Ok(())
}

/// Deletes a subtree whose root has another ACL, and creates the root again. Revocations stay in effect throughout.
async fn replace_parent(client: &Client, parent: &str) -> Result<(), Error> {
    let (mut revocations, mut others) = (Vec::new(), Vec::new());
    let mut walker = Walker::new(client, parent).with_data();
    while let Some(visit) = walker.next().await? {
        let node = visit.readable()?;
        // The leader lets these nodes be replaced, but not deleted.
        let is_revocation = (node.data.as_deref() == Some(REVOKED.as_bytes())
            || node.stat.mzxid != node.stat.czxid)
            && path::parent(&node.path) == Some(ADMINISTRATORS)
            && node.path.len() == ADMINISTRATORS.len() + 1 + HASH_BYTES;
        if is_revocation {
            revocations.push(node.path);
        } else if node.path != parent {
            others.push(node.path);
        }
    }
    if revocations.len() > MAX_REVOCATIONS {
        // Credentials are valid below any parent.
        return Ok(());
    }
    for path in others.iter().rev() {
        client.delete(path, None).await?;
    }
    let acl = Rule::acl();
    let create = |path, data| Op::create(path, data, &acl, CreateMode::Persistent);
    let mut ops = Vec::from_iter(revocations.iter().map(|path| Op::delete(path, None)));
    ops.extend([Op::delete(parent, None), create(parent, "")]);
    ops.extend(revocations.iter().map(|path| create(path, REVOKED)));
    client.multi(&ops).await.map(drop)
}

pub(crate) async fn has_parent(client: &Client, parent: &str) -> Result<bool, Error> {
    let found = if_readable(client.get_acl(parent).await)?;
    Ok(found.is_some_and(|(acl, _)| acl == Rule::acl()))
}

/// Every client may read a guarded node, so a node that it cannot read is none.
pub(crate) fn if_readable<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if matches!(error.code(), Some(ErrorCode::NoNode | ErrorCode::NoAuth)) => {
            Ok(None)
        }
        result => result.map(Some),
    }
}

pub(crate) fn explain(error: Error) -> anyhow::Error {
    match error.code() {
        Some(ErrorCode::NoAuth) => anyhow!(
            "only an administrator can do this: run it on a member's host with its --config or --data-dir, \
             or select a --context from zooid admin add. With --cert, pass its --admin-file too"
        ),
        Some(ErrorCode::InvalidAcl) => anyhow!(
            "the leader does not support rules and credentials: it runs Apache ZooKeeper or an earlier Zooid release; \
             upgrade it first"
        ),
        _ => error.into(),
    }
}

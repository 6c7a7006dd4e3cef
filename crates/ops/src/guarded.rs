//! Prepares the subtrees that only administrators can change: limit rules and credentials.

use anyhow::anyhow;
use zooid_client::{Client, CreateMode, Error, ErrorCode};
use zooid_node::limits::Rule;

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
        zooid_subtree::delete_all(client, parent).await?;
        create().await?;
    }
    Ok(())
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
             or select a --context from zooid admin create"
        ),
        Some(ErrorCode::InvalidAcl) => anyhow!(
            "the leader does not support rules and credentials: it runs Apache ZooKeeper or an earlier Zooid release; \
             upgrade it first"
        ),
        _ => error.into(),
    }
}

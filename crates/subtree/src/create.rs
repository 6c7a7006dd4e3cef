//! Creates single nodes: with their missing ancestors, or like a stored one.

use std::time::Duration;

use zooid_client::{Acl, Client, CreateMode, Error, ErrorCode};
use zooid_tree::EphemeralType;

/// Returns the mode that recreates a stored node. Only its own session can recreate an ephemeral one.
pub fn create_mode(class: EphemeralType) -> CreateMode {
    match class {
        EphemeralType::Container => CreateMode::Container,
        EphemeralType::Ttl(ms) => CreateMode::Ttl(Duration::from_millis(ms.unsigned_abs())),
        _ => CreateMode::Persistent,
    }
}

/// Creates a node and any missing ancestors, which are persistent, empty and have the same ACL.
///
/// # Errors
/// Those of [`Client::create`].
pub async fn create_with_parents(
    client: &Client,
    path: &str,
    data: Option<&[u8]>,
    acl: &[Acl<'_>],
    mode: CreateMode,
) -> Result<String, Error> {
    loop {
        match client.create(path, data, acl, mode).await {
            Err(error) if error.is_no_node() => {}
            done => return done,
        }
        let parent = path.rsplit_once('/').map_or("", |(parent, _)| parent);
        ensure_path(client, parent, acl).await?;
    }
}

/// Creates a node and its ancestors if they do not exist.
///
/// # Errors
/// Those of [`Client::create`], except `NodeExists`.
pub async fn ensure_path(client: &Client, path: &str, acl: &[Acl<'_>]) -> Result<(), Error> {
    // Work upwards: an ancestor's ACL may deny creating a node that already exists.
    let mut missing = vec![path];
    while let Some(&path) = missing.last() {
        // With a chroot, the root itself may be missing.
        let node = if path.is_empty() { "/" } else { path };
        match client.create(node, b"", acl, CreateMode::Persistent).await {
            Err(error) if error.is_no_node() => match path.rsplit_once('/') {
                Some((parent, _)) => missing.push(parent),
                None => return Err(error),
            },
            Err(error) if error.code() != Some(ErrorCode::NodeExists) => return Err(error),
            _ => drop(missing.pop()),
        }
    }
    Ok(())
}

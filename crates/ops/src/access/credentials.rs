//! Generates administrator credentials, and writes their nodes.

use std::time::Duration;

use zooid_client::{Client, CreateMode, ErrorCode};
use zooid_node::administrators::{REVOKED, encode, hash};
use zooid_node::limit_rules::Rule;
use zooid_proto::admin::AdminSecret;
use zooid_proto::reserved::ADMINISTRATORS;

use crate::access::guarded::{create_parent, explain};

/// Returns a new secret.
///
/// # Errors
/// The system's random number generator fails.
pub fn generate() -> anyhow::Result<AdminSecret> {
    Ok(zooid_runtime::security::admin_token::generate_secret()?)
}

/// Returns the line of `zoo.cfg` that makes the holder of `secret` the administrator `name`.
pub fn config_line(name: &str, secret: &AdminSecret) -> String {
    format!("administrators={name}:{}", hash(secret))
}

pub(crate) async fn store(
    client: &Client,
    name: &str,
    secret: &AdminSecret,
    duration: Option<Duration>,
) -> anyhow::Result<()> {
    let duration_ms = duration.map(|it| u64::try_from(it.as_millis()).unwrap_or(u64::MAX));
    create(client, &hash(secret), &encode(name, duration_ms)).await
}

/// Overrides a credential in the members' configuration.
pub(crate) async fn mark_revoked(client: &Client, hash: &str) -> anyhow::Result<()> {
    create(client, hash, REVOKED).await
}

/// The hash identifies the node, so a write that an election interrupted can be repeated.
async fn create(client: &Client, hash: &str, data: &str) -> anyhow::Result<()> {
    let (path, acl) = (format!("{ADMINISTRATORS}/{hash}"), Rule::acl());
    let attempt = async || {
        create_parent(client, ADMINISTRATORS).await?;
        client
            .create(&path, data.as_bytes(), &acl, CreateMode::Persistent)
            .await
    };
    let result = match attempt().await {
        Err(error) if error.may_have_executed() => attempt().await,
        result => result,
    };
    match result {
        Err(error) if error.code() != Some(ErrorCode::NodeExists) => Err(explain(error)),
        _ => Ok(()),
    }
}

pub(crate) async fn delete(client: &Client, hash: &str) -> anyhow::Result<()> {
    match client
        .delete(&format!("{ADMINISTRATORS}/{hash}"), None)
        .await
    {
        Err(error) if !error.is_no_node() => Err(explain(error)),
        _ => Ok(()),
    }
}

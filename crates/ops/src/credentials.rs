//! Generates administrator credentials, and writes their nodes.

use std::time::Duration;

use zooid_client::{Client, CreateMode};
use zooid_node::administrators::{encode, hash};
use zooid_node::limits::Rule;
use zooid_proto::admin::AdminSecret;
use zooid_proto::reserved::ADMINISTRATORS;

use crate::guarded::{create_parent, explain};

/// Returns a new secret.
///
/// # Errors
/// The system's random number generator fails.
pub fn generate() -> anyhow::Result<AdminSecret> {
    Ok(zooid_runtime::admin_token::generate_secret()?)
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

pub(crate) async fn create(client: &Client, hash: &str, data: &str) -> anyhow::Result<()> {
    create_parent(client, ADMINISTRATORS)
        .await
        .map_err(explain)?;
    let (path, acl) = (format!("{ADMINISTRATORS}/{hash}"), Rule::acl());
    let created = client.create(&path, data.as_bytes(), &acl, CreateMode::Persistent);
    created.await.map(drop).map_err(explain)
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

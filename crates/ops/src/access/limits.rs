//! Sets, lists and removes the rules that throttle or block clients and enforce quotas.

use std::time::Duration;

use anyhow::ensure;
use zooid_client::{Client, CreateMode, Op};
use zooid_node::limit_rules::{Action, MAX_RULES, Rule, Subject};
use zooid_proto::reserved::LIMITS;

use crate::access::guarded::{create_parent, explain, has_parent, if_readable};

/// How long an expired rule stays stored, which allows for a wrong clock on the operator's host.
const EXPIRED_RETENTION_MS: i64 = 86_400_000;

/// Sets the rule for a subject, and replaces its previous one atomically. Returns `false` if it has that rule already, without an end.
///
/// # Errors
/// The rule is invalid, the client is not an administrator, or the leader does not support rules.
pub async fn set(
    client: &Client,
    subject: &Subject,
    action: Action,
    duration: Option<Duration>,
) -> anyhow::Result<bool> {
    let duration_ms = duration.map(|it| u64::try_from(it.as_millis()).unwrap_or(u64::MAX));
    let data = Rule::encode(subject, action, duration_ms).map_err(anyhow::Error::msg)?;
    create_parent(client, LIMITS).await.map_err(explain)?;
    let (path, acl) = (subject.path(), Rule::acl());
    let cutoff_ms = jiff::Timestamp::now().as_millisecond() - EXPIRED_RETENTION_MS;
    for rule in list(client).await? {
        if rule.subject == *subject
            && rule.action == action
            && rule.expires_ms.is_none()
            && duration.is_none()
        {
            return Ok(false);
        }
        if !rule.is_active(cutoff_ms) {
            remove(client, &rule.subject).await?;
        }
    }
    let mut ops = Vec::new();
    if client.exists(&path).await?.is_some() {
        ops.push(Op::delete(&path, None));
    } else {
        let count = client.get_children(LIMITS).await?.0.len();
        ensure!(
            count < MAX_RULES,
            "the maximum of {MAX_RULES} rules is reached: remove some with zooid limit rm"
        );
    }
    ops.push(Op::create(
        &path,
        data.as_bytes(),
        &acl,
        CreateMode::Persistent,
    ));
    client.multi(&ops).await.map(|_| true).map_err(explain)
}

/// Returns the stored rules by subject, including expired ones.
///
/// # Errors
/// A request fails.
pub async fn list(client: &Client) -> anyhow::Result<Vec<Rule>> {
    client.sync(LIMITS).await?;
    let mut rules = Vec::new();
    if !has_parent(client, LIMITS).await? {
        return Ok(rules);
    }
    let (mut names, _) = client.get_children(LIMITS).await?;
    names.sort();
    for name in names {
        let path = format!("{LIMITS}/{name}");
        let node = tokio::try_join!(client.get(&path), client.get_acl(&path));
        if let Some(((Some(data), stat), (acl, _))) = if_readable(node)? {
            rules.extend(Rule::decode(&name, &data, &acl, &stat));
        }
    }
    Ok(rules)
}

/// Removes a subject's rule. Returns whether it had one.
///
/// # Errors
/// The client is not an administrator.
pub async fn remove(client: &Client, subject: &Subject) -> anyhow::Result<bool> {
    match client.delete(&subject.path(), None).await {
        Err(error) if error.is_no_node() => Ok(false),
        result => result.map(|()| true).map_err(explain),
    }
}

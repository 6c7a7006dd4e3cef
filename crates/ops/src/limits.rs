//! Sets, lists and removes the rules that throttle or block clients and enforce quotas.

use std::time::Duration;

use anyhow::{anyhow, ensure};
use zooid_client::{Client, CreateMode, Error, ErrorCode, Op};
use zooid_node::limits::{Action, MAX_RULES, Rule, Subject};
use zooid_proto::reserved::LIMITS;

/// How long an expired rule stays stored, which allows for a wrong clock on the operator's host.
const EXPIRED_RETENTION_MS: i64 = 86_400_000;

/// Sets the rule for a subject, and replaces its previous one atomically.
///
/// # Errors
/// The rule is invalid, the client is not an administrator, or the leader does not support rules.
pub async fn set(
    client: &Client,
    subject: &Subject,
    action: Action,
    duration: Option<Duration>,
) -> anyhow::Result<()> {
    let duration_ms = duration.map(|it| u64::try_from(it.as_millis()).unwrap_or(u64::MAX));
    let data = Rule::encode(subject, action, duration_ms).map_err(anyhow::Error::msg)?;
    create_parent(client).await.map_err(explain)?;
    let (path, acl) = (subject.path(), Rule::acl());
    let cutoff_ms = jiff::Timestamp::now().as_millisecond() - EXPIRED_RETENTION_MS;
    for rule in list(client).await? {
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
    client.multi(&ops).await.map(drop).map_err(explain)
}

/// Creates the parent of the rules. It replaces nodes that an ordinary client has put there.
async fn create_parent(client: &Client) -> Result<(), Error> {
    let acl = Rule::acl();
    let create = || client.create(LIMITS, &b""[..], &acl, CreateMode::Persistent);
    // This fails before anything is deleted if the leader does not support rules.
    match create().await {
        Err(error) if error.code() == Some(ErrorCode::NodeExists) => {}
        result => return result.map(drop),
    }
    if !has_parent(client).await? {
        zooid_subtree::delete_all(client, LIMITS).await?;
        create().await?;
    }
    Ok(())
}

async fn has_parent(client: &Client) -> Result<bool, Error> {
    let found = if_readable(client.get_acl(LIMITS).await)?;
    Ok(found.is_some_and(|(acl, _)| acl == Rule::acl()))
}

/// Every client may read a rule, so a node that it cannot read is none.
fn if_readable<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if matches!(error.code(), Some(ErrorCode::NoNode | ErrorCode::NoAuth)) => {
            Ok(None)
        }
        result => result.map(Some),
    }
}

/// Returns the stored rules by subject, including expired ones.
///
/// # Errors
/// A request fails.
pub async fn list(client: &Client) -> anyhow::Result<Vec<Rule>> {
    client.sync(LIMITS).await?;
    let mut rules = Vec::new();
    if !has_parent(client).await? {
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

fn explain(error: Error) -> anyhow::Error {
    match error.code() {
        Some(ErrorCode::NoAuth) => anyhow!(
            "only an administrator can change rules: run this on a member's host with its --config or --data-dir, \
             or log in as the super user"
        ),
        Some(ErrorCode::InvalidAcl) => anyhow!(
            "the leader does not support rules: it runs Apache ZooKeeper or an earlier Zooid release; upgrade it first"
        ),
        _ => error.into(),
    }
}

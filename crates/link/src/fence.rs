//! Reads and edits the write fences in `/zooid/closed`.

use anyhow::Context as _;
use zooid_client::{Client, CreateMode, ErrorCode, Op, acl};
use zooid_model::id::parse_id;
use zooid_proto::reserved::CLOSED;

use crate::map::is_within;
use crate::session::{create_protected, rejected_set};

/// One line of `/zooid/closed`: `PATH`, or `PATH 0xSESSION` to exempt a session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WriteFence {
    /// The root of the subtree that rejects writes.
    pub root: String,
    /// The session that may still write, such as that of a reverse link.
    pub exempt: Option<i64>,
}

impl WriteFence {
    fn parse(line: &str) -> WriteFence {
        // A path may contain spaces.
        let split = line.rsplit_once(char::is_whitespace);
        let split = split.and_then(|(root, last)| Some((root.trim_end(), Some(parse_id(last)?))));
        let (root, exempt) = split.unwrap_or((line, None));
        let root = match root.trim_end_matches('/') {
            "" => "/",
            root => root,
        };
        WriteFence {
            root: root.to_owned(),
            exempt,
        }
    }

    fn line(&self) -> String {
        match self.exempt {
            Some(session) => format!("{} {session:#x}\n", self.root),
            None => format!("{}\n", self.root),
        }
    }
}

/// Returns the write fences of an ensemble.
///
/// # Errors
/// `/zooid/closed` cannot be read.
pub async fn list(client: &Client) -> anyhow::Result<Vec<WriteFence>> {
    Ok(read(client).await?.0)
}

/// Returns whether the fences cover all of `roots`.
pub(crate) fn covers_all(fences: &[WriteFence], roots: &[String]) -> bool {
    let is_covered = |root: &String| fences.iter().any(|fence| is_within(root, &fence.root));
    roots.iter().all(is_covered)
}

/// Fences `roots` for all sessions.
pub(crate) async fn add(client: &Client, roots: &[String]) -> anyhow::Result<()> {
    update(client, |fences| {
        fences.retain(|fence| !roots.contains(&fence.root));
        fences.extend(roots.iter().map(|root| WriteFence {
            root: root.clone(),
            exempt: None,
        }));
    })
    .await
}

/// Removes the fences at exactly `roots`.
pub(crate) async fn remove(client: &Client, roots: &[String]) -> anyhow::Result<()> {
    update(client, |fences| {
        fences.retain(|fence| !roots.contains(&fence.root));
    })
    .await
}

/// Exempts the client's session from the fences that cover `path`.
pub(crate) async fn exempt_session(client: &Client, path: &str) -> anyhow::Result<()> {
    update(client, |fences| {
        for fence in fences {
            if is_within(path, &fence.root) {
                fence.exempt = Some(client.credentials().id);
            }
        }
    })
    .await
}

/// Fails unless the client may change the fences of `roots`. It changes nothing.
pub(crate) async fn check_permission(client: &Client, roots: &[String]) -> anyhow::Result<()> {
    let open = acl::open();
    // A server checks the subtree ACLs of the lines that differ. No fence exempts the session -1.
    let (mut fences, version) = read(client).await?;
    fences.extend(roots.iter().map(|root| WriteFence {
        root: root.clone(),
        exempt: Some(-1),
    }));
    let text: String = fences.iter().map(WriteFence::line).collect();
    let mut ops = Vec::from(rejected_set(CLOSED, text.as_bytes()));
    if version.is_none() {
        ops.insert(0, Op::create(CLOSED, b"", &open, CreateMode::Persistent));
    }
    // A server checks permissions before versions.
    match client.multi(&ops).await {
        Err(error) if error.code() != Some(ErrorCode::BadVersion) => Err(explain(error.into())),
        _ => Ok(()),
    }
}

async fn update(client: &Client, edit: impl Fn(&mut Vec<WriteFence>)) -> anyhow::Result<()> {
    loop {
        let (before, version) = read(client).await?;
        let mut after = before.clone();
        edit(&mut after);
        match version {
            _ if after == before => return Ok(()),
            None => {
                let created = create_protected(client, CLOSED, b"").await;
                created.map_err(explain)?;
            }
            Some(version) if write(client, &after, version).await? => return Ok(()),
            Some(_) => {}
        }
    }
}

/// Returns the fences, and the version of their node if it exists.
async fn read(client: &Client) -> anyhow::Result<(Vec<WriteFence>, Option<i32>)> {
    // A follower may not yet have applied a fence that another session wrote.
    client.sync(CLOSED).await?;
    let (data, stat) = match client.get(CLOSED).await {
        Err(error) if error.is_no_node() => return Ok((Vec::new(), None)),
        read => read.with_context(|| format!("cannot read {CLOSED}"))?,
    };
    let text = String::from_utf8_lossy(data.as_deref().unwrap_or_default());
    let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
    let fences = lines.filter(|line| !line.is_empty()).map(WriteFence::parse);
    Ok((fences.collect(), Some(stat.version)))
}

/// Returns `false` if another client has changed the node since `version`.
async fn write(client: &Client, fences: &[WriteFence], version: i32) -> anyhow::Result<bool> {
    let text: String = fences.iter().map(WriteFence::line).collect();
    match client.set(CLOSED, text.as_bytes(), Some(version)).await {
        Ok(_) => Ok(true),
        Err(error) if error.code() == Some(ErrorCode::BadVersion) => Ok(false),
        Err(error) => Err(explain(error.into())),
    }
}

fn explain(error: anyhow::Error) -> anyhow::Error {
    let advice = match error.downcast_ref().and_then(zooid_client::Error::code) {
        Some(ErrorCode::NoAuth) => {
            " (where ACLs protect nodes, authenticate as super with --auth; a subtree ACL must grant this user ADMIN, or use an administrator's context)"
        }
        _ => "",
    };
    error.context(format!("cannot change {CLOSED}{advice}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_parsed_as_the_server_parses_them() {
        for (line, root, exempt) in [
            ("/a b 0x12", "/a b", Some(0x12)),
            ("/a b", "/a b", None),
            ("/a/", "/a", None),
            ("/ 0X1", "/", Some(1)),
        ] {
            let fence = WriteFence::parse(line);
            assert_eq!((&*fence.root, fence.exempt), (root, exempt));
            assert_eq!(WriteFence::parse(fence.line().trim()), fence);
        }
    }
}

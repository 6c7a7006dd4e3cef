//! Reads the values that the source's nodes have had since a link's checkpoint.

use std::time::Duration;

use anyhow::Context as _;
use serde::Deserialize;
use zooid_client::Acl;
use zooid_model::id::parse_id;

use crate::change::{AclEntryJson, Kind, NULL_HASH, entry};
use crate::mirror::UnverifiedNodes;
use crate::stream::{SourceEndpoints, Stream, StreamOptions, StreamUpdate};

#[derive(Deserialize)]
struct HashedEvent<'a> {
    path: String,
    kind: Kind,
    #[serde(flatten, borrow)]
    after: HashedValue<'a>,
    #[serde(borrow)]
    before: Option<HashedValue<'a>>,
}

#[derive(Deserialize)]
struct HashedValue<'a> {
    #[serde(borrow)]
    acl: Option<Vec<AclEntryJson<'a>>>,
    /// `Some(None)` for null data, and `None` if the event does not show the data.
    #[serde(default, deserialize_with = "present")]
    #[expect(clippy::option_option, reason = "JSON tells null from absent")]
    sha256: Option<Option<String>>,
}

#[expect(clippy::option_option, reason = "JSON tells null from absent")]
fn present<'a, D: serde::Deserializer<'a>>(json: D) -> Result<Option<Option<String>>, D::Error> {
    Option::deserialize(json).map(Some)
}

impl HashedValue<'_> {
    fn acl(&self) -> anyhow::Result<Option<Vec<Acl<'static>>>> {
        self.acl
            .as_ref()
            .map(|list| list.iter().map(entry).collect())
            .transpose()
    }

    fn hash(self) -> anyhow::Result<Option<Vec<u8>>> {
        let decode = |digits: Option<String>| digits.map_or(Ok(NULL_HASH.to_vec()), hex::decode);
        Ok(self.sha256.map(decode).transpose()?)
    }
}

/// Shows `nodes` the values before and after each change of the subtrees `roots`, from `cursor` up to the zxid `until`.
///
/// # Errors
/// A [`StreamEndReason`](crate::StreamEndReason) if the source cannot tell, or an event is invalid.
pub(crate) async fn read_past_values(
    (members, ensemble): (&SourceEndpoints, &str),
    roots: Vec<String>,
    (cursor, until): (&str, i64),
    nodes: &mut UnverifiedNodes,
) -> anyhow::Result<()> {
    let options = StreamOptions {
        from: cursor.to_owned(),
        prefixes: roots,
        data: "hash".to_owned(),
        before: true,
        patience: Duration::MAX,
    };
    let mut stream = Stream::new(members, options)?.expect_ensemble(ensemble);
    // A cursor within a transaction is no zxid.
    let is_end = |cursor: &str| parse_id(cursor).is_some_and(|zxid| zxid >= until);
    let mut has_ended = is_end(cursor);
    while !(has_ended || nodes.is_empty()) {
        let StreamUpdate::Events(events) = stream.next().await? else {
            continue;
        };
        for event in events {
            has_ended |= event.id.as_deref().is_some_and(is_end);
            if !event.kind.is_empty() {
                continue;
            }
            let HashedEvent {
                path,
                kind,
                after,
                before,
            } = serde_json::from_str(&event.data).context("invalid change event")?;
            nodes.observe_change(&path, kind);
            if kind == Kind::Acl {
                // Zooid 0.1.4 does not show the old ACL.
                let old = before.as_ref().map(HashedValue::acl).transpose()?.flatten();
                for (acl, is_replicated) in [(old, true), (after.acl()?, false)] {
                    acl.into_iter()
                        .for_each(|acl| nodes.observe_acl(&path, acl, is_replicated));
                }
            }
            if let Some(hash) = before.map(HashedValue::hash).transpose()?.flatten() {
                nodes.observe_replicated(&path, &hash);
                nodes.observe_later(&path, &hash);
            }
            if let Some(hash) = after.hash()? {
                nodes.observe_later(&path, &hash);
            }
        }
    }
    nodes.complete();
    Ok(())
}

//! Decodes the events of the change stream.

use std::borrow::Cow;

use anyhow::{Context as _, bail};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use sha2::{Digest as _, Sha256};
use zooid_client::{Acl, perms};
use zooid_model::id::parse_id;
use zooid_proto::Jute as _;
use zooid_subtree::sequence::next_number;

use crate::map::is_reserved;

/// The hash that stands for null data, which differs from empty data.
pub(crate) const NULL_HASH: [u8; 32] = [0; _];

pub(crate) fn data_hash(data: Option<&[u8]>) -> [u8; 32] {
    data.map_or(NULL_HASH, |data| Sha256::digest(data).into())
}

/// The kind of a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// The node was found by a tree scan.
    State,
    /// The node was created.
    Create,
    /// Its data was set.
    Set,
    /// It was deleted.
    Delete,
    /// Its ACL was set.
    Acl,
}

/// The lifetime of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum NodeLifetime {
    /// It exists until it is deleted.
    Persistent,
    /// It is deleted when its session ends.
    Ephemeral,
    /// It is deleted some time after its last child.
    Container,
    /// It is deleted once it has been childless and unchanged for this many ms.
    Ttl(i64),
}

/// A change to one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// The transaction. For `State`, the node's `mzxid`.
    pub zxid: i64,
    /// The Unix time of the transaction, in ms.
    pub time: i64,
    /// The session that made the change, or 0. For `State`, the owner of an ephemeral node.
    pub session: i64,
    /// The kind of change.
    pub kind: Kind,
    /// The path in the source.
    pub path: String,
    /// Set for `State` and `Create`.
    pub mode: Option<NodeLifetime>,
    /// Set for `State`, `Create` and `Acl`.
    pub acl: Option<Vec<Acl<'static>>>,
    /// Set for `State`, `Create` and `Set`, unless the data is null.
    pub data: Option<Vec<u8>>,
}

/// The fields of an event that are not replicated.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Metadata {
    /// The transaction that created the node.
    pub czxid: i64,
    /// The transaction that last changed its set of children.
    pub pzxid: i64,
    /// The number of its children.
    pub children: u32,
    /// The number of its next sequential child.
    pub next_number: u32,
    /// For a `Create`, the number of the parent's next sequential child, or 0 if unknown.
    pub parent_next_number: u32,
    /// With `data=hash`, the SHA-256 of the data in hexadecimal, unless the data is null.
    pub sha256: Option<String>,
}

/// A decoded change event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DecodedChange {
    /// A change that the reader may see, or any deletion.
    Visible(Change, Metadata),
    /// The path of a new node that the reader may not read.
    Hidden(String),
    /// The path of an existing node that the reader may no longer read.
    Revoked(String),
}

#[derive(Deserialize)]
struct ChangeEventJson<'a> {
    #[serde(borrow, default)]
    zxid: Cow<'a, str>,
    #[serde(default)]
    time: i64,
    #[serde(borrow, default)]
    session: Cow<'a, str>,
    kind: Kind,
    #[serde(borrow)]
    path: Cow<'a, str>,
    #[serde(borrow, default)]
    mode: Cow<'a, str>,
    ttl: Option<i64>,
    stat: Option<Stat<'a>>,
    acl: Option<Vec<AclEntryJson<'a>>>,
    data: Option<String>,
    #[serde(borrow, default)]
    encoding: Cow<'a, str>,
    #[serde(rename = "parentCversion", default)]
    parent_cversion: i32,
    sha256: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Stat<'a> {
    #[serde(borrow, default)]
    mzxid: Cow<'a, str>,
    #[serde(default)]
    mtime: i64,
    #[serde(borrow, default)]
    ephemeral_owner: Cow<'a, str>,
    #[serde(borrow, default)]
    czxid: Cow<'a, str>,
    #[serde(borrow, default)]
    pzxid: Cow<'a, str>,
    #[serde(default)]
    cversion: i32,
    #[serde(default)]
    num_children: i32,
}

#[derive(Deserialize)]
pub(crate) struct AclEntryJson<'a> {
    #[serde(borrow)]
    scheme: Cow<'a, str>,
    #[serde(borrow)]
    id: Cow<'a, str>,
    #[serde(borrow)]
    permissions: Cow<'a, str>,
}

impl Change {
    /// Replaces the data with its SHA-256, as a stream of hashes has it.
    #[must_use]
    pub fn hashed(self) -> Change {
        let data = Some(data_hash(self.data.as_deref()).to_vec());
        Change { data, ..self }
    }

    /// Decodes the data of an event.
    ///
    /// # Errors
    /// The text is not a change event, or the reader may not read the node.
    pub fn read(text: &str) -> anyhow::Result<Change> {
        match DecodedChange::parse(text)? {
            DecodedChange::Visible(change, _) => Ok(change),
            DecodedChange::Hidden(path) | DecodedChange::Revoked(path) => {
                bail!("this user may not read {path}: authenticate as a user who may, or as super")
            }
        }
    }

    /// Like [`Change::read`], but logs a node that the reader may not read and returns `None`.
    ///
    /// # Errors
    /// The text is not a change event.
    pub fn visible(text: &str) -> anyhow::Result<Option<Change>> {
        match DecodedChange::parse(text)? {
            DecodedChange::Visible(change, _) => return Ok(Some(change)),
            DecodedChange::Hidden(path) | DecodedChange::Revoked(path) if is_reserved(&path) => {}
            DecodedChange::Hidden(path) | DecodedChange::Revoked(path) => {
                tracing::warn!(?path, "skipping an unreadable source node");
            }
        }
        Ok(None)
    }
}

impl DecodedChange {
    /// Returns the path of the node.
    pub fn path(&self) -> &str {
        match self {
            DecodedChange::Visible(Change { path, .. }, _)
            | DecodedChange::Hidden(path)
            | DecodedChange::Revoked(path) => path,
        }
    }

    /// Decodes the data of an event.
    ///
    /// # Errors
    /// The text is not a change event.
    pub fn parse(text: &str) -> anyhow::Result<DecodedChange> {
        let fields: ChangeEventJson<'_> =
            serde_json::from_str(text).with_context(|| format!("invalid change event: {text}"))?;
        let path = fields.path.into_owned();
        match (&fields.stat, fields.kind) {
            (None, Kind::Create | Kind::State) => return Ok(DecodedChange::Hidden(path)),
            (None, Kind::Set | Kind::Acl) => return Ok(DecodedChange::Revoked(path)),
            _ => {}
        }
        let stat = fields.stat.unwrap_or_default();
        let metadata = Metadata {
            czxid: number(&stat.czxid)?,
            pzxid: number(&stat.pzxid)?,
            children: u32::try_from(stat.num_children).unwrap_or(0),
            next_number: next_number(&zooid_client::Stat {
                cversion: stat.cversion,
                num_children: stat.num_children,
                ..zooid_client::Stat::default()
            }),
            parent_next_number: u32::try_from(fields.parent_cversion).unwrap_or(0),
            sha256: fields.sha256,
        };
        let (zxid, time, session) = match fields.kind {
            Kind::State => (number(&stat.mzxid)?, stat.mtime, stat.ephemeral_owner),
            _ => (number(&fields.zxid)?, fields.time, fields.session),
        };
        let mode = match &*fields.mode {
            "" => None,
            "persistent" => Some(NodeLifetime::Persistent),
            "ephemeral" => Some(NodeLifetime::Ephemeral),
            "container" => Some(NodeLifetime::Container),
            "ttl" => Some(NodeLifetime::Ttl(fields.ttl.context("a node has no ttl")?)),
            other => bail!("{path} has the unknown mode {other:?}"),
        };
        let data = match (&*fields.encoding, fields.data) {
            ("base64", Some(text)) => Some(STANDARD.decode(text).context("data is not base64")?),
            (_, data) => data.map(String::into_bytes),
        };
        let acl = fields.acl.map(|all| all.iter().map(entry).collect());
        let change = Change {
            zxid,
            time,
            session: number(&session)?,
            kind: fields.kind,
            mode,
            acl: acl.transpose()?,
            data,
            path,
        };
        Ok(DecodedChange::Visible(change, metadata))
    }
}

/// Parses an ID such as `0x1a`. An absent one is 0.
fn number(text: &str) -> anyhow::Result<i64> {
    if text.is_empty() {
        return Ok(0);
    }
    parse_id(text).with_context(|| format!("{text:?} is not an ID such as 0x1a"))
}

pub(crate) fn entry(entry: &AclEntryJson<'_>) -> anyhow::Result<Acl<'static>> {
    let mut bits = 0;
    for letter in entry.permissions.chars() {
        let known = perms::of(letter);
        bits |= known.with_context(|| format!("{letter:?} is not a permission"))?;
    }
    Ok(Acl::new(bits, &entry.scheme, &entry.id).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_read_as_the_server_writes_them() {
        let create = r#"{"id":"0x1a","zxid":"0x1a","time":5,"session":"0xf00000000000000a","kind":"create","path":"/a\"b",
            "mode":"ttl","ttl":700,"stat":{"czxid":"0x1a","mzxid":"0x1a","mtime":5,"ephemeralOwner":"0x0"},"parentCversion":1,
            "acl":[{"scheme":"world","id":"anyone","permissions":"cdrwa"}],"data":"/w==","encoding":"base64"}"#;
        let create = Change::read(create).expect("it is right");
        assert_eq!((create.zxid, create.kind), (26, Kind::Create));
        assert_eq!(create.session as u64, 0xf000_0000_0000_000a);
        assert_eq!(
            (&*create.path, create.mode),
            ("/a\"b", Some(NodeLifetime::Ttl(700)))
        );
        assert_eq!(create.acl, Some(zooid_client::acl::open().to_vec()));
        assert_eq!(create.data, Some(vec![0xff]));

        let set = r#"{"zxid":"0x1b","time":6,"session":"0x1","kind":"set","path":"/a","stat":{"version":1},"data":null}"#;
        let set = Change::read(set).expect("it is right");
        assert_eq!((set.kind, set.data, set.acl), (Kind::Set, None, None));

        let state = r#"{"kind":"state","path":"/a","mode":"ephemeral","acl":[],"data":"x","encoding":"utf-8",
            "stat":{"mzxid":"0x9","mtime":4,"ephemeralOwner":"0x7"}}"#;
        let state = Change::read(state).expect("it is right");
        assert_eq!((state.zxid, state.time, state.session), (9, 4, 7));
    }

    #[test]
    fn an_unreadable_node_is_an_error() {
        let hidden = r#"{"zxid":"0x1b","time":6,"kind":"create","path":"/secret"}"#;
        let error = Change::read(hidden).expect_err("nothing can be made of it");
        assert!(
            error.to_string().contains("may not read /secret"),
            "{error}"
        );
        assert_eq!(Change::visible(hidden).expect("it is one"), None);
        let gone = r#"{"zxid":"0x1b","time":6,"kind":"delete","path":"/secret"}"#;
        assert_eq!(
            Change::read(gone).expect("it needs no more").kind,
            Kind::Delete
        );
    }
}

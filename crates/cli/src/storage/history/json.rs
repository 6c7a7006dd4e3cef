//! Defines the JSON output of `log`, `show` and `diff`.

use std::borrow::Cow;

use serde::Serialize;
use zooid_history::{Node, NodeChange};
use zooid_model::api::Encoding;
use zooid_model::api::session_history::SessionClient;
use zooid_model::id::HexId;
use zooid_subtree::acl::format_entry;
use zooid_subtree::display::Time;
use zooid_tree::EphemeralType;

use super::patch::kind_name;

/// A transaction without its nodes.
#[derive(Serialize)]
pub(super) struct TransactionJson<'a> {
    pub(super) zxid: HexId,
    pub(super) time: Time,
    pub(super) session: HexId,
    pub(super) user: Option<&'a str>,
    pub(super) ip: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) client: Option<&'a SessionClient>,
    pub(super) operation: &'a str,
}

/// A gap in the history.
#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum GapJson {
    Missing { after: HexId, upto: HexId },
}

/// The change of one node.
#[derive(Serialize)]
pub(super) struct ChangeJson<'a> {
    path: &'a str,
    change: &'static str,
    before: Option<NodeJson<'a>>,
    after: Option<NodeJson<'a>>,
}

impl<'a> From<&'a NodeChange> for ChangeJson<'a> {
    fn from(change: &'a NodeChange) -> ChangeJson<'a> {
        ChangeJson {
            path: &change.path,
            change: kind_name(change.kind()),
            before: change.before.as_ref().map(Into::into),
            after: change.after.as_ref().map(Into::into),
        }
    }
}

/// A node at a point in time.
#[derive(Serialize)]
pub(super) struct NodeAtJson<'a> {
    pub(super) path: &'a str,
    pub(super) at: HexId,
    #[serde(flatten)]
    pub(super) node: NodeJson<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) children: Option<&'a [String]>,
}

/// The state of a node. Null data has no key.
#[derive(Serialize)]
pub(super) struct NodeJson<'a> {
    #[serde(flatten)]
    data: Option<DataJson<'a>>,
    #[serde(flatten)]
    lifetime: LifetimeJson,
    version: i32,
    acl: Vec<String>,
    acl_version: i32,
    created: Time,
    changed: Time,
    czxid: HexId,
    mzxid: HexId,
}

#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
enum DataJson<'a> {
    Text(Cow<'a, str>),
    Base64(Cow<'a, str>),
}

#[derive(Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum LifetimeJson {
    Persistent,
    Ephemeral { session: HexId },
    Container,
    Ttl { ttl_ms: i64 },
}

impl<'a> From<&'a Node> for NodeJson<'a> {
    fn from(node: &'a Node) -> NodeJson<'a> {
        let stat = &node.stat;
        NodeJson {
            data: node.data.as_ref().map(|data| match Encoding::encode(data) {
                (text, Encoding::Utf8) => DataJson::Text(text),
                (text, Encoding::Base64) => DataJson::Base64(text),
            }),
            lifetime: match node.owner_class() {
                EphemeralType::Void | EphemeralType::Illegal => LifetimeJson::Persistent,
                EphemeralType::Ephemeral(session) => LifetimeJson::Ephemeral {
                    session: HexId(session),
                },
                EphemeralType::Container => LifetimeJson::Container,
                EphemeralType::Ttl(ttl_ms) => LifetimeJson::Ttl { ttl_ms },
            },
            version: stat.version,
            acl: node.acl.iter().map(format_entry).collect(),
            acl_version: stat.aversion,
            created: Time(stat.ctime),
            changed: Time(stat.mtime),
            czxid: HexId(stat.czxid),
            mzxid: HexId(stat.mzxid),
        }
    }
}

//! The JSON lines of the log and snapshot dumps. Fields are in alphabetical order.

use std::borrow::Cow;

use serde::Serialize;
use zooid_model::api::Encoding;
use zooid_model::id::HexId;
use zooid_proto::records::Acl;

/// A transaction, or one operation of a multi. Each type of transaction has a subset of the fields.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct TxnLine<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) acl: Option<Vec<AclEntry>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) crc_error: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) cxid: Option<i32>,
    #[serde(flatten)]
    pub(super) data: Option<Data<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) digest: Option<HexId>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) ephemeral: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) error: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) offset: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) parent_cversion: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) parts: Option<Vec<TxnLine<'a>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) path: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) paths: Option<Option<Vec<Option<&'a str>>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) session: Option<HexId>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) time: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) timeout_ms: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) ttl_ms: Option<i64>,
    pub(super) r#type: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) zxid: Option<HexId>,
}

/// A node of a snapshot.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct NodeLine<'a> {
    /// Null if the snapshot does not have the ACL that the node refers to.
    pub(super) acl: Option<&'a [AclEntry]>,
    pub(super) aversion: i32,
    pub(super) bytes: usize,
    pub(super) ctime: String,
    pub(super) cversion: i32,
    pub(super) czxid: HexId,
    #[serde(flatten)]
    pub(super) data: Option<Data<'a>>,
    pub(super) ephemeral_owner: HexId,
    pub(super) mtime: String,
    pub(super) mzxid: HexId,
    pub(super) path: &'a str,
    pub(super) pzxid: HexId,
    pub(super) version: i32,
}

/// A session of a snapshot.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct SessionLine {
    pub(super) ephemerals: u64,
    pub(super) session: HexId,
    pub(super) timeout_ms: i32,
}

/// Node data: text if it is valid UTF-8, otherwise Base64 under another key.
#[derive(Serialize)]
pub(super) enum Data<'a> {
    #[serde(rename = "data")]
    Text(Option<Cow<'a, str>>),
    #[serde(rename = "dataBase64")]
    Base64(Cow<'a, str>),
}

impl Data<'_> {
    pub(super) fn new(data: Option<&[u8]>) -> Data<'_> {
        match data.map(Encoding::encode) {
            Some((text, Encoding::Base64)) => Data::Base64(text),
            text => Data::Text(text.map(|(text, _)| text)),
        }
    }
}

#[derive(Serialize)]
pub(super) struct AclEntry {
    id: Option<String>,
    perms: i32,
    scheme: Option<String>,
}

pub(super) fn acl_entries(acl: &[Acl<'_>]) -> Vec<AclEntry> {
    let entry = |acl: &Acl<'_>| AclEntry {
        id: acl.id.id.as_deref().map(str::to_owned),
        perms: acl.perms,
        scheme: acl.id.scheme.as_deref().map(str::to_owned),
    };
    acl.iter().map(entry).collect()
}

//! Types that several routes share.

use crate::id::HexId;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::io;
use utoipa::openapi::schema::SchemaType;
use utoipa::openapi::{ObjectBuilder, RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};
use zooid_proto::Jute as _;
use zooid_proto::records::{self, Acl, perms};

/// An error response (RFC 9457).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Problem {
    /// Always `about:blank`.
    #[serde(rename = "type")]
    pub type_uri: String,
    /// The reason phrase of the HTTP status.
    pub title: String,
    /// The HTTP status code.
    pub status: u16,
    /// What failed, and what to do next.
    pub detail: String,
    /// ZooKeeper's error name, such as `NoNode`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub code: Option<String>,
    /// ZooKeeper's error number, such as -101.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub number: Option<i32>,
    /// The operation of a multi that failed, counted from 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub operation: Option<usize>,
    /// Set for the errors without a `code` that a program may treat specially.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub cause: Option<ProblemCause>,
}

/// Distinguishes errors that share an HTTP status.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub enum ProblemCause {
    /// An administrator has blocked the caller, which says nothing about the node's ACL.
    Blocked,
    /// The cursor belongs to another history, such as one that a restore abandoned.
    Diverged,
}

/// The metadata of a znode.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Stat {
    /// The transaction that created the node.
    pub czxid: HexId,
    /// The transaction that last set its data.
    pub mzxid: HexId,
    /// Creation time, Unix milliseconds.
    pub ctime: i64,
    /// Modification time, Unix milliseconds.
    pub mtime: i64,
    /// The data version.
    pub version: i32,
    /// The version of the list of children.
    pub cversion: i32,
    /// The ACL version.
    pub aversion: i32,
    /// The session that owns an ephemeral node; otherwise `0x0`.
    pub ephemeral_owner: HexId,
    /// The data size in bytes.
    pub data_length: i32,
    /// The number of children.
    pub num_children: i32,
    /// The transaction that last created or deleted a child.
    pub pzxid: HexId,
}

impl From<&records::Stat> for Stat {
    fn from(stat: &records::Stat) -> Stat {
        Stat {
            czxid: HexId(stat.czxid),
            mzxid: HexId(stat.mzxid),
            ctime: stat.ctime,
            mtime: stat.mtime,
            version: stat.version,
            cversion: stat.cversion,
            aversion: stat.aversion,
            ephemeral_owner: HexId(stat.ephemeral_owner),
            data_length: stat.data_length,
            num_children: stat.num_children,
            pzxid: HexId(stat.pzxid),
        }
    }
}

/// How node data is written in a JSON string: as text, or as base64 if it is not valid UTF-8.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum Encoding {
    /// The string is the data.
    #[default]
    #[serde(rename = "utf-8")]
    Utf8,
    /// Standard base64 with padding.
    #[serde(rename = "base64")]
    Base64,
}

impl Encoding {
    /// Encodes node data: as text if it is valid UTF-8, otherwise as base64.
    pub fn encode(data: &[u8]) -> (Cow<'_, str>, Encoding) {
        match std::str::from_utf8(data) {
            Ok(text) => (text.into(), Encoding::Utf8),
            Err(_) => (BASE64.encode(data).into(), Encoding::Base64),
        }
    }

    /// Decodes a string in this encoding.
    pub fn decode(self, text: String) -> Result<Vec<u8>, base64::DecodeError> {
        match self {
            Encoding::Utf8 => Ok(text.into_bytes()),
            Encoding::Base64 => BASE64.decode(text),
        }
    }
}

/// One entry of an ACL.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[serde(expecting = "an ACL entry with \"scheme\", \"id\" and \"permissions\"")]
pub struct AclEntry {
    /// `world`, `digest`, `ip`, `sasl`, `x509` or `auth`.
    pub scheme: String,
    /// The identity in that scheme.
    pub id: String,
    /// Any of the letters for create, delete, read, write and admin.
    #[schema(pattern = "^[cdrwa]*$")]
    pub permissions: String,
}

impl From<&Acl<'_>> for AclEntry {
    fn from(acl: &Acl<'_>) -> AclEntry {
        AclEntry {
            scheme: acl.id.scheme().to_owned(),
            id: acl.id.name().to_owned(),
            permissions: perms::letters(acl.perms).collect(),
        }
    }
}

impl AclEntry {
    /// The protocol's form of this entry. Fails for an unknown permission letter.
    pub fn to_acl(&self) -> Result<Acl<'static>, String> {
        let mut bits = 0;
        for letter in self.permissions.chars() {
            let unknown = || format!("unknown permission {letter:?}: use c, d, r, w and a");
            bits |= perms::of(letter).ok_or_else(unknown)?;
        }
        Ok(Acl::new(bits, &self.scheme, &self.id).into_owned())
    }
}

/// Client-supplied JSON that a response passes through.
///
/// It is stored as text, because a [`Value`] can take a hundred times as much memory, and rounds numbers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RawJson(Box<str>);

impl From<&Value> for RawJson {
    fn from(value: &Value) -> RawJson {
        RawJson(value.to_string().into())
    }
}

impl From<&RawValue> for RawJson {
    fn from(value: &RawValue) -> RawJson {
        // These characters occur only between tokens, and would break a line of JSON.
        RawJson(value.get().replace(['\n', '\r', '\t'], " ").into())
    }
}

impl Serialize for RawJson {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let value: &RawValue = serde_json::from_str(&self.0).map_err(serde::ser::Error::custom)?;
        value.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for RawJson {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<RawJson, D::Error> {
        Value::deserialize(deserializer).map(|value| RawJson::from(&value))
    }
}

impl PartialSchema for RawJson {
    fn schema() -> RefOr<Schema> {
        let any = ObjectBuilder::new().schema_type(SchemaType::AnyValue);
        any.description(Some("Any JSON value.")).into()
    }
}

impl ToSchema for RawJson {}

/// The size of a value as JSON, for responses with a byte limit.
pub fn json_len(value: &impl Serialize) -> usize {
    struct ByteCounter(usize);

    impl io::Write for ByteCounter {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0 += bytes.len();
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    let mut counter = ByteCounter(0);
    serde_json::to_writer(&mut counter, value).expect("API types serialize to JSON");
    counter.0
}

/// Deserializes a key that is present as `Some`. With `#[serde(default)]`, this keeps `null` and absent apart.
pub(super) fn present<'de, T, D>(deserializer: D) -> Result<Option<T>, D::Error>
where
    T: Deserialize<'de>,
    D: Deserializer<'de>,
{
    T::deserialize(deserializer).map(Some)
}

/// For flags that are absent unless they are set.
pub(super) fn is_false(flag: &bool) -> bool {
    !flag
}

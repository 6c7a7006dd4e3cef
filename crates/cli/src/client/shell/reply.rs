//! The JSON objects that commands print with `--json`. Fields are in alphabetical order.

use std::collections::BTreeMap;

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Serialize;
use zooid_client::{Acl, CreateMode, Stat, WatchedEvent};
use zooid_model::api::Encoding;
use zooid_model::id::HexId;
use zooid_subtree::acl::format_entry;
use zooid_subtree::display::Time;
use zooid_subtree::export::Entry;

#[derive(Serialize)]
#[serde(untagged)]
#[rustfmt::skip]
pub(super) enum Reply<'a> {
    Path { path: &'a str },
    Created { created: &'a str },
    Deleted { deleted: &'a str },
    DeletedCount { deleted: u64 },
    Edited { path: &'a str, version: i32 },
    Descendants { below: i32, path: &'a str },
    Ephemerals { ephemerals: Vec<String> },
    Synced { synced: &'a str },
    Match { line: usize, path: &'a str, text: &'a str },
    TreeRow { bytes: u64, children_left_out: u64, depth: usize, ephemeral: bool, nodes: u64, path: &'a str },
    Copied { copied: u64, transactions: u64 },
    Moved { moved: u64, transactions: u64 },
    Imported {
        #[serde(skip_serializing_if = "Option::is_none")]
        deleted: Option<u64>,
        imported: u64,
        transactions: u64,
    },
    Planned { change: &'a str, path: &'a str },
    Difference { new: Option<Box<NodeReply<'a>>>, old: Option<Box<NodeReply<'a>>>, path: &'a str },
    Quota {
        limits: Option<BTreeMap<&'static str, Option<i64>>>,
        path: &'a str,
        #[serde(skip_serializing_if = "Option::is_none")]
        used: Option<QuotaUsage>,
    },
    Config { config: BTreeMap<String, String>, stat: StatReply },
    Identities { identities: Vec<Identity<'a>> },
    Event { event: String, path: &'a str, zxid: Option<HexId> },
    PrintWatches { printwatches: &'a str },
    History { command: &'a str, number: usize },
    Version { version: &'a str },
}

impl<'a> From<&'a WatchedEvent> for Reply<'a> {
    fn from(event: &'a WatchedEvent) -> Self {
        Reply::Event {
            event: event.kind.to_string(),
            path: &event.path,
            zxid: (event.zxid >= 0).then_some(HexId(event.zxid)),
        }
    }
}

#[derive(Serialize)]
pub(super) struct QuotaUsage {
    pub(super) bytes: i64,
    pub(super) count: i64,
}

#[derive(Serialize)]
pub(super) struct Identity<'a> {
    pub(super) scheme: &'a str,
    pub(super) user: &'a str,
}

/// The parts of a node that a command shows.
#[derive(Default, Serialize)]
pub(super) struct NodeReply<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    acl: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    base64: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    container: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    ephemeral: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    path: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stat: Option<StatReply>,
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_ms: Option<u64>,
}

impl<'a> NodeReply<'a> {
    pub(super) fn new(path: &'a str, stat: Option<&Stat>) -> Self {
        NodeReply {
            path: Some(path),
            stat: stat.map(StatReply::from),
            ..NodeReply::default()
        }
    }

    pub(super) fn acl(mut self, acl: &[Acl<'_>]) -> Self {
        self.acl = Some(acl.iter().map(format_entry).collect());
        self
    }

    pub(super) fn type_of(self, entry: &Entry) -> Self {
        NodeReply {
            container: entry.mode == Some(CreateMode::Container),
            ephemeral: entry.is_ephemeral(),
            ttl_ms: entry.ttl_ms(),
            ..self
        }
    }

    /// Sets `text` for UTF-8 data, `base64` for other data, and neither for null.
    pub(super) fn data(mut self, data: Option<&'a [u8]>, force_base64: bool) -> Self {
        match data.map(Encoding::encode) {
            Some((text, Encoding::Base64)) => self.base64 = Some(text.into()),
            Some((text, Encoding::Utf8)) if !force_base64 => self.text = Some(text),
            _ => self.base64 = data.map(|data| STANDARD.encode(data)),
        }
        self
    }
}

#[derive(Serialize)]
pub(super) struct StatReply {
    acl_version: i32,
    bytes: i32,
    changed: Time,
    child_version: i32,
    children: i32,
    created: Time,
    czxid: HexId,
    mzxid: HexId,
    pzxid: HexId,
    #[serde(skip_serializing_if = "Option::is_none")]
    session: Option<HexId>,
    version: i32,
}

impl From<&Stat> for StatReply {
    fn from(stat: &Stat) -> Self {
        StatReply {
            acl_version: stat.aversion,
            bytes: stat.data_length,
            changed: Time(stat.mtime),
            child_version: stat.cversion,
            children: stat.num_children,
            created: Time(stat.ctime),
            czxid: HexId(stat.czxid),
            mzxid: HexId(stat.mzxid),
            pzxid: HexId(stat.pzxid),
            session: (stat.ephemeral_owner != 0).then_some(HexId(stat.ephemeral_owner)),
            version: stat.version,
        }
    }
}

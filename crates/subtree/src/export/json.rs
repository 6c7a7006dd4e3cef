//! The JSON export format: one object per node, each after its parent, and a closing object.

use std::collections::VecDeque;
use std::fmt;
use std::io::Read;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::de::value::MapAccessDeserializer;
use serde::de::{Error as _, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use zooid_client::{Acl, CreateMode};
use zooid_model::api::Encoding;
use zooid_proto::path::validate;

use super::entry::{Entry, FORMAT, Markers};
use super::json_values::JsonValues;
use crate::acl;
use crate::display::json_line;
use crate::path::{absolute, relative};

/// One node. The fields are in alphabetical order, which is their order in a file.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Record {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    acl: Option<Vec<String>>,
    #[serde(default, deserialize_with = "present")]
    #[serde(skip_serializing_if = "Option::is_none")]
    base64: Option<Option<String>>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    container: bool,
    /// Only in the closing object, which has no other key.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    end: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    ephemeral: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    format: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    next_sequence: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    path: Option<String>,
    /// Printed by `get --json -s`. Only the server can set it.
    #[serde(default, rename = "stat", skip_serializing)]
    _stat: IgnoredAny,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    subtree_acl: Option<Vec<String>>,
    #[serde(default, deserialize_with = "present")]
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<Option<String>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    ttl_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    untyped: bool,
}

/// The last line of a complete export.
pub(crate) const CLOSING_LINE: &str = r#"{"end":true}"#;

/// Distinguishes `null` from an absent key.
fn present<'de, D: Deserializer<'de>>(input: D) -> Result<Option<Option<String>>, D::Error> {
    Option::deserialize(input).map(Some)
}

impl Record {
    /// Returns the entry with an absolute path.
    fn into_entry(self) -> Result<Entry, String> {
        let path = self.path.expect("only the closing object has no path");
        validate(&path).map_err(|error| format!("invalid path {path:?}: {error}"))?;
        let invalid = |reason: String| format!("{path}: {reason}");
        let data = match (self.text, self.base64) {
            (None, None) => None,
            (Some(Some(_)), Some(Some(_))) => {
                return Err(invalid(r#"give either "text" or "base64""#.into()));
            }
            (Some(Some(text)), _) => Some(Some(text.into_bytes())),
            (_, Some(Some(text))) => match STANDARD.decode(text) {
                Ok(data) => Some(Some(data)),
                Err(error) => return Err(invalid(format!(r#""base64": {error}"#))),
            },
            _ => Some(None),
        };
        let parse = |key: &str, entries: Option<Vec<String>>| match entries {
            Some(entries) if entries.is_empty() => Err(invalid(format!(r#""{key}" is empty"#))),
            entries => entries
                .as_deref()
                .map(acl::parse_entries)
                .transpose()
                .map_err(invalid),
        };
        let mut entry = Entry {
            acl: parse("acl", self.acl)?,
            subtree_acl: parse("subtree_acl", self.subtree_acl)?,
            data,
            next_sequence: self.next_sequence,
            ..Entry::default()
        };
        let modes = [
            self.ephemeral.then_some(CreateMode::Ephemeral),
            self.container.then_some(CreateMode::Container),
            self.ttl_ms
                .map(|ms| CreateMode::Ttl(Duration::from_millis(ms))),
        ];
        for mode in modes.into_iter().flatten() {
            entry.set_mode(mode).map_err(invalid)?;
        }
        Ok(Entry { path, ..entry })
    }
}

/// Formats an entry of the subtree at `root` as one line, without a newline.
pub(crate) fn format(entry: &Entry, root: &str) -> String {
    let format = |acl: &Vec<Acl<'_>>| acl.iter().map(acl::format_entry).collect();
    let is_root = entry.path.is_empty();
    let mut record = Record {
        acl: entry.acl.as_ref().map(format),
        container: entry.mode == Some(CreateMode::Container),
        ephemeral: entry.is_ephemeral(),
        format: is_root.then_some(FORMAT),
        next_sequence: entry.next_sequence,
        path: Some(absolute(root, &entry.path)),
        subtree_acl: entry.subtree_acl.as_ref().map(format),
        ttl_ms: entry.ttl_ms(),
        untyped: is_root && entry.mode.is_none(),
        ..Record::default()
    };
    match &entry.data {
        None => {}
        Some(None) => record.text = Some(None),
        Some(Some(data)) => match Encoding::encode(data) {
            (text, Encoding::Utf8) => record.text = Some(Some(text.into())),
            (text, Encoding::Base64) => record.base64 = Some(Some(text.into())),
        },
    }
    json_line(&record)
}

/// A top-level value: one record, or an array of records.
struct Records(Vec<Record>);

impl<'de> Deserialize<'de> for Records {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Records, D::Error> {
        input.deserialize_any(RecordsVisitor)
    }
}

struct RecordsVisitor;

impl<'de> Visitor<'de> for RecordsVisitor {
    type Value = Records;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object for each node")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Records, A::Error> {
        match Record::deserialize(MapAccessDeserializer::new(map))? {
            record if record.path.is_some() != record.end => Ok(Records(vec![record])),
            Record { end: false, .. } => Err(A::Error::missing_field("path")),
            _ => Err(A::Error::custom("`end` needs an object of its own")),
        }
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Records, A::Error> {
        let mut all = Vec::new();
        while let Some(Records(records)) = seq.next_element()? {
            all.extend(records);
        }
        Ok(Records(all))
    }
}

/// Streams the entries of a UTF-8 file. The first node is the root of the subtree.
pub(super) struct JsonReader<R: Read> {
    values: JsonValues<R>,
    pending: VecDeque<Record>,
    pub(super) root: Option<String>,
    pub(super) markers: Markers,
}

impl<R: Read> JsonReader<R> {
    pub(super) fn new(inner: R) -> JsonReader<R> {
        JsonReader {
            values: JsonValues::new(inner),
            pending: VecDeque::new(),
            root: None,
            markers: Markers::default(),
        }
    }

    pub(super) fn next(&mut self) -> Result<Option<Entry>, String> {
        let record = loop {
            match self.pending.pop_front() {
                Some(Record { end: true, .. }) => {
                    self.markers.is_closed = true;
                    continue;
                }
                Some(record) => break record,
                None => {}
            }
            let values: Vec<Records> = self.values.next()?;
            if values.is_empty() {
                return Ok(None);
            }
            self.pending.extend(values.into_iter().flat_map(|it| it.0));
        };
        if let Some(format) = record.format {
            // Of two concatenated exports, the second needs its own closing object.
            self.markers = Markers {
                is_untyped: record.untyped,
                ..Markers::default()
            };
            self.markers.announce(format)?;
        }
        let mut entry = record.into_entry()?;
        let root = self.root.get_or_insert_with(|| entry.path.clone());
        let Some(path) = relative(&entry.path, root) else {
            return Err(format!(
                "{} is not below the first node, {root}: list parents first, and use one file per subtree",
                entry.path
            ));
        };
        entry.path = path.to_owned();
        Ok(Some(entry))
    }
}

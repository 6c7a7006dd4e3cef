//! Encodes and decodes messages. `docs/reference/link-kafka.md` describes the format.

use std::io::{Cursor, Write as _};

use anyhow::{Context as _, bail};
use bytes::Bytes;
use rdkafka::message::{BorrowedMessage, Headers as _, Message as _};
use serde::{Deserialize, Serialize};
use zooid_client::{Acl, perms};
use zooid_link::location::SourceLocation;
use zooid_link::{Change, Kind, NodeLifetime, Rules};
use zooid_model::id::{HexId, parse_id};

/// The format version. A reader rejects any other.
const SCHEMA: &str = "1";
/// It cannot be a path.
const CHECKPOINT_KEY: &[u8] = b"@mark";

/// The header of a batch, and the lengths, offset and timestamp of one message.
const BATCH_FRAMING_BYTES: usize = 100;
/// The lengths of a header's name and value.
const HEADER_FRAMING_BYTES: usize = 6;

/// The header with the sequence counter of the node's parent.
pub(crate) const PARENT_COUNTER: &str = "parentCounter";

/// The most common ACL, which is recognised without parsing.
const OPEN: &str = r#"[{"id":"anyone","permissions":"cdrwa","scheme":"world"}]"#;

/// The position of a change: its transaction, and its index within it.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position {
    pub(crate) zxid: i64,
    pub(crate) index: u32,
}

/// A message that marks a partition as complete up to a zxid. Its kind is `mark`.
#[derive(Debug, Default, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Checkpoint {
    /// The ID of the source.
    pub(crate) ensemble: String,
    /// All changes up to this zxid precede the checkpoint.
    #[serde(rename = "place", with = "hex")]
    pub(crate) zxid: i64,
    /// The ID of the last complete tree, which is its Unix time in ms, or 0 while a tree is being written.
    pub(crate) tree: i64,
    /// The subtrees that the topic holds.
    pub(crate) prefixes: Vec<String>,
    /// The number of partitions in use. Those added later stay empty, so that no path changes partition.
    pub(crate) partitions: i32,
    /// Set if changes after `place` also precede the checkpoint.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) ahead: bool,
    /// The Unix time in ms up to which the source's changes are included.
    pub(crate) time: i64,
    /// Set if the producer has shut down, so that another one can start at once.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) end: bool,
    /// The sessions of links that write to the source, with their origins.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) links: Vec<(i64, String)>,
    /// The producer numbers its messages in each partition consecutively, and this is the number of
    /// this one. Unlike offsets, these numbers survive a copy to another cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) index: Option<u64>,
    /// The number of source nodes that the producer may not read.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) unreadable: u64,
    /// The servers of the source. A stored record can omit them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) source: Option<SourceLocation>,
    /// The zxid that the topic had reached when the source was last rolled back. A consumer that is not past it may have
    /// changes that the source has lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) abandoned: Option<HexId>,
    /// The subtree ACLs of the topic's subtrees, as of `place` or later.
    #[serde(
        default,
        rename = "subtreeAcls",
        skip_serializing_if = "Rules::is_empty"
    )]
    pub(crate) rules: Rules,
    /// Whether the messages since the start of the tree have the header [`PARENT_COUNTER`].
    #[serde(
        default,
        rename = "counters",
        skip_serializing_if = "std::ops::Not::not"
    )]
    pub(crate) has_counters: bool,
}

/// The rules of a checkpoint whose producer may not list them. No topic holds that path.
pub(crate) fn unknown_rules() -> Rules {
    Rules([(zooid_proto::reserved::POLICY.to_owned(), None)].into())
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// The attributes that each message repeats, although a change does not include them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NodeAttributes {
    pub(crate) mode: NodeLifetime,
    /// The owner of an ephemeral node, or 0.
    pub(crate) owner: i64,
    /// The ACL as JSON.
    pub(crate) acl: Bytes,
}

/// A decoded message.
#[derive(Debug)]
pub(crate) enum Message {
    Checkpoint(Checkpoint),
    Change(ChangeMessage),
}

/// A decoded change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ChangeMessage {
    pub(crate) position: Position,
    /// Set for the nodes and tombstones of a full tree.
    pub(crate) is_state: bool,
    /// The source, followed by the ensembles that the change passed through before.
    pub(crate) origins: Vec<String>,
    /// The number of the parent's next sequential child, or 0 if the message does not tell.
    pub(crate) parent_counter: u32,
    pub(crate) change: Change,
}

/// An encoded message.
pub(crate) struct Record {
    pub(crate) key: Bytes,
    /// `None` for a tombstone.
    pub(crate) value: Option<Bytes>,
    pub(crate) headers: Vec<(&'static str, Bytes)>,
    /// The Unix time in ms, or `None` for the time of writing.
    pub(crate) timestamp: Option<i64>,
}

impl Record {
    /// Returns an upper bound of the size of a batch with only this message.
    pub(crate) fn batch_size(&self) -> usize {
        let headers = self.headers.iter();
        let headers = headers.map(|(name, value)| name.len() + value.len() + HEADER_FRAMING_BYTES);
        let value = self.value.as_ref().map_or(0, Bytes::len);
        BATCH_FRAMING_BYTES + self.key.len() + value + headers.sum::<usize>()
    }
}

impl Checkpoint {
    /// Encodes the checkpoint.
    pub(crate) fn record(&self) -> anyhow::Result<Record> {
        Ok(Record {
            key: Bytes::from_static(CHECKPOINT_KEY),
            value: Some(serde_json::to_vec(self)?.into()),
            headers: vec![
                ("schema", text(SCHEMA)),
                ("kind", text("mark")),
                ("zxid", number(self.zxid)),
            ],
            timestamp: None,
        })
    }
}

/// Encodes a change. `attributes` is `None` only if the node has been deleted since.
pub(crate) fn record(
    change: Change,
    index: u32,
    attributes: Option<&NodeAttributes>,
    origins: &(Bytes, Option<Bytes>),
) -> Record {
    let is_gone = change.kind == Kind::Delete;
    let mut headers = Vec::with_capacity(13);
    let mut put = |name: &'static str, value: Bytes| headers.push((name, value));
    put("schema", Bytes::from_static(SCHEMA.as_bytes()));
    put("kind", Bytes::from_static(name(change.kind).as_bytes()));
    put("zxid", number(change.zxid));
    put("index", text(index));
    put("time", text(change.time));
    if change.session != 0 {
        put("session", number(change.session));
    }
    put("ensemble", origins.0.clone());
    if let Some(origins) = &origins.1 {
        put("origins", origins.clone());
    }
    if let Some(attributes) = attributes.filter(|_| !is_gone) {
        let mode = match attributes.mode {
            NodeLifetime::Persistent => "persistent",
            NodeLifetime::Ephemeral => "ephemeral",
            NodeLifetime::Container => "container",
            NodeLifetime::Ttl(_) => "ttl",
        };
        put("mode", Bytes::from_static(mode.as_bytes()));
        if let NodeLifetime::Ttl(ms) = attributes.mode {
            put("ttl", text(ms));
        }
        if attributes.owner != 0 {
            put("owner", number(attributes.owner));
        }
        put("acl", attributes.acl.clone());
    }
    if change.data.is_none() && !is_gone {
        put("null", Bytes::from_static(b"true"));
    }
    Record {
        key: change.path.into(),
        value: (!is_gone).then(|| change.data.unwrap_or_default().into()),
        headers,
        // The nodes of a tree get the current time, because Kafka rolls a segment where timestamps jump.
        timestamp: (change.kind != Kind::State && change.time > 0).then_some(change.time),
    }
}

/// Encodes the tombstone of a node that a new tree does not have.
pub(crate) fn encode_tombstone(path: &str, ensemble: &Bytes) -> Record {
    Record {
        key: text(path),
        value: None,
        headers: vec![
            ("schema", text(SCHEMA)),
            ("kind", text("state")),
            ("zxid", number(0)),
            ("ensemble", ensemble.clone()),
        ],
        timestamp: None,
    }
}

/// Decodes a message. Returns `None` for an unknown kind.
pub(crate) fn read(record: &BorrowedMessage<'_>) -> anyhow::Result<Option<Message>> {
    let place = || {
        format!(
            "message {} of partition {} of {} was not written by zooid-kafka",
            record.offset(),
            record.partition(),
            record.topic()
        )
    };
    let headers = record.headers().into_iter().flat_map(|all| all.iter());
    let headers: Vec<_> = headers.filter_map(|it| Some((it.key, it.value?))).collect();
    read_parts(record.key(), record.payload(), &headers).with_context(place)
}

fn read_parts(
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: &[(&str, impl AsRef<[u8]>)],
) -> anyhow::Result<Option<Message>> {
    let header = |name: &str| {
        let found = headers.iter().find(|(key, _)| *key == name);
        found.and_then(|(_, value)| std::str::from_utf8(value.as_ref()).ok())
    };
    let schema = header("schema").context("it has no schema header")?;
    if schema != SCHEMA {
        bail!("it has schema {schema}, and this version knows {SCHEMA}: update zooid-kafka");
    }
    let key = key.context("it has no key")?;
    if key == CHECKPOINT_KEY {
        let value = value.map(serde_json::from_slice);
        return Ok(Some(Message::Checkpoint(
            value.context("a checkpoint message has no value")??,
        )));
    }
    let int = |name: &str| {
        let text = header(name).unwrap_or("0");
        parse_id(text)
            .or_else(|| text.parse().ok())
            .with_context(|| format!("{name} is {text:?}"))
    };
    let kind_name = header("kind").context("it has no kind header")?;
    let Some(kind) = KINDS.iter().find(|(name, _)| *name == kind_name) else {
        return Ok(None);
    };
    let is_state = kind.1 == Kind::State;
    let mode = match header("mode") {
        None => None,
        Some("persistent") => Some(NodeLifetime::Persistent),
        Some("ephemeral") => Some(NodeLifetime::Ephemeral),
        Some("container") => Some(NodeLifetime::Container),
        Some("ttl") => Some(NodeLifetime::Ttl(int("ttl")?)),
        Some(other) => bail!("its mode is {other:?}"),
    };
    let ensemble = header("ensemble").into_iter();
    let before = header("origins").unwrap_or_default().split(',');
    let origins = ensemble.chain(before.filter(|origin| !origin.is_empty()));
    let owner = int("owner")?;
    let zxid = int("zxid")?;
    let change = Change {
        zxid,
        time: int("time")?,
        session: if owner != 0 { owner } else { int("session")? },
        kind: if value.is_some() {
            kind.1
        } else {
            Kind::Delete
        },
        path: std::str::from_utf8(key)
            .context("its key is not a path")?
            .to_owned(),
        mode,
        acl: header("acl").map(acl_from).transpose()?,
        data: value
            .filter(|_| header("null").is_none())
            .map(<[u8]>::to_vec),
    };
    Ok(Some(Message::Change(ChangeMessage {
        position: Position {
            zxid: if is_state { 0 } else { zxid },
            index: u32::try_from(int("index")?)?,
        },
        is_state,
        origins: origins.map(str::to_owned).collect(),
        parent_counter: header(PARENT_COUNTER).map_or(Ok(0), str::parse)?,
        change,
    })))
}

const KINDS: [(&str, Kind); 5] = [
    ("state", Kind::State),
    ("create", Kind::Create),
    ("set", Kind::Set),
    ("delete", Kind::Delete),
    ("acl", Kind::Acl),
];

fn name(kind: Kind) -> &'static str {
    let found = KINDS.iter().find(|(_, known)| *known == kind);
    found.map_or("", |(name, _)| name)
}

fn text(value: impl ToString) -> Bytes {
    // Spare capacity would cost a second allocation.
    Bytes::from(value.to_string().into_bytes().into_boxed_slice())
}

fn number(value: i64) -> Bytes {
    let mut text = Cursor::new([0; 18]);
    write!(text, "{value:#x}").expect("16 digits are the most");
    Bytes::copy_from_slice(&text.get_ref()[..text.position() as usize])
}

/// Formats an ACL as the change stream does.
pub(crate) fn acl_text(acl: &[Acl<'_>]) -> Bytes {
    // The keys are in alphabetical order, as in `OPEN`.
    #[derive(Serialize)]
    struct Entry<'a> {
        id: &'a str,
        permissions: String,
        scheme: &'a str,
    }
    let entries = acl.iter().map(|entry| Entry {
        id: entry.id.name(),
        permissions: perms::letters(entry.perms).collect(),
        scheme: entry.id.scheme(),
    });
    text(serde_json::to_string(&entries.collect::<Vec<_>>()).expect("an ACL serializes to JSON"))
}

/// Parses an ACL with the decoder of the change stream.
fn acl_from(text: &str) -> anyhow::Result<Vec<Acl<'static>>> {
    if text == OPEN {
        return Ok(zooid_client::acl::open().to_vec());
    }
    let change = format!("{{\"kind\":\"acl\",\"path\":\"/\",\"stat\":{{}},\"acl\":{text}}}");
    Change::read(&change)?.acl.context("an ACL is missing")
}

/// Serializes a zxid as `"0x1a"`.
mod hex {
    use serde::{Deserialize as _, Deserializer, Serialize as _, Serializer};
    use zooid_model::id::HexId;

    pub(super) fn serialize<S: Serializer>(value: &i64, serializer: S) -> Result<S::Ok, S::Error> {
        HexId(*value).serialize(serializer)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<i64, D::Error> {
        HexId::deserialize(deserializer).map(|id| id.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(kind: Kind, data: Option<&[u8]>) -> Change {
        Change {
            zxid: 26,
            time: 5,
            session: 7,
            kind,
            path: "/a/é".to_owned(),
            mode: Some(NodeLifetime::Ttl(700)),
            acl: Some(zooid_client::acl::open().to_vec()),
            data: data.map(<[u8]>::to_vec),
        }
    }

    fn attributes(change: &Change) -> NodeAttributes {
        NodeAttributes {
            mode: change.mode.expect("it has one"),
            owner: 0,
            acl: acl_text(change.acl.as_deref().unwrap_or_default()),
        }
    }

    fn back(record: &Record) -> ChangeMessage {
        let read = read_parts(Some(&record.key), record.value.as_deref(), &record.headers);
        match read.expect("it is right") {
            Some(Message::Change(kind_name)) => kind_name,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_change_round_trips() {
        let origins = (text("e1"), Some(text("e2,e3")));
        for (kind, data) in [
            (Kind::Create, Some(&b"\xff"[..])),
            (Kind::Set, Some(b"")),
            (Kind::Set, None),
            (Kind::Acl, Some(b"x")),
        ] {
            let change = change(kind, data);
            let record = record(change.clone(), 3, Some(&attributes(&change)), &origins);
            let kind_name = back(&record);
            assert_eq!(kind_name.change, change);
            assert_eq!(kind_name.position, Position { zxid: 26, index: 3 });
            assert_eq!(
                (kind_name.is_state, kind_name.origins.join(" ")),
                (false, "e1 e2 e3".to_owned())
            );
        }
    }

    #[test]
    fn the_open_acl_is_known_by_its_text() {
        assert_eq!(acl_text(&zooid_client::acl::open()), OPEN);
        let read = zooid_client::acl::read().to_vec();
        let text = acl_text(&read);
        assert_eq!(acl_from(str::from_utf8(&text).unwrap()).unwrap(), read);
    }

    #[test]
    fn checkpoints_of_schema_1_round_trip_with_and_without_optional_keys() {
        let required = r#"{"ensemble":"5f0c","place":"0x1a","tree":7,"prefixes":["/app"],"partitions":3,"time":9"#;
        for optional in ["}", r#","index":12,"unreadable":2}"#] {
            let text = format!("{required}{optional}");
            let checkpoint: Checkpoint = serde_json::from_str(&text).unwrap();
            assert_eq!(checkpoint.zxid, 26);
            assert_eq!(serde_json::to_string(&checkpoint).unwrap(), text);
        }
    }

    #[test]
    fn a_deleted_node_is_a_tombstone() {
        let record = record(change(Kind::Delete, None), 1, None, &(text("e"), None));
        assert!(record.value.is_none());
        assert_eq!(back(&record).change.kind, Kind::Delete);
        let kind_name = back(&encode_tombstone("/a", &text("e")));
        assert_eq!(
            (kind_name.is_state, kind_name.change.kind),
            (true, Kind::Delete)
        );
    }

    #[test]
    fn an_ephemeral_node_decodes_with_its_owner() {
        let change = change(Kind::Set, None);
        let attributes = NodeAttributes {
            mode: NodeLifetime::Ephemeral,
            owner: 9,
            ..attributes(&change)
        };
        let kind_name = back(&record(change, 1, Some(&attributes), &(text("e"), None)));
        assert_eq!(
            (kind_name.change.session, kind_name.change.mode),
            (9, Some(NodeLifetime::Ephemeral))
        );
    }

    #[test]
    fn a_later_schema_is_refused() {
        let mut record = encode_tombstone("/a", &text("e"));
        record.headers[0].1 = text(2);
        let error =
            read_parts(Some(&record.key), None, &record.headers).expect_err("it is unknown");
        assert!(error.to_string().contains("update zooid-kafka"), "{error}");
    }
}

//! Groups consecutive transactions into a page, and encodes its events once for all readers.

use super::acl_index::{AclIndex, Change};
use super::cursor::{Cursor, StampedCursor};
use super::encode::Encode as _;
use bytes::Bytes;
use sha2::{Digest as _, Sha256};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use zooid_history::{EffectKind, NodeMode, parts};
use zooid_model::api::changes::ChangeKind;
use zooid_node::LogAppend;
use zooid_node::acl::masked;
use zooid_proto::records::{Acl, Stat, perms};
use zooid_proto::txn::LogEntry;
use zooid_tree::owner::MAX_TTL_MS;

/// The bytes of transactions in a page, unless one transaction is larger.
pub(super) const PAGE_BYTES: usize = 64 << 10;

/// A page ends with the transaction that brings its previous values and ancestor ACLs to this size. Their size does not
/// depend on that of the transactions.
const MAX_CONTEXT_BYTES: usize = 1 << 20;

/// The memory of a change, excluding its transaction.
const CHANGE_BYTES: usize = 200;

/// The size of a `set` event, excluding its path and data.
const EVENT_BYTES: usize = 270;

/// The form in which events carry node data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DataMode {
    Full,
    Hash,
    None,
}

/// How much of a change a reader may see.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ChangeVisibility {
    /// Everything, including the password hashes in ACLs.
    All,
    /// What `getData` and `getACL` return to a client with READ permission.
    Node,
    /// Only the name, as `getChildren` returns it.
    Name,
}

/// The number of distinct encodings of a page.
const ENCODINGS: usize = 7;

fn encoding_index(data: DataMode, disclosure: ChangeVisibility) -> usize {
    match disclosure {
        ChangeVisibility::Name => ENCODINGS - 1,
        disclosure => data as usize * 2 + usize::from(disclosure == ChangeVisibility::All),
    }
}

#[derive(Debug)]
pub(super) struct ChangePage {
    /// The zxid that precedes it.
    after: i64,
    /// Its last transaction.
    pub(super) upto: i64,
    pub(super) changes: Vec<Change>,
    /// Whether everyone may see all of its changes.
    pub(super) is_open: bool,
    transactions: Vec<LogAppend>,
    /// Without and with the time in each cursor.
    forms: [[OnceLock<EncodedPage>; ENCODINGS]; 2],
    bytes: AtomicUsize,
    /// The total memory of the ring's pages.
    used_bytes: Arc<AtomicUsize>,
}

/// The changes of a page as server-sent events, and the end offset of each.
#[derive(Debug)]
pub(super) struct EncodedPage {
    pub(super) bytes: Bytes,
    ends: Vec<usize>,
}

impl EncodedPage {
    /// The event of a change.
    pub(super) fn event(&self, index: usize) -> &[u8] {
        let start = index.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.bytes[start..self.ends[index]]
    }
}

impl ChangePage {
    /// Moves at least one transaction from `pending` into a page, and applies it to the index.
    pub(super) fn new(
        after: i64,
        pending: &mut VecDeque<LogAppend>,
        index: &mut AclIndex,
        used_bytes: &Arc<AtomicUsize>,
    ) -> anyhow::Result<ChangePage> {
        let (mut transactions, mut changes) = (Vec::with_capacity(pending.len()), Vec::new());
        let (mut bytes, mut context) = (0, 0);
        while context < MAX_CONTEXT_BYTES
            && let Some(append) = pending.pop_front()
        {
            let first = changes.len();
            index.apply(&LogEntry::decode(&append.payload)?, &mut changes);
            context += changes[first..].iter().map(context_bytes).sum::<usize>();
            bytes += append.payload.len();
            transactions.push(append);
        }
        let is_open = |change: &Change| change.node.is_none() && change.ancestors.is_empty();
        bytes += context + changes.len() * CHANGE_BYTES;
        used_bytes.fetch_add(bytes, Ordering::Relaxed);
        Ok(ChangePage {
            after,
            upto: transactions.last().map_or(0, |last| last.zxid),
            is_open: changes.iter().all(is_open),
            changes,
            transactions,
            forms: Default::default(),
            bytes: AtomicUsize::new(bytes),
            used_bytes: used_bytes.clone(),
        })
    }

    /// Whether the page spans a cursor's zxid without containing it, which proves that the cursor is from another
    /// history.
    pub(super) fn bypasses(&self, cursor: Cursor) -> bool {
        let find = || {
            self.transactions
                .binary_search_by_key(&cursor.zxid, |one| one.zxid)
        };
        cursor.is_between(self.after, self.upto) && find().is_err()
    }

    /// Returns the time of one of its transactions.
    pub(super) fn time_of(&self, zxid: i64) -> Option<i64> {
        let index = self
            .transactions
            .binary_search_by_key(&zxid, |one| one.zxid)
            .ok()?;
        zooid_backup::payload_time(&self.transactions[index].payload)
    }

    pub(super) fn text(
        &self,
        data: DataMode,
        disclosure: ChangeVisibility,
        has_stamps: bool,
    ) -> &EncodedPage {
        self.forms[usize::from(has_stamps)][encoding_index(data, disclosure)].get_or_init(|| {
            let text = self.write(data, disclosure, has_stamps);
            let bytes = text.bytes.len() + text.ends.len() * size_of::<usize>();
            self.bytes.fetch_add(bytes, Ordering::Relaxed);
            self.used_bytes.fetch_add(bytes, Ordering::Relaxed);
            text
        })
    }

    fn write(&self, data: DataMode, disclosure: ChangeVisibility, has_stamps: bool) -> EncodedPage {
        let payloads = self.transactions.iter().map(|append| append.payload.len());
        let payloads = payloads.sum::<usize>();
        // Reserve up front to avoid repeated reallocation.
        let mut text = Vec::with_capacity(match (data, disclosure) {
            (DataMode::Full, ChangeVisibility::All | ChangeVisibility::Node) => {
                payloads + self.changes.len() * EVENT_BYTES
            }
            _ => self.changes.len() * EVENT_BYTES,
        });
        let mut ends = Vec::with_capacity(self.changes.len());
        let mut changes = self.changes.iter().peekable();
        for append in &self.transactions {
            let is_its = |change: &&Change| change.cursor.zxid == append.zxid;
            if !changes.peek().is_some_and(is_its) {
                continue;
            }
            let entry = LogEntry::decode(&append.payload).expect("the payload was decoded before");
            while let Some(change) = changes.next_if(is_its) {
                event(&mut text, &entry, change, data, disclosure, has_stamps);
                ends.push(text.len());
            }
        }
        EncodedPage {
            bytes: text.into(),
            ends,
        }
    }
}

fn context_bytes(change: &Change) -> usize {
    let before = change.before.as_ref().and_then(|node| node.data.as_deref());
    before.map_or(0, <[u8]>::len) + size_of_val(change.ancestors.as_slice())
}

impl Drop for ChangePage {
    fn drop(&mut self) {
        let bytes = *self.bytes.get_mut();
        self.used_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }
}

/// Encodes a change. The event depends on the log alone, so every member sends the same bytes.
fn event(
    to: &mut Vec<u8>,
    entry: &LogEntry<'_>,
    change: &Change,
    data: DataMode,
    disclosure: ChangeVisibility,
    has_stamp: bool,
) {
    let header = &entry.header;
    let (zxid, time) = (header.zxid, header.time_ms);
    let txn = &parts(&entry.txn)[change.part];
    let kind = match change.kind {
        ChangeKind::Create => "create",
        ChangeKind::Set => "set",
        ChangeKind::Delete => "delete",
        ChangeKind::Acl => "acl",
    };
    let start = to.raw("id: ").len();
    StampedCursor(change.cursor, has_stamp.then_some(time)).put(to);
    let id = start..to.len();
    to.raw("\ndata: {\"id\":\"").extend_from_within(id);
    to.raw("\",\"zxid\":\"").hex(zxid);
    to.raw("\",\"time\":").number(time);
    if disclosure != ChangeVisibility::Name {
        to.raw(",\"session\":\"").hex(header.client_id).raw("\"");
    }
    to.raw(",\"kind\":\"").raw(kind);
    to.raw("\",\"path\":").string(&change.path);
    if disclosure == ChangeVisibility::Name {
        to.raw("}\n\n");
        return;
    }
    match EffectKind::of(txn) {
        Some(EffectKind::Create {
            data: bytes,
            acl,
            mode,
            parent_cversion,
        }) => {
            node_mode(to, mode);
            let created = Stat {
                czxid: zxid,
                mzxid: zxid,
                ctime: time,
                mtime: time,
                ephemeral_owner: if mode == NodeMode::Ephemeral {
                    header.client_id
                } else {
                    0
                },
                data_length: length(bytes),
                pzxid: zxid,
                ..Stat::default()
            };
            stat(to.raw(",\"stat\":"), &created);
            // Old Java versions logged -1, which means an increment.
            if parent_cversion != -1 {
                to.raw(",\"parentCversion\":").number(parent_cversion);
            }
            list(to.raw(",\"acl\":"), acl, disclosure);
            content(to, bytes, data);
        }
        Some(EffectKind::SetData {
            data: bytes,
            version,
        }) => {
            to.raw(",\"stat\":{\"mzxid\":\"").hex(zxid);
            to.raw("\",\"mtime\":").number(time);
            to.raw(",\"version\":").number(version);
            to.raw(",\"dataLength\":").number(length(bytes)).raw("}");
            content(to, bytes, data);
        }
        Some(EffectKind::SetAcl { acl, version }) => {
            to.raw(",\"stat\":{\"aversion\":").number(version).raw("}");
            list(to.raw(",\"acl\":"), acl, disclosure);
        }
        Some(EffectKind::Delete) | None => {}
    }
    if let Some(before) = &change.before {
        stat(to.raw(",\"before\":{\"stat\":"), &before.stat);
        if let Some(acl) = &before.acl {
            list(to.raw(",\"acl\":"), acl, disclosure);
        }
        if !before.is_data_omitted {
            content(to, before.data.as_deref(), data);
        } else if data != DataMode::None {
            to.raw(",\"dataOmitted\":true");
        }
        to.raw("}");
    }
    to.raw("}\n\n");
}

pub(super) fn node_mode(to: &mut Vec<u8>, mode: NodeMode) {
    to.raw(",\"mode\":").raw(match mode {
        NodeMode::Persistent => "\"persistent\"",
        NodeMode::Ephemeral => "\"ephemeral\"",
        NodeMode::Container => "\"container\"",
        NodeMode::Ttl(_) => "\"ttl\"",
    });
    if let NodeMode::Ttl(ttl_ms) = mode {
        to.raw(",\"ttl\":").number(ttl_ms & MAX_TTL_MS);
    }
}

fn length(data: Option<&[u8]>) -> i32 {
    i32::try_from(data.map_or(0, <[u8]>::len)).unwrap_or(i32::MAX)
}

/// Encodes node data in the requested form.
pub(super) fn content(to: &mut Vec<u8>, bytes: Option<&[u8]>, data: DataMode) {
    match (data, bytes) {
        (DataMode::None, _) => {}
        (DataMode::Full, None) => _ = to.raw(",\"data\":null"),
        (DataMode::Hash, None) => _ = to.raw(",\"sha256\":null"),
        (DataMode::Full, Some(bytes)) => {
            let encoding = to.raw(",\"data\":").encoded(bytes);
            to.raw(",\"encoding\":\"").raw(encoding).raw("\"");
        }
        (DataMode::Hash, Some(bytes)) => {
            to.raw(",\"sha256\":\"");
            let mut digits = [0; 64];
            hex::encode_to_slice(Sha256::digest(bytes), &mut digits)
                .expect("a SHA-256 has 64 digits");
            to.raw(str::from_utf8(&digits).expect("digits are text"))
                .raw("\"");
        }
    }
}

pub(super) fn stat(to: &mut Vec<u8>, stat: &Stat) {
    to.raw("{\"czxid\":\"").hex(stat.czxid);
    to.raw("\",\"mzxid\":\"").hex(stat.mzxid);
    to.raw("\",\"ctime\":").number(stat.ctime);
    to.raw(",\"mtime\":").number(stat.mtime);
    to.raw(",\"version\":").number(stat.version);
    to.raw(",\"cversion\":").number(stat.cversion);
    to.raw(",\"aversion\":").number(stat.aversion);
    to.raw(",\"ephemeralOwner\":\"").hex(stat.ephemeral_owner);
    to.raw("\",\"dataLength\":").number(stat.data_length);
    to.raw(",\"numChildren\":").number(stat.num_children);
    to.raw(",\"pzxid\":\"").hex(stat.pzxid).raw("\"}");
}

pub(super) fn list(to: &mut Vec<u8>, acl: &[Acl<'_>], disclosure: ChangeVisibility) {
    let open = zooid_node::acl::open();
    let acl = if acl.is_empty() { &open[..] } else { acl };
    let hidden;
    let acl = match disclosure {
        ChangeVisibility::All => acl,
        _ => {
            hidden = masked(acl);
            &hidden[..]
        }
    };
    for (at, entry) in acl.iter().enumerate() {
        to.push(if at == 0 { b'[' } else { b',' });
        to.raw("{\"scheme\":").string(entry.id.scheme());
        to.raw(",\"id\":").string(entry.id.name());
        to.raw(",\"permissions\":\"");
        to.extend(perms::letters(entry.perms).map(|letter| letter as u8));
        to.raw("\"}");
    }
    to.push(b']');
}

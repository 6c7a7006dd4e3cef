//! Turns the change stream into a tree scan and batches that a [`Target`](crate::Target) can apply.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use zooid_model::id::{HexId, parse_id};
use zooid_model::link::{cursor_text, cursor_zxid};
use zooid_proto::reserved::{LINKS, POLICY, is_policy};

use crate::change::{Change, DecodedChange, Kind, Metadata, NULL_HASH};
use crate::counters::SourceCounters;
use crate::coverage::{ScanCompletenessCheck, SourceCoverage};
use crate::events::Event;
use crate::map::{PathMap, is_reserved, is_within};
use crate::nodes::SourceNodeClient;
use crate::stream::{SourceEndpoints, Stream, StreamOptions, StreamUpdate};

/// The limits of a batch, chosen so that it fits into one transaction of the target.
const MAX_CHANGES: usize = 480;
const MAX_BYTES: usize = 400 << 10;
/// The number of sessions of other links whose origins are remembered.
const MAX_SESSIONS: usize = 32;

/// A batch of consecutive changes with the same origins.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ChangeBatch {
    /// The changes, in commit order.
    pub changes: Vec<Change>,
    /// The ensembles that the changes passed through before they reached the source.
    pub origins: Vec<String>,
    /// The cursor after the changes.
    pub cursor: Value,
    /// Set if a switchover is waiting for this cursor to be checkpointed.
    pub is_urgent: bool,
}

/// The result of [`Source::next`].
#[derive(Debug, PartialEq)]
pub enum SourceUpdate {
    /// A tree scan: its nodes, the cursor at which it started, and the zxid at which it ended.
    Tree(Vec<Change>, Value, i64),
    /// Batches of changes.
    Pieces(Vec<ChangeBatch>),
    /// A member failed for this reason, and the next one is tried.
    Away(String),
}

/// Like [`SourceUpdate`], but delivers a scan in parts, so that the caller can store it compactly.
#[derive(Debug)]
pub(crate) enum SourceItem {
    ScanNodes(Vec<Change>),
    /// The scan starts again, and its earlier nodes are void.
    ScanRestart,
    /// The scan is complete. It may already reflect the changes from `cursor` up to `until`.
    ScanEnd {
        cursor: Value,
        until: i64,
    },
    Batches(Vec<ChangeBatch>),
    Unreachable(String),
}

/// The source side of a link.
#[derive(Debug)]
pub struct Source {
    stream: Stream,
    batcher: Batcher,
    roots: Vec<String>,
    is_scanning: bool,
    audit: ScanCompletenessCheck,
    /// The nodes of the scan so far. Only [`Source::next`] uses it.
    scanned: Vec<Change>,
    /// Events that were received but not yet processed.
    backlog: std::vec::IntoIter<Event>,
}

impl Source {
    /// Follows the subtrees of `map` from the cursor `place`, or from a tree scan without one.
    /// Changes that came from the ensemble with the ID `target` are skipped. The source fails after
    /// `timeout` without a reachable member.
    ///
    /// # Errors
    /// Those of [`Stream::new`].
    pub fn new(
        members: &SourceEndpoints,
        map: &PathMap,
        place: Option<&Value>,
        target: &str,
        timeout: Duration,
    ) -> anyhow::Result<Source> {
        Source::open(members, map, Batcher::new(target, place), timeout)
    }

    /// Like [`Source::new`], but skips nothing and replaces all data with its SHA-256.
    ///
    /// # Errors
    /// Those of [`Stream::new`].
    pub fn hashed(
        members: &SourceEndpoints,
        map: &PathMap,
        place: Option<&Value>,
        timeout: Duration,
    ) -> anyhow::Result<Source> {
        let batcher = Batcher {
            is_hashed: true,
            ..Batcher::new("", place)
        };
        Source::open(members, map, batcher, timeout)
    }

    fn open(
        members: &SourceEndpoints,
        map: &PathMap,
        mut batcher: Batcher,
        timeout: Duration,
    ) -> anyhow::Result<Source> {
        let roots = map.source_roots();
        let mut prefixes = roots.clone();
        if !prefixes.iter().any(|prefix| prefix == "/") {
            prefixes.extend([LINKS, POLICY].map(str::to_owned));
        }
        let is_scanning = batcher.cursor.is_empty();
        let wants = StreamOptions {
            from: if is_scanning {
                "state"
            } else {
                &batcher.cursor
            }
            .to_owned(),
            prefixes,
            data: if batcher.is_hashed { "hash" } else { "full" }.to_owned(),
            before: false,
            patience: timeout,
        };
        batcher.coverage = SourceCoverage::new(roots.clone(), &[]);
        Ok(Source {
            stream: Stream::new(members, wants)?,
            batcher,
            roots,
            is_scanning,
            audit: ScanCompletenessCheck::default(),
            scanned: Vec::new(),
            backlog: Vec::new().into_iter(),
        })
    }

    /// Reads only from members of the ensemble `id`; see [`Stream::expect_ensemble`].
    #[must_use]
    pub fn expect_ensemble(mut self, id: &str) -> Source {
        self.stream = self.stream.expect_ensemble(id);
        self
    }

    /// Returns the scan, and then batches. This method is cancel safe.
    ///
    /// # Errors
    /// An [`StreamEndReason`](crate::Ended), or an invalid event.
    pub async fn next(&mut self) -> anyhow::Result<SourceUpdate> {
        loop {
            match self.next_item().await? {
                SourceItem::ScanNodes(nodes) => self.scanned.extend(nodes),
                SourceItem::ScanRestart => self.scanned.clear(),
                SourceItem::ScanEnd { cursor, until } => {
                    return Ok(SourceUpdate::Tree(
                        std::mem::take(&mut self.scanned),
                        cursor,
                        until,
                    ));
                }
                SourceItem::Batches(batches) => return Ok(SourceUpdate::Pieces(batches)),
                SourceItem::Unreachable(reason) => return Ok(SourceUpdate::Away(reason)),
            }
        }
    }

    /// This method is cancel safe.
    pub(crate) async fn next_item(&mut self) -> anyhow::Result<SourceItem> {
        if self.backlog.len() == 0 {
            match self.stream.next().await? {
                StreamUpdate::Away(reason) => return Ok(SourceItem::Unreachable(reason)),
                StreamUpdate::Again => {
                    self.audit = ScanCompletenessCheck::default();
                    self.take_counters();
                    return Ok(SourceItem::ScanRestart);
                }
                StreamUpdate::Events(events) => self.backlog = events.into_iter(),
            }
        }
        match self.is_scanning {
            true => self.scan(),
            false => Ok(SourceItem::Batches(self.batcher.split(&mut self.backlog)?)),
        }
    }

    /// Returns the time of the last message from a member.
    pub fn last_contact(&self) -> Instant {
        self.stream.last_contact()
    }

    /// Returns the last transaction that a heartbeat reported.
    pub fn head(&self) -> &str {
        &self.batcher.head
    }

    /// Finds the nodes that the scan omitted. Call this directly after [`SourceItem::ScanEnd`]. Returns
    /// `false` if the member failed, in which case the scan must be discarded.
    pub(crate) async fn audit_scan(&mut self, nodes: &SourceNodeClient) -> anyhow::Result<bool> {
        let (audit, roots) = (std::mem::take(&mut self.audit), self.roots.clone());
        let scan_zxid = cursor_zxid(&self.batcher.cursor());
        let coverage = audit.finish(nodes, self.stream.member(), roots, scan_zxid);
        let Some(coverage) = coverage.await? else {
            return Ok(false);
        };
        self.batcher.coverage = coverage;
        Ok(true)
    }

    /// Restores the missing subtrees that a checkpoint recorded.
    pub(crate) fn assume_missing(&mut self, missing: &[String]) {
        self.batcher.coverage = SourceCoverage::new(self.roots.clone(), missing);
    }

    pub(crate) fn coverage(&self) -> &SourceCoverage {
        &self.batcher.coverage
    }

    /// Returns whether the subtree ACLs may have changed since the last call. The first call returns `true`.
    pub(crate) fn take_policy_change(&mut self) -> bool {
        std::mem::take(&mut self.batcher.has_new_policy)
    }

    /// Returns the index of the member that is being read.
    pub(crate) fn member(&self) -> usize {
        self.stream.member()
    }

    pub(crate) fn counters(&self) -> &SourceCounters {
        &self.batcher.counters
    }

    /// Returns the sequence counters that were received since the last call.
    pub(crate) fn take_counters(&mut self) -> SourceCounters {
        std::mem::take(&mut self.batcher.counters)
    }

    /// Processes the nodes at the front of the backlog, or else the heartbeat that follows them.
    fn scan(&mut self) -> anyhow::Result<SourceItem> {
        let count = self.backlog.as_slice().iter();
        let count = count.take_while(|event| event.kind.is_empty()).count();
        if count == 0
            && let Some(event) = self.backlog.next()
            && let Some(place) = event.id
        {
            self.is_scanning = false;
            (self.batcher.head, self.batcher.cursor) = (head(&event.data)?, place);
            let cursor = self.batcher.cursor();
            let until = cursor_zxid(&cursor).max(parse_id(self.head()).unwrap_or(0));
            return Ok(SourceItem::ScanEnd { cursor, until });
        }
        let mut nodes = Vec::with_capacity(count);
        for event in self.backlog.by_ref().take(count) {
            if let DecodedChange::Visible(mut node, metadata) = DecodedChange::parse(&event.data)? {
                self.audit.observe(&node.path, &metadata);
                let counters = &mut self.batcher.counters;
                counters.record(&node.path, metadata.next_number);
                if self.batcher.is_hashed {
                    node.data = Some(data_hash(&metadata)?);
                }
                nodes.push(node);
            }
        }
        Ok(SourceItem::ScanNodes(nodes))
    }
}

/// The stored form of a cursor while other links write to the source.
#[derive(Serialize, Deserialize)]
struct CursorWithOrigins {
    at: String,
    links: BTreeMap<HexId, Vec<String>>,
}

/// Splits the stream into batches, and drops the changes that came from the target.
#[derive(Debug)]
struct Batcher {
    /// The ID of the target ensemble.
    target: String,
    is_hashed: bool,
    cursor: String,
    head: String,
    /// The origins of each session that belongs to another link. A link starts each transaction by
    /// writing its state, which lists the origins, and does the same before each ACL change.
    links: Vec<(i64, Vec<String>)>,
    coverage: SourceCoverage,
    counters: SourceCounters,
    has_new_policy: bool,
}

impl Batcher {
    fn new(target: &str, cursor: Option<&Value>) -> Batcher {
        let stored = cursor.and_then(|cursor| CursorWithOrigins::deserialize(cursor).ok());
        let links = stored.into_iter().flat_map(|stored| stored.links);
        Batcher {
            target: target.to_owned(),
            is_hashed: false,
            cursor: cursor.map(cursor_text).unwrap_or_default().to_owned(),
            head: String::new(),
            links: links.map(|(id, origins)| (id.0, origins)).collect(),
            coverage: SourceCoverage::default(),
            counters: SourceCounters::default(),
            has_new_policy: true,
        }
    }

    fn cursor(&self) -> Value {
        if self.links.is_empty() {
            return self.cursor.as_str().into();
        }
        let links = self.links.iter().cloned();
        let cursor = CursorWithOrigins {
            at: self.cursor.clone(),
            links: links.map(|(id, origins)| (HexId(id), origins)).collect(),
        };
        serde_json::to_value(cursor).expect("all map keys are strings")
    }

    /// The last batch may be empty and carry only the cursor.
    fn split(&mut self, events: impl Iterator<Item = Event>) -> anyhow::Result<Vec<ChangeBatch>> {
        let (mut batches, mut batch, mut bytes) = (Vec::new(), ChangeBatch::default(), 0);
        for event in events {
            if !event.kind.is_empty() {
                if event.kind == "heartbeat" {
                    self.head = head(&event.data)?;
                }
                self.cursor = event.id.unwrap_or_else(|| std::mem::take(&mut self.cursor));
                continue;
            }
            let place = event.id.context("a change event has no cursor")?;
            let decoded = DecodedChange::parse(&event.data)?;
            self.coverage.observe(&decoded);
            self.has_new_policy |= is_policy(decoded.path());
            if let DecodedChange::Hidden(path) = &decoded {
                self.counters.observe_hidden(path);
            }
            let DecodedChange::Visible(mut change, metadata) = decoded else {
                self.cursor = place;
                continue;
            };
            if self.is_hashed && matches!(change.kind, Kind::Create | Kind::Set) {
                change.data = Some(data_hash(&metadata)?);
            }
            let is_in_transaction = self.cursor.contains('.');
            let size = change.path.len() + change.data.as_ref().map_or(0, Vec::len);
            let (count, total_bytes) = (batch.changes.len(), bytes + size);
            let is_full = count >= MAX_CHANGES || total_bytes > MAX_BYTES;
            // Ending a half-full batch at a transaction boundary keeps the next transaction atomic.
            let is_half_full =
                !is_in_transaction && (count >= MAX_CHANGES / 2 || total_bytes > MAX_BYTES / 2);
            // An ACL change is not part of a multi, so it starts a batch.
            let is_acl = change.kind == Kind::Acl;
            self.track_origins(&change);
            let has_other_origins = batch.origins != self.origins(&change);
            if count > 0 && (is_full || is_half_full || is_acl || has_other_origins) {
                // The origins that are known now also hold for the earlier cursor.
                batch.cursor = self.cursor();
                batches.push(std::mem::take(&mut batch));
                bytes = 0;
            }
            // A switchover creates a node there to request a checkpoint.
            batch.is_urgent |= change.kind == Kind::Create && is_within(&change.path, LINKS);
            let origins = self.origins(&change);
            if !origins.contains(&self.target) && !is_reserved(&change.path) {
                if batch.changes.is_empty() {
                    batch.origins = origins.to_vec();
                }
                self.counters.observe(&change, metadata.parent_next_number);
                bytes += size;
                batch.changes.push(change);
            }
            self.cursor = place;
        }
        batch.cursor = self.cursor();
        batches.push(batch);
        Ok(batches)
    }

    /// Records the origins that another link writes to its state.
    fn track_origins(&mut self, change: &Change) {
        let is_link = change.path != LINKS && is_within(&change.path, LINKS);
        if !is_link || change.kind != Kind::Set {
            return;
        }
        let state = change
            .data
            .as_deref()
            .and_then(|data| serde_json::from_slice::<Value>(data).ok());
        let origins =
            state.and_then(|mut state| serde_json::from_value(state["origins"].take()).ok());
        self.links.retain(|(session, _)| *session != change.session);
        if self.links.len() >= MAX_SESSIONS {
            self.links.remove(0);
        }
        self.links
            .push((change.session, origins.unwrap_or_default()));
    }

    /// Returns the ensembles that a change has passed through.
    fn origins(&self, change: &Change) -> &[String] {
        let found = self
            .links
            .iter()
            .rev()
            .find(|(session, _)| *session == change.session);
        found.map_or(&[], |(_, origins)| origins)
    }
}

fn head(data: &str) -> anyhow::Result<String> {
    let value: Value = serde_json::from_str(data).context("a heartbeat is not JSON")?;
    Ok(value["zxid"].as_str().unwrap_or_default().to_owned())
}

/// Returns the SHA-256 that an event carries. Null data has the hash of empty data.
fn data_hash(metadata: &Metadata) -> anyhow::Result<Vec<u8>> {
    let Some(digits) = &metadata.sha256 else {
        return Ok(NULL_HASH.to_vec());
    };
    let bytes = <[u8; 32] as hex::FromHex>::from_hex(digits.as_bytes()).map(Vec::from);
    bytes.with_context(|| format!("{digits:?} is not a SHA-256"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn event(id: &str, session: u32, kind: &str, path: &str, data: &str) -> Event {
        let zxid = id.split('.').next().unwrap_or_default();
        let change = json!({"zxid": zxid, "session": format!("0x{session:x}"), "kind": kind, "path": path,
            "stat": {}, "acl": [], "data": data, "encoding": "utf-8"});
        Event {
            kind: String::new(),
            id: Some(id.to_owned()),
            data: change.to_string(),
        }
    }

    fn mark(id: &str, session: u32, origins: &[&str]) -> Event {
        event(
            id,
            session,
            "set",
            "/zooid/links/back",
            &json!({"origins": origins}).to_string(),
        )
    }

    fn paths(batches: &[ChangeBatch]) -> Vec<(Vec<&str>, &[String])> {
        let all = batches.iter().filter(|batch| !batch.changes.is_empty());
        all.map(|batch| {
            (
                batch.changes.iter().map(|change| &*change.path).collect(),
                &*batch.origins,
            )
        })
        .collect()
    }

    #[test]
    fn changes_from_the_target_are_not_sent_back() {
        let mut batcher = Batcher::new("B", None);
        let events = vec![
            event("0x1", 7, "set", "/a", "mine"),
            mark("0x2.1", 9, &["B"]),
            event("0x2", 9, "set", "/b", "from B"),
            mark("0x3.1", 9, &["C"]),
            event("0x3", 9, "set", "/c", "from C"),
            event("0x4", 7, "set", "/a", "mine"),
        ];
        let batches = batcher.split(events.into_iter()).expect("they are right");
        let c = ["C".to_owned()];
        assert_eq!(
            paths(&batches),
            [
                (vec!["/a"], &[][..]),
                (vec!["/c"], &c[..]),
                (vec!["/a"], &[][..])
            ]
        );
        // An ACL change is attributed by its session, also after a restart.
        let place = batches.last().map(|batch| &batch.cursor);
        assert_eq!(place.map(cursor_text), Some("0x4"));
        let mut batcher = Batcher::new("C", place);
        let batches = batcher.split(vec![event("0x5", 9, "acl", "/c", "")].into_iter());
        assert!(paths(&batches.expect("it is right")).is_empty());
    }

    #[test]
    fn unreadable_nodes_advance_the_cursor() {
        let mut batcher = Batcher::new("B", None);
        let hidden = |id: &str, path: &str| Event {
            kind: String::new(),
            id: Some(id.to_owned()),
            data: json!({"zxid": id, "time": 1, "kind": "create", "path": path}).to_string(),
        };
        let events = vec![
            event("0x1", 7, "set", "/a", ""),
            hidden("0x2", "/zooid/links/theirs"),
            hidden("0x3", "/secret"),
        ];
        let batches = batcher.split(events.into_iter()).expect("they are right");
        assert_eq!(paths(&batches), [(vec!["/a"], &[][..])]);
        assert_eq!(
            batches.last().map(|batch| cursor_text(&batch.cursor)),
            Some("0x3")
        );
    }

    #[test]
    fn transactions_stay_whole_unless_they_are_too_large() {
        let mut batcher = Batcher::new("B", None);
        let mut events = Vec::new();
        for zxid in 1..=4 {
            for at in 1..=200 {
                let id = if at == 200 {
                    format!("0x{zxid}")
                } else {
                    format!("0x{zxid}.{at}")
                };
                events.push(event(&id, 1, "set", "/a", ""));
            }
        }
        events.extend((1..1000).map(|at| event(&format!("0x5.{at}"), 1, "set", "/a", "")));
        let batches = batcher.split(events.into_iter()).expect("they are right");
        let sizes: Vec<_> = batches
            .iter()
            .map(|batch| (batch.changes.len(), cursor_text(&batch.cursor)))
            .collect();
        assert_eq!(
            sizes,
            [
                (400, "0x2"),
                (400, "0x4"),
                (480, "0x5.480"),
                (480, "0x5.960"),
                (39, "0x5.999")
            ]
        );
    }
}

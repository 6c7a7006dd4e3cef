//! Defines the state that a link stores in `/zooid/links/NAME`, and the status that follows from it.
//!
//! The link writes this state; `zooid link status` and `GET /v1/links` read it.

use std::collections::BTreeMap;

use anyhow::Context as _;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::id::parse_id;

/// The child of a link's node that ends the link for good.
pub const END: &str = "end";
/// The child of a link's node that exists while a switchover is unfinished.
pub const SWITCHING: &str = "switching";
/// The child of a link's node under which its instances elect the active one.
pub const LOCK: &str = "lock";
/// A link writes its state every 5 seconds. It counts as stopped after this long without a write.
pub const STOPPED_AFTER_MS: i64 = 30_000;
/// A source sends a heartbeat every 5 seconds. A link counts as cut off after missing three.
pub const CUT_OFF_AFTER_MS: i64 = 15_000;
/// The keys of [`State::conflicts`].
pub const CONFLICT_KINDS: [&str; 4] = ["exists", "missing", "changed", "children"];

const FORMAT_VERSION: u32 = 1;

/// The checkpoint and the counters of a link. Times are Unix milliseconds.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    /// The format version.
    pub version: u32,
    /// The ID of the source ensemble.
    pub from: String,
    /// The ensembles that the changes in this transaction have passed through, including the source.
    pub origins: Vec<String>,
    /// The cursor to resume from; null while a full sync is incomplete. See [`cursor_text`].
    #[serde(rename = "place")]
    pub cursor: Value,
    /// Changes up to this source zxid may already be in the target, although they follow the cursor.
    #[serde(skip_serializing_if = "is_default")]
    pub until: i64,
    /// The time of the last applied change, by the source's clock.
    pub time: i64,
    /// The time at which the link wrote this state.
    pub heard: i64,
    /// The time of the last message from the source, or 0 if unknown.
    #[serde(rename = "sourceHeard", skip_serializing_if = "is_default")]
    pub source_heard: i64,
    /// The session that wrote this state, which distinguishes the instances of a link.
    pub session: String,
    /// The last source transaction that the link knows of.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub head: String,
    /// The source subtrees and their paths in the target.
    pub map: BTreeMap<String, String>,
    /// The number of applied changes.
    pub applied: u64,
    /// The number of conflicts, by kind.
    pub conflicts: BTreeMap<String, u64>,
    /// The number of completed full syncs.
    pub copies: u64,
    /// For each synced target subtree, 0 if the link owns all of it. Otherwise other clients own the
    /// nodes created up to this target zxid, and the nodes that are not in the source.
    pub theirs: BTreeMap<String, i64>,
    /// The value of `--ephemerals`.
    pub ephemerals: String,
    /// The values of `--acl`.
    pub acl: Vec<String>,
    /// Whether the link runs with `--accept-target-access`.
    #[serde(rename = "acceptsTargetAccess", skip_serializing_if = "is_default")]
    pub accepts_target_access: bool,
    /// The sequence counters that replicated children may have overtaken, by a hash of the target path.
    #[serde(rename = "pendingCounters", skip_serializing_if = "is_default")]
    pub pending_counters: BTreeMap<String, u32>,
    /// What the target adds up to if no other client has written to it.
    #[serde(skip_serializing_if = "is_default")]
    pub checksums: Option<Checksums>,
}

/// Sums over the nodes of a link's target, in which each node is weighted by a hash of its path.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checksums {
    /// The sum of the versions of data and ACLs.
    pub versions: u32,
    /// The sum of the weights alone, without ephemeral nodes.
    pub nodes: u32,
}

impl Default for State {
    fn default() -> State {
        State {
            version: FORMAT_VERSION,
            from: String::new(),
            origins: Vec::new(),
            cursor: Value::Null,
            until: 0,
            time: 0,
            heard: 0,
            source_heard: 0,
            session: String::new(),
            head: String::new(),
            map: BTreeMap::new(),
            applied: 0,
            conflicts: BTreeMap::new(),
            copies: 0,
            theirs: BTreeMap::new(),
            ephemerals: String::new(),
            acl: Vec::new(),
            accepts_target_access: false,
            pending_counters: BTreeMap::new(),
            checksums: None,
        }
    }
}

/// The reasons why a target is not a complete replica. The state is world-readable, so it holds no
/// node names or error messages; those are in the link's log.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Problems {
    /// The number of source nodes that the link may not read, without their descendants.
    #[serde(skip_serializing_if = "is_default")]
    pub unreadable: u64,
    /// The mapped subtrees that do not exist in the source.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub missing_subtrees: Vec<String>,
    /// Set if the link exited with an error.
    #[serde(skip_serializing_if = "is_default")]
    pub failed: bool,
}

/// The data of a link's node: one JSON object with the keys of both parts.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Record {
    /// The checkpoint and the counters.
    #[serde(flatten)]
    pub state: State,
    /// Optional keys, which a reader that does not know them can ignore.
    #[serde(flatten)]
    pub problems: Problems,
}

impl Record {
    /// Parses the data of the node at `path`. An empty node belongs to a new link.
    ///
    /// # Errors
    /// The data is not a link state, or has a newer format.
    pub fn parse(path: &str, data: &[u8]) -> anyhow::Result<Record> {
        if data.is_empty() {
            return Ok(Record::default());
        }
        let record: Record = serde_json::from_slice(data).with_context(|| {
            format!("{path} is not the state of a link: delete it to start with a full sync")
        })?;
        anyhow::ensure!(
            record.state.version <= FORMAT_VERSION,
            "{path} has format version {}, which needs a newer release of Zooid",
            record.state.version
        );
        Ok(record)
    }

    /// Returns the data for the node.
    pub fn to_bytes(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("all map keys are strings")
    }
}

/// The replication lag at the time when a state was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lag {
    /// The source transactions, in any subtree, that the link had not processed.
    pub transactions: i64,
    /// Set if there may be more of them.
    pub is_lower_bound: bool,
    /// The age of the last applied change, or 0 if the source had no later one.
    pub ms: i64,
}

impl State {
    /// Parses the data of the node at `path`.
    ///
    /// # Errors
    /// Those of [`Record::parse`].
    pub fn read(path: &str, data: Option<&[u8]>) -> anyhow::Result<State> {
        Ok(Record::parse(path, data.unwrap_or_default())?.state)
    }

    /// Returns how long the source had been silent, if that reached [`CUT_OFF_AFTER_MS`].
    pub fn cut_off_ms(&self) -> Option<i64> {
        let silence = self.heard.saturating_sub(self.source_heard);
        (self.source_heard != 0 && silence >= CUT_OFF_AFTER_MS).then_some(silence)
    }

    /// Returns whether a full sync is in progress. The link does not read the source meanwhile.
    pub fn is_syncing(&self) -> bool {
        self.cursor.is_null()
    }

    /// Returns the replication lag. It is at least as long as the link has been cut off.
    pub fn lag(&self) -> Lag {
        let (head, applied) = (parse_id(&self.head).unwrap_or(0), cursor_zxid(&self.cursor));
        // Each epoch counts from 0, and the length of earlier epochs is unknown.
        let is_later_epoch = head >> 32 > applied >> 32;
        let transactions = match is_later_epoch {
            true => head & 0xffff_ffff,
            false => head.saturating_sub(applied).max(0),
        };
        // Only heartbeats update `head`, so the cursor of a busy source is usually ahead of it.
        let ms = match head == applied || self.time == 0 {
            true => 0,
            false => self.heard.saturating_sub(self.time).max(0),
        };
        let cut_off = self.cut_off_ms();
        Lag {
            transactions,
            is_lower_bound: is_later_epoch || cut_off.is_some(),
            ms: ms.max(cut_off.unwrap_or(0)),
        }
    }
}

/// Returns the change stream's cursor within a link's cursor, or `""` if there is none. A link's
/// cursor is a string such as `"0x1a"` or `"0x1a.2"`, or an object with that string in `at`.
pub fn cursor_text(cursor: &Value) -> &str {
    let text = cursor.get("at").unwrap_or(cursor);
    text.as_str().unwrap_or_default()
}

/// Returns the zxid of a link's cursor, or 0 if there is none.
pub fn cursor_zxid(cursor: &Value) -> i64 {
    let zxid = cursor_text(cursor).split('.').next();
    zxid.and_then(parse_id).unwrap_or(0)
}

/// Returns whether a cursor is past the whole transaction `zxid`. `0x1a.2` is still within `0x1a`.
pub fn cursor_covers(cursor: &Value, zxid: i64) -> bool {
    match cursor_text(cursor).contains('.') {
        true => cursor_zxid(cursor) > zxid,
        false => cursor_zxid(cursor) >= zxid,
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

#[cfg(test)]
mod tests {
    use super::*;

    const WITHOUT_PROBLEMS: &str = r#"{"version":1,"from":"ab","origins":["ab"],"place":"0x1a","time":5,"heard":9,"sourceHeard":8,"session":"0x1","head":"0x1a","map":{"/a":"/b"},"applied":7,"conflicts":{"missing":2},"copies":1,"theirs":{"/b":0},"ephemerals":"leave","acl":["keep"]}"#;

    fn state(text: &str) -> State {
        State::read("/a", Some(text.as_bytes())).unwrap()
    }

    #[test]
    fn format_1_round_trips_with_and_without_problems() {
        let problems = r#","unreadable":2,"missing_subtrees":["/a"],"failed":true}"#;
        let with_problems = WITHOUT_PROBLEMS.trim_end_matches('}').to_owned() + problems;
        for (text, unreadable) in [(WITHOUT_PROBLEMS, 0), (&with_problems, 2)] {
            let record = Record::parse("/a", text.as_bytes()).unwrap();
            assert_eq!(record.problems.unreadable, unreadable);
            assert_eq!(String::from_utf8(record.to_bytes()).unwrap(), text);
        }
    }

    #[test]
    fn the_checksum_is_optional() {
        assert_eq!(state(WITHOUT_PROBLEMS).checksums, None);
        assert_eq!(
            state(r#"{"checksums":{"versions":1,"nodes":2}}"#).checksums,
            Some(Checksums {
                versions: 1,
                nodes: 2
            })
        );
    }

    #[test]
    fn other_data_is_rejected() {
        assert_eq!(state(""), State::default());
        for text in ["hello", "[]", r#"{"version":9}"#] {
            assert!(Record::parse("/a", text.as_bytes()).is_err(), "{text}");
        }
    }

    #[test]
    fn a_link_is_cut_off_only_if_it_recorded_its_last_contact() {
        let cut_off = |more: &str| state(&format!(r#"{{"heard":90000{more}}}"#)).cut_off_ms();
        assert_eq!(cut_off(""), None);
        assert_eq!(cut_off(r#","sourceHeard":80000"#), None);
        assert_eq!(cut_off(r#","sourceHeard":70000"#), Some(20_000));
    }

    #[test]
    fn lag_across_epochs_is_a_lower_bound() {
        for (cursor, head, expected) in [
            (r#""0x100000005""#, "0x100000009", (4, false, 2000)),
            (r#""0x100000005.2""#, "0x300000002", (2, true, 2000)),
            (r#""0x200000001""#, "0x100000009", (0, false, 2000)),
            (r#"{"at":"0x9"}"#, "0x9", (0, false, 0)),
        ] {
            let text = format!(r#"{{"place":{cursor},"head":"{head}","time":1000,"heard":3000}}"#);
            let lag = state(&text).lag();
            assert_eq!((lag.transactions, lag.is_lower_bound, lag.ms), expected);
        }
    }

    #[test]
    fn a_cursor_within_a_transaction_does_not_cover_it() {
        let covers = |cursor: &str, zxid| cursor_covers(&cursor.into(), zxid);
        assert!(covers("0x1a", 0x1a) && covers("0x1a.2", 0x19));
        assert!(!covers("0x1a.2", 0x1a) && !covers("0x19", 0x1a));
    }
}

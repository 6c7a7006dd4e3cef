//! Encodes a timeline's checkpoint.
//!
//! A *timeline* is one continuous history in a backup. Its *checkpoint* records how far it is complete, and who writes it.
//! A *legacy* checkpoint is the object `mark`, or format 1. *Format 2* is the same JSON with the key
//! `legacy`. A *fingerprint* is a transaction's time and checksum, and the *epoch history* records how each epoch began. Both
//! distinguish ensembles that use the same zxids. A *position* is a zxid with its fingerprint, and a *gap* is a range of
//! zxids `(after, upto]` that the backup lacks.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde::{Deserialize, Serialize};
use zooid_model::id::HexId;
use zooid_proto::{Reader, Writer};

use crate::catalog::TimelineCheckpoint;
use crate::coverage::{Gap, hex_zxid};
use crate::key_history::KeyHistory;
use crate::lineage::{HistoryPosition, TxnFingerprint};
use crate::names::{EpochHistory, Timeline};

/// The prefix of the writer's name in checkpoints from `zooid backup`, as opposed to a server.
pub const TOOL_WRITER: &str = "zooid backup";

/// The end of a predecessor's gap that no snapshot has ended yet.
const OPEN_END: i64 = i64::MAX;

/// The full contents of a timeline's checkpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredCheckpoint {
    /// How far the timeline is complete, and who wrote it.
    pub progress: TimelineCheckpoint,
    /// The fingerprint of the transaction `mark.zxid`. It is absent after a gap, and in checkpoints
    /// of earlier releases.
    pub fingerprint: Option<TxnFingerprint>,
    /// The timeline that supersedes this one.
    pub continued_in: Option<Timeline>,
    /// A random number that identifies the server process, because clones have the same member names. It is 0 once
    /// the writer has stopped.
    pub writer_id: Option<i64>,
}

/// What a checkpoint records about the whole timeline.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CheckpointDetails {
    /// The identity of the history, which a restore inherits.
    pub history: EpochHistory,
    /// The keys that its ranges need.
    pub keys: KeyHistory,
    /// What its writer knows of its objects. Earlier releases record none.
    pub contents: Option<Contents>,
}

/// The `contents_1` of a checkpoint, which saves the other members a listing of the whole timeline.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Contents {
    /// The newest snapshot, or 0.
    #[serde(with = "hex_zxid")]
    pub(crate) snapshot_zxid: i64,
    /// The newest gaps in the log.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) gaps: Vec<Gap>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) predecessor: Option<Predecessor>,
}

/// The timeline that had the same ensemble's earlier transactions, if the next one did not begin at its end. A timeline
/// whose objects have disappeared is its own predecessor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Predecessor {
    pub(crate) timeline: String,
    /// It ends with the later timeline's first snapshot, and at [`OPEN_END`] until that is stored.
    #[serde(flatten)]
    pub(crate) gap: Gap,
}

/// What a checkpoint of format 2 records about the legacy checkpoints.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct LegacyState {
    /// The checksum of the `mark` object that it supersedes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) mark_crc32: Option<u32>,
    /// The name of the newest checkpoint of format 1 that it supersedes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) format_1: Option<String>,
    /// A count that the format requires. It is passed on unchanged.
    pub(crate) writes: u32,
}

#[derive(Serialize, Deserialize)]
struct CheckpointJson {
    #[serde(skip_serializing_if = "Option::is_none")]
    contents_1: Option<Contents>,
    #[serde(skip_serializing_if = "Option::is_none")]
    continued_in: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    history: Option<String>,
    #[serde(default, skip_serializing_if = "KeyHistory::is_empty")]
    keys_1: KeyHistory,
    #[serde(skip_serializing_if = "Option::is_none")]
    legacy: Option<LegacyState>,
    member: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    position: Option<String>,
    restorable_ms: Option<i64>,
    time_ms: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    writer_id: Option<HexId>,
    zxid: HexId,
}

impl StoredCheckpoint {
    /// Creates the checkpoint of a timeline that is not superseded.
    pub fn new(mark: TimelineCheckpoint, fingerprint: Option<TxnFingerprint>) -> StoredCheckpoint {
        StoredCheckpoint {
            progress: mark,
            fingerprint,
            continued_in: None,
            writer_id: None,
        }
    }

    /// Whether `zooid backup` has written it.
    pub(crate) fn is_from_tool(&self) -> bool {
        self.progress.member.starts_with(TOOL_WRITER)
    }

    /// Whether its snapshots and log restore everything up to its time. They do not while a snapshot upload is pending, at the
    /// start of a timeline or after a gap.
    pub(crate) fn is_complete(&self) -> bool {
        self.progress.restorable_ms >= self.progress.time_ms
    }

    /// Returns the position of the last stored transaction.
    pub fn position(&self) -> HistoryPosition {
        HistoryPosition {
            zxid: self.progress.zxid,
            fingerprint: self.fingerprint,
        }
    }

    /// Encodes it as a legacy checkpoint.
    pub(crate) fn encode(&self, details: &CheckpointDetails) -> String {
        self.encode_with(details, None)
    }

    /// Encodes it as one line of JSON. With `legacy`, that is format 2.
    fn encode_with(&self, details: &CheckpointDetails, legacy: Option<LegacyState>) -> String {
        let history = &details.history;
        let mut encoded = Vec::new();
        history.encode(&mut Writer::for_network(&mut encoded));
        // An empty epoch history is omitted. So is a position without a fingerprint, which would only repeat `zxid`.
        let record = CheckpointJson {
            contents_1: details.contents.clone(),
            continued_in: self.continued_in.as_ref().map(Timeline::to_string),
            history: history
                .last_epoch()
                .is_some()
                .then(|| BASE64_STANDARD.encode(encoded)),
            keys_1: details.keys.clone(),
            legacy,
            member: self.progress.member.clone(),
            position: self
                .fingerprint
                .is_some()
                .then(|| self.position().to_string()),
            restorable_ms: Some(self.progress.restorable_ms),
            time_ms: self.progress.time_ms,
            writer_id: self.writer_id.map(HexId),
            zxid: HexId(self.progress.zxid),
        };
        serde_json::to_string(&record).expect("a checkpoint record serializes to JSON") + "\n"
    }

    /// Decodes a legacy checkpoint. Returns `None` if it is malformed.
    pub(crate) fn decode(text: &[u8]) -> Option<(StoredCheckpoint, CheckpointDetails)> {
        StoredCheckpoint::from_record(serde_json::from_slice(text).ok()?)
    }

    /// Converts the parsed JSON. Returns `None` if its position or history is malformed.
    fn from_record(record: CheckpointJson) -> Option<(StoredCheckpoint, CheckpointDetails)> {
        let position = record.position.map(|text| text.parse::<HistoryPosition>());
        let position = position.transpose().ok()?;
        let history = match record.history {
            Some(text) => {
                EpochHistory::decode(&mut Reader::new(&BASE64_STANDARD.decode(text).ok()?)).ok()?
            }
            None => EpochHistory::default(),
        };
        let checkpoint = StoredCheckpoint {
            progress: TimelineCheckpoint {
                zxid: record.zxid.0,
                time_ms: record.time_ms,
                // The key is optional. Without it, the checkpoint counts as restorable up to its time.
                restorable_ms: record.restorable_ms.unwrap_or(record.time_ms),
                member: record.member,
            },
            fingerprint: position.and_then(|position| position.fingerprint),
            // An invalid name refers to no timeline, so this one then counts as not superseded.
            continued_in: record.continued_in.and_then(|name| name.parse().ok()),
            writer_id: record.writer_id.map(|id| id.0),
        };
        let details = CheckpointDetails {
            history,
            keys: record.keys_1,
            contents: record.contents_1,
        };
        Some((checkpoint, details))
    }
}

impl Predecessor {
    /// Records that `timeline` has the history up to the zxid `after`, at the time `after_ms`. The gap after that is open.
    pub(crate) fn new(timeline: &Timeline, after: i64, after_ms: i64) -> Predecessor {
        let gap = Gap {
            after,
            after_ms,
            upto: OPEN_END,
            // A lower bound. The snapshot that ends the gap raises it to its own time.
            upto_ms: after_ms,
        };
        let timeline = timeline.to_string();
        Predecessor { timeline, gap }
    }

    pub(crate) fn is(&self, timeline: &Timeline) -> bool {
        self.timeline == timeline.to_string()
    }

    /// Whether the gap still waits for the later timeline's first snapshot.
    pub(crate) fn is_open(&self) -> bool {
        self.gap.upto == OPEN_END
    }

    /// Returns the same gap without its end, for a further timeline that has no snapshot yet.
    pub(crate) fn reopened(&self) -> Predecessor {
        let mut reopened = self.clone();
        reopened.gap.upto = OPEN_END;
        reopened
    }
}

impl LegacyState {
    /// Encodes a checkpoint of format 2.
    pub(crate) fn encode(
        &self,
        checkpoint: &StoredCheckpoint,
        details: &CheckpointDetails,
    ) -> String {
        checkpoint.encode_with(details, Some(self.clone()))
    }

    /// Decodes a checkpoint of format 2. Returns `None` if it is malformed, or lacks the key `legacy`.
    pub(crate) fn decode(
        text: &[u8],
    ) -> Option<((StoredCheckpoint, CheckpointDetails), LegacyState)> {
        let mut record: CheckpointJson = serde_json::from_slice(text).ok()?;
        let legacy = record.legacy.take()?;
        Some((StoredCheckpoint::from_record(record)?, legacy))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_with_and_without_a_position_round_trip() {
        for (position, writer) in [
            ("", ""),
            (r#""position":"0x1f-a-000000ff","#, r#""writer_id":"0x2a","#),
        ] {
            let sample = format!(
                r#"{{"member":"1",{position}"restorable_ms":4,"time_ms":5,{writer}"zxid":"0x1f"}}"#
            );
            let (checkpoint, history) = StoredCheckpoint::decode(sample.as_bytes()).unwrap();
            assert_eq!(checkpoint.fingerprint.is_none(), position.is_empty());
            assert_eq!(checkpoint.encode(&history).trim_end(), sample);
        }
    }

    #[test]
    fn sample_with_contents_of_format_1_round_trips() {
        let sample = r#"{"contents_1":{"snapshot_zxid":"0x1e","gaps":[{"after_zxid":"0x14","after_ms":3,"upto_zxid":"0x1e","upto_ms":4}],"predecessor":{"timeline":"t","after_zxid":"0x5","after_ms":1,"upto_zxid":"0xa","upto_ms":2}},"member":"1","restorable_ms":5,"time_ms":5,"zxid":"0x1f"}"#;
        let (checkpoint, details) = StoredCheckpoint::decode(sample.as_bytes()).unwrap();
        assert_eq!(checkpoint.encode(&details).trim_end(), sample);
        let contents = details.contents.unwrap();
        assert_eq!(
            (
                contents.gaps[0].after,
                contents.predecessor.unwrap().gap.upto
            ),
            (0x14, 0xa)
        );
    }

    #[test]
    fn sample_with_a_history_round_trips() {
        let sample = r#"{"history":"AAAAAQAAAAcAAAAAAAAAAAAAAB8AAAAAAAAAAA==","member":"1","restorable_ms":4,"time_ms":5,"zxid":"0x700000001"}"#;
        let (checkpoint, details) = StoredCheckpoint::decode(sample.as_bytes()).unwrap();
        assert_eq!(Vec::from_iter(details.history.forks()), [(0x1f, 7)]);
        assert_eq!(checkpoint.encode(&details).trim_end(), sample);
    }

    #[test]
    fn sample_with_keys_of_format_1_round_trips() {
        let sample = r#"{"keys_1":[{"after_zxid":"0x0","from_zxid":"0x1","from_ms":3,"recipients":["age1a"]},{"after_zxid":"0x9","from_zxid":null,"from_ms":0,"recipients":["age1b"]}],"member":"1","restorable_ms":0,"time_ms":5,"writer_id":"0x0","zxid":"0x9"}"#;
        let (checkpoint, details) = StoredCheckpoint::decode(sample.as_bytes()).unwrap();
        assert!(details.keys.needs_snapshot());
        assert_eq!(checkpoint.encode(&details).trim_end(), sample);
    }
}

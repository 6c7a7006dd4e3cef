//! Records which keys each range of a timeline needs. An age file does not name its recipients, so a writer with
//! only a public key cannot learn that from the objects.
//!
//! A timeline's checkpoint stores this record. After a change of keys, a restore still needs the old ones until a snapshot
//! with the new ones is stored.

use std::collections::BTreeSet;
use std::path::Path;

use serde::{Deserialize, Serialize};
use zooid_model::id::HexId;

use crate::catalog::TimelineEntry;
use crate::error::BackupError;
use crate::keys::EncryptionKeys;
use crate::names::BackupObject;

/// Bounds the size of a checkpoint.
const MAX_RANGES: usize = 32;

/// The objects that were written with one set of keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRange {
    /// The log after this zxid has these keys.
    pub after_zxid: HexId,
    /// The first point that needs no earlier key. `None` until a snapshot with these keys is stored.
    pub from_zxid: Option<HexId>,
    /// The time in the name of that snapshot. Another one of the same zxid may have earlier keys.
    from_ms: i64,
    /// The public keys. The secret key of any one suffices.
    pub recipients: BTreeSet<String>,
}

/// The `keys_1` of a checkpoint, oldest first. A checkpoint can omit it, which makes the keys unknown.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyHistory(pub Vec<KeyRange>);

impl KeyHistory {
    /// Whether the timeline is unencrypted, or its keys are unknown.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the log after `zxid` is known to have these keys.
    pub fn matches(&self, keys: &EncryptionKeys, entry: &TimelineEntry, zxid: i64) -> bool {
        let own = keys.names();
        match self.0.last() {
            Some(last) => last.recipients == own && last.after_zxid.0 <= zxid,
            // Without a record, only the absence of encryption can be confirmed, from the object names.
            None => own.is_empty() && !is_encrypted(entry),
        }
    }

    /// Records that the log after `zxid` has these keys, unless they are the newest already. The oldest ranges make
    /// room.
    pub fn continue_with(&mut self, keys: &EncryptionKeys, zxid: i64) {
        let recipients = keys.names();
        let is_new = self.0.last().is_none_or(|it| it.recipients != recipients);
        // An unencrypted timeline records no range.
        if is_new && !recipients.is_empty() {
            // Drop the oldest ranges, so that at most `MAX_RANGES` remain with the new one.
            self.0.drain(..self.0.len().saturating_sub(MAX_RANGES - 1));
            self.0.push(KeyRange {
                after_zxid: HexId(zxid),
                from_zxid: None,
                from_ms: 0,
                recipients,
            });
        }
    }

    /// Whether the newest keys alone restore nothing yet.
    pub fn needs_snapshot(&self) -> bool {
        self.0.last().is_some_and(|last| last.from_zxid.is_none())
    }

    /// Records a snapshot with the newest keys, if it is their first.
    pub fn add_snapshot(&mut self, snapshot: &BackupObject) {
        if let Some(last) = self.0.last_mut().filter(|it| it.from_zxid.is_none()) {
            (last.from_zxid, last.from_ms) = (Some(HexId(snapshot.upto())), snapshot.time_ms());
        }
    }

    /// Returns whether all snapshots with the newest keys have disappeared from `entry`. Those keys then need a new one.
    pub fn check_snapshots(&mut self, entry: &TimelineEntry) -> bool {
        let Some(range) = self.0.last_mut() else {
            return false;
        };
        // No snapshot with these keys was stored yet, so none can be lost.
        let Some(HexId(from_zxid)) = range.from_zxid else {
            return false;
        };
        // The first snapshot with these keys may have expired, but every later one has them too.
        // Snapshots are ordered by zxid and then by time, because an idle ensemble stores several with the same zxid.
        let has_keys = |it: &BackupObject| (it.upto(), it.time_ms()) >= (from_zxid, range.from_ms);
        let is_lost = !entry.snapshots.iter().any(has_keys);
        if is_lost {
            range.from_zxid = None;
        }
        is_lost
    }
}

/// Fails if `keys` is empty and one of the timelines in `entries` is encrypted. A forgotten key file must not silently add
/// plaintext to that timeline, or begin an unencrypted one at the same location.
pub fn require_encryption(
    keys: &EncryptionKeys,
    entries: &[TimelineEntry],
) -> Result<(), BackupError> {
    match !keys.encrypt() && entries.iter().any(is_encrypted) {
        true => Err(BackupError::Usage(
            "the backup is encrypted, so nothing is added without a key: specify the key file (--key-file or \
             backup.keyFile), or use a new location"
                .to_owned(),
        )),
        false => Ok(()),
    }
}

/// Whether a timeline's newest snapshot or segment is encrypted.
fn is_encrypted(entry: &TimelineEntry) -> bool {
    let mut newest = entry
        .snapshots
        .last()
        .into_iter()
        .chain(entry.pieces.last());
    newest.any(|object| object.encrypted)
}

/// Reads a key file that the server also reads at startup. Returns `None` for a pipe, which can be read only once.
pub fn reread_keys(file: &Path) -> Option<Result<EncryptionKeys, BackupError>> {
    let is_pipe_or_device = file.exists() && !file.is_file() && !file.is_dir();
    (!is_pipe_or_device).then(|| EncryptionKeys::read(Some(file)))
}

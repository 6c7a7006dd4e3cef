//! Reads the `backup.*` settings of the server's continuous backup.

use std::path::PathBuf;

use crate::keys::table::Key;
use crate::parsing::values::{Values, java_trim};
use crate::problem::WarningSeverity;
use crate::sections::read::{at_least_one, choice, part, path, positive};

part! {
    /// The continuous backup of committed transactions.
    BackupConfig(v, place: String) {
        /// The backup location: a directory or an object store URL.
        location: String = place,
        /// Which member writes the backup.
        archiver: BackupWriterChoice = archiver(v),
        /// The file with the public keys for encryption. `None` disables encryption.
        key_file: Option<PathBuf> = path(v, Key::BackupKeyFile).filter(|path| !path.as_os_str().is_empty()),
        /// The interval between uploads of new transactions, ms.
        interval_ms: u64 = u64::from(at_least_one(v, Key::BackupInterval)) * 1000,
        /// The interval between snapshots, ms.
        snapshot_interval_ms: u64 = u64::from(at_least_one(v, Key::BackupSnapshotInterval)) * 60_000,
        /// The retention period in days. `None` disables the age limit.
        retain_days: Option<u32> = positive(v.int(Key::BackupRetainDays)),
        /// The number of snapshots to retain. `None` disables the count limit.
        retain_snapshots: Option<u32> = positive(v.int(Key::BackupRetainSnapshots)),
        /// Whether the backup is compressed.
        is_compressed: bool = choice(v, Key::BackupCompression, [("zstd", true), ("none", false)]),
        /// The maximum bytes of log retained while the backup location is unreachable. `None`
        /// derives the limit from the free disk space.
        max_log_bytes: Option<u64> = max_log_bytes(v),
    }
}

/// Which member of an ensemble writes the backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BackupWriterChoice {
    /// Any member that has a backup location.
    Any,
    /// The member with this server ID.
    Member(i64),
}

impl BackupConfig {
    /// Reads the settings. Returns `None` if no backup location is set.
    pub(crate) fn find(v: &mut Values) -> Option<BackupConfig> {
        let place = v.text(Key::BackupPlace).unwrap_or_default();
        let place = java_trim(&place).to_owned();
        if !place.is_empty() {
            // A directory or prefix in UTF-8 would silently become another one.
            path(v, Key::BackupPlace);
            return Some(BackupConfig::read(v, place));
        }
        let others = [
            Key::BackupMember,
            Key::BackupKeyFile,
            Key::BackupInterval,
            Key::BackupSnapshotInterval,
            Key::BackupRetainDays,
            Key::BackupRetainSnapshots,
            Key::BackupCompression,
            Key::BackupLogLimit,
        ];
        for key in others {
            if v.value(key).is_some() {
                let text = "has no effect: backups are disabled without backup.location";
                v.warn_key(WarningSeverity::Warning, key, text);
            }
        }
        None
    }
}

fn archiver(v: &mut Values) -> BackupWriterChoice {
    let text = v.text(Key::BackupMember).unwrap_or_default();
    let said = java_trim(&text);
    if said.is_empty() || said.eq_ignore_ascii_case("any") {
        return BackupWriterChoice::Any;
    }
    match said.parse() {
        Ok(number) => BackupWriterChoice::Member(number),
        Err(_) => {
            let text = "expected a server ID, as in the myid file, or any";
            v.problem_key(Key::BackupMember, text);
            BackupWriterChoice::Any
        }
    }
}

fn max_log_bytes(v: &mut Values) -> Option<u64> {
    v.value(Key::BackupLogLimit)?;
    let limit = positive(v.int(Key::BackupLogLimit));
    if limit.is_none() {
        let text = "must be at least 1; using the default, which depends on the free space";
        v.warn_key(WarningSeverity::Warning, Key::BackupLogLimit, text);
    }
    limit.map(|limit| u64::from(limit) << 20)
}

//! Storage errors, which name the affected file and tell the operator what to do.

use crate::files::LockError;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

/// An error from a storage operation.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// A system call failed.
    #[error("cannot {doing} {}: {source}", .path.display())]
    Io {
        /// The failed operation, as a verb.
        doing: &'static str,
        /// The affected file or directory.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// A transaction log is corrupt.
    #[error(transparent)]
    CorruptLog(#[from] Box<CorruptLog>),
    /// A snapshot is corrupt.
    #[error("snapshot {} is damaged at byte {offset} of its content: {what}", .path.display())]
    CorruptSnapshot {
        /// The snapshot file; empty if the snapshot was received over the network.
        path: PathBuf,
        /// Offset in the uncompressed content.
        offset: u64,
        /// Description of the corruption.
        what: String,
    },
    /// Snapshots exist, but none can be loaded.
    #[error(
        "no snapshot in {} can be loaded:{}; restore the directory from a backup or from another member; if the \
         logs begin with the first transaction, move the snapshots away and start with snapshot.trust.empty=true",
        .dir.display(), list(.tried)
    )]
    NoValidSnapshot {
        /// The snapshot directory.
        dir: PathBuf,
        /// Each candidate and the reason it was rejected, newest first.
        tried: Vec<String>,
    },
    /// Logs exist, but there is no snapshot to replay them on.
    #[error(
        "{} holds no snapshot, but {} holds log entries up to zxid {last_zxid:#x}: their base snapshot is \
         missing; restore it from a backup, or set snapshot.trust.empty=true if the logs begin with the first \
         transaction",
        .snap_dir.display(), .log_dir.display()
    )]
    SnapshotMissing {
        /// The snapshot directory.
        snap_dir: PathBuf,
        /// The log directory.
        log_dir: PathBuf,
        /// The last zxid in the logs.
        last_zxid: i64,
    },
    /// The configured directories cannot be used.
    #[error("{path}: {what}", path = .path.display())]
    Directory {
        /// The unusable directory.
        path: PathBuf,
        /// The reason and the remedy.
        what: String,
    },
    /// The process's user has no write permission on a path that the server must write.
    #[error("{path}: is not writable: {what}", path = .path.display())]
    NotWritable {
        /// The affected file or directory.
        path: PathBuf,
        /// The operating system's error and its explanation.
        what: String,
    },
    /// Another server is using the directory.
    #[error(
        "{} is locked: another server {}; stop it, or give this server its own directory",
        .path.display(), .source
    )]
    Locked {
        /// The lock file.
        path: PathBuf,
        /// The lock error, which identifies the holder.
        source: LockError,
    },
    /// The log writer failed earlier, so the state of its file is unknown.
    #[error(
        "the transaction log is unusable after an earlier error; restart the server to recover from disk"
    )]
    GivenUp,
    /// The state was replaced while a snapshot of it was being written.
    #[error("snapshot abandoned: the data tree was replaced while the snapshot was being written")]
    Superseded,
    /// Creating a log file would overwrite one that holds entries.
    #[error("refusing to overwrite the transaction log {}, which already has entries from zxid {zxid:#x}", .path.display())]
    WouldOverwrite {
        /// The existing file.
        path: PathBuf,
        /// The zxid of its first entry.
        zxid: i64,
    },
    /// An entry was rejected before it reached the log.
    #[error(transparent)]
    Entry(#[from] EntryError),
    /// The log cannot be truncated to the requested zxid.
    #[error("cannot truncate to zxid {zxid:#x}: {what}")]
    Truncate {
        /// The requested zxid.
        zxid: i64,
        /// The reason.
        what: String,
    },
    /// The log ends before a zxid that a learner needs.
    #[error("the log ends at {last_zxid:#x}, before {zxid:#x}")]
    LogTooShort {
        /// The last zxid in the log.
        last_zxid: i64,
        /// The last zxid that the learner needs.
        zxid: i64,
    },
    /// The state received from the leader is unusable.
    #[error("cannot install the snapshot that the leader sent (zxid {zxid:#x}): {what}")]
    BadState {
        /// The last zxid of that state.
        zxid: i64,
        /// The reason.
        what: String,
    },
    /// Data that is about to be replaced cannot be preserved.
    #[error(
        "this server has data that the leader lacks, and cannot save a copy in {} before it resynchronises: \
         {source}; free disk space there, then start again",
        .dir.display()
    )]
    CannotKeep {
        /// The directory that was to hold the preserved data.
        dir: PathBuf,
        /// The underlying error.
        source: Box<StoreError>,
    },
    /// An epoch file is invalid or inconsistent.
    #[error("{}: {what}", .path.display())]
    Epoch {
        /// The epoch file.
        path: PathBuf,
        /// The problem and the remedy.
        what: String,
    },
}

/// The reason for rejecting an entry that could not be read back from the log.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EntryError {
    /// The payload exceeds Java's read limit (`jute.maxbuffer` plus its extra size).
    #[error(
        "cannot log a transaction of {len} bytes: recovery reads at most {max} bytes per transaction"
    )]
    TooLong {
        /// Payload length in bytes.
        len: usize,
        /// Maximum payload length in bytes.
        max: usize,
    },
    /// The payload is shorter than a transaction header.
    #[error("cannot log a transaction of {len} bytes: it is shorter than the 32-byte header")]
    TooShort {
        /// Payload length in bytes.
        len: usize,
    },
    /// The zxid does not follow the previous one. A gap in the log is fatal for every reader.
    #[error(
        "cannot log transaction {zxid:#x}: its zxid does not follow the previous one, {previous:#x}"
    )]
    OutOfOrder {
        /// The previous zxid.
        previous: i64,
        /// The rejected zxid.
        zxid: i64,
    },
}

/// The location and kind of corruption in a transaction log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CorruptLog {
    /// The log file.
    pub file: PathBuf,
    /// Offset of the corrupt entry.
    pub offset: u64,
    /// The zxid of that entry, if it is readable.
    pub zxid: Option<i64>,
    /// The last valid zxid before that entry.
    pub after: Option<i64>,
    /// The kind of corruption.
    pub what: CorruptionKind,
}

/// A kind of log corruption.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CorruptionKind {
    /// The file is shorter than the file header.
    ShortHeader {
        /// File length in bytes.
        len: u64,
    },
    /// The first four bytes are not `ZKLG`.
    Magic([u8; 4]),
    /// The entry's length field is invalid.
    Length(i32),
    /// The payload does not match its checksum.
    Checksum {
        /// The Adler-32 stored in the file.
        stored: u64,
        /// The Adler-32 computed from the payload.
        computed: u32,
    },
    /// The payload is too short for a transaction header.
    TooShort(usize),
    /// The entry cannot be decoded or applied.
    Content(String),
    /// Transactions are missing before this entry.
    Hole {
        /// The last zxid before the gap.
        previous: i64,
        /// The preceding file and the offset of its incomplete entry, if it ends in one.
        torn: Option<(PathBuf, u64)>,
        /// The preceding file and the offset at which its entries end. Reported if `torn` is
        /// `None`.
        before: Option<(PathBuf, u64)>,
    },
    /// The log appears to end here, but intact entries follow.
    EntriesFollow {
        /// Offset of the first intact entry.
        offset: u64,
        /// The zxid of that entry.
        zxid: i64,
    },
}

impl CorruptLog {
    /// Returns recovery advice for the operator.
    pub fn help(&self) -> &'static str {
        match self.what {
            CorruptionKind::Hole { .. } => {
                "an earlier log is missing or damaged: restore the file from a backup, unless another member \
                 has the data"
            }
            CorruptionKind::ShortHeader { .. } | CorruptionKind::Magic(_) => {
                "if the file is not a log of this server, move it away; otherwise restore it from a backup, \
                 unless another member has the data"
            }
            _ => "restore the file from a backup, unless another member has the data",
        }
    }
}

impl std::error::Error for CorruptLog {}

impl fmt::Display for CorruptLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "log {} is damaged at offset {}",
            self.file.display(),
            self.offset
        )?;
        if let Some(zxid) = self.zxid {
            write!(f, " (zxid {zxid:#x})")?;
        }
        write!(f, ": {}", self.what)?;
        match self.after {
            Some(after) => write!(f, "; the last good entry is zxid {after:#x}")?,
            None => write!(f, "; no good entry comes before it")?,
        }
        write!(f, "; {}", self.help())
    }
}

impl fmt::Display for CorruptionKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CorruptionKind::ShortHeader { len } => {
                write!(f, "the file has {len} bytes, less than the 16-byte header")
            }
            CorruptionKind::Magic(bytes) => {
                write!(
                    f,
                    "the file starts with {bytes:02x?}, a log starts with ZKLG"
                )
            }
            CorruptionKind::Length(length) => write!(f, "invalid entry length {length}"),
            CorruptionKind::Checksum { stored, computed } => {
                write!(
                    f,
                    "the checksum is {computed:08x}, the file says {stored:08x}"
                )
            }
            CorruptionKind::TooShort(len) => {
                write!(f, "{len} bytes are too few for a transaction header")
            }
            CorruptionKind::Content(what) => f.write_str(what),
            CorruptionKind::Hole {
                previous,
                torn,
                before,
            } => {
                write!(f, "transactions after {previous:#x} are missing")?;
                match (torn, before) {
                    (Some((file, offset)), _) => {
                        write!(f, " ({} ends inside an entry at {offset})", file.display())
                    }
                    (None, Some((file, offset))) => {
                        write!(f, " (the entries of {} end at {offset})", file.display())
                    }
                    (None, None) => Ok(()),
                }
            }
            CorruptionKind::EntriesFollow { offset, zxid } => write!(
                f,
                "the entry is incomplete, but a complete one (zxid {zxid:#x}) follows at {offset}"
            ),
        }
    }
}

fn list(lines: &[String]) -> String {
    lines.iter().map(|line| format!("\n  {line}")).collect()
}

/// Attaches the operation and the path to an I/O error.
pub trait IoContext<T> {
    /// Converts an error into [`StoreError::Io`] with the given `doing` and `path`.
    fn on(self, doing: &'static str, path: &Path) -> Result<T, StoreError>;
}

impl<T> IoContext<T> for io::Result<T> {
    fn on(self, doing: &'static str, path: &Path) -> Result<T, StoreError> {
        let path = path.to_path_buf();
        self.map_err(|source| StoreError::Io {
            doing,
            path,
            source,
        })
    }
}

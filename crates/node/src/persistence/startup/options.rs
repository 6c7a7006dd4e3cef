//! Defines the inputs and the errors of startup.

use crate::persistence::disk::SnapshotFormat;
use crate::persistence::recover::{RecoveryError, RecoveryProgress};
use std::path::PathBuf;
use zooid_store::StoreError;
use zooid_store::recover::RecoverOptions;
use zooid_store::snapshot::Compression;

/// Receives progress reports while the data is loaded.
pub type ProgressFn<'p> = dyn FnMut(RecoveryProgress<'_>) + Send + 'p;

/// Whether another server has a copy of the data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Redundancy {
    /// A standalone server.
    Standalone,
    /// The only voter of an ensemble.
    SoleVoter,
    /// A member that can synchronise from another voter.
    Replicated,
}

/// How a server opens its data.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct StartupOptions {
    /// Whether damage can be repaired from a peer.
    pub redundancy: Redundancy,
    /// A random number, which pairs new directories.
    pub seed: u64,
    /// How the files are read.
    pub recover: RecoverOptions,
    /// How a snapshot is written.
    pub format: SnapshotFormat,
    /// The maximum entries and bytes of the log's tail that are retained for learners.
    pub tail: (usize, usize),
    /// Off to imitate Java, which ignores the record and repairs nothing.
    pub keeps_record: bool,
    /// Whether damaged data is cut to its readable prefix even without peers. It stays marked as
    /// damaged until the caller records a fork.
    pub accepts_loss: bool,
    /// Off if the data is known to be complete without a log, although it has epoch files and no record.
    pub expects_log: bool,
}

impl StartupOptions {
    /// Returns the options of a server with default settings.
    pub fn new(redundancy: Redundancy, seed: u64) -> StartupOptions {
        StartupOptions {
            redundancy,
            seed,
            recover: RecoverOptions {
                max_payload: i32::MAX as usize,
                ..RecoverOptions::default()
            },
            format: SnapshotFormat {
                compression: Compression::Plain,
                last_zxid_section: true,
            },
            tail: (0, 0),
            keeps_record: true,
            accepts_loss: false,
            expects_log: true,
        }
    }

    pub(super) fn refuses_damage(&self) -> bool {
        !self.repairs_itself() && !self.accepts_loss
    }

    pub(super) fn repairs_itself(&self) -> bool {
        self.redundancy == Redundancy::Replicated && self.keeps_record
    }
}

/// Why a server cannot show that its data is complete.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Damage {
    /// A log, every snapshot or an epoch file is invalid.
    #[error(transparent)]
    File(StoreError),
    /// A snapshot and the log do not yield a valid tree.
    #[error(transparent)]
    Tree(RecoveryError),
    /// The data ends before the recorded position.
    #[error(
        "the data ends at zxid {last_zxid:#x}, but this server had synced up to {synced:#x}: a log in {} is missing \
         or damaged, the volume of dataLogDir is not mounted, or the files were copied during writes (then remove \
         each zooid-record from the copy)", .log_dir.display()
    )]
    #[non_exhaustive]
    Incomplete {
        /// The last readable zxid.
        last_zxid: i64,
        /// The recorded lower bound.
        synced: i64,
        /// The log directory.
        log_dir: PathBuf,
    },
    /// This `dataLogDir` was last used with another `dataDir`.
    #[error("the logs in dataLogDir {} belong to another dataDir: check which volumes are mounted. If you have moved \
         the logs there, remove version-2/zooid-record from dataLogDir", .0.display())]
    MismatchedLogs(PathBuf),
    /// No copy of this record is intact.
    #[error("{} is damaged, so the data cannot be shown to be complete", .0.display())]
    UnreadableRecord(PathBuf),
    /// An epoch file in this directory is missing, or older than the record.
    #[error("an epoch file in {} is missing or outdated", .0.display())]
    LostEpoch(PathBuf),
    /// This directory has epoch files, but no snapshot or log.
    #[error("this member has lost its data and has only its epoch files in {}", .0.display())]
    OnlyEpochs(PathBuf),
    /// Only the epoch files show that the server has been in a quorum, and this log directory has no log.
    #[error("the epoch files show that this server has been a member of an ensemble, but {} has no transaction log: \
         check dataLogDir, and that its volume is mounted", .0.display())]
    MissingLog(PathBuf),
    /// A server without peers has the directory of a recovering member.
    #[error("the data was found damaged or outdated earlier, and has not been repaired")]
    Unrepaired,
}

/// Why a server cannot open its data.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartupError {
    /// A file operation failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The files are intact, but cannot be served with these settings.
    #[error(transparent)]
    Recovery(#[from] RecoveryError),
    /// The data is damaged, and no peer can repair it. Nothing was changed.
    #[error("{damage}")]
    #[non_exhaustive]
    Damaged {
        /// What was found.
        damage: Box<Damage>,
        /// The end of the readable prefix.
        last_zxid: i64,
    },
}

//! Keeps the released names of items that have moved or were renamed.

pub use crate::{CorruptionKind as Damage, FileSystem as Files, OsFileSystem as OsFiles};

pub(crate) mod epochs {
    use crate::epochs::{Epochs, persist, resolve};
    pub use crate::epochs::{persist as keep, resolve as judge};
    use crate::{FileSystem, StoreError};
    use std::path::Path;

    #[doc(hidden)]
    pub fn load(files: &dyn FileSystem, dir: &Path, last_zxid: i64) -> Result<Epochs, StoreError> {
        let epochs = resolve(files, dir, last_zxid)?;
        persist(files, dir, epochs)?;
        Ok(epochs)
    }
}

pub(crate) mod error {
    pub use crate::error::{CorruptionKind as Damage, IoContext as Context};
}

pub(crate) mod files {
    pub use crate::files::{
        DirectoryEntry as Listed, FileMetadata as Meta, FileSystem as Files,
        OsFileSystem as OsFiles,
    };
}

pub(crate) mod kept {
    pub use crate::kept::{
        MAX_PRESERVED_DIRS as MOST_KEPT, PRESERVED_DIR_PREFIX as KEPT, preserve as keep,
    };
}

pub(crate) mod layout {
    pub use crate::layout::ZxidFile as NamedFile;
}

pub(crate) mod log {
    pub use crate::log::{ENTRY_HEADER_BYTES as ENTRY_HEAD, TXN_HEADER_BYTES as TXN_HEADER};
}

pub(crate) mod mem {
    pub use crate::mem::MemFileSystem as MemFiles;
}

pub(crate) mod purge {
    pub use crate::purge::PurgeResult as Purged;
}

pub(crate) mod recover {
    pub use crate::recover::{
        EntryLocation as EntryAt, RecoveryBase as Base, RecoveryResult as Recovered,
        RecoveryTarget as Restore,
    };
}

pub(crate) mod snapshot {
    pub use crate::snapshot::{ChecksumTrailer as Seal, DiscardingSink as CheckOnly};
}

pub(crate) mod snapshot_parse {
    pub use crate::snapshot::parse::{ChecksumTrailer as Seal, ParseStep as Step};
}

pub(crate) mod tail {
    pub use crate::tail::{LogPosition as Place, LogRangeItem as Found, LogRangeReader as Tail};
}

pub(crate) mod truncate {
    /// No longer used: every truncation preserves what it removes.
    pub const MAX_UNCOMMITTED: usize = 2000;
    pub use crate::truncate::{TruncationPlan as Truncation, TruncationResult as Truncated};
    pub use MAX_UNCOMMITTED as MOST_UNCOMMITTED;
}

mod methods {
    use crate::DataDirs;
    use crate::FileSystem;
    use crate::StoreError;
    use crate::log::LogWriter;
    use crate::log_reader::LogReader;
    use crate::recover::RecoveryResult;
    use crate::tail::LogPosition;
    use crate::tail::LogRangeReader;
    use crate::truncate::TruncationPlan;
    use crate::truncate::TruncationResult;
    use std::path::Path;

    #[doc(hidden)]
    impl LogWriter {
        pub fn is_given_up(&self) -> bool {
            self.has_failed()
        }
    }

    #[doc(hidden)]
    impl LogReader {
        pub fn find_entry_behind(
            &self,
            from: u64,
            last: Option<i64>,
        ) -> Result<Option<(u64, i64)>, StoreError> {
            self.find_entry_after(from, last)
        }

        pub fn is_zero_behind(&self, offset: u64) -> Result<bool, StoreError> {
            self.is_zero_from(offset)
        }

        pub fn lacks_one_bit(&self, offset: u64) -> Result<bool, StoreError> {
            self.has_single_bit_flip(offset)
        }

        pub fn lacks_sector(&self, offset: u64, until: u64) -> Result<bool, StoreError> {
            self.has_unwritten_sector(offset, until)
        }
    }

    #[doc(hidden)]
    impl RecoveryResult {
        pub fn make_good(&self, files: &dyn FileSystem, dirs: &DataDirs) -> Result<(), StoreError> {
            self.repair_directory(files, dirs)
        }
    }

    #[doc(hidden)]
    impl LogRangeReader {
        pub fn place(&self) -> Option<LogPosition> {
            self.log_position()
        }
    }

    #[doc(hidden)]
    impl TruncationPlan {
        pub fn carry_out(
            self,
            files: &dyn FileSystem,
            dirs: &DataDirs,
        ) -> Result<TruncationResult, StoreError> {
            self.execute(files, dirs)
        }

        pub fn cut_file(&self) -> Option<&Path> {
            self.truncated_file()
        }

        pub fn takes_committed(&self) -> bool {
            self.removes_committed()
        }
    }
}

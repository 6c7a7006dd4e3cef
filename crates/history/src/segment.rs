//! Reads one log segment at a time, for searches that go backwards through the history.

use std::io::ErrorKind::NotFound;
use std::path::PathBuf;

use zooid_backup::{BackupLogItem, History as Backup};
use zooid_store::log_reader::LogReader;
use zooid_store::tail::has_gap;
use zooid_store::{DataDirs, OsFileSystem, StoreError};

use crate::storage::{MAX_ENTRY_BYTES, ReadError, Storage, is_empty_range};

/// A local log file or its part between two index marks, or a log segment in the backup.
#[derive(Debug)]
pub struct Segment {
    after: i64,
    origin: SegmentOrigin,
}

#[derive(Debug)]
enum SegmentOrigin {
    Local(DataDirs, PathBuf),
    /// A backup, and the directories whose log continues it.
    Backup(Backup, Option<DataDirs>),
}

/// What [`Segment::read`] passes to its visitor.
#[derive(Debug, Clone, Copy)]
pub enum SegmentItem<'e> {
    /// A transaction's zxid and payload.
    Transaction(i64, &'e [u8]),
    /// Transactions may be missing between the previous one and this zxid.
    GapBefore(i64),
}

impl Storage {
    /// Returns the local segments, newest first.
    pub fn local_segments(&self) -> Result<Vec<Segment>, ReadError> {
        let Some(dirs) = self.dirs() else {
            return Ok(Vec::new());
        };
        let logs = dirs.logs(&OsFileSystem)?;
        let logs = logs.into_iter().rev().filter(|log| log.len > 0);
        let mut segments = Vec::new();
        for log in logs {
            let marks = dirs.log_marks(&log).into_iter().rev().map(|mark| mark.zxid);
            segments.extend(marks.chain([log.zxid]).map(|first| Segment {
                after: first - 1,
                origin: SegmentOrigin::Local(dirs.clone(), log.path.clone()),
            }));
        }
        Ok(segments)
    }

    /// Returns the segments in the backup, newest first.
    pub fn backup_segments(&self) -> Result<Vec<Segment>, ReadError> {
        let Some(backup) = self.backup()? else {
            return Ok(Vec::new());
        };
        let segments = backup.begins().map(|(after, _)| Segment {
            after,
            origin: SegmentOrigin::Backup(backup.clone(), self.dirs().cloned()),
        });
        let mut segments: Vec<Segment> = segments.collect();
        segments.sort_by_key(|segment| std::cmp::Reverse(segment.after));
        Ok(segments)
    }
}

impl Segment {
    /// Returns the zxid that precedes the segment.
    pub fn after(&self) -> i64 {
        self.after
    }

    /// Visits the transactions up to and including `upto`. If the segment ends earlier, the rest is a gap.
    pub fn read(&self, upto: i64, visit: &mut dyn FnMut(SegmentItem<'_>)) -> Result<(), ReadError> {
        let mut last = self.after;
        let (dirs, path) = match &self.origin {
            SegmentOrigin::Local(dirs, path) => (dirs, path),
            SegmentOrigin::Backup(backup, dirs) => {
                let mut segments = backup.segments();
                loop {
                    match segments.advance(last, upto)? {
                        BackupLogItem::Entry(zxid) => {
                            let (_, entry) = segments
                                .entry()
                                .expect("the reader is positioned at an entry");
                            visit(SegmentItem::Transaction(zxid, entry.payload));
                            last = zxid;
                        }
                        BackupLogItem::Nothing if last < upto => {
                            let is_joined = |dirs| is_empty_range(dirs, last, upto);
                            if dirs.as_ref().map(is_joined).transpose()? != Some(true) {
                                visit(SegmentItem::GapBefore(upto + 1));
                            }
                            return Ok(());
                        }
                        BackupLogItem::Nothing | BackupLogItem::Joined => return Ok(()),
                    }
                }
            }
        };
        let mut reader = match LogReader::open(&OsFileSystem, path, MAX_ENTRY_BYTES) {
            Ok(reader) => reader,
            // A purge removed the file after the directory was listed.
            Err(StoreError::Io { source, .. }) if source.kind() == NotFound => {
                if last < upto {
                    visit(SegmentItem::GapBefore(upto + 1));
                }
                return Ok(());
            }
            Err(error) => return Err(error.into()),
        };
        let mut next = upto + 1;
        reader.seek(dirs, self.after + 1)?;
        while let Some(entry) = reader.next_entry()? {
            if entry.zxid > upto {
                next = entry.zxid;
                break;
            }
            // Java logs some transactions twice.
            if entry.zxid > last {
                if has_gap(&OsFileSystem, dirs, last, entry.zxid)? {
                    visit(SegmentItem::GapBefore(entry.zxid));
                }
                visit(SegmentItem::Transaction(entry.zxid, entry.payload));
                last = entry.zxid;
            }
        }
        if last < upto && has_gap(&OsFileSystem, dirs, last, next)? {
            visit(SegmentItem::GapBefore(next));
        }
        Ok(())
    }
}

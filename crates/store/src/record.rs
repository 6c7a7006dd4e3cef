//! Stores what a server knows about its own data, so that the next start can detect a loss.
//!
//! Both `version-2` directories hold the same file, which Java ignores. It has two frames, each at
//! a multiple of 4 KiB. [`Record::commit`] replaces the file atomically. [`Record::update`]
//! overwrites the second frame without a sync; if a power failure tears it, the first one applies.
//!
//! A frame is `ZOID`, the length and Adler-32 of its body, and the body. The body starts with the
//! format number. Readers ignore bytes after the fields that they know.

use crate::durable::replace_durably;
use crate::epochs::Epochs;
use crate::error::{IoContext, StoreError};
use crate::files::{FileIdentity, FileSystem, read_small, unfinished};
use crate::layout::DataDirs;
use crate::recover::last_logged_zxid;
use std::path::Path;
use zooid_proto::jute::{JuteError, Reader, Writer};
use zooid_proto::provenance::{Position, Provenance};

/// The name of the record in each `version-2` directory.
pub const FILE_NAME: &str = "zooid-record";

const MAGIC: &[u8] = b"ZOID";
const FORMAT: i32 = 1;

/// The frames share no page, so a torn update cannot damage the first one.
const FRAME_ALIGNMENT: usize = 4096;

/// Bounds the read of a damaged file. A record has a few KiB.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// The facts that a server has recorded about its data directories.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Record {
    /// Increases with every write. The highest one in either directory applies.
    pub sequence: i64,
    /// Equal in a `dataDir` and `dataLogDir` that belong together; 0 until a server has used them.
    pub pair_id: i64,
    /// A lower bound of the last synced zxid.
    pub synced: i64,
    /// Lower bounds of a member's epoch files.
    pub epochs: Option<Epochs>,
    /// The exact position at a clean stop, until the server writes again.
    pub stopped_at: Option<Position>,
    /// The zxids of the newest snapshots that the server has found or written.
    pub snapshots: Vec<i64>,
    /// The history of the data.
    pub provenance: Provenance,
    /// Whether a server is writing the directories. A copy of them is then not atomic.
    pub is_live: bool,
    /// The files that a live record was written to.
    originals: Vec<FileIdentity>,
}

/// The records of both directories, combined.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct StoredRecords {
    /// The newest record that describes `dataDir`.
    pub newest: Option<Record>,
    /// Whether a record exists, and no copy of it is intact.
    pub is_unreadable: bool,
    /// Whether `dataLogDir` was last used with another `dataDir`.
    pub is_mismatched: bool,
    /// Whether the directories can be a copy of a running server's. The log may then end before the record's claims.
    pub is_live_copy: bool,
}

/// Reads the records. One copy suffices, because operators move logs with or without it.
pub fn read(files: &dyn FileSystem, dirs: &DataDirs) -> Result<StoredRecords, StoreError> {
    let mut stored = StoredRecords::default();
    let (version_dirs, mut has_original, mut found) = (dirs.version_dirs(files), false, 0);
    for dir in &version_dirs {
        let copy = read_copy(files, dir)?;
        found += usize::from(!matches!(copy, RecordCopy::Absent));
        has_original |= matches!(&copy, RecordCopy::Intact(it) if !it.is_copied_to(files, dir));
        match (copy, &stored.newest) {
            (RecordCopy::Absent, _) => {}
            (RecordCopy::Damaged, _) => stored.is_unreadable = true,
            (RecordCopy::Intact(log), Some(data)) if !log.pairs_with(data) => {
                stored.is_mismatched = log.describes_logs(files, dirs);
            }
            (RecordCopy::Intact(log), Some(data)) if log.sequence <= data.sequence => {}
            (RecordCopy::Intact(record), _) => stored.newest = Some(*record),
        }
    }
    stored.is_unreadable &= stored.newest.is_none();
    if let Some(record) = stored.newest.as_ref().filter(|_| !has_original) {
        // A copy can precede the first log, but not the first snapshot or either directory's record.
        let has_all_records = found >= record.originals.len().max(version_dirs.len());
        stored.is_live_copy =
            !dirs.logs(files)?.is_empty() || has_all_records && !dirs.snapshots(files)?.is_empty();
    }
    Ok(stored)
}

/// Returns the recorded history of the data, or `None` without a readable record.
pub fn read_provenance(
    files: &dyn FileSystem,
    dirs: &DataDirs,
) -> Result<Option<Provenance>, StoreError> {
    Ok(read(files, dirs)?.newest.map(|record| record.provenance))
}

/// Records that an offline tool has made the data durable up to `last_zxid`.
pub fn rewrite(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    provenance: &Provenance,
    last_zxid: i64,
) -> Result<(), StoreError> {
    let previous = read(files, dirs)?.newest.unwrap_or_default();
    let mut record = Record {
        synced: last_zxid,
        epochs: None,
        stopped_at: None,
        snapshots: Vec::new(),
        provenance: provenance.clone(),
        is_live: false,
        ..previous
    };
    record.commit(files, dirs).map(drop)
}

/// The content of the record's file as last written.
#[derive(Debug)]
pub struct RecordImage {
    bytes: Vec<u8>,
    second_frame: usize,
}

impl RecordImage {
    /// Whether both directories still have this content.
    pub fn is_on_disk(&self, files: &dyn FileSystem, dirs: &DataDirs) -> bool {
        dirs.version_dirs(files).iter().all(|dir| {
            read_small(files, &dir.join(FILE_NAME), self.bytes.len())
                .is_ok_and(|bytes| bytes == self.bytes)
        })
    }
}

impl Record {
    /// Durably replaces the record in both directories.
    pub fn commit(
        &mut self,
        files: &dyn FileSystem,
        dirs: &DataDirs,
    ) -> Result<RecordImage, StoreError> {
        let version_dirs = dirs.version_dirs(files);
        self.originals.clear();
        for dir in &version_dirs {
            // The replacement below reuses this file, and the rename keeps its identity.
            if self.is_live && files.identity(dir).is_some() {
                let path = unfinished(&dir.join(FILE_NAME));
                files.create(&path).on("create", &path)?;
                self.originals.extend(files.identity(&path));
            }
        }
        let frame = self.next_frame();
        let second_frame = frame.len().next_multiple_of(FRAME_ALIGNMENT);
        let mut bytes = frame.clone();
        bytes.resize(second_frame, 0);
        bytes.extend(frame);
        for dir in &version_dirs {
            let path = dir.join(FILE_NAME);
            replace_durably(files, &unfinished(&path), &path, &bytes)?;
        }
        // On a file system without stable identities, the original must not pass for a copy.
        if version_dirs.iter().any(|dir| self.is_copied_to(files, dir)) {
            self.is_live = false;
            return self.commit(files, dirs);
        }
        Ok(RecordImage {
            bytes,
            second_frame,
        })
    }

    /// Writes the record without a sync. A power failure can undo every update since the commit
    /// that returned `image`.
    pub fn update(
        &mut self,
        files: &dyn FileSystem,
        dirs: &DataDirs,
        image: &mut RecordImage,
    ) -> Result<(), StoreError> {
        let frame = self.next_frame();
        image.bytes.truncate(image.second_frame);
        image.bytes.extend(&frame);
        for dir in dirs.version_dirs(files) {
            let path = dir.join(FILE_NAME);
            let mut file = files.open_write(&path).on("open", &path)?;
            file.write_at(&frame, image.second_frame as u64)
                .on("write to", &path)?;
        }
        Ok(())
    }

    /// Whether the record's file in `dir` is known to be none of those that a live server wrote.
    fn is_copied_to(&self, files: &dyn FileSystem, dir: &Path) -> bool {
        let is_other = |file| !self.originals.iter().any(|it| it.is_same_file(file));
        !self.originals.is_empty() && files.identity(&dir.join(FILE_NAME)).is_some_and(is_other)
    }

    /// Whether this record in `dataLogDir` belongs to `data`. A log volume that was missing may return
    /// until the member has recovered without it.
    fn pairs_with(&self, data: &Record) -> bool {
        [data.pair_id, 0].contains(&self.pair_id)
            || data.pair_id == 0
            || data.provenance.recovery.is_some() && data.pair_id == next_pair_id(self.pair_id)
    }

    /// Whether the logs can be those of this record's server. An operator may have moved others in since it stopped.
    fn describes_logs(&self, files: &dyn FileSystem, dirs: &DataDirs) -> bool {
        let last_logged =
            || last_logged_zxid(files, &dirs.logs(files).ok()?, i32::MAX as usize).ok()?;
        // A standalone server records no position at its stop, but its record is no longer live then.
        let is_stopped_standalone = self.epochs.is_none() && self.originals.is_empty();
        let end =
            (self.stopped_at.map(|it| it.zxid)).or(is_stopped_standalone.then_some(self.synced));
        end.is_none_or(|end| last_logged() <= Some(end))
    }

    fn next_frame(&mut self) -> Vec<u8> {
        self.sequence = self.sequence.saturating_add(1);
        let mut body = Vec::new();
        self.encode(&mut Writer::disk(&mut body));
        frame(&body)
    }

    fn encode(&self, out: &mut Writer<'_>) {
        out.i32(FORMAT);
        out.i64(self.sequence);
        out.i64(self.pair_id);
        out.i64(self.synced);
        let epochs = self.epochs.map(|epochs| [epochs.current, epochs.accepted]);
        for pair in [epochs, self.stopped_at.map(|at| [at.epoch, at.zxid])] {
            out.bool(pair.is_some());
            pair.into_iter().flatten().for_each(|value| out.i64(value));
        }
        out.count(Some(self.snapshots.len()));
        self.snapshots.iter().for_each(|&zxid| out.i64(zxid));
        self.provenance.encode(out);
        if !self.originals.is_empty() {
            out.count(Some(self.originals.len()));
            for file in &self.originals {
                out.i64(file.inode);
                out.i64(file.created_ns);
            }
        }
    }

    /// Returns `None` for the format of a later release.
    fn decode(body: &mut Reader<'_>) -> Result<Option<Record>, JuteError> {
        let pair = |body: &mut Reader<'_>| match body.bool()? {
            true => Ok::<_, JuteError>(Some((body.i64()?, body.i64()?))),
            false => Ok(None),
        };
        if body.i32()? != FORMAT {
            return Ok(None);
        }
        let mut record = Record {
            sequence: body.i64()?,
            pair_id: body.i64()?,
            synced: body.i64()?,
            epochs: pair(body)?.map(|(current, accepted)| Epochs { current, accepted }),
            stopped_at: pair(body)?.map(|(epoch, zxid)| Position::new(epoch, zxid)),
            snapshots: (0..body.i32()?)
                .map(|_| body.i64())
                .collect::<Result<_, _>>()?,
            provenance: Provenance::decode(body)?,
            ..Record::default()
        };
        record.is_live = body.remaining() > 0;
        if record.is_live {
            for _ in 0..body.i32()? {
                let (inode, created_ns) = (body.i64()?, body.i64()?);
                record.originals.push(FileIdentity { inode, created_ns });
            }
        }
        Ok(Some(record))
    }
}

/// The `pair_id` of a damaged member that starts without its logs.
pub fn next_pair_id(pair_id: i64) -> i64 {
    pair_id.wrapping_add(2)
}

enum RecordCopy {
    Absent,
    Damaged,
    Intact(Box<Record>),
}

fn read_copy(files: &dyn FileSystem, dir: &Path) -> Result<RecordCopy, StoreError> {
    let path = dir.join(FILE_NAME);
    let Some(meta) = files.stat(&path).on("look at", &path)? else {
        return Ok(RecordCopy::Absent);
    };
    let bytes =
        read_small(files, &path, meta.len.min(MAX_FILE_BYTES) as usize).on("read", &path)?;
    let newest = (0..bytes.len())
        .step_by(FRAME_ALIGNMENT)
        .rev()
        .find_map(|at| Record::decode(&mut Reader::new(frame_body(&bytes[at..])?)).ok());
    Ok(match newest {
        Some(Some(record)) => RecordCopy::Intact(Box::new(record)),
        // After a rollback, a later release's record is no sign of damage.
        Some(None) => RecordCopy::Absent,
        None => RecordCopy::Damaged,
    })
}

fn frame(body: &[u8]) -> Vec<u8> {
    let len = (body.len() as u32).to_be_bytes();
    [
        MAGIC,
        &len,
        &simd_adler32::adler32(&body).to_be_bytes(),
        body,
    ]
    .concat()
}

fn frame_body(bytes: &[u8]) -> Option<&[u8]> {
    let (len, rest) = bytes.strip_prefix(MAGIC)?.split_first_chunk()?;
    let (checksum, rest) = rest.split_first_chunk()?;
    let body = rest.get(..u32::from_be_bytes(*len) as usize)?;
    (simd_adler32::adler32(&body) == u32::from_be_bytes(*checksum)).then_some(body)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::OsFileSystem;
    use crate::mem::MemFileSystem;

    const PATH: &str = "/data/version-2/zooid-record";

    fn read_bytes(bytes: &[u8]) -> StoredRecords {
        let files = MemFileSystem::default();
        files.put(PATH, bytes);
        read(&files, &DataDirs::new("/data", None)).unwrap()
    }

    #[test]
    fn one_damaged_frame_leaves_the_other() {
        let (files, dirs) = (MemFileSystem::default(), DataDirs::new("/data", None));
        files.put(PATH, "");
        let mut record = Record::default();
        let mut image = record.commit(&files, &dirs).unwrap();
        let committed = record.clone();
        record.synced = 7;
        record.update(&files, &dirs, &mut image).unwrap();
        assert!(image.is_on_disk(&files, &dirs));
        for at in 0..image.bytes.len() {
            let mut bytes = image.bytes.clone();
            bytes[at] ^= 4;
            let expected = if at < FRAME_ALIGNMENT {
                &record
            } else {
                &committed
            };
            assert_eq!(read_bytes(&bytes).newest.as_ref(), Some(expected), "{at}");
        }
        assert!(read_bytes(&image.bytes[..20]).is_unreadable);
    }

    #[test]
    fn a_later_format_counts_as_no_record() {
        let stored = read_bytes(&frame(&(FORMAT + 1).to_be_bytes()));
        assert!(stored.newest.is_none() && !stored.is_unreadable);
    }

    #[test]
    fn format_1_stays_readable() {
        let hex = "\
            5a4f4944000000b2772608a4000000010000000000000009000000000000004d0000000200000005\
            01000000000000000200000000000000030100000000000000020000000200000005000000010000\
            00000000001000000001000000020000000000000000000000100000000000000000000000000000\
            000200000002000000040000000200000000000000010000000000000002ffffffffffffffff0000\
            000200000001000000000000000200000000000000020000000200000003";
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        let sample: Vec<u8> = (0..hex.len()).step_by(2).map(byte).collect();
        let mut record = read_bytes(&sample).newest.unwrap();
        assert_eq!((record.pair_id, record.synced), (77, 0x2_0000_0005));
        assert_eq!(record.stopped_at, Some(Position::new(2, record.synced)));
        assert_eq!(record.provenance.voters, Some([1, 2].into()));
        record.sequence -= 1;
        assert_eq!(record.next_frame(), sample);

        // A live record appends to that body, which a stored record can have alone.
        let originals = [
            &1_i32.to_be_bytes()[..],
            &7_i64.to_be_bytes(),
            &9_i64.to_be_bytes(),
        ];
        let sample = frame(&[frame_body(&sample).unwrap(), &originals.concat()].concat());
        let mut live = read_bytes(&sample).newest.unwrap();
        assert!(live.is_live && !record.is_live);
        assert_eq!(live.originals, [identity(7, 9)]);
        live.sequence -= 1;
        assert_eq!(live.next_frame(), sample);
    }

    fn identity(inode: i64, created_ns: i64) -> FileIdentity {
        FileIdentity { inode, created_ns }
    }

    #[test]
    fn a_remount_keeps_the_identity_and_a_reused_inode_does_not() {
        for (now, is_same) in [
            ((8, 9), true),
            ((7, 10), false),
            ((7, 0), true),
            ((8, 0), false),
        ] {
            assert_eq!(
                identity(7, 9).is_same_file(identity(now.0, now.1)),
                is_same,
                "{now:?}"
            );
        }
    }

    #[test]
    fn a_live_copy_has_no_original_record() {
        let (root, files) = (tempfile::tempdir().unwrap(), &OsFileSystem);
        let dirs = |data, logs| DataDirs::new(root.path().join(data), Some(root.path().join(logs)));
        let (original, copy) = (dirs("data", "logs"), dirs("data-copy", "logs-copy"));
        let pairs = [
            (original.snap_dir(), copy.snap_dir()),
            (original.log_dir(), copy.log_dir()),
        ];
        for dir in pairs.iter().flat_map(|(from, to)| [from, to]) {
            files.create_dirs(dir).unwrap();
        }
        for dirs in [&original, &copy] {
            files.create(&dirs.snap_dir().join("snapshot.0")).unwrap();
        }
        // Creation times are coarse, so the commits below repeat until they differ from these.
        for (_, to) in &pairs {
            files.create(&to.join(FILE_NAME)).unwrap();
        }
        let copy_records = || {
            for (from, to) in &pairs {
                std::fs::copy(from.join(FILE_NAME), to.join(FILE_NAME)).unwrap();
            }
        };
        let is_live_copy = |dirs: &DataDirs| read(files, dirs).unwrap().is_live_copy;
        let mut record = Record {
            is_live: true,
            ..Record::default()
        };
        let mut commits = (0..10_000).map(|_| {
            let mut image = record.commit(files, &original).unwrap();
            record.update(files, &original, &mut image).unwrap();
            copy_records();
            is_live_copy(&copy)
        });
        assert!(commits.any(|is_recognised| is_recognised));
        for dirs in [
            &original,
            &dirs("data", "logs-copy"),
            &dirs("data-copy", "logs"),
        ] {
            assert!(!is_live_copy(dirs), "{dirs:?}");
        }
        record.is_live = false;
        record.commit(files, &original).unwrap();
        copy_records();
        assert!(!is_live_copy(&copy));
    }
}

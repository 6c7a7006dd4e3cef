//! Decides how much history the default purge keeps.

use std::os::unix::fs::MetadataExt as _;
use std::time::{Duration, SystemTime};
use zooid_store::inherited::InheritedFiles;
use zooid_store::layout::ZxidFile;
use zooid_store::{DataDirs, OsFileSystem};

const DEFAULT_AGE: Duration = Duration::from_hours(24);
const MAX_BYTES: u64 = 2 << 30;
const VOLUME_DIVISOR: u64 = 10;

#[derive(Debug, Clone, Copy)]
struct StoredFile {
    zxid: i64,
    bytes: u64,
    written: SystemTime,
}

/// Returns the oldest snapshot that a purge with default settings keeps for the history.
pub(super) fn default_floor(dirs: &DataDirs, inherited: &InheritedFiles) -> Option<i64> {
    let measure = |all: Vec<ZxidFile>| {
        let stored = |file: &ZxidFile| {
            let metadata = file.path.metadata().ok()?;
            // The padding of a log takes no space.
            let bytes = metadata.len().min(metadata.blocks() * 512);
            Some(StoredFile {
                zxid: file.zxid,
                bytes: if inherited.contains(file) { 0 } else { bytes },
                written: metadata.modified().ok()?,
            })
        };
        Vec::from_iter(all.iter().filter_map(stored))
    };
    let volumes = [dirs.data_dir(), dirs.data_log_dir()].map(rustix::fs::statvfs);
    let sizes = volumes
        .into_iter()
        .flatten()
        .map(|it| it.f_blocks.saturating_mul(it.f_frsize));
    let max_bytes = sizes
        .filter(|size| *size > 0)
        .fold(MAX_BYTES, |max, size| max.min(size / VOLUME_DIVISOR));
    let (snapshots, logs) = (
        dirs.snapshots(&OsFileSystem).ok()?,
        dirs.logs(&OsFileSystem).ok()?,
    );
    floor(
        &measure(snapshots),
        &measure(logs),
        SystemTime::now() - DEFAULT_AGE,
        max_bytes,
    )
}

/// Goes back from the newest snapshot until one precedes `since`, or the next would exceed `max_bytes` with its logs.
fn floor(
    snapshots: &[StoredFile],
    logs: &[StoredFile],
    since: SystemTime,
    max_bytes: u64,
) -> Option<i64> {
    let (mut floor, mut snapshot_bytes) = (None, 0);
    for snapshot in snapshots {
        let first_log = logs
            .iter()
            .rposition(|log| log.zxid <= snapshot.zxid)
            .unwrap_or(0);
        snapshot_bytes += snapshot.bytes;
        if snapshot_bytes + logs[first_log..].iter().map(|log| log.bytes).sum::<u64>() > max_bytes {
            break;
        }
        floor = Some(snapshot.zxid);
        if snapshot.written <= since {
            break;
        }
    }
    floor
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_history_ends_at_its_age_or_its_size() {
        let at = |hour| SystemTime::UNIX_EPOCH + Duration::from_hours(hour);
        let file = |zxid, bytes, hour| StoredFile {
            zxid,
            bytes,
            written: at(hour),
        };
        let snapshots = [4, 3, 2, 1].map(|n| file(n * 10, 1, n as u64));
        let logs = [1, 11, 21, 31, 41].map(|zxid| file(zxid, 100, 0));
        for (since, max_bytes, expected) in [
            (0, 1000, Some(10)),
            (2, 1000, Some(20)),
            (9, 1000, Some(40)),
            (0, 403, Some(20)),
            (0, 402, Some(30)),
            (0, 200, None),
        ] {
            assert_eq!(
                floor(&snapshots, &logs, at(since), max_bytes),
                expected,
                "{since} {max_bytes}"
            );
        }
    }
}

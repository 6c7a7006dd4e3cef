//! Reads and atomically replaces a quorum member's epoch files, which hold decimal text.

use crate::durable::replace_durably;
use crate::error::{IoContext, StoreError};
use crate::files::{FileSystem, read_small};
use std::path::{Path, PathBuf};

/// Name of the file that holds the epoch of the most recently followed leader.
pub const CURRENT: &str = "currentEpoch";
/// Name of the file that holds the highest epoch promised to any leader.
pub const ACCEPTED: &str = "acceptedEpoch";

/// Second line of [`CURRENT`] while the data of that epoch is lost. Java reads only the first line.
const LOST: &str = "data lost";

/// Size limit of an epoch file: 20 digits, a sign, a line ending and some slack.
const MAX_FILE_LEN: usize = 64;

/// The current and accepted epochs of a quorum member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Epochs {
    /// See [`CURRENT`].
    pub current: i64,
    /// See [`ACCEPTED`].
    pub accepted: i64,
}

/// Reads one epoch file, or returns `None` if it does not exist. As in Java, only the first line is
/// parsed, and it must be a number without whitespace.
pub fn read(files: &dyn FileSystem, dir: &Path, name: &str) -> Result<Option<i64>, StoreError> {
    let path = dir.join(name);
    if files.stat(&path).on("look at", &path)?.is_none() {
        return Ok(None);
    }
    let bytes = read_small(files, &path, MAX_FILE_LEN).on("read", &path)?;
    let text = String::from_utf8_lossy(&bytes);
    let line = text.split(['\n', '\r']).next().unwrap_or("");
    match line.parse::<i64>() {
        Ok(epoch) if bytes.len() < MAX_FILE_LEN => Ok(Some(epoch)),
        _ => Err(epoch_error(
            &path,
            format!("holds {line:?}, expected an epoch as a decimal number"),
        )),
    }
}

/// Durably writes one epoch file. A crash leaves either the old or the new value, and possibly a
/// `NAME.tmp` file with the new one.
pub fn write(files: &dyn FileSystem, dir: &Path, name: &str, epoch: i64) -> Result<(), StoreError> {
    replace(files, dir, name, &epoch.to_string())
}

/// Returns whether this member has lost the data behind its earlier votes and acknowledgements: an
/// epoch file exists, but the directory has no snapshot or log (`is_new`).
///
/// The first snapshot would hide the loss, so it is recorded in [`CURRENT`]. The result stays
/// `true` until that file is rewritten, which happens once a leader's history is on disk.
pub fn has_lost_data(files: &dyn FileSystem, dir: &Path, is_new: bool) -> Result<bool, StoreError> {
    let Some(epoch) = read(files, dir, CURRENT)? else {
        return Ok(false);
    };
    let path = dir.join(CURRENT);
    let text = read_small(files, &path, MAX_FILE_LEN).on("read", &path)?;
    let is_recorded = text.split(|&byte| byte == b'\n').nth(1) == Some(LOST.as_bytes());
    // Record the loss only once. The first line keeps the epoch, which must never decrease.
    if is_new && !is_recorded {
        replace(files, dir, CURRENT, &format!("{epoch}\n{LOST}\n"))?;
    }
    Ok(is_new || is_recorded)
}

fn replace(files: &dyn FileSystem, dir: &Path, name: &str, text: &str) -> Result<(), StoreError> {
    let path = dir.join(name);
    replace_durably(files, &temp_path(&path), &path, text.as_bytes())
}

/// Reads the current and accepted epochs without modifying anything. A missing file yields `None`.
pub fn read_both(
    files: &dyn FileSystem,
    dir: &Path,
) -> Result<(Option<i64>, Option<i64>), StoreError> {
    let both = (read(files, dir, CURRENT)?, read(files, dir, ACCEPTED)?);
    if let (Some(current), Some(accepted)) = both {
        check_order(dir, current, accepted)?;
    }
    Ok(both)
}

/// Determines and validates the epochs of a quorum member whose state ends at `last_zxid`, without
/// modifying anything. A missing file defaults to the epoch of `last_zxid`.
pub fn resolve(files: &dyn FileSystem, dir: &Path, last_zxid: i64) -> Result<Epochs, StoreError> {
    let of_zxid = zooid_proto::zxid::epoch(last_zxid);
    let (current, accepted) = read_both(files, dir)?;
    let mut current = current.unwrap_or(of_zxid);
    if of_zxid > current {
        // The server crashed after writing the new epoch's snapshot and before renaming the epoch
        // file (ZOOKEEPER-2354).
        current = read(files, dir, "currentEpoch.tmp")?.ok_or_else(|| {
            epoch_error(
                &dir.join(CURRENT),
                format!(
                    "contains epoch {current}, but the last transaction {last_zxid:#x} has epoch {of_zxid}: the \
                     files do not belong together"
                ),
            )
        })?;
    }
    check_order(dir, current, accepted.unwrap_or(of_zxid))
}

/// Persists `epochs`, skipping files that already hold the right value.
pub fn persist(files: &dyn FileSystem, dir: &Path, epochs: Epochs) -> Result<(), StoreError> {
    for (name, epoch) in [(CURRENT, epochs.current), (ACCEPTED, epochs.accepted)] {
        if read(files, dir, name).ok() != Some(Some(epoch)) {
            write(files, dir, name, epoch)?;
        }
    }
    Ok(())
}

fn check_order(dir: &Path, current: i64, accepted: i64) -> Result<Epochs, StoreError> {
    if accepted < current {
        let what =
            format!("contains epoch {accepted}, which is less than the current epoch {current}");
        return Err(epoch_error(&dir.join(ACCEPTED), what));
    }
    Ok(Epochs { current, accepted })
}

fn temp_path(path: &Path) -> PathBuf {
    path.with_extension("tmp")
}

fn epoch_error(path: &Path, what: String) -> StoreError {
    StoreError::Epoch {
        path: path.to_path_buf(),
        what,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mem::MemFileSystem;

    fn load(files: &MemFileSystem, dir: &Path, last_zxid: i64) -> Result<Epochs, StoreError> {
        let before = files.contents();
        let epochs = resolve(files, dir, last_zxid);
        assert_eq!(files.contents(), before);
        persist(files, dir, epochs?)?;
        resolve(files, dir, last_zxid)
    }

    #[test]
    fn section_13_files_are_created_read_and_validated() {
        let files = MemFileSystem::default();
        let dir = Path::new("/v");
        files.create_dirs(dir).unwrap();
        let both = |current, accepted| Epochs { current, accepted };
        assert_eq!(load(&files, dir, 0x2_0000_0007).unwrap(), both(2, 2));
        assert_eq!(files.get("/v/currentEpoch").unwrap(), b"2");
        write(&files, dir, ACCEPTED, 5).unwrap();
        assert_eq!(load(&files, dir, 0x2_0000_0007).unwrap(), both(2, 5));
        write(&files, dir, ACCEPTED, 1).unwrap();
        assert!(
            load(&files, dir, 0)
                .unwrap_err()
                .to_string()
                .contains("acceptedEpoch")
        );
    }

    #[test]
    fn zookeeper_2354_a_current_epoch_behind_the_zxid_needs_its_draft() {
        let files = MemFileSystem::default();
        let dir = Path::new("/v");
        files.put("/v/currentEpoch", "1");
        files.put("/v/acceptedEpoch", "2");
        let refused = load(&files, dir, 0x2_0000_0001).unwrap_err().to_string();
        assert!(
            refused.contains("currentEpoch: contains epoch 1"),
            "{refused}"
        );
        files.put("/v/currentEpoch.tmp", "2");
        assert_eq!(load(&files, dir, 0x2_0000_0001).unwrap().current, 2);
        assert_eq!(files.get("/v/currentEpoch").unwrap(), b"2");
    }

    #[test]
    fn data_loss_is_recorded_until_the_epoch_is_rewritten() {
        let files = MemFileSystem::default();
        let dir = Path::new("/v");
        files.create_dirs(dir).unwrap();
        let is_lost = |is_new| has_lost_data(&files, dir, is_new).unwrap();
        assert!(!is_lost(true), "a new member has nothing to lose");
        let epochs = load(&files, dir, 0x2_0000_0007).unwrap();
        assert!(!is_lost(false));
        assert!(is_lost(true));
        // A snapshot now exists, and possibly part of the history sent by a leader.
        for last_zxid in [0, 0x2_0000_0001] {
            assert!(is_lost(false));
            assert_eq!(load(&files, dir, last_zxid).unwrap(), epochs);
        }
        write(&files, dir, CURRENT, 2).unwrap();
        assert!(!is_lost(false));
    }

    #[test]
    fn only_a_plain_number_is_an_epoch() {
        let files = MemFileSystem::default();
        for (text, epoch) in [
            ("7", Some(7)),
            ("7\n8", Some(7)),
            ("7\r\n", Some(7)),
            (" 7", None),
            ("7 ", None),
            ("", None),
            ("0x7", None),
            ("99999999999999999999", None),
        ] {
            files.put("/v/currentEpoch", text);
            assert_eq!(
                read(&files, Path::new("/v"), CURRENT).ok(),
                epoch.map(Some),
                "{text:?}"
            );
        }
        assert_eq!(read(&files, Path::new("/v"), ACCEPTED).unwrap(), None);
    }
}

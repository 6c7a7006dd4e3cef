//! Encodes each object's metadata in its name, so that one listing shows what can be restored.
//!
//! ```text
//! archive-1/TIMELINE/log.FIRST.AFTER-LAST.TIME-TIME.LASTSUM-SUM.zst.age
//! archive-1/TIMELINE/snapshot.ZXID.UPTO.TIME.SUM.zst.age
//! archive-1/TIMELINE/mark
//! ```
//!
//! Without `.zst` and `.age`, these are valid log and snapshot names for Apache ZooKeeper, which
//! reads the zxid from between the first two dots and the compression from the suffix.
//!
//! `mark` is the timeline's first checkpoint. The other fields are those of [`BackupObjectKind`]. `SUM` is the CRC-32 of
//! the original file.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use std::fmt;
use std::str::FromStr;
use zooid_proto::Compression;

/// The top-level directory of this format version. A later version uses a different one.
pub(crate) const ARCHIVE_DIR: &str = "archive-1";
/// Name of the copy of a timeline's first checkpoint, which shows the timeline in a listing.
pub(crate) const CHECKPOINT_OBJECT: &str = "mark";

/// A generated timeline name has 28 bytes, so this limit only rejects names from other sources.
const MAX_TIMELINE_NAME_LEN: usize = 64;

/// The name of one linear history of an ensemble. Restoring to an earlier point starts a new
/// timeline.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timeline(String);

/// The points at which the epochs and forks of a history began, which identify that history. In this crate,
/// [`Timeline`] always means the name under which a history is archived.
pub type EpochHistory = zooid_proto::timeline::Timeline;

impl Timeline {
    /// Creates a timeline. Its name starts with the time, so names sort chronologically.
    pub fn begin(now_ms: i64) -> Timeline {
        let mut random = [0; 4];
        // If no random bytes are available, only timelines started in the same millisecond collide.
        let _ = getrandom::fill(&mut random);
        let random = u32::from_be_bytes(random);
        Timeline(format!("{}-{random:08x}", time_name(now_ms)))
    }

    /// Returns the start time as Unix time in milliseconds, or `None` if the name was not generated
    /// by [`Timeline::begin`].
    pub fn start_time_ms(&self) -> Option<i64> {
        time_of(self.0.split_once('-')?.0)
    }
}

impl fmt::Display for Timeline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for Timeline {
    type Err = String;

    fn from_str(name: &str) -> Result<Timeline, String> {
        // The name becomes a directory, so it must not contain a separator or a dot.
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
        if name.is_empty() || name.len() > MAX_TIMELINE_NAME_LEN || !name.chars().all(is_allowed) {
            return Err(format!(
                "{name:?} is not a timeline name: `zooid backup list` shows the timelines"
            ));
        }
        Ok(Timeline(name.to_owned()))
    }
}

/// A backup object, as described by its name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupObject {
    /// The timeline that the object belongs to.
    pub timeline: Timeline,
    /// The object's contents.
    pub kind: BackupObjectKind,
    /// CRC-32 of the original Apache ZooKeeper file, before compression and encryption.
    pub checksum: u32,
    /// For a snapshot, the compression of the original Apache ZooKeeper file.
    pub compression: Compression,
    /// Whether it is compressed with zstd.
    pub zstd: bool,
    /// Whether it is encrypted with age.
    pub encrypted: bool,
    /// The stored size in bytes, or 0 if unknown.
    pub bytes: u64,
}

/// What an object holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BackupObjectKind {
    /// A snapshot.
    Snapshot {
        /// The snapshot includes every transaction up to this zxid. Log replay starts after it.
        zxid: i64,
        /// The end of the fuzzy window. Apache ZooKeeper applies transactions while it writes a
        /// snapshot, so the state is consistent only once the log is replayed up to this zxid.
        upto: i64,
        /// The time of its last transaction or at which it was taken, as Unix time in milliseconds.
        time_ms: i64,
    },
    /// A log segment.
    Piece {
        /// The first zxid.
        first: i64,
        /// The zxid that precedes `first`.
        after: i64,
        /// The last zxid.
        last: i64,
        /// The time of the first transaction, as Unix time in milliseconds.
        first_ms: i64,
        /// The time of the last transaction, as Unix time in milliseconds.
        last_ms: i64,
        /// The Adler-32 of the last log entry, which distinguishes divergent histories.
        last_sum: u32,
    },
}

impl BackupObject {
    /// Returns the object's name relative to the backup location.
    pub fn name(&self) -> String {
        let sum = self.checksum;
        let mut name = format!("{ARCHIVE_DIR}/{}/", self.timeline);
        name += &match self.kind {
            BackupObjectKind::Snapshot {
                zxid,
                upto,
                time_ms,
            } => {
                let time = time_name(time_ms);
                format!("snapshot.{zxid:016x}.{upto:016x}.{time}.{sum:08x}")
            }
            BackupObjectKind::Piece {
                first,
                after,
                last,
                first_ms,
                last_ms,
                last_sum,
            } => {
                let times = [first_ms, last_ms].map(time_name).join("-");
                format!(
                    "log.{first:016x}.{after:016x}-{last:016x}.{times}.{last_sum:08x}-{sum:08x}"
                )
            }
        };
        name += self.compression.suffix();
        name += if self.zstd { ".zst" } else { "" };
        name += if self.encrypted { ".age" } else { "" };
        name
    }

    /// Parses a name relative to the top-level directory, such as `TIMELINE/log....`. Returns `None` if it is not the name
    /// of a snapshot or a segment. `bytes` is the object's size in the listing.
    pub(crate) fn parse(name: &str, bytes: u64) -> Option<BackupObject> {
        let (timeline, file) = name.split_once('/')?;
        let timeline = timeline.parse().ok()?;
        let (file, encrypted) = strip(file, ".age");
        let (file, zstd) = strip(file, ".zst");
        let parts: Vec<&str> = file.split('.').collect();
        let (kind, checksum, compression) = match parts[..] {
            ["snapshot", zxid, upto, time, sum] => (
                parse_snapshot(zxid, upto, time)?,
                hex32(sum)?,
                Compression::Plain,
            ),
            ["snapshot", zxid, upto, time, sum, _] => {
                // The further part must be the suffix of a snapshot that ZooKeeper has compressed: `gz` or `snappy`.
                let compression = Compression::of_name(file);
                if compression == Compression::Plain {
                    return None;
                }
                (parse_snapshot(zxid, upto, time)?, hex32(sum)?, compression)
            }
            ["log", first, zxids, times, sums] => {
                let (after, last) = zxids.split_once('-')?;
                let (first_time, last_time) = times.split_once('-')?;
                let (last_sum, sum) = sums.split_once('-')?;
                let kind = BackupObjectKind::Piece {
                    first: hex64(first)?,
                    after: hex64(after)?,
                    last: hex64(last)?,
                    first_ms: time_of(first_time)?,
                    last_ms: time_of(last_time)?,
                    last_sum: hex32(last_sum)?,
                };
                (kind, hex32(sum)?, Compression::Plain)
            }
            _ => return None,
        };
        let stored = BackupObject {
            timeline,
            kind,
            checksum,
            compression,
            zstd,
            encrypted,
            bytes,
        };
        // Accept only the canonical spelling, so that each object has exactly one name: it is read and removed by `name()`.
        let is_canonical = stored.name().strip_prefix(ARCHIVE_DIR)?.strip_prefix('/')? == name;
        (is_canonical && stored.is_ordered()).then_some(stored)
    }

    /// Whether the zxids in the name are in an order that a real object can have.
    fn is_ordered(&self) -> bool {
        match self.kind {
            BackupObjectKind::Snapshot { zxid, upto, .. } => zxid <= upto,
            BackupObjectKind::Piece {
                first, after, last, ..
            } => after < first && first <= last,
        }
    }
}

/// Parses the fields of a snapshot's name.
fn parse_snapshot(zxid: &str, upto: &str, time: &str) -> Option<BackupObjectKind> {
    Some(BackupObjectKind::Snapshot {
        zxid: hex64(zxid)?,
        upto: hex64(upto)?,
        time_ms: time_of(time)?,
    })
}

/// Removes the suffix `end`, and returns whether the name had it.
fn strip<'a>(name: &'a str, end: &str) -> (&'a str, bool) {
    let stripped = name.strip_suffix(end);
    (stripped.unwrap_or(name), stripped.is_some())
}

/// Parses a zxid. One with the highest bit set would be negative, and is rejected.
fn hex64(text: &str) -> Option<i64> {
    let value = u64::from_str_radix(text, 16).ok()?;
    i64::try_from(value).ok()
}

fn hex32(text: &str) -> Option<u32> {
    u32::from_str_radix(text, 16).ok()
}

/// The latest [`Timestamp`], late in the year 9999.
const MAX_TIME_MS: i64 = 253_402_207_200_000;

/// Formats a time in UTC, such as `20261224T140305123Z`. A time before 1970 or after [`MAX_TIME_MS`] is clamped, so that a
/// transaction with any timestamp can be archived.
fn time_name(ms: i64) -> String {
    let time = Timestamp::from_millisecond(ms.clamp(0, MAX_TIME_MS))
        .expect("the time is clamped to the valid range");
    let time = TimeZone::UTC.to_datetime(time);
    let (date, ms) = (time.date(), time.subsec_nanosecond() / 1_000_000);
    format!(
        "{:04}{:02}{:02}T{:02}{:02}{:02}{ms:03}Z",
        date.year(),
        date.month(),
        date.day(),
        time.hour(),
        time.minute(),
        time.second()
    )
}

/// Parses the result of [`time_name`] into Unix milliseconds.
fn time_of(name: &str) -> Option<i64> {
    let (date, time) = name.strip_suffix('Z')?.split_once('T')?;
    // The parts are YYYYMMDD and HHMMSSmmm. Slicing them by bytes is safe only for ASCII.
    if date.len() != 8 || time.len() != 9 || !name.is_ascii() {
        return None;
    }
    let number = |text: &str| text.parse::<i16>().ok();
    let short = |text: &str| text.parse::<i8>().ok();
    let time = DateTime::new(
        number(&date[..4])?,
        short(&date[4..6])?,
        short(&date[6..])?,
        short(&time[..2])?,
        short(&time[2..4])?,
        short(&time[4..6])?,
        i32::from(number(&time[6..])?) * 1_000_000,
    );
    let time = TimeZone::UTC.to_timestamp(time.ok()?).ok()?;
    Some(time.as_millisecond())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_beyond_the_calendar_has_a_name() {
        assert_eq!(time_name(i64::MAX), "99991230T220000000Z");
    }

    #[test]
    fn the_name_of_a_timeline_says_when_it_began() {
        for ms in [1_790_000_000_007, 1_790_000_000_000] {
            assert_eq!(Timeline::begin(ms).start_time_ms(), Some(ms));
        }
    }
}

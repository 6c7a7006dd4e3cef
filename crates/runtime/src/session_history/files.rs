//! Stores lines in the two files of the session history, which have a fixed maximum size.
//!
//! Nothing is synced. A reader skips whatever a crash has left incomplete.

use serde::{Deserialize, Serialize};
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

const CURRENT_FILE: &str = "zooid.sessions";
const PREVIOUS_FILE: &str = "zooid.sessions.old";

const FORMAT: u32 = 1;

/// The size of each file.
pub(super) const MAX_FILE_BYTES: usize = 16 << 20;

/// More than any record needs. A longer line is split, which bounds the memory for a damaged file.
const MAX_LINE_BYTES: u64 = 64 << 10;

/// The first line of a file.
#[derive(Debug, Serialize, Deserialize)]
struct Header {
    format: u32,
    /// The server ID, because a copy of the directory to another member includes the file.
    member: Option<i64>,
    /// When the file was started, Unix ms.
    since_ms: i64,
}

/// The files are opened for each use, so an operator may delete them at any time.
pub(super) struct HistoryFiles {
    current: PathBuf,
    previous: PathBuf,
    member: Option<i64>,
    max_file_bytes: usize,
}

impl HistoryFiles {
    pub(super) fn new(dir: &Path, member: Option<i64>, max_file_bytes: usize) -> HistoryFiles {
        HistoryFiles {
            current: dir.join(CURRENT_FILE),
            previous: dir.join(PREVIOUS_FILE),
            member,
            max_file_bytes,
        }
    }

    pub(super) fn path(&self) -> &Path {
        &self.current
    }

    /// Appends whole lines, of which the oldest is from `since_ms`. Returns whether it has started a new file because the
    /// current one was full.
    pub(super) fn append(&self, mut lines: &[u8], since_ms: i64) -> io::Result<bool> {
        let mut has_rotated = false;
        loop {
            let mut file = self.open_current(since_ms)?;
            let length = usize::try_from(file.metadata()?.len()).unwrap_or(usize::MAX);
            // One byte is left for completing a line that a failed write has cut.
            let room = self.max_file_bytes.saturating_sub(length).saturating_sub(1);
            let (fitting, rest) = lines.split_at(whole_lines(lines, room));
            file.write_all(fitting)?;
            if rest.is_empty() {
                return Ok(has_rotated);
            }
            if has_rotated && fitting.is_empty() {
                return Err(io::Error::other("a record is larger than the file"));
            }
            fs::rename(&self.current, &self.previous)?;
            (lines, has_rotated) = (rest, true);
        }
    }

    /// Opens the current file at the start of a line. One that this member cannot read is replaced.
    fn open_current(&self, since_ms: i64) -> io::Result<File> {
        let mut options = OpenOptions::new();
        // The records name clients and their users.
        options.read(true).append(true).create(true).mode(0o600);
        let mut file = options.open(&self.current)?;
        if self.read_header(&mut BufReader::new(&file)).is_none() {
            let (format, member) = (FORMAT, self.member);
            let header = serde_json::to_string(&Header {
                format,
                member,
                since_ms,
            })?;
            file.set_len(0)?;
            file.write_all((header + "\n").as_bytes())?;
        }
        let mut last = [0];
        file.read_exact_at(&mut last, file.metadata()?.len().saturating_sub(1))?;
        if last != *b"\n" {
            file.write_all(b"\n")?;
        }
        Ok(file)
    }

    fn read_header(&self, file: &mut impl BufRead) -> Option<Header> {
        let mut line = Vec::new();
        read_line(file, &mut line).ok()?;
        let header: Header = serde_json::from_slice(&line).ok()?;
        (header.format == FORMAT && header.member == self.member).then_some(header)
    }

    /// The readable files, oldest first, each after its header.
    fn readers(&self) -> impl Iterator<Item = (Header, BufReader<File>)> {
        [&self.previous, &self.current]
            .into_iter()
            .filter_map(|path| {
                let mut file = BufReader::with_capacity(64 << 10, File::open(path).ok()?);
                Some((self.read_header(&mut file)?, file))
            })
    }

    /// The time from which the files have all records, unless there is no file.
    pub(super) fn since_ms(&self) -> Option<i64> {
        self.readers().next().map(|(header, _)| header.since_ms)
    }

    /// Visits all lines, oldest first.
    pub(super) fn scan(&self, mut visit: impl FnMut(&[u8])) -> io::Result<()> {
        let mut line = Vec::new();
        for (_, mut file) in self.readers() {
            while read_line(&mut file, &mut line)? > 0 {
                visit(&line);
            }
        }
        Ok(())
    }
}

fn read_line(file: &mut impl BufRead, line: &mut Vec<u8>) -> io::Result<usize> {
    line.clear();
    file.take(MAX_LINE_BYTES).read_until(b'\n', line)
}

/// The length of the most lines at the start of `lines` that fit in `max_bytes`.
fn whole_lines(lines: &[u8], max_bytes: usize) -> usize {
    let fitting = &lines[..lines.len().min(max_bytes)];
    fitting
        .iter()
        .rposition(|byte| *byte == b'\n')
        .map_or(0, |at| at + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(files: &HistoryFiles) -> Vec<String> {
        let mut all = Vec::new();
        let add = |line: &[u8]| all.push(String::from_utf8_lossy(line).trim_end().to_owned());
        files.scan(add).unwrap();
        all
    }

    #[test]
    fn a_storm_stays_within_two_files_and_keeps_the_newest_lines() {
        let dir = tempfile::tempdir().unwrap();
        let files = HistoryFiles::new(dir.path(), Some(1), 1000);
        let mut next = 0;
        for (time_ms, count) in [1, 5, 300, 2, 5000, 40].into_iter().enumerate() {
            let batch = String::from_iter((next..next + count).map(|it| format!("{it}\n")));
            next += count;
            files.append(batch.as_bytes(), time_ms as i64).unwrap();
            let sizes = fs::read_dir(dir.path())
                .unwrap()
                .map(|it| it.unwrap().metadata().unwrap().len());
            let sizes = Vec::from_iter(sizes);
            assert!(
                sizes.len() <= 2 && sizes.iter().all(|it| *it <= 1000),
                "{sizes:?}"
            );
            let kept = lines(&files);
            assert_eq!(
                kept,
                Vec::from_iter((next - kept.len()..next).map(|it| it.to_string()))
            );
            assert!(kept.len() >= next.min(180));
        }
        assert_eq!(files.since_ms(), Some(4));
    }

    #[test]
    fn every_record_of_format_1_is_read_whole() {
        let dir = tempfile::tempdir().unwrap();
        let sample = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../testdata/session-history-1.jsonl"
        );
        fs::copy(sample, dir.path().join(CURRENT_FILE)).unwrap();
        let lines = lines(&HistoryFiles::new(dir.path(), Some(2), MAX_FILE_BYTES));
        assert_eq!(lines.len(), 12);
        for line in lines {
            let record: zooid_health::Record = serde_json::from_str(&line).unwrap();
            assert_eq!(serde_json::to_string(&record).unwrap(), line);
        }
    }

    #[test]
    fn a_cut_line_does_not_damage_the_next() {
        let dir = tempfile::tempdir().unwrap();
        let files = HistoryFiles::new(dir.path(), None, 1000);
        files.append(b"first\nsecond\n", 0).unwrap();
        let file = OpenOptions::new().write(true).open(files.path()).unwrap();
        file.set_len(file.metadata().unwrap().len() - 4).unwrap();
        files.append(b"third\n", 0).unwrap();
        assert_eq!(lines(&files), ["first", "sec", "third"]);
    }

    #[test]
    fn the_file_of_another_member_is_not_read() {
        let dir = tempfile::tempdir().unwrap();
        let [original, clone] = [1, 2].map(|id| HistoryFiles::new(dir.path(), Some(id), 1000));
        original.append(b"of 1\n", 5).unwrap();
        assert_eq!((lines(&clone), clone.since_ms()), (vec![], None));
        clone.append(b"of 2\n", 9).unwrap();
        assert_eq!(
            (lines(&clone), clone.since_ms()),
            (vec!["of 2".to_owned()], Some(9))
        );
    }
}

//! Measures the file systems of the data directories.

use super::decision::Volume;
use crate::storage::space;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::{fs, io, thread};
use zooid_node::capacity::Level;
use zooid_store::files::UNFINISHED;
use zooid_store::layout::{SNAPSHOT, ZxidFile};
use zooid_store::{DataDirs, FileSystem};

/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

/// Whether the volume of `dir` would not be low after a write of `bytes`. One that cannot be measured
/// has no room.
pub fn has_room(dir: &Path, bytes: u64) -> bool {
    measure(dir, &[]).is_ok_and(|volume| !volume.is_low(bytes, Level::Normal))
}

/// Measures the volume of `dir`, and the server's files in the `listed` directories on it.
pub(super) fn measure(dir: &Path, listed: &[PathBuf]) -> io::Result<Volume> {
    let free = space::writable(dir)?;
    let mut volume = Volume {
        free: free.bytes,
        inodes: free.files.unwrap_or(u64::MAX),
        own: 0,
    };
    let unfinished_snapshot = format!("{UNFINISHED}{SNAPSHOT}");
    for dir in listed {
        for entry in fs::read_dir(dir)?.flatten() {
            // Removing a file that a preserved copy links to frees nothing.
            let meta = entry.metadata().ok().filter(|meta| meta.nlink() == 1);
            // Logs are sparse, so their length says little.
            let bytes = meta.map_or(0, |meta| meta.blocks() * BLOCK_BYTES);
            match entry
                .file_name()
                .to_string_lossy()
                .starts_with(&unfinished_snapshot)
            {
                true => volume.free = volume.free.saturating_add(bytes),
                false => volume.own += bytes,
            }
        }
    }
    Ok(volume)
}

/// One measurement of the snapshots' own volume.
pub(super) struct SnapshotVolume {
    pub(super) volume: Volume,
    /// `None` if the directory was not listed.
    pub(super) snapshots: Option<Vec<ZxidFile>>,
}

/// Measures the snapshots' own volume on another thread, so that its stall delays no log write.
pub(super) struct SnapshotVolumeMonitor {
    /// A request says whether to list the directory. The thread ends with this channel.
    requests: Sender<bool>,
    results: Receiver<io::Result<SnapshotVolume>>,
    latest: io::Result<SnapshotVolume>,
    /// `Some` while a request is unanswered: whether it follows the last change of the files.
    pending: Option<bool>,
    is_outdated: bool,
}

impl SnapshotVolumeMonitor {
    /// Takes the first measurement on the calling thread.
    pub(super) fn start(files: Arc<dyn FileSystem>, dirs: DataDirs) -> io::Result<Self> {
        SnapshotVolumeMonitor::start_with(move |lists| {
            let dir = dirs.snap_dir();
            let listed = Vec::from_iter(lists.then(|| dir.clone()));
            Ok(SnapshotVolume {
                volume: measure(&dir, &listed)?,
                snapshots: lists.then(|| dirs.snapshots(&*files).unwrap_or_default()),
            })
        })
    }

    fn start_with(
        mut measure: impl FnMut(bool) -> io::Result<SnapshotVolume> + Send + 'static,
    ) -> io::Result<Self> {
        let ((requests, inbox), (outbox, results)) = (channel(), channel());
        let latest = measure(true);
        let run = move || {
            inbox
                .iter()
                .try_for_each(|lists| outbox.send(measure(lists)))
        };
        thread::Builder::new().name("volume".into()).spawn(run)?;
        Ok(SnapshotVolumeMonitor {
            requests,
            results,
            latest,
            pending: None,
            is_outdated: false,
        })
    }

    /// Takes a finished measurement and requests the next, without waiting.
    pub(super) fn refresh(&mut self, lists: bool) {
        if let Ok(result) = self.results.try_recv() {
            self.latest = result;
            self.is_outdated = self.pending.take() != Some(true);
        }
        if self.pending.is_none() && self.requests.send(lists).is_ok() {
            self.pending = Some(true);
        }
    }

    /// Records that the files have changed.
    pub(super) fn invalidate(&mut self) {
        self.is_outdated = true;
        self.pending = self.pending.and(Some(false));
    }

    /// Whether the latest measurement began before the last [`SnapshotVolumeMonitor::invalidate`].
    pub(super) fn is_outdated(&self) -> bool {
        self.is_outdated
    }

    pub(super) fn latest(&self) -> io::Result<&SnapshotVolume> {
        let copy = |error: &io::Error| io::Error::new(error.kind(), error.to_string());
        self.latest.as_ref().map_err(copy)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stalled_measurement_blocks_nobody_and_misses_no_change() {
        let (answer, answers) = channel();
        answer.send(1).unwrap();
        let mut monitor = SnapshotVolumeMonitor::start_with(move |_| {
            let free = answers.recv().map_err(io::Error::other)?;
            let (volume, snapshots) = (
                Volume {
                    free,
                    inodes: 0,
                    own: 0,
                },
                None,
            );
            Ok(SnapshotVolume { volume, snapshots })
        })
        .unwrap();
        monitor.refresh(false);
        monitor.invalidate();
        for (free, is_outdated) in [(1, true), (2, true), (3, false)] {
            if free > 1 {
                answer.send(free).unwrap();
            }
            while monitor.latest().unwrap().volume.free != free {
                thread::yield_now();
                monitor.refresh(false);
            }
            assert_eq!(monitor.is_outdated(), is_outdated, "measurement {free}");
        }
    }
}

//! What faults and operators do to a member's files.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use zooid_config::StoredVersions;
use zooid_node::snapshot::SnapshotTask;
use zooid_node::startup::{OpenedData, StartupOptions};
use zooid_node::{ClockReading, ServerState, Settings};
use zooid_proto::provenance::Provenance;
use zooid_proto::txn::{LogEntry, Txn, TxnHeader};
use zooid_proto::zxid;
use zooid_store::epochs::Epochs;
use zooid_store::layout::{DirLocks, ZxidFile};
use zooid_store::log::{LogBatch, LogOptions, LogWriter};
use zooid_store::snapshot::Compression;
use zooid_store::{DataDirs, FileSystem, StoreError, epochs, record};
use zooid_zab::Proposal;

use super::episode::StorageFault;
use crate::dice::SimRng;
use crate::disk::{BitRotKind, Crash, Disk, FaultyFileSystem};
use crate::history::History;
use crate::server::{Options, Server, Step, start_up};
use crate::workload::Client;

/// The minimum number of epochs that a restore skips.
pub(super) const RESTORE_EPOCHS: i64 = 65_536;

const NO_FAULTS: &str = "the disk is good";

pub(super) type FileContent = (PathBuf, Arc<Vec<u8>>);

/// The file system of a member, and its directories there.
#[derive(Clone)]
pub(super) struct Volume {
    pub(super) files: FaultyFileSystem,
    pub(super) dirs: DataDirs,
    /// Whether a fault may have left a file that makes an operation fail.
    pub(super) is_damaged: bool,
    /// Whether `zooid reset` has left its marker.
    pub(super) was_reset: bool,
    /// The last zxids before and after a restore, which the runtime reads from the lineage file.
    restored: Option<(i64, i64)>,
    /// The committed memberships, and the proposed one, which the runtime keeps in files.
    pub(super) memberships: StoredVersions,
    pub(super) proposed_membership: Option<String>,
}

impl Volume {
    pub(super) fn empty(seed: u64, has_log_dir: bool) -> Volume {
        Volume {
            files: FaultyFileSystem::new(Disk::new(seed, [])),
            dirs: DataDirs::new("/data", has_log_dir.then(|| "/logs".into())),
            is_damaged: false,
            was_reset: false,
            restored: None,
            memberships: StoredVersions::new(),
            proposed_membership: None,
        }
    }

    pub(super) fn open(
        &self,
        settings: &Settings,
        options: &StartupOptions,
        now: ClockReading,
    ) -> Result<(OpenedData, DirLocks), String> {
        start_up(&self.files, &self.dirs, settings, options, now)
    }

    /// An independent copy, in which everything is durable.
    pub(super) fn image(&self) -> Volume {
        Volume {
            files: FaultyFileSystem::new(self.files.disk().crash(Crash::PowerAllKept)),
            dirs: self.reopened_dirs(),
            ..self.clone()
        }
    }

    /// The directories without the log index, which lives only as long as a process.
    pub(super) fn reopened_dirs(&self) -> DataDirs {
        DataDirs::new(self.dirs.data_dir(), Some(self.dirs.data_log_dir().into()))
    }

    /// The content of every file below `dir`.
    pub(super) fn contents(&self, dir: &Path) -> Vec<FileContent> {
        let (disk, mut found) = (self.files.disk(), Vec::new());
        for entry in self.files.list(dir).unwrap_or_default() {
            let path = dir.join(entry.name);
            match disk.content(&path) {
                Some(content) => found.push((path, content)),
                None => found.extend(self.contents(&path)),
            }
        }
        found
    }

    /// The files in both `version-2` directories.
    pub(super) fn live_contents(&self) -> Vec<FileContent> {
        let mut dirs = vec![self.dirs.snap_dir(), self.dirs.log_dir()];
        dirs.dedup();
        dirs.iter().flat_map(|dir| self.contents(dir)).collect()
    }

    /// Damages or removes files, and returns their paths.
    pub(super) fn damage(&self, fault: StorageFault, dice: &mut SimRng) -> Vec<PathBuf> {
        use StorageFault::*;
        let paths = self.targets(fault, dice);
        for path in &paths {
            let content = self
                .files
                .disk()
                .content(path)
                .expect("the file was listed");
            // Damage to the preallocated end of a log would mostly be harmless.
            let used = content
                .iter()
                .rposition(|byte| *byte != 0)
                .map_or(0, |at| at + 1);
            let rot = match fault {
                ZeroedSector => BitRotKind::Zeros,
                FlippedBit => BitRotKind::Bit,
                _ => dice.of(&[BitRotKind::Bit, BitRotKind::Zeros, BitRotKind::Noise]),
            };
            match fault {
                ShortFile => self.write(path, &content[..dice.below(used as u64) as usize]),
                BadEpochFile => self.write(path, dice.of(&["", "\0", "x7", "0"]).as_bytes()),
                ZeroedSector | FlippedBit | LiveRot if used > 0 => {
                    self.files.corrupt(path, 0..used, rot, dice.any());
                }
                _ => self.remove(path),
            }
        }
        paths
    }

    fn targets(&self, fault: StorageFault, dice: &mut SimRng) -> Vec<PathBuf> {
        use StorageFault::*;
        let [logs, snapshots] = [DataDirs::logs, DataDirs::snapshots].map(|list| {
            let mut files = list(&self.dirs, &self.files).expect(NO_FAULTS);
            files.sort_by_key(|file| file.zxid);
            files.into_iter().map(|file| file.path).collect::<Vec<_>>()
        });
        let mut all: Vec<PathBuf> = self
            .live_contents()
            .into_iter()
            .map(|(path, _)| path)
            .collect();
        match (fault, dice.below(8)) {
            (BadEpochFile, _) => vec![
                self.dirs
                    .snap_dir()
                    .join(dice.of(&[epochs::CURRENT, epochs::ACCEPTED])),
            ],
            (UnmountedLog, _) if self.dirs.log_dir() == self.dirs.snap_dir() => logs,
            (UnmountedLog, _) => {
                all.retain(|path| path.starts_with(self.dirs.data_log_dir()));
                all
            }
            (MissingFile | LiveLoss, 0) => snapshots,
            (LiveLoss, 1) => all,
            (_, 2) if !logs.is_empty() => vec![dice.of(&logs)],
            (_, 0..5) if !logs.is_empty() => logs[logs.len() - 1..].to_vec(),
            (_, 0..6) if !snapshots.is_empty() => snapshots[snapshots.len() - 1..].to_vec(),
            _ => vec![dice.of(&all)],
        }
    }

    /// Moves only the logs to a new `dataLogDir`, as ZooKeeper's documentation describes.
    pub(super) fn move_logs(&mut self, to: PathBuf) {
        let logs = self.dirs.logs(&self.files).expect(NO_FAULTS);
        self.dirs = DataDirs::new(self.dirs.data_dir(), Some(to));
        let dir = self.dirs.log_dir();
        self.files.create_dirs(&dir).expect(NO_FAULTS);
        for log in logs {
            let content = self
                .files
                .disk()
                .content(&log.path)
                .expect("the file was listed");
            self.write(
                &dir.join(log.path.file_name().unwrap_or_default()),
                &content,
            );
            self.remove(&log.path);
        }
        *self = self.image();
    }

    /// Mounts the log volume of `other` instead of this one's, and returns the new files.
    pub(super) fn mount_logs_of(&mut self, other: &Volume) -> Vec<PathBuf> {
        if self.dirs.log_dir() == self.dirs.snap_dir() {
            self.move_logs("/logs".into());
        }
        let dir = self.dirs.log_dir();
        self.contents(&dir)
            .iter()
            .for_each(|(path, _)| self.remove(path));
        let mut paths = Vec::new();
        for (path, content) in other.contents(&other.dirs.log_dir()) {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            if name.starts_with("log.") || name == record::FILE_NAME {
                self.write(&dir.join(&*name), &content);
                paths.push(dir.join(&*name));
            }
        }
        *self = self.image();
        paths
    }

    /// Puts files back that a fault has damaged or removed.
    pub(super) fn put_back(&mut self, files: &[FileContent]) {
        files
            .iter()
            .for_each(|(path, content)| self.write(path, content));
        *self = self.image();
    }

    fn write(&self, path: &Path, content: &[u8]) {
        let mut file = self.files.create(path).expect(NO_FAULTS);
        file.write_at(content, 0)
            .and_then(|()| file.sync_data())
            .expect(NO_FAULTS);
    }

    fn remove(&self, path: &Path) {
        let dir = path.parent().expect("a file is in a directory");
        self.files
            .remove(path)
            .and_then(|()| self.files.sync_dir(dir))
            .expect(NO_FAULTS);
    }

    /// Runs a standalone server until it is killed, and returns the writes that it acknowledged.
    pub(super) fn serve_alone(
        &self,
        writes: u64,
        now: ClockReading,
    ) -> Result<Vec<Proposal>, String> {
        let options = Options {
            dirs: self.dirs.clone(),
            server_id: 0,
            ..Options::default()
        };
        let mut server = Server::start(self.files.clone(), &options, 0, now)?;
        let (mut client, mut txns) = (Client::new(0), Vec::new());
        for n in 0..writes {
            let path = format!("/standalone-{}-{n}", now.mono_ms);
            server.accept(client.next_request(server.shared(), Some(&path), now), now);
            server
                .step(Step::Core, now)
                .map_err(|error| error.to_string())?;
            txns.extend(server.take_prepared().into_iter().map(|txn| Proposal {
                zxid: txn.zxid,
                bytes: txn.payload,
            }));
            server.run_until_acknowledged(&mut History::new(options.tree()), now)?;
        }
        Ok(txns)
    }

    fn snapshot(&self, state: &ServerState) -> Result<ZxidFile, StoreError> {
        let (files, dir) = (Arc::new(self.files.clone()), self.dirs.snap_dir());
        let mut task = SnapshotTask::begin(state, files, &dir, Compression::Plain)?;
        while task.step(state, usize::MAX)? {}
        task.finish(state, true)
    }

    /// Replaces everything but the record, as the SNAP of a release does.
    pub(super) fn install(&self, state: &ServerState, epochs: Epochs) {
        for (path, _) in self.live_contents() {
            if !path.ends_with(record::FILE_NAME) {
                self.remove(&path);
            }
        }
        self.snapshot(state).expect(NO_FAULTS);
        epochs::persist(&self.files, &self.dirs.snap_dir(), epochs).expect(NO_FAULTS);
    }

    pub(super) fn is_written_by_restore(&self, zxid: i64) -> bool {
        self.restored
            .is_some_and(|(_, after)| zxid::epoch(zxid) == zxid::epoch(after))
    }

    /// The epoch with which a restored member votes until it has served.
    pub(super) fn unused_restore_epoch(&self, last_zxid: i64, current_epoch: i64) -> Option<i64> {
        let (before, after) = self.restored?;
        (last_zxid == after && current_epoch == zxid::epoch(after))
            .then(|| zxid::epoch(before) + RESTORE_EPOCHS)
    }

    /// Writes `state` to an empty volume and starts `epoch`, in the steps of `zooid restore`.
    /// Returns the transactions that expire its sessions, each with the digest after it.
    pub(super) fn restore(
        &mut self,
        state: &ServerState,
        epoch: i64,
        time_ms: i64,
    ) -> Result<Vec<(Proposal, i64)>, StoreError> {
        let (files, dir) = (Arc::new(self.files.clone()), self.dirs.snap_dir());
        let _locks = self.dirs.open(&*files, true)?;
        let mut provenance = Provenance::default();
        provenance.timeline = state.provenance.latest().unwrap_or_default().timeline;
        let before = self.snapshot(state)?.zxid;
        provenance.fork(before, epoch);
        epochs::write(&*files, &dir, epochs::ACCEPTED, epoch)?;
        epochs::write(&*files, &dir, epochs::CURRENT, epoch)?;
        let (mut tree, start) = (state.tree.write(), zxid::make(epoch, 0));
        tree.set_last_processed_zxid(start);
        let (mut batch, mut txns) = (LogBatch::new(usize::MAX), Vec::new());
        for (client_id, zxid) in tree.sessions().clone().into_keys().zip(start + 1..) {
            let txn = Txn::CloseSession { paths: None };
            let header = TxnHeader {
                client_id,
                cxid: 0,
                zxid,
                time_ms,
                kind: txn.kind(),
            };
            tree.apply(&header, &txn, &mut ());
            let (entry, mut bytes) = (
                LogEntry {
                    header,
                    txn,
                    digest: None,
                },
                Vec::new(),
            );
            entry.encode(&mut bytes);
            batch.push_with(|out| entry.encode(out))?;
            txns.push((
                Proposal {
                    zxid,
                    bytes: bytes.into(),
                },
                tree.digest(),
            ));
        }
        drop(tree);
        let options = LogOptions {
            pre_alloc: 0,
            ..LogOptions::default()
        };
        let mut log = LogWriter::new(files.clone(), self.dirs.log_dir(), options, Some(start));
        log.write(&batch)?;
        log.roll()?;
        let after = self.snapshot(state)?.zxid;
        record::rewrite(&*files, &self.dirs, &provenance, after)?;
        self.restored = Some((before, after));
        Ok(txns)
    }
}

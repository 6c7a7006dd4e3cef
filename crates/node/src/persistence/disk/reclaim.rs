//! The steps with which a driver frees the space of the log. Call them only between batches.

use super::{Disk, QueuedJob};
use zooid_store::StoreError;
use zooid_store::layout::ZxidFile;
use zooid_store::recover::LogExtent;

impl Disk {
    /// The length of the snapshot file that a restart would load.
    pub fn snapshot_file_bytes(&self) -> u64 {
        let inventory = self.shared.storage.inventory.lock();
        inventory.snapshot.as_ref().map_or(0, |file| file.len)
    }

    /// The written length of the log files that only another snapshot can release.
    pub fn needed_log_bytes(&self) -> u64 {
        let inventory = self.shared.storage.inventory.lock();
        let base = inventory.snapshot.as_ref();
        let needed = inventory
            .logs
            .iter()
            .filter(|log| self.is_needed(log, base));
        needed.map(|log| log.len).sum()
    }

    /// Returns the zxids in the names of the newest snapshot and of the last of `logs` that it
    /// covers. Those logs may be removed from now on without causing a repair.
    pub fn release_covered_logs(&self, logs: &[ZxidFile]) -> Option<(i64, i64)> {
        let mut inventory = self.shared.storage.inventory.lock();
        let base = inventory.snapshot.clone()?;
        inventory
            .logs
            .retain(|log| self.is_needed(log, Some(&base)));
        let is_covered = |log: &&ZxidFile| {
            log.zxid <= base.zxid && !inventory.logs.iter().any(|needed| needed.path == log.path)
        };
        Some((base.zxid, logs.iter().take_while(is_covered).last()?.zxid))
    }

    /// Closes the log file, and returns the zxid that a snapshot must include to release it. As
    /// after a batch, the file stays open if there is no room for another one.
    pub fn roll_for_snapshot(&mut self) -> Result<i64, StoreError> {
        assert!(self.written.is_none(), "the log rolls between batches");
        if self.log_file().is_some() && self.may_roll() {
            self.log.restart_after(self.last_logged())?;
            self.record_closed_logs();
        }
        Ok(self.last_logged())
    }

    /// Whether no queued operation can cut or replace files.
    pub fn has_only_appends(&self) -> bool {
        self.queue
            .iter()
            .all(|(_, job)| matches!(job, QueuedJob::Append(_)))
    }

    /// The operations that the next step may begin: the length of each transaction, and `None` for others.
    pub fn queued_writes(&self) -> impl Iterator<Item = Option<u64>> {
        let queue = self.queue.iter().take_while(|_| self.events.is_empty());
        queue.map(|(_, job)| match job {
            QueuedJob::Append(append) => Some(append.payload.len() as u64),
            QueuedJob::Other(..) => None,
        })
    }

    /// An exhausted disk may have no inode for the next file.
    pub(super) fn may_roll(&self) -> bool {
        self.shared.backlog.spare_logs() > 1 && !self.shared.capacity.is_disk_exhausted()
    }

    fn is_needed(&self, log: &LogExtent, base: Option<&ZxidFile>) -> bool {
        self.log_file() == Some(&log.path) || base.is_none_or(|base| log.last_zxid > base.zxid)
    }
}

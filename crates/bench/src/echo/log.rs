//! Group commit for the echo server: the disk work of a write, without its content.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, mpsc};
use tokio::sync::oneshot;

/// Each file is overwritten in a cycle of this size, so that no sync allocates blocks.
const FILE_BYTES: usize = 32 << 20;

/// A larger write of zeros would make the kernel cache, and later write back, larger units.
const PAGE_BYTES: usize = 4096;

/// One file and one thread per replica. An append completes once a majority has synced it.
#[derive(Debug)]
pub struct EchoLog {
    replicas: Vec<mpsc::Sender<usize>>,
    progress: Arc<Mutex<SyncProgress>>,
}

/// Positions in the log, in bytes.
#[derive(Debug, Default)]
struct SyncProgress {
    appended: usize,
    synced: Vec<usize>,
    waiting: VecDeque<(usize, oneshot::Sender<()>)>,
    has_failed: bool,
}

impl EchoLog {
    /// Creates the files of `replicas` replicas in `dir`. Their threads end when the log is dropped.
    pub fn create(dir: &Path, replicas: std::num::NonZeroUsize) -> io::Result<EchoLog> {
        let progress = Arc::new(Mutex::new(SyncProgress::new(replicas.get())));
        let start = |replica| {
            let file = File::create_new(dir.join(format!("echo-log.{replica}")))?;
            for offset in (0..FILE_BYTES).step_by(PAGE_BYTES) {
                file.write_all_at(&[0; PAGE_BYTES], offset as u64)?;
            }
            file.sync_all()?;
            let ((sender, appends), progress) = (mpsc::channel(), progress.clone());
            std::thread::spawn(move || {
                let synced = |bytes| lock(&progress).record_sync(replica, bytes);
                if let Err(error) = write_batches(&file, &appends, synced) {
                    eprintln!("cannot write the log of replica {replica}: {error}");
                    lock(&progress).fail();
                }
            });
            Ok(sender)
        };
        let replicas = (0..replicas.get()).map(start).collect::<io::Result<_>>()?;
        Ok(EchoLog { replicas, progress })
    }

    /// Appends `bytes` bytes, and waits until they are durable.
    pub(super) async fn append(&self, bytes: usize) -> io::Result<()> {
        let durable = lock(&self.progress).append(bytes);
        for replica in &self.replicas {
            replica.send(bytes).map_err(io::Error::other)?;
        }
        durable.await.map_err(io::Error::other)
    }
}

impl SyncProgress {
    fn new(replicas: usize) -> SyncProgress {
        SyncProgress {
            synced: vec![0; replicas],
            ..SyncProgress::default()
        }
    }

    fn append(&mut self, bytes: usize) -> oneshot::Receiver<()> {
        let (sender, durable) = oneshot::channel();
        self.appended += bytes;
        if !self.has_failed {
            self.waiting.push_back((self.appended, sender));
        }
        durable
    }

    /// Returns the appends that have become durable, for the caller to complete outside the lock.
    fn record_sync(&mut self, replica: usize, bytes: usize) -> Vec<oneshot::Sender<()>> {
        self.synced[replica] += bytes;
        let copies = |end: usize| self.synced.iter().filter(|synced| **synced >= end).count();
        let count = (self.waiting).partition_point(|(end, _)| copies(*end) > self.synced.len() / 2);
        self.waiting.drain(..count).map(|(_, done)| done).collect()
    }

    fn fail(&mut self) {
        self.has_failed = true;
        self.waiting.clear();
    }
}

fn write_batches(
    file: &File,
    appends: &mpsc::Receiver<usize>,
    synced: impl Fn(usize) -> Vec<oneshot::Sender<()>>,
) -> io::Result<()> {
    let (mut batch, mut offset) = (Vec::new(), 0);
    while let Ok(first) = appends.recv() {
        batch.resize(first + appends.try_iter().sum::<usize>(), b'x');
        if offset + batch.len() > FILE_BYTES {
            offset = 0;
        }
        file.write_all_at(&batch, offset as u64)?;
        file.sync_data()?;
        offset += batch.len();
        for done in synced(batch.len()) {
            // The client may have disconnected.
            let _ = done.send(());
        }
    }
    Ok(())
}

fn lock(progress: &Mutex<SyncProgress>) -> MutexGuard<'_, SyncProgress> {
    progress.lock().expect("the log's mutex is not poisoned")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_append_is_durable_once_a_majority_has_synced_all_of_it() {
        let mut progress = SyncProgress::new(3);
        let _appends = [100, 100].map(|bytes| progress.append(bytes));
        let syncs = [(0, 200), (2, 150), (1, 100), (1, 100)];
        let completed = syncs.map(|(replica, bytes)| progress.record_sync(replica, bytes).len());
        assert_eq!(completed, [0, 1, 0, 1]);
    }
}

//! The public handle to a backup location.
//!
//! A checkpoint's *details* describe the whole timeline: its epoch history, encryption keys and gaps.

use crate::catalog::{Catalog, RestoreChain, Retention, TimelineCheckpoint, TimelineEntry};
use crate::checkpoint::{CheckpointDetails, StoredCheckpoint};
use crate::coverage::LogCoverage;
use crate::error::BackupError;
use crate::index::Detail;
use crate::keys::EncryptionKeys;
use crate::log_segment::LogSegment;
use crate::names::{BackupObject, Timeline};
use crate::point_in_time::PointInTime;
use crate::replay::{UnpackSummary, check, replay};
use crate::repository::Repository;
use crate::retention::FullListing;
use crate::retention::{PruneResult, prune, verify};
use crate::unpack::unpack;
use std::io::Read;
use std::ops::ControlFlow;
use std::sync::Arc;
use zooid_store::DataDirs;
use zooid_store::layout::ZxidFile;
use zooid_store::recover::RecoveryTarget;

/// A handle to a backup location. It is cheap to clone.
///
/// The `async` methods run on the blocking thread pool, and fail within a minute if the storage
/// stops responding. A large upload may take ten minutes to fail.
#[derive(Debug, Clone)]
pub struct Archive {
    pub(crate) inner: Arc<Repository>,
}

impl Archive {
    /// Opens a backup location: a directory, or a `file://`, `s3://BUCKET/PREFIX`, `gs://` or
    /// `az://` URL. Credentials come from the environment. Nothing is read or written yet.
    pub fn open(place: &str, keys: EncryptionKeys) -> Result<Archive, BackupError> {
        let inner = Arc::new(Repository::new(place, keys)?);
        Ok(Archive { inner })
    }

    /// Returns a handle to the same location that does not compress new objects.
    pub fn without_compression(&self) -> Archive {
        let mut inner = Repository::clone(&self.inner);
        inner.zstd = false;
        let inner = Arc::new(inner);
        Archive { inner }
    }

    /// Returns a warning for the operator if configured credentials are not used.
    pub fn warning(&self) -> Option<String> {
        self.inner.location.warning()
    }

    /// Builds the catalog from one listing and each timeline's checkpoint.
    pub async fn catalog(&self) -> Result<Catalog, BackupError> {
        self.blocking(|inner| inner.catalog(Detail::Segments)).await
    }

    /// The blocking version of [`Archive::catalog`].
    pub fn catalog_now(&self) -> Result<Catalog, BackupError> {
        self.inner.catalog(Detail::Segments)
    }

    /// Replays a chain into `into`: the snapshot, then each later transaction once, up to the
    /// chain's restore point. This call blocks. It streams the objects and writes nothing to disk.
    pub fn replay(
        &self,
        chain: &RestoreChain,
        into: &mut dyn RecoveryTarget,
    ) -> Result<UnpackSummary, BackupError> {
        replay(&self.inner, chain, into)
    }

    /// Reads and verifies an entire object. This call blocks. An error describes the damage.
    pub fn check(&self, stored: &BackupObject) -> Result<(), BackupError> {
        check(&self.inner, stored)
    }

    /// Opens an object as a blocking stream of the original Apache ZooKeeper file.
    pub fn read(&self, stored: &BackupObject) -> Result<Box<dyn Read + Send>, BackupError> {
        self.inner.open(stored)
    }

    /// Reads a timeline's checkpoint, if it has one.
    pub async fn read_checkpoint(
        &self,
        timeline: &Timeline,
    ) -> Result<Option<TimelineCheckpoint>, BackupError> {
        Ok(self.checkpoint(timeline).await?.map(|read| read.progress))
    }

    /// Like [`Archive::read_checkpoint`], with the fingerprint of the last transaction.
    pub async fn checkpoint(
        &self,
        timeline: &Timeline,
    ) -> Result<Option<StoredCheckpoint>, BackupError> {
        Ok(self.read_details(timeline).await?.0)
    }

    /// Reads a timeline's checkpoint and its details. Without a checkpoint, the details are empty.
    pub async fn read_details(
        &self,
        timeline: &Timeline,
    ) -> Result<(Option<StoredCheckpoint>, CheckpointDetails), BackupError> {
        let timeline = timeline.clone();
        let read = self.blocking(move |inner| inner.read_checkpoint(&timeline));
        let (checkpoint, details) = read.await?.unzip();
        Ok((checkpoint, details.unwrap_or_default()))
    }

    /// Reads a timeline's epoch history. It is empty if the last writer did not know it.
    pub async fn epoch_history(
        &self,
        timeline: &Timeline,
    ) -> Result<zooid_proto::timeline::Timeline, BackupError> {
        Ok(self.read_details(timeline).await?.1.history)
    }

    /// Uploads a local snapshot after verifying it in full; a corrupt snapshot is rejected.
    /// `time_ms` is the time of its last transaction, or the time at which it was taken.
    pub async fn put_snapshot(
        &self,
        timeline: &Timeline,
        snapshot: &ZxidFile,
        time_ms: i64,
    ) -> Result<BackupObject, BackupError> {
        let (timeline, snapshot) = (timeline.clone(), snapshot.clone());
        self.blocking(move |inner| inner.put_snapshot(timeline, &snapshot, time_ms))
            .await
    }

    /// Uploads a log segment.
    ///
    /// # Panics
    /// Panics if the segment is empty.
    pub async fn put_segment(
        &self,
        timeline: &Timeline,
        segment: LogSegment,
    ) -> Result<BackupObject, BackupError> {
        let timeline = timeline.clone();
        self.blocking(move |inner| inner.put_segment(timeline, segment))
            .await
    }

    /// Writes a timeline's checkpoint. Everything that the checkpoint covers must already be
    /// stored.
    pub async fn write_checkpoint(
        &self,
        timeline: &Timeline,
        mark: &TimelineCheckpoint,
    ) -> Result<(), BackupError> {
        let checkpoint = StoredCheckpoint::new(mark.clone(), None);
        self.put_checkpoint(timeline, checkpoint).await
    }

    /// Like [`Archive::write_checkpoint`], with the fingerprint of the last transaction.
    pub async fn put_checkpoint(
        &self,
        timeline: &Timeline,
        checkpoint: StoredCheckpoint,
    ) -> Result<(), BackupError> {
        self.put_checkpoint_with(timeline, checkpoint, Default::default())
            .await
    }

    /// Like [`Archive::put_checkpoint`], with the epoch history, which a restore inherits. It records no keys or gaps.
    pub async fn put_checkpoint_with(
        &self,
        timeline: &Timeline,
        checkpoint: StoredCheckpoint,
        history: zooid_proto::timeline::Timeline,
    ) -> Result<(), BackupError> {
        let details = CheckpointDetails {
            history,
            ..CheckpointDetails::default()
        };
        self.write_details(timeline, checkpoint, details).await
    }

    /// Stores a checkpoint with its details, as the timeline's newest.
    pub async fn write_details(
        &self,
        timeline: &Timeline,
        checkpoint: StoredCheckpoint,
        details: CheckpointDetails,
    ) -> Result<(), BackupError> {
        let timeline = timeline.clone();
        self.blocking(move |inner| {
            // Checkpoints are numbered. Reading makes `inner` remember the newest number, which the write continues.
            inner.read_checkpoint(&timeline)?;
            inner.append_checkpoint(&timeline, (checkpoint, details))
        })
        .await
    }

    /// Writes the final checkpoint of a timeline that is superseded by `continued_in`. This happens
    /// when two members each started a timeline, or `zooid backup` has changed the key.
    pub async fn write_final_checkpoint(
        &self,
        timeline: &Timeline,
        mark: &TimelineCheckpoint,
        continued_in: &Timeline,
    ) -> Result<(), BackupError> {
        // It has no fingerprint (`None`). No server continues a superseded timeline, even if its log matches.
        let mut checkpoint = StoredCheckpoint::new(mark.clone(), None);
        checkpoint.continued_in = Some(continued_in.clone());
        // Keep the recorded history, keys and gaps: the timeline can still be restored.
        let (_, details) = self.read_details(timeline).await?;
        self.write_details(timeline, checkpoint, details).await
    }

    /// Removes objects, ignoring those that no longer exist.
    pub async fn remove(&self, old: &[BackupObject]) -> Result<(), BackupError> {
        let old = old.to_vec();
        self.blocking(move |inner| inner.remove(&old)).await
    }

    /// Reads an object back and verifies it. Without the secret key, it verifies the ciphertext.
    pub async fn read_back(&self, stored: &BackupObject) -> Result<(), BackupError> {
        let stored = stored.clone();
        self.blocking(move |inner| verify(inner, &stored)).await
    }

    /// Applies a retention policy to one timeline. An object is deleted only after the objects that
    /// replace it have been read back. If the clock (`now_ms`) has jumped ahead, at most a tenth of
    /// the retention period expires early.
    pub async fn prune(
        &self,
        entry: &TimelineEntry,
        keep: Retention,
        now_ms: i64,
    ) -> Result<PruneResult, BackupError> {
        let entry = entry.clone();
        self.blocking(move |inner| prune(inner, &entry, &keep, now_ms))
            .await
    }

    /// Restores a chain into an empty data directory, as a snapshot and logs with Apache
    /// ZooKeeper's file names. The log ends at the chain's restore point.
    pub async fn unpack(
        &self,
        chain: &RestoreChain,
        dirs: &DataDirs,
    ) -> Result<UnpackSummary, BackupError> {
        let (chain, dirs) = (chain.clone(), dirs.clone());
        self.blocking(move |inner| unpack(inner, &chain, &dirs))
            .await
    }

    /// Runs `work` on the blocking thread pool. A panic in it continues in the caller.
    pub(crate) async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Repository) -> Result<T, BackupError> + Send + 'static,
    ) -> Result<T, BackupError> {
        let inner = Arc::clone(&self.inner);
        let done = tokio::task::spawn_blocking(move || work(&inner)).await;
        done.unwrap_or_else(|error| match error.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            // A blocking task is cancelled only when the runtime shuts down.
            Err(error) => Err(BackupError::Usage(format!(
                "the operation was cancelled: {error}"
            ))),
        })
    }

    /// Builds a catalog in bounded memory: one segment, which is no object, stands for each range of the log. This call blocks.
    pub fn outline(&self) -> Result<Catalog, BackupError> {
        self.inner.catalog(Detail::Ranges)
    }

    /// Adds the newest objects to an [`outline`]. Returns `None` if a new one is needed. This call blocks.
    pub fn extend_outline(&self, known: &Catalog) -> Result<Option<Catalog>, BackupError> {
        self.inner.extend_catalog(known)
    }

    /// Builds a catalog that has only the log for restoring `at`, or the end of a timeline. This call blocks.
    pub fn catalog_at(
        &self,
        at: &PointInTime,
        timeline: Option<&Timeline>,
    ) -> Result<Catalog, BackupError> {
        self.inner.catalog_at(at, timeline)
    }

    /// Passes the segments of a timeline that begin after a zxid to `visit`. This call blocks.
    pub fn visit_segments(
        &self,
        timeline: &Timeline,
        after: i64,
        visit: &mut dyn FnMut(&BackupObject),
    ) -> Result<(), BackupError> {
        self.inner.visit_segments(timeline, after, &mut |segment| {
            visit(&segment);
            ControlFlow::Continue(())
        })
    }

    /// Passes the objects of a timeline to `visit`, in slices that can be replayed alone. This call blocks.
    pub fn visit_slices(
        &self,
        entry: &TimelineEntry,
        max_segments: usize,
        visit: &mut dyn FnMut(TimelineEntry) -> Result<(), BackupError>,
    ) -> Result<(), BackupError> {
        self.inner.visit_slices(entry, max_segments, visit)
    }

    /// Returns the timelines after `after`, in the order of their names.
    pub async fn list_timelines(
        &self,
        after: Option<&Timeline>,
    ) -> Result<Vec<Timeline>, BackupError> {
        let after = after.cloned();
        self.blocking(move |inner| inner.timelines(after.as_ref()))
            .await
    }

    /// Returns the snapshots of the zxid `from` and later ones, oldest first.
    pub async fn list_snapshots(
        &self,
        timeline: &Timeline,
        from: i64,
    ) -> Result<Vec<BackupObject>, BackupError> {
        let timeline = timeline.clone();
        self.blocking(move |inner| inner.snapshots(&timeline, from))
            .await
    }

    /// Returns what the segments that begin between two zxids cover.
    pub async fn list_log(
        &self,
        timeline: &Timeline,
        after: i64,
        upto: i64,
    ) -> Result<LogCoverage, BackupError> {
        let timeline = timeline.clone();
        self.blocking(move |inner| inner.log_coverage(&timeline, after, upto))
            .await
    }

    /// Returns a blocking job that lists a whole timeline and applies retention to it. It does not delay [`replace_keys`].
    pub fn retention_job(
        &self,
        timeline: Timeline,
        keep: Retention,
        now_ms: i64,
    ) -> impl FnOnce() -> Result<(FullListing, Result<PruneResult, BackupError>), BackupError> + use<>
    {
        let repository = Repository::clone(&self.inner);
        move || crate::retention::list_and_prune(&repository, &timeline, &keep, now_ms)
    }

    /// The keys with which it encrypts and decrypts.
    pub fn keys(&self) -> &EncryptionKeys {
        &self.inner.keys
    }

    /// Stores the checkpoint after the one that this handle has last read or written, for a caller that holds the lease.
    pub async fn append_checkpoint(
        &self,
        timeline: &Timeline,
        checkpoint: StoredCheckpoint,
        details: CheckpointDetails,
    ) -> Result<(), BackupError> {
        let timeline = timeline.clone();
        self.blocking(move |inner| inner.append_checkpoint(&timeline, (checkpoint, details)))
            .await
    }

    /// Replaces the keys, and returns whether the recipients have changed. New recipients are refused while the handle has a
    /// clone: a late upload with the old keys could pass for one with the new keys.
    pub fn replace_keys(&mut self, keys: EncryptionKeys) -> Result<bool, BackupError> {
        let has_changed = keys.names() != self.inner.keys.names();
        match Arc::get_mut(&mut self.inner) {
            Some(inner) => inner.keys = keys,
            None if has_changed => {
                let why = "the new keys apply once a running transfer ends; if this persists, check backup.location";
                return Err(BackupError::Usage(why.to_owned()));
            }
            None => {}
        }
        Ok(has_changed)
    }

    /// Tells sets of recipients apart. It is not a cryptographic hash.
    pub fn key_fingerprint(&self) -> u32 {
        crc32fast::hash(String::from_iter(self.inner.keys.names()).as_bytes())
    }
}

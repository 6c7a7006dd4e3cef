//! Connects the checkpoint store to a location, and deletes old checkpoints there. All calls block.

use std::io;
use std::ops::ControlFlow;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use crate::bucket_url::NameRange;
use crate::checkpoint::{CheckpointDetails, StoredCheckpoint};
use crate::checkpoint_store::{
    CheckpointObjects, DIRECTORY_BITS, directory_of, format_2_dir, sequence,
};
use crate::error::BackupError;
use crate::location::Location;
use crate::names::Timeline;
use crate::repository::Repository;

/// The newest directories of checkpoints stay. A listing reads ahead, and in a versioned bucket it would otherwise scan
/// the delete markers of all older ones.
const RETAINED_DIRECTORIES: u64 = 2;

impl Repository {
    pub(crate) fn read_checkpoint(
        &self,
        timeline: &Timeline,
    ) -> Result<Option<(StoredCheckpoint, CheckpointDetails)>, BackupError> {
        complete(self.checkpoints.read(&*self.location, timeline))
    }

    /// Stores the checkpoint after the one that this handle has last read or written.
    pub(crate) fn append_checkpoint(
        &self,
        timeline: &Timeline,
        checkpoint: (StoredCheckpoint, CheckpointDetails),
    ) -> Result<(), BackupError> {
        complete((self.checkpoints).write(&*self.location, timeline, checkpoint))
    }

    /// Deletes old checkpoints. The oldest go first, because their locks expire first, and so that a failure leaves no hole.
    pub(crate) fn remove_old_checkpoints(&self, timeline: &Timeline) -> Result<(), BackupError> {
        let newest = complete(self.location.newest(&format_2_dir(timeline)))?;
        let newest = newest.as_deref().and_then(sequence).unwrap_or(0) >> DIRECTORY_BITS;
        let directory = |index: u64| directory_of(timeline, index << DIRECTORY_BITS);
        let retained = (newest + 1).saturating_sub(RETAINED_DIRECTORIES);
        // An exponential search finds the oldest directory without listing what was deleted before it.
        let (mut oldest, mut step) = (retained, 1);
        while step > 0 {
            match oldest.checked_sub(step) {
                Some(older) if self.location.first(&directory(older), None)?.is_some() => {
                    (oldest, step) = (older, step * 2)
                }
                _ => step /= 2,
            }
        }
        (oldest..retained).try_for_each(|index| self.location.remove_directory(&directory(index)))
    }
}

impl CheckpointObjects for Location {
    async fn get(&self, name: &str) -> Result<Option<Vec<u8>>, BackupError> {
        self.read_small(name)
    }

    async fn put(&self, name: &str, text: &str) -> Result<(), BackupError> {
        self.put_small(name, text)
    }

    async fn newest(&self, directory: &str) -> Result<Option<String>, BackupError> {
        let mut newest = None;
        self.visit(NameRange::first(directory, None), &mut |object| {
            newest = sequence(&object.name).map(|_| object.name);
            match newest {
                Some(_) => ControlFlow::Break(()),
                None => ControlFlow::Continue(()),
            }
        })?;
        Ok(newest)
    }

    fn random(&self) -> Result<u32, BackupError> {
        getrandom::u32()
            .map_err(|error| BackupError::io("name", "a checkpoint", io::Error::other(error)))
    }
}

/// Runs a future whose requests block instead of waiting.
pub(crate) fn complete<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result,
        Poll::Pending => unreachable!("the requests of a location block"),
    }
}

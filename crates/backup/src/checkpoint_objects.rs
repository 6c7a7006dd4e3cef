//! Connects the checkpoint store to a location, and deletes old checkpoints there. All calls block.
//!
//! A *checkpoint* records how far a *timeline*, one continuous history in a backup, is complete. Each is a new object with the
//! next *sequence number*. Names count down, so the newest sorts first. They are stored in directories of 256, and a
//! directory's *index* is the sequence number without its low [`DIRECTORY_BITS`].

use std::io;
use std::ops::ControlFlow;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use crate::bucket_url::NameRange;
use crate::checkpoint::{CheckpointDetails, StoredCheckpoint};
use crate::checkpoint_requests::CheckpointObjects;
use crate::checkpoint_store::{DIRECTORY_BITS, directory_of, format_2_dir, sequence};
use crate::error::{BackupError, IoAction};
use crate::location::Location;
use crate::names::Timeline;
use crate::repository::Repository;

/// The newest directories of checkpoints stay. A listing reads ahead, and in a versioned bucket it would otherwise scan
/// the delete markers of all older ones.
const RETAINED_DIRECTORIES: u64 = 2;

impl Repository {
    /// Reads a timeline's newest checkpoint. Returns `None` if it has no well-formed one.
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

    /// Deletes all but the newest directories of checkpoints, oldest first. An immutable bucket unlocks objects in that order,
    /// and a failure leaves the remaining directories consecutive, which `oldest_directory` relies on.
    pub(crate) fn remove_old_checkpoints(&self, timeline: &Timeline) -> Result<(), BackupError> {
        let newest = complete(self.location.newest(&format_2_dir(timeline)))?;
        // Without a checkpoint, the range below is empty.
        let newest_index = newest.as_deref().and_then(sequence).unwrap_or(0) >> DIRECTORY_BITS;
        let first_retained = (newest_index + 1).saturating_sub(RETAINED_DIRECTORIES);
        for index in self.oldest_directory(timeline, first_retained)?..first_retained {
            self.location
                .remove_directory(&directory_at(timeline, index))?;
        }
        Ok(())
    }

    /// Returns the index of the oldest directory of checkpoints before `start`, or `start` if there is none. An exponential
    /// search finds it without listing what was deleted before it.
    fn oldest_directory(&self, timeline: &Timeline, start: u64) -> Result<u64, BackupError> {
        // The existing directories are consecutive. Double the step after each hit, and halve it after each miss.
        let (mut oldest, mut step) = (start, 1);
        while step > 0 {
            if let Some(older) = oldest.checked_sub(step)
                && self
                    .location
                    .first(&directory_at(timeline, older), None)?
                    .is_some()
            {
                oldest = older;
                step *= 2;
            } else {
                step /= 2;
            }
        }
        Ok(oldest)
    }
}

/// Returns the name of a timeline's directory of checkpoints with this index. The oldest has the index 0.
fn directory_at(timeline: &Timeline, index: u64) -> String {
    directory_of(timeline, index << DIRECTORY_BITS)
}

impl CheckpointObjects for Location {
    async fn get(&self, name: &str) -> Result<Option<Vec<u8>>, BackupError> {
        match self.read_small(name) {
            // Some stores deny the read of a missing object, so only a listing can tell. Listing first would read a
            // whole directory on file systems and MinIO, every time that a standby polls.
            Err(error) if error.is_refusal() && !self.is_listed(name)? => Ok(None),
            result => result,
        }
    }

    async fn put(&self, name: &str, text: &str) -> Result<(), BackupError> {
        self.put_small(name, text)
    }

    async fn newest(&self, directory: &str) -> Result<Option<String>, BackupError> {
        let mut newest = None;
        self.visit(NameRange::first(directory, None), &mut |object| {
            // Skip names that are not checkpoints. The first one that is, is the newest.
            newest = sequence(&object.name).map(|_| object.name);
            match newest {
                Some(_) => ControlFlow::Break(()),
                None => ControlFlow::Continue(()),
            }
        })?;
        Ok(newest)
    }

    fn random(&self) -> Result<u32, BackupError> {
        getrandom::u32().map_err(|error| {
            BackupError::io(IoAction::Name, "a checkpoint", io::Error::other(error))
        })
    }
}

/// Returns the result of a future that never waits, because its requests block. The checkpoint store is asynchronous
/// only for the simulation.
pub(crate) fn complete<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result,
        Poll::Pending => unreachable!("the requests of a location block"),
    }
}

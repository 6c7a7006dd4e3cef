//! Keeps the checkpoint objects of the modelled bucket, for the shipped checkpoint store.

use super::world::StoredTimeline;
use crate::checkpoint_objects::complete;
use crate::checkpoint_requests::CheckpointObjects;
use crate::checkpoint_store::CheckpointStore;
use crate::error::BackupError;
use crate::names::Timeline;

/// As many stay as retention leaves at least.
const RETAINED_CHECKPOINTS: usize = 256;

impl StoredTimeline {
    /// Stores an object, and notes what a reader now finds.
    pub(super) fn store_checkpoint(&mut self, name: &str, text: &str) {
        self.objects.insert(name.to_owned(), text.into());
        if self.objects.len() > RETAINED_CHECKPOINTS + 1 {
            self.objects.pop_last();
        }
        let store = CheckpointStore::default();
        self.checkpoint = complete(store.read(self, &timeline_of(name))).unwrap();
    }

    pub(super) fn first_name(&self, directory: &str) -> Option<String> {
        let (name, _) = self.objects.range(directory.to_owned()..).next()?;
        name.starts_with(directory).then(|| name.clone())
    }
}

impl CheckpointObjects for StoredTimeline {
    async fn get(&self, name: &str) -> Result<Option<Vec<u8>>, BackupError> {
        Ok(self.objects.get(name).cloned())
    }

    async fn put(&self, _: &str, _: &str) -> Result<(), BackupError> {
        unreachable!("the checks only read")
    }

    async fn newest(&self, directory: &str) -> Result<Option<String>, BackupError> {
        Ok(self.first_name(directory))
    }

    fn random(&self) -> Result<u32, BackupError> {
        unreachable!("the checks only read")
    }
}

pub(super) fn timeline_of(name: &str) -> Timeline {
    name.split('/').nth(1).unwrap().parse().unwrap()
}

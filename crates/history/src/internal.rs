//! Items for Zooid's own crates. They are not offered to other programs, and any release may change them.

use zooid_store::StoreError;

use crate::Storage;

/// Returns a storage that lists only what a reader needs of the backup to continue after `zxid`.
pub fn for_reading_after(storage: &Storage, zxid: i64) -> Result<Storage, StoreError> {
    storage.for_reading_after(zxid)
}

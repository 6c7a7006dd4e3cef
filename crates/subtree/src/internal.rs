//! Items for Zooid's own crates. They are not offered to other programs, and any release may change them.

use zooid_client::{Client, Error};

use crate::sequence::CounterFailure;
use crate::{BatchWriter, ProgressTracker};

pub use crate::sample::estimate_usage;

pub async fn delete_node(client: &Client, path: &str, version: Option<i32>) -> Result<(), Error> {
    crate::delete::delete_node(client, path, version).await
}

pub async fn push_raise<T>(
    writer: &mut BatchWriter<T>,
    path: String,
    (steps, next): (u32, u32),
    tag: T,
) -> Result<(), Error> {
    writer.push_raise(path, (steps, next), tag).await
}

pub async fn check_distant_raise(
    client: &Client,
    path: &str,
    (current, required): (u32, u32),
) -> Result<Option<CounterFailure>, Error> {
    crate::sequence::check_distant_raise(client, path, (current, required)).await
}

pub fn is_distant(failure: &CounterFailure) -> bool {
    failure.is_distant()
}

pub fn counters_raised(tracker: &ProgressTracker) -> u64 {
    tracker.counters_raised
}

//! Items for Zooid's own crates. They are not offered to other programs, and any release may change them.

use zooid_client::{Client, Error};

pub use crate::sample::estimate_usage;

pub async fn delete_node(client: &Client, path: &str, version: Option<i32>) -> Result<(), Error> {
    crate::delete::delete_node(client, path, version).await
}

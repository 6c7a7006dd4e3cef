//! Real servers for tests: a standalone server, or an ensemble with fault injection.
//!
//! ```
//! # #[tokio::main]
//! # async fn main() -> Result<(), zooid_client::Error> {
//! use zooid_client::{CreateMode, acl};
//!
//! let server = zooid_test::Server::start().await;
//! let client = server.client().await;
//! client.create("/a", b"x", &acl::open(), CreateMode::Persistent).await?;
//! # Ok(())
//! # }
//! ```
//!
//! The servers run in the test's process, on its runtime, and stop with it. Operations panic on
//! failure, like assertions.

mod ensemble;
mod partition;
mod server;

pub use ensemble::Ensemble;
pub use partition::PartitionSwitch;
pub use server::Server;

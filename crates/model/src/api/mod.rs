//! The JSON bodies of the HTTP API (`/v1`). The OpenAPI document and the console's TypeScript types are generated from them.
//!
//! Conventions:
//! - An `Option` is `null` on the wire, unless it has `skip_serializing_if`: then the key is absent.
//! - A flattened `Option` is a group of keys that are all present or all absent.
//! - New keys are `snake_case`. The `camelCase` keys follow ZooKeeper's `Stat` or were released that way.
//! - Request types reject unknown keys.

pub mod backups;
pub mod changes;
mod common;
pub mod elections;
pub mod history;
pub mod integrity;
pub mod links;
pub mod members;
pub mod metrics;
pub mod nodes;
pub mod recipes;
pub mod session_history;
pub mod sessions;

pub use common::{AclEntry, Encoding, Problem, ProblemCause, RawJson, Stat, json_len};

/// The header of `/livez` with a random ID of the process.
pub const INSTANCE_HEADER: &str = "zooid-instance";

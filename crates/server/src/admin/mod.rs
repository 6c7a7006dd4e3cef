//! The operator commands of the runtime, and the HTTP port that serves them.

pub mod http;

pub use zooid_runtime::admin::*;
#[cfg(test)]
pub(crate) use zooid_runtime::state::testing;

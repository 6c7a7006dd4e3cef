//! Checks a configuration, and changes it while the server runs: by a reload, or from the replicated policy.

pub(crate) mod adoption;
pub mod log_level;
pub(crate) mod policy_task;
pub(crate) mod preflight;
pub mod reload;
mod session_passwords;
pub mod storage_options;

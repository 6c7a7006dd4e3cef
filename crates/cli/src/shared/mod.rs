//! Holds the arguments and the plumbing that several commands use.

pub(crate) mod admin_args;
pub(crate) mod context_update;
pub(crate) mod ensemble;
pub(crate) mod executor;
pub(crate) mod logging;
pub(crate) mod memory_args;
pub(crate) mod peers;
pub(crate) mod reload_args;
pub(crate) mod repair_output;
pub(crate) mod retry;
pub(crate) mod server_config;
pub(crate) mod signals;
pub(crate) mod target;

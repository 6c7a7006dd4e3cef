//! Defines how the tasks and threads of a server reach the core, and in which order they run.

pub mod inbox;
pub mod local_client;
pub mod peer_connection;
pub(crate) mod priority;
pub(crate) mod shared_task;

//! Measures the memory and the file descriptors that the process may use, and divides them.

pub(crate) mod command_memory;
pub mod descriptors;
pub mod memory_limit;
pub(crate) mod memory_monitor;

//! Implements the platform interface with `/proc` and Linux system calls.

pub(super) mod files;
mod lease;
pub(super) mod listener;
pub(super) mod processes;
pub(super) mod resources;
pub(super) mod system;
pub(super) mod writeback;

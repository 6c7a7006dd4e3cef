//! Examines and changes a stopped server's data directory.

pub mod compact;
pub mod data_dir;
pub(crate) mod files;
pub(crate) mod fork;
pub(crate) mod kept_membership;
pub mod reset;
pub mod truncate;
pub mod verify;

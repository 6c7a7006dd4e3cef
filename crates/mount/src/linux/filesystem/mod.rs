//! The semantics of the file operations, independent of the FUSE wire format.

mod backups;
mod entries;
mod files;
mod metadata;
mod shutdown;
mod state;

pub(crate) use metadata::{Attributes, StaleInode};
pub(crate) use shutdown::Ending;
pub(crate) use state::FileSystem;

//! The commands that work on backups, history and data directories.

pub(crate) mod backup;
pub(crate) mod history;
pub(crate) mod recover;
pub(crate) mod reset;
pub(crate) mod restore;
pub(crate) mod tools;
pub(crate) mod truncate;
pub(crate) mod verify;

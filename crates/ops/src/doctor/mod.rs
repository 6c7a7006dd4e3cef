//! Runs the checks of `zooid doctor` that need files or an administrator.

pub(crate) mod clone_exposure;
pub mod open_subtrees;
pub(crate) mod readable_secrets;

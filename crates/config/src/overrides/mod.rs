//! Decides which run-time changes override the operator's files, and defines the files in `dataDir` that keep them.
//!
//! `precedence` has the rules. `member_sources` applies them to one member's files.

pub(crate) mod earlier_formats;
pub(crate) mod edits_file;
pub(crate) mod member_sources;
pub(crate) mod misspelling;
pub(crate) mod policy;
pub(crate) mod precedence;
pub(crate) mod reloadable;
pub(crate) mod saved_files;

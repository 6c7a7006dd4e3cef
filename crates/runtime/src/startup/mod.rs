//! Assembles a server from the other folders, adds it to its ensemble, and stops it. Begin with [`run`].

pub mod admission;
pub mod build;
pub mod claim;
pub(crate) mod dry_run;
pub mod initial_acls;
pub mod joining;
pub mod open;
pub mod run;
pub(crate) mod stateful_set;
pub mod test_settings;
pub(crate) mod used_invitation;
mod wait_monitor;

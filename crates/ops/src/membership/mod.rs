//! Adds, removes and replaces members.
//!
//! A change is at most one reconfiguration, so an interrupted command leaves nothing to undo. For a
//! new server, the command only stores an invitation on the members. The server fetches it,
//! synchronises without a vote, and then requests the reconfiguration itself.

mod certificate;
mod install;
mod invitation;
mod plan;
mod procedure;
mod roster;

pub use install::{install, resume_admission};
pub use invitation::JoinToken;
pub use plan::Change;
pub use procedure::PreparedChange;
pub use roster::{ListedMember, Roster};
pub use zooid_runtime::control::membership::MAX_INVITATION_TTL;

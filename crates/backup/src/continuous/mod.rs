//! Decides what a member does for the continuous backup, without a clock or I/O of its own.
//!
//! Members never ask each other. They read the checkpoints at the location, and compare them with their own history
//! ([`member`]). From that, the state [`machine`] chooses the timeline and, with [`lease`], its writer. No choice needs
//! consensus: all members have the same transactions, so two writers only duplicate uploads, and any member can fill
//! a gap.
//!
//! [`archiver`] runs the machine in rounds against a [`host`], which is a server or the simulation. [`writer`] uploads,
//! and [`inventory`] follows the objects.

pub(crate) mod archiver;
pub(crate) mod host;
mod inventory;
mod lease;
mod machine;
pub(crate) mod member;
#[cfg(test)]
mod simulation;
mod writer;

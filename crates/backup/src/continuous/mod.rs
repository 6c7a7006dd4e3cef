//! Decides what a member does for the continuous backup, without a clock or I/O of its own.
//!
//! Members never ask each other. They read the checkpoint of each timeline at the location ([`head`]), and compare it
//! with their own history ([`member`]). From that, the state [`machine`] chooses the timeline. On that timeline,
//! [`tracked`] chooses each round's step, and [`lease`] the writer. No choice needs consensus: all members have the same
//! transactions, so two writers only duplicate uploads, and any member can fill a gap.
//!
//! [`archiver`] performs the machine's steps against a [`host`], which is a server or the simulation. [`writer`] uploads,
//! [`inventory`] follows the objects, and [`findings`] keeps what the member reports.
//!
//! `Rule::X.applies()` is always true in a server. Only tests disable a rule, to show that the simulation notices its absence.
//!
//! # Terms
//!
//! - A *round* is a member's periodic backup work, normally once per `backup.intervalInSeconds`.
//! - A *head* is a timeline's newest checkpoint, with its `Relation` to the local history: `Own`, `Foreign`, `Unknown` (no
//!   evidence) or `Ahead` (beyond the local commits).
//! - The *writer* is the member that uploads. It holds the *lease* by storing checkpoints with its writer ID, *renews* it
//!   by storing one with a later time, and gives it up with the ID `RELEASED`. The others are on *standby*, and *claim* an
//!   expired lease by storing the checkpoint with their own ID.
//! - The *tool* is the `zooid backup` command, which also writes checkpoints, but takes no lease.
//! - *Twins* are two timelines that members of one ensemble have begun at the same time.
//! - The *inventory* is what a member knows of a timeline's objects. Checkpoints record its `contents`: the newest
//!   snapshot, the gaps and the predecessor. They also record which encryption *keys* each range needs.
//! - A *retention pass* is the writer's hourly job that lists the whole timeline and deletes expired objects.
//! - To *release* local log is to let the server's purge delete it.
//! - An *epoch start* is a zxid with counter 0, which no transaction has. An epoch is *idle* until its first transaction.

pub(crate) mod archiver;
mod findings;
mod head;
pub(crate) mod host;
mod invariant;
mod inventory;
mod lease;
pub(crate) mod machine;
pub(crate) mod member;
#[cfg(test)]
mod simulation;
#[cfg(test)]
mod tests;
mod tracked;
mod writer;
pub use archiver::Archiver;
pub use host::ArchiverHost;
pub use host::ClockReading;
pub use host::LogUpload;
pub use host::SnapshotRequest;
pub use machine::ArchiverStatus;
pub use member::ArchiverOptions;
pub use member::BackupMember;

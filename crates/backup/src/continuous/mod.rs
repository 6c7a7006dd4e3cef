//! Decides what a member does for the continuous backup, without a clock or I/O of its own.
//!
//! Members never ask each other. They read the checkpoint of each timeline at the location ([`head`]), and compare it
//! with their own history ([`member`]). From that, the state [`machine`] chooses the timeline. On that timeline,
//! [`tracked`] chooses each round's step, and [`lease`] the writer. No choice needs consensus: all members have the same
//! transactions, so two writers only duplicate uploads, and any member can fill a gap.
//!
//! [`archiver`] performs the machine's steps against a [`host`], which is a server or the simulation. [`writer`] uploads,
//! [`inventory`] follows the objects, and [`findings`] keeps what the member reports.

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

//! Deterministic simulation of a standalone server on a faulty disk. It runs on one thread and is
//! reproducible from a seed.
//!
//! - [`dice`]: the seeded random number generator
//! - [`disk`]: a disk with lost writes, torn writes, I/O errors and corruption
//! - [`history`]: the expected state after each transaction
//! - [`server`]: core, log, snapshots and purge, run one step at a time
//! - [`workload`]: random client requests
//! - [`check`]: the checks on crash recovery
//! - [`run`]: a run with a crash at every disk operation
//!
//! [`ensemble`] simulates whole ensembles.

pub mod check;
pub mod dice;
pub mod disk;
pub mod ensemble;
pub mod history;
pub mod run;
pub mod server;
pub mod workload;
pub use ensemble::exemptions::{ExemptionCount, count_exemptions};
pub use ensemble::world::script::{Kind, MemberIndex, ScriptedEnsemble};
pub use ensemble::world::script_clients::{ClientId, Hello, NEW, Reply};

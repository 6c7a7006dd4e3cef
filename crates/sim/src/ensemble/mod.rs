//! Deterministic simulation of whole ensembles, on one thread and in simulated time.
//!
//! - [`plan`]: the fault schedule, generated from a seed before the run
//! - [`profile`]: the server features and the client behaviour of a run
//! - [`world`]: the clock and the event queue, with the simulated network, TLS, servers and clients
//! - [`disk`]: a member's disk and its behaviour in a crash
//! - [`history`]: every history that any server ever had
//! - [`check`]: the invariants
//! - [`run`]: runs a plan, and shrinks a failing one
//! - [`scenarios`] and [`failover`]: runs that target one rule of the protocol or of fast failover
//! - [`storage`]: runs with storage faults and operator mistakes
//! - [`parity`]: compares a run with the same run without fast failover

pub mod check;
pub mod disk;
mod divergence;
mod durable_state;
mod episode;
pub(crate) mod exemptions;
pub mod failover;
pub mod history;
pub mod parity;
pub mod plan;
pub mod profile;
pub mod run;
pub mod scenarios;
pub mod storage;
mod volume;
pub mod world;

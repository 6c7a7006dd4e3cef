//! Discovers the members of an ensemble and collects their reports over the network, for `zooid-health` to evaluate.

mod admin;
mod connect;
pub mod control;
mod exposure;
pub mod hosts;
mod member;
mod prober;
mod transport;

pub use connect::{capacity_alarms, connect, diagnose_port};
pub use member::ProbeDepth;
pub use prober::Prober;
pub use prober::{check_exposure, member_named, resample};
pub use transport::observe;
pub use transport::{DEFAULT_TIMEOUT, USE_TLS, four_letter_word, speaks_tls};

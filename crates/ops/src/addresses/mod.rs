//! Finds the addresses of a server or an ensemble.

pub mod endpoint;
pub mod locate;
pub mod members;

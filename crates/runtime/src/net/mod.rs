//! Listeners, connections and client resource limits.

pub mod clients;
mod early;
pub mod greet;
pub mod handshakes;
mod keeper_stream;
pub mod listen;
pub mod names;
pub mod places;
mod port_moves;
pub mod refusals;
pub mod room;
pub mod wire;

//! Provides the sockets of clients and members: listeners, name resolution, TLS, and the limits on connections and buffers.
//!
//! The protocols on them belong to `clients` and `ensemble`.

pub mod connection_limits;
mod during_load;
pub mod filtered_socket;
pub mod foreign_protocols;
pub mod handshakes;
pub mod listen;
pub mod memory_budget;
pub mod rejection_log;
pub mod resolver;
pub mod tls_accept;

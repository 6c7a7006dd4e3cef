//! Serves an HTTP router for operators on dedicated ports, with optional TLS and resource limits.
//!
//! HTTP is secondary to the process's main work, so all ports share one thread and a blocking pool
//! of [`MAX_BLOCKING_THREADS`] threads. A handler must run long computations and file reads in
//! [`tokio::task::spawn_blocking`], so that other requests are served in the meantime.

mod address;
mod body;
mod budget;
mod caller;
pub mod client;
mod file;
mod limits;
mod platform;
pub mod probe;
pub mod prometheus;
mod serve;
mod stream;
mod streaming_body;

pub use address::listen_address;
pub use axum;
pub use caller::{Caller, PeerCertificates};
pub use file::{FileBody, save};
pub use limits::{
    BYTES_PER_REQUEST, MAX_ACTIVE_REQUESTS, MAX_CONNECTIONS, RequestControl, WeakSocket,
};
pub use serve::{AcceptedProtocols, HttpServer, MAX_BLOCKING_THREADS, Options};
pub use streaming_body::channel_body;

//! The integration tests of `zooid-tls`.

mod forms;
mod handshake;
mod keys;
mod refusals;
mod reload;
mod stores;
mod support;
mod vulnerabilities;

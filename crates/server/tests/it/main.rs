//! The integration tests of `zooid-server`.

mod backup;
mod filter;
mod tls;
mod views;

//! The integration tests of `zooid-server`.

mod backup;
mod compat;
mod filter;
mod tls;
mod views;

//! The integration tests of `zooid-subtree`.

mod listing;
mod server;

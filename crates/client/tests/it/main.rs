//! The integration tests of `zooid-client`.

mod examples;
mod released;
mod secure;
mod watch;

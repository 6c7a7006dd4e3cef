//! The integration tests of `zooid-link`.

mod location;
mod switchover;
mod target;

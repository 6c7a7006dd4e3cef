//! The integration tests of `zooid-node`.

mod digests;
mod ensemble;
mod fixtures;
mod standalone;
mod support;

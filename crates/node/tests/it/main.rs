//! The integration tests of `zooid-node`.

mod digests;
mod ensemble;
mod fixtures;
mod keeper_codec;
mod standalone;
mod support;

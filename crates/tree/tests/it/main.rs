//! The integration tests of `zooid-tree`.

mod fixtures;
mod memory;
mod model;
mod rules;
mod support;
mod watches;

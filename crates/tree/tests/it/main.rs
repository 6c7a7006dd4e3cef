//! The integration tests of `zooid-tree`.

mod fixtures;
mod model;
mod rules;
mod support;
mod watches;

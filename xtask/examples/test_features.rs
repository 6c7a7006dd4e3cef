//! An empty target that makes a build of programs reuse the libraries of the tests.
//!
//! Cargo includes the features of dev-dependencies only if a build has a test or an example. Without them it would
//! compile tokio, and everything above it, a second time.

fn main() {}

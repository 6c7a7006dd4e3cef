//! The integration tests of `zooid-recipes`.

mod lab;
mod manual;
mod shared;
mod simulated;

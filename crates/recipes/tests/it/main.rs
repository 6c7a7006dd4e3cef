//! The integration tests of `zooid-recipes`.

mod lab;
mod manual;
mod released_names;
mod shared;
mod simulated;

//! The integration tests of `zooid-http`.

mod serve;

//! The integration tests of `zooid-test`.

mod hurt;

//! The integration tests of `zooid-keeper-codec`.

mod codec;

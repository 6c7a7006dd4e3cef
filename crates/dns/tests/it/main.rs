//! The integration tests of `zooid-dns`.

mod answers;

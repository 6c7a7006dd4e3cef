//! The integration tests of `zooid-template`.

mod render;

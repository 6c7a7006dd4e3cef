//! The integration tests of `zooid-sasl`.

mod vulnerabilities;

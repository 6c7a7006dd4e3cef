//! Issues certificates for an ensemble and diagnoses TLS failures.

mod ca;
pub mod check;
mod check_config;
mod directory;
mod ensemble;
mod handshake;
mod init;
pub mod names;
mod report;

pub use ca::{CertificateSubject, IssuedCertificate, KeyKind};
pub use check_config::check as check_config;
pub(crate) use ensemble::setting_line;
pub use ensemble::{CLIENT_PORT, settings, store_settings};
pub use init::omitted_names;
pub use init::{DEFAULT_VALIDITY_DAYS, GeneratedFiles, InitOptions, init};
pub use report::Report;

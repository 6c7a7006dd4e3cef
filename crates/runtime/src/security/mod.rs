//! Authenticates callers, decides what they see outside a session, audits their changes and protects secrets.

pub mod admin_token;
pub mod audit;
pub mod certificates;
pub(crate) mod file_modes;
pub mod logins;
pub(crate) mod open_streams;
pub mod visibility;

//! The connection options of every `zooid` and `zooid-kafka` command.
//!
//! A command flattens one of the argument structs and calls `resolve`, which merges the flags, the environment and the
//! context file into plain client types. Other libraries take those types and do not depend on this crate.

mod args;
mod connection;
pub mod context;
mod http;
mod http_discovery;
mod java;
mod layers;
pub mod link;
pub mod password;
mod profile;
mod security;
#[cfg(test)]
mod tests;
pub mod text;

use std::io::Write as _;

pub use args::{ConnectionArgs, SecurityArgs, SessionArgs, TlsFileArgs};
pub use connection::Connection;
pub use http::{HttpArgs, HttpConnection, SourceArgs};
pub use java::client_jvm_flags;
pub use layers::{SettingOrigin, VARIABLES, context_file_path};

/// Writes a warning to standard error. A closed standard error is ignored.
fn warn(text: &str) {
    let _ = writeln!(std::io::stderr(), "zooid: warning: {text}");
}

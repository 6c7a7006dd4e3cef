//! The complete server: the runtime of [`zooid_runtime`] with the HTTP application.
//!
//! - [`serve`]: runs a server
//! - [`admin::http`]: the HTTP port, with the commands of Java's AdminServer and the probes
//! - `api`: the routes below `/v1`
//! - `console`: the web console

pub mod admin;
mod api;
mod console;
pub mod run;

pub use run::{serve, serve_process, serve_with};
pub use zooid_runtime::StartError;

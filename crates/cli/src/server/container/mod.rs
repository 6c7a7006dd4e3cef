//! Commands and options for a server in a container image that has no shell.

pub(crate) mod leave;
pub(crate) mod probe;
pub(crate) mod script;

//! The commands that set up and run a server.

pub(crate) mod check_config;
pub(crate) mod container;
pub(crate) mod dev;
pub(crate) mod init;
pub(crate) mod serve;

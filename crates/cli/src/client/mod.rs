//! The commands that use an ensemble as its clients do.

pub(crate) mod bench;
pub(crate) mod changes;
pub(crate) mod context;
pub(crate) mod dns;
pub(crate) mod du;
pub(crate) mod link;
pub(crate) mod mount;
pub(crate) mod recipes;
pub(crate) mod shell;

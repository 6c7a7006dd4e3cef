//! The commands that manage credentials and access rules.

pub(crate) mod admin;
pub(crate) mod limit;
pub(crate) mod passwd;
pub(crate) mod subtree_acl;
pub(crate) mod tls;

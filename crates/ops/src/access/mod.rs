//! Manages who may do what: administrators, users, subtree ACLs and limit rules.

pub(crate) mod access_details;
pub mod accounts;
pub mod credentials;
pub(crate) mod guarded;
pub(crate) mod limit_preview;
pub mod limits;
pub mod password_rotation;
pub(crate) mod policy_views;
pub mod subtree_acls;

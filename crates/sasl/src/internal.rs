//! Items for Zooid's own crates. They are not offered to other programs, and any release may change them.

pub use crate::rotation::{
    Salt, has_old_password, hash_with_salt, lines_of, old_password_ids, salt_of, with_old_password,
    without_old_password,
};

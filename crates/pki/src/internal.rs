//! Items for Zooid's own crates. They are not offered to other programs, and any release may change them.

pub use crate::init::omitted_names;

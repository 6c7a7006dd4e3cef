//! Items for Zooid's own crates. They are not offered to other programs, and any release may change them.

pub use crate::reload::is_overridden;
pub use crate::reloadable::with_override;

/// Parses the extensions of a configuration that was just loaded. A running server keeps the result.
pub fn parse_extensions(config: &crate::Config) -> crate::Extensions {
    config.parse_extensions()
}

//! Defines how a write advances the data version or the ACL version of a node.

/// The expected version of an unconditional request.
pub const ANY: i32 = -1;

/// The version after which servers differ. Apache ZooKeeper before 3.10 and Zooid before 0.2 continue with [`ANY`].
pub const BEFORE_SKIP: i32 = ANY - 1;

/// Returns the version after one write. It wraps, and skips [`ANY`], at which no write could be conditional.
#[inline]
pub fn next(version: i32) -> i32 {
    match version {
        BEFORE_SKIP => 0,
        _ => version.wrapping_add(1),
    }
}

/// Whether `found` is the version that [`next`] has `predicted`, or its equivalent on a server that does not skip.
pub fn matches(predicted: i32, found: i32) -> bool {
    found == predicted || (predicted, found) == (0, ANY)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_wrap_and_skip_minus_one() {
        let versions = [0, i32::MAX, -3, -2, -1];
        assert_eq!(versions.map(next), [1, i32::MIN, -2, 0, 0]);
    }

    #[test]
    fn a_prediction_holds_for_servers_that_do_not_skip() {
        assert!(matches(next(-2), 0) && matches(next(-2), -1));
        assert!(!matches(next(-2), 1) && !matches(next(-3), -1) && !matches(-1, 0));
    }
}

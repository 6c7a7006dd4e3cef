//! Removes the prefixes with which releases up to 0.1.4 hid an override from their predecessors.

/// Returns a line of the overrides without its `#formatN` prefix.
pub(crate) fn without_prefix(line: &[u8]) -> &[u8] {
    let mut prefixes = [b"#format2 ", b"#format4 "].into_iter();
    prefixes
        .find_map(|it| line.strip_prefix(it))
        .unwrap_or(line)
}

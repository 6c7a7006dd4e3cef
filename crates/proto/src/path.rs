//! Validates and splits node paths (`PathUtils` in Java, which checks UTF-16 units).

/// The node that stores the membership.
pub const CONFIG: &str = "/zookeeper/config";

/// The root of the quota subtree.
pub const QUOTA: &str = "/zookeeper/quota";

/// The reason that a path is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PathError {
    /// The path is empty.
    #[error("the path is empty")]
    Empty,
    /// The first character is not `/`.
    #[error("the path does not start with /")]
    NoLeadingSlash,
    /// The last character is `/`.
    #[error("the path ends with /")]
    TrailingSlash,
    /// The path contains `//`.
    #[error("the path has an empty component at byte {0}")]
    EmptyName(usize),
    /// A path component is `.` or `..`.
    #[error("the path has a relative component (. or ..) at byte {0}")]
    Relative(usize),
    /// A control, surrogate, private-use or special character.
    #[error("character U+{:04X} at byte {at} is not allowed", *.c as u32)]
    Character {
        /// The character.
        c: char,
        /// Its offset in the path.
        at: usize,
    },
}

/// Checks that `path` is a valid node path.
///
/// Rejects an empty path, a missing leading `/`, a trailing `/`, empty components, `.` and `..`,
/// and unprintable characters: U+0000-001F, U+007F-009F, U+D800-F8FF (and therefore everything
/// outside the Basic Multilingual Plane) and U+FFF0-FFFF. The length is not limited.
pub fn validate(path: &str) -> Result<(), PathError> {
    let bytes = path.as_bytes();
    match bytes {
        [] => return Err(PathError::Empty),
        [b'/'] => return Ok(()),
        [b'/', .., b'/'] => return Err(PathError::TrailingSlash),
        [b'/', ..] => {}
        _ => return Err(PathError::NoLeadingSlash),
    }
    if is_plain(&bytes[1..]) {
        return Ok(());
    }
    let mut at = 1;
    for name in path[1..].split('/') {
        match name {
            "" => return Err(PathError::EmptyName(at)),
            "." | ".." => return Err(PathError::Relative(at)),
            _ => {}
        }
        if let Some((offset, c)) = name.char_indices().find(|(_, c)| !allowed(*c)) {
            return Err(PathError::Character { c, at: at + offset });
        }
        at += name.len() + 1;
    }
    Ok(())
}

/// Checks, eight bytes at a time, that every component is non-empty printable ASCII and does not
/// start with a dot. Nearly all paths pass this fast path. `names` excludes the leading slash.
fn is_plain(names: &[u8]) -> bool {
    let mut bad = 0;
    // Set if the first byte of the next word starts a component.
    let mut start = 0x80;
    let mut look = |bytes: [u8; 8]| {
        let word = u64::from_le_bytes(bytes);
        // Flag non-ASCII bytes, control characters and DEL.
        bad |= (word | word.wrapping_sub(all(b' ')) | word.wrapping_add(all(1))) & HIGH;
        let word = word & !HIGH;
        let slashes = find(word, b'/');
        bad |= (slashes << 8 | start) & (slashes | find(word, b'.'));
        start = slashes >> 56;
    };
    let (words, rest) = names.as_chunks::<8>();
    words.iter().for_each(|word| look(*word));
    let mut last = [b'a'; 8];
    last[..rest.len()].copy_from_slice(rest);
    look(last);
    bad == 0
}

/// Returns the offset of the last `/`. Names are short, so a loop over words finishes before a
/// vectorised search would have handled alignment.
#[inline]
pub fn last_slash(path: &str) -> Option<usize> {
    let mut rest = path.as_bytes();
    while let Some((before, word)) = rest.split_last_chunk() {
        let word = u64::from_le_bytes(*word);
        if let Some(bit) = (find(word & !HIGH, b'/') & !word).checked_ilog2() {
            return Some(before.len() + bit as usize / 8);
        }
        rest = before;
    }
    rest.iter().rposition(|&b| b == b'/')
}

/// The high bit of each byte of a word.
const HIGH: u64 = all(0x80);

const fn all(byte: u8) -> u64 {
    u64::from_ne_bytes([byte; 8])
}

/// Sets the high bit of each byte that equals `byte`. The high bits of `word` must be clear.
fn find(word: u64, byte: u8) -> u64 {
    (HIGH - (word ^ all(byte))) & HIGH
}

fn allowed(c: char) -> bool {
    !matches!(c, '\0'..='\u{1F}' | '\u{7F}'..='\u{9F}' | '\u{E000}'..='\u{F8FF}' | '\u{FFF0}'..)
}

/// The parent of a path: the text before its last `/`, and `/` for a child of the root. `None`
/// for the root itself and for text without a `/`.
pub fn parent(path: &str) -> Option<&str> {
    match last_slash(path)? {
        0 if path.len() == 1 => None,
        0 => Some("/"),
        at => Some(&path[..at]),
    }
}

/// Returns the last component of a path, which is the node's name in its parent's child list.
pub fn name(path: &str) -> &str {
    last_slash(path).map_or(path, |at| &path[at + 1..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_slash_is_found_at_any_offset() {
        // The second byte of U+00AF differs from a slash only in its high bit.
        for filler in [".", "0", "\u{AF}"] {
            for length in 0..20 {
                for dir in ["", "/", "//", "/services/a/"] {
                    let path = dir.to_owned() + &filler.repeat(length);
                    assert_eq!(last_slash(&path), path.rfind('/'), "{path}");
                }
            }
        }
    }

    #[test]
    fn valid_paths() {
        for path in [
            "/",
            "/a",
            "/a/b",
            "/...",
            "/.a",
            "/a..",
            "/..a",
            "/a b",
            "/\u{A0}",
            "/\u{2028}",
        ] {
            assert_eq!(validate(path), Ok(()), "{path}");
        }
        assert_eq!(validate("/\u{F900}\u{FFEF}"), Ok(()));
    }

    #[test]
    fn invalid_paths() {
        for path in [
            "", "a", "a/", "/a/", "//", "/a//b", "/.", "/..", "/a/./b", "/a/../b",
        ] {
            assert!(validate(path).is_err(), "{path}");
        }
        for c in [
            '\0', '\u{1}', '\u{1F}', '\u{7F}', '\u{9F}', '\u{E000}', '\u{F8FF}', '\u{FFF0}',
        ] {
            assert!(validate(&format!("/a{c}b")).is_err(), "U+{:04X}", c as u32);
        }
        assert_eq!(
            validate("/a/🚀"),
            Err(PathError::Character { c: '🚀', at: 3 })
        );
    }

    #[test]
    fn plain_names_are_told_at_any_place() {
        let names = |text: &[u8]| {
            let printable = text.iter().all(|b| (0x20..0x7F).contains(b));
            let mut names = text.split(|b| *b == b'/');
            printable && names.all(|name| !name.is_empty() && name[0] != b'.')
        };
        for at in 0..19 {
            for byte in 0..=u8::MAX {
                for next in *b"a/." {
                    let mut text = [b'a'; 20];
                    text[at..at + 2].copy_from_slice(&[byte, next]);
                    if text[19] != b'/' {
                        assert_eq!(is_plain(&text), names(&text), "{}", text.escape_ascii());
                    }
                }
            }
        }
    }

    #[test]
    fn parents_and_names() {
        assert_eq!(
            (parent("/"), parent("a"), parent("/a")),
            (None, None, Some("/"))
        );
        assert_eq!(
            (parent("/a/b"), name("/a/b"), name("/")),
            (Some("/a"), "b", "")
        );
    }
}

//! Decodes text that a person saved with an editor: UTF-8, or the UTF-16 that a byte order mark declares.

use std::borrow::Cow;

/// The bytes are not text in a supported encoding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// Invalid UTF-8 at this byte offset.
    #[error("invalid UTF-8 at byte {0}: save the text as UTF-8")]
    Utf8(usize),
    /// The text is truncated UTF-16, or has an unpaired surrogate.
    #[error("invalid UTF-16: save the text as UTF-8")]
    Utf16,
    /// The text starts like UTF-16, but has no byte order mark.
    #[error("the text has zero bytes, as in UTF-16 without a byte order mark: save it as UTF-8")]
    Undeclared,
}

/// Describes a value that [`decode_lossy`] could not read.
pub const NOT_UTF8: &str = "the text is not valid UTF-8: save the file as UTF-8";

/// Whether the bytes start like UTF-16, so that [`decode`] converts or rejects them.
pub fn is_utf16(bytes: &[u8]) -> bool {
    matches!(
        bytes,
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [1..=255, 0, ..] | [0, 1..=255, ..]
    )
}

/// Decodes the text and drops its byte order mark.
///
/// # Errors
/// The bytes are neither UTF-8 nor what their mark declares.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, DecodeError> {
    let utf16 = match bytes {
        [0xff, 0xfe, rest @ ..] => String::from_utf16le(rest),
        [0xfe, 0xff, rest @ ..] => String::from_utf16be(rest),
        _ if is_utf16(bytes) => return Err(DecodeError::Undeclared),
        _ => {
            let text = str::from_utf8(bytes).map_err(|it| DecodeError::Utf8(it.valid_up_to()))?;
            return Ok(text.trim_prefix('\u{feff}').into());
        }
    };
    utf16.map(Cow::Owned).map_err(|_| DecodeError::Utf16)
}

/// Like [`decode`], for a file whose comments may be in any encoding. The caller must reject a value that [`is_garbled`].
pub fn decode_lossy(bytes: &[u8]) -> Cow<'_, str> {
    decode(bytes).unwrap_or_else(|_| String::from_utf8_lossy(bytes.trim_prefix(b"\xef\xbb\xbf")))
}

/// Whether [`decode_lossy`] has met bytes that are not UTF-8 text in this part of a file.
pub fn is_garbled(text: &str) -> bool {
    text.contains([char::REPLACEMENT_CHARACTER, '\0'])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_declared_encoding_gives_the_same_text() {
        let text = "user_zo\u{e9}=\"x\"\r\n";
        let le: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let be: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for bytes in [
            text.as_bytes().to_vec(),
            [b"\xef\xbb\xbf", text.as_bytes()].concat(),
            [b"\xff\xfe", &le[..]].concat(),
            [b"\xfe\xff", &be[..]].concat(),
        ] {
            assert_eq!(decode(&bytes).as_deref(), Ok(text), "{bytes:?}");
            assert_eq!(decode_lossy(&bytes), text, "{bytes:?}");
        }
    }

    #[test]
    fn no_encoding_is_guessed() {
        for (bytes, error) in [
            (&b"zo\xe9"[..], DecodeError::Utf8(2)),
            (b"z\0o\0", DecodeError::Undeclared),
            (b"\0z\0o", DecodeError::Undeclared),
            (b"\xff\xfea\0b", DecodeError::Utf16),
            (b"\xff\xfe\0\xd8", DecodeError::Utf16),
        ] {
            assert_eq!(decode(bytes), Err(error));
            assert!(is_garbled(&decode_lossy(bytes)), "{bytes:?}");
        }
    }
}

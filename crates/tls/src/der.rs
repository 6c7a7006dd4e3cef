//! Reads and writes the subset of DER that certificates and keys use.

pub(crate) const BOOLEAN: u8 = 0x01;
pub(crate) const INTEGER: u8 = 0x02;
pub(crate) const BIT_STRING: u8 = 0x03;
pub(crate) const OCTET_STRING: u8 = 0x04;
pub(crate) const OBJECT_IDENTIFIER: u8 = 0x06;
pub(crate) const SEQUENCE: u8 = 0x30;
pub(crate) const SET: u8 = 0x31;
/// The constructed, context-specific tag `[0]`.
pub(crate) const FIRST: u8 = 0xa0;

/// A DER tag-length-value element.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Value<'a> {
    pub(crate) tag: u8,
    /// The content octets.
    pub(crate) body: &'a [u8],
    /// The complete encoding, including tag and length.
    pub(crate) encoded: &'a [u8],
}

/// Consumes the first value of `bytes`. Multi-byte tags and indefinite lengths are rejected;
/// certificates use neither.
pub(crate) fn next<'a>(bytes: &mut &'a [u8]) -> Option<Value<'a>> {
    let all = *bytes;
    let [tag, first, rest @ ..] = all else {
        return None;
    };
    let (len, rest) = match first {
        0..=0x7f => (usize::from(*first), rest),
        0x81..=0x84 => {
            let (digits, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
            let len = digits
                .iter()
                .fold(0, |len, digit| len << 8 | usize::from(*digit));
            (len, rest)
        }
        _ => return None,
    };
    if tag & 0x1f == 0x1f {
        return None;
    }
    let (body, rest) = rest.split_at_checked(len)?;
    *bytes = rest;
    Some(Value {
        tag: *tag,
        body,
        encoded: &all[..all.len() - rest.len()],
    })
}

/// Consumes the first value of `bytes` and returns its content if it has this tag.
pub(crate) fn enter<'a>(bytes: &mut &'a [u8], tag: u8) -> Option<&'a [u8]> {
    next(bytes)
        .filter(|value| value.tag == tag)
        .map(|value| value.body)
}

/// Splits `bytes` into consecutive values.
pub(crate) fn values(mut bytes: &[u8]) -> Option<Vec<Value<'_>>> {
    std::iter::from_fn(|| (!bytes.is_empty()).then(|| next(&mut bytes))).collect()
}

/// Returns the elements of an encoded sequence.
pub(crate) fn sequence(mut encoded: &[u8]) -> Option<Vec<Value<'_>>> {
    values(enter(&mut encoded, SEQUENCE)?)
}

/// Returns the content of the first of `fields` that has this tag.
pub(crate) fn field<'a>(fields: &[Value<'a>], tag: u8) -> Option<&'a [u8]> {
    fields.iter().find(|one| one.tag == tag).map(|one| one.body)
}

/// Reads a boolean field whose default is false.
pub(crate) fn is_true(fields: &[Value<'_>], tag: u8) -> bool {
    field(fields, tag).is_some_and(|body| body.iter().any(|byte| *byte != 0))
}

/// Encodes a value whose content is the concatenation of `parts`.
pub(crate) fn value(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let len: usize = parts.iter().map(|part| part.len()).sum();
    let mut bytes = vec![tag];
    if len < 0x80 {
        bytes.push(len as u8);
    } else {
        let digits = len.to_be_bytes();
        let digits = &digits[len.leading_zeros() as usize / 8..];
        bytes.push(0x80 | digits.len() as u8);
        bytes.extend_from_slice(digits);
    }
    bytes.extend(parts.iter().copied().flatten());
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read() {
        for len in [0, 1, 0x7f, 0x80, 0xff, 0x100, 0xffff, 0x10000] {
            let body = vec![7; len];
            let whole = value(SEQUENCE, &[&body[..len / 2], &body[len / 2..]]);
            let mut bytes = &[&whole[..], &[5, 0]].concat()[..];
            let read = next(&mut bytes).unwrap();
            assert_eq!((read.tag, read.body), (SEQUENCE, &body[..]), "{len}");
            assert_eq!((read.encoded, bytes), (&whole[..], &[5, 0][..]), "{len}");
        }
    }

    #[test]
    fn a_length_is_not_trusted() {
        for bytes in [
            &b""[..],
            b"\x30",
            b"\x30\x01",
            b"\x30\x81",
            b"\x30\x84\xff\xff\xff\xff0",
            b"\x30\x85\0\0\0\0\0",
            b"\x30\x80\0\0",
            b"\x1f\x01\x01\x01",
        ] {
            let mut rest = bytes;
            assert_eq!(next(&mut rest), None, "{bytes:x?}");
            assert_eq!(rest, bytes);
        }
    }
}

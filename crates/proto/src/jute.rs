//! Implements Jute, ZooKeeper's record encoding.
//!
//! Integers are big-endian and records have no tags. Strings and buffers have a length prefix, in
//! which -1 means null.

use std::borrow::Cow;

/// A string that may be null on the wire. Null and empty are different values.
pub type Str<'a> = Option<Cow<'a, str>>;

/// A buffer that may be null on the wire. Null and empty are different values.
pub type Buf<'a> = Option<Cow<'a, [u8]>>;

/// A vector that may be null on the wire.
pub type List<T> = Option<Vec<T>>;

/// An error decoding a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum JuteError {
    /// The input ends inside the record.
    #[error("truncated record: expected {wanted} bytes at offset {at}, but only {left} remain")]
    Truncated {
        /// Offset of the field in the bytes given to the reader.
        at: usize,
        /// Bytes that the field needs.
        wanted: usize,
        /// Bytes that remain.
        left: usize,
    },
    /// A length below -1.
    #[error("unreasonable length {length} at offset {at}")]
    Length {
        /// Offset of the length.
        at: usize,
        /// The length as read.
        length: i32,
    },
    /// A required field is null.
    #[error("null {what} at offset {at}")]
    Null {
        /// The name of the field.
        what: &'static str,
        /// Offset of the length -1.
        at: usize,
    },
    /// A value outside its enumeration.
    #[error("unknown {what} {value} at offset {at}")]
    Unknown {
        /// The name of the enumeration.
        what: &'static str,
        /// The value as read.
        value: i32,
        /// Offset of the value.
        at: usize,
    },
}

/// A value that can be read from and written to jute bytes.
pub trait Jute<'a>: Sized {
    /// The same value without borrowed parts.
    type Owned;

    /// The minimum encoded size. It bounds the allocation for an untrusted element count.
    const MIN_BYTES: usize;

    /// Reads one value.
    fn read(from: &mut Reader<'a>) -> Result<Self, JuteError>;

    /// Appends the value's bytes.
    fn write(&self, to: &mut Writer<'_>);

    /// Copies all borrowed data.
    fn into_owned(self) -> Self::Owned;

    /// Reads one value from the start of `bytes`; bytes after it are ignored, as Java does with
    /// request frames.
    fn from_bytes(bytes: &'a [u8]) -> Result<Self, JuteError> {
        Self::read(&mut Reader::new(bytes))
    }
}

/// Reads jute values from a byte slice, borrowing from it.
#[derive(Debug, Clone)]
pub struct Reader<'a> {
    rest: &'a [u8],
    /// The length of the whole input.
    len: usize,
    joins_surrogates: bool,
}

impl<'a> Reader<'a> {
    /// Creates a reader at the start of `bytes`.
    pub fn new(bytes: &'a [u8]) -> Self {
        Reader {
            rest: bytes,
            len: bytes.len(),
            joins_surrogates: true,
        }
    }

    /// Creates a reader for a client request. As in Java, a surrogate pair encoded as two
    /// three-byte sequences decodes to two U+FFFD characters.
    pub fn of_request(bytes: &'a [u8]) -> Self {
        Reader {
            rest: bytes,
            len: bytes.len(),
            joins_surrogates: false,
        }
    }

    /// Returns the number of unread bytes.
    pub fn remaining(&self) -> usize {
        self.rest.len()
    }

    /// Offset of the next byte.
    pub fn position(&self) -> usize {
        self.len - self.rest.len()
    }

    /// Returns the unread bytes without consuming them.
    #[inline]
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// Consumes the next `n` bytes.
    #[inline]
    pub fn take(&mut self, n: usize) -> Result<&'a [u8], JuteError> {
        let Some((taken, rest)) = self.rest.split_at_checked(n) else {
            return Err(JuteError::Truncated {
                at: self.position(),
                wanted: n,
                left: self.remaining(),
            });
        };
        self.rest = rest;
        Ok(taken)
    }

    #[inline]
    fn array<const N: usize>(&mut self) -> Result<[u8; N], JuteError> {
        let taken = self.take(N)?;
        Ok(taken
            .try_into()
            .expect("take returns as many bytes as asked"))
    }

    /// Reads a 32-bit integer.
    #[inline]
    pub fn i32(&mut self) -> Result<i32, JuteError> {
        self.array().map(i32::from_be_bytes)
    }

    /// Reads a 64-bit integer.
    #[inline]
    pub fn i64(&mut self) -> Result<i64, JuteError> {
        self.array().map(i64::from_be_bytes)
    }

    /// Reads a boolean. Any non-zero byte is true.
    #[inline]
    pub fn bool(&mut self) -> Result<bool, JuteError> {
        Ok(self.take(1)?[0] != 0)
    }

    /// Reads a string or buffer without decoding its contents.
    #[inline]
    pub fn raw(&mut self) -> Result<Option<&'a [u8]>, JuteError> {
        let at = self.position();
        match self.i32()? {
            -1 => Ok(None),
            n => match usize::try_from(n) {
                Ok(n) => self.take(n).map(Some),
                Err(_) => Err(JuteError::Length { at, length: n }),
            },
        }
    }

    /// Reads a buffer.
    #[inline]
    pub fn buf(&mut self) -> Result<Buf<'a>, JuteError> {
        Ok(self.raw()?.map(Cow::Borrowed))
    }

    /// Reads a string. As in Java, invalid UTF-8 decodes to U+FFFD. Except in a request, a
    /// surrogate pair that Java wrote as two three-byte sequences decodes to the original
    /// character.
    // Returning the string through memory would cost as much as validating it.
    #[inline(always)]
    pub fn str(&mut self) -> Result<Str<'a>, JuteError> {
        let joins = self.joins_surrogates;
        Ok(self.raw()?.map(|bytes| decode_text(bytes, joins)))
    }

    /// Reads a vector's element count, or `None` for null. As in Java, a count below -1 means
    /// empty.
    #[inline]
    pub fn count(&mut self) -> Result<Option<usize>, JuteError> {
        Ok(match self.i32()? {
            -1 => None,
            n => Some(usize::try_from(n).unwrap_or(0)),
        })
    }
}

/// Appends jute values to a byte vector.
#[derive(Debug)]
pub struct Writer<'o> {
    out: &'o mut Vec<u8>,
    surrogates: bool,
}

impl<'o> Writer<'o> {
    /// Creates a writer for messages to clients and peers. Like Java, it encodes each UTF-16 unit
    /// separately, so a character outside the Basic Multilingual Plane becomes two three-byte
    /// sequences.
    pub fn for_network(out: &'o mut Vec<u8>) -> Self {
        Writer {
            out,
            surrogates: true,
        }
    }

    /// Creates a writer for files. It writes standard UTF-8, because Java cannot read back its own
    /// encoding of surrogate pairs.
    pub fn disk(out: &'o mut Vec<u8>) -> Self {
        Writer {
            out,
            surrogates: false,
        }
    }

    /// Writes a 32-bit integer.
    #[inline]
    pub fn i32(&mut self, value: i32) {
        self.out.extend_from_slice(&value.to_be_bytes());
    }

    /// Writes a 64-bit integer.
    #[inline]
    pub fn i64(&mut self, value: i64) {
        self.out.extend_from_slice(&value.to_be_bytes());
    }

    /// Writes a boolean.
    #[inline]
    pub fn bool(&mut self, value: bool) {
        self.out.push(u8::from(value));
    }

    /// Writes a buffer, or null.
    #[inline(always)]
    pub fn buf(&mut self, value: Option<&[u8]>) {
        match value {
            None => self.i32(-1),
            Some(bytes) => {
                self.i32(length(bytes.len()));
                self.out.extend_from_slice(bytes);
            }
        }
    }

    /// Writes a string, or null.
    #[inline]
    pub fn str(&mut self, value: Option<&str>) {
        // In UTF-8 only characters beyond the Basic Multilingual Plane start with 0xF0 or more.
        match value {
            Some(text)
                if self.surrogates && !text.is_ascii() && text.bytes().any(|b| b >= 0xF0) =>
            {
                self.buf(Some(&encode_surrogates(text)));
            }
            _ => self.buf(value.map(str::as_bytes)),
        }
    }

    /// Writes a vector's element count, or null.
    #[inline]
    pub fn count(&mut self, value: Option<usize>) {
        self.i32(value.map_or(-1, length));
    }

    /// Writes bytes without a length prefix.
    #[inline]
    pub fn raw(&mut self, bytes: &[u8]) {
        self.out.extend_from_slice(bytes);
    }
}

#[inline]
fn length(n: usize) -> i32 {
    i32::try_from(n).expect("a jute value is shorter than 2 GiB")
}

#[cold]
fn encode_surrogates(text: &str) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(text.len() + text.len() / 2);
    let mut units = [0u16; 2];
    for c in text.chars() {
        if c.len_utf8() < 4 {
            bytes.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
            continue;
        }
        for unit in c.encode_utf16(&mut units) {
            let unit = *unit;
            bytes.push(0xE0 | (unit >> 12) as u8);
            bytes.push(0x80 | (unit >> 6 & 0x3F) as u8);
            bytes.push(0x80 | (unit & 0x3F) as u8);
        }
    }
    bytes
}

#[inline]
fn decode_text(bytes: &[u8], joins_surrogates: bool) -> Cow<'_, str> {
    // Nearly every create carries the open ACL, and a comparison is cheaper than validation.
    for common in ["world", "anyone"] {
        if bytes == common.as_bytes() {
            return Cow::Borrowed(common);
        }
    }
    match std::str::from_utf8(bytes) {
        Ok(text) => Cow::Borrowed(text),
        Err(_) => Cow::Owned(decode_lenient(bytes, joins_surrogates)),
    }
}

#[cold]
fn decode_lenient(mut bytes: &[u8], joins_surrogates: bool) -> String {
    let mut text = String::with_capacity(bytes.len());
    loop {
        match std::str::from_utf8(bytes) {
            Ok(rest) => {
                text.push_str(rest);
                return text;
            }
            Err(error) => {
                let (good, bad) = bytes.split_at(error.valid_up_to());
                text.push_str(std::str::from_utf8(good).expect("the prefix is valid UTF-8"));
                let taken = match (surrogate(bad), bad.get(3..).and_then(surrogate)) {
                    (Some(high @ 0xD800..0xDC00), Some(low @ 0xDC00..0xE000))
                        if joins_surrogates =>
                    {
                        let c = 0x10000 + ((high - 0xD800) << 10) + (low - 0xDC00);
                        text.push(char::from_u32(c).expect("a pair of surrogates is a character"));
                        6
                    }
                    (Some(_), _) => {
                        text.push(char::REPLACEMENT_CHARACTER);
                        3
                    }
                    // Java replaces a truncated surrogate with one U+FFFD, whereas Rust would emit
                    // two.
                    (None, _) if matches!(bad, [0xED, 0xA0..=0xBF, ..]) => {
                        text.push(char::REPLACEMENT_CHARACTER);
                        2
                    }
                    (None, _) => {
                        text.push(char::REPLACEMENT_CHARACTER);
                        error.error_len().unwrap_or(bad.len())
                    }
                };
                bytes = &bad[taken..];
            }
        }
    }
}

/// Decodes the three-byte sequence at the start of `bytes` if it encodes a UTF-16 surrogate.
fn surrogate(bytes: &[u8]) -> Option<u32> {
    match bytes {
        [0xED, b @ 0xA0..=0xBF, c @ 0x80..=0xBF, ..] => {
            Some(0xD000 | u32::from(b & 0x3F) << 6 | u32::from(c & 0x3F))
        }
        _ => None,
    }
}

/// A value with a fixed encoded size. A record of such values is read or written as one block.
pub trait FixedSize: Sized {
    /// Decodes a value from the start of `from` and returns it with the remaining bytes.
    ///
    /// # Panics
    /// `from` is too short.
    fn get(from: &[u8]) -> (Self, &[u8]);
    /// Encodes the value at the start of `to` and returns the remaining bytes.
    fn put<'o>(&self, to: &'o mut [u8]) -> &'o mut [u8];
}

#[inline]
fn put<const N: usize>(bytes: [u8; N], to: &mut [u8]) -> &mut [u8] {
    let (start, rest) = to.split_first_chunk_mut().expect("room for all fields");
    *start = bytes;
    rest
}

#[inline]
fn get<const N: usize>(from: &[u8]) -> ([u8; N], &[u8]) {
    let (start, rest) = from.split_first_chunk().expect("bytes of all fields");
    (*start, rest)
}

impl FixedSize for i32 {
    #[inline]
    fn get(from: &[u8]) -> (i32, &[u8]) {
        let (bytes, rest) = get(from);
        (i32::from_be_bytes(bytes), rest)
    }
    #[inline]
    fn put<'o>(&self, to: &'o mut [u8]) -> &'o mut [u8] {
        put(self.to_be_bytes(), to)
    }
}

impl FixedSize for i64 {
    #[inline]
    fn get(from: &[u8]) -> (i64, &[u8]) {
        let (bytes, rest) = get(from);
        (i64::from_be_bytes(bytes), rest)
    }
    #[inline]
    fn put<'o>(&self, to: &'o mut [u8]) -> &'o mut [u8] {
        put(self.to_be_bytes(), to)
    }
}

impl FixedSize for bool {
    #[inline]
    fn get(from: &[u8]) -> (bool, &[u8]) {
        let ([byte], rest) = get(from);
        (byte != 0, rest)
    }
    #[inline]
    fn put<'o>(&self, to: &'o mut [u8]) -> &'o mut [u8] {
        put([u8::from(*self)], to)
    }
}

macro_rules! primitive {
    ($type:ty, $method:ident, $bytes:literal) => {
        impl<'a> Jute<'a> for $type {
            type Owned = $type;
            const MIN_BYTES: usize = $bytes;
            #[inline]
            fn read(from: &mut Reader<'a>) -> Result<Self, JuteError> {
                from.$method()
            }
            #[inline]
            fn write(&self, to: &mut Writer<'_>) {
                to.$method(*self);
            }
            fn into_owned(self) -> Self {
                self
            }
        }
    };
}
primitive!(i32, i32, 4);
primitive!(i64, i64, 8);
primitive!(bool, bool, 1);

impl<'a> Jute<'a> for Str<'a> {
    type Owned = Str<'static>;
    const MIN_BYTES: usize = 4;
    #[inline]
    fn read(from: &mut Reader<'a>) -> Result<Self, JuteError> {
        from.str()
    }
    #[inline]
    fn write(&self, to: &mut Writer<'_>) {
        to.str(self.as_deref());
    }
    fn into_owned(self) -> Str<'static> {
        self.map(|text| Cow::Owned(text.into_owned()))
    }
}

impl<'a> Jute<'a> for Buf<'a> {
    type Owned = Buf<'static>;
    const MIN_BYTES: usize = 4;
    #[inline]
    fn read(from: &mut Reader<'a>) -> Result<Self, JuteError> {
        from.buf()
    }
    #[inline]
    fn write(&self, to: &mut Writer<'_>) {
        to.buf(self.as_deref());
    }
    fn into_owned(self) -> Buf<'static> {
        self.map(|bytes| Cow::Owned(bytes.into_owned()))
    }
}

/// A required string: null is an error.
impl<'a> Jute<'a> for Cow<'a, str> {
    type Owned = Cow<'static, str>;
    const MIN_BYTES: usize = 4;
    #[inline(always)]
    fn read(from: &mut Reader<'a>) -> Result<Self, JuteError> {
        let at = from.position();
        from.str()?.ok_or(JuteError::Null { what: "string", at })
    }
    #[inline]
    fn write(&self, to: &mut Writer<'_>) {
        to.str(Some(self));
    }
    fn into_owned(self) -> Cow<'static, str> {
        Cow::Owned(Cow::into_owned(self))
    }
}

impl<'a, T: Jute<'a>> Jute<'a> for List<T> {
    type Owned = List<T::Owned>;
    const MIN_BYTES: usize = 4;
    #[inline]
    fn read(from: &mut Reader<'a>) -> Result<Self, JuteError> {
        let Some(count) = from.count()? else {
            return Ok(None);
        };
        let mut items = Vec::with_capacity(count.min(from.remaining() / T::MIN_BYTES));
        for _ in 0..count {
            items.push(T::read(from)?);
        }
        Ok(Some(items))
    }
    #[inline]
    fn write(&self, to: &mut Writer<'_>) {
        to.count(self.as_ref().map(Vec::len));
        for item in self.as_deref().unwrap_or_default() {
            item.write(to);
        }
    }
    fn into_owned(self) -> List<T::Owned> {
        self.map(|items| items.into_iter().map(T::into_owned).collect())
    }
}

/// Defines records from their fields in wire order, and implements [`Jute`] for them.
#[macro_export]
macro_rules! records {
    () => {};
    ($(#[$meta:meta])* $name:ident<$lt:lifetime> { $($(#[$fmeta:meta])* $field:ident: $type:ty),* $(,)? } $($rest:tt)*) => {
        $(#[$meta])*
        #[derive(Debug, Clone, PartialEq, Eq, Default)]
        pub struct $name<$lt> { $($(#[$fmeta])* pub $field: $type),* }

        impl<$lt> $crate::Jute<$lt> for $name<$lt> {
            type Owned = $name<'static>;
            const MIN_BYTES: usize = 0 $(+ <$type as $crate::Jute<$lt>>::MIN_BYTES)*;
            #[inline]
            fn read(from: &mut $crate::Reader<$lt>) -> Result<Self, $crate::JuteError> {
                Ok($name { $($field: $crate::Jute::read(from)?),* })
            }
            #[inline]
            fn write(&self, to: &mut $crate::Writer<'_>) {
                $($crate::Jute::write(&self.$field, to);)*
            }
            fn into_owned(self) -> $name<'static> {
                $name { $($field: $crate::Jute::into_owned(self.$field)),* }
            }
        }
        $crate::records! { $($rest)* }
    };
    ($(#[$meta:meta])* $name:ident { $($(#[$fmeta:meta])* $field:ident: $type:ty),* $(,)? } $($rest:tt)*) => {
        $(#[$meta])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
        pub struct $name { $($(#[$fmeta])* pub $field: $type),* }

        impl<'a> $crate::Jute<'a> for $name {
            type Owned = $name;
            const MIN_BYTES: usize = 0 $(+ <$type as $crate::Jute<'static>>::MIN_BYTES)*;
            #[inline]
            fn read(from: &mut $crate::Reader<'a>) -> Result<Self, $crate::JuteError> {
                const BYTES: usize = <$name as $crate::Jute<'static>>::MIN_BYTES;
                if from.remaining() >= BYTES {
                    return Ok($crate::jute::FixedSize::get(from.take(BYTES)?).0);
                }
                // The input is truncated. Read field by field so that the error has the exact
                // offset.
                Ok($name { $($field: $crate::Jute::read(from)?),* })
            }
            #[inline]
            fn write(&self, to: &mut $crate::Writer<'_>) {
                let mut bytes = [0; <$name as $crate::Jute<'static>>::MIN_BYTES];
                $crate::jute::FixedSize::put(self, &mut bytes);
                to.raw(&bytes);
            }
            fn into_owned(self) -> $name {
                self
            }
        }

        impl $crate::jute::FixedSize for $name {
            #[inline]
            fn get(from: &[u8]) -> ($name, &[u8]) {
                $(let ($field, from) = $crate::jute::FixedSize::get(from);)*
                ($name { $($field),* }, from)
            }
            #[inline]
            fn put<'o>(&self, to: &'o mut [u8]) -> &'o mut [u8] {
                $(let to = $crate::jute::FixedSize::put(&self.$field, to);)*
                to
            }
        }
        $crate::records! { $($rest)* }
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn null_and_empty_stay_apart() {
        let mut out = Vec::new();
        let mut to = Writer::for_network(&mut out);
        to.str(None);
        to.str(Some(""));
        assert_eq!(out, [0xFF, 0xFF, 0xFF, 0xFF, 0, 0, 0, 0]);
        let mut from = Reader::new(&out);
        assert_eq!(from.str(), Ok(None));
        assert_eq!(from.str(), Ok(Some("".into())));
    }

    #[test]
    fn a_length_that_lies_is_refused_without_reserving() {
        let bytes = [0x7F, 0xFF, 0xFF, 0xFF, 1, 2];
        assert!(matches!(
            Reader::new(&bytes).buf(),
            Err(JuteError::Truncated { left: 2, .. })
        ));
        assert!(matches!(
            List::<i64>::from_bytes(&bytes),
            Err(JuteError::Truncated { .. })
        ));
        let below = (-2i32).to_be_bytes();
        assert_eq!(
            Reader::new(&below).buf(),
            Err(JuteError::Length { at: 0, length: -2 })
        );
        assert_eq!(List::<i64>::from_bytes(&below), Ok(Some(vec![])));
    }

    #[test]
    fn supplementary_characters_travel_as_surrogates_and_rest_as_utf8() {
        let (mut wire, mut disk) = (Vec::new(), Vec::new());
        Writer::for_network(&mut wire).str(Some("a🚀"));
        Writer::disk(&mut disk).str(Some("a🚀"));
        assert_eq!(wire[4..], [b'a', 0xED, 0xA0, 0xBD, 0xED, 0xBA, 0x80]);
        assert_eq!(&disk[4..], "a🚀".as_bytes());
        assert_eq!(Reader::new(&wire).str(), Ok(Some("a🚀".into())));
        assert_eq!(Reader::new(&disk).str(), Ok(Some("a🚀".into())));
        assert_eq!(
            Reader::of_request(&wire).str(),
            Ok(Some("a\u{FFFD}\u{FFFD}".into()))
        );
        assert_eq!(Reader::of_request(&disk).str(), Ok(Some("a🚀".into())));
    }

    #[test]
    fn text_that_is_not_utf8_reads_as_replacement_characters() {
        let decoded = |bytes: &[u8]| decode_text(bytes, true).into_owned();
        assert_eq!(decoded(&[b'/', 0xFF, b'a']), "/\u{FFFD}a");
        assert_eq!(decoded(&[0xED, 0xA0, 0xBD, b'x']), "\u{FFFD}x");
        assert_eq!(decoded(&[0xE2, 0x82]), "\u{FFFD}");
        assert_eq!(decoded(&[b'/', 0xED, 0xA0]), "/\u{FFFD}");
        assert_eq!(decoded(&[0xED, 0xA0, b'x']), "\u{FFFD}x");
        assert_eq!(decoded(&[0xED]), "\u{FFFD}");
    }
}

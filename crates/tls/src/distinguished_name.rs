//! Compares distinguished names as Java does, and finds their common name.

use crate::der::{self, OBJECT_IDENTIFIER, Value};

const COMMON_NAME: &[u8] = &[0x55, 4, 3];

const UTF8_STRING: u8 = 0x0c;
const PRINTABLE_STRING: u8 = 0x13;
const UNIVERSAL_STRING: u8 = 0x1c;
const BMP_STRING: u8 = 0x1e;

/// The type and the value of an attribute.
type Attribute<'a> = (&'a [u8], Value<'a>);

/// A name in a form for comparison, with one element for each RDN. Case and extra spaces are ignored, but only in
/// the two usual string types.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CanonicalName(Vec<Vec<u8>>);

impl CanonicalName {
    pub(crate) fn read(name: &[u8]) -> Option<CanonicalName> {
        let rdns = rdns(name)?.into_iter().map(|rdn| {
            let mut attributes: Vec<_> = rdn.into_iter().map(canonical).collect();
            attributes.sort();
            attributes.concat()
        });
        Some(CanonicalName(rdns.collect()))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn is_within(&self, subtree: &CanonicalName) -> bool {
        self.0.starts_with(&subtree.0)
    }
}

fn canonical((id, value): Attribute<'_>) -> Vec<u8> {
    let mut encoded = der::value(OBJECT_IDENTIFIER, &[id]);
    if matches!(value.tag, UTF8_STRING | PRINTABLE_STRING) {
        let text = text(value).to_lowercase();
        let words: Vec<_> = text.split(' ').filter(|word| !word.is_empty()).collect();
        encoded.extend(der::value(UTF8_STRING, &[words.join(" ").as_bytes()]));
    } else {
        encoded.extend(value.encoded);
    }
    encoded
}

/// The most specific common name.
pub(crate) fn common_name(name: &[u8]) -> Option<Value<'_>> {
    let mut attributes = rdns(name)?.into_iter().rev().flatten();
    attributes.find_map(|(id, value)| (id == COMMON_NAME).then_some(value))
}

/// Decodes a string of any type.
pub(crate) fn text(value: Value<'_>) -> String {
    let width = match value.tag {
        BMP_STRING => 2,
        UNIVERSAL_STRING => 4,
        _ => return String::from_utf8_lossy(value.body).into_owned(),
    };
    let character = |bytes: &[u8]| {
        let code = bytes
            .iter()
            .fold(0, |code, byte| code << 8 | u32::from(*byte));
        char::from_u32(code).unwrap_or(char::REPLACEMENT_CHARACTER)
    };
    value.body.chunks(width).map(character).collect()
}

fn rdns(name: &[u8]) -> Option<Vec<Vec<Attribute<'_>>>> {
    let sets = der::sequence(name)?.into_iter();
    sets.map(|set| der::values(set.body)?.into_iter().map(attribute).collect())
        .collect()
}

fn attribute(pair: Value<'_>) -> Option<Attribute<'_>> {
    let mut fields = pair.body;
    Some((
        der::enter(&mut fields, OBJECT_IDENTIFIER)?,
        der::next(&mut fields)?,
    ))
}

//! Reads the extensions of certificates and CRLs. As in Java, an extension that is not used need not be well-formed.

use crate::der::{
    self, BIT_STRING, BOOLEAN, INTEGER, OBJECT_IDENTIFIER, OCTET_STRING, SEQUENCE, Value,
};

/// The content octets of an object identifier.
pub(crate) type Id = &'static [u8];

pub(crate) const SUBJECT_KEY_ID: Id = &[0x55, 29, 14];
pub(crate) const KEY_USAGE: Id = &[0x55, 29, 15];
pub(crate) const ALTERNATIVE_NAMES: Id = &[0x55, 29, 17];
pub(crate) const BASIC_CONSTRAINTS: Id = &[0x55, 29, 19];
pub(crate) const DELTA_CRL: Id = &[0x55, 29, 27];
pub(crate) const CRL_SCOPE: Id = &[0x55, 29, 28];
pub(crate) const NAME_CONSTRAINTS: Id = &[0x55, 29, 30];
pub(crate) const CRL_POINTS: Id = &[0x55, 29, 31];
pub(crate) const POLICIES: Id = &[0x55, 29, 32];
pub(crate) const POLICY_MAPPINGS: Id = &[0x55, 29, 33];
pub(crate) const AUTHORITY_KEY_ID: Id = &[0x55, 29, 35];
pub(crate) const POLICY_CONSTRAINTS: Id = &[0x55, 29, 36];
pub(crate) const EXTENDED_KEY_USAGE: Id = &[0x55, 29, 37];
pub(crate) const INHIBIT_ANY_POLICY: Id = &[0x55, 29, 54];
pub(crate) const NETSCAPE_TYPE: Id = &[0x60, 0x86, 0x48, 1, 0x86, 0xf8, 0x42, 1, 1];

// Bits of `keyUsage`.
pub(crate) const DIGITAL_SIGNATURE: u8 = 0x80;
pub(crate) const KEY_CERT_SIGN: u8 = 0x04;
pub(crate) const CRL_SIGN: u8 = 0x02;

// Tags of `GeneralName`.
const EMAIL: u8 = 0x81;
const URI: u8 = 0x86;
pub(crate) const DNS_NAME: u8 = 0x82;
pub(crate) const DIRECTORY_NAME: u8 = 0xa4;
pub(crate) const IP_ADDRESS: u8 = 0x87;

/// One extension with its undecoded value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Extension<'a> {
    pub(crate) id: &'a [u8],
    pub(crate) is_critical: bool,
    pub(crate) value: &'a [u8],
}

impl Extension<'_> {
    /// Whether the value has the type that its identifier requires. Most contents are checked where they are used.
    pub(crate) fn has_expected_type(&self) -> bool {
        let tag = match self.id {
            KEY_USAGE | NETSCAPE_TYPE => BIT_STRING,
            ALTERNATIVE_NAMES if self.is_critical => {
                return der::sequence(self.value)
                    .is_some_and(|names| names.iter().all(is_valid_name));
            }
            SUBJECT_KEY_ID => OCTET_STRING,
            INHIBIT_ANY_POLICY => INTEGER,
            [0x55, 29, 16..=19 | 30..=37] => SEQUENCE,
            _ => return true,
        };
        der::enter(&mut { self.value }, tag).is_some()
    }
}

/// Whether Java can parse an alternative name.
fn is_valid_name(name: &Value<'_>) -> bool {
    match name.tag {
        EMAIL => !matches!(name.body, [] | [.., b'@']),
        URI => name.body.contains(&b':') && !name.body.contains(&b' '),
        _ => true,
    }
}

/// The extensions of one certificate or CRL.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Extensions<'a>(Vec<Extension<'a>>);

impl<'a> Extensions<'a> {
    /// Reads the field with `tag` among `fields`. Returns `None` if it is malformed or repeats an extension.
    pub(crate) fn read(fields: &[Value<'a>], tag: u8) -> Option<Extensions<'a>> {
        let Some(list) = der::field(fields, tag) else {
            return Some(Extensions::default());
        };
        let mut all = Vec::new();
        for entry in der::sequence(list)? {
            let parts = der::sequence(entry.encoded)?;
            all.push(Extension {
                id: der::field(&parts, OBJECT_IDENTIFIER)?,
                is_critical: der::is_true(&parts, BOOLEAN),
                value: der::field(&parts, OCTET_STRING)?,
            });
        }
        all.sort_by_key(|one| one.id);
        let is_unique = all.windows(2).all(|pair| pair[0].id != pair[1].id);
        is_unique.then_some(Extensions(all))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Extension<'a>> {
        self.0.iter()
    }

    pub(crate) fn get(&self, id: Id) -> Option<&Extension<'a>> {
        self.iter().find(|one| one.id == id)
    }

    /// The elements of an extension that is a sequence: empty if it is absent, `None` if it is malformed.
    pub(crate) fn elements(&self, id: Id) -> Option<Vec<Value<'a>>> {
        self.get(id)
            .map_or(Some(Vec::new()), |one| der::sequence(one.value))
    }

    /// The first eight bits of an extension that is a bit string. All are set if it is absent, or if it is
    /// malformed and not critical, in which case Java ignores it.
    pub(crate) fn bits(&self, id: Id) -> u8 {
        self.get(id).map_or(u8::MAX, |one| {
            match der::enter(&mut { one.value }, BIT_STRING) {
                Some([unused, only]) => only & u8::MAX.checked_shl((*unused).into()).unwrap_or(0),
                Some([_, first, ..]) => *first,
                None if !one.is_critical => u8::MAX,
                _ => 0,
            }
        })
    }

    pub(crate) fn allows_usage(&self, bit: u8) -> bool {
        self.bits(KEY_USAGE) & bit != 0
    }

    /// Whether the basic constraints say `CA:TRUE`.
    pub(crate) fn is_ca(&self) -> bool {
        (self.elements(BASIC_CONSTRAINTS)).is_some_and(|fields| der::is_true(&fields, BOOLEAN))
    }
}

//! Formats a certificate's subject exactly as Java does.
//!
//! ACLs store this string, and the members of an ensemble compare it byte by byte.

use std::fmt::Write;

use rustls::pki_types::CertificateDer;
use thiserror::Error;

use crate::der::{self, OBJECT_IDENTIFIER, SEQUENCE, SET, Value};
use crate::raw_certificate::RawCertificateFields;

/// The input is not a certificate, or its subject is malformed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("the subject of the certificate cannot be read")]
pub struct InvalidSubjectError;

/// The attribute types that RFC 2253 names. Java writes all others, such as e-mail, as OIDs.
const NAMES: &[(&[u8], &str)] = &[
    (&[0x55, 4, 3], "CN"),
    (&[0x55, 4, 6], "C"),
    (&[0x55, 4, 7], "L"),
    (&[0x55, 4, 8], "ST"),
    (&[0x55, 4, 9], "STREET"),
    (&[0x55, 4, 10], "O"),
    (&[0x55, 4, 11], "OU"),
    (&[9, 0x92, 0x26, 0x89, 0x93, 0xf2, 0x2c, 0x64, 1, 25], "DC"),
    (&[9, 0x92, 0x26, 0x89, 0x93, 0xf2, 0x2c, 0x64, 1, 1], "UID"),
];

/// The subject as `X500Principal.getName()` gives it: `CN=ann,OU=ops,O=Acme`.
///
/// # Errors
/// The bytes are not a certificate.
pub fn subject(certificate: &CertificateDer<'_>) -> Result<String, InvalidSubjectError> {
    RawCertificateFields::read(certificate)
        .and_then(|parts| name(parts.subject))
        .ok_or(InvalidSubjectError)
}

/// Formats a distinguished name, with its RDNs in reverse encoding order.
pub(crate) fn name(mut der: &[u8]) -> Option<String> {
    let mut parts = der::enter(&mut der, SEQUENCE)?;
    let mut texts = Vec::new();
    while !parts.is_empty() {
        let mut pairs = der::enter(&mut parts, SET)?;
        let mut text = String::new();
        while !pairs.is_empty() {
            if !text.is_empty() {
                text.push('+');
            }
            let mut pair = der::enter(&mut pairs, SEQUENCE)?;
            let kind = der::enter(&mut pair, OBJECT_IDENTIFIER)?;
            let value = der::next(&mut pair)?;
            write_pair(&mut text, kind, value)?;
        }
        texts.push(text);
    }
    texts.reverse();
    Some(texts.join(","))
}

fn write_pair(to: &mut String, kind: &[u8], value: Value<'_>) -> Option<()> {
    let name = NAMES.iter().find(|(id, _)| *id == kind);
    let text = name.and_then(|(_, name)| Some((name, characters(value)?)));
    if let Some((name, text)) = text {
        to.push_str(name);
        to.push('=');
        escape(to, &text);
        return Some(());
    }
    match name {
        Some((_, name)) => to.push_str(name),
        None => write_numbers(to, kind)?,
    }
    to.push_str("=#");
    to.push_str(&hex::encode(value.encoded));
    Some(())
}

/// Decodes the types that Java treats as strings. Java reads them all as UTF-8, regardless of their
/// actual encoding.
fn characters(value: Value<'_>) -> Option<String> {
    // UTF8String, PrintableString, TeletexString, IA5String, GeneralString, BMPString
    let is_text = matches!(value.tag, 0x0c | 0x13 | 0x14 | 0x16 | 0x1b | 0x1e);
    is_text.then(|| String::from_utf8_lossy(value.body).into_owned())
}

fn escape(to: &mut String, text: &str) {
    let is_blank = |letter: char| letter == ' ' || letter == '\r';
    let lead = text.len() - text.trim_start_matches(is_blank).len();
    let trail = text.trim_end_matches(is_blank).len();
    for (at, letter) in text.char_indices() {
        match letter {
            // Java escapes `=` and a non-leading `#`, although RFC 4514 requires neither.
            ',' | '=' | '+' | '<' | '>' | '#' | ';' | '"' | '\\' => to.push('\\'),
            '\0' => {
                to.push_str("\\00");
                continue;
            }
            _ if at < lead || at >= trail => to.push('\\'),
            _ => {}
        }
        to.push(letter);
    }
}

/// Writes an object identifier in dotted notation.
fn write_numbers(to: &mut String, id: &[u8]) -> Option<()> {
    let mut number = 0u128;
    let mut is_first = true;
    for byte in id {
        // Arcs derived from UUIDs have 128 bits.
        number = number.checked_mul(0x80)? + u128::from(byte & 0x7f);
        if byte & 0x80 != 0 {
            continue;
        }
        if is_first {
            // The first two arcs are encoded as one number.
            let first = (number / 40).min(2);
            write!(to, "{first}.{}", number - first * 40).ok()?;
            is_first = false;
        } else {
            write!(to, ".{number}").ok()?;
        }
        number = 0;
    }
    let is_whole = id.last().is_some_and(|byte| byte & 0x80 == 0);
    is_whole.then_some(())
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;

    const UTF8: u8 = 0x0c;
    const IA5: u8 = 0x16;
    const PRINTABLE: u8 = 0x13;
    const EMAIL: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 9, 1];

    /// An attribute: its encoded type OID, value tag and value.
    type SubjectAttribute<'a> = (&'a [u8], u8, &'a str);

    fn id(name: &str) -> &'static [u8] {
        NAMES.iter().find(|(_, other)| *other == name).unwrap().0
    }

    fn text(parts: &[&[SubjectAttribute<'_>]]) -> String {
        let pair = |(kind, tag, text): &SubjectAttribute<'_>| {
            let kind = der::value(OBJECT_IDENTIFIER, &[kind]);
            der::value(SEQUENCE, &[&kind, &der::value(*tag, &[text.as_bytes()])])
        };
        let part = |pairs: &&[SubjectAttribute<'_>]| {
            let pairs: Vec<u8> = pairs.iter().flat_map(pair).collect();
            der::value(SET, &[&pairs])
        };
        let parts: Vec<u8> = parts.iter().flat_map(part).collect();
        name(&der::value(SEQUENCE, &[&parts])).unwrap()
    }

    #[test]
    fn the_last_part_comes_first() {
        let [c, st, l, o] = ["C", "ST", "L", "O"].map(id);
        let [ou, cn, dc, street] = ["OU", "CN", "DC", "STREET"].map(id);
        let found = text(&[
            &[(c, PRINTABLE, "FR")],
            &[(st, UTF8, "Isere")],
            &[(l, UTF8, "Lyon")],
            &[(o, UTF8, "Acme")],
            &[(ou, UTF8, "Ops")],
            &[(cn, UTF8, "zk1")],
        ]);
        assert_eq!(found, "CN=zk1,OU=Ops,O=Acme,L=Lyon,ST=Isere,C=FR");
        let found = text(&[
            &[(dc, IA5, "example")],
            &[(dc, IA5, "acme")],
            &[(street, UTF8, "Main 1")],
            &[(cn, UTF8, "x")],
        ]);
        assert_eq!(found, "CN=x,STREET=Main 1,DC=acme,DC=example");
        let found = text(&[&[(cn, UTF8, "one")], &[(cn, UTF8, "two")]]);
        assert_eq!(found, "CN=two,CN=one");
        assert_eq!(text(&[]), "");
    }

    #[test]
    fn types_without_a_name_are_numbers() {
        let (o, cn, uid) = (id("O"), id("CN"), id("UID"));
        let found = text(&[
            &[(o, UTF8, "Acme")],
            &[(cn, UTF8, "ann")],
            &[(EMAIL, IA5, "ann@acme.example")],
        ]);
        let email = "1.2.840.113549.1.9.1=#1610616e6e4061636d652e6578616d706c65";
        assert_eq!(found, format!("{email},CN=ann,O=Acme"));
        let found = text(&[
            &[(o, UTF8, "Acme")],
            &[(cn, UTF8, "ann"), (uid, UTF8, "77")],
        ]);
        assert_eq!(found, "CN=ann+UID=77,O=Acme");
        let [title, given, surname, serial] = [12, 42, 4, 5].map(|last| [0x55, 4, last]);
        let found = text(&[
            &[(cn, UTF8, "box")],
            &[(&title, UTF8, "Dr")],
            &[(&given, UTF8, "Ann")],
            &[(&surname, UTF8, "Lee")],
        ]);
        let expected = "2.5.4.4=#0c034c6565,2.5.4.42=#0c03416e6e,2.5.4.12=#0c024472,CN=box";
        assert_eq!(found, expected);
        let found = text(&[&[(cn, UTF8, "box")], &[(&serial, PRINTABLE, "12")]]);
        assert_eq!(found, "2.5.4.5=#13023132,CN=box");
    }

    #[test]
    fn some_letters_get_a_backslash() {
        let (o, cn) = (id("O"), id("CN"));
        for (value, expected) in [
            ("#one", "CN=\\#one"),
            (" lead and trail ", "CN=\\ lead and trail\\ "),
            ("a=b", "CN=a\\=b"),
            ("a,b", "CN=a\\,b"),
        ] {
            assert_eq!(text(&[&[(cn, UTF8, value)]]), expected);
        }
        let found = text(&[&[(o, UTF8, "Müller")], &[(cn, UTF8, "Žofie")]]);
        assert_eq!(found, "CN=Žofie,O=Müller");
    }

    /// Compares with Java's output for random names, from `testdata/stores/Subjects.java`.
    #[test]
    fn java_writes_the_same() {
        let bytes = |hex: &str| -> Vec<u8> {
            let pairs = hex
                .as_bytes()
                .chunks(2)
                .map(|pair| str::from_utf8(pair).unwrap());
            pairs
                .map(|pair| u8::from_str_radix(pair, 16).unwrap())
                .collect()
        };
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../testdata/stores");
        let table = fs::read_to_string(dir.join("subjects.tsv")).unwrap();
        for line in table.lines() {
            let (der, expected) = line.split_once('\t').unwrap();
            let expected = String::from_utf8(bytes(expected)).unwrap();
            assert_eq!(name(&bytes(der)), Some(expected), "{der}");
        }
        assert!(table.lines().count() > 100);
    }
}

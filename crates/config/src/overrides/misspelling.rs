//! Recognises the values of reloadable settings that a start replaces by the default.
//!
//! Such a value is *misspelt*, as `ture` is for a boolean. The term also covers any other value that its key's type rejects.

use crate::keys::ValueType;
use crate::keys::lookup;
use crate::keys::table::Key;
use crate::parsing::values::Values;
use crate::problem::ValueOrigin;
use crate::sections::admin::API_ACCESS;
use crate::sections::config::explain_unknown_words;
use crate::sections::read::parse_choice;
use crate::syntax::java::strict_bool;

const EXPECTED_DIGEST: &str = "expected USER:HASH, where HASH is the output of: printf USER:PASSWORD | openssl sha1 -binary | base64";

/// The Base64 digits, without padding, of a hash of 128, 160, 224, 256, 384 or 512 bits.
const HASH_DIGITS: [usize; 6] = [22, 27, 38, 43, 64, 86];

/// Whether a reload would refuse this value. It is `false` for an unknown key.
pub(crate) fn is_misspelt(name: &str, text: &str) -> bool {
    lookup::find(name).is_some_and(|spec| {
        let mut values = Values::default();
        values.add_file_entry(name.to_owned(), text.to_owned(), ValueOrigin::NoFile);
        reject_misspelt(&mut values, spec.key);
        !values.problems.is_empty()
    })
}

/// Records an error if the value of `key` is one that a start would accept and replace by the default.
///
/// A start follows Java in that. In a reload, it would let a typing mistake switch authentication off.
pub(crate) fn reject_misspelt(v: &mut Values, key: Key) {
    let Some(text) = v.text(key) else { return };
    let spec = key.spec();
    // As in Java, most booleans parse from any text, so a typing mistake needs this check of its own.
    let is_loose_bool = spec.kind == ValueType::Bool && strict_bool(&text).is_none();
    if spec.parse(&text).is_err() || is_loose_bool {
        return v.problem_key(key, format!("expected {}", spec.expected()));
    }
    // These keys have the type of any text, but only some texts mean anything.
    let errors = match key {
        Key::ApiAccess => Vec::from_iter(parse_choice(&text, API_ACCESS).err()),
        Key::FourLetterWhitelist => explain_unknown_words(&text),
        // An empty value is valid, and means that there is no super user.
        Key::SuperDigest if !text.is_empty() && !is_digest(&text) => {
            vec![EXPECTED_DIGEST.to_owned()]
        }
        _ => Vec::new(),
    };
    for error in errors {
        v.problem_key(key, error);
    }
}

/// Whether `text` is a user name with the Base64 form of a supported hash.
fn is_digest(text: &str) -> bool {
    // Without a colon the hash is empty, which fails the test of its length.
    let hash = text.split_once(':').map_or("", |it| it.1);
    let is_base64 = |c: char| c.is_ascii_alphanumeric() || "+/".contains(c);
    let digits = hash.trim_end_matches('=');
    // Base64 is padded with `=` to a multiple of four characters.
    HASH_DIGITS.contains(&digits.len())
        && hash.len().is_multiple_of(4)
        && digits.chars().all(is_base64)
}

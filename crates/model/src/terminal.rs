//! Escapes users' text, so that it cannot control a terminal.

use std::borrow::Cow;

use serde::Serialize;
use unicode_properties::{GeneralCategoryGroup, UnicodeGeneralCategory};

/// Returns the text on one line, with control and invisible characters escaped.
pub fn escape(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            ' '..='~' => out.push(letter),
            // `escape_debug` would escape accents, and the vowel signs of many scripts.
            _ if letter.general_category_group() == GeneralCategoryGroup::Mark => out.push(letter),
            _ => out.extend(letter.escape_debug()),
        }
    }
    out
}

/// Serializes a value as one line of JSON that is safe to print to a terminal. Adds no newline.
///
/// # Panics
/// The value has no JSON form, as with a map whose keys are not strings.
pub fn json_line(value: &(impl Serialize + ?Sized)) -> String {
    let json = serde_json::to_string(value).expect("the value has a JSON form");
    match escape_json(&json) {
        Cow::Owned(escaped) => escaped,
        Cow::Borrowed(_) => json,
    }
}

/// Escapes the characters that JSON allows in strings but terminals interpret: DEL, C1 controls and
/// bidirectional overrides.
pub fn escape_json(json: &str) -> Cow<'_, str> {
    if json.is_ascii() && !json.contains('\u{7f}') {
        return json.into();
    }
    let mut out = String::with_capacity(json.len());
    for c in json.chars() {
        match c {
            '\u{7f}'..='\u{9f}'
            | '\u{200e}'
            | '\u{200f}'
            | '\u{2028}'..='\u{202e}'
            | '\u{2066}'..='\u{2069}' => out.push_str(&format!("\\u{:04x}", u32::from(c))),
            c => out.push(c),
        }
    }
    out.into()
}

//! Converts the string values of keys into typed configuration fields.

use std::path::PathBuf;

use crate::keys::table::Key;
use crate::os;
use crate::parsing::rewrite::escaped;
use crate::parsing::values::{Value, Values};
use crate::problem::{ValueOrigin, WarningSeverity};
use crate::syntax::input::{as_utf8, hint};

/// Declares a configuration struct and its `read` function. Each field has an initializer, which
/// may use earlier fields. Parameters after the values supply any other inputs.
macro_rules! part {
    ($(#[$attribute:meta])* $name:ident($values:ident $(, $more:ident: $more_type:ty)*) {
        $($(#[$doc:meta])* $field:ident: $type:ty = $read:expr,)*
    }) => {
        $(#[$attribute])*
        #[derive(Debug, Clone, PartialEq)]
        pub struct $name { $($(#[$doc])* pub $field: $type,)* }

        impl $name {
            pub(crate) fn read($values: &mut Values $(, $more: $more_type)*) -> $name {
                $(let $field: $type = $read;)*
                $name { $($field,)* }
            }
        }
    };
}
pub(crate) use part;

/// Reads a directory path, which must not be empty.
pub(crate) fn directory(v: &mut Values, key: Key) -> Option<PathBuf> {
    let path = path(v, key)?;
    if path.as_os_str().is_empty() {
        v.problem_key(key, "expected a directory");
        return None;
    }
    let text = path.to_string_lossy();
    // A quoted path also looks relative, but already has its own warning.
    if path.is_relative() && !text.starts_with("./") && hint(&text).is_none() {
        let text = "is relative to the working directory; prefix it with ./ if that is intended";
        v.warn_key(WarningSeverity::Warning, key, text);
    }
    Some(path)
}

/// Reads a path, decoded as ISO-8859-1 like in Java. If its bytes are UTF-8, it is an error unless only Java's reading exists:
/// the server might not find its data.
pub(crate) fn path(v: &mut Values, key: Key) -> Option<PathBuf> {
    let value = v.value(key)?.clone();
    Some(path_of(v, &value))
}

/// Like [`path`], for one specific value of a key.
pub(crate) fn path_of(v: &mut Values, value: &Value) -> PathBuf {
    let text = &value.text;
    let path = PathBuf::from(text);
    if matches!(value.origin, ValueOrigin::File { .. })
        && let Some(meant) = as_utf8(text)
        && (!os::exists(&path) || os::exists(meant.as_ref()))
    {
        let mut text = format!(
            "{} is UTF-8, but this file is read as ISO-8859-1, as in Apache ZooKeeper: write {}={}",
            value.name,
            value.name,
            escaped(&meant)
        );
        if os::exists(&path) {
            text += &format!(
                ", or {} for the path that Java uses, which exists too",
                escaped(&value.text)
            );
        }
        v.problem(Some(&value.origin), text);
    }
    path
}

pub(crate) fn port(v: &mut Values, key: Key) -> Option<u16> {
    v.value(key)?;
    let port = u16::try_from(v.opt_int(key)?);
    if port.is_err() {
        v.problem_key(key, "port out of range: expected 0 to 65535");
    }
    port.ok()
}

/// Reads a key only if it has a valid explicit value, for keys whose default differs from Java's.
pub(crate) fn if_set<T>(
    v: &mut Values,
    key: Key,
    read: impl Fn(&mut Values, Key) -> T,
) -> Option<T> {
    assert!(
        key.spec().differs_when_unset(),
        "the key table does not describe an unset {key:?}"
    );
    let text = v.text(key)?;
    key.spec().parse(&text).is_ok().then(|| read(v, key))
}

/// Converts a limit that is disabled by 0 or less.
pub(crate) fn positive(number: i32) -> Option<u32> {
    u32::try_from(number).ok().filter(|&number| number > 0)
}

/// Converts KiB to bytes. 0 or less yields `None`.
pub(crate) fn kib(number: i64) -> Option<u64> {
    let number = u64::try_from(number).ok().filter(|&number| number > 0);
    number.map(|number| number.saturating_mul(1024))
}

/// Reads a number and raises it to `least`, with a warning, if it is lower.
pub(crate) fn at_least(v: &mut Values, key: Key, least: u32) -> u32 {
    match u32::try_from(v.int(key)) {
        Ok(number) if number >= least => number,
        _ => {
            v.warn_key(
                WarningSeverity::Warning,
                key,
                format!("raised to {least}, the minimum"),
            );
            least
        }
    }
}

/// Reads a number and uses the default if it is below 1, as Java does for most such keys.
pub(crate) fn at_least_one(v: &mut Values, key: Key) -> u32 {
    positive(v.int(key)).unwrap_or_else(|| {
        let default = key.spec().default;
        let text = format!("must be at least 1; using the default: {default}");
        v.warn_key(WarningSeverity::Warning, key, text);
        default.parse().unwrap_or(1)
    })
}

/// Reads a string, or the key's default.
pub(crate) fn text(v: &Values, key: Key) -> String {
    v.text(key).unwrap_or_else(|| key.spec().default.to_owned())
}

/// Reads one of `words`, ignoring case. Any other value selects the first, with a warning.
pub(crate) fn choice<T: Copy, const N: usize>(
    v: &mut Values,
    key: Key,
    words: [(&str, T); N],
) -> T {
    let (default_word, default) = words[0];
    parse_choice(&v.text(key).unwrap_or_default(), words).unwrap_or_else(|expected| {
        v.warn_key(
            WarningSeverity::Warning,
            key,
            format!("{expected}; using {default_word}"),
        );
        default
    })
}

/// Finds `text` among `words`, ignoring case. A blank text selects the first. The error says what was expected.
pub(crate) fn parse_choice<T: Copy, const N: usize>(
    text: &str,
    words: [(&str, T); N],
) -> Result<T, String> {
    let text = text.trim();
    match words
        .iter()
        .find(|(word, _)| text.eq_ignore_ascii_case(word))
    {
        Some(&(_, found)) => Ok(found),
        None if text.is_empty() => Ok(words[0].1),
        None => Err(format!(
            "expected {}",
            words.map(|(word, _)| word).join(" or ")
        )),
    }
}

/// Reports a value that is set but not `valid`.
pub(crate) fn only(v: &mut Values, key: Key, valid: impl Fn(&str) -> bool, expected: &str) {
    if v.text(key).is_some_and(|text| !valid(&text)) {
        v.problem_key(key, expected);
    }
}

//! Converts text and JSON to template values. A conversion is exact, or it fails.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use minijinja::value::Kwargs;
use minijinja::{Environment, Error, ErrorKind, Value};
use serde_json::value::RawValue;

/// The limit of `serde_json` on nesting.
const MAX_JSON_DEPTH: usize = 128;

pub(crate) fn invalid(message: String) -> Error {
    Error::new(ErrorKind::InvalidOperation, message)
}

pub(crate) fn register(environment: &mut Environment) {
    environment.add_filter("b64encode", |text: &str| STANDARD.encode(text));
    environment.add_filter("b64decode", |text: &str| {
        let bytes = STANDARD.decode(text.split_ascii_whitespace().collect::<String>());
        let bytes = bytes.map_err(|error| invalid(format!("b64decode: {error}")))?;
        String::from_utf8(bytes)
            .map_err(|_| invalid("b64decode: the result is not UTF-8".to_owned()))
    });
}

/// Returns the operand for MiniJinja's filter `name`, whose own conversions of text would be wrong.
pub(crate) fn operand(name: &str, arguments: &[Value]) -> Result<Option<Value>, Error> {
    let Some(text) = arguments.first().and_then(Value::as_str).map(str::trim) else {
        return Ok(None);
    };
    Ok(match name {
        "bool" => Some(Value::from(match &*text.to_ascii_lowercase() {
            "true" | "yes" | "on" | "1" => true,
            "false" | "no" | "off" | "0" => false,
            _ => {
                return Err(invalid(
                    "bool: expected true, yes, on, 1, false, no, off or 0".to_owned(),
                ));
            }
        })),
        "int" if !has_base(arguments) => {
            let whole = text
                .split_once('.')
                .filter(|(_, fraction)| fraction.bytes().all(|it| it == b'0'));
            let whole = whole.map_or(text, |(whole, _)| whole);
            if text.parse::<f64>().is_ok() && whole.parse::<i128>().is_err() {
                return Err(invalid(format!(
                    "int: {text} is not an integer of up to 38 digits. To drop a fraction, use float|int"
                )));
            }
            Some(Value::from(whole))
        }
        "float" if text.parse().is_ok_and(|float| !is_exact(text, float)) => {
            return Err(inexact(text));
        }
        "int" | "float" => Some(Value::from(text)),
        _ => None,
    })
}

fn has_base(arguments: &[Value]) -> bool {
    let keywords = arguments
        .last()
        .and_then(|last| Kwargs::try_from(last.clone()).ok());
    keywords.map_or(arguments.len() > 2, |it| it.has("base"))
}

/// Parses JSON. A number that no template value can hold fails when it is used.
pub(crate) fn json(text: &str) -> Result<Value, serde_json::Error> {
    nested(serde_json::from_str(text)?, MAX_JSON_DEPTH)
}

fn nested(raw: &RawValue, depth: usize) -> Result<Value, serde_json::Error> {
    let depth = depth.checked_sub(1).ok_or_else(|| {
        <serde_json::Error as serde::de::Error>::custom("it is nested too deeply")
    })?;
    let text = raw.get();
    Ok(match text.as_bytes()[0] {
        b'{' => {
            let fields: BTreeMap<String, &RawValue> = serde_json::from_str(text)?;
            let fields = fields
                .into_iter()
                .map(|(name, raw)| Ok((name, nested(raw, depth)?)));
            Value::from(fields.collect::<Result<BTreeMap<_, _>, serde_json::Error>>()?)
        }
        b'[' => {
            let items: Vec<&RawValue> = serde_json::from_str(text)?;
            Value::from(
                items
                    .into_iter()
                    .map(|raw| nested(raw, depth))
                    .collect::<Result<Vec<_>, _>>()?,
            )
        }
        b'"' => Value::from(serde_json::from_str::<String>(text)?),
        b'n' => Value::from(()),
        first @ (b't' | b'f') => Value::from(first == b't'),
        _ => number(text),
    })
}

fn number(text: &str) -> Value {
    if let Ok(integer) = text.parse::<i128>() {
        return i64::try_from(integer).map_or_else(|_| Value::from(integer), Value::from);
    }
    match text.parse() {
        Ok(float) if text.contains(['.', 'e', 'E']) && is_exact(text, float) => Value::from(float),
        _ => Value::from(inexact(text)),
    }
}

/// Whether `float`, which was parsed from `text`, prints as the same number.
fn is_exact(text: &str, float: f64) -> bool {
    let digits = |text: &str| {
        let mantissa = text.chars().take_while(|it| !matches!(it, 'e' | 'E'));
        String::from_iter(mantissa.filter(char::is_ascii_digit))
            .trim_matches('0')
            .to_owned()
    };
    float.is_finite() && digits(&format!("{float:e}")) == digits(text)
}

fn inexact(text: &str) -> Error {
    invalid(format!(
        "{text} has no exact floating-point value: use it as a string"
    ))
}

//! Formats times as Java does, and CSV cells.

use std::borrow::Cow;

use jiff::Timestamp;
use jiff::tz::TimeZone;

/// The output format of a dump.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// The text of Apache ZooKeeper's tool.
    Text,
    /// One JSON object per line.
    Json,
    /// A table with a header row.
    Csv,
}

/// `DateFormat.SHORT` and `DateFormat.LONG` of a US locale.
pub(super) const SHORT: &str = "%-m/%-d/%y, %-I:%M:%S %p %Z";

/// `DateFormat.MEDIUM`, twice.
pub const MEDIUM: &str = "%b %-d, %Y, %-I:%M:%S %p";

/// `Date.toString`.
pub(super) const DATE: &str = "%a %b %d %H:%M:%S %Z %Y";

/// Formats a Unix time in milliseconds in the local time zone.
pub fn time(ms: i64, form: &str) -> String {
    match Timestamp::from_millisecond(ms) {
        Ok(time) => time
            .to_zoned_datetime(TimeZone::system())
            .strftime(form)
            .to_string(),
        Err(_) => format!("{ms} ms (Unix time)"),
    }
}

/// Formats a Unix time in milliseconds in RFC 3339 form.
pub(super) fn iso(ms: i64) -> String {
    Timestamp::from_millisecond(ms).map_or_else(
        |_| format!("{ms} ms (Unix time)"),
        |time| time.strftime("%Y-%m-%dT%H:%M:%S%.3fZ").to_string(),
    )
}

/// A cell of a CSV table (RFC 4180).
pub(super) fn cell(text: &str) -> Cow<'_, str> {
    match text.contains([',', '"', '\n', '\r']) {
        true => format!("\"{}\"", text.replace('"', "\"\"")).into(),
        false => text.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn special_characters_are_quoted() {
        assert_eq!(cell("/a"), "/a");
        assert_eq!(cell("a,\"b\"\n"), "\"a,\"\"b\"\"\n\"");
    }

    #[test]
    fn times_for_programs_are_in_utc() {
        assert_eq!(iso(1_700_000_000_123), "2023-11-14T22:13:20.123Z");
        assert_eq!(iso(i64::MAX), "9223372036854775807 ms (Unix time)");
    }
}

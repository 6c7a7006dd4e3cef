//! Text forms of node metadata that several commands share.

use std::fmt;
pub use zooid_model::terminal::{escape_json, json_line};

use jiff::Timestamp;
use jiff::tz::TimeZone;
use serde::{Serialize, Serializer};
use zooid_client::Stat;

/// A Unix time in milliseconds, shown in RFC 3339 form. A time out of range is shown as a number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Time(pub i64);

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match Timestamp::from_millisecond(self.0) {
            Ok(time) => write!(f, "{}", time.strftime("%Y-%m-%dT%H:%M:%S%.3fZ")),
            Err(_) => write!(f, "{}", self.0),
        }
    }
}

impl Serialize for Time {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match Timestamp::from_millisecond(self.0) {
            Ok(_) => serializer.collect_str(self),
            Err(_) => serializer.serialize_i64(self.0),
        }
    }
}

/// Formats a `Stat` as zkCli.sh does, in the local time zone.
pub fn stat(stat: &Stat) -> String {
    format!(
        "cZxid = 0x{:x}\nctime = {}\nmZxid = 0x{:x}\nmtime = {}\npZxid = 0x{:x}\ncversion = {}\n\
         dataVersion = {}\naclVersion = {}\nephemeralOwner = 0x{:x}\ndataLength = {}\n\
         numChildren = {}\n",
        stat.czxid,
        java_date(stat.ctime, TimeZone::system()),
        stat.mzxid,
        java_date(stat.mtime, TimeZone::system()),
        stat.pzxid,
        stat.cversion,
        stat.version,
        stat.aversion,
        stat.ephemeral_owner,
        stat.data_length,
        stat.num_children,
    )
}

/// Formats a time as Java's `Date.toString` does.
fn java_date(ms: i64, zone: TimeZone) -> String {
    match Timestamp::from_millisecond(ms) {
        Ok(time) => time
            .to_zoned_datetime(zone)
            .strftime("%a %b %d %H:%M:%S %Z %Y")
            .to_string(),
        Err(_) => format!("{ms} ms (Unix time)"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_contains_no_terminal_controls() {
        let text = "a\u{9b}2J\u{202e}é";
        assert_eq!(json_line(text), r#""a\u009b2J\u202eé""#);
        let parsed: String = serde_json::from_str(&json_line(text)).unwrap();
        assert_eq!(parsed, text);
    }

    #[test]
    fn times_out_of_range_are_numbers() {
        let ms = 1_795_238_453_999;
        assert_eq!(java_date(ms, TimeZone::UTC), "Sat Nov 21 05:20:53 UTC 2026");
        assert_eq!(json_line(&Time(ms)), r#""2026-11-21T05:20:53.999Z""#);
        assert_eq!(json_line(&Time(i64::MAX)), i64::MAX.to_string());
        assert!(java_date(i64::MAX, TimeZone::UTC).starts_with("9223372036854775807 ms"));
    }
}

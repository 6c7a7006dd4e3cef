//! Parses and prints restore points: a zxid, a time or an age.

use std::fmt;
use std::str::FromStr;

use jiff::civil::{Date, DateTime, Time};
use jiff::fmt::temporal::DateTimeParser;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use jiff::{Span, Timestamp, ToSpan as _, ZonedDateTime};

/// The smallest number that is read as Unix time in milliseconds: the year 2001.
const MIN_UNIX_MS: i64 = 1_000_000_000_000;

/// A point in time: the state after one transaction and all that precede it.
///
/// A time selects the transactions up to the first with a later timestamp, in log order, because
/// the clocks of successive leaders may differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PointInTime {
    /// The latest available state.
    Latest,
    /// After this transaction.
    Zxid(i64),
    /// At this Unix time in milliseconds.
    Time(i64),
}

/// An invalid or ambiguous point in time.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(transparent)]
pub struct PointInTimeError(PointInTimeErrorKind);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
enum PointInTimeErrorKind {
    #[error(
        "{0:?} is not a point in time: expected latest, a zxid (0x1a), a time (14:03, 2026-12-24 14:03, \
         2026-12-24T14:03:05+01:00) or an age (2h, \"2 days ago\")"
    )]
    Syntax(String),
    #[error(
        "{text:?} is a local time, but the time zone TZ={zone} is unknown: add an offset (14:03+01:00, \
         14:03Z), correct TZ, or install the time zone database (tzdata)"
    )]
    UnknownZone { text: String, zone: String },
    #[error(
        "{time} {problem} in this time zone because of a clock change: add an offset, as in \"{time}{before}\" or \
         \"{time}{after}\""
    )]
    ClockChange {
        time: DateTime,
        problem: &'static str,
        before: String,
        after: String,
    },
}

impl FromStr for PointInTime {
    type Err = PointInTimeError;

    /// A time without a zone is local. A time without a date is its most recent occurrence.
    fn from_str(text: &str) -> Result<PointInTime, PointInTimeError> {
        // Without TZ, a machine that has no zone configured is on UTC.
        // With a TZ that cannot be resolved, `ZonedDateTime::now` also falls back to UTC, which would misread a local time.
        let unknown_zone = match std::env::var_os("TZ") {
            Some(zone) if TimeZone::try_system().is_err() => {
                Some(zone.to_string_lossy().into_owned())
            }
            _ => None,
        };
        PointInTime::parse(text, &ZonedDateTime::now(), unknown_zone.as_deref())
    }
}

impl PointInTime {
    /// Parses `text` relative to `now`. `unknown_zone` is the value of `TZ` if it could not be resolved.
    fn parse(
        text: &str,
        now: &ZonedDateTime,
        unknown_zone: Option<&str>,
    ) -> Result<PointInTime, PointInTimeError> {
        let text = text.trim();
        let lower = text.to_ascii_lowercase();
        if matches!(lower.as_str(), "latest" | "now") {
            return Ok(PointInTime::Latest);
        }
        let syntax_error = || PointInTimeError(PointInTimeErrorKind::Syntax(text.to_owned()));
        if let Some(digits) = lower.strip_prefix("0x") {
            // `from_str_radix` alone would accept a sign.
            let is_hex = digits.bytes().all(|byte| byte.is_ascii_hexdigit());
            return match i64::from_str_radix(digits, 16) {
                Ok(zxid) if is_hex => Ok(PointInTime::Zxid(zxid)),
                _ => Err(syntax_error()),
            };
        }
        // A smaller number is more likely a decimal zxid or an age without a unit, and ends as a syntax error.
        if let Ok(ms) = lower.parse()
            && ms >= MIN_UNIX_MS
        {
            return Ok(PointInTime::Time(ms));
        }
        if let Some(time) = age(&lower, now) {
            return Ok(PointInTime::Time(time.as_millisecond()));
        }
        let (time, zone) = civil_time(text, now).ok_or_else(syntax_error)?;
        // Only a time that names no zone of its own depends on TZ.
        if let Some(zone) = unknown_zone
            && with_zone(text).is_none()
        {
            let (text, zone) = (text.to_owned(), zone.to_owned());
            return Err(PointInTimeError(PointInTimeErrorKind::UnknownZone {
                text,
                zone,
            }));
        }
        // A date alone means the start of that day, even if midnight is skipped or repeated.
        let has_time_of_day = text.contains(':');
        if has_time_of_day {
            require_unique(time, &zone)?;
        }
        let time = zone.to_timestamp(time).map_err(|_| syntax_error())?;
        Ok(PointInTime::Time(time.as_millisecond()))
    }
}

/// Rejects a local time that a clock change skips or repeats.
fn require_unique(time: DateTime, zone: &TimeZone) -> Result<(), PointInTimeError> {
    let (problem, before, after) = match zone.to_ambiguous_timestamp(time).offset() {
        AmbiguousOffset::Unambiguous { .. } => return Ok(()),
        AmbiguousOffset::Gap { before, after } => ("does not exist", before, after),
        AmbiguousOffset::Fold { before, after } => ("occurs twice", before, after),
    };
    Err(PointInTimeError(PointInTimeErrorKind::ClockChange {
        time,
        problem,
        before: before.to_string(),
        after: after.to_string(),
    }))
}

/// Parses an age such as `2h`, `2h ago` or `1 day 3 hours ago`, and returns that long before `now`.
fn age(text: &str, now: &ZonedDateTime) -> Option<Timestamp> {
    let age = text.strip_suffix("ago").unwrap_or(text).trim();
    // Jiff's parser accepts more than numbers with units. Requiring a leading digit excludes `PT2H` (ISO 8601) and `-2h`.
    let starts_with_digit = age.starts_with(|first: char| first.is_ascii_digit());
    // It would also read `14:03:05` as a duration of about 14 hours.
    let is_time_of_day = age.contains(':');
    if !starts_with_digit || is_time_of_day {
        return None;
    }
    let span: Span = age.parse().ok()?;
    Some(now.checked_sub(span).ok()?.timestamp())
}

/// Parses a date, a time or both, with an optional zone. Without a zone, that of `now` applies. A date alone means its
/// midnight, and a time alone its most recent occurrence.
fn civil_time(text: &str, now: &ZonedDateTime) -> Option<(DateTime, TimeZone)> {
    let (text, zone) = match with_zone(text) {
        Some((text, zone)) => (text, zone),
        None => (text, now.time_zone().clone()),
    };
    let now = now.with_time_zone(zone.clone());
    // A space or the `T` of ISO 8601 separates the day from the time. In "today" and "yesterday", a `t` is only a letter.
    let starts_with_digit = text.starts_with(|first: char| first.is_ascii_digit());
    let is_separator = |one: char| one == ' ' || (starts_with_digit && matches!(one, 'T' | 't'));
    let (first, rest) = text.split_once(is_separator).unwrap_or((text, ""));
    let day = match first.to_ascii_lowercase().as_str() {
        "today" => Some(now.date()),
        "yesterday" => Some(now.date().yesterday().ok()?),
        // Too short for YYYY-MM-DD. The parser would take a number such as 20261224 for a date.
        _ if first.len() <= 8 => None,
        _ => first.parse::<Date>().ok(),
    };
    let Some(day) = day else {
        // Without a day, the whole text must be a time: today's if that has passed, and otherwise yesterday's.
        let today = now.date().to_datetime(clock(text)?);
        // Compare instants: during a repeated hour, a later clock reading may have passed already.
        let most_recent = match zone.to_timestamp(today).ok()? > now.timestamp() {
            true => today.checked_sub(1.day()).ok()?,
            false => today,
        };
        return Some((most_recent, zone));
    };
    let rest = rest.trim();
    let time = if rest.is_empty() {
        Time::midnight()
    } else {
        clock(rest)?
    };
    Some((day.to_datetime(time), zone))
}

/// Parses a time of day such as `14:03`, `9:05` or `14:03:05.123`.
fn clock(text: &str) -> Option<Time> {
    // The parser would accept `14` without a colon, and requires two digits for the hour.
    let (hours, _) = text.split_once(':')?;
    match hours.len() {
        1 => format!("0{text}").parse().ok(),
        _ => text.parse().ok(),
    }
}

/// Splits off a trailing zone: `Z`, `UTC`, `UTC+1`, `+01:00` or `Europe/Berlin`. Returns `None` without a valid one.
fn with_zone(text: &str) -> Option<(&str, TimeZone)> {
    // `Z` means UTC only directly after a digit. After a letter, it ends a name such as `America/La_Paz`.
    if let Some(before) = text.strip_suffix(['Z', 'z'])
        && before.ends_with(|c: char| c.is_ascii_digit())
    {
        return Some((before, TimeZone::UTC));
    }
    // Any other zone must follow a time of day, which has a colon.
    let colon = text.find(':')?;
    // Search only from that colon, because a `-` or a space before it belongs to the date. An offset starts with its sign, and a
    // name follows a space or is in brackets, as in `14:03[Europe/Berlin]`.
    let at = colon + text[colon..].find(['+', '-', ' ', '['])?;
    let name = text[at..].trim().trim_matches(['[', ']']);
    Some((&text[..at], zone(name)?))
}

/// Resolves an offset (`+01:00`, `UTC+1`, `GMT-5`) or an IANA name. `UTC+1` is one hour ahead of UTC, as people write it. POSIX
/// zone strings such as `CET+1` are rejected, because their sign means the opposite.
fn zone(name: &str) -> Option<TimeZone> {
    let upper = name.to_ascii_uppercase();
    let after_utc = upper.strip_prefix("UTC").or(upper.strip_prefix("GMT"));
    match after_utc.unwrap_or(&upper).split_at_checked(1) {
        // Nothing follows `UTC` or `GMT`.
        None if after_utc.is_some() => Some(TimeZone::fixed(Offset::UTC)),
        Some((sign @ ("+" | "-"), digits)) => {
            // The parser requires two digits for the hours.
            let hours = digits.split(':').next()?;
            let padding = if hours.len() == 1 { "0" } else { "" };
            let offset = format!("{sign}{padding}{digits}");
            DateTimeParser::new().parse_time_zone(offset).ok()
        }
        _ => TimeZone::get(name).ok(),
    }
}

impl fmt::Display for PointInTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PointInTime::Latest => f.write_str("latest"),
            PointInTime::Zxid(zxid) => write!(f, "0x{zxid:x}"),
            PointInTime::Time(ms) => match Timestamp::from_millisecond(*ms) {
                Ok(time) => {
                    let time = time.to_zoned_datetime(TimeZone::system());
                    write!(f, "{}", time.strftime("%Y-%m-%d %H:%M:%S%.3f %:z"))
                }
                // The number is outside the range of calendar dates.
                Err(_) => write!(f, "Unix time {ms} ms"),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_zone_can_end_with_z() {
        let (time, zone) = with_zone("14:03 America/La_Paz").unwrap();
        assert_eq!((time, zone.iana_name()), ("14:03", Some("America/La_Paz")));
    }

    fn time_of(text: &str) -> String {
        let now: ZonedDateTime = "2026-12-24T14:00:00+01:00[Europe/Berlin]".parse().unwrap();
        match PointInTime::parse(text, &now, None) {
            Ok(PointInTime::Time(ms)) => Timestamp::from_millisecond(ms).unwrap().to_string(),
            other => format!("{other:?}"),
        }
    }

    #[test]
    fn times_are_read_as_people_write_them() {
        for (text, time) in [
            ("13:03", "2026-12-24T12:03:00Z"),
            ("14:03", "2026-12-23T13:03:00Z"),
            ("9:05", "2026-12-24T08:05:00Z"),
            ("13:03:05.5", "2026-12-24T12:03:05.5Z"),
            ("12:03Z", "2026-12-24T12:03:00Z"),
            ("12:03 UTC", "2026-12-24T12:03:00Z"),
            ("2026-12-24 14:03", "2026-12-24T13:03:00Z"),
            ("2026-12-24T14:03", "2026-12-24T13:03:00Z"),
            ("2026-12-24 14:03:05.250", "2026-12-24T13:03:05.25Z"),
            ("2026-12-24T14:03:05+05:30", "2026-12-24T08:33:05Z"),
            ("2026-12-24 14:03:05.25 -08:00", "2026-12-24T22:03:05.25Z"),
            ("2026-12-24 14:03 America/New_York", "2026-12-24T19:03:00Z"),
            ("2026-12-24 14:03 UTC+1", "2026-12-24T13:03:00Z"),
            ("2026-12-24 14:03 gmt-5", "2026-12-24T19:03:00Z"),
            ("2026-12-24 14:03 UTC+5:30", "2026-12-24T08:33:00Z"),
            ("2026-07-01", "2026-06-30T22:00:00Z"),
            ("yesterday", "2026-12-22T23:00:00Z"),
            ("yesterday 14:03", "2026-12-23T13:03:00Z"),
            ("2h", "2026-12-24T11:00:00Z"),
            (" 2h ago ", "2026-12-24T11:00:00Z"),
            ("1h30m", "2026-12-24T11:30:00Z"),
            ("2 Days ago", "2026-12-22T13:00:00Z"),
            ("90 minutes ago", "2026-12-24T11:30:00Z"),
            ("1795236150324", "2026-11-21T04:42:30.324Z"),
        ] {
            assert_eq!(time_of(text), time, "{text}");
        }
    }

    #[test]
    fn a_skipped_or_repeated_local_time_is_refused_with_usable_alternatives() {
        let now: ZonedDateTime = "2026-12-24T14:00:00+01:00[Europe/Berlin]".parse().unwrap();
        for (text, problem, expected) in [
            (
                "2026-10-25 02:30",
                "occurs twice",
                ["2026-10-25T00:30:00Z", "2026-10-25T01:30:00Z"],
            ),
            (
                "2026-03-29 02:30 Europe/Berlin",
                "does not exist",
                ["2026-03-29T01:30:00Z", "2026-03-29T00:30:00Z"],
            ),
        ] {
            let error = PointInTime::parse(text, &now, None)
                .unwrap_err()
                .to_string();
            assert!(error.contains(problem), "{error}");
            let advice = error.split('"').skip(1).step_by(2);
            assert_eq!(advice.map(time_of).collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn a_local_time_in_an_unknown_zone_is_refused() {
        let now: ZonedDateTime = "2026-12-24T14:00:00+00:00[UTC]".parse().unwrap();
        let parse = |text| PointInTime::parse(text, &now, Some("Nowhere/Else"));
        for text in ["14:03", "2026-12-24 14:03", "2026-07-01", "yesterday"] {
            let error = parse(text).unwrap_err().to_string();
            assert!(error.contains("TZ=Nowhere/Else is unknown"), "{error}");
        }
        for text in ["14:03Z", "14:03+01:00", "2h", "1795236150324", "latest"] {
            assert_eq!(parse(text), PointInTime::parse(text, &now, None), "{text}");
            assert!(parse(text).is_ok(), "{text}");
        }
    }

    #[test]
    fn a_moment_is_read_as_it_is_shown() {
        for moment in [
            PointInTime::Latest,
            PointInTime::Zxid(0x1_0000_001a),
            PointInTime::Time(1_795_236_150_324),
        ] {
            assert_eq!(moment.to_string().parse(), Ok(moment));
        }
    }

    #[test]
    fn everything_else_is_refused() {
        for text in [
            "",
            "0x",
            "0x-1",
            "0xffffffffffffffff",
            "26",
            "25:00",
            "14:60",
            "2026-13-01",
            "-2h",
            "ago",
            "h",
            "14",
            "2026-12-24 x",
            "14:03 Nowhere/Else",
            "14:03 CET+1",
            "PT2H",
        ] {
            assert!(text.parse::<PointInTime>().is_err(), "{text}");
        }
    }
}

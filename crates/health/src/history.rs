//! Describes how far back the members' history reaches.

use std::fmt;

use jiff::Timestamp;
use jiff::tz::TimeZone;
use serde::Serialize;

use crate::survey::Survey;

/// The longest history of any member, which the history commands can read.
#[derive(Debug, Clone, Copy, Serialize)]
pub struct HistorySpan {
    /// Its start in Unix milliseconds.
    start_ms: i64,
}

impl Survey {
    /// Returns `None` if no member reports its history.
    pub fn history_span(&self) -> Option<HistorySpan> {
        let start_ms = self
            .reports()
            .filter_map(|(_, own)| own.history_start_ms)
            .min()?;
        Some(HistorySpan { start_ms })
    }
}

impl fmt::Display for HistorySpan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let start = Timestamp::from_millisecond(self.start_ms).unwrap_or_default();
        write!(
            f,
            "History: since {}",
            start
                .to_zoned_datetime(TimeZone::system())
                .strftime("%Y-%m-%d %H:%M:%S %:z")
        )
    }
}

//! Collects the findings of a TLS check.

use std::fmt::{Display, Write as _};
use std::time::SystemTime;

use jiff::Timestamp;
use serde::Serialize;
use zooid_tls::{CertificateSummary, is_renewal_overdue};

const DAY_S: u64 = 24 * 60 * 60;

/// The findings, one per line.
#[derive(Serialize)]
pub struct Report {
    text: String,
    #[serde(rename = "failed")]
    has_failed: bool,
    certificates: Vec<CheckedCertificate>,
    /// The minimum remaining validity.
    #[serde(skip)]
    days: i64,
    #[serde(skip)]
    now: SystemTime,
}

#[derive(Serialize)]
struct CheckedCertificate {
    subject: String,
    names: Vec<String>,
    days_left: i64,
    failed: bool,
}

impl Report {
    /// Starts a report in which a certificate that expires within `days` is a failure.
    pub fn new(days: u32) -> Report {
        Report {
            text: String::new(),
            has_failed: false,
            certificates: Vec::new(),
            days: days.into(),
            now: SystemTime::now(),
        }
    }

    pub(super) fn note(&mut self, line: impl Display) {
        let _ = writeln!(self.text, "{line}");
    }

    /// Records a failure.
    pub fn fail(&mut self, target: impl Display, why: impl Display) {
        self.has_failed = true;
        self.note(format_args!("{target}: FAILED: {why}"));
    }

    /// Reports a certificate. An invalid one fails the check.
    pub(super) fn certificate(&mut self, about: &CertificateSummary) {
        let mut text = format!("  {}", about.subject);
        if !about.names.is_empty() {
            let _ = write!(text, " for {}", about.names.join(", "));
        }
        let date = |time: SystemTime| match Timestamp::try_from(time) {
            Ok(time) => time.strftime("%Y-%m-%d").to_string(),
            Err(_) => "no expiry date".to_owned(),
        };
        let left = days_between(self.now, about.until);
        let is_bad = if about.from > self.now {
            let _ = write!(text, ": NOT VALID before {}", date(about.from));
            true
        } else if left < 0 {
            let _ = write!(text, ": EXPIRED on {}", date(about.until));
            true
        } else {
            let _ = write!(text, ": {left} days left, until {}", date(about.until));
            if is_renewal_overdue((about.from, about.until), self.now) {
                text += "; renewal is overdue";
            }
            left < self.days
        };
        self.has_failed |= is_bad;
        self.certificates.push(CheckedCertificate {
            subject: about.subject.clone(),
            names: about.names.clone(),
            days_left: left,
            failed: is_bad,
        });
        self.note(text);
    }

    /// Makes the check fail for each certificate that is too weak.
    pub(super) fn weak(&mut self, target: impl Display, reasons: impl IntoIterator<Item = String>) {
        for reason in reasons {
            self.fail(&target, reason);
        }
    }

    /// The findings.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Whether any check failed.
    pub fn has_failed(&self) -> bool {
        self.has_failed
    }
}

/// Returns the remaining days, rounded down. The result is negative after expiry.
fn days_between(from: SystemTime, to: SystemTime) -> i64 {
    let days = |seconds: u64| i64::try_from(seconds / DAY_S).unwrap_or(i64::MAX);
    match to.duration_since(from) {
        Ok(left) => days(left.as_secs()),
        Err(past) => -1 - days(past.duration().as_secs()),
    }
}

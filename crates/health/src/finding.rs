//! The result of a single check.

use serde::Serialize;

/// The severity of a finding, in ascending order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Level {
    /// The check passed.
    Ok,
    /// Informational.
    Note,
    /// A problem that can lead to an outage.
    Risk,
    /// A fault that must be fixed before any member is stopped.
    Blocker,
}

impl Level {
    /// Whether a finding of this level makes an ensemble degraded.
    pub fn is_warning(self) -> bool {
        self >= Level::Risk
    }
}

/// The result of a single check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// The severity.
    pub level: Level,
    /// The member or topic that the finding concerns.
    pub about: String,
    /// What was found.
    pub text: String,
    /// The remedy, or empty if no action is needed.
    pub advice: String,
}

impl Finding {
    /// Creates a finding.
    pub fn new(
        level: Level,
        about: impl Into<String>,
        text: impl Into<String>,
        advice: impl Into<String>,
    ) -> Finding {
        Finding {
            level,
            about: about.into(),
            text: text.into(),
            advice: advice.into(),
        }
    }
}

/// Returns the highest level among `findings`.
pub fn worst(findings: &[Finding]) -> Level {
    let levels = findings.iter().map(|finding| finding.level);
    levels.max().unwrap_or(Level::Ok)
}

/// Sorts findings by descending severity and merges those that differ only in their subject.
pub fn merge(mut findings: Vec<Finding>) -> Vec<Finding> {
    findings.sort_by_key(|finding| std::cmp::Reverse(finding.level));
    let mut merged: Vec<Finding> = Vec::new();
    for next in findings {
        let same = |other: &&mut Finding| {
            (other.level, &other.text, &other.advice) == (next.level, &next.text, &next.advice)
        };
        match merged.iter_mut().find(same) {
            Some(other) => other.about = format!("{}, {}", other.about, next.about),
            None => merged.push(next),
        }
    }
    merged
}

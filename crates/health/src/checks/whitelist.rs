//! Reports the checks that the four-letter word whitelist prevented.

use crate::finding::{Finding, Level};
use crate::survey::Survey;

/// The `zoo.cfg` line that enables every check.
pub const WHITELIST: &str = "4lw.commands.whitelist=srvr,mntr,conf,cons,hash";

pub(crate) fn advice() -> String {
    format!("set {WHITELIST} in zoo.cfg for the next restart")
}

/// Returns a note for each member that refused any of the words.
pub fn refused_words(survey: &Survey) -> Vec<Finding> {
    let findings = survey.serving().filter_map(|(member, report)| {
        let words = [
            (report.metrics.is_refused(), "mntr", "metrics"),
            (report.conf.is_refused(), "conf", "settings"),
            (report.clients.is_refused(), "cons", "clients"),
            (report.digests.is_refused(), "hash", "digests"),
        ];
        let refused = words.into_iter().filter(|(refused, ..)| *refused);
        let (words, topics): (Vec<_>, Vec<_>) =
            refused.map(|(_, word, topic)| (word, topic)).unzip();
        let text = format!(
            "does not answer {}: its {} were not checked",
            words.join(", "),
            topics.join(", ")
        );
        (!words.is_empty()).then(|| Finding::new(Level::Note, member.name(), text, advice()))
    });
    findings.collect()
}

/// Returns a note for each member that provided none of the metrics that the verdict needs.
pub(crate) fn missing_metrics(survey: &Survey) -> impl Iterator<Item = Finding> {
    let serving = survey.serving();
    let refused = serving.filter(|(_, one)| one.metrics.is_refused() && !one.has_metrics());
    refused.map(|(member, _)| {
        let text = "mntr is not allowed, so metrics were not checked";
        Finding::new(Level::Note, member.name(), text, advice())
    })
}

//! Reports write fences, the rules of `zooid limit`, and limits that have no effect.

use crate::finding::{Finding, Level};
use crate::survey::Survey;

const RULES: &str = "client_limit_rules";

pub(crate) fn findings(survey: &Survey) -> Vec<Finding> {
    let mut findings = Vec::new();
    let counts = survey.serving().filter_map(|(_, one)| one.metric(RULES));
    let rules = counts.max().unwrap_or(0);
    if rules > 0 {
        let text = format!("rules that throttle or block clients: {rules}");
        findings.push(Finding::new(
            Level::Note,
            "limits",
            text,
            "zooid limit list shows them",
        ));
    }
    for (member, report) in survey.serving() {
        if rules > 0 && report.metric(RULES).is_none() {
            let (text, advice) = ("ignores the rules of zooid limit", "upgrade this member");
            findings.push(Finding::new(Level::Note, member.name(), text, advice));
        }
        if let Some(count @ 1..) = report.metric("client_addresses_at_limit") {
            let text = format!("client addresses that have reached maxClientCnxns: {count}");
            let advice =
                "the server's log names those that it refuses; fix a leak or raise the limit";
            findings.push(Finding::new(Level::Note, member.name(), text, advice));
        }
        // Only a note: Java has the same default, and such an ensemble works as it always has.
        if report.metric("hard_quotas_unenforced") == Some(1) {
            let text = "has hard quotas that are not enforced";
            let advice = "run zooid limit set quotas on a member's host";
            findings.push(Finding::new(Level::Note, member.name(), text, advice));
        }
    }
    findings
}

/// Only a note: the old source of a switchover stays fenced on purpose.
pub(crate) fn write_fences(survey: &Survey) -> Option<Finding> {
    let serving = survey
        .serving()
        .filter_map(|(member, _)| survey.report_of(member));
    let own = serving
        .max_by_key(|own| own.fences)
        .filter(|own| own.fences > 0)?;
    let subtrees = match (
        own.fences - own.fenced_paths.len(),
        own.fenced_paths.join(", "),
    ) {
        (0, paths) => paths,
        (_, paths) if paths.is_empty() => "the subtrees that /zooid/closed lists".to_owned(),
        (more, paths) => format!("{paths} and {more} more"),
    };
    let text = format!("a write fence rejects all writes to {subtrees}");
    let advice = "after a switchover, clients must use the other ensemble; zooid link status shows the fences";
    Some(Finding::new(Level::Note, "fence", text, advice))
}

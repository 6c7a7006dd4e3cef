//! Prints the results of the test parts.

use std::collections::BTreeMap;
use std::time::Duration;

use super::duration;
use crate::run::State;
use crate::summary::Tally;

/// The number of failed checks per part that are repeated below the table.
const MAX_SUMMARY_FAILURES: usize = 3;

/// The result of a part.
pub(super) struct Outcome {
    pub(super) name: &'static str,
    pub(super) tally: Tally,
    pub(super) state: State,
    pub(super) took: Duration,
    pub(super) cpu: Duration,
    /// The failed checks, one per line.
    pub(super) failures: Vec<String>,
    /// The skipped checks with their reasons, one per line.
    pub(super) skips: Vec<String>,
}

impl Outcome {
    pub(super) fn failed(&self) -> bool {
        matches!(self.state, State::Failed(_))
    }

    pub(super) fn word(&self) -> &'static str {
        match self.state {
            State::Passed => "ok",
            State::Failed(_) => "FAIL",
            State::Skipped(_) => "skip",
        }
    }
}

pub(super) fn describe(outcome: &Outcome) -> String {
    let Tally {
        passed,
        failed,
        skipped,
    } = outcome.tally;
    let mut text = format!("{}: {passed} passed, {failed} failed", outcome.name);
    if skipped > 0 {
        text += &format!(", {skipped} skipped");
    }
    text += &format!(" in {}", duration(outcome.took));
    if let State::Failed(why) | State::Skipped(why) = &outcome.state {
        text += &format!(": {why}");
    }
    text
}

pub(super) fn print_table(outcomes: &[Outcome], took: Duration) {
    println!(
        "\n       {:<21}{:>8}{:>8}{:>8}{:>9}{:>9}",
        "part", "passed", "failed", "skipped", "time", "CPU"
    );
    let mut sum = Tally::default();
    for outcome in outcomes {
        let Tally {
            passed,
            failed,
            skipped,
        } = outcome.tally;
        println!(
            "{:<6} {:<21}{passed:>8}{failed:>8}{skipped:>8}{:>9}{:>9}",
            outcome.word(),
            outcome.name,
            duration(outcome.took),
            duration(outcome.cpu)
        );
        sum += outcome.tally;
    }
    let cpu = outcomes.iter().map(|outcome| outcome.cpu).sum();
    println!("{:<52}{:>9}{:>9}", "", duration(took), duration(cpu));
    for line in skipped(outcomes) {
        println!("{line}");
    }
    // Repeat the failures at the end, in case only the tail of the output is retained.
    for outcome in outcomes.iter().filter(|outcome| outcome.failed()) {
        println!("FAIL   {}", describe(outcome));
        for line in outcome.failures.iter().take(MAX_SUMMARY_FAILURES) {
            println!("     ! {line}");
        }
    }
    println!(
        "{} passed, {} failed, {} skipped",
        sum.passed, sum.failed, sum.skipped
    );
}

/// Lists what was skipped, one line per reason. Each reason says how to provide what is missing.
fn skipped(outcomes: &[Outcome]) -> Vec<String> {
    let mut parts: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for outcome in outcomes {
        let of_part = match &outcome.state {
            State::Skipped(why) => Some(why.as_str()),
            _ => None,
        };
        let of_checks = outcome.skips.iter().map(|line| {
            let reason = line.rsplit_once("]: ").or(line.split_once(": "));
            reason.map_or(line.as_str(), |(_, why)| why)
        });
        for why in of_part.into_iter().chain(of_checks) {
            let names = parts.entry(why).or_default();
            if !names.contains(&outcome.name) {
                names.push(outcome.name);
            }
        }
    }
    let line = |(why, names): (&str, Vec<&str>)| format!("skip   {}: {why}", names.join(", "));
    parts.into_iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skips_are_listed_once_per_reason() {
        let outcome = |name, state, skips: &[&str]| Outcome {
            name,
            tally: Tally::default(),
            state,
            took: Duration::ZERO,
            cpu: Duration::ZERO,
            failures: Vec::new(),
            skips: skips.iter().map(ToString::to_string).collect(),
        };
        let checks = ["skip a: needs root", "skip b[c: d]: needs root"];
        let outcomes = [
            outcome("go", State::Skipped("go is missing".to_owned()), &[]),
            outcome("dns", State::Skipped("needs root".to_owned()), &[]),
            outcome("words", State::Passed, &[]),
            outcome("mount", State::Passed, &checks),
        ];
        assert_eq!(
            skipped(&outcomes),
            ["skip   go: go is missing", "skip   dns, mount: needs root"]
        );
    }
}

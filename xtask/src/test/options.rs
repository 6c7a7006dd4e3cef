//! Parses the arguments of `cargo xtask test`, and selects the parts.

use std::collections::BTreeSet;

use anyhow::{Context, Result, bail};

use super::Run;
use crate::changed;
use crate::parts::{ADVISORIES, PARTS, Part, QUICK, SEMVER, Tier};
use crate::run::{Overrides, SuiteOptions};

/// Options from the command line and the environment.
pub(super) struct Options {
    pub(super) parts: Vec<&'static Part>,
    pub(super) list: bool,
    pub(super) suites: SuiteOptions,
    /// Treats a skipped check as a failure.
    pub(super) ci: bool,
    /// The number of suites that run in parallel.
    pub(super) lanes: usize,
}

impl Run for Options {
    fn options(&self, _: &Part) -> &SuiteOptions {
        &self.suites
    }

    fn forbids_skips(&self) -> bool {
        self.ci
    }
}

/// Suites spend most of their time waiting.
pub(super) const LANES: usize = 3;

/// What `--changed` compares with.
const DEFAULT_BASE: &str = "origin/main";

/// The parts that the command line asks for.
#[derive(Default)]
struct Selection<'a> {
    tiers: Vec<Tier>,
    names: Vec<&'a str>,
}

impl Options {
    pub(super) fn parse(arguments: &[&str]) -> Result<Options> {
        let mut options = Options {
            parts: Vec::new(),
            list: false,
            suites: SuiteOptions {
                server: "zooid",
                is_sampled: false,
                programs: BTreeSet::new(),
                overrides: Overrides::default(),
            },
            ci: std::env::var("CI").is_ok_and(|value| value == "true"),
            lanes: LANES,
        };
        let mut selection = Selection::default();
        let mut is_sampled = None;
        let mut words = arguments.iter().copied().peekable();
        while let Some(word) = words.next() {
            match word {
                "--list" => options.list = true,
                "--all" => selection.tiers.extend([Tier::First, Tier::Second]),
                "--rest" => selection.tiers.push(Tier::Second),
                "--changed" => {
                    let revision = words.next_if(|word| !word.starts_with('-'));
                    selection.tiers.push(Tier::First);
                    selection
                        .names
                        .extend(changed::affected_parts(revision.unwrap_or(DEFAULT_BASE))?);
                }
                "--full" => is_sampled = Some(false),
                "--sample" => is_sampled = Some(true),
                "--lanes" => {
                    let count = words.next().and_then(|count| count.parse().ok());
                    options.lanes = count.context("--lanes needs a number")?;
                }
                "--against" => match words.next() {
                    Some("java") => options.suites.server = "java",
                    Some("zooid") => options.suites.server = "zooid",
                    _ => bail!("--against needs a kind of server: java or zooid"),
                },
                name if all_parts().any(|part| part.name == name) => selection.names.push(name),
                option if option.starts_with('-') => {
                    bail!("unknown option {option}; `cargo xtask help` lists the options");
                }
                _ => {
                    let known: Vec<&str> = all_parts().map(|part| part.name).collect();
                    bail!("unknown part {word}; there are: {}", known.join(" "));
                }
            }
        }
        let has_only_names = selection.tiers.is_empty() && !selection.names.is_empty();
        // The samples name layouts that a run against Java does not have.
        options.suites.is_sampled =
            is_sampled.unwrap_or(!has_only_names && options.suites.server == "zooid");
        if selection.tiers.is_empty() && selection.names.is_empty() {
            selection.tiers = options.default_tiers(is_sampled.is_some());
        }
        options.parts = selection.parts();
        let programs = options.parts.iter().flat_map(|part| part.programs);
        options.suites.programs = programs.copied().collect();
        Ok(options)
    }

    /// The tiers of a command that selects nothing. `has_scope` is set by `--full` or `--sample`.
    fn default_tiers(&self, has_scope: bool) -> Vec<Tier> {
        if self.list && !has_scope {
            vec![Tier::First, Tier::Second, Tier::ByName]
        } else if self.suites.is_sampled {
            vec![Tier::First]
        } else {
            vec![Tier::First, Tier::Second]
        }
    }
}

impl Selection<'_> {
    fn contains(&self, part: &Part) -> bool {
        self.tiers.contains(&part.tier) || self.names.contains(&part.name)
    }

    /// The selected parts, with `build` if a suite would otherwise test a stale binary.
    fn parts(&self) -> Vec<&'static Part> {
        let needs_build = std::env::var_os("ZOOID").is_none()
            && all_parts().any(|part| self.contains(part) && !part.programs.is_empty());
        all_parts()
            .filter(|part| self.contains(part) || needs_build && part.name == "build")
            .collect()
    }
}

fn all_parts() -> impl Iterator<Item = &'static Part> {
    PARTS.iter().chain([&QUICK, &ADVISORIES, &SEMVER])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(arguments: &[&str]) -> Vec<&'static str> {
        Options::parse(arguments)
            .unwrap()
            .parts
            .iter()
            .map(|part| part.name)
            .collect()
    }

    #[test]
    fn parts_run_in_the_order_of_the_table() {
        assert_eq!(names(&["fmt", "tidy"]), ["tidy", "fmt"]);
    }

    #[test]
    fn the_two_tiers_omit_only_the_parts_that_run_by_name() {
        let mut omitted = names(&["--list"]);
        assert_eq!(omitted.len(), PARTS.len() + 3);
        omitted.retain(|name| !names(&[]).contains(name) && !names(&["--rest"]).contains(name));
        assert_eq!(
            omitted,
            [
                "kubelet",
                "spark",
                "hadoop",
                "solr",
                "clickhouse-replicas",
                "quick",
                "advisories",
                "semver"
            ]
        );
        assert!(names(&["solr"]).contains(&"solr"));
    }

    #[test]
    fn no_test_runs_in_both_tiers() {
        let first = names(&[]);
        let rest = names(&["--rest"]);
        assert!(first.contains(&"unit") && rest.contains(&"kafka"));
        for name in names(&["--all"]) {
            assert!(
                name == "build" || first.contains(&name) != rest.contains(&name),
                "{name}"
            );
        }
        assert_eq!(names(&["--full"]), names(&["--all"]));
        assert_eq!(names(&["--list", "--full"]), names(&["--all"]));
    }

    #[test]
    fn every_part_of_a_tier_has_a_budget() {
        for part in Options::parse(&["--all"]).unwrap().parts {
            assert!(part.budget_s > 0, "{}", part.name);
        }
    }

    #[test]
    fn a_suite_builds_only_its_programs() {
        let programs = |name| Vec::from_iter(Options::parse(&[name]).unwrap().suites.programs);
        assert_eq!(programs("words"), ["--bin=zooid"]);
        assert_eq!(programs("simulation"), ["--example=simulator"]);
        assert_eq!(names(&["typecheck"]), ["typecheck"]);
    }

    #[test]
    fn quick_runs_only_by_name_and_builds_no_server() {
        assert_eq!(names(&["quick"]), ["quick"]);
        assert!(!names(&[]).contains(&"quick"));
        assert!(names(&["--list"]).contains(&"quick"));
    }

    #[test]
    fn only_a_run_of_a_tier_is_sampled_by_default() {
        let is_sampled = |arguments: &[&str]| Options::parse(arguments).unwrap().suites.is_sampled;
        assert!(is_sampled(&[]) && is_sampled(&["simulation", "--sample"]));
        assert!(is_sampled(&["--rest"]) && is_sampled(&["--all"]));
        for arguments in [&["simulation"][..], &["--full"], &["--against", "java"]] {
            assert!(!is_sampled(arguments), "{arguments:?}");
        }
    }

    #[test]
    fn unknown_part_is_reported() {
        let error = Options::parse(&["tidi"]).err().unwrap().to_string();
        assert!(error.contains("unknown part tidi"), "{error}");
        let error = Options::parse(&["--ful"]).err().unwrap().to_string();
        assert!(error.contains("unknown option --ful"), "{error}");
        assert!(Options::parse(&["--against", "etcd"]).is_err());
    }
}

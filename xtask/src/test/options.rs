//! Parses the arguments of `cargo xtask test`, and selects the parts.

use anyhow::{Context, Result, bail};

use crate::parts::{PARTS, Part, QUICK};
use crate::run::SuiteOptions;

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

/// Suites spend most of their time waiting.
const LANES: usize = 3;

impl Options {
    pub(super) fn parse(arguments: &[&str]) -> Result<Options> {
        let mut options = Options {
            parts: Vec::new(),
            list: false,
            suites: SuiteOptions {
                server: "zooid",
                is_sampled: false,
                builds_tests: false,
            },
            ci: std::env::var("CI").is_ok_and(|value| value == "true"),
            lanes: LANES,
        };
        let mut names = Vec::new();
        let mut is_sampled = None;
        let mut words = arguments.iter();
        while let Some(&word) = words.next() {
            match word {
                "--list" => options.list = true,
                "--full" => is_sampled = Some(false),
                "--sample" => is_sampled = Some(true),
                "--lanes" => {
                    let count = words.next().and_then(|count| count.parse().ok());
                    options.lanes = count.context("--lanes needs a number")?;
                }
                "--against" => match words.next() {
                    Some(&"java") => options.suites.server = "java",
                    Some(&"zooid") => options.suites.server = "zooid",
                    _ => bail!("--against needs a kind of server: java or zooid"),
                },
                name if name == QUICK.name => names.push(name),
                name if PARTS.iter().any(|part| part.name == name) => names.push(name),
                option if option.starts_with('-') => {
                    bail!("unknown option {option}; `cargo xtask help` lists the options");
                }
                _ => {
                    let known: Vec<&str> = PARTS.iter().map(|part| part.name).collect();
                    bail!("unknown part {word}; there are: quick {}", known.join(" "));
                }
            }
        }
        // The samples name layouts that a run against Java does not have.
        options.suites.is_sampled =
            is_sampled.unwrap_or(names.is_empty() && options.suites.server == "zooid");
        let named = |part: &Part| {
            names.contains(&part.name) || names.is_empty() && (part.is_default || options.list)
        };
        options.suites.builds_tests = names.is_empty() || names.contains(&"unit");
        // A suite must not test a stale binary.
        let server = std::env::var_os("ZOOID").is_none()
            && PARTS.iter().any(|part| named(part) && part.needs_server());
        let lists_all = options.list && names.is_empty();
        options.parts = PARTS
            .iter()
            .filter(|part| named(part) || server && part.name == "build")
            .chain((names.contains(&QUICK.name) || lists_all).then_some(&QUICK))
            .collect();
        Ok(options)
    }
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
    fn the_default_run_omits_only_the_systems_and_quick() {
        let mut omitted = names(&["--list"]);
        assert_eq!(omitted.len(), PARTS.len() + 1);
        omitted.retain(|name| !names(&[]).contains(name));
        assert_eq!(
            omitted,
            [
                "kubelet",
                "spark",
                "hadoop",
                "solr",
                "clickhouse-replicas",
                "quick"
            ]
        );
        assert!(names(&["solr"]).contains(&"solr"));
    }

    #[test]
    fn quick_runs_only_by_name_and_builds_no_server() {
        assert_eq!(names(&["quick"]), ["quick"]);
        assert!(!names(&[]).contains(&"quick"));
        assert!(names(&["--list"]).contains(&"quick"));
    }

    #[test]
    fn only_a_run_of_all_parts_is_sampled_by_default() {
        let is_sampled = |arguments: &[&str]| Options::parse(arguments).unwrap().suites.is_sampled;
        assert!(is_sampled(&[]) && is_sampled(&["simulation", "--sample"]));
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

//! Maps paths outside the suites to the parts of the second tier that read or run them.
//!
//! Code that every server runs has no rule, and neither have manifests, the harness and the test runner.
//! They select everything.

use std::collections::BTreeSet;

/// Both fields are separated by spaces. A path is a file or a directory, and may start a component with `*`.
struct Rule {
    paths: &'static str,
    parts: &'static str,
}

const fn rule(paths: &'static str, parts: &'static str) -> Rule {
    Rule { paths, parts }
}

/// A path selects the parts of all rules that match it.
#[rustfmt::skip]
const RULES: &[Rule] = &[
    // The first tier covers these.
    rule("crates/*/tests crates/microbench/src crates/microbench/examples crates/sim/src crates/sim/examples bench", ""),
    rule(".python-version deny.toml rustfmt.toml xtask/src/bench xtask/src/changed xtask/src/tidy", ""),
    rule(".shellcheckrc ruff.toml xtask/lint-exempt.txt xtask/semver.sh xtask/src/lint.rs", ""),

    rule("*.md */*.md interop/*/*/*.md docs", "book"),
    rule("README.md CHANGELOG.md LICENSE python/README.md", "packages replay wheel"),
    rule("docs/guides", "guides"),
    rule("docs/guides/deploy.md", "health members"),
    rule("docs/guides/testing.md docs/guides/recipes.md", "app-tests client packages wheel"),
    rule("docs/reference/alerts.md", "guides prometheus"),
    rule("docs/reference/metrics.md", "prometheus"),
    rule("docs/reference/configuration.md docs/reference/containers.md", "interface"),
    rule("docs/reference/console.md", "console"),
    rule("docs/reference/limits.md", "operators"),
    rule("docs/reference/python.md", "wheel"),

    rule(".github", "workflows"),
    rule("bin", "book operators packages"),
    rule("console", "book console"),
    rule("deploy/chart", "book chart selftest"),
    rule("deploy/compose deploy/debian xtask/src/dist", "book guides health members packages replay"),
    rule("deploy/grafana deploy/prometheus", "book chart guides packages prometheus"),
    rule("fuzz/corpus fuzz/fuzz_targets fuzz/src xtask/src/fuzz.rs", "fuzz"),
    rule("python/src python/tests python/zooid", "availability interface macos recipes wheel"),

    rule("crates/backup/src crates/runtime/src/backup crates/ops/src/restore crates/cli/src/storage/backup crates/cli/src/storage/restore",
        "backup beside book capacity changes chart console disasters formats guides health interface link link-kafka \
         macos members operators packages partitions policy prometheus reconfig repair replay security soak"),
    rule("crates/link/src crates/cli/src/client/link crates/cli/src/client/changes",
        "bench book capacity changes console disasters guides interface link link-kafka macos members packages policy \
         prometheus repair replay security shell soak"),
    rule("crates/kafka/src", "book interface link-kafka packages"),
    rule("crates/dns/src crates/cli/src/client/dns.rs",
        "book commands dns fuzz guides interface macos replay"),
    rule("crates/mount/src crates/cli/src/client/mount.rs", "book capacity guides interface macos mount replay"),
    rule("crates/template/src", "book capacity commands guides interface macos replay scripts"),
    rule("crates/ops/src/migrate crates/cli/src/cluster/migrate",
        "book capacity guides interface macos members migrate operators policy replay sample-310 shell soak"),
];

/// Returns `None` if no rule matches the path.
pub(super) fn parts_for(path: &str) -> Option<BTreeSet<&'static str>> {
    let applies = |rule: &&Rule| rule.paths.split(' ').any(|pattern| matches(pattern, path));
    let mut rules = RULES.iter().filter(applies).peekable();
    rules.peek()?;
    Some(
        rules
            .flat_map(|rule| rule.parts.split_whitespace())
            .collect(),
    )
}

fn matches(pattern: &str, path: &str) -> bool {
    let mut names = path.split('/');
    pattern.split('/').all(|expected| {
        names
            .next()
            .is_some_and(|name| match expected.strip_prefix('*') {
                Some(suffix) => name.ends_with(suffix),
                None => name == expected,
            })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parts::PARTS;
    use crate::tidy;

    #[test]
    fn every_part_and_path_of_a_rule_exists() {
        let files = tidy::read_all().unwrap();
        let paths: Vec<_> = files.iter().filter_map(|file| file.path.to_str()).collect();
        for rule in RULES {
            for name in rule.parts.split_whitespace() {
                assert!(PARTS.iter().any(|part| part.name == name), "no part {name}");
            }
            for pattern in rule.paths.split(' ') {
                assert!(
                    paths.iter().any(|path| matches(pattern, path)),
                    "no file in {pattern}"
                );
            }
        }
    }
}

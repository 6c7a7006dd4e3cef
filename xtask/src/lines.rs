//! Counts the Rust and Python lines that are neither blank nor comments.

use std::collections::HashMap;
use std::process::{Command, Stdio};

use anyhow::{Result, ensure};

use crate::repo;

const PRODUCT: &str = "product";
const TESTS: &str = "crate tests";
const SIMULATOR: &str = "simulator, microbenchmarks";
const TOOLS: &str = "interop, xtask";

/// Compares the working tree with a revision. A line that moves within its file is neither added nor deleted.
pub(crate) fn print(revision: &str) -> Result<bool> {
    let sources = [sources(revision)?, sources("--untracked")?];
    let mut counts = HashMap::<_, [usize; 2]>::new();
    for (side, text) in sources.iter().enumerate() {
        for line in code_lines(text) {
            counts.entry(line).or_default()[side] += 1;
        }
    }
    println!("{revision:>36}       now     added   deleted");
    for name in [PRODUCT, TESTS, SIMULATOR, TOOLS] {
        let (mut before, mut now, mut kept) = (0, 0, 0);
        for (_, [old, new]) in counts.iter().filter(|(key, _)| key.0 == name) {
            (before, now, kept) = (before + old, now + new, kept + old.min(new));
        }
        let (added, deleted) = (now - kept, before - kept);
        println!("{name:26}{before:10}{now:10}{added:10}{deleted:10}");
    }
    Ok(true)
}

/// Returns each line that is not blank as `[REVISION:]PATH\0TEXT`.
fn sources(tree: &str) -> Result<String> {
    let output = Command::new("git")
        .args("grep -z --no-color --no-line-number --no-column -e [^[:space:]]".split(' '))
        .args([
            tree,
            "--",
            "crates/*.rs",
            "xtask/*.rs",
            "interop/*.rs",
            "interop/*.py",
        ])
        .current_dir(repo())
        .stderr(Stdio::inherit())
        .output()?;
    ensure!(output.status.success(), "git cannot read {tree}");
    Ok(String::from_utf8(output.stdout)?)
}

/// Returns the category, path and text of each code line.
fn code_lines(sources: &str) -> Vec<(&'static str, &str, &str)> {
    let lines: Vec<_> = sources
        .lines()
        .filter_map(|it| it.split_once('\0'))
        .collect();
    let mut found = Vec::new();
    for file in lines.chunk_by(|a, b| a.0 == b.0) {
        let path = file[0].0.rsplit(':').next().unwrap_or_default();
        let comment = if path.ends_with(".py") { "#" } else { "//" };
        // An inline test module is the last item of its file.
        let tests = file
            .windows(2)
            .position(|it| it[0].1.starts_with("#[cfg(") && it[1].1.ends_with("mod tests {"));
        for (index, (_, text)) in file.iter().enumerate() {
            if !text.trim().starts_with(comment) {
                let is_test = tests.is_some_and(|start| index >= start);
                found.push((category(path, is_test), path, text.trim()));
            }
        }
    }
    found
}

fn category(path: &str, is_test: bool) -> &'static str {
    let has = |parts: &[&str]| parts.iter().any(|part| path.contains(part));
    if !path.starts_with("crates/") {
        TOOLS
    } else if has(&[
        "crates/sim/src",
        "crates/sim/examples",
        "crates/microbench/",
    ]) && !is_test
    {
        SIMULATOR
    } else if is_test || has(&["/tests/", "tests.rs", "/testing", "/examples/"]) {
        TESTS
    } else {
        PRODUCT
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_inline_test_module_counts_as_tests() {
        let file = ["//! A.", "fn f() {}", "#[cfg(test)]", "mod tests {", "}"];
        let text = file
            .map(|it| format!("HEAD:crates/a/src/a.rs\0{it}\n"))
            .concat();
        let categories: Vec<_> = code_lines(&text).iter().map(|it| it.0).collect();
        assert_eq!(categories, [PRODUCT, TESTS, TESTS, TESTS]);
    }
}

//! Checks that the crates which `release` leaves unoptimised slow neither the servers nor the packages.

use std::fs;

use anyhow::{Result, ensure};

use super::shared_build::libraries;
use crate::repo;

/// Their dependencies must be optimised, because they reuse the generic functions that those have compiled.
const OPTIMISED: [&str; 3] = ["-pzooid-server", "-pzooid-link", "-pzooid-dns"];

pub(super) fn unoptimised_crates() -> Result<Vec<String>> {
    let manifest = fs::read_to_string(repo().join("Cargo.toml"))?;
    let options = ["--locked", "--edges=normal,no-proc-macro"];
    compare(&manifest, &libraries(options.into_iter().chain(OPTIMISED))?)
}

fn compare(manifest: &str, dependencies: &str) -> Result<Vec<String>> {
    let dist = opt_levels(manifest, "[profile.dist.package]");
    let mut unoptimised = opt_levels(manifest, "[profile.release.package]");
    unoptimised.retain(|(_, level)| *level == "0");
    ensure!(
        !unoptimised.is_empty(),
        "Cargo.toml: found no `NAME.opt-level = 0` in [profile.release.package]"
    );
    let mut problems = Vec::new();
    for (name, _) in unoptimised {
        if !dist
            .iter()
            .any(|(other, level)| *other == name && *level != "0")
        {
            problems.push(format!(
                "Cargo.toml: optimise {name} in [profile.dist.package]"
            ));
        }
        if dependencies
            .lines()
            .any(|line| line.split(' ').next() == Some(name))
        {
            problems.push(format!(
                "Cargo.toml: optimise {name} in [profile.release.package]: a server depends on it"
            ));
        }
    }
    Ok(problems)
}

/// Returns the crates of a table with their optimisation levels.
fn opt_levels<'a>(manifest: &'a str, header: &str) -> Vec<(&'a str, &'a str)> {
    let lines = manifest.lines().skip_while(|line| *line != header).skip(1);
    let table = lines.take_while(|line| !line.starts_with('['));
    table
        .filter_map(|line| line.split_once(".opt-level = "))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unoptimised_crate_is_in_no_server_and_no_package() {
        let manifest = "[profile.release.package]\na.opt-level = 0\nb.opt-level = 0\nc.opt-level = 3\n\
                        [profile.dist.package]\na.opt-level = 2\n[profile.dev.package]\nb.opt-level = 3";
        assert_eq!(
            compare(manifest, "a v1|\nbb v1|\nc v1|").unwrap(),
            [
                "Cargo.toml: optimise a in [profile.release.package]: a server depends on it",
                "Cargo.toml: optimise b in [profile.dist.package]"
            ]
        );
    }
}

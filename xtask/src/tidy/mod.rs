//! Checks the repository rules that no compiler checks.

mod arrows;
mod crate_index;
mod cycles;
mod folders;
mod manual;
mod shared_build;
mod text;

use anyhow::Result;

use crate::bench;
use crate::fuzz;
use crate::parts::{PARTS, suites_on_disk};
use crate::summary::Tally;

pub(crate) use self::text::read_all;

/// The result of the checks.
pub(crate) struct Report {
    /// The number of rules that passed and failed.
    pub(crate) tally: Tally,
    /// One line per violation, with its file.
    pub(crate) problems: Vec<String>,
}

/// Checks all rules.
///
/// # Errors
/// When a file or the metadata of cargo cannot be read.
pub(crate) fn check() -> Result<Report> {
    let metadata = arrows::metadata()?;
    let files = text::read_all()?;
    let rules = [
        arrows::directions(&metadata),
        arrows::layer_order(arrows::LAYERS),
        crate_index::stale(&metadata, &files)?,
        arrows::pure_crates(&metadata),
        arrows::lints(&metadata),
        arrows::test_binaries(&metadata),
        text::undeclared_tests(&files),
        text::blind(&files, arrows::blind_sources()),
        cycles::import_cycles(&files),
        cycles::command_imports(&files),
        folders::order(&files),
        text::long_files(&files),
        text::foreign_hosts(&files),
        text::machine_paths(&files),
        text::links(&files),
        text::named_paths(&files),
        manual::contributor_material(&files),
        bench::summary::stale()?,
        shared_build::feature_differences()?,
        suites()?,
        fuzz::differences()?,
    ];
    let failed = rules.iter().filter(|problems| !problems.is_empty()).count() as u64;
    let tally = Tally {
        passed: rules.len() as u64 - failed,
        failed,
        skipped: 0,
    };
    Ok(Report {
        tally,
        problems: rules.into_iter().flatten().collect(),
    })
}

/// Rewrites the generated text that the rules compare.
pub(crate) fn update() -> Result<()> {
    crate_index::update()?;
    bench::summary::update()
}

/// Checks all rules and prints what was found; true when all hold.
pub(crate) fn print() -> Result<bool> {
    let Report { tally, problems } = check()?;
    for problem in &problems {
        println!("{problem}");
    }
    println!("{}", manual::length(&text::read_all()?));
    println!("{} rules passed, {} failed", tally.passed, tally.failed);
    Ok(problems.is_empty())
}

/// Every suite is run by `cargo xtask test`, and every part has its suite.
fn suites() -> Result<Vec<String>> {
    let there = suites_on_disk()?;
    let mut problems = Vec::new();
    for name in &there {
        if !PARTS.iter().any(|part| part.name == name) {
            problems.push(format!(
                "suite {name}: not in the table of xtask/src/parts.rs"
            ));
        }
    }
    for part in PARTS.iter().filter(|part| part.is_suite()) {
        if !there.iter().any(|name| name == part.name) {
            problems.push(format!(
                "xtask/src/parts.rs: there is no suite {} in interop/",
                part.name
            ));
        }
    }
    Ok(problems)
}

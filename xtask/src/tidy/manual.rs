//! Checks that the pages for users contain no material for contributors.

use super::text::{File, problems};

const USER_DIRS: &[&str] = &["docs/guides", "docs/reference"];

/// States the command behind each figure, which may be a suite's.
const BENCHMARKS: &str = "docs/reference/benchmarks.md";

/// Text that identifies a command, a file or a seed of Zooid's own tests.
const TEST_MARKERS: &[&str] = &[
    "interop/run",
    "cargo xtask test",
    "cargo xtask sim",
    "cargo test -p",
    "/tests/it/",
    "--seed ",
    "SEED=",
];

/// Reports mentions of Zooid's own tests. An HTML comment may name the test that generates a page.
pub(super) fn contributor_material(files: &[File]) -> Vec<String> {
    let pages = files.iter().filter(|file| {
        USER_DIRS.iter().any(|dir| file.path.starts_with(dir)) && !file.path.ends_with(BENCHMARKS)
    });
    if pages.clone().next().is_none() {
        return vec![format!("no pages in {}", USER_DIRS.join(" or "))];
    }
    problems(pages, |line| {
        let visible = line.split("<!--").next()?;
        let marker = TEST_MARKERS.iter().find(|it| visible.contains(**it))?;
        Some(format!("`{marker}` belongs in docs/internals"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn test_commands_are_reported_only_on_user_pages() {
        let files = ["docs/guides/a.md", "docs/internals/a.md", BENCHMARKS].map(|path| File {
            path: path.into(),
            text: "<!-- interop/run book -->\nRun `interop/run dns`.".to_owned(),
        });
        assert_eq!(
            contributor_material(&files),
            ["docs/guides/a.md:2: `interop/run` belongs in docs/internals"]
        );
        assert_eq!(
            contributor_material(&files[1..]),
            ["no pages in docs/guides or docs/reference"]
        );
    }
}

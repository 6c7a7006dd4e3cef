//! Measures the manual's length, and checks that the pages for users contain no material for contributors.

use super::text::{File, problems};
use crate::bench::page::{BEGIN, END};

const USER_DIRS: &[&str] = &["docs/guides", "docs/reference"];

/// The last release, and the words of its pages in `docs` without generated text. A word is a token with a letter or digit.
const RELEASE: &str = "0.1.4";
const RELEASE_WORDS: usize = 67_309;

/// The markers around generated text: in a reference, and on the benchmark page.
const GENERATED: [(&str, &str); 2] = [("<!-- Generated", "<!-- End of generated"), (BEGIN, END)];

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
    let pages = files
        .iter()
        .filter(|file| USER_DIRS.iter().any(|dir| file.path.starts_with(dir)));
    if pages.clone().next().is_none() {
        return vec![format!("no pages in {}", USER_DIRS.join(" or "))];
    }
    problems(pages, |line| {
        let visible = line.split("<!--").next()?;
        let marker = TEST_MARKERS.iter().find(|it| visible.contains(**it))?;
        Some(format!("`{marker}` belongs in docs/internals"))
    })
}

/// Describes the manual's length, and its change since the last release.
pub(super) fn length(files: &[File]) -> String {
    let words = files
        .iter()
        .filter(|file| file.path.starts_with("docs"))
        .filter(|file| file.path.extension().is_some_and(|it| it == "md"))
        .flat_map(|file| written_parts(&file.text))
        .flat_map(str::split_whitespace)
        .filter(|token| token.contains(char::is_alphanumeric))
        .count();
    let change = words as i64 - RELEASE_WORDS as i64;
    format!("docs: {words} words, {change:+} since {RELEASE}")
}

/// Returns the text around the generated parts of a page. A part without an end reaches to the end of the page.
fn written_parts(page: &str) -> Vec<&str> {
    let Some((begin, end)) = GENERATED.iter().find(|(begin, _)| page.contains(begin)) else {
        return vec![page];
    };
    let mut parts = page.split(begin);
    let first = parts.next();
    let later = parts.filter_map(|part| Some(part.split_once(end)?.1));
    first.into_iter().chain(later).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_length_counts_only_the_words_of_pages() {
        let files = [
            ("docs/a.md", 1),
            ("docs/guides/a.md", RELEASE_WORDS),
            ("docs/a.svg", 1),
            ("README.md", 1),
        ]
        .map(|(path, words)| File {
            path: path.into(),
            text: "| `a1` |\n".repeat(words),
        });
        assert!(length(&files).contains(" words, +1 since "));
        assert!(length(&files[1..]).contains(" words, +0 since "));
    }

    #[test]
    fn generated_text_is_not_counted() {
        assert_eq!(written_parts("a"), ["a"]);
        assert_eq!(written_parts("a<!-- Generated -->b"), ["a"]);
        assert_eq!(
            written_parts("a<!-- Generated -->b<!-- End of generated -->c"),
            ["a", " -->c"]
        );
        let tables = "a<!-- results: x -->1<!-- end -->b<!-- results: y -->2<!-- end -->c";
        assert_eq!(written_parts(tables), ["a", "b", "c"]);
    }

    #[test]
    fn test_commands_are_reported_only_on_user_pages() {
        let files = ["docs/guides/a.md", "docs/internals/a.md"].map(|path| File {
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

//! Builds the commands that lint Python, shell and Go files with the default rules of their linters.

use anyhow::Result;

use crate::parts::Language;
use crate::tidy;

/// The files that predate these checks, one per line.
const EXEMPT: &str = include_str!("../lint-exempt.txt");

/// Exempt files still get the rules that find errors.
const RUFF: &str = r#"
ruff check --no-cache --select E4,E7,E9,F . || status=1
[ $# = 0 ] || ruff check --no-cache "$@" || status=1
exit "${status:-0}"
"#;

const SHELLCHECK: &str = r#"[ $# = 0 ] || shellcheck "$@""#;

/// `gofmt` also checks exempt files. `go vet` needs whole packages, and gets them as files because it rejects a
/// directory that also has C source.
const GO: &str = r#"
diff=$(find . -name target -prune -o -name node_modules -prune -o -name '*.go' \
    -exec "$(go env GOROOT)/bin/gofmt" -d {} +) && [ -z "$diff" ] || { printf '%s\n' "$diff"; status=1; }
for directory in $(for file; do dirname "$file"; done | sort -u); do
    (cd "$directory" && go vet ./*.go) || { echo "go vet failed in $directory"; status=1; }
done
exit "${status:-0}"
"#;

/// Detects the language by the file's extension, or else by its shebang.
fn language_of(path: &str, text: &str) -> Option<Language> {
    let interpreter = || text.lines().next()?.strip_prefix("#!");
    match path.rsplit_once('.').map(|(_, extension)| extension) {
        Some("py" | "pyi") => Some(Language::Python),
        Some("sh") => Some(Language::Shell),
        Some("go") => Some(Language::Go),
        _ => interpreter()?
            .split([' ', '/'])
            .find_map(|word| match word {
                "python3" => Some(Language::Python),
                "sh" | "bash" => Some(Language::Shell),
                _ => None,
            }),
    }
}

/// Returns the command that lints the repository's files in this language, except the exempt ones.
///
/// # Errors
/// When the repository cannot be read.
pub(crate) fn command(language: Language) -> Result<Vec<String>> {
    let script = match language {
        Language::Python => RUFF,
        Language::Shell => SHELLCHECK,
        Language::Go => GO,
    };
    let mut words = Vec::from(["sh", "-c", script, "sh"].map(str::to_owned));
    for file in tidy::read_all()? {
        let path = file.path.to_string_lossy();
        if language_of(&path, &file.text) == Some(language) && !exempt().any(|it| it == path) {
            words.push(path.into_owned());
        }
    }
    Ok(words)
}

fn exempt() -> impl Iterator<Item = &'static str> {
    (EXEMPT.lines()).filter(|line| !line.is_empty() && !line.starts_with('#'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::repo;

    #[test]
    fn the_extension_or_the_shebang_names_the_language() {
        for (path, text, expected) in [
            ("a/types.pyi", "", Some(Language::Python)),
            ("a/tool", "#!/usr/bin/env python3\n", Some(Language::Python)),
            ("a/sourced.sh", "", Some(Language::Shell)),
            (".ci/run", "#!/usr/bin/env bash\n", Some(Language::Shell)),
            ("a/postinst", "#!/bin/sh -e\n", Some(Language::Shell)),
            ("a/main.go", "", Some(Language::Go)),
            ("a/lib.rs", "#![no_std]\n", None),
            ("a/page.md", "Run:\n#!/bin/sh\n", None),
            ("a/empty", "", None),
        ] {
            assert_eq!(language_of(path, text), expected, "{path}");
        }
    }

    #[test]
    fn a_command_has_the_files_of_its_language_that_are_not_exempt() {
        let words = command(Language::Shell).unwrap();
        assert!(words.iter().any(|word| word == ".ci/run"));
        assert!(!words.iter().any(|word| word.ends_with(".py")));
        assert!(!exempt().any(|path| words.iter().any(|word| word == path)));
    }

    #[test]
    fn exempt_files_exist() {
        let missing = Vec::from_iter(exempt().filter(|path| !repo().join(path).is_file()));
        assert_eq!(missing, [""; 0], "remove them from xtask/lint-exempt.txt");
    }
}

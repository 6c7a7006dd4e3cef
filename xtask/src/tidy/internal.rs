//! Checks that each `internal` module is marked as not offered to other programs.

use super::text::File;

const GATE: &str = "#[cfg(feature = \"internal\")]";
const HIDDEN: &str = "#[doc(hidden)]";
const NOTICE: &str = "not offered to other programs";

/// Reports a module without its attributes or notice, and any other public item that needs the feature.
pub(super) fn declarations(files: &[File]) -> Vec<String> {
    let mut problems = Vec::new();
    for file in files.iter().filter(|file| file.path.starts_with("crates")) {
        let mut attributes = Vec::new();
        for (line, number) in file.text.lines().map(str::trim).zip(1..) {
            if line.starts_with("#[") || line.starts_with("//") {
                attributes.push(line);
                continue;
            }
            let mut report = |problem: &str| {
                problems.push(format!("{}:{number}: {problem}", file.path.display()))
            };
            if line.trim_end_matches([';', '{', '}', ' ']) == "pub mod internal" {
                for missing in [GATE, HIDDEN].iter().filter(|it| !attributes.contains(it)) {
                    report(&format!("the module internal needs {missing}"));
                }
                if !has_notice(files, file) {
                    report(&format!(
                        "the module comment of internal.rs must say \"{NOTICE}\""
                    ));
                }
            } else if line.starts_with("pub ") && attributes.contains(&GATE) {
                // The workspace enables the feature, so no test would notice that other programs lack this item.
                report("of the public items, only the module internal may need that feature");
            }
            attributes.clear();
        }
    }
    problems
}

fn has_notice(files: &[File], parent: &File) -> bool {
    let path = parent.path.with_file_name("internal.rs");
    files.iter().filter(|file| file.path == path).any(|file| {
        let comment = file.text.lines().map_while(|line| line.strip_prefix("//!"));
        comment.collect::<String>().contains(NOTICE)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_marker_is_required() {
        let lib = format!("{GATE}\n{HIDDEN}\npub mod internal;\npub mod other;");
        let module = format!("//! Items that are {NOTICE}.");
        let problems_without = |part: &str| {
            declarations(
                &[("lib", &lib), ("internal", &module)].map(|(name, text)| File {
                    path: format!("crates/a/src/{name}.rs").into(),
                    text: text.replace(part, ""),
                }),
            )
        };
        assert_eq!(problems_without(""), [""; 0]);
        for part in [GATE, &format!("{HIDDEN}\n"), NOTICE, "pub mod internal;\n"] {
            assert_eq!(problems_without(part).len(), 1, "{part}");
        }
    }
}

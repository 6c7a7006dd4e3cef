//! Checks that the tests' build of the Python package can reuse the libraries of the workspace build.
//!
//! maturin builds one package, so Cargo resolves features for that package alone. One differing feature in a low-level
//! crate recompiles everything above it, which takes minutes.

use std::collections::BTreeSet;
use std::process::Command;

use anyhow::{Context, Result, bail};

use crate::parts::BUILD;
use crate::repo;

const PACKAGE: &str = "zooid-python";

/// Reports the libraries that the two builds compile with different features.
pub(super) fn feature_differences() -> Result<Vec<String>> {
    let selection = BUILD.into_iter().filter(|it| !it.starts_with("--profile"));
    let workspace = libraries(selection.chain(["--edges=normal,dev,no-proc-macro"]))?;
    let package = libraries([
        "--locked",
        "--package",
        PACKAGE,
        "--features=shared-build",
        "--edges=normal,no-proc-macro",
    ])?;
    Ok(compare(&workspace, &package))
}

/// Returns a line `NAME VERSION|FEATURES` for each library that is compiled for the target.
pub(super) fn libraries<'a>(arguments: impl IntoIterator<Item = &'a str>) -> Result<String> {
    let output = Command::new("cargo")
        .args(["tree", "--prefix=none", "--color=never", "--format={p}|{f}"])
        .args(arguments)
        // The tests build with Cargo's default resolution.
        .env_remove("CARGO_RESOLVER_FEATURE_UNIFICATION")
        .current_dir(repo())
        .output()
        .context("cannot start cargo")?;
    if !output.status.success() || output.stdout.is_empty() {
        let error = String::from_utf8_lossy(&output.stderr);
        bail!("cargo tree: {}", error.trim());
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn compare(workspace: &str, package: &str) -> Vec<String> {
    let workspace = parse(workspace);
    parse(package)
        .difference(&workspace)
        .filter(|(library, _)| !library.starts_with(PACKAGE))
        .map(|(library, features)| {
            let shared = workspace.iter().find(|(other, _)| other == library);
            format!(
                "python/Cargo.toml: {library} has the features [{features}], but [{}] in the workspace, \
                 so the tests would compile it twice; make the feature shared-build enable the same ones",
                shared.map_or("", |(_, features)| features)
            )
        })
        .collect()
}

fn parse(tree: &str) -> BTreeSet<(&str, &str)> {
    // `cargo tree` marks repeated subtrees.
    let lines = tree.lines().map(|line| line.trim_end_matches(" (*)"));
    lines.filter_map(|line| line.rsplit_once('|')).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_feature_is_reported_once() {
        let workspace =
            "zooid-python v1|\ntokio v1|net\nlibc v2|extra_traits,std\n\nnix v3|fs (*)\n";
        let package = "zooid-python v1|shared-build\ntokio v1|net (*)\nlibc v2|std\nlibc v2|std\n";
        let [problem] = &compare(workspace, package)[..] else {
            panic!("{:?}", compare(workspace, package));
        };
        let expected = "libc v2 has the features [std], but [extra_traits,std] in the workspace";
        assert!(problem.contains(expected), "{problem}");
    }
}

//! Generates `crates/README.md` from the table of layers.

use std::fmt::Write as _;
use std::path::Path;

use anyhow::{Context, Result};
use serde_json::Value;

use super::arrows::{self, Crate, LAYERS};
use super::text::File;
use crate::repo;

const PAGE: &str = "crates/README.md";
const UPDATE: &str = "cargo xtask tidy --update";

/// Rewrites the page.
pub(super) fn update() -> Result<()> {
    std::fs::write(repo().join(PAGE), render(&arrows::metadata()?)?).context(PAGE)
}

/// Reports the page if it is missing or differs from the table.
pub(super) fn stale(metadata: &Value, files: &[File]) -> Result<Vec<String>> {
    let text = render(metadata)?;
    if files
        .iter()
        .any(|file| file.path == Path::new(PAGE) && file.text == text)
    {
        return Ok(Vec::new());
    }
    Ok(vec![format!("{PAGE}: out of date; run `{UPDATE}`")])
}

fn render(metadata: &Value) -> Result<String> {
    let mut page = format!(
        "# Crates

<!-- Generated from xtask/src/tidy/arrows.rs by `{UPDATE}`. -->

The lowest layer comes first. Outside its tests, a crate depends only on crates that precede it, which `cargo xtask tidy` enforces.
[ARCHITECTURE.md](../ARCHITECTURE.md) explains how they work together.
"
    );
    for layer in LAYERS {
        writeln!(page, "\n## {}\n\n{}\n", layer.name, layer.about)?;
        page.push_str("| crate | responsibility | may use |\n|---|---|---|\n");
        for Crate {
            name, about, uses, ..
        } in layer.crates
        {
            let dir = arrows::directory(metadata, name)
                .with_context(|| format!("xtask/src/tidy/arrows.rs: there is no crate {name}"))?;
            let path = format!("../{dir}").replace("../crates/", "");
            writeln!(page, "| `{path}` | {about} | {} |", uses.join(", "))?;
        }
    }
    Ok(page)
}

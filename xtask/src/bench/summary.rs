//! Derives the README's figures from the published tables of the benchmark page.

use std::fs;

use anyhow::{Context, Result, bail, ensure};

use super::page::{BEGIN, END, PAGE, fill_blocks};
use crate::repo;

const README: &str = "README.md";

/// Rewrites the README's generated blocks.
pub(crate) fn update() -> Result<()> {
    let text = fill(&read(README)?, &read(PAGE)?)?;
    fs::write(repo().join(README), text).context(README)
}

/// Reports the README if its figures differ from the benchmark page's.
pub(crate) fn stale() -> Result<Vec<String>> {
    let readme = read(README)?;
    let is_stale = fill(&readme, &read(PAGE)?)? != readme;
    Ok(Vec::from_iter(is_stale.then(|| {
        format!("{README}: its figures differ from {PAGE}; run `cargo xtask tidy --update`")
    })))
}

fn read(path: &'static str) -> Result<String> {
    fs::read_to_string(repo().join(path)).context(path)
}

fn fill(readme: &str, page: &str) -> Result<String> {
    ensure!(readme.contains(BEGIN), "{README} has no generated figures");
    fill_blocks(readme, |name| match name {
        "summary" => summary(page),
        _ => bail!("{README} has the unknown block {name}"),
    })
}

/// The README's label of each figure, and the table, measure and number of servers of its row.
#[rustfmt::skip]
const FIGURES: [(&str, &str, &str, u8); 5] = [
    ("typical: sets/s, 32 clients that await each reply", "typical", "1 ms sync, 1 ms RTT: set 32 x 1 (per second)", 3),
    ("typical: a lone set, µs", "typical", "1 ms sync, 1 ms RTT: set 1 x 1, median (µs)", 3),
    ("typical: mixed workload, requests/s", "typical", "1 ms sync, 1 ms RTT: application mix (per second)", 3),
    ("memory for a million nodes, MB", "footprint", "memory, a million nodes (MB)", 1),
    ("write pause, leader killed, ms", "failover", "leader killed (ms)", 3),
];

fn summary(page: &str) -> Result<String> {
    let condition = |name: &str, end: char| {
        let (_, rest) = page.split_once(&format!("- **{name}:** "))?;
        rest.trim_start_matches("zooid ").split([end, '\n']).next()
    };
    let (Some(zooid), Some(java), Some(machine)) = (
        condition("Zooid", ','),
        condition("ZooKeeper", ' '),
        condition("Machine", ','),
    ) else {
        bail!("{PAGE} does not name the versions and the machine");
    };
    let mut lines = vec![
        format!("| median on {machine} | servers | Zooid {zooid} | ZooKeeper {java} |"),
        "|---|--:|--:|--:|".to_owned(),
    ];
    for (label, table, measure, servers) in FIGURES {
        let row = format!("| {measure} | {servers} |");
        let [zooid, java] = ["Zooid", "ZooKeeper"].map(|column| {
            median(page, table, &row, column)
                .with_context(|| format!("{PAGE}: the table {table} has no {column} in {row}"))
        });
        lines.push(format!("| {label} | {servers} | {} | {} |", zooid?, java?));
    }
    Ok(lines.join("\n") + "\n")
}

/// Returns the bold figure in one column of the row that starts with `row`.
fn median<'a>(page: &'a str, table: &str, row: &str, column: &str) -> Option<&'a str> {
    let (_, rest) = page.split_once(&format!("{BEGIN}{table} "))?;
    let (block, _) = rest.split_once(END)?;
    let mut rows = block.lines().filter(|line| line.starts_with('|'));
    let index = rows.next()?.split('|').position(|it| it.trim() == column)?;
    let cell = rows.find(|it| it.starts_with(row))?.split('|').nth(index)?;
    cell.split("**").nth(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_median_comes_only_from_its_own_table_row_and_column() {
        let page = "<!-- results: a -->\n| measure | servers | ZooKeeper | Zooid |\n\
            | get | 1 | **1** (0–2) | **2,000** (1–3) |\n| get | 3 | **3** (3–3) | 1 failed |\n<!-- end -->\n\
            <!-- results: b -->\n| measure | servers | Zooid |\n| set | 1 | **4** (4–4) |\n<!-- end -->";
        assert_eq!(median(page, "a", "| get | 1 |", "Zooid"), Some("2,000"));
        assert_eq!(median(page, "a", "| get | 3 |", "Zooid"), None);
        assert_eq!(median(page, "a", "| set | 1 |", "ZooKeeper"), None);
    }
}

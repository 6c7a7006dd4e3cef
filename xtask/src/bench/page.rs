//! Renders results as tables and charts, and inserts them between the markers of the benchmark page.

use anyhow::{Context, Result, ensure};

use super::cluster::Product;
use super::distinct;
use super::plot::{self, BarGroup};
use super::results::{RATE, Results, Row, Sample, Spread, rounded};
use crate::repo;

pub(super) const PAGE: &str = "docs/reference/benchmarks.md";

/// A generated block is `<!-- results: NAME -->`, its text, and `END`.
pub(crate) const BEGIN: &str = "<!-- results: ";
pub(crate) const END: &str = "<!-- end -->";

/// The block that lists the conditions of the run. All others are tables.
const CONDITIONS: &str = "conditions";

/// The table of each chart, the unit of the rows that it shows, and its title.
const CHARTS: [(&str, &str, &str); 3] = [
    (
        "writes",
        RATE,
        "Durable writes per second (higher is better)",
    ),
    (
        "applications",
        RATE,
        "Requests per second (higher is better)",
    ),
    ("rates", "µs", "Latency in µs (lower is better)"),
];

/// Renders all results, including those that the page omits.
pub(crate) fn report(results: &Results) -> String {
    let mut text = conditions(results);
    for name in distinct(results.samples.iter().map(|it| &it.row.table)) {
        text += &format!("\n## {name}\n\n{}", Table::all(results, name).markdown());
    }
    text
}

/// Rewrites the page and its charts. Changes nothing if one of its tables has no results.
pub(crate) fn publish(results: &Results) -> Result<()> {
    let page = repo().join(PAGE);
    let text = fill(&std::fs::read_to_string(&page)?, results)
        .with_context(|| format!("{PAGE} is unchanged"))?;
    for (name, unit, title) in CHARTS {
        let chart = Table::published(results, name).chart(unit, title);
        std::fs::write(page.with_file_name(chart_link(name)), chart)?;
    }
    std::fs::write(page, text)?;
    println!("wrote {PAGE}");
    Ok(())
}

fn chart_link(table: &str) -> String {
    format!("../images/bench-{table}.svg")
}

fn fill(page: &str, results: &Results) -> Result<String> {
    fill_blocks(page, |name| block(name, results))
}

/// Replaces the text of each generated block with what `render` returns for its name.
pub(super) fn fill_blocks(page: &str, render: impl Fn(&str) -> Result<String>) -> Result<String> {
    let mut parts = page.split(BEGIN);
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let name = part.split(' ').next().unwrap_or_default();
        let (_, prose) = part
            .split_once(END)
            .with_context(|| format!("the block {name} has no {END}"))?;
        text += &format!("{BEGIN}{name} -->\n\n{}\n{END}{prose}", render(name)?);
    }
    Ok(text)
}

fn block(name: &str, results: &Results) -> Result<String> {
    if name == CONDITIONS {
        return Ok(conditions(results));
    }
    let table = Table::published(results, name);
    ensure!(
        !table.0.is_empty(),
        "the table {name} has no results; measure it with --only, and pass both files with --render"
    );
    let chart = CHARTS.iter().find(|chart| chart.0 == name);
    let image = chart.map(|(_, _, title)| format!("![{title}]({})\n\n", chart_link(name)));
    Ok(image.unwrap_or_default() + &table.markdown())
}

fn conditions(results: &Results) -> String {
    let line = |(name, text): &(String, String)| format!("- **{name}:** {text}\n");
    distinct(results.facts.iter().map(line)).concat()
}

struct Table<'a>(Vec<&'a Sample>);

impl<'a> Table<'a> {
    fn all(results: &'a Results, name: &str) -> Self {
        Table(
            results
                .samples
                .iter()
                .filter(|it| it.row.table == name)
                .collect(),
        )
    }

    fn published(results: &'a Results, name: &str) -> Self {
        let mut table = Table::all(results, name);
        table.0.retain(|it| it.column != Product::Baseline.column());
        table
    }

    fn rows(&self) -> Vec<&Row> {
        distinct(self.0.iter().map(|it| &it.row))
    }

    fn columns(&self) -> Vec<&str> {
        distinct(self.0.iter().map(|it| it.column.as_str()))
    }

    fn values(&self, row: &Row, column: &str) -> impl Iterator<Item = Option<f64>> {
        self.0
            .iter()
            .filter(move |it| it.row == *row && it.column == column)
            .map(|it| it.value)
    }

    fn spread(&self, row: &Row, column: &str) -> Option<Spread> {
        Spread::of(self.values(row, column).flatten())
    }

    fn cell(&self, row: &Row, column: &str) -> String {
        let mut parts = Vec::from_iter(self.spread(row, column).map(|it| {
            let [median, lowest, highest] = [it.median, it.lowest, it.highest].map(rounded);
            format!("**{median}** ({lowest}–{highest})")
        }));
        let failed = self.values(row, column).filter(Option::is_none).count();
        parts.extend((failed > 0).then(|| format!("{failed} failed")));
        parts.join(", ")
    }

    /// How many times better Zooid's median is than ZooKeeper's.
    fn ratio(&self, row: &Row) -> Option<f64> {
        let median = |product: Product| Some(self.spread(row, product.column())?.median);
        let ratio = median(Product::Zooid)? / median(Product::Java)?;
        Some(if row.is_higher_better() {
            ratio
        } else {
            ratio.recip()
        })
    }

    fn markdown(&self) -> String {
        let columns = self.columns();
        let mut text = format!("| measure | servers | {} | ratio |\n", columns.join(" | "));
        text += &format!("|---|{}\n", "--:|".repeat(columns.len() + 2));
        for row in self.rows() {
            let label = match row.unit.as_str() {
                "" => row.label.clone(),
                RATE => format!("{} (per second)", row.label),
                unit => format!("{} ({unit})", row.label),
            };
            let mut cells = vec![label, row.servers.to_string()];
            cells.extend(columns.iter().map(|column| self.cell(row, column)));
            cells.push(self.ratio(row).map(rounded).unwrap_or_default());
            text += &format!("| {} |\n", cells.join(" | "));
        }
        text
    }

    fn chart(&self, unit: &str, title: &str) -> String {
        let columns = self.columns();
        let group = |row: &Row| BarGroup {
            label: match row.servers {
                1 => format!("1 server: {}", row.label),
                servers => format!("{servers} servers: {}", row.label),
            },
            values: columns.iter().map(|it| self.spread(row, it)).collect(),
        };
        let rows = self.rows().into_iter().filter(|row| row.unit == unit);
        plot::bars(title, &columns, &rows.map(group).collect::<Vec<_>>())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn results() -> Results {
        let mut results = Results::default();
        for (unit, column, values) in [
            (
                RATE,
                "Zooid",
                &[Some(1_234_567.0), Some(999.7), Some(200_400.0)][..],
            ),
            (RATE, "baseline", &[Some(7.0)]),
            (RATE, "ZooKeeper", &[Some(40_000.0), Some(60_000.0), None]),
            ("µs", "Zooid", &[Some(50.0)]),
            ("µs", "ZooKeeper", &[Some(100.0)]),
            ("µs", "etcd", &[None]),
        ] {
            results.samples.extend(values.iter().map(|&value| Sample {
                row: Row::new("reads", "get", 3, unit),
                column: column.into(),
                value,
            }));
        }
        results
    }

    #[test]
    fn the_page_shows_spread_ratios_and_failures_but_no_baseline() {
        let page = fill(
            "a\n<!-- results: reads -->\nold\n<!-- end -->\nb\n",
            &results(),
        )
        .unwrap();
        assert_eq!(
            page,
            "a\n<!-- results: reads -->\n\n\
             | measure | servers | Zooid | ZooKeeper | etcd | ratio |\n\
             |---|--:|--:|--:|--:|--:|\n\
             | get (per second) | 3 | **200,000** (1,000–1,230,000) | **50,000** (40,000–60,000), 1 failed |  | 4.01 |\n\
             | get (µs) | 3 | **50.0** (50.0–50.0) | **100** (100–100) | 1 failed | 2.00 |\n\
             \n<!-- end -->\nb\n"
        );
        assert_eq!(fill(&page, &results()).unwrap(), page);
        assert!(report(&results()).contains("| baseline |"));
    }

    #[test]
    fn a_partial_run_does_not_replace_the_page() {
        let error = fill("<!-- results: tls -->\n<!-- end -->", &results()).unwrap_err();
        assert!(error.to_string().contains("tls has no results"), "{error}");
    }
}

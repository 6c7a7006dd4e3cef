//! Stores the raw results of a run as JSON lines. Each line is written at once, so that an interrupted run loses nothing.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde_json::{Value, json};

pub(crate) const RATE: &str = "/s";
pub(crate) const OF_LIMIT_UNIT: &str = "% of the limit";

/// Identifies a row of a table.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Row {
    /// The table's name in the page's `<!-- results: NAME -->`.
    pub(crate) table: String,
    pub(crate) label: String,
    pub(crate) servers: usize,
    pub(crate) unit: String,
}

impl Row {
    pub(crate) fn is_higher_better(&self) -> bool {
        matches!(&*self.unit, RATE | OF_LIMIT_UNIT)
    }

    pub(crate) fn new(table: &str, label: &str, servers: usize, unit: &str) -> Row {
        Row {
            table: table.into(),
            label: label.into(),
            servers,
            unit: unit.into(),
        }
    }
}

#[derive(Debug, PartialEq)]
pub(crate) struct Sample {
    pub(crate) row: Row,
    pub(crate) column: String,
    /// `None` if the measurement failed.
    pub(crate) value: Option<f64>,
}

/// Appends to a results file, and reports progress.
pub(crate) struct Recorder(File);

impl Recorder {
    pub(crate) fn create(path: &Path) -> Result<Recorder> {
        let file =
            File::create_new(path).with_context(|| format!("cannot create {}", path.display()))?;
        Ok(Recorder(file))
    }

    /// Records a condition of the run, such as a version.
    pub(crate) fn fact(&self, name: &str, text: &str) -> Result<()> {
        println!("{name}: {text}");
        self.append(json!({"fact": name, "text": text}))
    }

    pub(crate) fn sample(
        &self,
        row: &Row,
        column: &str,
        value: impl Into<Option<f64>>,
    ) -> Result<()> {
        let (
            Row {
                table,
                label,
                servers,
                unit,
            },
            value,
        ) = (row, value.into());
        if let Some(value) = value {
            println!("{table}: {label}: {servers} x {column}: {value:.1} {unit}");
        }
        self.append(json!({
            "table": table, "label": label, "servers": servers, "unit": unit,
            "column": column, "value": value,
        }))
    }

    /// Records the error of a step, if any, so that the run can continue without that step.
    pub(crate) fn attempt<T>(&self, step: &str, result: Result<T>) -> Result<Option<T>> {
        if let Err(error) = &result {
            let text = format!("{step} failed: {error:#}");
            eprintln!("{text}");
            self.append(json!({"failure": text}))?;
        }
        Ok(result.ok())
    }

    fn append(&self, entry: Value) -> Result<()> {
        Ok((&self.0).write_all(format!("{entry}\n").as_bytes())?)
    }
}

/// The contents of results files.
#[derive(Debug, Default)]
pub(crate) struct Results {
    pub(crate) facts: Vec<(String, String)>,
    pub(crate) samples: Vec<Sample>,
    pub(crate) failures: Vec<String>,
}

impl Results {
    pub(crate) fn read(files: &[PathBuf]) -> Result<Results> {
        let mut results = Results::default();
        for file in files {
            let name = file.display();
            let text =
                std::fs::read_to_string(file).with_context(|| format!("cannot read {name}"))?;
            for (line, number) in text.lines().zip(1..) {
                results
                    .add(line)
                    .with_context(|| format!("{name}:{number}: not a benchmark result"))?;
            }
        }
        Ok(results)
    }

    fn add(&mut self, line: &str) -> Option<()> {
        let entry: Value = serde_json::from_str(line).ok()?;
        let text = |key: &str| entry[key].as_str();
        if let Some(name) = text("fact") {
            self.facts.push((name.into(), text("text")?.into()));
        } else if let Some(failure) = text("failure") {
            self.failures.push(failure.into());
        } else {
            let servers = entry["servers"].as_u64()? as usize;
            self.samples.push(Sample {
                row: Row::new(text("table")?, text("label")?, servers, text("unit")?),
                column: text("column")?.into(),
                value: entry["value"].as_f64(),
            });
        }
        Some(())
    }
}

/// The median and the range of some samples.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Spread {
    pub(crate) lowest: f64,
    pub(crate) median: f64,
    pub(crate) highest: f64,
}

impl Spread {
    pub(crate) fn of(values: impl Iterator<Item = f64>) -> Option<Spread> {
        let mut values: Vec<f64> = values.collect();
        values.sort_by(f64::total_cmp);
        let last = values.len().checked_sub(1)?;
        Some(Spread {
            lowest: values[0],
            median: f64::midpoint(values[last / 2], values[last.div_ceil(2)]),
            highest: values[last],
        })
    }
}

/// Formats a number with three significant digits and thousands separators.
pub(crate) fn rounded(value: f64) -> String {
    if value.round() < 1000.0 {
        return figure(value);
    }
    let step = 10f64.powf(value.log10().floor() - 2.0);
    let mut text = figure((value / step).round() * step);
    for at in (1..text.len() - 2).rev().step_by(3) {
        text.insert(at, ',');
    }
    text
}

/// Formats a number with only its significant digits.
pub(crate) fn figure(value: f64) -> String {
    match value.abs() {
        size if size >= 100.0 => format!("{value:.0}"),
        size if size >= 10.0 => format!("{value:.1}"),
        _ => format!("{value:.2}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_can_be_read_while_the_run_continues() -> Result<()> {
        let files = [std::env::temp_dir().join(format!("zooid-results-{}", std::process::id()))];
        let recorder = Recorder::create(&files[0])?;
        let row = Row::new("writes", "set", 3, RATE);
        recorder.fact("Machine", "2 cores")?;
        recorder.sample(&row, "Zooid", 1.5)?;
        let failed = recorder.attempt::<f64>("set", Err(anyhow::anyhow!("timeout")))?;
        recorder.sample(&row, "etcd", failed)?;
        let results = Results::read(&files)?;
        recorder.append(json!({"table": 7}))?;
        let error = Results::read(&files).unwrap_err().to_string();
        std::fs::remove_file(&files[0])?;

        assert_eq!(results.facts, [("Machine".into(), "2 cores".into())]);
        assert_eq!(results.failures, ["set failed: timeout"]);
        let sample = |column: &str, value| Sample {
            row: row.clone(),
            column: column.into(),
            value,
        };
        assert_eq!(
            results.samples,
            [sample("Zooid", Some(1.5)), sample("etcd", None)]
        );
        assert!(error.ends_with(":5: not a benchmark result"), "{error}");
        Ok(())
    }
}

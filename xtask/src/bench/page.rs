//! Formats the comparison report: results and method.

use std::fmt::Write as _;
use std::path::Path;
use std::process::Command;

use anyhow::Result;

use super::JAVA_FLAGS;
use crate::{repo, zooid};

/// The paths of the full and the quick report.
const FILE: &str = "bench/RESULTS.md";
const QUICK: &str = "bench/QUICK.md";

/// One line of the table.
#[derive(Debug, Clone)]
pub(crate) struct Line {
    pub(crate) what: String,
    /// The unit suffix, `x` for ratios.
    pub(crate) unit: &'static str,
    /// One value per round.
    pub(crate) values: Vec<f64>,
    /// A description of the underlying measurements.
    pub(crate) from: String,
}

impl Line {
    pub(crate) fn new(what: impl Into<String>) -> Line {
        Line {
            what: what.into(),
            unit: "x",
            values: Vec::new(),
            from: String::new(),
        }
    }

    /// Builds a line of per-round ratios, with the underlying medians.
    pub(crate) fn ratios(mut self, pairs: &[(f64, f64)], unit: &str) -> Line {
        let ratio = |(one, other): &(f64, f64)| one / other.max(1e-9);
        self.values = pairs.iter().map(ratio).collect();
        let side = |side: fn(&(f64, f64)) -> f64| figure(median(pairs.iter().map(side).collect()));
        self.from = format!("{} to {} {unit}", side(|pair| pair.0), side(|pair| pair.1));
        self
    }

    /// Builds a line of absolute values.
    pub(crate) fn values(mut self, values: Vec<f64>, unit: &'static str) -> Line {
        self.values = values;
        self.unit = unit;
        self
    }

    pub(crate) fn from(mut self, text: impl Into<String>) -> Line {
        self.from = text.into();
        self
    }

    fn cells(&self) -> String {
        format!(
            "| {} | {} | {} |",
            self.what,
            spread(&self.values, self.unit),
            self.from
        )
    }
}

/// The report, rewritten after each benchmark group.
pub(crate) struct Page {
    head: String,
    text: String,
}

impl Page {
    pub(crate) fn new(command: &str) -> Result<Page> {
        let mut head = String::from("# Zooid compared with Apache ZooKeeper 3.9.5\n\n");
        head.push_str(
            "Both servers use the same `zoo.cfg` and disk, with fsync on. They run one at a time and share the cores\n\
             with the load generator, `zooid bench`. The echo server answers each frame with a reply of the right length,\n\
             which gives an upper bound for this machine and load generator.\n\
             `bench/NOTES.md` describes the bottlenecks.\n\n\
             Values are medians over the rounds (lowest-highest). Ratios are computed within each round, which makes them\n\
             less sensitive to machine noise than absolute values.\n\n",
        );
        writeln!(head, "{}", environment(command)?)?;
        Ok(Page {
            head,
            text: String::new(),
        })
    }

    /// Renders the results and errors collected so far.
    pub(crate) fn set(&mut self, lines: &[Line], failed: &[String]) -> Result<()> {
        self.text = self.head.clone() + &table(lines);
        for failed in failed {
            writeln!(self.text, "\n**{failed}**")?;
        }
        Ok(())
    }

    pub(crate) fn write(&self, quick: bool) -> Result<()> {
        let file = if quick { QUICK } else { FILE };
        std::fs::write(repo().join(file), &self.text)?;
        Ok(())
    }

    pub(crate) fn text(&self) -> &str {
        &self.text
    }
}

/// Lists the command, the machine and the versions of a run.
pub(crate) fn environment(command: &str) -> Result<String> {
    let mut text = format!("- made by: `{command}`, {}\n", date()?);
    writeln!(text, "- machine: {}", machine()?)?;
    writeln!(text, "- versions: {} at {}", version(&zooid())?, commit()?)?;
    let java = first_line(&said(Command::new("java").arg("-version"))?);
    let flags = JAVA_FLAGS.join(" ");
    writeln!(
        text,
        "- Apache ZooKeeper 3.9.5 on {java}, {flags}, warmed up after its start"
    )?;
    Ok(text)
}

/// The first line that a program prints for `--version`.
pub(crate) fn version(program: &Path) -> Result<String> {
    Ok(first_line(&said(Command::new(program).arg("--version"))?))
}

pub(crate) fn table(lines: &[Line]) -> String {
    let rows: String = lines.iter().map(|line| line.cells() + "\n").collect();
    format!("| what | measured | from |\n|---|---|---|\n{rows}")
}

pub(crate) fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    match values.len() {
        0 => f64::NAN,
        count if count % 2 == 0 => f64::midpoint(values[count / 2 - 1], values[count / 2]),
        count => values[count / 2],
    }
}

fn spread(values: &[f64], unit: &str) -> String {
    if values.is_empty() {
        return String::new();
    }
    let middle = figure(median(values.to_vec()));
    if values.len() < 2 {
        return format!("{middle} {unit}");
    }
    let lowest = values.iter().copied().fold(f64::INFINITY, f64::min);
    let highest = values.iter().copied().fold(f64::NEG_INFINITY, f64::max);
    format!("{middle} {unit} ({}-{})", figure(lowest), figure(highest))
}

/// Formats a number with only its significant digits.
pub(crate) fn figure(value: f64) -> String {
    match value.abs() {
        size if size >= 100.0 => format!("{value:.0}"),
        size if size >= 10.0 => format!("{value:.1}"),
        _ => format!("{value:.2}"),
    }
}

pub(crate) fn machine() -> Result<String> {
    let cpu = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = cpu
        .lines()
        .find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    let model = model.map_or("unknown processor", |(_, name)| name);
    let cores = std::thread::available_parallelism()?;
    let kernel = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let memory = std::fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let memory = memory.lines().find_map(|line| {
        let kib = line.strip_prefix("MemTotal:")?.trim().strip_suffix(" kB")?;
        kib.parse::<u64>().ok()
    });
    Ok(format!(
        "{cores} cores of {model}, {} GiB, Linux {}",
        memory.unwrap_or(0) >> 20,
        kernel.trim()
    ))
}

pub(crate) fn date() -> Result<String> {
    said(Command::new("date").args(["-u", "+%Y-%m-%d %H:%M UTC"]))
}

fn commit() -> Result<String> {
    let git = ["describe", "--always", "--dirty", "--exclude=*"];
    said(Command::new("git").args(git).current_dir(repo()))
}

fn said(command: &mut Command) -> Result<String> {
    let output = command.output()?;
    let text = [output.stdout, output.stderr].concat();
    Ok(String::from_utf8_lossy(&text).trim().to_owned())
}

fn first_line(text: &str) -> String {
    text.lines().next().unwrap_or("unknown").to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_shows_the_median_range_and_measurements() {
        let line = Line::new("get");
        let pairs = [(90.0, 10.0), (70.0, 10.0), (100.0, 10.0)];
        let cells = line.ratios(&pairs, "/s").cells();
        let wanted = "| get | 9.00 x (7.00-10.0) | 90.0 to 10.0 /s |";
        assert_eq!(cells, wanted);
        let line = Line::new("idle").values(vec![16.0], "MB");
        assert_eq!(line.cells(), "| idle | 16.0 MB |  |");
    }

    #[test]
    fn median_of_values() {
        assert_eq!(median(vec![3.0, 1.0, 2.0]), 2.0);
        assert_eq!(median(vec![4.0, 1.0, 2.0, 3.0]), 2.5);
        assert!(median(Vec::new()).is_nan());
    }
}

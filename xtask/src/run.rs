//! Runs one test part: installs its tools, runs its process and evaluates its log.

mod binaries;

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use crate::job::{self, Ended};
use crate::parts::{BUILD, Kind, Part, Stage, TEST_FEATURES, ZOOID};
use crate::summary::{self, Tally};
use crate::test::duration;
use crate::{lint, repo, target, tested, tidy, tools};

/// The number of log lines shown for a failed part.
const MAX_TAIL_LINES: usize = 50;
/// The maximum length of such a line. A full frame dump would fill the screen.
const MAX_LINE_WIDTH: usize = 300;
/// The number of failed checks listed above the log tail.
const MAX_LISTED_FAILURES: usize = 40;
/// Tags the processes of a suite, so that leaked ones can be found.
const MARK: &str = "XTASK_SUITE";
/// A script that runs its arguments, and then prints their CPU time.
const TIMED: &str = r#""$@"; status=$?; times; exit $status"#;

/// The outcome of a part, with the reason if it failed or was skipped.
pub(crate) enum State {
    Passed,
    Failed(String),
    Skipped(String),
}

/// How the parts run.
pub(crate) struct SuiteOptions {
    /// The kind of server that they run on.
    pub(crate) server: &'static str,
    /// Limits each part to its sample.
    pub(crate) is_sampled: bool,
    /// The Cargo targets of all selected parts. One Cargo run builds them, which keeps all CPUs busy.
    pub(crate) programs: BTreeSet<&'static str>,
    pub(crate) overrides: Overrides,
}

/// How a run of a part differs from that of `cargo xtask test`.
#[derive(Clone, Default)]
pub(crate) struct Overrides {
    /// Variables to set, or to remove if they have no value. They also apply to the install. A later entry wins.
    pub(crate) environment: Vec<(&'static str, Option<OsString>)>,
    /// Follow the suite's name or the part's command.
    pub(crate) arguments: Vec<String>,
    pub(crate) logs: Option<PathBuf>,
    pub(crate) timeout_s: Option<u64>,
}

impl SuiteOptions {
    fn logs(&self) -> PathBuf {
        self.overrides.logs.clone().unwrap_or_else(logs)
    }

    fn log_path(&self, name: &str) -> PathBuf {
        self.logs().join(format!("{name}.log"))
    }
}

/// Buffers the output of a part until it finishes, so that parallel parts do not interleave.
#[derive(Default)]
pub(crate) struct Output {
    pub(crate) text: String,
    /// The lines that name a failed check.
    pub(crate) failures: Vec<String>,
    /// The lines that name a skipped check.
    pub(crate) skips: Vec<String>,
    /// The CPU time of the part's processes.
    pub(crate) cpu: Duration,
}

impl Output {
    fn line(&mut self, line: &str) {
        self.text.push_str(line);
        self.text.push('\n');
    }

    fn append(&mut self, other: Output) {
        self.text.push_str(&other.text);
        self.failures.extend(other.failures);
        self.skips.extend(other.skips);
        self.cpu += other.cpu;
    }
}

/// The log directory.
pub(crate) fn logs() -> PathBuf {
    target().join("xtask")
}

/// Installs the tools of a part and runs a suite's `install` script. Returns `Passed` if the part can run. Must not be
/// called concurrently.
///
/// # Errors
/// When the install cannot be started.
pub(crate) fn prepare(part: &Part, options: &SuiteOptions, output: &mut Output) -> Result<State> {
    // Name every missing tool, because a part may need both a package and root.
    let missing: Vec<String> = part
        .tools()
        .filter_map(|tool| tools::provide(tool).err())
        .collect();
    if !missing.is_empty() {
        return Ok(State::Skipped(missing.join("; ")));
    }
    if part.has_install() {
        return install(part, options, output);
    }
    Ok(State::Passed)
}

/// Runs a part that is prepared.
///
/// # Errors
/// When it failed before it could be counted.
pub(crate) fn execute(
    part: &Part,
    options: &SuiteOptions,
    output: &mut Output,
) -> Result<(Tally, State)> {
    match &part.kind {
        Kind::Tidy => {
            let start = Instant::now();
            let report = tidy::check()?;
            // It has no process to measure, but it keeps one thread busy.
            output.cpu += start.elapsed();
            let state = match report.problems.as_slice() {
                [] => State::Passed,
                problems => State::Failed(problems.join("\n       ")),
            };
            Ok((report.tally, state))
        }
        Kind::Command(words) => {
            let mut command = command(options, words);
            command.args(&options.overrides.arguments);
            finish(part, options, part.name, command, uncounted, output)
        }
        Kind::Checks(words) => {
            let mut command = command(options, words);
            command.args(&options.overrides.arguments);
            finish(part, options, part.name, command, summary::of_suite, output)
        }
        Kind::Lint(language) => {
            let command = command(options, &lint::command(*language)?);
            finish(part, options, part.name, command, uncounted, output)
        }
        Kind::Build => {
            let mut command = cargo(options, &["build", TEST_FEATURES]);
            command.args(&options.programs);
            command.args(options.programs.is_empty().then_some(ZOOID));
            finish(part, options, part.name, command, uncounted, output)
        }
        Kind::Tests { packages, doctests } => {
            binaries::run(part, options, packages, *doctests, output)
        }
        Kind::Test(name) => {
            let mut command = cargo(options, &["test", "--lib"]);
            command.args(["--", "--exact", "--nocapture", name]);
            // Cargo succeeds if no test has that name.
            let count =
                |log: &str| summary::of_cargo_test(log).filter(|it| *it != Tally::default());
            finish(part, options, part.name, command, count, output)
        }
        Kind::Warnings(words) => {
            let command = cargo(options, words);
            finish(
                part,
                options,
                part.name,
                command,
                summary::of_warnings,
                output,
            )
        }
        Kind::Install => Ok((Tally::default(), State::Passed)),
        Kind::Suite => suite(part, options, output),
    }
}

fn install(part: &Part, options: &SuiteOptions, output: &mut Output) -> Result<State> {
    let mut command = interop(part, options, &["./run", "--install"]);
    if std::env::var_os("JAVA_TOOL_OPTIONS").is_none() {
        // Maven and javac run for seconds, so optimising compilation would cost more than it saves.
        command.env("JAVA_TOOL_OPTIONS", "-XX:TieredStopAtLevel=1");
    }
    let log = format!("{}-install", part.name);
    Ok(
        match finish(part, options, &log, command, uncounted, output)?.1 {
            State::Failed(why) => State::Failed(format!("its install {why}")),
            state => state,
        },
    )
}

fn suite(part: &Part, options: &SuiteOptions, output: &mut Output) -> Result<(Tally, State)> {
    let mark = format!("{}.{}", part.name, std::process::id());
    let words: &[&str] = match part.stage {
        // Unlike a nice process, an idle one yields its CPU as soon as a server wakes up.
        Stage::Background if tools::is_there("chrt") => &["chrt", "--idle", "0", "./run"],
        Stage::Background => &["nice", "-n", "19", "./run"],
        _ => &["./run"],
    };
    let mut command = interop(part, options, words);
    command.args(&options.overrides.arguments);
    command.env(MARK, &mark);
    command.env("INTEROP_INSTALLED", part.name.replace('-', "_"));
    let outcome = finish(part, options, part.name, command, summary::of_suite, output);
    for process in job::end_marked(MARK, &mark) {
        output.line(&format!(
            "       {} leaked a process, which was killed: {process}",
            part.name
        ));
    }
    outcome
}

fn uncounted(_log: &str) -> Option<Tally> {
    Some(Tally::default())
}

/// Builds a command with the environment that all parts share.
fn command(options: &SuiteOptions, words: &[impl AsRef<OsStr>]) -> Command {
    let mut command = Command::new("sh");
    command
        .args(["-c", TIMED, "sh"])
        .args(words)
        .current_dir(repo())
        .env("PATH", tools::path())
        .env("RUSTC_WORKSPACE_WRAPPER", repo().join("xtask/compile.sh"))
        .env_remove("INTEROP_SAMPLE")
        .envs(options.is_sampled.then_some(("INTEROP_SAMPLE", "1")));
    if std::env::var_os("CC").is_none() {
        command.env("CC", repo().join("xtask/cc.sh"));
    }
    command
}

/// Builds the cargo command for the build that all tests share.
fn cargo(options: &SuiteOptions, words: &[&str]) -> Command {
    command(options, &[&["cargo"], words, &BUILD].concat())
}

/// Builds the command that installs or runs a suite. `words` precede the suite's name.
fn interop(part: &Part, options: &SuiteOptions, words: &[&str]) -> Command {
    let mut command = command(options, words);
    command
        .arg(part.name)
        .args(options.is_sampled.then_some("--sample"))
        .current_dir(repo().join("interop"))
        .env("SERVER", options.server)
        .env("ZOOID", tested())
        .env("INTEROP_OUT", target().join("interop"));
    command
}

/// Runs a command with its output in the named log, and evaluates the exit status and the log.
fn finish(
    part: &Part,
    options: &SuiteOptions,
    log_name: &str,
    mut command: Command,
    count: impl Fn(&str) -> Option<Tally>,
    output: &mut Output,
) -> Result<(Tally, State)> {
    for (name, value) in &options.overrides.environment {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    let timeout_s = options.overrides.timeout_s.unwrap_or(part.timeout_s());
    let path = options.log_path(log_name);
    let log = File::create(&path).with_context(|| format!("cannot write {}", path.display()))?;
    let read = || String::from_utf8_lossy(&fs::read(&path).unwrap_or_default()).into_owned();
    let ended = job::run(command, &log, Duration::from_secs(timeout_s), |elapsed| {
        let text = read();
        let last: String = text
            .lines()
            .next_back()
            .unwrap_or_default()
            .chars()
            .take(80)
            .collect();
        println!("       {}: {} ... {last}", part.name, duration(elapsed));
    })
    .with_context(|| format!("cannot start {log_name}"))?;

    let text = read();
    output.cpu += summary::cpu_time(&text).unwrap_or_default();
    let tally = count(&text);
    let why = match (ended, tally) {
        (Ended::TimedOut, _) => Some(format!("timed out after {} min", timeout_s / 60)),
        (Ended::With(status), _) if !status.success() => Some(format!("ended with {status}")),
        (Ended::With(_), None) => Some("printed no summary line".to_string()),
        (Ended::With(_), Some(tally)) if tally.failed > 0 => Some("has failures".to_string()),
        (Ended::With(_), Some(_)) => None,
    };
    let tally = tally.unwrap_or_default();
    for skip in summary::skips(&text) {
        output.line(&format!("       {skip}"));
        output.skips.push(skip.to_owned());
    }
    Ok(match why {
        None => (tally, State::Passed),
        Some(why) => {
            show(&text, output);
            (
                tally,
                State::Failed(format!("{why} (log: {})", path.display())),
            )
        }
    })
}

fn show(log: &str, output: &mut Output) {
    for line in summary::failures(log).take(MAX_LISTED_FAILURES) {
        output.line(&format!("     ! {}", cut(line)));
        output.failures.push(cut(line));
    }
    // The tail of a `cargo test` log shows unrelated tests.
    let mut lines = summary::panics(log);
    if lines.is_empty() {
        lines = log.lines().collect();
        lines.drain(..lines.len().saturating_sub(MAX_TAIL_LINES));
    }
    for line in lines.into_iter().take(MAX_TAIL_LINES) {
        output.line(&format!("     | {}", cut(line)));
    }
}

fn cut(line: &str) -> String {
    line.chars().take(MAX_LINE_WIDTH).collect()
}

//! Runs one test part: installs its tools, runs its process and evaluates its log.

mod binaries;
mod sample;

use std::ffi::OsStr;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::job::{self, Ended};
use crate::parts::{BUILD, Kind, Part, Schedule};
use crate::summary::{self, Tally};
use crate::test::duration;
use crate::{repo, target, tested, tidy, tools};

/// The number of log lines shown for a failed part.
const MAX_TAIL_LINES: usize = 50;
/// The maximum length of such a line. A full frame dump would fill the screen.
const MAX_LINE_WIDTH: usize = 300;
/// The number of failed checks listed above the log tail.
const MAX_LISTED_FAILURES: usize = 40;
/// Tags the processes of a suite, so that leaked ones can be found.
const MARK: &str = "XTASK_SUITE";

/// The outcome of a part, with the reason if it failed or was skipped.
pub(crate) enum State {
    Passed,
    Failed(String),
    Skipped(String),
}

/// How the suites run.
#[derive(Clone, Copy)]
pub(crate) struct SuiteOptions {
    /// The kind of server that they run on.
    pub(crate) server: &'static str,
    /// Limits the longest suites to their sample.
    pub(crate) is_sampled: bool,
}

/// Buffers the output of a part until it finishes, so that parallel parts do not interleave.
#[derive(Default)]
pub(crate) struct Output {
    pub(crate) text: String,
    /// The lines that name a failed check.
    pub(crate) failures: Vec<String>,
    /// The lines that name a skipped check.
    pub(crate) skips: Vec<String>,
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
    }
}

/// The log directory.
pub(crate) fn logs() -> PathBuf {
    target().join("xtask")
}

fn log_path(name: &str) -> PathBuf {
    logs().join(format!("{name}.log"))
}

/// Installs the tools of a part and runs a suite's `install` script. Returns `Passed` if the part can run. Must not be
/// called concurrently.
///
/// # Errors
/// When the install cannot be started.
pub(crate) fn prepare(part: &Part, output: &mut Output) -> Result<State> {
    // Name every missing tool, because a part may need both a package and root.
    let missing: Vec<String> = (part.tools.iter())
        .filter_map(|tool| tools::provide(tool).err())
        .collect();
    if !missing.is_empty() {
        return Ok(State::Skipped(missing.join("; ")));
    }
    if let Kind::Suite { .. } = part.kind {
        return Ok(install(part, output)?.1);
    }
    Ok(State::Passed)
}

/// Runs a part that is prepared.
///
/// # Errors
/// When it failed before it could be counted.
pub(crate) fn execute(
    part: &Part,
    options: SuiteOptions,
    output: &mut Output,
) -> Result<(Tally, State)> {
    match &part.kind {
        Kind::Tidy => {
            let report = tidy::check()?;
            let state = match report.problems.as_slice() {
                [] => State::Passed,
                problems => State::Failed(problems.join("\n       ")),
            };
            Ok((report.tally, state))
        }
        Kind::Command(words) => finish(part, part.name, program(part, words), uncounted, output),
        Kind::Checks(words) => finish(
            part,
            part.name,
            program(part, words),
            summary::of_suite,
            output,
        ),
        Kind::Build(words) => finish(part, part.name, cargo(part, words), uncounted, output),
        Kind::CargoTest(words) => {
            let command = cargo(part, words);
            finish(part, part.name, command, summary::of_cargo_test, output)
        }
        Kind::TestBinaries(words) => binaries::run(part, words, output),
        Kind::Warnings(words) => {
            let command = cargo(part, words);
            finish(part, part.name, command, summary::of_warnings, output)
        }
        Kind::Install => install(part, output),
        Kind::Suite { .. } => suite(part, options, output),
    }
}

/// Runs a suite's `install` script silently.
pub(crate) fn download(part: &Part) {
    if let Ok(log) = File::create(log_path(&format!("{}-download", part.name))) {
        let limit = Duration::from_secs(part.timeout_s);
        let _ = job::run(interop(part, &["--install"]), &log, limit, |_| ());
    }
}

fn install(part: &Part, output: &mut Output) -> Result<(Tally, State)> {
    let (tally, state) = finish(
        part,
        &format!("{}-install", part.name),
        interop(part, &["--install"]),
        uncounted,
        output,
    )?;
    Ok(match state {
        State::Failed(why) => (tally, State::Failed(format!("its install {why}"))),
        state => (tally, state),
    })
}

fn suite(part: &Part, options: SuiteOptions, output: &mut Output) -> Result<(Tally, State)> {
    let mark = format!("{}.{}", part.name, std::process::id());
    let mut command = interop(part, &[]);
    command.env("SERVER", options.server).env(MARK, &mark);
    for (variable, value) in sample::variables(part.name) {
        if options.is_sampled && std::env::var_os(variable).is_none() {
            output.line(&format!(
                "       {}: sampled with {variable}={value}",
                part.name
            ));
            command.env(variable, value);
        }
    }
    command.env("INTEROP_INSTALLED", part.name.replace('-', "_"));
    let outcome = finish(part, part.name, command, summary::of_suite, output);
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

/// Builds the command of a part. A background part runs at the lowest CPU priority.
fn command(part: &Part, program: impl AsRef<OsStr>) -> Command {
    let mut command = match part.schedule {
        Schedule::Background => {
            let mut nice = Command::new("nice");
            nice.args(["-n", "19"]).arg(program);
            nice
        }
        _ => Command::new(program),
    };
    command.env("RUSTC_WORKSPACE_WRAPPER", repo().join("xtask/compile.sh"));
    if std::env::var_os("CC").is_none() {
        // The cc crate prefers `HOST_CC`, so other crates do not use the wrapper.
        command.env("CC", repo().join("xtask/cc.sh"));
        command.env("HOST_CC", "cc");
    }
    command
}

fn program(part: &Part, words: &[&str]) -> Command {
    let mut command = command(part, words[0]);
    command
        .args(&words[1..])
        .current_dir(repo())
        .env("PATH", tools::path());
    command
}

/// Builds the cargo command for the build that all tests share.
fn cargo(part: &Part, words: &[&str]) -> Command {
    let mut command = program(part, &["cargo"]);
    command.args(words).args(BUILD);
    command
}

/// Builds the command that installs or runs a suite.
fn interop(part: &Part, options: &[&str]) -> Command {
    let dir = repo().join("interop");
    let mut command = command(part, dir.join("run"));
    command
        .args(options)
        .arg(part.name)
        .current_dir(dir)
        .env("PATH", tools::path())
        .env("ZOOID", tested())
        .env("INTEROP_OUT", target().join("interop"));
    if std::env::var_os("MAVEN_OPTS").is_none() {
        // Maven only downloads libraries, so optimising compilation would cost more than it saves.
        command.env("MAVEN_OPTS", "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC");
    }
    command
}

/// Runs a command with its output in the named log, and evaluates the exit status and the log.
fn finish(
    part: &Part,
    log_name: &str,
    command: Command,
    count: impl Fn(&str) -> Option<Tally>,
    output: &mut Output,
) -> Result<(Tally, State)> {
    let path = log_path(log_name);
    let log = File::create(&path).with_context(|| format!("cannot write {}", path.display()))?;
    let read = || String::from_utf8_lossy(&fs::read(&path).unwrap_or_default()).into_owned();
    let name = command.get_program().to_string_lossy().into_owned();
    let ended = job::run(
        command,
        &log,
        Duration::from_secs(part.timeout_s),
        |elapsed| {
            let text = read();
            let last: String = text
                .lines()
                .next_back()
                .unwrap_or_default()
                .chars()
                .take(80)
                .collect();
            println!("       {}: {} ... {last}", part.name, duration(elapsed));
        },
    )
    .with_context(|| format!("cannot start {name}"))?;

    let text = read();
    let tally = count(&text);
    let why = match (ended, tally) {
        (Ended::TimedOut, _) => Some(format!("timed out after {} min", part.timeout_s / 60)),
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

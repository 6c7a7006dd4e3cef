//! Formats the progress and the results that several link commands share.

use std::io::{IsTerminal as _, Write as _};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use jiff::Timestamp;
use tokio::time::sleep;
use zooid_link::verify::Report;
use zooid_link::{CleanupReport, Progress};

use crate::terminal::output::print_error;
use crate::terminal::text::shown;

/// The number of differences that are listed without `--all`.
pub(super) const MAX_LISTED: usize = 50;
/// The progress line appears on a terminal after this delay, and is redrawn at this interval.
const PROGRESS_DELAY: Duration = Duration::from_secs(2);
const REDRAW_INTERVAL: Duration = Duration::from_millis(200);

/// Writes progress to standard error. A task redraws the line, so that it also moves during a wait.
pub(super) struct ProgressPrinter(Arc<Mutex<ProgressLine>>);

struct ProgressLine {
    /// `None` once the command has finished.
    activity: Option<String>,
    is_drawn: bool,
}

impl ProgressPrinter {
    pub(super) fn new() -> ProgressPrinter {
        let line = Arc::new(Mutex::new(ProgressLine {
            activity: Some("waiting for the servers".to_owned()),
            is_drawn: false,
        }));
        if std::io::stderr().is_terminal() {
            tokio::spawn(redraw(ProgressPrinter(line.clone()), Instant::now()));
        }
        ProgressPrinter(line)
    }

    pub(super) fn print(&self, progress: Progress) {
        let count = |side, count| self.line().activity = Some(format!("read {count} {side} nodes"));
        let message = match progress {
            Progress::SourceNodes(nodes) => return count("source", nodes),
            Progress::TargetNodes(nodes) => return count("target", nodes),
            Progress::SourceUnreachable(reason) => &format!("{}; retrying", shown(&reason)),
            Progress::LinkNotRunning => "the link is not running, so the target may be out of date",
            Progress::Comparing => "comparing both trees",
            Progress::Fencing => "fencing writes to the source",
            Progress::CatchingUp => "waiting for the last changes",
            Progress::Ending => "ending the link",
            Progress::RollingBack => "removing the source's fence",
        };
        let mut line = self.line();
        line.reset(Some("waiting for the servers".to_owned()));
        print_error(&format!("zooid: {message}"));
    }

    fn line(&self) -> MutexGuard<'_, ProgressLine> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for ProgressPrinter {
    fn drop(&mut self) {
        self.line().reset(None);
    }
}

impl ProgressLine {
    fn reset(&mut self, activity: Option<String>) {
        self.activity = activity;
        if std::mem::take(&mut self.is_drawn) {
            let _ = write!(std::io::stderr(), "\r\x1b[K");
        }
    }
}

async fn redraw(printer: ProgressPrinter, start: Instant) {
    sleep(PROGRESS_DELAY).await;
    loop {
        {
            let mut line = printer.line();
            let Some(activity) = &line.activity else {
                return;
            };
            let seconds = start.elapsed().as_secs();
            let _ = write!(std::io::stderr(), "\r\x1b[K{seconds} s: {activity}");
            line.is_drawn = true;
        }
        sleep(REDRAW_INTERVAL).await;
    }
}

/// Lists up to `limit` findings, followed by the verdict.
pub(super) fn report(report: &Report, limit: usize) -> String {
    let absent = report.missing_subtrees.iter().map(|path| ("absent", path));
    let unreadable = report.unreadable.iter().map(|path| ("unreadable", path));
    let differences = report
        .differences
        .iter()
        .map(|it| (it.what.word(), &it.path));
    let mut findings = absent.chain(unreadable).chain(differences);
    let listed = findings.by_ref().take(limit);
    let mut lines: Vec<String> = listed
        .map(|(word, path)| format!("{word:8} {}", shown(path)))
        .collect();
    if let more @ 1.. = findings.count() {
        lines.push(format!("and {more} more"));
    }
    if report.is_equal() {
        lines.push(format!("equal: {} nodes", report.nodes));
    }
    if let count @ 1.. = report.differences.len() {
        lines.push(format!("{count} of {} nodes differ", report.nodes));
    }
    if let count @ 1.. = report.unreadable.len() {
        lines.push(format!(
            "not verified: this user may not read {count} of the source's subtrees; pass --from-user super here and to the link"
        ));
    }
    if !report.missing_subtrees.is_empty() {
        lines.push(
            "not verified: a subtree of the link does not exist in the source; check its --map"
                .to_owned(),
        );
    }
    if let count @ 1.. = report.unsettled {
        lines.push(format!(
            "{count} nodes kept changing and could not be compared"
        ));
    }
    lines.join("\n") + "\n"
}

pub(super) fn warn_about(cleanup: &CleanupReport) {
    for failure in &cleanup.counters {
        print_error(&format!("zooid: warning: {}", shown(&failure.to_string())));
    }
    for (path, error) in &cleanup.ephemerals {
        print_error(&format!(
            "zooid: warning: delete {} in the target, which is the copy of an ephemeral node: {}",
            shown(path),
            shown(&error.to_string())
        ));
    }
}

pub(super) fn timestamp(unix_ms: i64) -> String {
    Timestamp::from_millisecond(unix_ms)
        .map_or_else(|_| unix_ms.to_string(), |time| time.to_string())
}

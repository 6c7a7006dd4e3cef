//! A progress bar on the last line of the terminal.

use std::io::{self, IsTerminal as _, Write as _};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use zooid_client::Client;

use crate::terminal::text;

/// Work that finishes within this time shows no bar.
const INITIAL_DELAY: Duration = Duration::from_millis(500);
const REDRAW_INTERVAL: Duration = Duration::from_millis(200);
const BAR_WIDTH: usize = 24;
const DEFAULT_COLUMNS: usize = 80;

/// Whether the last line of the terminal holds a bar.
static VISIBLE: AtomicBool = AtomicBool::new(false);

/// Erases the bar. Call this before writing other text.
pub(crate) fn clear() {
    if VISIBLE.swap(false, Ordering::Relaxed) {
        let _ = write!(io::stderr(), "\r\x1b[K");
    }
}

/// Counts processed nodes, and draws the bar if standard error is a terminal.
pub(crate) struct ProgressBar {
    total: Option<u64>,
    done: u64,
    started: Instant,
    next_redraw: Instant,
    enabled: bool,
}

impl ProgressBar {
    /// Starts work of unknown size.
    pub(crate) fn start() -> ProgressBar {
        let started = Instant::now();
        ProgressBar {
            total: None,
            done: 0,
            started,
            next_redraw: started + INITIAL_DELAY,
            enabled: io::stderr().is_terminal()
                && std::env::var("TERM").is_ok_and(|term| term != "dumb"),
        }
    }

    /// Starts work on each node of a subtree.
    pub(crate) async fn for_subtree(client: &Client, root: &str) -> ProgressBar {
        let mut progress = ProgressBar::start();
        // Servers before 3.6 cannot count descendants.
        if progress.enabled
            && let Ok(descendants) = client.all_children_number(root).await
        {
            progress.total = u64::try_from(descendants).ok().map(|count| count + 1);
        }
        progress
    }

    /// Shows a line of text, unless the last one is too recent.
    pub(crate) fn show(&mut self, line: impl FnOnce(&ProgressBar) -> String) {
        let now = Instant::now();
        if self.enabled && now >= self.next_redraw {
            self.next_redraw = now + REDRAW_INTERVAL;
            VISIBLE.store(true, Ordering::Relaxed);
            let _ = write!(io::stderr(), "\r{}\x1b[K", line(self));
        }
    }
}

/// Runs blocking work, and shows its duration and the bytes that it moves to or from a backup.
pub(crate) fn during<T>(activity: &str, work: impl FnOnce() -> T) -> T {
    let mut progress = ProgressBar::start();
    zooid_ops::progress::report_during(work, |elapsed, bytes| {
        let bytes = (bytes > 0).then(|| format!(", {}", text::bytes(bytes)));
        let (seconds, bytes) = (elapsed.as_secs(), bytes.unwrap_or_default());
        progress.show(|_| format!("{activity}: {seconds} s{bytes}"));
    })
}

impl zooid_subtree::ProgressListener for ProgressBar {
    fn progress(&mut self, nodes: u64) {
        self.done += nodes;
        self.show(|it| bar(it.done, it.total, it.started.elapsed(), columns()));
    }
}

impl Drop for ProgressBar {
    fn drop(&mut self) {
        clear();
    }
}

fn bar(done: u64, total: Option<u64>, elapsed: Duration, columns: usize) -> String {
    let rate = done as f64 / elapsed.as_secs_f64().max(0.001);
    let mut line = match total {
        None => done.to_string(),
        Some(total) => {
            // Other clients may have added nodes.
            let total = total.max(done).max(1);
            let filled = "#".repeat((BAR_WIDTH as u64 * done / total) as usize);
            let seconds = ((total - done) as f64 / rate.max(0.001)).ceil();
            format!("[{filled:.<BAR_WIDTH$}] {done} of {total}, {seconds} s left")
        }
    };
    line += &format!(", {}/s", text::count(rate));
    // Writing to the last column would wrap.
    line.truncate(columns.saturating_sub(1));
    line
}

/// Returns the width of the terminal.
pub(crate) fn columns() -> usize {
    match rustix::termios::tcgetwinsize(io::stderr()) {
        Ok(size) if size.ws_col > 0 => size.ws_col.into(),
        _ => DEFAULT_COLUMNS,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bar_fits_the_terminal() {
        let second = Duration::from_secs(1);
        assert_eq!(
            bar(500, Some(1000), second, 80),
            "[############............] 500 of 1000, 1 s left, 500/s"
        );
        assert_eq!(bar(7, None, second, 80), "7, 7/s");
        assert_eq!(bar(1001, Some(1000), second, 10), "[########");
    }
}

//! Writes results and watch events to standard output, and problems to standard error.

use std::borrow::Cow;
use std::io::{self, BufWriter, IsTerminal as _, Stdout, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use serde::Serialize;
use zooid_client::{Stat, WatchedEvent};
use zooid_subtree::display::{self, json_line};
use zooid_subtree::{Problem, ProgressListener, ProgressTracker};

use super::render;
use super::reply::{NodeReply, Reply};
use crate::terminal::output::print_error;
use crate::terminal::progress::{self, ProgressBar};

const BUFFER_BYTES: usize = 64 << 10;
/// The number of problems that one command prints.
const MAX_PRINTED_PROBLEMS: u64 = 20;

/// Standard output. A terminal gets escaped text immediately, and a pipe gets the raw bytes.
pub(super) struct Output {
    stdout: BufWriter<Stdout>,
    is_terminal: bool,
    /// Whether the running command prints JSON.
    pub(super) is_json: bool,
}

impl Output {
    pub(super) fn new() -> Output {
        Output {
            stdout: BufWriter::with_capacity(BUFFER_BYTES, io::stdout()),
            is_terminal: io::stdout().is_terminal(),
            is_json: false,
        }
    }

    pub(super) fn text(&mut self, text: &str) -> io::Result<()> {
        self.write_all(text.as_bytes())
    }

    pub(super) fn json(&mut self, reply: &impl Serialize) -> io::Result<()> {
        self.text(&(json_line(reply) + "\n"))
    }

    /// Prints `reply` with `--json`, and `text` otherwise.
    pub(super) fn reply(&mut self, reply: &impl Serialize, text: &str) -> io::Result<()> {
        match self.is_json {
            true => self.json(reply),
            false => self.text(text),
        }
    }

    pub(super) fn path(&mut self, path: &str) -> io::Result<()> {
        self.reply(&Reply::Path { path }, &format!("{}\n", self.escape(path)))
    }

    /// Prints a `Stat`: always with `--json`, and as text only if it is `requested`.
    pub(super) fn stat(&mut self, path: &str, stat: &Stat, requested: bool) -> io::Result<()> {
        match self.is_json {
            true => self.json(&NodeReply::new(path, Some(stat))),
            false => self.stat_text(requested.then_some(stat)),
        }
    }

    pub(super) fn stat_text(&mut self, stat: Option<&Stat>) -> io::Result<()> {
        stat.map_or(Ok(()), |stat| self.text(&display::stat(stat)))
    }

    /// Prints stored bytes, which may span several lines, and a newline.
    pub(super) fn data(&mut self, data: &[u8]) -> io::Result<()> {
        self.bytes(data)?;
        self.text("\n")
    }

    /// Prints stored bytes, unchanged unless the output is a terminal.
    pub(super) fn bytes(&mut self, data: &[u8]) -> io::Result<()> {
        match self.is_terminal {
            true => self.text(&render::escape_if(true, &String::from_utf8_lossy(data))),
            false => self.write_all(data),
        }
    }

    pub(super) fn lines(&mut self, names: &[String]) -> io::Result<()> {
        names
            .iter()
            .try_for_each(|name| self.text(&format!("{}\n", self.escape(name))))
    }

    /// Formats names as the items of a list, without its brackets.
    pub(super) fn join(&self, names: &[String]) -> String {
        match self.is_json {
            true => names.iter().map(json_line).collect::<Vec<_>>().join(","),
            false => self.escape(&names.join(", ")).into_owned(),
        }
    }

    /// Escapes one line of stored text if the output is a terminal.
    pub(super) fn escape<'a>(&self, text: &'a str) -> Cow<'a, str> {
        match self.is_terminal {
            true => crate::terminal::text::shown(text).into(),
            false => text.into(),
        }
    }
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if !self.is_terminal {
            return self.stdout.write(bytes);
        }
        progress::clear();
        self.stdout.get_mut().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stdout.flush()
    }
}

/// Prints watch events from background tasks.
#[derive(Clone)]
pub(super) struct EventPrinter {
    /// The prompt replaces this, to keep the line that is being edited intact.
    pub(super) print: Arc<dyn Fn(&str) + Send + Sync>,
    /// Set by `printwatches`.
    pub(super) enabled: Arc<AtomicBool>,
    is_json: bool,
}

impl EventPrinter {
    pub(super) fn new(is_json: bool) -> EventPrinter {
        EventPrinter {
            print: Arc::new(|text| _ = io::stdout().write_all(text.as_bytes())),
            enabled: Arc::new(AtomicBool::new(true)),
            is_json,
        }
    }

    pub(super) fn event(&self, event: &WatchedEvent) {
        match self.is_json {
            true => self.write(&(json_line(&Reply::from(event)) + "\n")),
            false => self.notice(&render::event(event)),
        }
    }

    pub(super) fn notice(&self, line: &str) {
        let line = render::escape_if(io::stdout().is_terminal(), line);
        self.write(&format!("\nWATCHER::\n\n{line}\n"));
    }

    fn write(&self, text: &str) {
        if self.enabled.load(Ordering::Relaxed) {
            (self.print)(text);
        }
    }
}

/// Prints a line to standard error, in place of the progress bar.
pub(super) fn print_notice(text: &str) {
    progress::clear();
    print_error(text);
}

/// Returns a tracker that advances the progress bar and prints the first problems.
pub(super) fn tracker(progress: ProgressBar) -> ProgressTracker {
    ProgressTracker::new(Reporter {
        progress,
        problems: 0,
    })
}

struct Reporter {
    progress: ProgressBar,
    problems: u64,
}

impl ProgressListener for Reporter {
    fn progress(&mut self, nodes: u64) {
        self.progress.progress(nodes);
    }

    fn problem(&mut self, problem: &Problem) {
        if self.problems < MAX_PRINTED_PROBLEMS {
            print_notice(&render::problem(problem));
        } else if self.problems == MAX_PRINTED_PROBLEMS {
            print_notice("... and more");
        }
        self.problems += 1;
    }
}

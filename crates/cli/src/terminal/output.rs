//! Writes to standard output and standard error. A closed pipe, a full disk or a stalled log daemon never stops a
//! server, and never fails a command whose work is done.

use std::io::{self, Write};
use std::io::{BufWriter, StdoutLock};
use std::process::ExitCode;
use std::time::{Duration, Instant};
use zooid_model::terminal::escape_json;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::retry_on_intr;
use serde::Serialize;
use zooid_ops::platform::{self, PIPE_BUF};

use crate::terminal::advice;

/// How long a log line waits for a slow reader before it is dropped.
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);

/// After a timeout, lines are written without waiting for this long. The whole server blocks during a wait, and a reader
/// that drains slowly would otherwise cost [`WRITE_TIMEOUT`] per line.
const NONBLOCKING_INTERVAL: Duration = Duration::from_secs(10);

/// Writes text or JSON to the standard output, with terminal controls escaped.
///
/// # Errors
/// The text is incomplete, because of a full disk for example. That a reader closed the pipe, as
/// `head` does, is not an error.
pub(crate) fn print(text: &str) -> io::Result<()> {
    let mut stdout = io::stdout().lock();
    let written = stdout
        .write_all(escape_json(text).as_bytes())
        .and_then(|()| stdout.flush());
    match written {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            let text = format!("cannot write the output: {error}");
            Err(io::Error::new(error.kind(), text))
        }
        _ => Ok(()),
    }
}

/// Prints one indented JSON document.
pub(crate) fn print_json(value: &impl Serialize) -> io::Result<()> {
    print(&(serde_json::to_string_pretty(value)? + "\n"))
}

/// Prints a report and returns `code`, or reports why it could not be printed.
pub(crate) fn printed(report: &str, code: ExitCode) -> ExitCode {
    exit_code(print(report).map(|()| code).map_err(Into::into))
}

/// Returns a command's exit code, after reporting its error if it failed.
pub(crate) fn exit_code(result: anyhow::Result<ExitCode>) -> ExitCode {
    result.unwrap_or_else(|error| {
        print_error(&format!("zooid: {error:#}{}", advice::for_error(&error)));
        ExitCode::FAILURE
    })
}

/// Returns whether standard error is connected to journald, which reads each line's priority from its prefix.
pub(crate) fn is_journal() -> bool {
    std::env::var("JOURNAL_STREAM").is_ok_and(|stream| platform::is_journal_stream(&stream))
}

/// Writes a line to standard error, ignoring failures.
pub(crate) fn print_error(text: &str) {
    let _ = writeln!(io::stderr(), "{text}");
}

/// The server's log writer. It drops lines that standard error does not accept, and reports their number later.
#[derive(Default)]
pub(crate) struct LossyLogWriter {
    lost: u64,
    /// Until this time, a line that would block is dropped.
    nonblocking_until: Option<Instant>,
}

impl LossyLogWriter {
    /// Writes a fatal error, without a timestamp or level.
    pub(crate) fn write_fatal(text: &str) {
        let priority = if is_journal() { "<3>" } else { "" };
        let _ = LossyLogWriter::default().write(format!("{priority}zooid: {text}\n").as_bytes());
    }

    /// Writes a line with `put`, which receives the timeout.
    fn line(
        &mut self,
        line: &[u8],
        now: Instant,
        mut put: impl FnMut(&[u8], Duration) -> io::Result<()>,
    ) {
        if self.lost > 0 {
            let note = format!("\nzooid: {} log lines were dropped here\n", self.lost);
            if put(note.as_bytes(), Duration::ZERO).is_err() {
                self.lost += 1;
                return;
            }
            self.lost = 0;
        }
        let is_nonblocking = self.nonblocking_until.is_some_and(|until| now < until);
        let timeout = if is_nonblocking {
            Duration::ZERO
        } else {
            WRITE_TIMEOUT
        };
        if put(line, timeout).is_err() {
            self.lost = 1;
            if !is_nonblocking {
                self.nonblocking_until = Some(now + timeout + NONBLOCKING_INTERVAL);
            }
        }
    }
}

impl Write for LossyLogWriter {
    /// Takes a whole line, and never fails.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.line(line, Instant::now(), put);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn put(line: &[u8], timeout: Duration) -> io::Result<()> {
    let mut stderr = io::stderr().lock();
    let deadline = Instant::now() + timeout;
    for chunk in line.chunks(PIPE_BUF) {
        let left = deadline.saturating_duration_since(Instant::now());
        let left = Timespec::try_from(left).expect("a second fits");
        let mut ready = [PollFd::new(&stderr, PollFlags::OUT)];
        if retry_on_intr(|| poll(&mut ready, Some(&left)))? == 0 {
            return Err(io::ErrorKind::TimedOut.into());
        }
        stderr.write_all(chunk)?;
    }
    Ok(())
}

/// Buffered standard output, for long reports.
pub(crate) fn stdout() -> BufWriter<StdoutLock<'static>> {
    BufWriter::with_capacity(64 << 10, io::stdout().lock())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_that_drains_slowly_is_waited_for_once_in_a_while() {
        let start = Instant::now();
        let mut log = LossyLogWriter::default();
        let mut waited = Vec::new();
        let mut notes = Vec::new();
        // Each line finds a full pipe, and each note of lost ones finds room.
        for second in 0..25 {
            let now = start + Duration::from_secs(second);
            log.line(b"line\n", now, |text, timeout| {
                if text != b"line\n" {
                    notes.push(String::from_utf8_lossy(text).into_owned());
                    return Ok(());
                }
                if timeout > Duration::ZERO {
                    waited.push(second);
                }
                Err(io::ErrorKind::TimedOut.into())
            });
        }
        assert_eq!(waited, [0, 11, 22]);
        assert_eq!(notes.len(), 24);
        assert!(notes.iter().all(|note| note.contains(" 1 log lines")));
    }
}

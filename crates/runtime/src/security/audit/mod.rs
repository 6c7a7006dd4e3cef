//! Writes the audit log: who changed what, from where and with which result. The core formats lines
//! into a bounded buffer, which is cheaper than retaining the data for another thread. A dedicated
//! thread writes them in batches.

mod file;
mod formatter;

use crate::platform::clock;
use crate::state::error::StartError;
use file::{AuditFile, RotationPolicy};
use formatter::{AuditFormatter, AuditLineFormat, ERROR};
use parking_lot::{Condvar, Mutex};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;
use zooid_config::{AuditConfig, Config, builtin_property};
use zooid_node::audit::{AuditEntry, Auditor, Operation, Outcome};

/// The buffer limit in bytes. Beyond it, lines are dropped or writes are rejected.
const WAITING_BYTES: usize = 16 << 20;

/// The hard limit when writes are rejected. Requests in flight and ending sessions still add lines,
/// which are dropped only beyond this.
const MAX_WAITING_BYTES: usize = 4 * WAITING_BYTES;

/// How long lines accumulate after a write. Each write costs a system call, and waking the thread
/// costs another.
const BATCH_INTERVAL: Duration = Duration::from_millis(20);

/// The size of one write, extended to the end of a line. Rotation happens only between writes.
const WRITE_BYTES: usize = 1 << 20;

/// The buffer capacity retained between batches.
const RETAINED_BUFFER_BYTES: usize = 2 << 20;

/// The retry interval after a failed write.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// How long shutdown waits for the last lines.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// The audit log of a server.
pub struct AuditLog {
    queue: Arc<Queue>,
    /// Disconnects when the writer thread exits.
    ended: Mutex<Receiver<()>>,
    has_started: AtomicBool,
}

struct Queue {
    /// Whether to reject client writes instead of dropping lines.
    refuses: bool,
    waiting: Mutex<PendingLines>,
    changed: Condvar,
    /// Set while writing fails or cannot keep up.
    is_stuck: AtomicBool,
    written: AtomicU64,
    lost: AtomicU64,
}

struct PendingLines {
    lines: AuditFormatter,
    text: String,
    /// The number of lines in `text`.
    count: u64,
    /// Bytes that are being written.
    writing: usize,
    thread_waits: bool,
    is_closed: bool,
}

impl AuditLog {
    /// Opens the audit log if the configuration enables it.
    pub fn open(config: &Config) -> Result<Option<Arc<AuditLog>>, StartError> {
        let audit = &config.audit;
        if !audit.enabled {
            return Ok(None);
        }
        let own_user = builtin_property("user.name").unwrap_or_else(|| "<NA>".to_owned());
        let form = AuditLineFormat {
            is_json: audit.is_json,
            is_dated: audit.file.is_some(),
        };
        let lines = AuditFormatter::new(config.settings.clone(), own_user, form);
        let to = match &audit.file {
            None => Target::Log,
            Some(path) => Target::File(open_file(path, audit).map_err(|error| {
                let path = path.display();
                StartError::Audit(format!(
                    "cannot open the audit log {path} (audit.file): {error}"
                ))
            })?),
        };
        let log = AuditLog::start(lines, to, audit.refuses)?;
        Ok(Some(Arc::new(log)))
    }

    fn start(
        lines: AuditFormatter,
        to: impl Sink + 'static,
        refuses: bool,
    ) -> io::Result<AuditLog> {
        let queue = Arc::new(Queue {
            refuses,
            waiting: Mutex::new(PendingLines {
                lines,
                text: String::new(),
                count: 0,
                writing: 0,
                thread_waits: false,
                is_closed: false,
            }),
            changed: Condvar::new(),
            is_stuck: AtomicBool::new(false),
            written: AtomicU64::new(0),
            lost: AtomicU64::new(0),
        });
        let (running, ended) = channel();
        let mut writer = Writer {
            queue: queue.clone(),
            to,
            is_failure_logged: false,
        };
        std::thread::Builder::new()
            .name("audit".to_owned())
            .spawn(move || {
                let _running = running;
                writer.run();
            })?;
        Ok(AuditLog {
            queue,
            ended: Mutex::new(ended),
            has_started: AtomicBool::new(false),
        })
    }

    /// Records that the server has started.
    pub fn started(&self) {
        self.has_started.store(true, Ordering::Relaxed);
        self.note(&AuditEntry::for_server(Operation::Start, Outcome::Success));
    }

    /// Records that the server stopped or failed to start, and flushes the buffer with a short
    /// timeout.
    pub fn end(&self, failed: bool) {
        if self.has_started.load(Ordering::Relaxed) {
            self.note(&AuditEntry::for_server(Operation::Stop, Outcome::Invoked));
        } else if failed {
            self.note(&AuditEntry::for_server(Operation::Start, Outcome::Failure));
        }
        self.queue.waiting.lock().is_closed = true;
        self.queue.changed.notify_one();
        let _ = self.ended.lock().recv_timeout(SHUTDOWN_TIMEOUT);
    }
}

impl Auditor for AuditLog {
    fn admits(&self) -> bool {
        !self.queue.refuses || !self.queue.is_stuck.load(Ordering::Relaxed)
    }

    fn note(&self, line: &AuditEntry<'_>) {
        self.note_extension(line.operation.name(), line);
    }

    fn note_extension(&self, name: &'static str, line: &AuditEntry<'_>) {
        let wall_ms = clock::coarse_wall_ms();
        let mut locked = self.queue.waiting.lock();
        let waiting = &mut *locked;
        let before = waiting.text.len();
        waiting.lines.add(&mut waiting.text, wall_ms, name, line);
        let bytes = waiting.writing + waiting.text.len();
        if bytes > WAITING_BYTES {
            // The writer thread logs this. Logging here would block the core.
            self.queue.is_stuck.store(true, Ordering::Relaxed);
            if !self.queue.refuses || bytes > MAX_WAITING_BYTES {
                waiting.text.truncate(before);
                self.queue.lost.fetch_add(1, Ordering::Relaxed);
                return;
            }
        }
        waiting.count += 1;
        let thread_waits = std::mem::take(&mut waiting.thread_waits);
        drop(locked);
        if thread_waits {
            self.queue.changed.notify_one();
        }
    }

    fn reload(&self, settings: &zooid_config::Settings) {
        self.queue.waiting.lock().lines.set_settings(settings);
    }

    fn counts(&self) -> [u64; 2] {
        [&self.queue.written, &self.queue.lost].map(|count| count.load(Ordering::Relaxed))
    }
}

/// A destination for audit lines.
trait Sink: Send {
    /// Whether the lines go to the server's log, one at a time and without a timestamp.
    fn is_server_log(&self) -> bool {
        false
    }

    fn write(&mut self, lines: &str) -> io::Result<()>;
}

enum Target {
    File(AuditFile),
    /// The server's log, which has its own buffering and drop policy.
    Log,
}

impl Sink for Target {
    fn is_server_log(&self) -> bool {
        matches!(self, Target::Log)
    }

    fn write(&mut self, lines: &str) -> io::Result<()> {
        match self {
            Target::File(file) => file.write(lines.as_bytes()),
            Target::Log => Ok(()),
        }
    }
}

struct Writer<S> {
    queue: Arc<Queue>,
    to: S,
    /// Whether the current failure has been logged.
    is_failure_logged: bool,
}

impl<S: Sink> Writer<S> {
    fn run(&mut self) {
        let mut text = String::new();
        loop {
            let count;
            {
                let mut waiting = self.queue.waiting.lock();
                while waiting.text.is_empty() {
                    if waiting.is_closed {
                        return;
                    }
                    waiting.thread_waits = true;
                    self.queue.changed.wait(&mut waiting);
                }
                std::mem::swap(&mut waiting.text, &mut text);
                waiting.writing = text.len();
                count = std::mem::take(&mut waiting.count);
            }
            let is_written = self.write_all(&text, count);
            self.log_overflow();
            text.clear();
            text.shrink_to(RETAINED_BUFFER_BYTES);
            let mut waiting = self.queue.waiting.lock();
            waiting.writing = 0;
            let is_well = is_written && waiting.text.len() < WAITING_BYTES / 2;
            if is_well && self.queue.is_stuck.swap(false, Ordering::Relaxed) {
                drop(waiting);
                self.is_failure_logged = false;
                let lost = self.queue.lost.load(Ordering::Relaxed);
                tracing::warn!(
                    lost,
                    "the audit log has recovered; lines lost since startup"
                );
                waiting = self.queue.waiting.lock();
            }
            if !waiting.is_closed {
                // Only shutdown ends this wait early: new lines do not notify while `thread_waits`
                // is unset.
                self.queue.changed.wait_for(&mut waiting, BATCH_INTERVAL);
            }
        }
    }

    /// Marks the audit log as stuck, and logs that once until it recovers.
    fn report_stuck(&mut self, why: &str) {
        self.queue.is_stuck.store(true, Ordering::Relaxed);
        if std::mem::replace(&mut self.is_failure_logged, true) {
            return;
        }
        let follows = match self.queue.refuses {
            true => "writes are refused until it recovers (audit.whenFull)",
            false => "audit records are lost until it recovers (audit.whenFull)",
        };
        tracing::error!("the audit log cannot be written, {why}: {follows}");
    }

    /// Logs a buffer overflow that the core has flagged.
    fn log_overflow(&mut self) {
        if self.queue.is_stuck.load(Ordering::Relaxed) {
            self.report_stuck("its disk is too slow");
        }
    }

    /// Writes the lines, dropping those that fail. Returns whether the last write succeeded.
    fn write_all(&mut self, text: &str, mut count: u64) -> bool {
        if self.to.is_server_log() {
            for line in text.split_terminator('\n') {
                match line.strip_prefix(ERROR) {
                    Some(line) => tracing::error!("{line}"),
                    None => tracing::info!("{}", &line[1..]),
                }
            }
            self.queue.written.fetch_add(count, Ordering::Relaxed);
            return true;
        }
        let mut rest = text;
        while let Some((lines, later)) = split(rest) {
            let here = lines.bytes().filter(|byte| *byte == b'\n').count() as u64;
            self.write(lines, here);
            (rest, count) = (later, count - here);
        }
        self.write(rest, count)
    }

    fn write(&mut self, lines: &str, count: u64) -> bool {
        self.log_overflow();
        loop {
            // Read this before the write, so that shutdown gets one more attempt.
            let is_last = !self.queue.refuses || self.queue.waiting.lock().is_closed;
            let Err(error) = self.to.write(lines) else {
                self.queue.written.fetch_add(count, Ordering::Relaxed);
                return true;
            };
            self.report_stuck(&error.to_string());
            if is_last {
                self.queue.lost.fetch_add(count, Ordering::Relaxed);
                return false;
            }
            let mut waiting = self.queue.waiting.lock();
            if !waiting.is_closed {
                self.queue.changed.wait_for(&mut waiting, RETRY_INTERVAL);
            }
        }
    }
}

/// Splits off the first write at a line boundary. Returns `None` if one write suffices.
fn split(text: &str) -> Option<(&str, &str)> {
    let behind = text.as_bytes().get(WRITE_BYTES..)?;
    let end = behind.iter().position(|byte| *byte == b'\n')?;
    let (lines, later) = text.split_at(WRITE_BYTES + end + 1);
    (!later.is_empty()).then_some((lines, later))
}

fn open_file(path: &std::path::Path, audit: &AuditConfig) -> io::Result<AuditFile> {
    let hours = audit.max_file_hours.map(u64::from);
    let turnover = RotationPolicy {
        bytes: audit.max_file_bytes,
        age: hours.map(|hours| Duration::from_secs(hours * 3600)),
        max_files: audit.max_files,
    };
    AuditFile::open(path, turnover)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::{SyncSender, sync_channel};
    use zooid_config::Settings;

    /// A mock disk that is full on demand and blocks until the test receives each write.
    struct MockDisk {
        is_full: Arc<AtomicBool>,
        written: SyncSender<Result<String, ()>>,
    }

    impl Sink for MockDisk {
        fn write(&mut self, lines: &str) -> io::Result<()> {
            let is_full = self.is_full.load(Ordering::Relaxed);
            let result = if is_full {
                Err(())
            } else {
                Ok(lines.to_owned())
            };
            let _ = self.written.send(result);
            match is_full {
                true => Err(io::ErrorKind::StorageFull.into()),
                false => Ok(()),
            }
        }
    }

    fn log(
        refuses: bool,
        unseen: usize,
    ) -> (AuditLog, Arc<AtomicBool>, Receiver<Result<String, ()>>) {
        let is_full = Arc::new(AtomicBool::new(false));
        let (written, read) = sync_channel(unseen);
        let disk = MockDisk {
            is_full: is_full.clone(),
            written,
        };
        let form = AuditLineFormat {
            is_json: false,
            is_dated: true,
        };
        let lines = AuditFormatter::new(Settings::default(), "zk".to_owned(), form);
        let log = AuditLog::start(lines, disk, refuses).unwrap();
        (log, is_full, read)
    }

    fn about(path: &str) -> AuditEntry<'_> {
        AuditEntry {
            session: Some(1),
            path: Some(path),
            ..AuditEntry::for_server(Operation::EndOfSession, Outcome::Success)
        }
    }

    #[test]
    fn batches_are_split_at_line_boundaries() {
        let line = "x".repeat(WRITE_BYTES / 3) + "\n";
        let text = line.repeat(5);
        let (first, later) = split(&text).unwrap();
        assert_eq!((first.len(), later.len()), (3 * line.len(), 2 * line.len()));
        assert_eq!(split(later), None);
        assert_eq!(split(first), None);
    }

    #[test]
    fn a_full_disk_loses_lines_and_counts_them() {
        let (log, is_full, written) = log(false, 9);
        is_full.store(true, Ordering::Relaxed);
        log.note(&about("/lost"));
        assert_eq!(written.recv(), Ok(Err(())));
        assert!(log.admits());
        is_full.store(false, Ordering::Relaxed);
        log.note(&about("/kept"));
        assert!(written.recv().unwrap().unwrap().contains("znode=/kept\t"));
        log.end(false);
        assert_eq!(log.counts(), [1, 1]);
    }

    #[test]
    fn a_full_disk_refuses_writes_and_loses_nothing() {
        let (log, is_full, written) = log(true, 9);
        is_full.store(true, Ordering::Relaxed);
        log.note(&about("/1"));
        assert_eq!(written.recv(), Ok(Err(())));
        // The second attempt shows that the first failure has been handled.
        assert_eq!(written.recv(), Ok(Err(())));
        assert!(!log.admits());
        log.note(&about("/2"));
        is_full.store(false, Ordering::Relaxed);
        log.end(false);
        let text: String = written.iter().filter_map(Result::ok).collect();
        assert!(text.contains("/1") && text.contains("/2"), "{text}");
        assert_eq!(log.counts(), [2, 0]);
    }

    #[test]
    fn a_slow_disk_stops_writes_before_lines_are_lost() {
        let path = "x".repeat(WAITING_BYTES / 4);
        for refuses in [true, false] {
            let (log, _, written) = log(refuses, 0);
            for _ in 0..5 {
                log.note(&about(&path));
            }
            assert_eq!(log.admits(), !refuses);
            drop(written);
            log.end(false);
            let [_, lost] = log.counts();
            assert_eq!(lost > 0, !refuses);
        }
    }
}

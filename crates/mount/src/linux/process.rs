//! Identifies the process behind a request, and remembers what it read.

use std::collections::HashMap;
use std::sync::LazyLock;

use fuser::Errno;
use zooid_client::Stat;

/// The number of reads in one generation of [`ReadHistory`].
const GENERATION_SIZE: usize = 16_384;

/// The process that made a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Process(u32);

/// Reads `/proc/PID/status`. Reading `stat` instead would deadlock with a process that closes a file
/// during `exec`.
fn status(thread: u32) -> String {
    let bytes = std::fs::read(format!("/proc/{thread}/status")).unwrap_or_default();
    String::from_utf8_lossy(&bytes).into_owned()
}

fn field<'a>(status: &'a str, name: &str) -> Option<&'a str> {
    let mut fields = status.lines().filter_map(|line| line.split_once(':'));
    fields.find_map(|(key, value)| (key == name).then_some(value.trim()))
}

/// Whether `/proc` belongs to this PID namespace. Otherwise the IDs in requests name other processes there.
static HAS_OWN_PROC: LazyLock<bool> = LazyLock::new(|| {
    let own = std::process::id().to_string();
    std::fs::read_link("/proc/self").is_ok_and(|link| link.as_os_str() == own.as_str())
});

impl Process {
    /// Returns the process of a thread, if the mount can see it. The kernel's requests carry thread IDs, and 0 for
    /// every thread outside the mount's PID namespace.
    pub(crate) fn of(thread: u32) -> Option<Process> {
        let status = HAS_OWN_PROC.then(|| status(thread))?;
        field(&status, "Tgid")?.parse().ok().map(Process)
    }

    /// Like [`Process::of`], for a request that changes a file.
    ///
    /// The `close` of an invisible process looks the same as its death. Waiting for an `fsync` instead would silently
    /// lose a shell redirection, so the request is refused.
    pub(crate) fn writer(thread: u32) -> Result<Process, Errno> {
        Process::of(thread).ok_or_else(|| {
            tracing::warn!(
                "write refused: the writer is not visible in /proc, so its death would save a partial file; run the \
                 mount in the writer's PID namespace (in Kubernetes, shareProcessNamespace: true)"
            );
            Errno::EPERM
        })
    }

    pub(crate) fn has_exited(self) -> bool {
        field(&status(self.0), "State").is_none_or(|state| state.starts_with('Z'))
    }
}

fn signal_mask(status: &str, name: &str) -> u64 {
    let mask = field(status, name).and_then(|mask| u64::from_str_radix(mask, 16).ok());
    mask.unwrap_or(0)
}

/// Returns `true` if the thread will exit as soon as its request is answered. The kernel turns every
/// fatal signal that dumps no core into a pending SIGKILL.
pub(crate) fn has_fatal_signal(thread: u32) -> bool {
    *HAS_OWN_PROC && signal_mask(&status(thread), "SigPnd") & (1 << (libc::SIGKILL - 1)) != 0
}

/// Returns `true` if the thread is exiting because of a signal.
pub(crate) fn was_killed(thread: u32) -> bool {
    let status = status(thread);
    // An exiting process releases its memory before its files. It is not in `exec`, so reading its
    // `stat` is safe.
    if field(&status, "VmSize").is_some() {
        return false;
    }
    // The kernel hides the exit status of a process that we may not trace. A fatal signal that dumps
    // no core is still visible, because it stays pending.
    let [pending, blocked, caught] =
        ["ShdPnd", "SigBlk", "SigCgt"].map(|name| signal_mask(&status, name));
    pending & !blocked & !caught != 0
        || exit_status(thread).is_some_and(|status| libc::WIFSIGNALED(status))
}

/// Returns the `waitpid` status of an exiting thread.
fn exit_status(thread: u32) -> Option<i32> {
    /// The position of `exit_code` among the fields after the command name.
    const EXIT_CODE_FIELD: usize = 49;
    let bytes = std::fs::read(format!("/proc/{thread}/stat")).ok()?;
    let stat = String::from_utf8_lossy(&bytes);
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
    fields.nth(EXIT_CODE_FIELD)?.parse().ok()
}

/// The version of each file that each process read last. The oldest reads are forgotten.
#[derive(Default)]
pub(crate) struct ReadHistory {
    current: HashMap<(Process, String), Stat>,
    previous: HashMap<(Process, String), Stat>,
}

impl ReadHistory {
    pub(crate) fn insert(&mut self, process: Process, file: &str, stat: Stat) {
        if self.current.len() >= GENERATION_SIZE {
            self.previous = std::mem::take(&mut self.current);
        }
        self.current.insert((process, file.to_owned()), stat);
    }

    pub(crate) fn get(&self, process: Process, file: &str) -> Option<Stat> {
        let key = (process, file.to_owned());
        self.current.get(&key).or(self.previous.get(&key)).copied()
    }

    /// Records a write, so that it does not conflict with the same process's next write.
    pub(crate) fn advance(&mut self, process: Process, file: &str, stat: Stat) {
        if self.get(process, file).is_some() {
            self.insert(process, file, stat);
        }
    }
}

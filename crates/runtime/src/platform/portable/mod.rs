//! Implements the platform interface for macOS, with POSIX calls and the system's utilities.

mod utilities;

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use rustix::io::{Errno, retry_on_intr};
use rustix::process::{
    Pid, Rlimit, WaitId, WaitIdOptions, geteuid, getsid, test_kill_process, waitid,
};
use rustix::time::{ClockId, clock_gettime};
use socket2::Socket;

use super::{ListeningProcess, Process, ProcessSize, Thread};

/// A writable pipe accepts this many bytes without blocking.
pub const PIPE_BUF: usize = 512;

/// Whether an accepted socket is known to inherit `TCP_NODELAY` from its listener.
pub const INHERITS_NODELAY: bool = false;

/// The highest soft limit on open files that every macOS release accepts (`OPEN_MAX`).
const MAX_OPEN_FILES: u64 = 10_240;

/// The interval for polling a stopped child, and for retrying `ps`.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Returns for each file whether another local process has it open for writing, or `None` if that is unknown.
pub fn are_written(files: &[&Path]) -> Vec<Option<bool>> {
    let writers = utilities::writers(files).ok();
    let answer = |path: &&Path| match fs::metadata(path) {
        Ok(meta) => is_written(&meta, writers.as_deref()?, geteuid().as_raw()),
        // A missing or unreadable file is reported by whichever step needs it.
        Err(_) => Some(false),
    };
    files.iter().map(answer).collect()
}

fn is_written(file: &fs::Metadata, writers: &[utilities::Writer], user: u32) -> Option<bool> {
    if writers.iter().any(|writer| writer.inode == file.ino()) {
        return Some(true);
    }
    // Only root sees the processes of other users, and one of them may be writing its own file.
    (user == 0 || user == file.uid()).then_some(false)
}

/// Finds another visible process that has one of the files open for writing.
pub fn find_writer(files: &[&Path]) -> Option<(u32, PathBuf)> {
    let writers = utilities::writers(files).ok()?;
    files.iter().find_map(|path| {
        let inode = fs::metadata(path).ok()?.ino();
        let writer = writers.iter().find(|writer| writer.inode == inode)?;
        Some((writer.pid, path.to_path_buf()))
    })
}

/// Returns `None`, because a RAM disk looks like any other volume.
pub fn is_volatile(_dir: &Path) -> Option<bool> {
    None
}

/// Returns `None`, because the volumes of an APFS container share their space.
pub(crate) fn storage_id(_dir: &Path) -> Option<(u32, u64)> {
    None
}

/// Returns the reported free bytes, for which no correction is known.
pub(crate) fn usable_bytes(_dir: &Path, reported: u64) -> u64 {
    reported
}

/// Does nothing, because no file system here is known to report its free space late.
pub(crate) fn settle_free_space(_dir: &Path) {}

/// Returns `false`, because APFS is a copy-on-write file system.
pub fn overwrites_in_place(_dir: &Path) -> bool {
    false
}

/// Does nothing. The writer's periodic syncs bound the dirty pages.
pub fn write_back(_file: &File) {}

/// Fails. A temporary file is no substitute, because it would leave passwords on disk.
pub fn memory_file(_text: &str) -> io::Result<String> {
    Err(unsupported(
        "in-memory files exist only on Linux: use a JAAS file (java.security.auth.login.config)",
    ))
}

/// Returns `false`, because there is no journald.
pub fn is_journal_stream(_stream: &str) -> bool {
    false
}

/// Fails if [`processes`] cannot work on this machine, as in a sandbox that forbids `ps`.
pub fn check_process_table() -> io::Result<()> {
    utilities::process_table().map(drop)
}

/// Returns the process table. Call [`check_process_table`] first.
pub fn processes() -> Vec<Process> {
    // An empty table would tell the watchdog that a running command has exited. `ps` has worked before, so a failure
    // is a temporary shortage of processes or memory.
    let table = loop {
        match utilities::process_table() {
            Ok(table) => break table,
            Err(_) => sleep(POLL_INTERVAL),
        }
    };
    let processes = table.into_iter().map(|row| Process {
        id: row.pid,
        parent: row.parent,
        group: row.group,
        session: Pid::from_raw(row.pid)
            .and_then(|id| getsid(Some(id)).ok())
            .map_or(0, Pid::as_raw_pid),
        name: None,
        started: row.started,
        has_ended: row.is_zombie,
    });
    processes.collect()
}

/// Returns one entry of the process table.
pub fn process(id: i32) -> Option<Process> {
    processes().into_iter().find(|process| process.id == id)
}

/// Returns the processes that started with this `NAME=value` in their environment.
pub fn processes_with_variable(variable: &str) -> Vec<Process> {
    let marked = utilities::pids_with_variable(variable).unwrap_or_default();
    let is_marked = |process: &Process| marked.contains(&process.id.cast_unsigned());
    processes().into_iter().filter(is_marked).collect()
}

/// Returns whether a process with this ID exists.
pub fn process_exists(pid: u32) -> bool {
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw);
    pid.is_some_and(|pid| test_kill_process(pid) != Err(Errno::SRCH))
}

/// Returns the command lines of all other visible processes. Arguments are split at spaces.
pub fn command_lines() -> Vec<(u32, Vec<String>)> {
    let mut lines = utilities::command_lines().unwrap_or_default();
    lines.retain(|(pid, _)| *pid != std::process::id());
    lines
}

/// Returns a process's program and arguments.
pub fn command_line(pid: u32) -> Vec<String> {
    let line = command_lines().into_iter().find(|(id, _)| *id == pid);
    line.map(|(_, words)| words).unwrap_or_default()
}

/// Returns `None`: the system's utilities do not report the exact arguments and environment of a process.
pub fn listening_process(_address: std::net::SocketAddr) -> Option<ListeningProcess> {
    None
}

/// Resolves a path as another process sees it.
pub fn path_in_process(pid: u32, name: &str) -> Option<PathBuf> {
    match name.starts_with('/') {
        true => Some(name.into()),
        false => Some(utilities::working_directory(pid)?.join(name)),
    }
}

/// Returns a path that starts this program.
pub fn current_exe() -> PathBuf {
    std::env::current_exe().unwrap_or_else(|_| "zooid".into())
}

/// Returns `false`, because containers run Linux.
pub fn is_init_executable() -> bool {
    false
}

/// Blocks until a child has exited, and leaves it a zombie.
pub fn wait_without_reaping(id: Pid) {
    wait_for_exit(|| {
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        let status = retry_on_intr(|| waitid(WaitId::Pid(id), options));
        matches!(status, Ok(Some(status)) if !(status.exited() || status.killed() || status.dumped()))
    });
}

/// Repeats `wait` while it finds the child alive: on macOS, `waitid` also returns for a stopped child.
fn wait_for_exit(mut wait: impl FnMut() -> bool) {
    while wait() {
        sleep(POLL_INTERVAL);
    }
}

/// Returns the numbers of the signals that this process ignores, among those that Zooid handles.
pub fn ignored_signals() -> Vec<i32> {
    use rustix::process::Signal as S;
    let handled = [S::HUP, S::INT, S::QUIT, S::TERM, S::USR1, S::USR2];
    utilities::ignored_signals(&handled.map(S::as_raw)).unwrap_or_default()
}

/// Returns whether this process has a controlling terminal.
pub fn has_terminal() -> bool {
    File::open("/dev/tty").is_ok()
}

/// Returns no threads, because POSIX cannot list them.
pub fn threads() -> Vec<Thread> {
    Vec::new()
}

/// Returns `None`, because threads are not listed.
pub(crate) fn thread_id() -> Option<u32> {
    None
}

/// Returns `None`, because threads have no ID.
pub(crate) fn thread_cpu_ns(_id: u32) -> Option<u64> {
    None
}

/// Returns how many bytes of memory this process may use.
pub fn memory_limit() -> Option<u64> {
    static TOTAL: LazyLock<Option<u64>> = LazyLock::new(|| utilities::sysctl("hw.memsize"));
    *TOTAL
}

/// Returns `None`: the system swaps instead of killing a process.
pub(crate) fn free_memory() -> Option<super::FreeMemory> {
    None
}

/// Does nothing, for the same reason.
pub(crate) fn prefer_as_oom_victim() {}

/// Returns the machine's available memory, which is unknown, and its total memory in bytes.
pub fn machine_memory() -> (Option<u64>, Option<u64>) {
    (None, memory_limit())
}

/// Returns `None`, because each measurement would have to run `ps`.
pub(crate) fn memory_gauge() -> Option<fn() -> Option<u64>> {
    None
}

/// Returns no values, because each metrics sample would have to run `ps`.
pub fn process_size() -> ProcessSize {
    ProcessSize::default()
}

/// Returns the user plus system CPU time of this process.
pub fn cpu_seconds() -> Option<f64> {
    let time = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime));
    time.ok().map(|time| time.as_secs_f64())
}

/// Returns `None`, so that the caller lists `/dev/fd`.
pub fn open_file_count() -> Option<usize> {
    None
}

/// Returns the value to which the soft limit on open files can be raised. `None` is unlimited.
///
/// macOS starts programs with a soft limit of 256, and reports an unlimited hard limit that it does not grant.
pub fn highest_file_limit(limit: Rlimit) -> Option<u64> {
    let highest = limit.maximum.unwrap_or(u64::MAX).min(MAX_OPEN_FILES);
    limit.current.map(|current| current.max(highest))
}

/// Returns the Unix time in milliseconds.
pub fn coarse_wall_ms() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.unwrap_or_default().as_millis() as i64
}

/// Returns the milliseconds since `start`.
pub fn coarse_monotonic_ms(start: Instant) -> i64 {
    start.elapsed().as_millis() as i64
}

/// Fails, because only Linux has an abstract socket namespace.
pub fn abstract_address(_name: &[u8]) -> io::Result<SocketAddr> {
    Err(unsupported("abstract sockets exist only on Linux"))
}

/// Does nothing. The size of the send buffer bounds the unsent bytes.
pub fn limit_unsent_bytes(_socket: &Socket, _bytes: u32) {}

/// Does nothing. The system's retransmission timeout closes a dead connection.
pub fn set_ack_timeout(_socket: &Socket, _timeout: Duration) {}

/// Does nothing, because `nice` would lower the priority of the whole server.
pub fn lower_thread_priority(_increment: i32) {}

fn unsupported(text: &str) -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_limit_is_raised_to_a_finite_value_and_never_lowered() {
        let highest = |current, maximum| highest_file_limit(Rlimit { current, maximum });
        assert_eq!(highest(Some(256), None), Some(MAX_OPEN_FILES));
        assert_eq!(highest(Some(256), Some(1024)), Some(1024));
        assert_eq!(highest(Some(65_536), None), Some(65_536));
        assert_eq!(highest(None, None), None);
    }

    #[test]
    fn a_file_of_another_user_without_a_visible_writer_is_unknown() {
        let file = tempfile::tempfile().unwrap().metadata().unwrap();
        let (owner, other) = (file.uid(), file.uid() + 1);
        let writer = |inode| [utilities::Writer { pid: 7, inode }];
        assert_eq!(is_written(&file, &writer(file.ino()), other), Some(true));
        let elsewhere = writer(file.ino() + 1);
        assert_eq!(is_written(&file, &elsewhere, owner), Some(false));
        assert_eq!(is_written(&file, &elsewhere, 0), Some(false));
        assert_eq!(is_written(&file, &elsewhere, other), None);
    }

    #[test]
    fn a_stopped_child_has_not_exited() {
        let mut is_alive = vec![false, true, true];
        wait_for_exit(|| is_alive.pop().unwrap());
        assert!(is_alive.is_empty());
    }

    #[test]
    fn only_a_running_process_exists() {
        assert!(process_exists(std::process::id()));
        // Its owner is root, so the probe fails with EPERM for other users.
        assert!(process_exists(1));
        for pid in [0, i32::MAX.cast_unsigned(), u32::MAX] {
            assert!(!process_exists(pid), "{pid}");
        }
    }
}

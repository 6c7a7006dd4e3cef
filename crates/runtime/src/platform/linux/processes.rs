//! Reads the state of this and other processes from `/proc`.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};

use crate::platform::{Process, Thread};

/// Fails if [`processes`] cannot work on this machine.
pub fn check_process_table() -> io::Result<()> {
    Ok(())
}

/// Returns the process table.
pub fn processes() -> Vec<Process> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    ids.filter_map(process).collect()
}

/// Returns one entry of the process table.
pub fn process(id: i32) -> Option<Process> {
    parse(&fs::read(format!("/proc/{id}/stat")).ok()?)
}

fn parse(stat: &[u8]) -> Option<Process> {
    let stat = String::from_utf8_lossy(stat);
    let (id, rest) = stat.split_once(" (")?;
    // The command name may contain any character.
    let (name, rest) = rest.rsplit_once(") ")?;
    let words: Vec<&str> = rest.split(' ').collect();
    Some(Process {
        id: id.parse().ok()?,
        parent: words.get(1)?.parse().ok()?,
        group: words.get(2)?.parse().ok()?,
        session: words.get(3)?.parse().ok()?,
        name: Some(name.to_owned()),
        started: words.get(19)?.parse().ok()?,
        has_ended: matches!(words[0], "Z" | "X"),
    })
}

/// Returns the processes that started with this `NAME=value` in their environment.
pub fn processes_with_variable(variable: &str) -> Vec<Process> {
    let is_marked = |one: &Process| {
        let environment = fs::read(format!("/proc/{}/environ", one.id));
        let environment = environment.unwrap_or_default();
        environment
            .split(|byte| *byte == 0)
            .any(|word| word == variable.as_bytes())
    };
    processes().into_iter().filter(is_marked).collect()
}

/// Returns whether a process with this ID exists.
pub fn process_exists(pid: u32) -> bool {
    Path::new(&format!("/proc/{pid}")).exists()
}

pub(super) fn other_processes() -> Vec<u32> {
    let Ok(entries) = fs::read_dir("/proc") else {
        return Vec::new();
    };
    let pids = entries.flatten();
    let pids = pids.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    pids.filter(|pid| *pid != std::process::id()).collect()
}

/// Returns the command lines of all other visible processes.
pub fn command_lines() -> Vec<(u32, Vec<String>)> {
    let pids = other_processes().into_iter();
    pids.map(|pid| (pid, command_line(pid))).collect()
}

/// Returns a process's program and arguments.
pub fn command_line(pid: u32) -> Vec<String> {
    let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let line = String::from_utf8_lossy(&line);
    let words = line.trim_end_matches('\0').split('\0');
    words.map(str::to_owned).collect()
}

/// Resolves a path as another process sees it, which may be inside a container.
pub fn path_in_process(pid: u32, name: &str) -> Option<PathBuf> {
    Some(match name.strip_prefix('/') {
        Some(name) => PathBuf::from(format!("/proc/{pid}/root/{name}")),
        None => PathBuf::from(format!("/proc/{pid}/cwd/{name}")),
    })
}

/// Returns a path that starts this program, even if its file has been replaced.
pub fn current_exe() -> PathBuf {
    PathBuf::from("/proc/self/exe")
}

/// Returns whether PID 1 runs the same executable as this process.
pub fn is_init_executable() -> bool {
    let exe = |process: &str| fs::read_link(format!("/proc/{process}/exe"));
    exe("1").is_ok_and(|first| exe("self").is_ok_and(|own| own == first))
}

/// Blocks until a child has exited, and leaves it a zombie.
pub fn wait_without_reaping(id: Pid) {
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
    while let Err(rustix::io::Errno::INTR) = waitid(WaitId::Pid(id), options) {}
}

/// Returns the numbers of the signals that this process ignores.
pub fn ignored_signals() -> Vec<i32> {
    parse_ignored(&fs::read_to_string("/proc/self/status").unwrap_or_default())
}

/// Parses the `SigIgn` mask of `/proc/PID/status`.
fn parse_ignored(status: &str) -> Vec<i32> {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    let is_set = |signal: &i32| mask.is_some_and(|mask| mask >> (signal - 1) & 1 == 1);
    (1..=64).filter(is_set).collect()
}

/// Returns whether this process has a controlling terminal.
pub fn has_terminal() -> bool {
    shows_terminal(&fs::read_to_string("/proc/self/stat").unwrap_or_default())
}

/// Returns whether `/proc/PID/stat` shows a controlling terminal.
fn shows_terminal(stat: &str) -> bool {
    // The command name may contain any character. It is followed by state, ppid, pgrp, session and tty_nr.
    let rest = stat.rsplit_once(')').map_or("", |(_, rest)| rest);
    let terminal = rest.split_whitespace().nth(4);
    terminal.is_some_and(|number| number != "0")
}

/// Returns the threads of this process.
pub fn threads() -> Vec<Thread> {
    let tasks = fs::read_dir("/proc/self/task").into_iter().flatten();
    let threads = tasks.flatten().map(|task| {
        let read = |name: &str| {
            let text = fs::read_to_string(task.path().join(name)).unwrap_or_default();
            text.trim_end().to_owned()
        };
        let stat = read("stat");
        let state = stat.rsplit_once(')').map_or("", |(_, rest)| rest);
        Thread {
            id: task.file_name().display().to_string(),
            name: read("comm"),
            state: state.split_whitespace().next().map(str::to_owned),
            waits_in: read("wchan"),
        }
    });
    threads.collect()
}

/// Returns how many nanoseconds a thread of this process has run.
pub(crate) fn thread_cpu_ns(id: u32) -> Option<u64> {
    let text = fs::read_to_string(format!("/proc/self/task/{id}/schedstat")).ok()?;
    text.split_whitespace().next()?.parse().ok()
}

/// Returns the [`Thread::id`] of the calling thread.
pub(crate) fn thread_id() -> Option<u32> {
    let path = fs::read_link("/proc/thread-self").ok()?;
    path.file_name()?.to_str()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_with_an_odd_name_is_read() {
        let stat = b"42 (a) b\xff) S 7 41 40 0 -1 4194560 1 2 3 4 5 6 7 8 20 0 1 0 99 100 200";
        let expected = Process {
            id: 42,
            parent: 7,
            group: 41,
            session: 40,
            name: Some("a) b\u{fffd}".to_owned()),
            started: 99,
            has_ended: false,
        };
        assert_eq!(parse(stat), Some(expected));
    }

    #[test]
    fn ignored_signals_are_read_from_the_mask() {
        let status = "Name:\tzooid\nSigBlk:\t0000000000000000\nSigIgn:\t0000000000001001\n";
        assert_eq!(parse_ignored(status), [1, 13]);
        assert_eq!(parse_ignored(""), [0; 0]);
    }

    #[test]
    fn a_controlling_terminal_is_detected() {
        assert!(shows_terminal("7 (a) b) S 1 7 7 34816 7 4194304"));
        assert!(!shows_terminal("7 (zooid) S 1 7 7 0 -1 4194304"));
        assert!(!shows_terminal(""));
    }
}

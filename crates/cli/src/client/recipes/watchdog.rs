//! The watchdog process, which stops a command on time even if its supervisor stalls or is killed.
//!
//! The supervisor writes lines to its standard input: `until TERM KILL` (deadlines in milliseconds from now) before the
//! command starts and after each confirmation, `run PID own|shared`, and `done` when the command has exited. A closed
//! pipe means that the supervisor has died.

use std::ffi::OsString;
use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, ChildStdin, Command, ExitCode, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use rustix::process::{Signal, getpid, kill_process};

use super::process_tree::ProcessTree;

/// The grace period for a command that has no deadline.
const DEFAULT_GRACE_PERIOD: Duration = Duration::from_secs(10);
/// How often the process table is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long a command may take to appear in the process table.
const START_TIMEOUT: Duration = Duration::from_secs(1);
/// Holds the guard's PID. It identifies the command if the supervisor dies before it has sent `run`.
const GUARD_PID_VARIABLE: &str = "ZOOID_GUARD";
/// The guard's exit codes after it has sent SIGTERM or SIGKILL.
const EXIT_TERMINATED: u8 = 3;
const KILLED: u8 = 4;
/// Stands for no deadline.
const NO_DEADLINE: Duration = Duration::from_secs(1 << 32);

/// Stop a command when its deadline passes.
#[derive(Args)]
pub(crate) struct GuardArgs {
    /// Raise this signal instead.
    #[arg(long)]
    raise: Option<i32>,
}

/// The signal that the guard had to send.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SignalSent {
    Nothing,
    Terminated,
    Killed,
}

/// The supervisor's handle to the guard process.
#[derive(Debug)]
pub(super) struct WatchdogProcess {
    process: Child,
    lines: Option<ChildStdin>,
}

impl WatchdogProcess {
    pub(super) fn start() -> io::Result<WatchdogProcess> {
        let mut process = current_exe_command()
            .arg("guard")
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            // A separate process group shields the guard from terminal and group signals.
            .process_group(0)
            .spawn()?;
        let lines = process.stdin.take();
        Ok(WatchdogProcess { process, lines })
    }

    fn send(&mut self, line: &str) {
        if let Some(lines) = &mut self.lines {
            // A guard that is gone has exited, which `finish` sees.
            let _ = lines.write_all(line.as_bytes());
        }
    }

    /// Returns the environment variable that identifies the command.
    pub(super) fn marker_variable(&self) -> (&'static str, OsString) {
        (GUARD_PID_VARIABLE, self.process.id().to_string().into())
    }

    /// Returns that variable as `NAME=value`.
    pub(super) fn marker(&self) -> String {
        marker(self.process.id())
    }

    pub(super) fn watch(&mut self, command: u32, has_own_group: bool) {
        let group = if has_own_group { "own" } else { "shared" };
        self.send(&format!("run {command} {group}\n"));
    }

    /// Sets the deadlines for SIGTERM and SIGKILL, replacing earlier ones.
    pub(super) fn until(&mut self, terminate: Duration, kill: Duration) {
        self.send(&format!(
            "until {} {}\n",
            terminate.as_millis(),
            kill.as_millis()
        ));
    }

    /// Returns whether the guard was killed or has failed, which leaves the command unprotected.
    pub(super) fn has_exited(&mut self) -> bool {
        let failed =
            |code: i32| ![0, i32::from(EXIT_TERMINATED), i32::from(KILLED)].contains(&code);
        matches!(self.process.try_wait(), Ok(Some(status)) if status.code().is_none_or(failed))
    }

    /// Reports that the command has exited, and waits for the guard. A guard that is stopping the command exits after
    /// all its descendants.
    pub(super) fn finish(mut self) -> SignalSent {
        self.send("done\n");
        self.lines = None;
        let status = self.process.wait();
        match status.ok().and_then(|status| status.code()) {
            Some(code) if code == i32::from(EXIT_TERMINATED) => SignalSent::Terminated,
            Some(code) if code == i32::from(KILLED) => SignalSent::Killed,
            _ => SignalSent::Nothing,
        }
    }
}

/// The entry in the environment of the command that the guard `id` watches.
fn marker(id: u32) -> String {
    format!("{GUARD_PID_VARIABLE}={id}")
}

/// Starts this program again.
fn current_exe_command() -> Command {
    let mut command = Command::new(zooid_ops::platform::current_exe());
    command.arg0("zooid");
    command
}

/// Terminates this process by `signal`, so that a shell or systemd sees the cause. It re-executes the program to reset
/// the signal handlers.
pub(super) fn end_by(signal: Signal) -> ExitCode {
    let number = signal.as_raw();
    // `exec` returns only on failure.
    let _ = current_exe_command()
        .args(["guard", "--raise", &number.to_string()])
        .exec();
    by_signal(number)
}

/// Returns the exit code that shells use for a signal.
pub(super) fn by_signal(number: i32) -> ExitCode {
    ExitCode::from(128_u8.saturating_add(u8::try_from(number).unwrap_or(0)))
}

pub(super) fn run(args: &GuardArgs) -> ExitCode {
    if let Some(number) = args.raise {
        if let Some(signal) = Signal::from_named_raw(number) {
            let _ = kill_process(getpid(), signal);
        }
        // PID 1 does not receive signals for which it has no handler.
        return by_signal(number);
    }
    let (send, sent) = mpsc::channel();
    thread::spawn(move || {
        for line in io::stdin().lines().map_while(Result::ok) {
            let _ = send.send(line);
        }
    });
    let mut tree = None;
    let now = Instant::now();
    let (mut terminate, mut kill) = (now + NO_DEADLINE, now + NO_DEADLINE);
    loop {
        let left = terminate.saturating_duration_since(Instant::now());
        let line = match sent.recv_timeout(left) {
            Ok(line) => line,
            Err(RecvTimeoutError::Timeout) => break,
            Err(RecvTimeoutError::Disconnected) => break,
        };
        let words: Vec<&str> = line.split(' ').collect();
        match words[..] {
            ["run", id, group] => {
                tree = id
                    .parse()
                    .ok()
                    .map(|id| ProcessTree::new(id, group == "own"));
            }
            ["until", first, last] => {
                let from_now = |ms: &str| {
                    let ms = ms.parse().map_or(NO_DEADLINE, Duration::from_millis);
                    Instant::now() + ms.min(NO_DEADLINE)
                };
                (terminate, kill) = (from_now(first), from_now(last));
            }
            _ => return ExitCode::SUCCESS,
        }
    }
    let marker = marker(std::process::id());
    let mut tree = tree.unwrap_or_else(|| find_by_marker(&marker));
    tree.adopt(&marker);
    match end(&mut tree, kill.min(Instant::now() + DEFAULT_GRACE_PERIOD)) {
        SignalSent::Nothing => ExitCode::SUCCESS,
        SignalSent::Terminated => ExitCode::from(EXIT_TERMINATED),
        SignalSent::Killed => ExitCode::from(KILLED),
    }
}

/// Finds the command of a supervisor that died or stalled before it sent `run`.
fn find_by_marker(marker: &str) -> ProcessTree {
    let started = Instant::now();
    loop {
        let mut tree = ProcessTree::with_env_variable(marker);
        // The command may not have started yet.
        if tree.is_running() || started.elapsed() > START_TIMEOUT {
            return tree;
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Stops a command and its descendants: SIGTERM now, and SIGKILL at `kill`.
pub(super) fn end(tree: &mut ProcessTree, kill: Instant) -> SignalSent {
    if !tree.signal(Signal::TERM) {
        return SignalSent::Nothing;
    }
    // A stopped process handles SIGTERM only after it continues.
    tree.signal(Signal::CONT);
    while Instant::now() < kill {
        if !tree.is_running() {
            return SignalSent::Terminated;
        }
        thread::sleep(POLL_INTERVAL.min(kill.saturating_duration_since(Instant::now())));
    }
    let mut done = SignalSent::Terminated;
    // Repeat, because a process may fork between the listing and the signal.
    while tree.signal(Signal::KILL) {
        done = SignalSent::Killed;
        thread::sleep(POLL_INTERVAL);
    }
    done
}

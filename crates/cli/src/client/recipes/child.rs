//! Runs a child command, and stops it before its lock or queue item can pass to another client.

use std::ffi::OsString;
use std::fmt;
use std::io::{self, Write as _};
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{Child, Command, ExitCode, ExitStatus, Stdio};
use std::thread;
use std::time::Duration;

use anyhow::Context as _;
use rustix::process::{Pid, Signal};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};
use zooid_client::Client;
use zooid_ops::platform;
use zooid_recipes::{Hold, Item, LockLossReason};

use super::process_tree::{ProcessTree, is_other_user};
use super::signals::{FORWARDED, Signals, is_from_keyboard};
use super::stragglers::{self, Stragglers};
use super::watchdog::{SignalSent, WatchdogProcess, by_signal, end, end_by};
use super::{EXIT_CANNOT_RUN, EXIT_LOST, EXIT_NOT_FOUND};
use crate::terminal::output::print_error;
use crate::terminal::text::shown;

/// The command's grace period as a fraction of the session timeout: SIGTERM comes after a third of the timeout without
/// confirmation, and SIGKILL after half.
const GRACE_DIVISOR: u32 = 6;
/// How many deadline updates the guard gets per session timeout.
const UPDATES_PER_TIMEOUT: u32 = 24;
/// The longest interval between checks that the guard is alive.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The exit code of `timeout` after it has signalled its command.
const TIMEOUT_EXIT_CODE: i32 = 124;

/// The warning for a command that this process may not signal.
const OTHER_USER_WARNING: &str = "zooid: the command runs as another user, so it cannot be stopped if the lock or lease is lost: start zooid \
     as that user, with `sudo zooid`, not `zooid … sudo`";

/// A command to run.
#[derive(Debug, Default)]
pub(super) struct ChildCommand<'a> {
    /// The program and its arguments.
    pub(super) command: &'a [OsString],
    pub(super) environment: Vec<(&'static str, OsString)>,
    /// The command's standard input, or `None` to inherit it.
    pub(super) input: Option<Vec<u8>>,
}

/// The lock, lease or item under which a command runs.
#[derive(Debug, Clone, Copy)]
pub(super) struct HeldResource<'a> {
    kind: HeldResourceKind<'a>,
    session_timeout: Duration,
}

#[derive(Debug, Clone, Copy)]
enum HeldResourceKind<'a> {
    Hold(&'a Hold),
    Item(&'a Item),
}

impl<'a> HeldResource<'a> {
    pub(super) fn hold(hold: &'a Hold, client: &Client) -> HeldResource<'a> {
        HeldResource {
            kind: HeldResourceKind::Hold(hold),
            session_timeout: client.session_timeout(),
        }
    }

    pub(super) fn item(item: &'a Item, client: &Client) -> HeldResource<'a> {
        HeldResource {
            kind: HeldResourceKind::Item(item),
            session_timeout: client.session_timeout(),
        }
    }

    async fn lost(&self) -> LockLossReason {
        match self.kind {
            HeldResourceKind::Hold(hold) => hold.lost().await,
            HeldResourceKind::Item(item) => item.lost().await,
        }
    }

    fn safe_until(&self) -> Instant {
        match self.kind {
            HeldResourceKind::Hold(hold) => hold.safe_until(),
            HeldResourceKind::Item(item) => item.safe_until(),
        }
    }

    /// Sends the guard the current deadline, if it has changed.
    fn send(&self, guard: &mut WatchdogProcess, sent: &mut Option<Instant>) {
        let safe_until = self.safe_until();
        if sent.replace(safe_until) != Some(safe_until) {
            let kill = safe_until.saturating_duration_since(Instant::now());
            guard.until(
                kill.saturating_sub(self.session_timeout / GRACE_DIVISOR),
                kill,
            );
        }
    }

    /// Returns the path as the user knows it.
    fn name(&self) -> String {
        match self.kind {
            HeldResourceKind::Hold(hold) => {
                let path = hold
                    .path()
                    .rsplit_once('/')
                    .map_or("", |(parent, _)| parent);
                if path.is_empty() { "/" } else { path }.to_owned()
            }
            HeldResourceKind::Item(item) => item.path(),
        }
    }
}

/// How a command ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Termination {
    /// It exited with this code.
    Exited(u8),
    /// It was killed by this signal.
    Signal(i32),
    /// It could not start.
    NotStarted(u8),
    /// It was stopped with SIGTERM or SIGKILL because the hold was lost.
    Lost { by: Signal },
}

impl Termination {
    /// Returns this process's exit code. It may instead end the process by a signal, so call it last.
    pub(super) fn code(self) -> ExitCode {
        match self {
            Termination::Exited(code) | Termination::NotStarted(code) => ExitCode::from(code),
            Termination::Signal(number) => match Signal::from_named_raw(number) {
                // A shell aborts an interrupted script only if the command died of the same signal.
                Some(signal) if FORWARDED.contains(&signal) => end_by(signal),
                _ => by_signal(number),
            },
            Termination::Lost { by: Signal::KILL } => by_signal(Signal::KILL.as_raw()),
            Termination::Lost { .. } => ExitCode::from(EXIT_LOST),
        }
    }

    pub(super) fn is_success(self) -> bool {
        self == Termination::Exited(0)
    }
}

impl fmt::Display for Termination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Termination::Exited(code) => write!(f, "exited with code {code}"),
            Termination::Signal(number) => write!(f, "was killed by signal {number}"),
            Termination::NotStarted(_) => f.write_str("did not run"),
            Termination::Lost { .. } => f.write_str("was stopped"),
        }
    }
}

/// Runs a command to completion and forwards signals. Stops it as soon as `held` may be lost. If a signal ends it, this
/// returns only after its other processes have exited, so that `held` outlasts them.
pub(super) async fn run(
    mut work: ChildCommand<'_>,
    held: Option<HeldResource<'_>>,
    signals: &mut Signals,
) -> anyhow::Result<Termination> {
    platform::check_process_table().context("cannot supervise the command")?;
    let mut guard = WatchdogProcess::start().context("cannot start the watchdog process")?;
    work.environment.push(guard.marker_variable());
    let marker = guard.marker();
    let mut sent = None;
    if let Some(held) = held {
        held.send(&mut guard, &mut sent);
    }
    // On a terminal, the command must stay in this process group for job control. Elsewhere it gets its own, or a
    // signal to the group would reach it twice.
    let has_own_group = !platform::has_terminal();
    let mut child = match start(work, has_own_group) {
        Ok(child) => child,
        Err(ended) => {
            guard.finish();
            return Ok(ended);
        }
    };
    guard.watch(child.id(), has_own_group);
    let id = i32::try_from(child.id()).expect("a PID fits in an i32");
    let mut tree = ProcessTree::new(id, has_own_group);

    // The child's PID cannot be reused until `wait`, nor afterwards while its process group has members.
    let id = Pid::from_raw(id).expect("a PID is positive");
    let exit = move || platform::wait_without_reaping(id);
    let mut exit = tokio::task::spawn_blocking(exit);
    let every = held.map_or(POLL_INTERVAL, |held| {
        (held.session_timeout / UPDATES_PER_TIMEOUT).min(POLL_INTERVAL)
    });
    let mut ticks = interval(every.max(Duration::from_millis(1)));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // The reason for the loss, and the deadline for SIGKILL.
    let mut lost: Option<(LockLossReason, Instant)> = None;
    let mut is_alone = false;
    let mut is_foreign = false;
    let mut stragglers = None;
    loop {
        tokio::select! {
            biased;
            _ = &mut exit, if stragglers.is_none() => {
                // A signal from the keyboard reaches the command and this process at the same time.
                let _ = timeout(Duration::ZERO, signals.next()).await;
                if held.is_none() || lost.is_some() || signals.check().is_ok() && !reports_signal(child.wait()?) {
                    break;
                }
                tree.adopt(&marker);
                if tree.workers().is_empty() {
                    break;
                }
                stragglers = Some(Stragglers::new());
            }
            signal = signals.next() => {
                if let Some(stragglers) = &mut stragglers && signals.is_termination(signal) {
                    stragglers.hurry();
                }
                if !is_from_keyboard(signal) {
                    tree.signal(signal);
                }
            }
            why = is_lost(held), if lost.is_none() => {
                let grace = held.map_or(POLL_INTERVAL, |held| held.session_timeout / GRACE_DIVISOR);
                lost = Some((why, Instant::now() + grace));
                guard.until(Duration::ZERO, grace);
                if !is_foreign && tree.is_other_user() {
                    print_error(OTHER_USER_WARNING);
                    is_foreign = true;
                }
            }
            _ = ticks.tick() => {
                // `sudo` becomes another user after its start.
                if held.is_some() && stragglers.is_none() && !is_foreign && is_other_user(id) {
                    print_error(OTHER_USER_WARNING);
                    is_foreign = true;
                }
                if guard.has_exited() {
                    if lost.is_some() {
                        break;
                    }
                    match WatchdogProcess::start() {
                        Ok(next) => {
                            guard = next;
                            guard.watch(child.id(), has_own_group);
                            (sent, is_alone) = (None, false);
                        }
                        // The hold is still valid, so keep the command running and retry at the next tick.
                        Err(error) if !is_alone => {
                            print_error(&format!(
                                "zooid: cannot start the watchdog process, which stops the command if zooid is \
                                 killed: {error}; retrying"
                            ));
                            is_alone = true;
                        }
                        Err(_) => {}
                    }
                }
                if let Some(held) = held && lost.is_none() {
                    held.send(&mut guard, &mut sent);
                }
            }
            () = sleep(stragglers::POLL_INTERVAL), if stragglers.is_some() => {}
        }
        if let Some((stragglers, held)) = stragglers.as_mut().zip(held) {
            // A process that has forked and exited since the last look has left an orphan.
            tree.adopt(&marker);
            if lost.is_some() || !stragglers.remain(&mut tree, &held.name()) {
                break;
            }
        }
    }
    let done = match lost {
        // The guard is gone, and there may be no thread left for a blocking task.
        Some((_, kill)) if guard.has_exited() => end(&mut tree, kill.into_std()),
        _ => tokio::task::spawn_blocking(|| guard.finish()).await?,
    };
    let status = child.wait()?;
    if done != SignalSent::Nothing
        && let Some(held) = held
    {
        let why = lost.map_or(LockLossReason::Unconfirmed, |(why, _)| why);
        let path = shown(&held.name());
        print_error(&format!(
            "zooid: stopped the command because {path} is no longer held: {why}"
        ));
    }
    Ok(match done {
        SignalSent::Nothing => ended(status),
        SignalSent::Terminated => Termination::Lost { by: Signal::TERM },
        SignalSent::Killed => Termination::Lost { by: Signal::KILL },
    })
}

fn start(work: ChildCommand<'_>, has_own_group: bool) -> Result<Child, Termination> {
    let (program, arguments) = work
        .command
        .split_first()
        .expect("the command is not empty");
    let mut command = Command::new(program);
    command.args(arguments).envs(work.environment);
    if has_own_group {
        command.process_group(0);
    }
    if work.input.is_some() {
        command.stdin(Stdio::piped());
    }
    let mut child = command.spawn().map_err(|error| {
        print_error(&format!("zooid: cannot run {}: {error}", program.display()));
        Termination::NotStarted(match error.kind() {
            io::ErrorKind::NotFound => EXIT_NOT_FOUND,
            _ => EXIT_CANNOT_RUN,
        })
    })?;
    if let (Some(mut stdin), Some(input)) = (child.stdin.take(), work.input) {
        // The command may exit without reading all of it.
        thread::spawn(move || stdin.write_all(&input));
    }
    Ok(child)
}

async fn is_lost(held: Option<HeldResource<'_>>) -> LockLossReason {
    match held {
        Some(held) => held.lost().await,
        None => std::future::pending().await,
    }
}

/// Whether a signal ended the command, or the program that it wraps: a shell then exits with 128 plus the signal.
fn reports_signal(status: ExitStatus) -> bool {
    let signals = [
        Signal::HUP,
        Signal::INT,
        Signal::QUIT,
        Signal::KILL,
        Signal::TERM,
    ];
    status.code().is_none_or(|code| {
        code == TIMEOUT_EXIT_CODE || signals.iter().any(|signal| code == 128 + signal.as_raw())
    })
}

fn ended(status: ExitStatus) -> Termination {
    match (status.code(), status.signal()) {
        (Some(code), _) => Termination::Exited(u8::try_from(code).unwrap_or(u8::MAX)),
        (None, Some(number)) => Termination::Signal(number),
        (None, None) => unreachable!("an exit status has a code or a signal"),
    }
}

//! Handles the server's signals.
//!
//! - `TERM`: graceful shutdown. Repeats are ignored, because several supervisors may send it.
//! - `INT`: graceful shutdown. A second one exits immediately, which is safe because acknowledged writes are on disk.
//! - `HUP`: graceful shutdown if the server has a controlling terminal. A daemon keeps running, and does not reload: a
//!   signal cannot report a failure, and log rotation would apply unfinished edits.
//! - `QUIT`: logs the threads and the server state, like a JVM thread dump.
//! - `USR1`: toggles debug logging.
//! - `CHLD`: as PID 1 of a container, the server reaps orphaned processes.
//!
//! As in Java, `INT` and `HUP` stay ignored if they were ignored at startup. `nohup` ignores `HUP`, and a shell script
//! ignores `INT` for its background jobs.

use crate::shared::logging;
use std::future::pending;
use std::io;

use rustix::process::WaitOptions;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::oneshot;
use zooid_ops::platform;

/// The exit code after a second `INT`.
const EXIT_INTERRUPTED: i32 = 130;

/// Installs the signal handlers, and returns a future that completes when shutdown is requested.
pub(crate) fn stop() -> io::Result<impl Future<Output = ()>> {
    let ignored = platform::ignored_signals();
    let unless_ignored = |kind: SignalKind| match ignored.contains(&kind.as_raw_value()) {
        true => Ok(None),
        false => signal(kind).map(Some),
    };
    let mut interrupt = unless_ignored(SignalKind::interrupt())?;
    let mut hangup = unless_ignored(SignalKind::hangup())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut quit = signal(SignalKind::quit())?;
    let mut toggle = signal(SignalKind::user_defined1())?;
    // Only PID 1 inherits orphans. Otherwise, each child is reaped by the code that spawned it.
    let mut orphans = match rustix::process::getpid().is_init() {
        true => Some(signal(SignalKind::child())?),
        false => None,
    };
    reap(orphans.is_some());
    let has_terminal = platform::has_terminal();
    let (stop, stopped) = oneshot::channel();
    tokio::spawn(async move {
        let mut stop = Some(stop);
        loop {
            let name = tokio::select! {
                _ = terminate.recv() => "SIGTERM",
                () = next(&mut interrupt) => "SIGINT",
                () = next(&mut hangup) => "SIGHUP",
                _ = quit.recv() => {
                    log_threads();
                    continue;
                }
                () = next(&mut orphans) => {
                    reap(true);
                    continue;
                }
                _ = toggle.recv() => {
                    logging::toggle_debug();
                    continue;
                }
            };
            if name == "SIGHUP" && !has_terminal {
                tracing::info!(
                    "SIGHUP ignored: to apply configuration changes, run `zooid reload`"
                );
                continue;
            }
            match stop.take() {
                Some(stop) => {
                    tracing::info!("{name}: stopping");
                    let _ = stop.send(());
                }
                None if name == "SIGINT" => {
                    tracing::warn!("second SIGINT: exiting immediately");
                    std::process::exit(EXIT_INTERRUPTED);
                }
                None => tracing::info!("{name}: shutdown already in progress"),
            }
        }
    });
    Ok(async move {
        let _ = stopped.await;
    })
}

/// Reaps all exited children. The running server spawns none, so this cannot take another caller's exit status.
fn reap(is_init: bool) {
    while is_init && matches!(rustix::process::wait(WaitOptions::NOHANG), Ok(Some(_))) {}
}

async fn next(signal: &mut Option<Signal>) {
    match signal {
        Some(signal) => drop(signal.recv().await),
        None => pending().await,
    }
}

/// Logs each thread's state (R running, S sleeping, D waiting for I/O) and the kernel function that it is blocked in.
fn log_threads() {
    for thread in platform::threads() {
        tracing::info!(
            id = %thread.id,
            name = thread.name,
            state = thread.state,
            waits_in = thread.waits_in,
            "SIGQUIT: thread"
        );
    }
}

//! Forwards signals to a child command, and interrupts waits.

use std::fmt;
use std::fs::File;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use rustix::process::{Signal, getpgrp};
use rustix::termios::tcgetpgrp;
use tokio::signal::unix::{self, SignalKind};
use tokio::time::timeout;
use zooid_ops::platform::{has_terminal, ignored_signals};

/// The signals that are forwarded.
pub(super) const FORWARDED: [Signal; 6] = [
    Signal::HUP,
    Signal::INT,
    Signal::QUIT,
    Signal::TERM,
    Signal::USR1,
    Signal::USR2,
];

/// How long cleanup may continue after a termination signal.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(2);

/// The signals that this process receives. Those that were ignored at startup, as under `nohup`, stay ignored.
#[derive(Debug)]
pub(super) struct Signals {
    streams: Vec<(Signal, unix::Signal)>,
    /// For a daemon, SIGHUP requests a reload from the child command instead of an exit.
    is_daemon: bool,
    /// The most recent termination signal.
    end: Option<Signal>,
}

/// A termination signal interrupted the work.
#[derive(Debug)]
pub(super) struct Interrupted(pub(super) Signal);

impl fmt::Display for Interrupted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ended by signal {}", self.0.as_raw())
    }
}

impl std::error::Error for Interrupted {}

impl Signals {
    /// With `is_long_running`, SIGHUP terminates the process only if it has a terminal.
    pub(super) fn new(is_long_running: bool) -> io::Result<Signals> {
        let ignored = ignored_signals();
        let kinds = FORWARDED.map(|signal| (signal, SignalKind::from_raw(signal.as_raw())));
        let streams = kinds
            .into_iter()
            .filter(|(signal, _)| !ignored.contains(&signal.as_raw()));
        let streams = streams.map(|(signal, kind)| Ok((signal, unix::signal(kind)?)));
        let streams = streams.collect::<io::Result<_>>()?;
        Ok(Signals {
            streams,
            is_daemon: is_long_running && !has_terminal(),
            end: None,
        })
    }

    /// Fails if a termination signal has arrived.
    pub(super) fn check(&self) -> Result<(), Interrupted> {
        self.end.map_or(Ok(()), |signal| Err(Interrupted(signal)))
    }

    pub(super) async fn next(&mut self) -> Signal {
        let signal = poll_fn(|context| {
            for (signal, arrived) in &mut self.streams {
                if arrived.poll_recv(context).is_ready() {
                    return Poll::Ready(*signal);
                }
            }
            Poll::Pending
        })
        .await;
        if self.is_termination(signal) {
            self.end = Some(signal);
        }
        signal
    }

    /// Whether a signal ends this process. Only the child command can interpret the others.
    pub(super) fn is_termination(&self, signal: Signal) -> bool {
        match signal {
            Signal::USR1 | Signal::USR2 => false,
            Signal::HUP => !self.is_daemon,
            _ => true,
        }
    }

    /// Runs `work`, and cancels it if a termination signal arrives.
    pub(super) async fn interruptible<T>(
        &mut self,
        work: impl Future<Output = T>,
    ) -> Result<T, Interrupted> {
        let interrupted = async {
            loop {
                if let Err(interrupted) = self.check() {
                    return interrupted;
                }
                self.next().await;
            }
        };
        tokio::select! {
            biased;
            interrupted = interrupted => Err(interrupted),
            done = work => Ok(done),
        }
    }

    /// Runs cleanup `work`, which may continue for [`CLEANUP_TIMEOUT`] after a termination signal.
    pub(super) async fn cleanup<T>(
        &mut self,
        work: impl Future<Output = T>,
    ) -> Result<T, Interrupted> {
        let mut work = pin!(work);
        match self.interruptible(&mut work).await {
            Err(interrupted) => timeout(CLEANUP_TIMEOUT, work)
                .await
                .map_err(|_| interrupted),
            done => done,
        }
    }
}

/// Returns whether the signal probably came from the keyboard, so that the child command has also received it.
pub(super) fn is_from_keyboard(signal: Signal) -> bool {
    let is_key = [Signal::INT, Signal::QUIT].contains(&signal);
    let terminal = || File::open("/dev/tty").ok();
    is_key && terminal().is_some_and(|terminal| tcgetpgrp(&terminal) == Ok(getpgrp()))
}

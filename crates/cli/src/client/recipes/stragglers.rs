//! Waits for the processes that a command leaves behind when a signal ends it.

use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tokio::time::Instant;
use zooid_ops::platform::Process;

use super::process_tree::ProcessTree;
use crate::terminal::output::print_error;
use crate::terminal::text::shown;

/// How often the process table is read.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The processes are named after this time. A signal within it repeats the first one: `timeout` sends two.
const QUIET_PERIOD: Duration = Duration::from_secs(1);
/// The processes are killed after this time.
const GRACE_PERIOD: Duration = Duration::from_secs(30);
/// The number of processes that a message names.
const MAX_NAMED: usize = 10;

/// The wait for the processes of a command that has exited.
#[derive(Debug)]
pub(super) struct Stragglers {
    since: Instant,
    phase: Phase,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Quiet,
    Named,
    SignalledAgain,
    Killing,
}

impl Stragglers {
    pub(super) fn new() -> Stragglers {
        Stragglers {
            since: Instant::now(),
            phase: Phase::Quiet,
        }
    }

    /// Ends the grace period, once the processes have been named.
    pub(super) fn hurry(&mut self) {
        if self.phase == Phase::Named {
            self.phase = Phase::SignalledAgain;
        }
    }

    /// Returns whether any process remains. Names or kills them when that is due.
    pub(super) fn remain(&mut self, tree: &mut ProcessTree, held: &str) -> bool {
        let (workers, waited) = (tree.workers(), self.since.elapsed());
        if workers.is_empty() {
            return false;
        }
        if self.phase == Phase::Quiet && waited >= QUIET_PERIOD {
            let (held, names, seconds) = (shown(held), names(&workers), GRACE_PERIOD.as_secs());
            print_error(&format!(
                "zooid: keeping {held} until these processes exit: {names}. They are killed after {seconds} s, or at a second signal"
            ));
            self.phase = Phase::Named;
        } else if self.phase == Phase::SignalledAgain
            || self.phase == Phase::Named && waited >= GRACE_PERIOD
        {
            print_error(&format!("zooid: killing {}", names(&workers)));
            self.phase = Phase::Killing;
        }
        if self.phase == Phase::Killing {
            for id in workers.iter().filter_map(|one| Pid::from_raw(one.id)) {
                // It may just have exited. Another user's process is waited for.
                let _ = kill_process(id, Signal::KILL);
            }
        }
        true
    }
}

fn names(processes: &[Process]) -> String {
    let name = |one: &Process| match &one.name {
        Some(name) => format!("{} ({})", one.id, shown(name)),
        None => one.id.to_string(),
    };
    let mut names: Vec<String> = processes.iter().take(MAX_NAMED).map(name).collect();
    if let more @ 1.. = processes.len() - names.len() {
        names.push(format!("{more} more"));
    }
    names.join(", ")
}

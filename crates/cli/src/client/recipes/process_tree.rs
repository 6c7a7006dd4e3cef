//! Tracks a command and its descendants.

use std::collections::HashMap;

use rustix::io::Errno;
use rustix::process::{Pid, Signal, getpid, kill_process, test_kill_process};
use zooid_ops::platform::{self, Process, processes};

/// A command and its descendants.
#[derive(Debug)]
pub(super) struct ProcessTree {
    /// The command's own process group, if it has one. Its members are included even after their parents have exited.
    group: Option<i32>,
    /// The start time of each member by PID, which detects PID reuse.
    members: HashMap<i32, u64>,
}

impl ProcessTree {
    /// `command` must not have been reaped yet.
    pub(super) fn new(command: i32, has_own_group: bool) -> ProcessTree {
        let mut tree = ProcessTree {
            group: has_own_group.then_some(command),
            members: HashMap::new(),
        };
        let started = platform::process(command).map(|process| process.started);
        tree.members
            .extend(started.map(|started| (command, started)));
        tree
    }

    /// Returns the processes that started with this environment variable, and their descendants.
    pub(super) fn with_env_variable(variable: &str) -> ProcessTree {
        let marked = platform::processes_with_variable(variable).into_iter();
        ProcessTree {
            group: None,
            members: marked.map(|one| (one.id, one.started)).collect(),
        }
    }

    /// Adds the processes of this session that started with this environment variable. Without a process group of the
    /// command's own, nothing else identifies those whose parents have exited.
    pub(super) fn adopt(&mut self, variable: &str) {
        let (marked, session) = (platform::processes_with_variable(variable), own_session());
        let marked = marked
            .into_iter()
            .filter(|one| Some(one.session) == session);
        self.members.extend(marked.map(|one| (one.id, one.started)));
    }

    /// Returns the running members, except the daemons that have left this session.
    pub(super) fn workers(&mut self) -> Vec<Process> {
        let (mut all, session) = (processes(), own_session());
        let running = self.running(&all);
        all.retain(|one| running.contains(&one.id) && Some(one.session) == session);
        all
    }

    /// Signals every running member, and returns whether there were any.
    pub(super) fn signal(&mut self, signal: Signal) -> bool {
        let running = self.running(&processes());
        for id in running.iter().filter_map(|id| Pid::from_raw(*id)) {
            // The process may just have exited.
            let _ = kill_process(id, signal);
        }
        !running.is_empty()
    }

    pub(super) fn is_running(&mut self) -> bool {
        !self.running(&processes()).is_empty()
    }

    /// Returns whether a member belongs to another user and so cannot be signalled.
    pub(super) fn is_other_user(&mut self) -> bool {
        let running = self.running(&processes());
        let mut ids = running.into_iter().filter_map(Pid::from_raw);
        ids.any(is_other_user)
    }

    fn running(&mut self, all: &[Process]) -> Vec<i32> {
        self.members.retain(|id, started| {
            all.iter()
                .any(|one| one.id == *id && one.started == *started)
        });
        loop {
            let known = self.members.len();
            for one in all {
                if self.group == Some(one.group) || self.members.contains_key(&one.parent) {
                    self.members.insert(one.id, one.started);
                }
            }
            if self.members.len() == known {
                break;
            }
        }
        let runs = |one: &&Process| !one.has_ended && self.members.contains_key(&one.id);
        all.iter().filter(runs).map(|one| one.id).collect()
    }
}

fn own_session() -> Option<i32> {
    platform::process(getpid().as_raw_pid()).map(|own| own.session)
}

/// Whether a process belongs to another user.
pub(super) fn is_other_user(id: Pid) -> bool {
    test_kill_process(id) == Err(Errno::PERM)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn process(id: i32, parent: i32, group: i32) -> Process {
        Process {
            id,
            parent,
            group,
            session: 1,
            name: None,
            started: 7,
            has_ended: false,
        }
    }

    fn sorted(mut ids: Vec<i32>) -> Vec<i32> {
        ids.sort_unstable();
        ids
    }

    #[test]
    fn grandchildren_belong_to_it_when_their_parents_have_ended() {
        let mut tree = ProcessTree {
            group: None,
            members: HashMap::from([(10, 7)]),
        };
        let all = [
            process(1, 0, 1),
            process(12, 11, 1),
            process(11, 10, 1),
            process(10, 1, 1),
        ];
        assert_eq!(sorted(tree.running(&all)), [10, 11, 12]);
        let later = [process(1, 0, 1), process(12, 1, 1)];
        assert_eq!(tree.running(&later), [12]);
        // The PID has been reused.
        let mut other = process(12, 1, 1);
        other.started = 8;
        assert_eq!(tree.running(&[other]), [0; 0]);
    }

    #[test]
    fn a_group_of_its_own_counts_without_its_parents() {
        let mut tree = ProcessTree {
            group: Some(10),
            members: HashMap::new(),
        };
        let all = [process(1, 0, 1), process(12, 1, 10), process(13, 12, 13)];
        assert_eq!(sorted(tree.running(&all)), [12, 13]);
    }
}

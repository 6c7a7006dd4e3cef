//! Drives a server's record and scrubber, as the runtime's background threads do.

use zooid_node::scrub;
use zooid_zab::Input;

use super::{Event, Simulation};
use crate::dice::hash;
use crate::ensemble::episode::{Ending, SECOND_US};

const SCRUB: u64 = 0x5C2B;

/// The longest delay of the record after a disk operation or a change of the data state, µs.
const MAX_RECORD_DELAY_US: u64 = 250_000;

pub(super) const PRESENCE_INTERVAL_US: u64 = 2 * SECOND_US;

/// The presence checks for each pass over the checksums, while an episode has damaged the files.
const CHECKS_PER_PASS: u64 = 5;

/// The same at other times, when passes at the shipped rate would dominate the cost of a run.
const CHECKS_PER_IDLE_PASS: u64 = 100;

impl Simulation {
    pub(super) fn schedule_record(&mut self, s: usize) {
        if self.has_self_repair(s)
            && let Some(process) = &mut self.servers[s].process
            && !std::mem::replace(&mut process.has_record_event, true)
        {
            let delay_us = hash(self.plan.seed, SCRUB, self.now_us) % MAX_RECORD_DELAY_US;
            self.after(delay_us, Event::Record(s, self.servers[s].incarnation));
        }
    }

    pub(super) fn write_record(&mut self, s: usize) {
        let process = self.process(s);
        process.has_record_event = false;
        scrub::flush_record(&process.shared).expect("the disk is good");
    }

    /// Checks and repairs the files. R6: only damaged files need a repair.
    pub(super) fn scrub(&mut self, s: usize) {
        self.after(
            PRESENCE_INTERVAL_US,
            Event::Scrub(s, self.servers[s].incarnation),
        );
        self.read_feed(s);
        self.write_record(s);
        let server = &mut self.servers[s];
        let process = server.process.as_mut().expect("the server is running");
        let volume = &server.disk.volume;
        let checks = match server.condition.damage {
            Some(_) => CHECKS_PER_PASS,
            None => CHECKS_PER_IDLE_PASS,
        };
        if (self.now_us / PRESENCE_INTERVAL_US).is_multiple_of(checks) {
            scrub::verify_files(&volume.files, &process.shared, &mut |_| true);
        }
        if !scrub::needs_repair(&volume.files, &process.shared) {
            return scrub::sync_record(&process.shared).expect("the disk is good");
        }
        if !volume.is_damaged {
            return self.fail(format!(
                "R6: the scrubber of server {} rejects intact files",
                s + 1
            ));
        }
        let log_start = process.disk.repair_files().expect("the disk is good");
        self.log_event(|| format!("scrub {}: the log starts at {log_start:x?}", s + 1));
        self.record_ending(Ending::Repaired);
        if let Some(zxid) = log_start {
            self.input(s, Input::LogStartsAt { zxid });
        }
    }
}

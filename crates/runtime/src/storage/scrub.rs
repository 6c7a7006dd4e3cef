//! Runs the threads that keep the record fresh and check the data files, off the write path.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle, Thread};
use std::time::{Duration, Instant};
use zooid_node::{ServerState, scrub};
use zooid_store::FileSystem;

/// Under load, the record lags the log by about this much.
const MIN_RECORD_INTERVAL: Duration = Duration::from_millis(10);

/// How often an idle server looks for a change of its provenance.
const MAX_RECORD_INTERVAL: Duration = Duration::from_millis(250);

const PRESENCE_INTERVAL: Duration = Duration::from_secs(2);

/// A pass pauses after each burst, which limits it to 4 MiB/s.
const BURST_BYTES: usize = 128 << 10;
const BURST_INTERVAL: Duration = Duration::from_millis(32);

/// The time between passes, as a multiple of the last one's duration, and its limits.
const PASS_INTERVAL_FACTOR: u32 = 50;
const MIN_PASS_INTERVAL: Duration = Duration::from_secs(10);
const MAX_PASS_INTERVAL: Duration = Duration::from_secs(3600);

/// The background threads. Dropping it waits for them, so that none outlives the directory locks.
pub(crate) struct Scrubber {
    stop: StopSignal,
    threads: Vec<JoinHandle<()>>,
}

#[derive(Clone, Default)]
struct StopSignal(Arc<AtomicBool>);

impl StopSignal {
    fn is_set(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    /// Waits for at most `time`, and returns whether the thread should continue.
    fn pause(&self, time: Duration) -> bool {
        if !self.is_set() {
            thread::park_timeout(time);
        }
        !self.is_set()
    }
}

impl Scrubber {
    /// Starts the threads. `request_repair` asks the log thread to rewrite files.
    pub(crate) fn start(
        files: Arc<dyn FileSystem>,
        shared: Arc<ServerState>,
        request_repair: impl Fn() + Send + 'static,
    ) -> io::Result<Scrubber> {
        let mut scrubber = Scrubber {
            stop: StopSignal::default(),
            threads: Vec::new(),
        };
        scrubber.spawn("record", {
            let (files, shared) = (files.clone(), shared.clone());
            move |stop| keep_record(&*files, &shared, stop, request_repair)
        })?;
        scrubber.spawn("scrub", move |stop| verify_files(&*files, &shared, stop))?;
        Ok(scrubber)
    }

    /// The thread to unpark when a disk operation has completed.
    pub(crate) fn record_thread(&self) -> Thread {
        self.threads[0].thread().clone()
    }

    fn spawn(
        &mut self,
        name: &str,
        run: impl FnOnce(&StopSignal) + Send + 'static,
    ) -> io::Result<()> {
        let stop = self.stop.clone();
        let thread = thread::Builder::new()
            .name(name.into())
            .spawn(move || run(&stop))?;
        self.threads.push(thread);
        Ok(())
    }
}

impl Drop for Scrubber {
    fn drop(&mut self) {
        self.stop.0.store(true, Ordering::Release);
        for thread in self.threads.drain(..) {
            thread.thread().unpark();
            let _ = thread.join();
        }
    }
}

fn keep_record(
    files: &dyn FileSystem,
    shared: &ServerState,
    stop: &StopSignal,
    request_repair: impl Fn(),
) {
    let mut checked = Instant::now();
    while stop.pause(MAX_RECORD_INTERVAL) {
        // The log thread repeats a failed commit before its next job, and stops if that fails too.
        if let Err(error) = scrub::flush_record(shared) {
            tracing::debug!(%error, "cannot commit the record");
        }
        if checked.elapsed() >= PRESENCE_INTERVAL {
            checked = Instant::now();
            if scrub::needs_repair(files, shared) {
                request_repair();
            } else if let Err(error) = scrub::sync_record(shared) {
                tracing::debug!(%error, "cannot sync the record");
            }
        }
        // While this thread sleeps, unparking it costs the log thread no system call.
        thread::sleep(MIN_RECORD_INTERVAL);
    }
}

fn verify_files(files: &dyn FileSystem, shared: &ServerState, stop: &StopSignal) {
    let mut interval = MIN_PASS_INTERVAL;
    while stop.pause(interval) {
        let (start, mut unpaced) = (Instant::now(), 0);
        scrub::verify_files(files, shared, &mut |bytes| {
            unpaced += bytes;
            let bursts = (unpaced / BURST_BYTES) as u32;
            unpaced %= BURST_BYTES;
            bursts == 0 || stop.pause(BURST_INTERVAL * bursts)
        });
        interval =
            (start.elapsed() * PASS_INTERVAL_FACTOR).clamp(MIN_PASS_INTERVAL, MAX_PASS_INTERVAL);
    }
}

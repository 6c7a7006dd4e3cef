//! Spreads independent runs over the processors.

use std::sync::atomic::{AtomicUsize, Ordering};

/// Runs the jobs, as many at a time as there are processors; what they return, in their order.
#[expect(
    clippy::disallowed_methods,
    reason = "each run is in one thread and repeatable"
)]
pub(crate) fn on_all_processors<J: Sync, R: Send>(
    jobs: &[J],
    run: impl Fn(&J) -> R + Sync,
) -> Vec<R> {
    let next = AtomicUsize::new(0);
    let worker = || {
        let mut done = Vec::new();
        loop {
            let at = next.fetch_add(1, Ordering::Relaxed);
            let Some(job) = jobs.get(at) else {
                return done;
            };
            done.push((at, run(job)));
        }
    };
    let workers = std::thread::available_parallelism().map_or(1, usize::from);
    let mut done: Vec<(usize, R)> = std::thread::scope(|scope| {
        let running: Vec<_> = (0..workers).map(|_| scope.spawn(worker)).collect();
        let ended = running.into_iter();
        ended
            .flat_map(|worker| worker.join().expect("a run tells its panics"))
            .collect()
    });
    done.sort_by_key(|(at, _)| *at);
    done.into_iter().map(|(_, result)| result).collect()
}

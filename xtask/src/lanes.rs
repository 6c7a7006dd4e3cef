//! Runs jobs with bounded parallelism.

use std::sync::Mutex;

/// Runs at most `lanes` jobs at a time, and returns their results in order. A free lane takes the
/// first waiting job, but every second lane takes no heavy job.
pub(crate) fn run<J: Send, R: Send>(
    lanes: usize,
    jobs: Vec<J>,
    is_heavy: impl Fn(&J) -> bool + Sync,
    run: impl Fn(J) -> R + Sync,
) -> Vec<R> {
    let waiting = Mutex::new(jobs.into_iter().enumerate().collect::<Vec<_>>());
    let next = |takes_heavy: bool| {
        let mut waiting = waiting.lock().expect("no job runs under the lock");
        let at = (waiting.iter()).position(|(_, job)| takes_heavy || !is_heavy(job))?;
        Some(waiting.remove(at))
    };
    let lane = |number: usize| -> Vec<(usize, R)> {
        let jobs = std::iter::from_fn(|| next(number.is_multiple_of(2)));
        jobs.map(|(at, job)| (at, run(job))).collect()
    };
    let mut results: Vec<(usize, R)> = std::thread::scope(|scope| {
        let lanes: Vec<_> = (0..lanes.max(1))
            .map(|number| scope.spawn(move || lane(number)))
            .collect();
        let ended = lanes.into_iter().map(|lane| lane.join());
        ended
            .flat_map(|results| results.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    });
    results.sort_by_key(|(at, _)| *at);
    results.into_iter().map(|(_, result)| result).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[test]
    fn results_are_in_the_order_of_the_jobs() {
        let jobs: Vec<usize> = (0..100).collect();
        for lanes in [0, 1, 2, 5] {
            let results = run(lanes, jobs.clone(), |job| job % 7 == 0, |job| job * 2);
            assert_eq!(results, jobs.iter().map(|job| job * 2).collect::<Vec<_>>());
        }
    }

    #[test]
    fn two_lanes_run_two_jobs_at_the_same_time() {
        let both = Barrier::new(2);
        // Each job waits for another, so they must run concurrently.
        run(2, vec![(); 6], |()| false, |()| both.wait());
    }

    #[test]
    fn heavy_jobs_leave_one_lane_to_the_others() {
        let all = Barrier::new(3);
        let started = Mutex::new(Vec::new());
        let jobs = vec![true, true, true, true, false, false];
        run(
            3,
            jobs,
            |is_heavy| *is_heavy,
            |is_heavy| {
                started.lock().unwrap().push(is_heavy);
                all.wait();
            },
        );
        let started = started.into_inner().unwrap();
        assert!(started.chunks(3).all(|wave| wave.contains(&false)));
    }

    #[test]
    fn one_lane_runs_one_job_after_the_other() {
        let order = Mutex::new(Vec::new());
        run(
            1,
            vec![3, 1, 2],
            |_| false,
            |job| order.lock().unwrap().push(job),
        );
        assert_eq!(*order.lock().unwrap(), [3, 1, 2]);
    }

    #[test]
    fn job_panic_is_reported_and_stops_no_other_job() {
        let ended = AtomicUsize::new(0);
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            let fail_one = |job| {
                assert_ne!(job, 1);
                ended.fetch_add(1, Ordering::SeqCst);
            };
            run(2, vec![0, 1, 2, 3], |_| false, fail_one)
        }));
        assert!(outcome.is_err());
        assert_eq!(ended.load(Ordering::SeqCst), 3);
    }
}

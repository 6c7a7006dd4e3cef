//! Scales the CPU budgets of the parts to the speed of this machine.

use std::collections::BTreeMap;
use std::hint::black_box;
use std::time::{Duration, Instant};

/// The time of [`workload`] on the reference machine, a 2.0 GHz Xeon (Skylake), in xtask's unoptimised build.
const REFERENCE_TIME: Duration = Duration::from_micros(460);

/// Each run is shorter than a time slice, so the fastest one was not preempted, even on a busy machine.
const CALIBRATION_RUNS: usize = 20;

/// The CPU time that this machine needs for one second of the reference machine's work.
#[derive(Clone, Copy)]
pub(super) struct BudgetScale(pub(super) f64);

impl BudgetScale {
    pub(super) fn measure() -> BudgetScale {
        let mut fastest = Duration::MAX;
        for _ in 0..CALIBRATION_RUNS {
            let start = Instant::now();
            black_box(workload());
            fastest = fastest.min(start.elapsed());
        }
        BudgetScale(fastest.div_duration_f64(REFERENCE_TIME))
    }

    /// The speed of a shared CPU varies by half from one second to the next, so a run measures it after each part.
    pub(super) fn mean(samples: &[BudgetScale]) -> BudgetScale {
        let sum: f64 = samples.iter().map(|sample| sample.0).sum();
        BudgetScale(sum / samples.len() as f64)
    }

    /// Returns a part's budget on this machine, if it has one.
    pub(super) fn apply(self, budget_s: u32) -> Option<Duration> {
        (budget_s > 0).then(|| Duration::from_secs(budget_s.into()).mul_f64(self.0))
    }
}

/// Allocates, compares and branches, as compilers and interpreters do.
fn workload() -> BTreeMap<String, u32> {
    let mut map = BTreeMap::new();
    for number in 0..500_u32 {
        map.insert(number.reverse_bits().to_string(), number);
    }
    map
}

//! Seeded, reproducible random numbers.

use zooid_proto::random::SplitMix64;

/// SplitMix64.
pub(crate) struct Random(SplitMix64);

impl Random {
    pub(crate) fn new(seed: u64) -> Random {
        Random(SplitMix64(seed))
    }

    pub(crate) fn next(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// A number below `bound`, which must be positive.
    pub(crate) fn below(&mut self, bound: usize) -> usize {
        (self.next() % bound as u64) as usize
    }

    pub(crate) fn percent(&mut self, chance: usize) -> bool {
        self.below(100) < chance
    }

    pub(crate) fn bytes(&mut self, length: usize) -> Vec<u8> {
        (0..length).map(|_| self.next() as u8).collect()
    }

    pub(crate) fn choose<'c, T>(&mut self, choices: &'c [T]) -> &'c T {
        &choices[self.below(choices.len())]
    }
}

/// Runs a test with seeds `0..count`, or with the seed in `ZOOID_SEED`, and prints the seed that
/// fails.
pub(crate) fn with_seeds(count: u64, test: impl Fn(u64)) {
    struct Running(u64);
    impl Drop for Running {
        fn drop(&mut self) {
            if std::thread::panicking() {
                eprintln!("repeat with ZOOID_SEED={}", self.0);
            }
        }
    }
    let given = std::env::var("ZOOID_SEED").ok();
    let given = given.map(|seed| seed.parse().expect("ZOOID_SEED is a number"));
    let seeds = given.map_or(0..count, |seed: u64| seed..seed + 1);
    for seed in seeds {
        let running = Running(seed);
        test(seed);
        drop(running);
    }
}

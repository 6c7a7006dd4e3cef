//! A counter-based random number generator. Each value is a hash of a seed, a stream ID and a
//! counter, so removing one random choice does not change the others.

use zooid_proto::random::{GOLDEN_GAMMA, SplitMix64};

/// A deterministic pseudo-random value for the given arguments.
pub fn hash(seed: u64, stream: u64, counter: u64) -> u64 {
    let z = mix(seed ^ mix(stream.wrapping_mul(GOLDEN_GAMMA)));
    mix(z.wrapping_add(counter.wrapping_mul(0xD1B5_4A32_D192_ED03)))
}

fn mix(state: u64) -> u64 {
    SplitMix64(state).next_u64()
}

/// A sequence of pseudo-random values from one stream.
#[derive(Debug, Clone)]
pub struct SimRng {
    seed: u64,
    stream: u64,
    counter: u64,
}

impl SimRng {
    /// Starts at the beginning of a stream.
    pub fn new(seed: u64, stream: u64) -> SimRng {
        SimRng {
            seed,
            stream,
            counter: 0,
        }
    }

    /// A random `u64`.
    pub fn any(&mut self) -> u64 {
        self.counter += 1;
        hash(self.seed, self.stream, self.counter)
    }

    /// A number below `end`, 0 if `end` is 0.
    pub fn below(&mut self, end: u64) -> u64 {
        self.any() % end.max(1)
    }

    /// Returns `true` with a probability of `1 / n`.
    pub fn once_in(&mut self, n: u64) -> bool {
        self.below(n) == 0
    }

    /// A random element of `values`.
    pub fn of<T: Clone>(&mut self, values: &[T]) -> T {
        values[self.below(values.len() as u64) as usize].clone()
    }
}

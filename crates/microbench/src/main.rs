//! Microbenchmarks of server components, for instruction counting. Unlike timings, counts do not depend on machine
//! load.
//!
//! Without arguments, lists the benchmarks and their iteration counts. `NAME N` sets up for twice the listed count and
//! runs N iterations, so the difference between N and 2N excludes the setup. `cargo xtask bench-instructions` runs both
//! and compares the result with `bench/instructions.txt`.

mod codec;
mod ensemble;
mod log;
mod node;
mod samples;
mod tls;
mod tree;
mod watch;

use std::process::ExitCode;

/// The server's allocator, whose instructions are part of the counts.
#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// One benchmark.
struct Bench {
    /// The name, as `group/operation`.
    name: &'static str,
    /// The number of iterations to measure.
    rounds: u64,
    /// Performs a fixed setup, then runs the given number of iterations.
    run: fn(IterationCounts),
}

/// Iteration counts.
#[derive(Clone, Copy)]
struct IterationCounts {
    /// The number of iterations that the setup must support.
    most: u64,
    /// The number of iterations to run.
    now: u64,
}

impl IterationCounts {
    /// Runs the operation, passing the iteration number.
    fn each(self, mut piece: impl FnMut(u64)) {
        for round in 0..self.now {
            piece(round);
        }
    }
}

const fn bench(name: &'static str, rounds: u64, run: fn(IterationCounts)) -> Bench {
    Bench { name, rounds, run }
}

/// All benchmarks. Update `bench/instructions.txt` after adding or removing one.
const BENCHES: &[Bench] = &[
    bench("codec/decode-get", 2000, codec::decode_get),
    bench("codec/decode-create", 2000, codec::decode_create),
    bench("codec/decode-multi-10", 500, codec::decode_multi),
    bench("codec/encode-stat-reply", 2000, codec::encode_stat_reply),
    bench("codec/encode-create-txn", 2000, codec::encode_create_txn),
    bench("codec/decode-create-txn", 2000, codec::decode_create_txn),
    bench("codec/encode-set-txn", 2000, codec::encode_set_txn),
    bench("codec/decode-set-txn", 2000, codec::decode_set_txn),
    bench("tree/get", 2000, tree::get),
    bench("tree/get-missing", 2000, tree::get_missing),
    bench("tree/children-1000", 20, tree::children),
    bench("tree/walk-1000", 20, tree::walk),
    bench("apply/create", 1000, tree::apply_create),
    bench("apply/set", 1000, tree::apply_set),
    bench("apply/delete", 1000, tree::apply_delete),
    bench("apply/multi-10-sets", 200, tree::apply_multi),
    bench("watch/add-and-fire", 1000, watch::exact),
    bench("watch/nobody", 2000, watch::no_watchers),
    bench("watch/recursive", 1000, watch::recursive),
    bench("watch/fan-out-1000", 20, watch::fan_out),
    bench("log/append", 1000, log::append),
    bench("log/append-64", 50, log::append_many),
    bench("node/get", 1000, node::get),
    bench("node/get-64", 50, node::get_many),
    bench("node/get-100-rules", 1000, node::get_under_rules),
    bench("node/get-64-100-rules", 50, node::get_many_under_rules),
    bench("node/exists", 1000, node::exists),
    bench("node/children-1000", 20, node::children),
    bench("node/ping", 1000, node::ping),
    bench("node/set", 500, node::set),
    bench("node/set-64", 20, node::set_many),
    bench("node/create", 500, node::create),
    bench("node/delete", 500, node::delete),
    bench("node/multi-10-sets", 100, node::multi),
    bench("node/watched-set", 500, node::watched_set),
    bench("node/snapshot-1000", 10, node::snapshot),
    bench("ensemble/set", 600, ensemble::set),
    bench("ensemble/set-48", 100, ensemble::set_many),
    bench("ensemble/create-48", 20, ensemble::create_many),
    bench("tls/get-plain-16", 200, tls::get_plain),
    bench("tls/get-16", 200, tls::get),
];

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match words.as_slice() {
        [] => {
            for bench in BENCHES {
                println!("{} {}", bench.name, bench.rounds);
            }
            ExitCode::SUCCESS
        }
        [name, now] => match (find(name), now.parse()) {
            (Some(bench), Ok(now)) if now <= 2 * bench.rounds => {
                let most = 2 * bench.rounds;
                (bench.run)(IterationCounts { most, now });
                ExitCode::SUCCESS
            }
            (Some(bench), _) => {
                eprintln!("{now}: not a number up to {}", 2 * bench.rounds);
                ExitCode::FAILURE
            }
            (None, _) => {
                eprintln!("{name}: no such bench");
                ExitCode::FAILURE
            }
        },
        _ => {
            eprintln!("usage: zooid-microbench [NAME TIMES]");
            ExitCode::FAILURE
        }
    }
}

fn find(name: &str) -> Option<&'static Bench> {
    BENCHES.iter().find(|bench| bench.name == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_bench_does_what_it_was_set_up_for() {
        for bench in BENCHES {
            // Each benchmark verifies its results and panics on a mismatch.
            let most = 2 * bench.rounds;
            (bench.run)(IterationCounts { most, now: most });
        }
    }

    #[test]
    fn no_two_have_one_name() {
        for bench in BENCHES {
            let same = BENCHES.iter().filter(|other| other.name == bench.name);
            assert_eq!(same.count(), 1, "{}", bench.name);
        }
    }
}
